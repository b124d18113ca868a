//! Checks recovery keys, sealing keys and which nodes can decrypt secrets.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::cluster::v1::DescribeClusterResponse;

use super::{Findings, Level, Sample, level, voters::voter_ids};

/// Checks that all nodes have the same recovery key. A single node with no key, or a different one,
/// defeats the protection.
pub(super) fn check_recovery_keys(samples: &[Sample], development: bool, findings: &mut Findings) {
    let samples: Vec<_> = samples.iter().filter(|sample| !sample.info.node.redacted).collect();
    let keys: BTreeSet<&str> = samples.iter().map(|s| s.info.node.recovery_key.as_str()).collect();
    if !development && keys.iter().all(|key| key.is_empty()) && !samples.is_empty() {
        let message = "not configured: a compromised node can take over a Raft group that has \
             had no quorum for two minutes";
        let advice = "generate a key and set `recovery_key` in every node's configuration; see \
             docs/guides/recovery.md";
        findings.add(Level::Warn, "recovery key", "cluster", message.to_owned(), advice);
    }
    for sample in samples.iter().filter(|_| keys.len() > 1) {
        let key = sample.info.node.recovery_key.get(..8);
        let message = key.map_or_else(
            || "not configured on this node, but configured on others".to_owned(),
            |key| format!("its key (starting with {key}) is not used by all nodes"),
        );
        findings.add(
            Level::Warn,
            "recovery key",
            &sample.name,
            message,
            "set the same public key as `recovery_key` in every node's configuration",
        );
    }
}

fn names(nodes: impl IntoIterator<Item = u64>) -> BTreeSet<String> {
    nodes.into_iter().map(|n| format!("n{n}")).collect()
}

/// Reports ordinary read replicas that can decrypt secrets. An attacker who compromises one can
/// sign as any principal.
pub(super) fn check_exposed_secrets(
    cluster: &DescribeClusterResponse,
    samples: &[Sample],
    findings: &mut Findings,
) {
    let voters = names(voter_ids(cluster));
    let spares = names(cluster.spares.iter().map(|spare| spare.node));
    let nodes = || samples.iter().map(|sample| &sample.info.node);
    // Only voters count their secrets.
    let uses_cluster_key =
        nodes().any(|node| node.sealing_keys.is_empty() && !node.sealed_secrets.is_empty());
    for sample in samples.iter().filter(|_| !cluster.development) {
        let node = &sample.info.node;
        let is_spare = spares.contains(&node.node) && !node.sealing_keys.is_empty();
        if voters.contains(&node.node) || node.standby || is_spare {
            continue;
        }
        let (problem, advice) = if !node.sealing_keys.is_empty() {
            (
                "has a sealing key, but is neither a voter nor a standby",
                "make it a voter or a spare, set `standby = true` and protect it like one, or \
                 remove the key from it and change the sealing key",
            )
        } else if uses_cluster_key {
            (
                "can decrypt secret access keys",
                "configure a `sealing_key` on the voters and standbys only; see \
                 docs/concepts/threat-model.md",
            )
        } else {
            continue;
        };
        let message = format!(
            "this read replica {problem}: if it is compromised, an attacker can sign as any \
             principal"
        );
        findings.add(Level::Warn, "secrets", &sample.name, message, advice);
    }
}

/// Checks that access keys would still work after the loss of the region that has the sealing key.
pub(super) fn check_standbys(
    cluster: &DescribeClusterResponse,
    samples: &[Sample],
    findings: &mut Findings,
) {
    const CHECK: &str = "standby";
    let holders: BTreeSet<u64> = voter_ids(cluster).chain(cluster.standbys.clone()).collect();
    let holder_names = names(holders.iter().copied());
    for sample in samples.iter().filter(|sample| sample.info.node.standby) {
        let is_accepted = holder_names.contains(&sample.info.node.node);
        let message = if is_accepted {
            "registered with the sealing key in use"
        } else {
            "configured as a standby, but it has not proved that it has the sealing key in use"
        };
        let advice = "copy the voters' sealing key file to it and restart it";
        findings.add(level(!is_accepted, false), CHECK, &sample.name, message.to_owned(), advice);
    }
    let has_sealing_key = samples.iter().any(|sample| !sample.info.node.sealing_keys.is_empty());
    let with_key = cluster.nodes.iter().filter(|node| holders.contains(&node.id));
    let regions: BTreeSet<&str> = with_key.map(|node| node.region.as_str()).collect();
    if let Some(home) = regions.first().filter(|_| has_sealing_key && regions.len() == 1)
        && cluster.nodes.iter().any(|node| node.region != *home)
    {
        let message = format!(
            "no standby outside {home}: if that region is lost, other regions cannot verify \
             access keys"
        );
        let advice = "add one with `tidegate invite KEY --standby REGION=HOST`; see \
             docs/guides/recovery.md";
        findings.add(Level::Warn, CHECK, "cluster", message, advice);
    }
}

