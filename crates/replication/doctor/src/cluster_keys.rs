//! Reports the progress of a rotation of the cluster key.

use std::collections::BTreeSet;

use tidegate_proto::cluster::v1::DescribeClusterResponse;

use super::{Findings, Level, Sample};

/// The nodes' use of one key.
#[derive(Default)]
struct KeyUse<'a> {
    active: Vec<&'a str>,
    inactive: Vec<&'a str>,
    missing: Vec<&'a str>,
    /// Members that did not report their keys.
    unknown: Vec<&'a str>,
}

impl KeyUse<'_> {
    fn describe(&self) -> String {
        let states = [
            ("active", &self.active),
            ("inactive", &self.inactive),
            ("missing", &self.missing),
            ("unknown", &self.unknown),
        ];
        let states: Vec<_> = states.iter().filter(|(_, nodes)| !nodes.is_empty()).collect();
        if let [(state, _)] = states.as_slice() {
            return format!("{state} on all nodes");
        }
        let states = states.iter().map(|(state, nodes)| format!("{state} on {}", nodes.join(" ")));
        states.collect::<Vec<_>>().join("; ")
    }

    fn assess(&self) -> (Level, &'static str) {
        match (self.active.is_empty(), self.inactive.is_empty(), self.missing.is_empty()) {
            (false, true, true) => (Level::Ok, ""),
            (false, _, false) => (
                Level::Fail,
                "add the key where it is missing and restart those nodes; see \
                 docs/guides/key-rotation.md",
            ),
            _ => (
                Level::Warn,
                "a rotation is in progress: finish each step on all nodes before you begin the \
                 next; see docs/guides/key-rotation.md",
            ),
        }
    }
}

/// Reports where each cluster key is active, inactive or missing.
pub(super) fn check_cluster_keys(
    cluster: Option<&DescribeClusterResponse>,
    samples: &[Sample],
    findings: &mut Findings,
) {
    // Without the list of members, "all nodes" could be false.
    let Some(cluster) = cluster else { return };
    let members: Vec<String> = cluster.nodes.iter().map(|node| format!("n{}", node.id)).collect();
    let nodes = || samples.iter().map(|sample| &sample.info.node);
    let keys: BTreeSet<&String> = nodes().flat_map(|node| &node.cluster_keys).collect();
    for key in keys {
        let mut used = KeyUse::default();
        for member in &members {
            let reported = nodes().find(|node| node.node == *member);
            let list = match reported.and_then(|node| node.cluster_keys.split_first()) {
                None => &mut used.unknown,
                Some((active, _)) if active == key => &mut used.active,
                Some((_, inactive)) if inactive.contains(key) => &mut used.inactive,
                Some(_) => &mut used.missing,
            };
            list.push(member);
        }
        let (level, advice) = used.assess();
        findings.add(level, "cluster key", key, used.describe(), advice);
    }
}
