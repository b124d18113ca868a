//! Names a broken link between two voters, or between any node and a leader. It would otherwise
//! look like the fault of a node.

use tidegate_proto::cluster::v1::DescribeClusterResponse;

use super::{
    Findings, Level, Sample, Unreachable,
    voters::{STUCK, voter_ids},
};

/// The name of the check.
pub(super) const BROKEN_LINK: &str = "broken-link";

const REPAIR: &str = "repair the network between these two nodes: check its routes, and that the \
    peer ports are open. Both nodes are intact";
const UPGRADE: &str = "finish the upgrade, because releases with different peer protocols refuse \
    each other; see docs/guides/upgrade.md";

/// A running node at one end of a link.
struct End<'a> {
    name: &'a str,
    /// `None` if the node is stuck, and therefore refuses to give one.
    sample: Option<&'a Sample>,
    is_voter: bool,
}

impl End<'_> {
    fn leads(&self) -> bool {
        self.sample.is_some_and(|s| s.status.groups.iter().any(|group| group.leader == self.name))
    }

    fn version(&self) -> Option<&str> {
        self.sample.map(|s| s.info.node.version.as_str()).filter(|version| !version.is_empty())
    }

    /// Returns whether `peer` answers on this node's own link, or `None` if that is unknown.
    fn reaches(&self, peer: &End<'_>) -> Option<bool> {
        let status = self.sample?.status.nodes.iter().find(|status| status.node == peer.name)?;
        (!status.indirect && !status.unknown).then_some(status.alive)
    }
}

