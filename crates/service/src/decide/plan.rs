//! Query plans: one decision for all resources whose ARNs start with a prefix.

use std::sync::Arc;

use tidegate_model::registered_resource::ResourceArn;
use tidegate_policy::{
    Action, Budget, UnixMillis,
    plan::{self, Filter, PlanError},
};

use super::{
    AuthorizationRequest, AuthorizationResponse, evaluate::implicit_deny, evaluation, invalid,
    registered, subject,
};
use crate::{Caller, Reason, ServiceError, View, authenticate::check_principal};

/// Maximum length of a resource prefix.
const PREFIX_BYTES_MAX: usize = 2_048;
/// The services whose decisions depend on Tidegate's records of each resource.
const OWN_SERVICES: [&str; 3] = ["iam", "sts", "tidegate"];

/// The resources on which a principal may perform an action.
#[derive(Clone, Debug)]
pub struct Plan {
    /// True for exactly the resources that [`decide`](super::decide) would allow.
    pub filter: Filter,
    /// The principal, and its quarantine if it has one. The decision is always a deny, because it
    /// is about no resource.
    pub outcome: AuthorizationResponse,
}

/// Plans `request`, whose resource is a literal ARN prefix. The plan of a quarantined principal
/// selects nothing.
///
/// A filter contains the names and tag values that policies mention. Unlike a decision, it
/// therefore requires `tidegate:Authorize` even if the principal is the caller.
///
/// # Errors
///
/// `UnsupportedPolicy` if no filter is equivalent to the policies, `LimitExceeded` if the filter is
/// too large, and the errors of [`decide`](super::decide).
pub fn plan_resources(
    view: &View,
    caller: &Caller,
    request: &AuthorizationRequest<'_>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<Plan, ServiceError> {
    let permission = "tidegate:Authorize";
    let (subject, group) = subject(view, caller, request, permission, now, budget)?;
    if Arc::ptr_eq(&subject, &caller.resolved) {
        check_principal(caller, permission, &subject, budget)?;
    }
    check_request(view, request)?;
    let evaluation = evaluation(view, caller, &subject, request, now, budget)?;
    let no_decision = (implicit_deny(None), false, None);
    let outcome =
        AuthorizationResponse::new(view, caller, (Arc::clone(&subject), group), no_decision, now);
    if outcome.quarantine.is_some() {
        return Ok(Plan { filter: Filter::Constant(false), outcome });
    }
    let filter = evaluation.with_external_request(|policies, request| {
        let request = tidegate_policy::Request { budget, ..*request };
        plan::plan(policies.unwrap_or(&subject.policies), &request).map_err(to_service_error)
    })?;
    Ok(Plan { filter, outcome })
}

fn to_service_error(error: PlanError) -> ServiceError {
    match error {
        PlanError::Unsupported { .. } => {
            ServiceError::new(Reason::UnsupportedPolicy, error.to_string())
        }
        PlanError::TooLarge => ServiceError::new(Reason::LimitExceeded, error.to_string()),
        PlanError::Exhausted(exhausted) => exhausted.into(),
    }
}

/// Rejects a request unless every resource with its prefix has the same owner, and is decided from
/// the request alone.
fn check_request(view: &View, request: &AuthorizationRequest<'_>) -> Result<(), ServiceError> {
    let action = Action::parse(request.action).map_err(|error| invalid(error.to_string()))?;
    let prefix = request.resource;
    let reject = |problem: &str| Err(invalid(format!("the prefix `{prefix:.200}` {problem}")));
    if prefix.len() > PREFIX_BYTES_MAX {
        return reject(&format!("exceeds the limit of {PREFIX_BYTES_MAX} bytes"));
    }
    let fields: Vec<&str> = prefix.splitn(6, ':').collect();
    let ["arn", _, service, _, _, _] = *fields.as_slice() else {
        return reject(
            "must be the start of an ARN, at least up to the colon after the account, such as \
             `arn:aws:docs::123456789012:document/`",
        );
    };
    if prefix.ends_with('*') || fields.iter().take(5).any(|field| field.contains(['*', '?'])) {
        return reject("is literal: remove the wildcard");
    }
    if OWN_SERVICES.contains(&service) || OWN_SERVICES.contains(&action.service()) {
        return Err(invalid(format!(
            "cannot plan {action} on `{prefix:.200}`, because decisions about IAM, STS and \
             Tidegate depend on the record of each resource: use BatchAuthorize"
        )));
    }
    // The registry is not searched by prefix, which would reveal other accounts' resource names.
    if (service == action.service() && ResourceArn::can_differ_after(prefix))
        || registered::find(view, &action, prefix).is_some()
    {
        return reject(
            "can cover resources that are registered with their own owner and policy: use \
             BatchAuthorize",
        );
    }
    match request.context.iter().find(|(key, _)| key.starts_with("aws:resourcetag/")) {
        Some((key, _)) => Err(invalid(format!(
            "the context of a plan cannot contain {key:.200}: the filter tests each resource's tags"
        ))),
        None => Ok(()),
    }
}
