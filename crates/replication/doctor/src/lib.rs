//! Cluster health checks, used by `tidegate doctor` and the console.
//!
//! The caller collects a [`Sample`] from each node, and [`diagnose`] turns the samples into
//! [`Finding`]s. This crate does no I/O, so every check can be unit tested.
//!
//! Every finding that is not [`Level::Ok`] includes advice on how to fix it. One problem often
//! fails many checks, and [`find_causes`] tells which findings only follow from another.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use tidegate_base::{UnixMillis, units};
use tidegate_proto::{
    cluster::v1::{DescribeClusterResponse, DescribeNodeResponse},
    propagation::v1::GetReplicationStatusResponse,
};
pub use tidegate_service::{CAUSE_DETAIL, NotServing};

use self::replication::STALENESS_WARN;
pub use self::{
    causes::find_causes,
    failure::{Failure, Unreachable},
    identity::{Description, check_identity},
    migrations::{check_migration, describe_migration, migration_advice},
    outage::{Outage, explain_outage},
    reachability::{check_profile, explain_unselected},
    regions::REGION_LOSS,
    serve::diagnose_serve,
    voters::{describe_pending_change, serving_voters},
};

/// Warn about certificates that expire within this time.
const CERTIFICATE_WARN_MS: i64 = 30 * 24 * 3_600 * 1_000;
/// Fail certificates that expire within this time.
const CERTIFICATE_FAIL_MS: i64 = 7 * 24 * 3_600 * 1_000;
/// A certificate that is valid for longer than this is described as not expiring.
const CENTURY_MS: i64 = 100 * 365 * 24 * 3_600 * 1_000;
/// Warn about clock skew above this.
const CLOCK_WARN_MS: i64 = 1_000;
/// Fail clock skew above one minute, well before signatures are rejected at five.
const CLOCK_FAIL_MS: i64 = 60_000;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// The check passed.
    Ok,
    /// The cluster works but needs attention.
    Warn,
    /// Something is broken or soon will be.
    Fail,
}

