//! Checks which nodes respond and whether each Raft group has a quorum.

use std::collections::BTreeSet;

use tidegate_proto::cluster::v1::{DescribeClusterResponse, Group};
use tidegate_service::STORE_CATCHING_UP;

use super::{Findings, Level, Sample, level};

/// Returns whether an error means that the node's store is empty or rolled back.
fn is_store_lost(error: &str) -> bool {
    error.contains(STORE_CATCHING_UP)
}

/// Checks that a majority of voters respond. Voters that have lost their store do not count.
fn check_quorum(
    group: &Group,
    samples: &[Sample],
    unreachable: &[(String, String)],
    findings: &mut Findings,
) {
    let subject = format!("g{}", group.id);
    let voters: Vec<String> = group.voters.iter().map(|voter| format!("n{voter}")).collect();
    let up = voters.iter().filter(|v| samples.iter().any(|s| s.info.node.node == **v));
    let up: Vec<&str> = up.map(String::as_str).collect();
    let lost_store = voters
        .iter()
        .filter(|v| unreachable.iter().any(|(n, error)| n == *v && is_store_lost(error)));
    let lost_store: Vec<&str> = lost_store.map(String::as_str).collect();
    let total = voters.len();
    if lost_store.len() * 2 >= total {
        let intact = if up.is_empty() { "none".to_owned() } else { up.join(", ") };
        let message = format!(
            "{} of its {total} voters have lost their stores ({}); who answers and kept its own: \
             {intact}. No writes, no strong reads",
            lost_store.len(),
            lost_store.join(", ")
        );
        let advice = "put the lost disks back, or start the voters that are down; if that can't be, \
                      `tidegate cluster recover` goes on from what the others have: docs/guides/recovery.md";
        findings.add(Level::Bad, "quorum", &subject, message, advice);
        return;
    }
    let level = level(up.len() * 2 <= total, up.len() < total);
    let consequence = if level == Level::Bad { ": no writes, no strong reads" } else { "" };
    let message = format!("{} of its {total} voters answer{consequence}", up.len());
    let advice = "bring voters back: more than half of them must be up";
    findings.add(level, "quorum", &subject, message, advice);
}

/// Checks that every node in the directory is in the profile and responds.
pub(super) fn check_reachability(
    cluster: Option<&DescribeClusterResponse>,
    samples: &[Sample],
    unreachable: &[(String, String)],
    findings: &mut Findings,
) {
    const RESTART: &str = "see whether its process runs and what its log says; start it again";
    const CATCHING_UP: &str =
        "keep the other nodes up until it answers; its log says what it waits for";
    const WRONG_CLUSTER: &str =
        "another cluster listens there: stop it, or give this one other ports";
    for sample in samples {
        findings.add(Level::Ok, "answers", &sample.name, "it answers".to_owned(), "");
    }
    for (name, error) in unreachable {
        let advice = match error {
            _ if is_store_lost(error) => CATCHING_UP,
            _ if error.contains("invalid peer certificate") => WRONG_CLUSTER,
            _ => RESTART,
        };
        findings.add(Level::Bad, "answers", name, format!("it does not answer: {error}"), advice);
    }
    let Some(cluster) = cluster else {
        findings.add(
            Level::Bad,
            "directory",
            "cluster",
            "no node says who belongs to the cluster".to_owned(),
            RESTART,
        );
        return;
    };
    let known: BTreeSet<String> = samples
        .iter()
        .map(|s| s.info.node.node.clone())
        .chain(unreachable.iter().map(|(n, _)| n.clone()))
        .collect();
    for node in &cluster.nodes {
        let name = format!("n{}", node.id);
        if !known.contains(&name) {
            let message = format!(
                "the directory names it in {} and the profile does not: it was not looked at",
                node.region
            );
            findings.add(
                Level::Warn,
                "directory",
                &name,
                message,
                "add it to the profile, or take it out with `tidegate cluster remove-node`",
            );
        }
    }
    for group in &cluster.groups {
        check_quorum(group, samples, unreachable, findings);
        if group.changing {
            let message = "a change of its voters is under way".to_owned();
            let subject = format!("g{}", group.id);
            findings.add(
                Level::Warn,
                "voters",
                &subject,
                message,
                "look again in a minute; it goes on by itself once its voters are up",
            );
        }
    }
}
