//! Checks the store and the gateway of `tidegate serve`, and the age of the last backup.

use std::time::Duration;

use prost_types::Timestamp;
use tidegate_base::units;
use tidegate_proto::cluster::v1::{
    DescribeClusterResponse, ServeCheck, ServeStatus, serve_check::State,
};

use super::{
    Finding, Findings, Level, Sample, describe_expiry, duration, level, magnitude, serving_voters,
};

/// A backup that is not on a schedule of `serve` is too old after this time, as in the alert
/// `TidegateBackupMissing`.
const BACKUP_AGE_WARN: Duration = Duration::from_hours(48);
/// The time that a scheduled backup may be late, if its interval is shorter.
const BACKUP_GRACE: Duration = Duration::from_hours(1);
/// Fail a gateway key that expires within this time.
const KEY_FAIL_MS: i64 = 7 * 24 * 3_600 * 1_000;

const CHECK_AGAIN: &str = "check again in a few seconds";
const REPLACE_KEY: &str = "run `tidegate gateway replace-key` with the directory of `serve`";

/// Returns true if the cluster's only node is one that `tidegate serve` runs. Its owner has chosen
/// backups over replicas.
pub(super) fn is_single_machine(cluster: &DescribeClusterResponse, samples: &[Sample]) -> bool {
    cluster.nodes.len() == 1 && samples.iter().any(|sample| sample.info.node.serve.is_some())
}

pub(super) fn check(
    cluster: Option<&DescribeClusterResponse>,
    samples: &[Sample],
    now_ms: i64,
    findings: &mut Findings,
) {
    let mut has_serve = false;
    for sample in samples {
        if let Some(status) = &sample.info.node.serve {
            findings.0.extend(diagnose_serve(&sample.name, status, now_ms));
            has_serve = true;
        }
    }
    if !has_serve && let Some(cluster) = cluster {
        check_cluster_backup(cluster, samples, now_ms, findings);
    }
}

/// Checks the store, the gateway and the backups of the node `name`, which `tidegate serve` runs.
/// `now_ms` is in Unix milliseconds.
pub fn diagnose_serve(name: &str, status: &ServeStatus, now_ms: i64) -> Vec<Finding> {
    let mut findings = Findings::default();
    check_store(name, status, &mut findings);
    check_gateway(name, status, now_ms, &mut findings);
    check_serve_backup(name, status, now_ms, &mut findings);
    findings.0
}

fn millis(time: Timestamp) -> i64 {
    time.seconds.saturating_mul(1_000)
}

/// A missing check, and a state from a later version, count as not checked.
fn state(check: Option<&ServeCheck>) -> State {
    check.map_or(State::Unspecified, ServeCheck::state)
}

/// Appends a check's error to `summary`. Only operators receive the error.
fn with_error(summary: &str, check: Option<&ServeCheck>) -> String {
    match check.map(|check| check.error.as_str()) {
        None | Some("") => format!("{summary}; `tidegate doctor` shows an operator why"),
        Some(error) => format!("{summary}: {error}"),
    }
}

fn check_store(name: &str, status: &ServeStatus, findings: &mut Findings) {
    let check = status.store.as_ref();
    let (level, message, advice) = match state(check) {
        State::Passed => (Level::Ok, "responds and accepts its key".to_owned(), ""),
        State::Unspecified => {
            (Level::Warn, "not checked: the store has not responded yet".to_owned(), CHECK_AGAIN)
        }
        State::Failed | State::Blocked => (
            Level::Fail,
            with_error("S3 is unavailable", check),
            "start or repair the store; if its address or key has changed, restart `serve` with \
             the new one",
        ),
    };
    findings.add(level, "store", name, message, advice);
}

