//! Query plans: one decision for all resources whose ARNs start with a prefix.

use std::{collections::BTreeSet, sync::Arc};

use tidegate_base::{ArnRef, UnixMillis};
use tidegate_model::registered_resource::ResourceArn;
use tidegate_policy::{
    Action, Budget, Request, global_keys,
    plan::{self, Filter, PlanError},
};

use super::{
    AuthorizationRequest, AuthorizationResponse, asserted::is_provider_claim,
    evaluate::implicit_deny, evaluation, invalid, principal::subject, registered, supplied,
};
use crate::{Caller, Reason, ServiceError, View, authenticate::check_principal};

/// Maximum length of a resource prefix.
const PREFIX_BYTES_MAX: usize = 2_048;
/// The fixed cost of a key that is declared absent, in steps of a [`Budget`].
const ABSENT_KEY_STEPS: usize = 500;

/// The resources on which a principal may perform an action.
#[derive(Clone, Debug)]
pub struct Plan {
    /// True for exactly the resources that [`decide`](super::decide) would allow.
    pub filter: Filter,
    /// The principal and its status. The decision is about no resource, and is always a deny.
    pub outcome: AuthorizationResponse,
}

/// Plans `request`, whose resource is a literal ARN prefix. The plan selects nothing if the
/// principal is quarantined or its credentials are invalid. `absent_keys` are the application's
/// condition keys that no decision on these resources sends.
///
/// A filter contains the names and tag values that policies mention. Unlike a decision, it
/// therefore requires `tidegate:Authorize` even if the principal is the caller.
///
/// # Errors
///
/// `UnsupportedPolicy` if no filter is equivalent to the policies, `LimitExceeded` if the filter is
/// too large, `ValidationError` if it depends on an application's key that is neither in the
/// context nor in `absent_keys`, and the errors of [`decide`](super::decide).
pub fn plan_resources(
    view: &View,
    caller: &Caller,
    request: &AuthorizationRequest<'_>,
    absent_keys: &[String],
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<Plan, ServiceError> {
    let permission = "tidegate:Authorize";
    let subject = subject(view, caller, request, permission, now, budget)?;
    let resolved = Arc::clone(&subject.resolved);
    if subject.is_caller {
        check_principal(caller, permission, &resolved, budget)?;
    }
    check_request(view, caller, request)?;
    let evaluation = evaluation(view, caller, &resolved, request, now, budget)?;
    let evaluation = evaluation.for_application(&subject.other_shapes);
    let outcome = AuthorizationResponse::new(subject, (implicit_deny(None), false, None));
    if outcome.is_vetoed {
        return Ok(Plan { filter: Filter::Constant(false), outcome });
    }
    budget.spend(absent_keys.iter().map(|key| ABSENT_KEY_STEPS + key.len()).sum());
    budget.check()?;
    let absent: BTreeSet<_> = absent_keys.iter().map(|key| key.to_ascii_lowercase()).collect();
    // A claim describes the principal, so it cannot differ between resources.
    let is_absent = |key: &str| absent.contains(key) || is_provider_claim(&caller.state, key);
    let filter = evaluation.with_external_request(|policies, guardrails, request| {
        let request = guardrails.request(&Request { budget, ..*request });
        let is_own = request.owner.is_none_or(|owner| owner == caller.account);
        // The filter would quote policies that are not in effect for the caller's account.
        if !is_own && guardrails.rcps_may_deny(&request) {
            let message = "the result depends on another account's resource control policies: use \
                           BatchAuthorize";
            return Err(ServiceError::new(Reason::UnsupportedPolicy, message));
        }
        let policies = guardrails.add_to(policies.unwrap_or(&resolved.policies));
        plan::plan(&policies, &request, &is_absent).map_err(to_service_error)
    })?;
    Ok(Plan { filter, outcome })
}

fn to_service_error(mut error: PlanError) -> ServiceError {
    if let PlanError::Unsupported { statement, .. } | PlanError::UndeclaredKey { statement, .. } =
        &mut error
    {
        statement.conceal_guardrail();
    }
    match error {
        PlanError::Unsupported { .. } => {
            ServiceError::new(Reason::UnsupportedPolicy, error.to_string())
        }
        PlanError::UndeclaredKey { .. } => invalid(error.to_string()),
        PlanError::TooLarge => ServiceError::new(Reason::LimitExceeded, error.to_string()),
        PlanError::Exhausted(exhausted) => exhausted.into(),
    }
}

/// Rejects a request unless every resource with its prefix has the same owner, and is decided from
/// the request alone.
fn check_request(
    view: &View,
    caller: &Caller,
    request: &AuthorizationRequest<'_>,
) -> Result<(), ServiceError> {
    let action = Action::parse(request.action).map_err(|error| invalid(error.to_string()))?;
    let prefix = request.resource;
    let reject = |problem: &str| Err(invalid(format!("the prefix `{prefix:.200}` {problem}")));
    if prefix.len() > PREFIX_BYTES_MAX {
        return reject(&format!("exceeds the limit of {PREFIX_BYTES_MAX} bytes"));
    }
    let Some(arn) = ArnRef::parse(prefix) else {
        return reject(
            "must be the start of an ARN, at least up to the colon after the account, such as \
             `arn:aws:docs::123456789012:document/`",
        );
    };
    let fields = [arn.partition, arn.service, arn.region, arn.account];
    if prefix.ends_with('*') || fields.iter().any(|field| field.contains(['*', '?'])) {
        return reject("is literal: remove the wildcard");
    }
    if supplied::is_iam_request(&action, prefix) {
        return Err(invalid(format!(
            "cannot plan {action} on `{prefix:.200}`, because decisions about IAM, STS and \
             Tidegate depend on the record of each resource: use BatchAuthorize"
        )));
    }
    // The registry is not searched by prefix, which would reveal other accounts' resource names.
    if ResourceArn::can_differ_after(arn) || registered::find(view, caller, request)?.is_some() {
        return reject(
            "can cover resources that are registered with their own owner and policy: use \
             BatchAuthorize",
        );
    }
    match request.context.iter().find(|(key, _)| global_keys::is(key, global_keys::RESOURCE_TAG)) {
        Some((key, _)) => Err(invalid(format!(
            "the context of a plan cannot contain {key:.200}: the filter tests each resource's tags"
        ))),
        None => Ok(()),
    }
}
