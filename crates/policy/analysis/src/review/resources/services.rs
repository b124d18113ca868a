//! Decides whether a grant to an AWS service gives access to someone outside the account.
//!
//! A service acts on behalf of a *source*: a resource or an account of one of its customers (AWS,
//! "The confused deputy problem").

use tidegate_base::AccountId;
use tidegate_policy::ConditionEntry;

use crate::review::statements::{Edit, PolicyStatement};

/// The service that returns data to any of its customers, unless a condition names the source.
pub(super) const CLOUDFRONT: &str = "cloudfront.amazonaws.com";
/// The service that gives sessions to the owners of certificates, who are federated identities.
pub(super) const ROLES_ANYWHERE: &str = "rolesanywhere.amazonaws.com";

/// Returns `true` if `grant` may let `service` act for an outsider. `earlier` are the statements
/// before the change, and `owner` is the resource's account.
pub(super) fn may_act_for_outsider(
    service: &str,
    grant: &PolicyStatement,
    earlier: &[PolicyStatement],
    owner: AccountId,
) -> bool {
    matches!(service, CLOUDFRONT | ROLES_ANYWHERE)
        || drops_source_condition(service, grant, earlier)
        || grant.parsed.conditions.iter().any(|condition| names_foreign_source(condition, owner))
}

/// Returns `true` if `grant` does not test the source, and replaces a grant to `service` that did.
fn drops_source_condition(
    service: &str,
    grant: &PolicyStatement,
    earlier: &[PolicyStatement],
) -> bool {
    !tests_source(grant)
        && earlier.iter().any(|old| {
            let is_removed_grant = old.edit == Edit::Removed && old.is_grant();
            is_removed_grant && tests_source(old) && old.rule.principals().any(|n| n == service)
        })
}

fn tests_source(statement: &PolicyStatement) -> bool {
    const KEYS: [&str; 3] = ["aws:sourceaccount", "aws:sourcearn", "aws:sourceowner"];
    statement.tests_key(|key| KEYS.contains(&key))
}

/// Returns `true` if a condition names an organization or another account as the source.
fn names_foreign_source(condition: &ConditionEntry, owner: AccountId) -> bool {
    let key = condition.key.to_ascii_lowercase();
    if key.starts_with("aws:sourceorg") {
        return true;
    }
    // An account ID is either the whole value, or the fifth field of an ARN.
    let fields = condition.values.iter().flat_map(|value| value.split(':').take(5));
    let mut accounts = fields.filter_map(|field| field.parse::<AccountId>().ok());
    key.starts_with("aws:source") && accounts.any(|account| account != owner)
}
