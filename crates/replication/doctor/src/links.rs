//! Names a broken link between a node and a leader, which would otherwise look like its own fault.

use super::{Findings, Level, Sample};

/// The name of the check.
pub(super) const BROKEN_LINK: &str = "broken-link";

const ADVICE: &str = "repair the network between these two nodes: check its routes, and that the \
    peer ports are open. Both nodes are intact";

/// Returns whether `peer` answers on the node's own link, or `None` if the node does not know.
fn reaches(node: &Sample, peer: &Sample) -> Option<bool> {
    let status = node.status.nodes.iter().find(|status| status.node == peer.name)?;
    (!status.indirect && !status.unknown).then_some(status.alive)
}

/// Describes the link from `node` to `leader`, if it is broken while a third node reaches both.
fn describe_break(node: &Sample, leader: &Sample, samples: &[Sample]) -> Option<String> {
    if reaches(node, leader) != Some(false) && reaches(leader, node) != Some(false) {
        return None;
    }
    let mut others = samples.iter().filter(|s| s.name != node.name && s.name != leader.name);
    let witness =
        others.find(|s| reaches(s, node) == Some(true) && reaches(s, leader) == Some(true))?;
    Some(format!(
        "the link between {} and the leader {} is broken, although {} reaches both",
        node.name, leader.name, witness.name
    ))
}

/// Reports each node that has lost only its link to a leader, and corrects the advice if that has
/// left it stuck.
pub(super) fn check(samples: &[Sample], findings: &mut Findings) {
    let leads = |node: &&Sample| node.status.groups.iter().any(|group| group.leader == node.name);
    for leader in samples.iter().filter(leads) {
        for node in samples.iter().filter(|node| node.name != leader.name) {
            let Some(message) = describe_break(node, leader, samples) else { continue };
            findings.add(Level::Fail, BROKEN_LINK, &node.name, message, ADVICE);
            for finding in &mut findings.0 {
                if finding.check == "stuck" && finding.subject == node.name {
                    finding.advice = ADVICE;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_proto::propagation::v1::{GroupStatus, NodeStatus};

    use super::*;
    use crate::{diagnose, find_causes};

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
    fn an_isolated_node_has_no_single_broken_link() {
        for broken in [[].as_slice(), &[[1, 2], [2, 3]]] {
            let findings = diagnose(None, &samples(broken), &[], &[], 0);
            assert!(findings.iter().all(|f| f.check != BROKEN_LINK), "{findings:?}");
        }
    }
}
