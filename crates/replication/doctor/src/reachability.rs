//! Checks which nodes respond and whether each Raft group has a quorum.

use std::collections::BTreeSet;

use tidegate_proto::cluster::v1::{DescribeClusterResponse, Group};
use tidegate_service::NotServing;

use super::{
    Failure, Finding, Findings, Level, Sample, Unreachable, level,
    voters::{Responses, STALLED, STUCK, VoterState, check_change, names, voter_ids},
};

const RESTART: &str = "check whether the process is running, read its log, and restart it; \
    waits count it until then, or until `tidegate cluster decommission N`";
const CATCHING_UP: &str =
    "keep the other nodes running until it responds; its log shows what it is waiting for";
const JOINING: &str = "keep the other nodes running until it responds, and check that `peers` in \
    its configuration lists a current voter; its log shows what it is waiting for";
const EMPTY_STORE: &str = "its store is empty; start the nodes that have data. If there are none, \
    restore a backup or create a new cluster; see docs/guides/operations.md#bootstrap-a-cluster";
const NO_COMPLETE_STORE: &str = "start the nodes that have a complete store. If there are none, \
    run `tidegate cluster recover --recovery-key` or restore a backup; see docs/guides/recovery.md";
const REPLAYING: &str = "the node is running; start a majority of the voters. If they are \
    lost, run `tidegate cluster recover --recovery-key`; see docs/guides/recovery.md";
const HEALING: &str = "the details end with what the node needs in order to rejoin; see \
    docs/guides/operations.md#disk-failures";
const UPGRADE: &str = "start a newer build on its data; see docs/guides/upgrade.md";
const WRONG_CLOCK: &str = "synchronize the clocks of the node and of this machine";
const WRONG_CLUSTER: &str =
    "another cluster is listening on this address; stop it or use different ports";
const NOT_A_MEMBER: &str = "it is not a member of the cluster; unless it is about to join, \
    remove it with `tidegate cluster decommission N`";
const ADD: &str = "add it to the profile, with `untrusted = true` if it is a read replica";
const ADD_OR_REMOVE: &str = "add it to the profile, with `untrusted = true` if it is a read \
    replica, or remove it with `tidegate cluster decommission N`";
const COPY_ENDPOINTS: &str = "copy the current `endpoints` from the admin profile";

/// Corrects the findings that blame the profile, for a run that asked only the nodes in `--at`.
pub fn explain_unselected(findings: &mut [Finding]) {
    for finding in findings {
        let message = match finding.advice {
            ADD | ADD_OR_REMOVE => "not checked, because `--at` does not select it",
            COPY_ENDPOINTS => "not checked, because `--at` does not select every voter",
            _ => continue,
        };
        message.clone_into(&mut finding.message);
        finding.advice = "run `tidegate doctor` without `--at` to check every node";
    }
}

