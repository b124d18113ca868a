//! Predicts whether the user may perform an action, so that pages offer only what will work.

use tidegate_api::{Service, decide::INLINE_STEPS};
use tidegate_aws_protocol::GLOBAL_REGION;
use tidegate_console::node::{Permission, PermissionHint, PermissionTarget};
use tidegate_model::{RequiredPermission, TargetResource};
use tidegate_policy::{
    Action, Decision, Effect, PolicySource, PrincipalKind, Request, WorkLimit, global_keys,
};
use tidegate_service::{Caller, check_permissions, predict};

use super::agent::ConsoleAgent;

/// The condition keys whose values depend on the fields of a form.
const FORM_KEYS: [&str; 4] =
    ["iam:PolicyARN", "iam:PermissionsBoundary", global_keys::REQUEST_TAG, global_keys::TAG_KEYS];

impl ConsoleAgent<'_> {
    /// Returns the caller with the condition keys of a request for `action`.
    fn caller_for(&self, action: &str) -> Caller {
        let (api, cluster) = (self.api, self.cluster);
        let is_global = action.split(':').next() == Some(Service::Iam.name());
        let region = if is_global { GLOBAL_REGION } else { cluster.region.as_str() };
        let context = api.global_keys.for_request(cluster, &self.parts, &self.source(), region);
        self.user.caller.with_context(context)
    }

    /// Checks a permission as enforcement would, and records nothing.
    pub(super) fn check(&self, permission: &Permission) -> bool {
        let caller = self.caller_for(&permission.action).without_check_log();
        let target = match &permission.target {
            PermissionTarget::Arn(arn) => TargetResource::by_arn(&caller.state, arn),
            PermissionTarget::Entity(kind, name) => {
                TargetResource::entity(&caller.state, *kind, name)
            }
        };
        let mut required = RequiredPermission::new(&permission.action, target);
        for (key, value) in &permission.keys {
            required = required.with(key, value.as_str());
        }
        check_permissions(&caller, &[required]).is_ok()
    }

    /// Evaluates `action` as enforcement would, and records nothing. `arn` is `None` if the form
    /// names the resource.
    pub(super) fn predict(&self, action: &str, arn: Option<&str>) -> PermissionHint {
        let (cluster, caller) = (self.cluster, self.caller_for(action));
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

/// Returns true if the caller derives from, or gets permissions from, the entity with this ARN and
/// unique ID.
pub(super) fn depends_on(caller: &Caller, arn: &str, id: &str) -> bool {
    let (principal, state) = (&caller.resolved.principal, &caller.state);
    let groups = principal.username.iter().flat_map(|user| state.groups_of(user));
    let mut sources = caller.resolved.policies.identity.iter().map(|policy| policy.source());
    *principal.entity_id == *id
        || caller.reference.lineage.iter().any(|entry| entry == id)
        || groups.filter_map(|name| state.group(name)).any(|group| group.value.id == id)
        || sources.any(|source| matches!(source, PolicySource::Managed(own) if own.as_str() == arn))
}

/// Returns true if the fields of a form could still turn a deny into an allow.
fn depends_on_form(caller: &Caller, action: &str, decision: &Decision, is_new: bool) -> bool {
    // Without a policy type, the request is denied regardless of the policies.
    let (Some(_), Ok(action)) = (decision.policy_type, Action::parse(action)) else { return false };
    let request = Request::new(&caller.resolved.principal, &action, "*", &caller.context);
    let policies = &caller.resolved.policies;
    let scps = caller.membership.iter().flat_map(|member| &member.service_control);
    let lists = policies.session.iter().chain(scps).flatten();
    let all = policies.identity.iter().chain(&policies.boundary).chain(lists);
    let uses_form_keys = all.flat_map(|policy| policy.referenced_keys()).any(|key| {
        let name = key.to_string();
        FORM_KEYS.iter().any(|listed| global_keys::is(&name, listed))
    });
    (uses_form_keys || (is_new && decision.effect == Effect::ImplicitDeny))
        && (caller.resolved.principal.kind == PrincipalKind::Root && caller.has_scps()
            || policies.identity.iter().any(|policy| policy.may_allow(&request)))
}
