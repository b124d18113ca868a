//! Finds the condition keys, principals and accounts that a policy refers to.

use std::sync::Arc;

use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, PolicyDocument, Principal,
    internals::{CompiledStatement, Key},
};

/// Returns `true` if `policy` reads any tag of a resource.
pub(super) fn uses_resource_tags(policy: &Arc<CompiledPolicy>) -> bool {
    policy.referenced_keys().any(|key| resource_tag(key).is_some())
}

/// Returns the lowercase tag key in `aws:ResourceTag/…`, or in a service's own form of that key,
/// such as `iam:ResourceTag/…`.
pub(super) fn resource_tag(key: &Key) -> Option<&str> {
    let (Key::ResourceTag(name) | Key::Context(name)) = key else { return None };
    let (_service, rest) = name.split_once(':')?;
    rest.strip_prefix("resourcetag/")
}

/// Returns `true` for the keys that describe the organization of a resource.
pub(super) fn is_resource_organization(key: &Key) -> bool {
    matches!(key, Key::ResourceOrgId(_) | Key::ResourceOrgPaths(_))
}

/// Returns `true` if `policy` can treat a user or role differently after it was deleted and created
/// again, as `new`. It then has another unique ID, and possibly another path.
pub(super) fn distinguishes(policy: &CompiledPolicy, old: &Principal, new: &Principal) -> bool {
    let has_new_id = old.entity_id != new.entity_id;
    let has_new_arn = old.entity_arn != new.entity_arn;
    let reads_changed_key = policy.referenced_keys().any(|key| match key {
        Key::UserId => has_new_id,
        Key::PrincipalArn => has_new_arn,
        _ => false,
    });
    if reads_changed_key {
        return true;
    }
    if !policy.statements().iter().any(CompiledStatement::has_principals) {
        return false;
    }

    let Some(document) = policy.document() else { return true };
    document.aws_principals().any(|name| {
        // The ID of a role session is the role's ID, a colon and the session name.
        let id = name.split(':').next().unwrap_or(name);
        (has_new_id && (*old.entity_id == *id || *new.entity_id == *id))
            || (has_new_arn && (*old.entity_arn == *name || *new.entity_arn == *name))
    })
}

/// Iterates over the values that can name a principal or an account: the principals, the resource
/// patterns and the values of conditions.
pub(super) fn listed_values(document: &PolicyDocument) -> impl Iterator<Item = &str> {
    document.statements().iter().flat_map(|statement| {
        let principals = statement.principals.listed().iter().map(|(_, value)| value);
        let conditions = statement.conditions.iter().flat_map(|entry| &entry.values);
        principals.chain(statement.resources.listed()).chain(conditions).map(|value| &**value)
    })
}

/// Iterates over the account IDs in the [`listed_values`] of `document`.
pub(super) fn mentioned_accounts(document: &PolicyDocument) -> impl Iterator<Item = AccountId> {
    let numbers =
        listed_values(document).flat_map(|value| value.split(|c: char| !c.is_ascii_digit()));
    numbers.filter_map(|number| number.parse().ok())
}

#[cfg(test)]
mod tests;
