//! Describes what the loss of each single region would stop.

use std::collections::BTreeSet;

use tidegate_base::text::escape;
use tidegate_proto::cluster::v1::{DescribeClusterResponse, Group};

use super::{Findings, Sample, level, serving_voters, voters::group_names};

/// The name of the check. Reports show its findings even if they pass.
pub const REGION_LOSS: &str = "region loss";

fn region_of(cluster: &DescribeClusterResponse, id: u64) -> Option<&str> {
    cluster.nodes.iter().find(|node| node.id == id).map(|node| node.region.as_str())
}

fn voter_regions<'c>(cluster: &'c DescribeClusterResponse, group: &Group) -> BTreeSet<&'c str> {
    serving_voters(group).iter().filter_map(|id| region_of(cluster, *id)).collect()
}

fn survives(cluster: &DescribeClusterResponse, group: &Group, region: &str) -> bool {
    let voters = serving_voters(group);
    let lost = voters.iter().filter(|id| region_of(cluster, **id) == Some(region)).count();
    2 * lost < voters.len()
}

/// Returns whether every voter has responded, has its logs, and has not lost another voter.
fn are_voters_healthy(cluster: &DescribeClusterResponse, samples: &[Sample]) -> bool {
    let ids = cluster.groups.iter().flat_map(serving_voters);
    let voters: BTreeSet<String> = ids.map(|id| format!("n{id}")).collect();
    let is_healthy = |sample: &Sample| {
        let mut peers = sample.status.nodes.iter().filter(|peer| voters.contains(&peer.node));
        sample.info.node.lost_logs.is_empty() && peers.all(|peer| peer.alive || peer.unknown)
    };
    voters.iter().all(|name| {
        samples.iter().find(|sample| sample.info.node.node == *name).is_some_and(is_healthy)
    })
}

/// Adds one finding for each region that has voters. Unless all voters are up and connected, the
/// layout does not show what would stop, and other checks describe the risk instead.
pub(super) fn check(
    cluster: &DescribeClusterResponse,
    samples: &[Sample],
    findings: &mut Findings,
) {
    if !are_voters_healthy(cluster, samples) {
        return;
    }
    let groups = || cluster.groups.iter();
    let regions: BTreeSet<&str> = groups().flat_map(|g| voter_regions(cluster, g)).collect();
    for region in &regions {
        let stopped: Vec<&Group> = groups().filter(|g| !survives(cluster, g, region)).collect();
        let stops_directory = stopped.iter().any(|group| group.id == 0);
        let names = group_names(stopped.iter().map(|group| group.id));
        let message = if stopped.is_empty() {
            "nothing would stop".to_owned()
        } else if stopped.len() == cluster.groups.len() {
            "all writes and all strong and bounded reads would stop until a recovery".to_owned()
        } else if stops_directory {
            format!(
                "{names} would stop until a recovery, and with the directory, the strong and \
                 bounded reads of every account"
            )
        } else {
            format!(
                "writes and strong and bounded reads would stop for the accounts in {names}, \
                 until a recovery"
            )
        };
        // Voters in one region are a choice. Voters elsewhere that do not help are a mistake.
        let spans_in_vain = stopped.iter().any(|group| voter_regions(cluster, group).len() > 1);
        let is_mistake = spans_in_vain || (stops_directory && regions.len() > 1);
        let advice = "run `tidegate cluster change-voters`, so that no region has a majority of \
                      these voters; see docs/guides/regions.md";
        findings.add(level(false, is_mistake), REGION_LOSS, &escape(region), message, advice);
    }
}

#[cfg(test)]
mod tests {
    use tidegate_proto::{cluster::v1::Node, propagation::v1::NodeStatus};

    use super::*;

    /// Checks groups with these voters. Nodes 1 to 3 are in region a, 4 to 6 in b, and 7 in c.
    fn describe(voters: &[[u64; 3]]) -> Vec<String> {
        describe_from(voters, &[1, 2, 3, 4, 5, 6, 7].map(sample))
    }

    fn sample(id: u64) -> Sample {
        let mut sample = Sample::default();
        sample.info.node.node = format!("n{id}");
        sample
    }

    fn describe_from(voters: &[[u64; 3]], samples: &[Sample]) -> Vec<String> {
        let node =
            |(id, region): (u64, char)| Node { id, region: region.into(), ..Node::default() };
        let group = |(id, voters): (u32, &[u64; 3])| Group {
            id,
            voters: voters.into(),
            ..Group::default()
        };
        let cluster = DescribeClusterResponse {
            nodes: (1..).zip("aaabbbc".chars()).map(node).collect(),
            groups: (0..).zip(voters).map(group).collect(),
            ..DescribeClusterResponse::default()
        };
        let mut findings = Findings::default();
        check(&cluster, samples, &mut findings);
        let first_words = |text: &str| text.split(' ').take(2).collect::<Vec<_>>().join(" ");
        let line = |f: &crate::Finding| {
            format!("{} {}: {}", f.level.as_str(), f.subject, first_words(&f.message))
        };
        findings.0.iter().map(line).collect()
    }

    #[test]
    fn promises_nothing_unless_every_voter_has_responded() {
        assert!(describe_from(&[[1, 4, 7]], &[4, 7].map(sample)).is_empty());
        assert!(describe_from(&[[1, 4, 7]], &[sample(2)]).is_empty());
        assert_eq!(describe_from(&[[1, 4, 7]], &[1, 4, 7].map(sample)).len(), 3);
    }

    #[test]
    fn promises_nothing_while_a_link_between_voters_is_broken() {
        for (lost, expected) in [("n4", 0), ("n2", 3)] {
            let mut samples = [1, 4, 7].map(sample);
            let peer = NodeStatus { node: lost.to_owned(), ..NodeStatus::default() };
            samples[0].status.nodes.push(peer);
            assert_eq!(describe_from(&[[1, 4, 7]], &samples).len(), expected, "{lost}");
        }
    }

    #[test]
    fn describes_the_loss_of_each_region() {
        let (home, other_home, spanning) = ([1, 2, 3], [4, 5, 6], [1, 4, 7]);
        assert_eq!(describe(&[home, home]), ["ok a: all writes"]);
        assert_eq!(
            describe(&[spanning, spanning]),
            ["ok a: nothing would", "ok b: nothing would", "ok c: nothing would"]
        );
        assert_eq!(
            describe(&[spanning, home, other_home]),
            ["ok a: writes and", "ok b: writes and", "ok c: nothing would"]
        );
        assert_eq!(describe(&[home, other_home]), ["warn a: g0 would", "ok b: writes and"]);
        assert_eq!(describe(&[[1, 2, 4]]), ["warn a: all writes", "ok b: nothing would"]);
    }
}
