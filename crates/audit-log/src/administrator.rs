//! Flags events that change an administrator's permissions, for the alarm rules.

use tidegate_audit::{Event, PermissionChange, alarms, resource_type};
use tidegate_model::AccountState;

/// Records in the event the first affected resource that can grant permissions in `account`. Does
/// nothing if one is already recorded, or if the operation does not change permissions.
pub fn flag_administrator_change(event: &mut Event, account: &AccountState) {
    let is_version = match event.permission_change() {
        PermissionChange::None => return,
        PermissionChange::IdentityPolicies => false,
        PermissionChange::PolicyDocument => true,
    };
    let is_changed = |arn: &&String| (resource_type(arn) == "AWS::IAM::Policy") == is_version;
    let grants = event.resources.iter().any(|arn| account.policy_can_grant(arn));
    let found = event
        .resources
        .iter()
        .filter(is_changed)
        .find(|arn| grants || account.is_administrator(arn));
    if let Some(arn) = found {
        event.facts.entry(alarms::ADMINISTRATOR.to_owned()).or_insert_with(|| arn.clone());
    }
}