/// Checks that a majority of voters respond. Voters that have lost their store do not count.
fn check_quorum(group: &Group, responses: &Responses<'_>, findings: &mut Findings) {
    let subject = format!("g{}", group.id);
    let voters = responses.required_voters(group);
    let select = |state: VoterState| -> Vec<u64> {
        voters.iter().copied().filter(|id| responses.state(group, *id) == state).collect()
    };
    let (up, lost_store) = (select(VoterState::Up), select(VoterState::Lost));
    let (total, lacks_quorum) = (voters.len(), responses.lacks_quorum(group, voters));
    if lacks_quorum && !lost_store.is_empty() {
        let mut intact = voters.to_vec();
        intact.retain(|id| responses.is_intact(group, *id));
        let intact = if intact.is_empty() { "none".to_owned() } else { names(&intact) };
        let message = format!(
            "{} of {total} voters have lost their stores ({}); reachable and intact: {intact}. \
             Writes and strong reads are unavailable",
            lost_store.len(),
            names(&lost_store)
        );
        let advice = "restore the lost disks or start the stopped voters; otherwise, run \
             `tidegate cluster recover` to continue from the remaining nodes; see \
             docs/guides/recovery.md";
        findings.add(Level::Fail, "quorum", &subject, message, advice);
        return;
    }
    let unchecked = select(VoterState::Unchecked).len();
    if unchecked > 0 && !lacks_quorum {
        let message = format!("{unchecked} of {total} voters are not in the profile");
        findings.add(Level::Warn, "quorum", &subject, message, COPY_ENDPOINTS);
        return;
    }
    if !lost_store.is_empty() && !responses.has_leader(group) {
        // A voter that has learned of a recovery responds, but has deleted its log.
        let message = format!("no leader can replace the lost log of {}", names(&lost_store));
        let advice = "if the other voters can reach each other and still elect no leader, run \
                      `tidegate cluster recover`; see docs/guides/recovery.md";
        findings.add(Level::Fail, "quorum", &subject, message, advice);
        return;
    }
    if !lacks_quorum && responses.has_lost_contact(group) {
        let message = format!(
            "{} of {total} voters respond, but they have not confirmed a quorum recently: writes \
             and strong reads are unavailable",
            up.len()
        );
        let advice = "check that the voters can reach each other's peer ports; if they can, and \
                      still elect no leader, run `tidegate cluster recover`; see \
                      docs/guides/recovery.md";
        findings.add(Level::Fail, "quorum", &subject, message, advice);
        return;
    }
    let level = level(up.len() * 2 <= total, up.len() < total);
    let consequence =
        if level == Level::Fail { ": writes and strong reads are unavailable" } else { "" };
    let message = format!("{} of {total} voters are reachable{consequence}", up.len());
    let advice = if level == Level::Fail {
        "restart a majority of the voters; if they are lost, run `tidegate cluster recover`; \
         see docs/guides/recovery.md"
    } else {
        "see the `reachable` and `vote` checks of the missing voters; a majority must be running"
    };
    findings.add(level, "quorum", &subject, message, advice);
}

/// Returns a warning if a node that the profile trusts is a read replica. `cluster` must come from
/// a trusted node.
pub fn check_profile(cluster: &DescribeClusterResponse, sample: &Sample) -> Option<Finding> {
    let node = cluster.nodes.iter().find(|node| format!("n{}", node.id) == sample.name)?;
    let is_voter = voter_ids(cluster).any(|id| id == node.id);
    // A node that is about to become a voter already has the sealing key.
    let has_secrets = is_voter
        || cluster.development
        || cluster.standbys.contains(&node.id)
        || !sample.info.node.sealing_keys.is_empty();
    (!has_secrets).then(|| Finding {
        level: Level::Warn,
        check: "profile",
        subject: sample.name.clone(),
        message: "a read replica, but trusted in the profile, so commands may send it credentials"
            .to_owned(),
        advice: "add `untrusted = true` to its endpoint in every profile",
    })
}

/// Returns the advice for a failure that has its own. `is_everywhere` is true if no node responds.
fn advise(failure: Failure, is_everywhere: bool) -> Option<&'static str> {
    let cause = match failure {
        Failure::Refused(cause) => cause,
        Failure::WrongClock => return Some(WRONG_CLOCK),
        Failure::WrongCertificate => return Some(WRONG_CLUSTER),
        Failure::Other => return None,
    };
    Some(match cause {
        NotServing::UntrustedStore => HEALING,
        NotServing::NotJoined if is_everywhere => EMPTY_STORE,
        NotServing::NotJoined => JOINING,
        NotServing::CatchingUp | NotServing::StuckCatchingUp if is_everywhere => NO_COMPLETE_STORE,
        NotServing::Stuck | NotServing::StuckCatchingUp => "see the `stuck` check",
        NotServing::CatchingUp | NotServing::Starting => CATCHING_UP,
        NotServing::DiskStalled => STALLED,
        NotServing::LogReplay => REPLAYING,
        NotServing::UnsupportedVersion => UPGRADE,
        _ => return None,
    })
}

