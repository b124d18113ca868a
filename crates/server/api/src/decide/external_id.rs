//! Limits guesses of other accounts' external IDs.
//!
//! A failed `AssumeRole` appears in the role owner's audit log, but a decision does not. Without a
//! limit, decisions would be a fast and silent way to guess an external ID.

use tidegate_service::{AuthorizationRequest, Caller, Reason, ServiceError, View, other_account};

use crate::state::Api;

/// Failed guesses per account and node in ten minutes.
const GUESSES_MAX: u32 = 100;
/// The name under which they are counted.
const COUNTER: &str = "external ids";

/// Runs `evaluate`. If the request tries an external ID on another account's role, that counts as a
/// failed guess unless `is_failure` returns false for the result.
///
/// # Errors
///
/// `Overloaded` after too many failed guesses, whether or not the role exists.
pub(super) fn limit_guesses<T>(
    api: &Api,
    view: &View,
    caller: &Caller,
    request: &AuthorizationRequest<'_>,
    evaluate: impl FnOnce() -> Result<T, ServiceError>,
    is_failure: impl FnOnce(&T) -> bool,
) -> Result<T, ServiceError> {
    if other_account(view, caller, request.action, request.resource).is_none()
        || request.context.get("sts:ExternalId").is_none()
    {
        return evaluate();
    }
    let (attempts, now) = (&api.limits.attempts, api.cluster.platform.monotonic());
    if !attempts.try_attempt_with_limit(GUESSES_MAX, caller.account, COUNTER, now) {
        let message = "too many denied requests with an sts:ExternalId for roles of other \
                       accounts: wait ten minutes, or call AssumeRole";
        return Err(ServiceError::new(Reason::Overloaded, message));
    }
    let result = evaluate();
    // An error reveals nothing about the external ID.
    if !result.as_ref().is_ok_and(is_failure) {
        attempts.record_success(caller.account, COUNTER);
    }
    result
}
