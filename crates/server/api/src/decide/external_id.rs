//! Limits guesses of other accounts' external IDs.
//!
//! A failed `AssumeRole` appears in the role owner's audit log, but a decision does not. Without a
//! limit, decisions would be a fast and silent way to guess an external ID.

use tidegate_base::AccountId;
use tidegate_service::{AuthorizationRequest, Caller, Reason, ServiceError, View, other_account};

use crate::state::Api;

/// Failed guesses per node in ten minutes, for a sponsor and for all its members together.
const GUESSES_MAX: u32 = 100;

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
    let tenancy = view.directory.tenancy(caller.account.as_u64());
    let sponsor = AccountId::from_u64(tenancy.sponsor).map_err(ServiceError::internal)?;
    let counter = if tenancy.is_member() { "external ids of members" } else { "external ids" };
    let (attempts, now) = (&api.limits.attempts, api.cluster.platform.monotonic());
    if !attempts.try_attempt_with_limit(GUESSES_MAX, sponsor, counter, now) {
        let message = "too many denied requests with an sts:ExternalId for roles of other \
                       accounts: wait ten minutes, or call AssumeRole";
        return Err(ServiceError::new(Reason::Overloaded, message));
    }
    let result = evaluate();
    // An error reveals nothing about the external ID.
    if !result.as_ref().is_ok_and(is_failure) {
        attempts.record_success(sponsor, counter);
    }
    result
}
