//! Checks recovery keys, sealing keys and which nodes can decrypt secrets.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::cluster::v1::DescribeClusterResponse;

use super::{Findings, Level, Sample, level};

/// Checks that all nodes have the same recovery key. A single node with no key, or a different one,
/// defeats the protection.
pub(super) fn check_recovery_keys(samples: &[Sample], development: bool, findings: &mut Findings) {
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

/// Reports read replicas that can decrypt secrets. An attacker who compromises one can sign as any
/// principal.
pub(super) fn check_exposed_secrets(
    cluster: &DescribeClusterResponse,
    samples: &[Sample],
    findings: &mut Findings,
) {
    let votes =
        |node: &str| cluster.groups.iter().flat_map(|g| &g.voters).any(|n| format!("n{n}") == node);
    for sample in
        samples.iter().filter(|sample| !cluster.development && !votes(&sample.info.node.node))
    {
        let node = &sample.info.node;
        if node
            .sealed_secrets
            .iter()
            .any(|s| s.sealing_key.is_empty() || node.sealing_keys.contains(&s.sealing_key))
        {
            let message = "this read replica can decrypt secret access keys: if it is \
                 compromised, an attacker can sign as any principal";
            let advice =
                "configure a `sealing_key` on the voters only; see docs/concepts/threat-model.md";
            findings.add(Level::Warn, "secrets", &sample.name, message.to_owned(), advice);
        }
    }
}

/// Checks that every voter has every sealing key, and reports old keys that are still in use.
pub(super) fn check_sealing_keys(
    cluster: Option<&DescribeClusterResponse>,
    samples: &[Sample],
    findings: &mut Findings,
) {
    const CHECK: &str = "sealing key";
    let voters: BTreeSet<String> = cluster
        .iter()
        .flat_map(|c| &c.groups)
        .flat_map(|g| g.voters.iter().map(|n| format!("n{n}")))
        .collect();
    let voters: Vec<&Sample> =
        samples.iter().filter(|s| voters.contains(&s.info.node.node)).collect();
    let mut voters_by_key: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for voter in &voters {
        for key in &voter.info.node.sealing_keys {
            voters_by_key.entry(key).or_default().insert(&voter.name);
        }
    }
    let voters_without = |key: &str| -> Vec<&str> {
        let holders = voters_by_key.get(key);
        let names = voters.iter().map(|v| v.name.as_str());
        names.filter(|name| !holders.is_some_and(|holders| holders.contains(name))).collect()
    };
    for key in voters_by_key.keys() {
        let missing = voters_without(key).join(" ");
        let message = if missing.is_empty() {
            "present on all voters".to_owned()
        } else {
            format!("missing on voters {missing}; it takes effect once all voters have it")
        };
        let level = level(false, !missing.is_empty());
        findings.add(
            level,
            CHECK,
            key,
            message,
            "copy the key file to every voter and restart them one at a time, or remove it \
             everywhere",
        );
    }
    // Voters with the same view report the same counts. Otherwise, the maximum is the safe choice.
    let mut uses: BTreeMap<&str, u64> = BTreeMap::new();
    for used in voters.iter().flat_map(|v| &v.info.node.sealed_secrets) {
        let max = uses.entry(&used.sealing_key).or_default();
        *max = (*max).max(used.secrets);
    }
    let newest = voters.iter().flat_map(|v| v.info.node.sealing_keys.iter().map(String::as_str));
    let newest = newest.into_iter().find(|key| voters_without(key).is_empty());
    for (key, secrets) in uses {
        let Some(newest) = newest.filter(|newest| *newest != key) else { continue };
        let missing = voters_without(key).join(" ");
        if !key.is_empty() && !missing.is_empty() {
            let message = format!(
                "{secrets} secrets are encrypted with it, and {missing} cannot decrypt them"
            );
            findings.add(
                Level::Fail,
                CHECK,
                key,
                message,
                "restore the key on every voter; without it, they reject requests that use these \
                 secrets",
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
