//! Detects Raft groups whose voters have committed two different logs, and stops them.
//!
//! Voters sign the [`History`] that they have applied and send it with their store counters. Every
//! node keeps the longest history of each group. Two contradictory signed histories prove a fork: a
//! node that sees the pair persists it, relays it, and stops changing that generation of the group
//! until a recovery. See `docs/adr/0016-halt-a-raft-group-on-a-fork.md`.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use prost::Message;
use tidegate_consensus::{Group, History};
use tidegate_proto::{
    cluster::v1::{Branch, Fork},
    peer::v1::SignedHistory,
};
use tidegate_replica::{GroupId, NodeId, Origin};
use tidegate_service::{Reason, ServiceError};

pub use crate::histories::{Forks, Witnessed};
use crate::{cluster::Cluster, histories::read};

/// No voter writes a longer history.
const HISTORY_BYTES_MAX: usize = 4_096;
/// A leader waits this long for the entry that puts its log to the test.
const TEST_MAX: Duration = Duration::from_secs(1);

/// The rows of the groups' present generations.
fn present(cluster: &Cluster) -> Vec<(GroupId, Witnessed)> {
    let (view, rows) = (cluster.views.load(), cluster.forks.rows.read().clone());
    rows.into_iter()
        .filter(|(group, row)| row.generation == cluster.generation(&view, *group))
        .collect()
}

/// Both sides of each fork. With `all`, also the longest history of every other group.
pub fn evidence(cluster: &Cluster, all: bool) -> Vec<SignedHistory> {
    let rows = present(cluster).into_iter().filter(|(_, row)| all || row.fork > 0);
    rows.flat_map(|(_, row)| row.histories).collect()
}

/// Takes in histories. Only those count that a voter of their group has signed.
pub fn hear(cluster: &Cluster, histories: &[SignedHistory]) {
    let view = cluster.views.load();
    // A node sends its own history of a group and two of a fork.
    for signed in histories.iter().take(3 * view.directory.placements().count()) {
        let group = GroupId(signed.group);
        let next = |rows: &BTreeMap<GroupId, Witnessed>| {
            rows.get(&group).unwrap_or(&Witnessed::default()).with(signed)
        };
        let is_news = signed.history.len() <= HISTORY_BYTES_MAX
            && signed.generation == cluster.generation(&view, group)
            && next(&cluster.forks.rows.read()).is_some();
        if !is_news || !cluster.attestation.is_voters_history(signed) {
            continue;
        }
        let mut rows = cluster.forks.rows.write();
        let Some(row) = next(&rows) else { continue };
        if row.fork > 0 {
            cluster.metrics.alarms.inc();
            tracing::error!(%group, position = row.fork, "the group has two histories, and stops: `tidegate doctor` shows both");
        }
        rows.insert(group, row);
        cluster.forks.unsaved.lock().insert(group);
    }
}

/// Signs the histories that this node's store has applied, and takes them in.
pub fn testify(cluster: &Cluster) -> Vec<SignedHistory> {
    let view = cluster.views.load();
    let before = cluster.forks.own.lock().clone();
    let sign = |group: GroupId| {
        let history = History::read(group, &cluster.store).ok()?;
        let base = cluster.recoveries.ended(&view, group).last().copied();
        // The log of a generation that has ended says nothing of the next one.
        if Some(history.start()?) <= base || cluster.recoveries.under_way(&view, group).is_some() {
            return None;
        }
        let history = Bytes::from(history.encode_to_vec());
        let known = before.get(&group).filter(|signed| signed.history == history).cloned();
        let (node, generation) = (cluster.me.0, cluster.generation(&view, group));
        let unsigned =
            SignedHistory { node, group: group.0, generation, history, ..SignedHistory::default() };
        Some((group, known.or_else(|| cluster.attestation.sign_history(unsigned))?))
    };
    let groups = view.directory.placements().filter(|p| p.speakers().any(|n| n == cluster.me.0));
    let own: BTreeMap<_, _> = groups.filter_map(|p| sign(GroupId(p.group))).collect();
    let signed: Vec<SignedHistory> = own.values().cloned().collect();
    *cluster.forks.own.lock() = own;
    hear(cluster, &signed);
    signed
}

/// True if this node's store holds one side of a fork: it must neither be doubted nor filled anew.
pub fn holds_a_branch(cluster: &Cluster) -> bool {
    let holds = |(group, row): &(GroupId, Witnessed)| {
        row.fork > 0 && History::read(*group, &cluster.store).is_ok_and(|own| own.index >= row.fork)
    };
    let view = cluster.views.load();
    let forked = present(cluster).into_iter().filter(holds);
    let forked: Vec<_> = forked.filter_map(|(group, _)| view.directory.placement(group)).collect();
    // In a group of other voters this store may be the only old one, and must not count.
    let mut own = view.directory.placements().filter(|p| p.voters.contains(&cluster.me.0));
    !forked.is_empty() && own.all(|own| forked.iter().any(|p| p.voters == own.voters))
}

/// Lets a leader commit an empty entry where a voter has signed more than the leader's log has. A
/// deposed leader commits nothing. One that old copies have elected proves the fork by it.
pub async fn test_leaders(cluster: &Cluster) {
    for (group, row) in present(cluster).into_iter().filter(|(_, row)| row.fork == 0) {
        let signed = row.histories.first().map_or(0, |longest| read(longest).index);
        let leads = cluster.group(group).filter(Group::is_leading);
        if let Some(group) = leads.filter(|group| group.last_index() < signed) {
            let _shown_by_its_history = group.propose(Bytes::new(), TEST_MAX).await;
        }
    }
}

/// Refuses a write or a strong read of a group that has forked.
pub fn check(cluster: &Cluster, group: GroupId) -> Result<(), ServiceError> {
    if cluster.forks.of(cluster.origin(group)).is_none() {
        return Ok(());
    }
    let message = format!(
        "group {group} has two histories, and has stopped; nothing was changed. `tidegate doctor` shows both"
    );
    Err(ServiceError::new(Reason::NoQuorum, message))
}

/// True if gossip must not change this node's copy of an origin: no recovery has chosen a side yet.
pub(crate) fn is_frozen(cluster: &Cluster, origin: Origin) -> bool {
    let is_chosen = |group| {
        cluster
            .recoveries
            .row(group)
            .is_some_and(|row| origin == Origin::Group { group, generation: row.generation })
    };
    cluster.forks.of(origin).is_some()
        && origin.group().is_some_and(|group| cluster.origin(group) == origin && !is_chosen(group))
}

/// The forks, as `DescribeNode` tells them.
pub fn describe(cluster: &Cluster) -> Vec<Fork> {
    let branch = |signed: &SignedHistory| Branch {
        node: NodeId(signed.node).to_string(),
        position: read(signed).index,
    };
    let fork = |(group, row): (GroupId, Witnessed)| Fork {
        group: group.0,
        position: row.fork,
        branches: row.histories.iter().map(branch).collect(),
    };
    present(cluster).into_iter().filter(|(_, row)| row.fork > 0).map(fork).collect()
}
