//! Cluster health checks, used by `tidegate doctor` and the console.
//!
//! The caller collects a [`Sample`] from each node, and [`diagnose`] turns the samples into
//! [`Finding`]s. This crate does no I/O, so every check can be unit tested.
//!
//! Every finding that is not [`Level::Ok`] includes advice on how to fix it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidegate_proto::{
    cluster::v1::{DescribeClusterResponse, DescribeNodeResponse},
    propagation::v1::{GetReplicationStatusResponse, GroupStatus},
};

/// Warn about certificates that expire within this time.
const CERTIFICATE_WARN_MS: i64 = 30 * 24 * 3_600 * 1_000;
/// Fail certificates that expire within this time.
const CERTIFICATE_FAIL_MS: i64 = 7 * 24 * 3_600 * 1_000;
/// Warn about clock skew above this.
const CLOCK_WARN_MS: i64 = 1_000;
/// Fail clock skew above one minute, well before signatures are rejected at five.
const CLOCK_FAIL_MS: i64 = 60_000;
/// Number of log positions that a node may lag without a warning.
const LAG_WARN: u64 = 100;
/// Warn about staleness above this.
const STALENESS_WARN: Duration = Duration::from_secs(5);

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// The check passed.
    Ok,
    /// The cluster works but needs attention.
    Warn,
    /// Something is broken or soon will be.
    Bad,
}

impl Level {
    /// Returns the name used in reports.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warn => "warn",
            Self::Bad => "bad",
        }
    }
}

/// The result of one check on one subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Severity.
    pub level: Level,
    /// Name of the check.
    pub check: &'static str,
    /// The node, Raft group or other object that was checked.
    pub subject: String,
    /// Description of the result.
    pub message: String,
    /// How to fix the problem. Empty if the check passed.
    pub advice: &'static str,
}

/// A node's self-reported state. Timestamps are in Unix milliseconds.
#[derive(Clone, Debug, Default)]
pub struct NodeInfo {
    /// The node's `DescribeNode` response.
    pub node: DescribeNodeResponse,
    /// How far the node's clock is ahead of the local clock.
    pub offset_ms: Option<i64>,
    /// Uncertainty of `offset_ms`: half the request's round-trip time.
    pub offset_error: Duration,
    /// Expiry of the node's certificate.
    pub certificate_expires_ms: Option<i64>,
    /// Earliest expiry among the node's CA certificates.
    pub ca_expires_ms: Option<i64>,
    /// Descriptions of the links with injected faults.
    pub links: Vec<String>,
}

/// The data collected from one reachable node.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// The node's name in the CLI profile.
    pub name: String,
    /// The node's own state.
    pub info: NodeInfo,
    /// The node's view of replication.
    pub status: GetReplicationStatusResponse,
}

#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(
        &mut self,
        level: Level,
        check: &'static str,
        subject: &str,
        message: String,
        advice: &'static str,
    ) {
        let advice = if level == Level::Ok { "" } else { advice };
        self.0.push(Finding { level, check, subject: subject.to_owned(), message, advice });
    }
}

fn duration(d: Option<&prost_types::Duration>) -> Option<Duration> {
    d.map(|d| Duration::new(d.seconds.unsigned_abs(), d.nanos.unsigned_abs()))
}

fn level(fail: bool, warn: bool) -> Level {
    match (fail, warn) {
        (true, _) => Level::Bad,
        (false, true) => Level::Warn,
        _ => Level::Ok,
    }
}

/// Checks each Raft group's leader, digests and replication lag.
fn check_groups(
    samples: &[Sample],
    resamples: &[(String, GetReplicationStatusResponse)],
    findings: &mut Findings,
) {
    let mut by_group: BTreeMap<u32, Vec<(&str, &GroupStatus)>> = BTreeMap::new();
    for sample in samples {
        for group in &sample.status.groups {
            by_group.entry(group.group).or_default().push((&sample.name, group));
        }
    }
    for (id, statuses) in by_group {
        let subject = format!("g{id}");
        let leaders: BTreeSet<&str> =
            statuses.iter().map(|(_, g)| g.leader.as_str()).filter(|l| !l.is_empty()).collect();
        let names = leaders.iter().copied().collect::<Vec<_>>().join(", ");
        match leaders.len() {
            1 => findings.add(Level::Ok, "leader", &subject, format!("{names} leads"), ""),
            0 => findings.add(
                Level::Bad,
                "leader",
                &subject,
                "nobody leads: no writes, no strong reads".to_owned(),
                "more than half of its voters must be up and hear each other",
            ),
            _ => findings.add(
                Level::Warn,
                "leader",
                &subject,
                format!("an election is under way: {names}"),
                "look again in some seconds",
            ),
        }
        check_digests(&subject, &statuses, findings);
        let max = statuses.iter().map(|(_, g)| g.published).max().unwrap_or(0);
        for (name, group) in statuses {
            let behind = max - group.published;
            let resampled = resamples
                .iter()
                .find(|(n, _)| n == name)
                .and_then(|(_, s)| s.groups.iter().find(|g| g.group == id));
            let is_stuck = resampled.is_some_and(|g| g.published == group.published);
            let level = level(behind > 0 && is_stuck, behind > LAG_WARN);
            let trend = if is_stuck { "and stands still" } else { "and catches up" };
            let message = if behind == 0 {
                "it has everything".to_owned()
            } else {
                format!("it is {behind} positions behind the most advanced node {trend}")
            };
            findings.add(level, "position", &format!("{subject} at {name}"), message, "see whether it is cut off, frozen, or out of disk: its log and the checks below say");
        }
    }
}

