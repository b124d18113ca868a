//! Checks that the nodes belong to one cluster, and to one generation of each Raft group.
//!
//! A restore creates a new cluster, and a recovery starts a new generation. If the old voters keep
//! running, both sides accept writes, and comparing them in any other way is meaningless.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::text::escape;
use tidegate_proto::cluster::v1::{DescribeClusterResponse, Group};

use super::{Finding, Findings, Level, Outage, Sample, level, voters::Responses};

pub(super) const CLUSTER_ID: &str = "cluster id";
pub(super) const GENERATION: &str = "generation";

const CHOOSE_CLUSTER: &str = "stop the nodes of the cluster that you do not want to keep, and move \
    their data directories away; they then join the other one. Repeat any writes that you lose";
const STOP_OLD_VOTERS: &str = "stop the nodes of the earlier generation now. Start them only when \
    they can reach the others; they then discard their writes since the recovery and resync";
const WRONG_REPLICA: &str =
    "correct its address in the profile, or give it an empty data directory";
const RECONNECT: &str = "let it reach the current voters; it then resyncs";

/// A node's description of its cluster.
#[derive(Clone, Copy, Debug)]
pub struct Description<'a> {
    /// The node.
    pub sample: &'a Sample,
    /// Its `DescribeCluster` response.
    pub cluster: &'a DescribeClusterResponse,
    /// False for a read replica, whose claims must not make an operator stop other nodes.
    pub is_trusted: bool,
}

impl Description<'_> {
    fn generation(&self, group: u32) -> Option<u32> {
        self.cluster.groups.iter().find(|found| found.id == group)?.generation
    }

    /// Returns the Raft groups of which another node in `trusted` knows a later generation.
    fn ended_groups(&self, trusted: &[Description<'_>]) -> Vec<&Group> {
        let has_ended = |group: &&Group| {
            let latest = trusted.iter().filter_map(|other| other.generation(group.id)).max();
            group.generation.is_some_and(|own| Some(own) < latest)
        };
        self.cluster.groups.iter().filter(has_ended).collect()
    }
}

fn names<'a>(nodes: impl IntoIterator<Item = &'a Description<'a>>) -> String {
    nodes.into_iter().map(|node| node.sample.name.as_str()).collect::<Vec<_>>().join(", ")
}

