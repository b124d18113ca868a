//! Tests of which records revoke a key.

use std::sync::Arc;

use tidegate_audit::{Event, LoggedEvent};
use tidegate_model::record::AccessKey;

use super::*;

fn event(service: &str, name: &str, second: u64) -> Event {
    let (service, name) = (service.into(), name.into());
    let request = r#"{"accessKeyId":"KEY"}"#.into();
    Event { account: 1, service, name, request, time: second * 1_000, ..Event::default() }
}

fn update(status: &str, second: u64) -> Event {
    let request = format!(r#"{{"accessKeyId":"KEY","status":"{status}"}}"#);
    Event { request, ..event("iam", "UpdateAccessKey", second) }
}

/// Returns the change that is listed for a key that was created in second 10.
fn check(user: &str, active: bool, events: &[Event]) -> &'static str {
    let mut changes = Changes::default();
    for event in events.iter().cloned() {
        changes.observe(&LoggedEvent { event, node: 1, sequence: 0, is_recovered: false }.record());
    }
    let (id, user) = ("KEY".into(), user.into());
    let key = Arc::new(AccessKey { id, user, active, created: 10_500, ..AccessKey::default() });
    changes.undone(&BackupAccessKey { account: 1, key }).map_or("", |key| key.change)
}

#[test]
fn lists_only_revocations_that_a_restore_undoes() {
    let delete = |second| event("iam", "DeleteAccessKey", second);
    let recovery = |second| event("signin", "PasswordRecoveryCompleted", second);
    let mut unused = event("tidegate", "InactiveAccessKeyDeactivated", 20);
    unused.set_fact("accessKeyId", "KEY");
    for (events, expected) in [
        (vec![delete(10)], "deleted"),
        (vec![delete(20), update("Active", 30)], "deleted"),
        (vec![delete(9)], ""),
        (vec![Event { account: 2, ..delete(20) }], ""),
        (vec![Event { error_code: "NoSuchEntity".into(), ..delete(20) }], ""),
        (vec![Event { is_data: true, ..delete(20) }], ""),
        (vec![event("s3", "DeleteAccessKey", 20)], ""),
        (vec![update("Active", 30), update("Inactive", 20)], ""),
        (vec![update("Inactive", 20), update("Active", 20)], "deactivated"),
        (vec![unused], "deactivated"),
        (vec![recovery(20)], ""),
    ] {
        assert_eq!(check("ada", true, &events), expected, "{events:?}");
    }
    assert_eq!(check("ada", false, &[update("Inactive", 20)]), "");
    assert_eq!(check("ada", false, &[delete(20)]), "deleted");
    assert_eq!([9, 20].map(|second| check("", true, &[recovery(second)])), ["", "deleted"]);
}

#[test]
fn lists_later_changes_to_accounts_and_organizations() {
    let flagged = |name, fact, second| {
        let mut event = event("organizations", name, second);
        event.set_fact(fact, "description");
        event
    };
    let close = |second| flagged("CloseAccount", alarms::MEMBERSHIP, second);
    let request = r#"{"accountId":"000000000007"}"#.into();
    let delete = Event { request, ..event("tidegate", "DeleteAccount", 20) };
    for (event, expected) in [
        (close(10), Some("description")),
        (close(9), None),
        (Event { error_code: "AccessDenied".into(), ..close(20) }, None),
        (flagged("AttachPolicy", alarms::GUARDRAIL, 20), Some("description")),
        (event("organizations", "ListRoots", 20), None),
        (delete, Some("deleted account 000000000007")),
    ] {
        let record = LoggedEvent { event, node: 1, sequence: 0, is_recovered: false }.record();
        let change = AccountChange::from_record(&record, 10_500).map(|found| found.change);
        assert_eq!(change.as_deref(), expected, "{record}");
    }
}