fn check_digests(subject: &str, statuses: &[(&str, &GroupStatus)], findings: &mut Findings) {
    let mut by_position: BTreeMap<u64, BTreeMap<&[u8], Vec<&str>>> = BTreeMap::new();
    for (name, group) in statuses {
        by_position
            .entry(group.published)
            .or_default()
            .entry(&group.digest)
            .or_default()
            .push(name);
    }
    match by_position.iter().find(|(_, by_digest)| by_digest.len() > 1) {
        Some((position, by_digest)) => {
            let sides: Vec<String> = by_digest.values().map(|names| names.join(" ")).collect();
            let message = format!(
                "at position {position} these hold different states: {}",
                sides.join(" against ")
            );
            findings.add(Level::Bad, "digest", subject, message, "a bug, or a copied data folder: trust the group's voters, keep the logs of both sides and report it");
        }
        None => {
            findings.add(
                Level::Ok,
                "digest",
                subject,
                "equal positions, equal states".to_owned(),
                "",
            );
        }
    }
}

/// Checks a node's staleness and whether it can reach its peers.
fn check_connectivity(sample: &Sample, findings: &mut Findings) {
    let name = &sample.name;
    let soft =
        duration(sample.info.node.staleness_soft.as_ref()).unwrap_or(Duration::from_secs(30));
    let bounds = sample.status.groups.iter().map(|g| duration(g.staleness_bound.as_ref()));
    let (mut worst, mut unknown) = (Duration::ZERO, false);
    for bound in bounds {
        match bound {
            Some(bound) => worst = worst.max(bound),
            None => unknown = true,
        }
    }
    let message = if unknown {
        "it has not heard every group's home since it started".to_owned()
    } else {
        format!("its view is no older than {} ms", worst.as_millis())
    };
    let level = level(worst > soft, unknown || worst > STALENESS_WARN);
    findings.add(
        level,
        "staleness",
        name,
        message,
        "see whether it can reach the home region and whether the groups there have leaders",
    );
    for other in sample.status.nodes.iter().filter(|n| n.node != sample.status.node) {
        let subject = format!("{name} to {}", other.node);
        let level = if other.alive { Level::Ok } else { Level::Bad };
        let message = match duration(other.round_trip.as_ref()) {
            _ if !other.alive => "it is not heard".to_owned(),
            Some(round_trip) => format!("round trip {} ms", round_trip.as_millis()),
            None => "it is heard".to_owned(),
        };
        findings.add(
            level,
            "peer",
            &subject,
            message,
            "see whether the other runs, and whether the peer ports are open both ways",
        );
    }
}

/// Checks that all nodes have the same recovery key. A single node with no key, or a different one,
/// defeats the protection.
fn check_recovery_keys(samples: &[Sample], development: bool, findings: &mut Findings) {
    let keys: BTreeSet<&str> = samples.iter().map(|s| s.info.node.recovery_key.as_str()).collect();
    if !development && keys.iter().all(|key| key.is_empty()) && !samples.is_empty() {
        let message = "no node has one: one that is taken over can begin a group anew that is without a quorum for two minutes";
        let advice = "make one, and name it in `recovery_key` of every node's settings: docs/guides/recovery.md";
        findings.add(Level::Warn, "recovery key", "cluster", message.to_owned(), advice);
    }
    for sample in samples.iter().filter(|_| keys.len() > 1) {
        let key = sample.info.node.recovery_key.get(..8);
        let message = key.map_or_else(
            || "it has none, and others have one".to_owned(),
            |key| format!("its key begins with {key}, and not all have that one"),
        );
        findings.add(
            Level::Warn,
            "recovery key",
            &sample.name,
            message,
            "name the same public key in `recovery_key` of every node's settings",
        );
    }
}