fn check_gateway(name: &str, status: &ServeStatus, now_ms: i64, findings: &mut Findings) {
    let check = status.gateway.as_ref();
    let (level, message, advice) = match (state(check), status.gateway_key_expires) {
        // The store's finding is the cause.
        (State::Blocked, _) if state(status.store.as_ref()) == State::Failed => return,
        (State::Blocked, _) => (
            Level::Fail,
            with_error("waiting for the store", check),
            "check again in a minute, because `serve` keeps trying to start the gateway",
        ),
        (State::Failed, _) => (
            Level::Fail,
            with_error("S3 is unavailable", check),
            "if the key is deleted, inactive or expired, run `tidegate gateway replace-key` with \
             the directory of `serve`; otherwise see \
             docs/guides/single-machine.md#leave-it-running",
        ),
        (State::Unspecified, _) => {
            (Level::Warn, "not checked: the gateway is starting or slow".to_owned(), CHECK_AGAIN)
        }
        (State::Passed, Some(expires)) => {
            let remaining = millis(expires).saturating_sub(now_ms).max(0);
            let expiry = describe_expiry(millis(expires), remaining);
            let message = format!("its key {expiry}, which stops S3");
            (level(remaining < KEY_FAIL_MS, true), message, REPLACE_KEY)
        }
        (State::Passed, None) => (Level::Ok, "running, with a valid key".to_owned(), ""),
    };
    findings.add(level, "gateway", name, message, advice);
}

/// Describes the last backup, and returns whether it is at most `age_max` old. A time in the future
/// comes from a wrong clock, and must not pass forever.
fn judge_age(last: Option<Timestamp>, age_max: Duration, now_ms: i64) -> (String, bool) {
    let Some(last) = last else { return ("no backup has been taken".to_owned(), false) };
    let age = now_ms.saturating_sub(millis(last));
    let is_recent = Duration::from_millis(age.unsigned_abs()) <= age_max;
    if age < 0 && !is_recent {
        return (format!("the last backup is dated {} in the future", magnitude(age)), false);
    }
    (format!("the last backup is {} old", magnitude(age.max(0))), is_recent)
}

fn check_serve_backup(name: &str, status: &ServeStatus, now_ms: i64, findings: &mut Findings) {
    let Some(interval) = duration(status.backup_interval.as_ref()) else {
        let (age, is_recent) = judge_age(status.last_backup, BACKUP_AGE_WARN, now_ms);
        let message = format!("{age}, and `serve` has no destination for backups");
        let advice = "restart `serve` with `--backup-to`, and a directory on another disk or an \
                      S3 bucket";
        findings.add(level(false, !is_recent), "backup", name, message, advice);
        return;
    };
    let age_max = interval.saturating_add(interval.max(BACKUP_GRACE));
    let (age, is_recent) = judge_age(status.last_backup, age_max, now_ms);
    let check = status.backup.as_ref();
    let (level, message, advice) = match state(check) {
        State::Passed => (
            level(false, !is_recent),
            format!("{age}; one is taken every {}", units::duration(interval)),
            "check the machine's clock, and the log of `serve`",
        ),
        State::Unspecified => {
            (Level::Warn, format!("{age}, and the destination is not checked yet"), CHECK_AGAIN)
        }
        State::Failed | State::Blocked => (
            level(!is_recent, true),
            with_error(&format!("{age}, and the scheduled one has a problem"), check),
            "repair the destination in `--backup-to`; `serve` keeps trying",
        ),
    };
    findings.add(level, "backup", name, message, advice);
}

/// Reports backups that have stopped. A cluster that never had one may rely on its replicas.
fn check_cluster_backup(
    cluster: &DescribeClusterResponse,
    samples: &[Sample],
    now_ms: i64,
    findings: &mut Findings,
) {
    // A read replica could claim any time.
    let directory = cluster.groups.iter().filter(|group| group.id == 0);
    let voters: Vec<String> =
        directory.flat_map(serving_voters).map(|id| format!("n{id}")).collect();
    let trusted = samples.iter().filter(|sample| voters.contains(&sample.name));
    let times = trusted.filter_map(|sample| sample.info.node.last_backup);
    let Some(last) = times.max_by_key(|time| time.seconds) else { return };
    let (message, is_recent) = judge_age(Some(last), BACKUP_AGE_WARN, now_ms);
    let advice = "run `tidegate backup create`, and check the job that should run it";
    findings.add(level(false, !is_recent), "backup", "cluster", message, advice);
}

#[cfg(test)]
mod tests;
