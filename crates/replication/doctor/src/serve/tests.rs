//! Tests for the checks of `tidegate serve` and of backups.

use tidegate_proto::cluster::v1::{Group, Node};

use super::*;
use crate::diagnose;

const HOUR: i64 = 3_600;
const NOW: i64 = 1_800_000_000;

fn hours_ago(hours: i64) -> Timestamp {
    Timestamp { seconds: NOW - hours * HOUR, nanos: 0 }
}

fn result(state: State) -> ServeCheck {
    ServeCheck { state: state.into(), error: String::new() }
}

fn healthy() -> ServeStatus {
    ServeStatus {
        store: Some(result(State::Passed)),
        gateway: Some(result(State::Passed)),
        backup: Some(result(State::Passed)),
        backup_interval: Some(prost_types::Duration { seconds: 12 * HOUR, nanos: 0 }),
        last_backup: Some(hours_ago(1)),
        ..ServeStatus::default()
    }
}

fn summarize(findings: &[Finding]) -> String {
    let problems = findings.iter().filter(|finding| finding.level != Level::Ok);
    problems.map(|f| format!("{} {}", f.level.as_str(), f.check)).collect::<Vec<_>>().join(", ")
}

fn problems(status: &ServeStatus) -> String {
    summarize(&diagnose_serve("n1", status, NOW * 1_000))
}

#[test]
fn nothing_passes_before_it_is_checked() {
    assert_eq!(problems(&healthy()), "");
    let unchecked = ServeStatus { store: None, gateway: None, backup: None, ..healthy() };
    assert_eq!(problems(&unchecked), "warn store, warn gateway, warn backup");
}

#[test]
fn reports_the_store_and_the_gateway() {
    for (store, gateway, expected) in [
        (State::Failed, State::Passed, "fail store"),
        (State::Failed, State::Blocked, "fail store"),
        (State::Failed, State::Failed, "fail store, fail gateway"),
        (State::Passed, State::Failed, "fail gateway"),
        (State::Passed, State::Blocked, "fail gateway"),
        (State::Unspecified, State::Blocked, "warn store, fail gateway"),
    ] {
        let status =
            ServeStatus { store: Some(result(store)), gateway: Some(result(gateway)), ..healthy() };
        assert_eq!(problems(&status), expected, "{store:?} {gateway:?}");
    }
    for (days, expected) in [(20, "warn gateway"), (6, "fail gateway")] {
        let status = ServeStatus { gateway_key_expires: Some(hours_ago(-24 * days)), ..healthy() };
        assert_eq!(problems(&status), expected, "{days} days");
    }
}

#[test]
fn reports_backups_that_are_missing_old_or_failing() {
    // `None` stands for no destination, and for no backup.
    for (scheduled, age_hours, expected) in [
        (None, None, "warn backup"),
        (None, Some(47), ""),
        (None, Some(49), "warn backup"),
        (None, Some(-49), "warn backup"),
        (Some(State::Passed), Some(23), ""),
        (Some(State::Passed), Some(25), "warn backup"),
        (Some(State::Unspecified), None, "warn backup"),
        (Some(State::Failed), Some(23), "warn backup"),
        (Some(State::Failed), Some(25), "fail backup"),
        (Some(State::Failed), None, "fail backup"),
    ] {
        let status = ServeStatus {
            backup_interval: scheduled.and(healthy().backup_interval),
            backup: scheduled.map(result),
            last_backup: age_hours.map(hours_ago),
            ..healthy()
        };
        assert_eq!(problems(&status), expected, "{scheduled:?} {age_hours:?}");
    }
}

/// Returns the problems with voters and backups in a cluster whose only voter is n1.
fn cluster_problems(nodes: u64, serve: Option<ServeStatus>, last: Option<Timestamp>) -> String {
    let cluster = DescribeClusterResponse {
        nodes: (1..=nodes).map(|id| Node { id, ..Node::default() }).collect(),
        groups: vec![Group { voters: vec![1], ..Group::default() }],
        ..DescribeClusterResponse::default()
    };
    let mut sample = Sample { name: "n1".to_owned(), ..Sample::default() };
    sample.info.node.serve = serve;
    sample.info.node.last_backup = last;
    let mut findings = diagnose(Some(&cluster), &[sample], &[], &[], NOW * 1_000);
    findings.retain(|finding| ["voters", "backup"].contains(&finding.check));
    summarize(&findings)
}

#[test]
fn only_a_single_machine_is_not_advised_to_add_voters() {
    assert_eq!(cluster_problems(1, Some(healthy()), None), "");
    assert_eq!(cluster_problems(3, Some(healthy()), None), "warn voters");
    assert_eq!(cluster_problems(1, None, None), "warn voters");
}

#[test]
fn other_clusters_are_warned_once_their_backups_stop() {
    assert_eq!(cluster_problems(1, None, Some(hours_ago(47))), "warn voters");
    assert_eq!(cluster_problems(1, None, Some(hours_ago(49))), "warn voters, warn backup");
}