/// Reports read replicas that can decrypt secrets. An attacker who compromises one can sign as any
/// principal.
fn check_exposed_secrets(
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
            let message = "this read replica opens the secrets of access keys: whoever takes it can sign as anybody";
            let advice = "give a `sealing_key` to the voters, and to no other node: docs/concepts/threat-model.md";
            findings.add(Level::Warn, "secrets", &sample.name, message.to_owned(), advice);
        }
    }
}

/// Checks that every voter has every sealing key, and reports old keys that are still in use.
fn check_sealing_keys(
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
        let voters_by_key = voters_by_key.get(key);
        let names = voters.iter().map(|v| v.name.as_str());
        names
            .filter(|name| !voters_by_key.is_some_and(|voters_by_key| voters_by_key.contains(name)))
            .collect()
    };
    for key in voters_by_key.keys() {
        let missing = voters_without(key).join(" ");
        let message = if missing.is_empty() {
            "every voter holds it".to_owned()
        } else {
            format!("voters that do not hold it: {missing}; it counts once each does")
        };
        let level = level(false, !missing.is_empty());
        findings.add(
            level,
            CHECK,
            key,
            message,
            "give its file to every voter and restart them one by one, or take it away everywhere",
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
            let message =
                format!("{secrets} secrets are sealed under it, and {missing} can't open them");
            findings.add(
                Level::Bad,
                CHECK,
                key,
                message,
                "give the key back to every voter: whoever uses these secrets is refused there",
            );
            continue;
        }
        let name = if key.is_empty() { "unnamed" } else { key };
        let message =
            format!("{secrets} secrets are still sealed under it, and are to be under {newest}");
        findings.add(
            Level::Warn,
            CHECK,
            name,
            message,
            "keep the key, and look again: leaders seal them anew by themselves",
        );
    }
}

/// Checks a node's certificates, clock, disk, alarms and injected faults.
fn check_node(sample: &Sample, development: bool, now_ms: i64, findings: &mut Findings) {
    let (name, info) = (&sample.name, &sample.info);
    for (check, expires) in
        [("certificate", info.certificate_expires_ms), ("authority", info.ca_expires_ms)]
    {
        let Some(expires) = expires else { continue };
        let remaining = expires - now_ms;
        let days = remaining.div_euclid(24 * 3_600 * 1_000);
        let message = if remaining < 0 {
            "it has ended: peers refuse the node".to_owned()
        } else {
            format!("it ends in {days} days")
        };
        findings.add(
            level(remaining < CERTIFICATE_FAIL_MS, remaining < CERTIFICATE_WARN_MS),
            check,
            name,
            message,
            "issue a new one and restart the node with it",
        );
    }
    if let Some(offset) = info.offset_ms {
        let error = i64::try_from(info.offset_error.as_millis()).unwrap_or(i64::MAX);
        let min_skew = offset.abs().saturating_sub(error);
        let message =
            format!("its clock is {offset} ms from this machine's, give or take {error} ms");
        findings.add(
            level(min_skew > CLOCK_FAIL_MS, min_skew > CLOCK_WARN_MS),
            "clock",
            name,
            message,
            "let both synchronise their clocks: signatures are refused past five minutes",
        );
    }
    if let Some(available) = info.node.disk_available {
        let reserve = info.node.disk_reserve;
        let message = format!("{} MiB free, of which {} are kept", available >> 20, reserve >> 20);
        findings.add(
            level(available < reserve, available < reserve.saturating_mul(4)),
            "disk",
            name,
            message,
            "free some space: below what is kept writes are refused",
        );
    }
    let (alarms, differences) = (info.node.alarms, info.node.digest_mismatches);
    let message = if alarms == 0 {
        "none since it started".to_owned()
    } else {
        format!("{alarms} since it started, {differences} of them over different states")
    };
    findings.add(
        level(differences > 0, alarms > 0),
        "alarms",
        name,
        message,
        "its log says which, docs/guides/operations.md what to do",
    );
    check_learners(sample, findings);
    check_fenced_accounts(sample, findings);
    check_injected_faults(sample, development, findings);
}

/// Reports Raft groups in which the node is still a learner.
fn check_learners(sample: &Sample, findings: &mut Findings) {
    let names: Vec<String> = sample.info.node.learning.iter().map(|g| format!("g{g}")).collect();
    if !names.is_empty() {
        let message = format!("it does not vote yet in {}: it still learns", names.join(", "));
        let advice = "look again in some seconds, and keep the other voters up until then; its log says what it waits for";
        findings.add(Level::Bad, "vote", &sample.name, message, advice);
    }
}

