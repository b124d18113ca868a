//! Which nodes answer, and whether each group has a quorum of them.

use std::collections::BTreeSet;

use tidegate_proto::cluster::v1::{DescribeClusterResponse, Group};
use tidegate_service::STORE_LACKS;

use super::{Findings, Level, Sample, level};

/// True for the answer of a node whose store is new, or an older copy.
fn lacks(why: &str) -> bool {
    why.contains(STORE_LACKS)
}

/// Whether enough voters answer. One that answers only that its store has forgotten does not count.
fn quorum(group: &Group, samples: &[Sample], silent: &[(String, String)], found: &mut Findings) {
    let about = format!("g{}", group.id);
    let voters: Vec<String> = group.voters.iter().map(|voter| format!("n{voter}")).collect();
    let up = voters.iter().filter(|v| samples.iter().any(|s| s.own.node.node == **v));
    let up: Vec<&str> = up.map(String::as_str).collect();
    let forgot = voters.iter().filter(|v| silent.iter().any(|(n, why)| n == *v && lacks(why)));
    let forgot: Vec<&str> = forgot.map(String::as_str).collect();
    let all = voters.len();
    if forgot.len() * 2 >= all {
        let kept = if up.is_empty() { "none".to_owned() } else { up.join(", ") };
        let means = format!(
            "{} of its {all} voters have lost their stores ({}); who answers and kept its own: \
             {kept}. No writes, no strong reads",
            forgot.len(),
            forgot.join(", ")
        );
        let advice = "put the lost disks back, or start the voters that are down; if that can't be, \
                      `tidegate cluster recover` goes on from what the others have: docs/guides/recovery.md";
        found.add(Level::Bad, "quorum", &about, means, advice);
        return;
    }
    let level = level(up.len() * 2 <= all, up.len() < all);
    let lost = if level == Level::Bad { ": no writes, no strong reads" } else { "" };
    let means = format!("{} of its {all} voters answer{lost}", up.len());
    let advice = "bring voters back: more than half of them must be up";
    found.add(level, "quorum", &about, means, advice);
}

/// Nodes that answer, and those that the directory names beside them.
pub(super) fn reach(
    cluster: Option<&DescribeClusterResponse>,
    samples: &[Sample],
    silent: &[(String, String)],
    found: &mut Findings,
) {
    const RESTART: &str = "see whether its process runs and what its log says; start it again";
    const LEARNS: &str = "keep the other nodes up until it answers; its log says what it waits for";
    const ANOTHER: &str = "another cluster listens there: stop it, or give this one other ports";
    for sample in samples {
        found.add(Level::Ok, "answers", &sample.name, "it answers".to_owned(), "");
    }
    for (name, why) in silent {
        let remedy = match why {
            _ if lacks(why) => LEARNS,
            _ if why.contains("invalid peer certificate") => ANOTHER,
            _ => RESTART,
        };
        found.add(Level::Bad, "answers", name, format!("it does not answer: {why}"), remedy);
    }
    let Some(cluster) = cluster else {
        found.add(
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
        .map(|s| s.own.node.node.clone())
        .chain(silent.iter().map(|(n, _)| n.clone()))
        .collect();
    for node in &cluster.nodes {
        let name = format!("n{}", node.id);
        if !known.contains(&name) {
            let means = format!(
                "the directory names it in {} and the profile does not: it was not looked at",
                node.region
            );
            found.add(
                Level::Warn,
                "directory",
                &name,
                means,
                "add it to the profile, or take it out with `tidegate cluster remove-node`",
            );
        }
    }
    for group in &cluster.groups {
        quorum(group, samples, silent, found);
        if group.changing {
            let means = "a change of its voters is under way".to_owned();
            let about = format!("g{}", group.id);
            found.add(
                Level::Warn,
                "voters",
                &about,
                means,
                "look again in a minute; it goes on by itself once its voters are up",
            );
        }
    }
}
