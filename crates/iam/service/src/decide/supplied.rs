//! The owner and the policy that a caller supplies for one of its own resources.
//!
//! They never replace Tidegate's records: a request that supplies them for a resource that Tidegate
//! owns or has registered is rejected. The principals in a supplied policy are not looked up.

use std::sync::{Arc, LazyLock};

use tidegate_base::{AccountId, ArnRef};
use tidegate_model::{RegisteredResource, Rejection, TenantCache};
use tidegate_policy::{
    Action, Budget, CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, aws,
};

use super::{AuthorizationRequest, invalid};
use crate::{Caller, Reason, ServiceError, View};

/// Maximum size of a supplied policy, as for a bucket policy.
const POLICY_BYTES_MAX: usize = 20 * 1024;
/// The cost of validating, parsing and compiling a policy, in steps of a [`Budget`].
const STEPS_PER_BYTE: usize = 200;
/// Estimated size of the cached policies.
const CACHE_BYTES_MAX: usize = 32 << 20;

/// Valid policies by their text. Accounts share no entries, so that the time of a decision does not
/// reveal which policies others use.
static POLICIES: LazyLock<TenantCache<Arc<CompiledPolicy>>> =
    LazyLock::new(|| TenantCache::new(CACHE_BYTES_MAX));

/// Returns the steps of a [`Budget`] that compiling a supplied policy takes, if it is not cached.
pub fn supplied_policy_steps(text: &str) -> usize {
    STEPS_PER_BYTE * text.len().min(POLICY_BYTES_MAX)
}

pub(super) fn is_iam_request(action: &Action, resource: &str) -> bool {
    let is_own = |service: &str| {
        ["iam", "sts", "tidegate"].iter().any(|own| own.eq_ignore_ascii_case(service))
    };
    is_own(action.service()) || ArnRef::parse(resource).is_some_and(|arn| is_own(arn.service))
}

fn has_records(field: &str, request: &AuthorizationRequest<'_>) -> ServiceError {
    invalid(format!(
        "Tidegate's own records decide {} on {:.200}: remove `{field}` from the request",
        request.action, request.resource
    ))
}

/// Validates the request's `resource_owner`. Returns `None` if it is empty or redundant.
pub(super) fn owner(
    caller: &Caller,
    action: &Action,
    request: &AuthorizationRequest<'_>,
    registered: Option<&RegisteredResource>,
) -> Result<Option<AccountId>, ServiceError> {
    if request.resource_owner.is_empty() {
        return Ok(None);
    }
    let Some(owner) = request.stated_owner()? else { return Ok(None) };
    let in_arn = AccountId::in_arn(request.resource);
    // This comes first, so that the error does not reveal whether the resource is registered.
    if let Some(named) = in_arn.filter(|named| *named != owner && *named != caller.account) {
        return Err(invalid(format!(
            "the resource's ARN is in account {named}, so its owner cannot be {owner}"
        )));
    }
    let recorded = registered.map(RegisteredResource::owner).or_else(|| {
        is_iam_request(action, request.resource).then(|| in_arn.unwrap_or(caller.account))
    });
    match recorded {
        None => Ok(Some(owner)),
        // Confirming another account's ID would let the caller search for a bucket's owner.
        Some(recorded) if owner == recorded && owner == caller.account => Ok(None),
        Some(_) => Err(has_records("resource_owner", request)),
    }
}

/// Validates and compiles the request's `resource_policy`, or finds it in the cache.
pub(super) fn policy(
    view: &View,
    caller: &Caller,
    action: &Action,
    request: &AuthorizationRequest<'_>,
    registered: Option<&RegisteredResource>,
    budget: Budget<'_>,
) -> Result<Option<Arc<CompiledPolicy>>, ServiceError> {
    let AuthorizationRequest { resource, resource_policy: text, .. } = *request;
    if text.is_empty() {
        return Ok(None);
    }
    if is_iam_request(action, resource) || registered.is_some() {
        return Err(has_records("resource_policy", request));
    }
    if text.len() > POLICY_BYTES_MAX {
        let message = format!(
            "a resource policy of {} bytes exceeds the limit of {POLICY_BYTES_MAX}",
            text.len()
        );
        return Err(ServiceError::new(Reason::TooLarge, message));
    }
    // Hashing and comparing the text.
    budget.spend(text.len() / 2);
    let scope = caller.state.cache_scope();
    if let Some(policy) = POLICIES.get(scope, &[text]) {
        return Ok(Some(policy));
    }
    budget.spend(supplied_policy_steps(text));
    budget.check()?;
    let document = aws::check(text, PolicyKind::Resource)
        .and_then(|()| PolicyDocument::parse(text, PolicyKind::Resource))
        .map_err(|error| Rejection::malformed(&error))?;
    let source = PolicySource::Resource("request".into());
    let policy = Arc::new(CompiledPolicy::compile(source, &document));
    let holder = view.directory.tenancy(caller.account.as_u64()).part();
    POLICIES.insert(holder, scope, &[text], Arc::clone(&policy), policy.estimated_bytes());
    Ok(Some(policy))
}