/// Reports accounts whose state differs from the voters'.
fn check_fenced_accounts(sample: &Sample, findings: &mut Findings) {
    let node = &sample.info.node;
    for entry in &node.fenced {
        let (account, group) = (&entry.account_id, entry.group);
        let other = &entry.differs_from;
        let (repair, advice) = if entry.fetching {
            (
                "it is being fetched anew",
                "look again in some seconds; keep the node's log: states should never differ",
            )
        } else {
            (
                "this node votes there, so that it can't be fetched",
                "let another node vote in its place with `tidegate cluster change-voters`, then evict it so that it begins anew",
            )
        };
        let message = format!(
            "its state of the account in g{group} is not that of {other}: it decides nothing about the account, and {repair}"
        );
        findings.add(
            Level::Bad,
            "account",
            &format!("{account} at {}", sample.name),
            message,
            advice,
        );
    }
    if node.mended > 0 {
        let message = format!(
            "{} accounts were not as the voters had them and were fetched anew since it started",
            node.mended
        );
        findings.add(
            Level::Warn,
            "account",
            &sample.name,
            message,
            "its log says which: see whether its disk or memory is damaged",
        );
    }
}

/// Reports injected link faults and propagation delays.
fn check_injected_faults(sample: &Sample, development: bool, findings: &mut Findings) {
    let (name, info) = (&sample.name, &sample.info);
    let message = if info.links.is_empty() {
        "none is shaped".to_owned()
    } else {
        format!("shaped: {}", info.links.join(", "))
    };
    findings.add(
        level(!development && !info.links.is_empty(), !info.links.is_empty()),
        "links",
        name,
        message,
        "`tidegate cluster clear-links` makes them plain again",
    );
    let node = &info.node;
    let mut faults = Vec::new();
    if !node.propagation_model.is_empty() {
        faults.push(format!("the model {} is in force", node.propagation_model));
    }
    if node.propagation_frozen {
        faults.push("it is frozen".to_owned());
    }
    if node.held_changes > 0 {
        faults.push(format!("{} changes wait", node.held_changes));
    }
    let is_normal = faults.is_empty();
    let message =
        if is_normal { "changes decide as they arrive".to_owned() } else { faults.join(", ") };
    findings.add(
        level(false, !is_normal),
        "propagation",
        name,
        message,
        "`tidegate cluster thaw` and `tidegate cluster set-propagation instant` end it",
    );
}

/// Checks that all nodes run the same build.
fn check_versions(samples: &[Sample], findings: &mut Findings) {
    let mut by_version: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for sample in samples {
        let node = &sample.info.node;
        by_version
            .entry(format!("{} {}", node.version, node.build))
            .or_default()
            .push(&sample.name);
    }
    let versions: Vec<String> = by_version
        .iter()
        .map(|(version, names)| format!("{version} at {}", names.join(" ")))
        .collect();
    findings.add(
        level(false, by_version.len() > 1),
        "version",
        "cluster",
        versions.join("; "),
        "finish the upgrade: run one version everywhere",
    );
}

/// Runs all checks and returns the findings, most severe first.
///
/// `resamples` contains a second, later status by node name, which distinguishes stuck nodes from
/// slow ones. `unreachable` contains the name and error of each node that did not respond. `now_ms`
/// is in Unix milliseconds.
pub fn diagnose(
    cluster: Option<&DescribeClusterResponse>,
    samples: &[Sample],
    resamples: &[(String, GetReplicationStatusResponse)],
    unreachable: &[(String, String)],
    now_ms: i64,
) -> Vec<Finding> {
    let mut findings = Findings::default();
    let development = cluster.is_some_and(|c| c.development);
    forks::check_forks(samples, &mut findings);
    reachability::check_reachability(cluster, samples, unreachable, &mut findings);
    check_groups(samples, resamples, &mut findings);
    for sample in samples {
        check_connectivity(sample, &mut findings);
        check_node(sample, development, now_ms, &mut findings);
    }
    check_versions(samples, &mut findings);
    check_sealing_keys(cluster, samples, &mut findings);
    if let Some(cluster) = cluster {
        check_exposed_secrets(cluster, samples, &mut findings);
    }
    check_recovery_keys(samples, development, &mut findings);
    trust_policies::check_trust_policies(samples, &mut findings);
    findings.0.sort_by_key(|f| core::cmp::Reverse(f.level));
    findings.0
}

mod forks;
mod reachability;
mod trust_policies;

#[cfg(test)]
mod tests;
