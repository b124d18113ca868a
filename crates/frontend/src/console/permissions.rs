//! Predicts whether the user may perform an action, so that pages offer only what will work.

use tidegate_api::{Service, decide::INLINE_STEPS};
use tidegate_aws_protocol::GLOBAL_REGION;
use tidegate_console::node::PermissionHint;
use tidegate_policy::{Action, Decision, Effect, Request, WorkLimit};
use tidegate_service::{Caller, predict};

use super::agent::ConsoleAgent;

/// The condition keys whose values depend on the fields of a form, in lower case.
const FORM_KEYS: [&str; 4] =
    ["iam:policyarn", "iam:permissionsboundary", "aws:requesttag", "aws:tagkeys"];

impl ConsoleAgent<'_> {
    /// Evaluates `action` as enforcement would, and records nothing. `arn` is `None` if the form
    /// names the resource.
    pub(super) fn predict(&self, action: &str, arn: Option<&str>) -> PermissionHint {
        let (api, cluster) = (self.api, self.cluster);
        let is_global = action.split(':').next() == Some(Service::Iam.name());
        let region = if is_global { GLOBAL_REGION } else { cluster.region.as_str() };
        let context =
            api.global_keys.for_request(cluster, &self.parts, self.request.peer.address, region);
        let caller = Caller { context, ..self.user.caller.clone() };
        let (view, now) = (cluster.views.load(), cluster.platform.wall());
        let limit = WorkLimit::new(INLINE_STEPS);
        match predict(&view, &caller, action, arn.unwrap_or("*"), now, limit.budget()) {
            Ok(decision) if decision.is_allowed() => PermissionHint::Allowed,
            Ok(decision) if depends_on_form(&caller, action, &decision, arn.is_none()) => {
                PermissionHint::Depends
            }
            // The actual request has a higher limit.
            Err(_) if limit.budget().is_exhausted() => PermissionHint::Depends,
            Ok(_) | Err(_) => PermissionHint::Denied,
        }
    }
}

/// Returns true if the fields of a form could still turn a deny into an allow.
fn depends_on_form(caller: &Caller, action: &str, decision: &Decision, is_new: bool) -> bool {
    // Without a policy type, the request is denied regardless of the policies.
    let (Some(_), Ok(action)) = (decision.policy_type, Action::parse(action)) else { return false };
    let request = Request::new(&caller.resolved.principal, &action, "*", &caller.context);
    let policies = &caller.resolved.policies;
    let mut all =
        policies.identity.iter().chain(&policies.boundary).chain(policies.session.iter().flatten());
    let uses_form_keys = all.any(|policy| {
        let text = policy.text().to_ascii_lowercase();
        FORM_KEYS.iter().any(|key| text.contains(key))
    });
    (uses_form_keys || (is_new && decision.effect == Effect::ImplicitDeny))
        && policies.identity.iter().any(|policy| policy.may_allow(&request))
}
