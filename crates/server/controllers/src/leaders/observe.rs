//! Collects the planner's input from memory, without a request or a wait.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
};

use tidegate_cluster::{Cluster, peers::Contact};
use tidegate_consensus::Group;
use tidegate_model::record::{Placement, node_state};
use tidegate_replica::NodeId;
use tidegate_service::View;

use super::plan::{GroupState, Loads, Observation, Role, Voter, Writes};

/// The peer table's rows of the nodes that vote together with this one.
type Contacts = BTreeMap<NodeId, Contact>;

/// Returns the current state of this node and of the voters of its Raft groups.
pub(super) fn observe(cluster: &Cluster) -> Observation {
    let (view, groups) = (cluster.views.load(), cluster.groups());
    let nodes: BTreeSet<NodeId> = groups.iter().flat_map(voter_sets).flatten().collect();
    let contacts: Contacts =
        nodes.into_iter().map(|node| (node, cluster.peers().contact(node))).collect();
    Observation {
        groups: groups.iter().map(|group| group_state(cluster, &view, &contacts, group)).collect(),
        loads: loads(&groups, &contacts),
        is_stalled: cluster.disk_stall().is_some(),
        is_full: cluster.store().engine().is_nearly_full(),
        is_stopping: cluster.health().is_stopping.load(Ordering::Acquire),
        now: cluster.clock().running_time(),
    }
}

fn voter_sets(group: &Group) -> Vec<BTreeSet<NodeId>> {
    group.members().voters.iter().map(|set| set.iter().map(|id| id.node()).collect()).collect()
}

/// Counts the groups that each node leads. Raft shows a transfer sooner than an announcement does,
/// but only the announcement includes the groups in which this node does not vote.
fn loads(groups: &[Group], contacts: &Contacts) -> Loads {
    let mut loads = Loads::new();
    for leader in groups.iter().filter_map(Group::leader) {
        *loads.entry(leader).or_default() += 1;
    }
    for (node, contact) in contacts {
        let announced = contact.announcement.health.as_ref().map_or(0, |health| health.leading);
        let load = loads.entry(*node).or_default();
        *load = usize::try_from(announced).unwrap_or(usize::MAX).max(*load);
    }
    loads
}

fn group_state(cluster: &Cluster, view: &View, contacts: &Contacts, group: &Group) -> GroupState {
    let (id, me, directory) = (group.id(), cluster.me, &view.directory);
    let placement = directory.placement(id);
    let voter_sets = voter_sets(group);
    let nodes = group.status().voters;
    let answers = |node: NodeId| contacts.get(&node).is_some_and(|contact| contact.is_answering);
    let voter = |node: NodeId| {
        let (record, contact) = (directory.node(node.0), contacts.get(&node));
        let health = contact
            .and_then(|contact| contact.announcement.health.as_ref())
            .filter(|health| health.is_writable && answers(node) && !directory.is_revoked(node.0));
        let writes = match health {
            None => Writes::Never,
            Some(health) if health.is_slow => Writes::Slowly,
            Some(_) => Writes::Promptly,
        };
        let role = if record.is_some_and(|record| record.state != node_state::ACTIVE) {
            Role::Drained
        } else if placement.is_some_and(|placement| placement.voters.contains(&node.0)) {
            Role::Active
        } else {
            Role::Outgoing
        };
        let reaches = |other: &NodeId| {
            *other == node
                || node == me && answers(*other)
                || contact.is_some_and(|contact| contact.reaches(*other))
        };
        Voter {
            node,
            writes,
            role,
            is_caught_up: health
                .is_some_and(|health| health.available.binary_search(&id.0).is_ok()),
            is_clock_confirmed: cluster.clock().agreement(node, &nodes).is_confirmed(),
            is_home: record.zip(placement).is_some_and(|(node, group)| node.region == group.region),
            reaches: nodes.iter().copied().filter(reaches).collect(),
        }
    };
    GroupState {
        id,
        own: voter(me),
        others: nodes.iter().copied().filter(|node| *node != me).map(voter).collect(),
        is_leading: cluster.leads(id),
        is_chosen: cluster.is_operator_choice(id),
        is_changing: voter_sets.len() != 1 || placement.is_none_or(Placement::is_changing),
        voter_sets,
    }
}
