//! Flags events that change an administrator's permissions, for the alarm rules.

use tidegate_audit::{Event, alarms, resource_type};
use tidegate_model::AccountState;

/// Returns whether the event is of an operation that changes a principal's permissions.
pub fn changes_policies(event: &Event) -> bool {
    const ENDINGS: [&str; 7] = [
        "UserPolicy",
        "GroupPolicy",
        "RolePolicy",
        "PolicyVersion",
        "PermissionsBoundary",
        "ToGroup",
        "FromGroup",
    ];
    !event.read_only && ENDINGS.iter().any(|ending| event.name.ends_with(ending))
}

/// Records in the event the first affected resource that can grant permissions in `account`. Does
/// nothing if one is already recorded.
pub fn note_administrator(event: &mut Event, account: &AccountState) {
    // Attaching a policy changes the principal; only a new version changes the policy.
    let is_version = event.name.ends_with("PolicyVersion");
    let is_changed = |arn: &&String| (resource_type(arn) == "AWS::IAM::Policy") == is_version;
    let grants = event.resources.iter().any(|arn| account.grants_rights(arn));
    let found = event
        .resources
        .iter()
        .filter(is_changed)
        .find(|arn| grants || account.is_administrator(arn));
    if let Some(arn) = found {
        event.facts.entry(alarms::ADMINISTRATOR.to_owned()).or_insert_with(|| arn.clone());
    }
}