/// Checks that every node in the directory is in the profile and responds.
pub(super) fn check_reachability(
    cluster: Option<&DescribeClusterResponse>,
    samples: &[Sample],
    unreachable: &[Unreachable],
    findings: &mut Findings,
) {
    let is_member = |name: &str| {
        cluster.is_none_or(|c| c.nodes.iter().any(|node| format!("n{}", node.id) == name))
    };
    for sample in samples {
        findings.add(Level::Ok, "reachable", &sample.name, "responding".to_owned(), "");
    }
    for Unreachable { name, failure, message } in unreachable {
        let fallback = if is_member(name) { RESTART } else { NOT_A_MEMBER };
        let advice = advise(*failure, samples.is_empty()).unwrap_or(fallback);
        findings.add(Level::Fail, "reachable", name, format!("not responding: {message}"), advice);
        if failure.is_stuck() {
            let message = "does not advance, although the voters do".to_owned();
            findings.add(Level::Fail, "stuck", name, message, STUCK);
        }
    }
    let Some(cluster) = cluster else {
        findings.add(
            Level::Fail,
            "directory",
            "cluster",
            "no node returned the cluster's membership".to_owned(),
            "see the `reachable` checks",
        );
        return;
    };
    let known: BTreeSet<String> = samples
        .iter()
        .map(|s| s.info.node.node.clone())
        .chain(unreachable.iter().map(|node| node.name.clone()))
        .collect();
    for node in &cluster.nodes {
        let name = format!("n{}", node.id);
        if !known.contains(&name) {
            let message = format!(
                "listed in the directory (region {}) but not in the profile, so it was not checked",
                node.region
            );
            let mut peers = samples.iter().flat_map(|sample| &sample.status.nodes);
            let is_alive = peers.any(|peer| peer.node == name && peer.alive);
            let advice = if is_alive { ADD } else { ADD_OR_REMOVE };
            findings.add(Level::Warn, "directory", &name, message, advice);
        }
    }
    let samples: Vec<&Sample> = samples.iter().collect();
    let responses = Responses { samples: &samples, unreachable };
    for group in &cluster.groups {
        check_quorum(group, &responses, findings);
        check_change(group, &responses, findings);
    }
}

#[cfg(test)]
mod tests {
    use tidegate_proto::{cluster::v1::Node, propagation::v1::NodeStatus};

    use super::*;

    /// Returns the findings about the voters n1 and n2 if only n1 is asked.
    fn ask_n1(sees_n2: bool) -> Vec<Finding> {
        let cluster = DescribeClusterResponse {
            nodes: [1, 2].map(|id| Node { id, ..Node::default() }).into(),
            groups: vec![Group { voters: vec![1, 2], ..Group::default() }],
            ..DescribeClusterResponse::default()
        };
        let mut sample = Sample { name: "n1".to_owned(), ..Sample::default() };
        sample.info.node.node.push_str("n1");
        let peer = NodeStatus { node: "n2".to_owned(), alive: sees_n2, ..NodeStatus::default() };
        sample.status.nodes.push(peer);
        let mut findings = Findings::default();
        check_reachability(Some(&cluster), &[sample], &[], &mut findings);
        findings.0
    }

    fn suggests_removal(findings: &[Finding]) -> bool {
        findings.iter().any(|f| f.advice.contains("decommission"))
    }

    #[test]
    fn does_not_suggest_removing_a_node_that_is_alive() {
        assert!(!suggests_removal(&ask_n1(true)));
        assert!(suggests_removal(&ask_n1(false)));
    }

    #[test]
    fn does_not_blame_the_profile_for_a_node_that_was_not_selected() {
        for sees_n2 in [true, false] {
            let mut findings = ask_n1(sees_n2);
            explain_unselected(&mut findings);
            assert!(!suggests_removal(&findings), "{findings:?}");
            assert!(findings.iter().all(|f| !f.message.contains("profile")), "{findings:?}");
        }
    }
}