impl Level {
    /// Returns the name used in reports.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warn => "warn",
            Self::Fail => "fail",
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

impl Finding {
    /// Returns the advice with the subject's ID in place of a command's `N`, if it is a node.
    pub fn advice_for_subject(&self) -> String {
        match self.subject.strip_prefix('n').and_then(|id| id.parse::<u64>().ok()) {
            Some(id) => self.advice.replace(" N`", &format!(" {id}`")),
            None => self.advice.to_owned(),
        }
    }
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

impl Sample {
    /// Returns a sort key that puts the node with the most current directory first. Without a
    /// leader's recent confirmation, that is the one with the highest position.
    pub fn directory_age(&self) -> (Duration, Reverse<u64>) {
        let directory = self.status.groups.iter().find(|group| group.group == 0);
        let staleness = directory.and_then(|group| duration(group.staleness_bound.as_ref()));
        let position = directory.map_or(0, |group| group.published);
        (staleness.unwrap_or(STALENESS_WARN).min(STALENESS_WARN), Reverse(position))
    }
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
        (true, _) => Level::Fail,
        (false, true) => Level::Warn,
        _ => Level::Ok,
    }
}

/// Formats the absolute value of a number of milliseconds.
fn magnitude(millis: i64) -> String {
    units::duration(Duration::from_millis(millis.unsigned_abs()))
}

fn describe_expiry(expires_ms: i64, remaining_ms: i64) -> String {
    if remaining_ms > CENTURY_MS {
        return "valid for more than 100 years".to_owned();
    }
    let date = UnixMillis(expires_ms.unsigned_abs()).to_utc().date();
    format!("expires in {}, on {date}", magnitude(remaining_ms))
}

/// Checks that a node's certificates are not about to expire, and that it can reload them.
fn check_certificates(sample: &Sample, now_ms: i64, findings: &mut Findings) {
    let (name, info) = (&sample.name, &sample.info);
    for error in &info.node.tls_reload_errors {
        let advice = "fix the file; until then the node uses the old one, and may fail to restart";
        findings.add(Level::Fail, "tls-reload", name, error.clone(), advice);
    }
    let client = info.node.client_certificate_expires.map(|t| t.seconds.saturating_mul(1_000));
    for (check, expires, verifier) in [
        ("certificate", info.certificate_expires_ms, "peers"),
        ("ca", info.ca_expires_ms, "peers"),
        ("client-certificate", client, "clients"),
    ] {
        let Some(expires) = expires else { continue };
        let remaining = expires.saturating_sub(now_ms);
        let message = if remaining < 0 {
            format!("expired {} ago: {verifier} reject this node", magnitude(remaining))
        } else {
            describe_expiry(expires, remaining)
        };
        findings.add(
            level(remaining < CERTIFICATE_FAIL_MS, remaining < CERTIFICATE_WARN_MS),
            check,
            name,
            message,
            "replace the file with a new certificate; the node reloads it",
        );
    }
}

/// Checks a node's certificates, clock, disk, alarms and injected faults.
fn check_node(sample: &Sample, development: bool, now_ms: i64, findings: &mut Findings) {
    let (name, info) = (&sample.name, &sample.info);
    check_certificates(sample, now_ms, findings);
    if let Some(offset) = info.offset_ms {
        let error = i64::try_from(info.offset_error.as_millis()).unwrap_or(i64::MAX);
        let min_skew = offset.abs().saturating_sub(error);
        let message = format!(
            "{} {} this machine's clock (+/- {})",
            magnitude(offset),
            if offset < 0 { "behind" } else { "ahead of" },
            units::duration_rounded_up(info.offset_error)
        );
        findings.add(
            level(min_skew > CLOCK_FAIL_MS, min_skew > CLOCK_WARN_MS),
            "clock",
            name,
            message,
            "synchronize both clocks; signatures are rejected when the skew exceeds five minutes",
        );
    }
    if let Some(available) = info.node.disk_available {
        let reserve = info.node.disk_reserve;
        let message = format!("{} free, {} reserved", units::size(available), units::size(reserve));
        findings.add(
            level(available < reserve, available < reserve.saturating_mul(4)),
            "disk",
            name,
            message,
            "free up disk space; writes are rejected when free space falls below the reserve",
        );
    }
    check_alarms(sample, findings);
    voters::check_participation(sample, findings);
    check_fenced_accounts(sample, findings);
    check_injected_faults(sample, development, findings);
}

/// Reports the alarms that need an operator even after their cause has ended: those about lost,
/// damaged, forked or forged data. A wrong clock has checks of its own for as long as it lasts.
fn check_alarms(sample: &Sample, findings: &mut Findings) {
    let node = &sample.info.node;
    let alarms = node.alarms.saturating_sub(node.clock_alarms);
    let differences = node.digest_mismatches;
    let message = match (alarms, node.clock_alarms) {
        (0, 0) => "none since startup".to_owned(),
        (0, clock_alarms) => format!("none since startup, apart from {clock_alarms} about clocks"),
        _ => format!("{} since startup, including {differences} state mismatches", node.alarms),
    };
    findings.add(
        level(differences > 0, alarms > 0),
        "alarms",
        &sample.name,
        message,
        "look up the errors from the node's log in docs/guides/monitoring.md#alarm-reference",
    );
}

/// Reports accounts whose state differs from the voters'.
fn check_fenced_accounts(sample: &Sample, findings: &mut Findings) {
    let node = &sample.info.node;
    for entry in &node.fenced {
        let (account, group) = (&entry.account_id, entry.group);
        let other = &entry.differs_from;
        let (repair, advice) = if entry.fetching {
            (
                "a resync is in progress",
                "check again in a few seconds, and keep the node's log: states should never differ",
            )
        } else {
            (
                "no majority of the voters has proved which state is right",
                "replace no disk: start or upgrade the other voters, and the node that is outvoted \
                 heals by itself. See docs/guides/recovery.md#resolve-differing-states",
            )
        };
        let message = format!(
            "the account's state in g{group} differs from {other}: the node does not serve the \
             account, and {repair}"
        );
        findings.add(
            Level::Fail,
            "account",
            &format!("{account} on {}", sample.name),
            message,
            advice,
        );
    }
    if node.repaired > 0 {
        let message = format!(
            "{} accounts diverged from the voters and were resynced since startup",
            node.repaired
        );
        findings.add(
            Level::Warn,
            "account",
            &sample.name,
            message,
            "see the node's log for the accounts, and check its disk and memory for faults",
        );
    }
}

/// Reports injected link faults and propagation delays.
fn check_injected_faults(sample: &Sample, development: bool, findings: &mut Findings) {
    let (name, node) = (&sample.name, &sample.info.node);
    let has_faults = !node.faulty_links.is_empty();
    let message = if has_faults {
        format!("injected faults: {}", node.faulty_links.join(", "))
    } else {
        "no injected faults".to_owned()
    };
    if !node.redacted {
        let advice = "run `tidegate cluster clear-links` to remove them";
        findings.add(level(!development && has_faults, has_faults), "links", name, message, advice);
    }
    let mut faults = Vec::new();
    if !node.propagation_model.is_empty() {
        faults.push(format!("model {} is active", node.propagation_model));
    }
    if node.propagation_frozen {
        faults.push("frozen".to_owned());
    }
    if node.held_changes > 0 {
        faults.push(format!("{} changes held", node.held_changes));
    }
    let is_normal = faults.is_empty();
    let message =
        if is_normal { "changes take effect on arrival".to_owned() } else { faults.join(", ") };
    findings.add(
        level(false, !is_normal),
        "propagation",
        name,
        message,
        "run `tidegate cluster thaw` and `tidegate cluster set-propagation instant` to restore \
         normal propagation",
    );
}

/// Reports the checks that could not run because the nodes withheld their data.
fn check_redaction(samples: &[Sample], findings: &mut Findings) {
    if samples.iter().any(|sample| sample.info.node.redacted) {
        let message = "not checked: keys, CAs, forks, clock agreement, audit logs, injected link \
             faults and other accounts' state";
        let advice = "use credentials of the operator account";
        findings.add(Level::Warn, "permissions", "cluster", message.to_owned(), advice);
    }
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
        .map(|(version, names)| format!("{version} on {}", names.join(" ")))
        .collect();
    findings.add(
        level(false, by_version.len() > 1),
        "version",
        "cluster",
        versions.join("; "),
        "finish the upgrade so that all nodes run the same version",
    );
}

/// Runs all checks and returns the findings, most severe first.
///
/// `resamples` contains a second, later status by node name, which distinguishes stuck nodes from
/// slow ones. `unreachable` contains the nodes that gave no sample. `now_ms` is in Unix
/// milliseconds.
pub fn diagnose(
    cluster: Option<&DescribeClusterResponse>,
    samples: &[Sample],
    resamples: &[(String, GetReplicationStatusResponse)],
    unreachable: &[Unreachable],
    now_ms: i64,
) -> Vec<Finding> {
    let mut findings = Findings::default();
    let development = cluster.is_some_and(|c| c.development);
    forks::check_forks(samples, &mut findings);
    clocks::check_clocks(samples, &mut findings);
    reachability::check_reachability(cluster, samples, unreachable, &mut findings);
    replication::check_groups(samples, resamples, &mut findings);
    for sample in samples {
        replication::check_connectivity(sample, &mut findings);
        check_node(sample, development, now_ms, &mut findings);
    }
    links::check(cluster, samples, unreachable, &mut findings);
    check_redaction(samples, &mut findings);
    check_versions(samples, &mut findings);
    authorities::check_authorities(samples, &mut findings);
    cluster_keys::check_cluster_keys(cluster, samples, &mut findings);
    keys::check_sealing_keys(cluster, samples, &mut findings);
    if let Some(cluster) = cluster {
        durability::check(cluster, samples, &mut findings);
        regions::check(cluster, samples, &mut findings);
        keys::check_exposed_secrets(cluster, samples, &mut findings);
        keys::check_standbys(cluster, samples, &mut findings);
        spares::check(cluster, samples, unreachable, &mut findings);
        waits::check(cluster, samples, unreachable, &mut findings);
    }
    keys::check_recovery_keys(samples, development, &mut findings);
    trust_policies::check_trust_policies(samples, &mut findings);
    quarantines::check_quarantines(samples, &mut findings);
    serve::check(cluster, samples, now_ms, &mut findings);
    findings.0.sort_by_key(|f| Reverse(f.level));
    findings.0
}

mod authorities;
mod causes;
mod clocks;
mod cluster_keys;
mod durability;
mod failure;
mod forks;
mod identity;
mod keys;
mod links;
mod migrations;
mod outage;
mod quarantines;
mod reachability;
mod regions;
mod replication;
mod serve;
mod spares;
mod trust_policies;
mod voters;
mod waits;

#[cfg(test)]
mod tests;
