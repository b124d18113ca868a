//! The owner and the policy that a caller supplies for one of its own resources.
//!
//! They never replace Tidegate's records: a request that supplies them for a resource that Tidegate
//! owns or has registered is rejected. The principals in a supplied policy are not looked up.

use std::sync::Arc;

use tidegate_base::AccountId;
use tidegate_model::{RegisteredResource, Rejection};
use tidegate_policy::{
    Action, Budget, CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, aws,
};

use super::{AuthorizationRequest, invalid};
use crate::{Caller, Reason, ServiceError, View};

/// Maximum size of a supplied policy, as for a bucket policy.
const POLICY_BYTES_MAX: usize = 20 * 1024;
/// The cost of validating, parsing and compiling a policy, in steps of a [`Budget`].
const STEPS_PER_BYTE: usize = 200;

pub(super) fn is_iam_request(action: &Action, resource: &str) -> bool {
    let is_own = |service: &str| {
        ["iam", "sts", "tidegate"].iter().any(|own| own.eq_ignore_ascii_case(service))
    };
    is_own(action.service()) || resource.split(':').nth(2).is_some_and(is_own)
}

pub(super) fn registered<'v>(view: &'v View, resource: &str) -> Option<&'v RegisteredResource> {
    view.directory.registered_resource(resource).filter(|found| found.is_active())
}

fn has_records(field: &str, request: &AuthorizationRequest<'_>) -> ServiceError {
    invalid(format!(
        "Tidegate's own records decide {} on {:.200}: remove `{field}` from the request",
        request.action, request.resource
    ))
}

/// Parses the request's `resource_owner`.
pub(super) fn owner(
    view: &View,
    caller: &Caller,
    action: &Action,
    request: &AuthorizationRequest<'_>,
) -> Result<Option<AccountId>, ServiceError> {
    let AuthorizationRequest { resource, resource_owner: text, .. } = *request;
    if text.is_empty() {
        return Ok(None);
    }
    let owner: AccountId = text.parse().map_err(|_| {
        invalid(format!("the resource owner `{text:.64}` is not a 12-digit account ID"))
    })?;
    let in_arn = AccountId::in_arn(resource);
    let recorded = registered(view, resource)
        .map(RegisteredResource::owner)
        .or_else(|| is_iam_request(action, resource).then(|| in_arn.unwrap_or(caller.account)));
    if let Some(recorded) = recorded {
        // Confirming another account's ID would let the caller search for a bucket's owner.
        let is_redundant = owner == recorded && owner == caller.account;
        return if is_redundant { Ok(None) } else { Err(has_records("resource_owner", request)) };
    }
    match in_arn {
        Some(named) if named != owner && named != caller.account => Err(invalid(format!(
            "the resource's ARN is in account {named}, so its owner cannot be {owner}"
        ))),
        _ => Ok(Some(owner)),
    }
}

/// Validates and compiles the request's `resource_policy`.
pub(super) fn policy(
    view: &View,
    action: &Action,
    request: &AuthorizationRequest<'_>,
    budget: Budget<'_>,
) -> Result<Option<Arc<CompiledPolicy>>, ServiceError> {
    let AuthorizationRequest { resource, resource_policy: text, .. } = *request;
    if text.is_empty() {
        return Ok(None);
    }
    if is_iam_request(action, resource) || registered(view, resource).is_some() {
        return Err(has_records("resource_policy", request));
    }
    if text.len() > POLICY_BYTES_MAX {
        let message = format!(
            "a resource policy of {} bytes exceeds the limit of {POLICY_BYTES_MAX}",
            text.len()
        );
        return Err(ServiceError::new(Reason::TooLarge, message));
    }
    budget.spend(STEPS_PER_BYTE * text.len());
    budget.check()?;
    let document = aws::check(text, PolicyKind::Resource)
        .and_then(|()| PolicyDocument::parse(text, PolicyKind::Resource))
        .map_err(|error| Rejection::malformed(&error))?;
    Ok(Some(Arc::new(CompiledPolicy::compile(PolicySource::Resource("request".into()), &document))))
}
