//! Finds the nodes that no voter hears from, but that waits must still count.

use std::collections::BTreeMap;

use tidegate_proto::cluster::v1::DescribeClusterResponse;

use super::{Findings, Level, Sample, Unreachable, serving_voters};

const MESSAGE: &str = "no voter hears from it, so it can accept revoked credentials; waits, audit \
    searches and backups report it as missing";
const ADVICE: &str = "reconnect it; or stop it, and then run `tidegate cluster decommission N`; \
    see docs/guides/operations.md#a-node-that-is-cut-off";

/// Reports each silent node without a vote, such as a voter that a spare has replaced. The
/// `reachable` check covers the nodes in `unreachable`.
pub(super) fn check(
    cluster: &DescribeClusterResponse,
    samples: &[Sample],
    unreachable: &[Unreachable],
    findings: &mut Findings,
) {
    let voters = cluster.groups.iter().flat_map(serving_voters);
    let voters: Vec<String> = voters.map(|id| format!("n{id}")).collect();
    let mut is_heard: BTreeMap<&str, bool> = BTreeMap::new();
    for sample in samples.iter().filter(|sample| voters.contains(&sample.info.node.node)) {
        for peer in sample.status.nodes.iter().filter(|p| !p.unknown && !voters.contains(&p.node)) {
            *is_heard.entry(&peer.node).or_default() |= peer.alive;
        }
    }
    for (node, is_heard) in is_heard {
        if !is_heard && unreachable.iter().all(|down| down.name != node) {
            findings.add(Level::Warn, "waits", node, MESSAGE.to_owned(), ADVICE);
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_proto::{cluster::v1::Group, propagation::v1::NodeStatus};

    use super::*;

    fn sample(name: &str, peers: &[(&str, bool)]) -> Sample {
        let mut sample = Sample::default();
        name.clone_into(&mut sample.info.node.node);
        let status = |(node, alive): &(&str, bool)| NodeStatus {
            node: (*node).to_owned(),
            alive: *alive,
            ..NodeStatus::default()
        };
        sample.status.nodes = peers.iter().map(status).collect();
        sample
    }

    #[test]
    fn reports_a_node_that_serves_but_that_no_voter_hears() {
        let cluster = DescribeClusterResponse {
            groups: vec![Group { voters: vec![1, 2], ..Group::default() }],
            ..DescribeClusterResponse::default()
        };
        let samples = [
            sample("n1", &[("n2", false), ("n3", false), ("n4", false), ("n5", false)]),
            sample("n2", &[("n1", false), ("n3", false), ("n4", true), ("n5", false)]),
            sample("n3", &[("n3", true)]),
        ];
        let mut findings = Findings::default();
        check(&cluster, &samples, &[Unreachable::down("n5")], &mut findings);
        let subjects: Vec<&str> = findings.0.iter().map(|f| f.subject.as_str()).collect();
        assert_eq!(subjects, ["n3"]);
    }

    #[test]
    fn a_node_that_has_had_no_time_to_answer_is_not_silent() {
        let cluster = DescribeClusterResponse {
            groups: vec![Group { voters: vec![1], ..Group::default() }],
            ..DescribeClusterResponse::default()
        };
        let mut voter = sample("n1", &[("n2", false)]);
        voter.status.nodes[0].unknown = true;
        let findings = crate::diagnose(Some(&cluster), &[voter], &[], &[], 0);
        assert!(findings.iter().all(|f| !["waits", "peer"].contains(&f.check)), "{findings:?}");
    }
}