/// Describes which voters and standbys have a sealing key. Those in `unknown` did not report.
fn describe_holders(present: &BTreeSet<&str>, missing: &str, unknown: &[String]) -> String {
    if !missing.is_empty() {
        format!("missing on {missing}; it takes effect once all voters and standbys have it")
    } else if unknown.is_empty() {
        "present on all voters and standbys".to_owned()
    } else {
        let present: Vec<&str> = present.iter().copied().collect();
        format!("present on {}; unknown on {}", present.join(" "), unknown.join(" "))
    }
}

/// Checks that every voter and standby has every sealing key, and reports old keys that are still
/// in use.
pub(super) fn check_sealing_keys(
    cluster: Option<&DescribeClusterResponse>,
    samples: &[Sample],
    findings: &mut Findings,
) {
    const CHECK: &str = "sealing key";
    let holders =
        names(cluster.iter().flat_map(|c| voter_ids(c).chain(c.standbys.iter().copied())));
    let has_reported = |name: &str| samples.iter().any(|s| s.info.node.node == name);
    let unknown: Vec<String> = holders.iter().filter(|name| !has_reported(name)).cloned().collect();
    let holders: Vec<&Sample> =
        samples.iter().filter(|s| holders.contains(&s.info.node.node)).collect();
    let mut holders_by_key: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for holder in &holders {
        for key in &holder.info.node.sealing_keys {
            holders_by_key.entry(key).or_default().insert(&holder.name);
        }
    }
    let holders_without = |key: &str| -> Vec<&str> {
        let with_key = holders_by_key.get(key);
        let names = holders.iter().map(|v| v.name.as_str());
        names.filter(|name| !with_key.is_some_and(|nodes| nodes.contains(name))).collect()
    };
    for (key, present) in &holders_by_key {
        let missing = holders_without(key).join(" ");
        let message = describe_holders(present, &missing, &unknown);
        let level = level(false, !missing.is_empty());
        findings.add(
            level,
            CHECK,
            key,
            message,
            "copy the key file to every voter and standby and restart them one at a time, or \
             remove it everywhere",
        );
    }
    // Voters with the same view report the same counts. Otherwise, the maximum is the safe choice.
    let mut uses: BTreeMap<&str, u64> = BTreeMap::new();
    for used in holders.iter().flat_map(|v| &v.info.node.sealed_secrets) {
        let max = uses.entry(&used.sealing_key).or_default();
        *max = (*max).max(used.secrets);
    }
    let newest = holders.iter().flat_map(|v| v.info.node.sealing_keys.iter().map(String::as_str));
    let newest = newest.into_iter().find(|key| holders_without(key).is_empty());
    for (key, secrets) in uses {
        let Some(newest) = newest.filter(|newest| *newest != key) else { continue };
        let missing = holders_without(key).join(" ");
        if !key.is_empty() && !missing.is_empty() {
            let message = format!(
                "{secrets} secrets are encrypted with it, and {missing} cannot decrypt them"
            );
            findings.add(
                Level::Fail,
                CHECK,
                key,
                message,
                "restore the key on every voter and standby; without it, they reject requests \
                 that use these secrets",
            );
            continue;
        }
        let name = if key.is_empty() { "unnamed" } else { key };
        let message = format!("{secrets} secrets still need to be re-encrypted with {newest}");
        findings.add(
            Level::Warn,
            CHECK,
            name,
            message,
            "keep the key and check again later; leaders re-encrypt secrets automatically",
        );
    }
}
