//! Finds the condition keys, principals and accounts that a policy refers to.

use std::sync::Arc;

use tidegate_policy::{CompiledPolicy, internals::Key};

use crate::used_keys::keys;

/// Returns `true` if `policy` reads any tag of a resource.
pub(super) fn uses_resource_tags(policy: &Arc<CompiledPolicy>) -> bool {
    keys(policy).any(|key| resource_tag(key).is_some())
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