/// Compares the nodes' cluster IDs and generations. Also returns a summary if the trusted nodes are
/// split into sides that do not share their writes.
pub fn check_identity(nodes: &[Description<'_>]) -> (Vec<Finding>, Option<Outage>) {
    let mut findings = Findings::default();
    let trusted: Vec<Description<'_>> = nodes.iter().copied().filter(|n| n.is_trusted).collect();
    let split = check_cluster_ids(nodes, &trusted, &mut findings)
        .or_else(|| check_generations(nodes, &trusted, &mut findings));
    (findings.0, split)
}

fn check_cluster_ids(
    nodes: &[Description<'_>],
    trusted: &[Description<'_>],
    findings: &mut Findings,
) -> Option<Outage> {
    let mut by_id: BTreeMap<&str, Vec<Description<'_>>> = BTreeMap::new();
    for node in trusted {
        by_id.entry(&node.cluster.id).or_default().push(*node);
    }
    let (&first, _) = by_id.first_key_value()?;
    for node in nodes.iter().filter(|node| !by_id.contains_key(node.cluster.id.as_str())) {
        let message = format!("belongs to another cluster, {}", node.cluster.id);
        findings.add(Level::Fail, CLUSTER_ID, &node.sample.name, message, WRONG_REPLICA);
    }
    if by_id.len() == 1 {
        findings.add(Level::Ok, CLUSTER_ID, "cluster", first.to_owned(), "");
        return None;
    }
    let count = by_id.len();
    let mut lines = vec![format!(
        "The profile reaches {count} different clusters. A write goes to only one of them."
    )];
    for (id, side) in &by_id {
        let mut origins = side.iter().map(|node| node.sample.status.restored.as_str());
        let restored = origins.find(|origin| !origin.is_empty());
        let restored = restored.map_or_default(|origin| format!(", restored {origin}"));
        lines.push(escape(&format!("  {}: cluster {id}{restored}", names(side))).into_owned());
    }
    let sides: Vec<String> = by_id.values().map(names).collect();
    let message = format!("{count} different clusters: {}", sides.join(" vs. "));
    findings.add(Level::Fail, CLUSTER_ID, "cluster", message, CHOOSE_CLUSTER);
    let advice = "Choose one cluster, and stop the other nodes now.";
    Some(Outage { cause: lines.join("\n"), advice, command: None })
}

fn check_generations(
    nodes: &[Description<'_>],
    trusted: &[Description<'_>],
    findings: &mut Findings,
) -> Option<Outage> {
    let (mut old, mut current, mut serving) = (Vec::new(), Vec::new(), BTreeSet::new());
    let is_member =
        |node: &&Description<'_>| trusted.iter().any(|t| t.cluster.id == node.cluster.id);
    for node in nodes.iter().filter(is_member) {
        let ended = node.ended_groups(trusted);
        if ended.is_empty() {
            if node.is_trusted {
                current.push(node);
            }
            continue;
        }
        let responses = Responses { samples: &[node.sample], unreachable: &[] };
        let with_leader = ended.iter().filter(|g| node.is_trusted && responses.has_leader(g));
        serving.extend(with_leader.map(|group| group.id));
        old.push(node);
    }
    if serving.is_empty() {
        for node in old {
            let message = "has not learned of a recovery, and serves an outdated state".to_owned();
            let is_cut_off = !node.sample.status.nodes.iter().any(|peer| {
                peer.alive && current.iter().any(|other| other.sample.name == peer.node)
            });
            findings.add(
                level(is_cut_off, true),
                GENERATION,
                &node.sample.name,
                message,
                RECONNECT,
            );
        }
        return None;
    }
    let groups: Vec<String> = serving.iter().map(|group| format!("g{group}")).collect();
    let (old, current) = (names(old), names(current));
    let message = format!("an earlier generation of {} still has a leader", groups.join(", "));
    findings.add(Level::Fail, GENERATION, "cluster", message, STOP_OLD_VOTERS);
    let cause = format!(
        "The old voters kept their quorum through a recovery, so two sides accept writes.\n  \
         {}: recovered\n  {}: earlier generation, whose writes will be lost",
        escape(&current),
        escape(&old)
    );
    Some(Outage { cause, advice: "Stop the nodes of the earlier generation now.", command: None })
}

#[cfg(test)]
mod tests {
    use tidegate_proto::propagation::v1::GroupStatus;

    use super::*;

    /// A node's cluster ID, its generation, and whether it has a leader.
    type State = (&'static str, Option<u32>, bool);

    /// Checks n1, n2 and so on, of which the first `trusted` are trusted.
    fn check(states: &[State], trusted: usize) -> (Vec<String>, Option<String>) {
        let build = |(index, (id, generation, has_leader)): (usize, &State)| {
            let mut sample = Sample { name: format!("n{}", index + 1), ..Sample::default() };
            sample.status.groups.push(GroupStatus {
                leader: if *has_leader { "n1" } else { "" }.to_owned(),
                staleness_bound: Some(prost_types::Duration::default()),
                ..GroupStatus::default()
            });
            let groups = vec![Group { generation: *generation, ..Group::default() }];
            (sample, DescribeClusterResponse { id: (*id).to_owned(), groups, ..Default::default() })
        };
        let nodes: Vec<_> = states.iter().enumerate().map(build).collect();
        let nodes = nodes.iter().enumerate().map(|(index, (sample, cluster))| Description {
            sample,
            cluster,
            is_trusted: index < trusted,
        });
        let (findings, split) = check_identity(&nodes.collect::<Vec<_>>());
        let problems = findings.iter().filter(|f| f.level != Level::Ok);
        let problems = problems.map(|f| format!("{} of {}", f.check, f.subject)).collect();
        (problems, split.map(|split| split.cause))
    }

    const OLD: State = ("a", Some(0), true);
    const RECOVERED: State = ("a", Some(1), true);
    const RESTORED: State = ("b", Some(1), true);

    #[test]
    fn names_the_sides_of_a_split() {
        let (problems, cause) = check(&[RESTORED, OLD, OLD], 3);
        assert_eq!(problems, ["cluster id of cluster"]);
        assert!(cause.unwrap().ends_with("n2, n3: cluster a\n  n1: cluster b"));

        let (problems, cause) = check(&[OLD, OLD, RECOVERED], 3);
        assert_eq!(problems, ["generation of cluster"]);
        assert!(cause.unwrap().contains("n3: recovered\n  n1, n2: earlier generation"));
    }

    #[test]
    fn one_outdated_node_is_not_a_split() {
        let outdated = check(&[("a", Some(0), false), RECOVERED], 2);
        assert_eq!(outdated, (vec!["generation of n1".to_owned()], None));
        let old_version = check(&[("a", None, true), RECOVERED], 2);
        assert_eq!(old_version, (Vec::new(), None));
    }

    #[test]
    fn read_replica_cannot_claim_a_split() {
        assert_eq!(check(&[OLD, RECOVERED], 1), (Vec::new(), None));
        assert_eq!(check(&[RECOVERED, OLD], 1), (vec!["generation of n2".to_owned()], None));
        assert_eq!(check(&[OLD, RESTORED], 1), (vec!["cluster id of n2".to_owned()], None));
    }
}