/// Returns the evidence that only the link between `a` and `b` is broken, and the advice.
fn find_break(a: &End<'_>, b: &End<'_>, all: &[End<'_>]) -> Option<(String, &'static str)> {
    if a.reaches(b) != Some(false) && b.reaches(a) != Some(false) {
        return None;
    }
    // No third node can reach both sides of a change of the peer protocol.
    if a.version().zip(b.version()).is_some_and(|(a, b)| a != b) {
        return Some(("and they run different releases".to_owned(), UPGRADE));
    }
    let mut others = all.iter().filter(|end| end.name != a.name && end.name != b.name);
    let witness =
        others.find(|end| end.reaches(a) == Some(true) && end.reaches(b) == Some(true))?;
    Some((format!("although {} reaches both", witness.name), REPAIR))
}

/// Fails each node that has lost its link to a leader, and corrects the advice if that has left it
/// stuck. Warns about a link between two voters that do not lead.
pub(super) fn check(
    cluster: Option<&DescribeClusterResponse>,
    samples: &[Sample],
    unreachable: &[Unreachable],
    findings: &mut Findings,
) {
    let voters = cluster.into_iter().flat_map(voter_ids);
    let voters: Vec<String> = voters.map(|id| format!("n{id}")).collect();
    let stuck = unreachable.iter().filter(|node| node.failure.is_stuck());
    let ends: Vec<End<'_>> = samples
        .iter()
        .map(|sample| (&sample.name, Some(sample)))
        .chain(stuck.map(|node| (&node.name, None)))
        .map(|(name, sample)| End { name, sample, is_voter: voters.contains(name) })
        .collect();
    for leader in ends.iter().filter(|end| end.leads()) {
        for node in ends.iter().filter(|node| node.name != leader.name) {
            let Some((evidence, advice)) = find_break(node, leader, &ends) else { continue };
            let message = format!(
                "the link between {} and the leader {} is broken, {evidence}",
                node.name, leader.name
            );
            findings.add(Level::Fail, BROKEN_LINK, node.name, message, advice);
            for finding in &mut findings.0 {
                // A stalled or full disk needs its own fix.
                if finding.advice == STUCK && finding.subject == node.name {
                    finding.advice = advice;
                }
            }
        }
    }
    let followers = || ends.iter().filter(|end| end.is_voter && !end.leads());
    for a in followers() {
        for b in followers().filter(|b| a.name < b.name) {
            let Some((evidence, advice)) = find_break(a, b, &ends) else { continue };
            let subject = format!("{} and {}", a.name, b.name);
            let message = format!("the link between {subject} is broken, {evidence}");
            findings.add(Level::Warn, BROKEN_LINK, &subject, message, advice);
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_proto::{
        cluster::v1::Group,
        propagation::v1::{GroupStatus, NodeStatus},
    };

    use super::*;
    use crate::{NotServing, diagnose, find_causes};

    /// Returns the samples of three nodes, of which n1 leads and n2 is stuck.
    fn samples(broken: &[[u64; 2]]) -> [Sample; 3] {
        [1, 2, 3].map(|id| {
            let mut sample = Sample { name: format!("n{id}"), ..Sample::default() };
            let peer = |other: u64| NodeStatus {
                node: format!("n{other}"),
                alive: !broken.contains(&[id.min(other), id.max(other)]),
                ..NodeStatus::default()
            };
            sample.status.nodes = [1, 2, 3].map(peer).into();
            sample.status.groups = vec![GroupStatus { leader: "n1".into(), ..Default::default() }];
            sample.info.node.stuck.extend((id == 2).then_some(0));
            sample
        })
    }

    #[test]
    fn blames_the_link_instead_of_the_disk() {
        let findings = diagnose(None, &samples(&[[1, 2]]), &[], &[], 0);
        assert!(findings.iter().all(|f| !f.advice.contains("replace its disk")), "{findings:?}");
        let stuck = findings.iter().position(|f| f.check == "stuck").unwrap();
        let cause = find_causes(&findings, None)[stuck].unwrap();
        assert!(cause.message.contains("between n2 and the leader n1"), "{cause:?}");
    }

    #[test]
    fn blames_the_link_if_the_stuck_node_gives_no_sample() {
        let [n1, _, n3] = samples(&[[1, 2]]);
        let stuck = Unreachable::refusing("n2", NotServing::Stuck);
        let findings = diagnose(None, &[n1, n3], &[], &[stuck], 0);
        assert_eq!(findings.iter().find(|f| f.check == "stuck").unwrap().advice, REPAIR);
    }

    #[test]
    fn keeps_the_advice_about_a_full_disk() {
        let mut samples = samples(&[[1, 2]]);
        samples[1].info.node.disk_available = Some(0);
        samples[1].info.node.disk_reserve = 1;
        let findings = diagnose(None, &samples, &[], &[], 0);
        let stuck = findings.iter().find(|f| f.check == "stuck").unwrap();
        assert!(stuck.advice.contains("disk space"), "{stuck:?}");
    }

    #[test]
    fn warns_once_about_two_voters_that_do_not_lead() {
        let found = |voters: Vec<u64>| {
            let groups = vec![Group { voters, ..Group::default() }];
            let cluster = DescribeClusterResponse { groups, ..DescribeClusterResponse::default() };
            let mut findings = Findings::default();
            check(Some(&cluster), &samples(&[[2, 3]]), &[], &mut findings);
            findings.0.into_iter().map(|f| (f.level, f.message)).collect::<Vec<_>>()
        };
        let message = "the link between n2 and n3 is broken, although n1 reaches both";
        assert_eq!(found(vec![1, 2, 3]), [(Level::Warn, message.to_owned())]);
        assert_eq!(found(vec![1, 2]), []);
    }

    #[test]
    fn blames_the_upgrade_if_the_releases_differ() {
        let mut samples = samples(&[[1, 2], [2, 3]]);
        for (sample, version) in samples.iter_mut().zip(["0.3.0", "0.2.0", "0.3.0"]) {
            version.clone_into(&mut sample.info.node.version);
        }
        let findings = diagnose(None, &samples, &[], &[], 0);
        assert_eq!(findings.iter().find(|f| f.check == BROKEN_LINK).unwrap().advice, UPGRADE);
    }

    #[test]
    fn an_isolated_node_has_no_single_broken_link() {
        for broken in [[].as_slice(), &[[1, 2], [2, 3]]] {
            let findings = diagnose(None, &samples(broken), &[], &[], 0);
            assert!(findings.iter().all(|f| f.check != BROKEN_LINK), "{findings:?}");
        }
    }
}
