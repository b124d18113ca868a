//! Evaluates a request the way the operation that it describes would.
//!
//! For resources that Tidegate owns, the request is built by the code that enforces:
//! [`RequiredPermission`] for IAM's and Tidegate's own actions, and `sts::trust` for assuming a
//! role. Condition keys that follow from the node's records replace those that the caller supplied.
//! A resource behind a gateway has its [registered](super::registered) owner and policy. For any
//! other resource, the caller [supplies](super::supplied) all that is known.

use std::{borrow::Cow, sync::Arc};

use tidegate_base::{AccountId, ArnRef, UnixMillis};
use tidegate_model::{
    CallerRef, RegisteredResource, RequiredPermission, ResolvedCaller, TargetResource,
};
use tidegate_policy::{
    Action, Budget, CompiledPolicy, Context, Decision, Effect, Explanation, Guardrails, PolicySet,
    PolicyType, Principal, Request, SessionContext,
    explain::{Check, Suggestion},
};

use super::{properties::OtherShapes, registered};
use crate::{
    Caller, ServiceError, View,
    authenticate::guardrails::{Memberships, can_read},
    check_session,
    quarantine::is_operator,
    sts::{
        check_root_target, find_task, root_access,
        trust::{ASSUME_ROLE, TRUST_ACTIONS},
    },
};

/// The IAM actions that other principals can perform on the root user's ARN. All others manage its
/// credentials, which no policy can allow.
const ACTIONS_ON_ROOT: [&str; 7] = [
    "iam:GenerateServiceLastAccessedDetails",
    "iam:GetAccessKeyLastUsed",
    "iam:GetContextKeysForPrincipalPolicy",
    "iam:GetMFADevice",
    "iam:GetServiceLastAccessedDetails",
    "iam:ListPoliciesGrantingServiceAccess",
    "iam:SimulatePrincipalPolicy",
];

/// One request about a principal that has been resolved.
pub(super) struct Evaluation<'a> {
    pub(super) view: &'a View,
    pub(super) caller: &'a Caller,
    /// The principal that the request is about. It belongs to the caller's account.
    pub(super) subject: &'a ResolvedCaller,
    /// The subject's credentials; `None` if it was named by its ARN.
    pub(super) credentials: Option<&'a CallerRef>,
    pub(super) action: Action,
    pub(super) resource: &'a str,
    /// The registration that the resource falls under.
    pub(super) registered: Option<&'a RegisteredResource>,
    /// The owner in the request's field or context. It counts only if the ARN has no account.
    pub(super) stated_owner: Option<AccountId>,
    /// The account whose resource policy must allow a principal of any other account.
    pub(super) resource_owner: Option<AccountId>,
    /// The policy that the caller supplied for an external resource.
    pub(super) resource_policy: Option<Arc<CompiledPolicy>>,
    pub(super) context: Cow<'a, Context>,
    pub(super) now: UnixMillis,
    pub(super) budget: Budget<'a>,
    pub(super) is_explained: bool,
    /// True if nobody reads the access denied message.
    pub(super) omit_message: bool,
}

/// A decision, with its reasons if an explanation was requested.
pub(super) struct Verdict {
    pub(super) decision: Decision,
    /// True if the deny stands for a result that depends on another account's policy.
    pub(super) is_unknown: bool,
    /// The error message of a deny.
    pub(super) message: Option<String>,
    pub(super) checks: Vec<Check>,
    missing_keys: Vec<String>,
    pub(super) suggestion: Option<Suggestion>,
}

impl Verdict {
    pub(super) fn new(decision: Decision, request: &Request<'_>) -> Self {
        let message = decision.access_denied_message(request);
        Self { message, ..Self::without_message(decision) }
    }

    fn without_message(decision: Decision) -> Self {
        let (checks, missing_keys) = (Vec::new(), Vec::new());
        Self { decision, is_unknown: false, message: None, checks, missing_keys, suggestion: None }
    }

    /// Applies a rule that the operation enforces regardless of policies.
    pub(super) fn require(mut self, rule: Result<(), ServiceError>) -> Self {
        if let Err(error) = rule {
            self.decision = implicit_deny(None);
            self.message = Some(error.message);
            self.suggestion = None;
        }
        self
    }

    pub(super) fn into_explanation(self) -> Explanation {
        let Self { decision, message, checks, missing_keys, suggestion, .. } = self;
        Explanation { decision, message, checks, missing_keys, suggestion }
    }
}

pub(super) fn implicit_deny(policy_type: Option<PolicyType>) -> Decision {
    let statements = core::iter::empty().collect();
    Decision { effect: Effect::ImplicitDeny, policy_type, statements }
}

/// Returns the canonical name of `action` if a trust policy decides it on `resource`.
fn trust_action(action: &str, resource: &str) -> Option<&'static str> {
    let action = TRUST_ACTIONS.into_iter().find(|listed| listed.eq_ignore_ascii_case(action));
    // `GetFederationToken` checks `sts:TagSession` too, against the caller's own policies alone.
    // `sts:AssumeRole` on anything but a role is denied like a missing role.
    action.filter(|&action| is_role_arn(resource) || (action == ASSUME_ROLE && resource != "*"))
}

fn is_role_arn(resource: &str) -> bool {
    ArnRef::parse(resource)
        .is_some_and(|arn| arn.service == "iam" && arn.resource.starts_with("role/"))
}

/// Returns the account, other than the caller's, whose state a decision about `action` on
/// `resource` reads. The decision's view must be recent enough for that account too.
pub fn other_account(
    view: &View,
    caller: &Caller,
    action: &str,
    resource: &str,
) -> Option<AccountId> {
    let owner = || AccountId::in_arn(resource).filter(|owner| *owner != caller.account);
    if action.eq_ignore_ascii_case("sts:AssumeRoot") {
        return owner().filter(|owner| root_access(view, caller.account, *owner).is_ok());
    }
    let is_operator_action = || {
        let service = action.split_once(':').map_or("", |(service, _)| service);
        service.eq_ignore_ascii_case("tidegate") && is_operator(view, caller)
    };
    if trust_action(action, resource).is_none() && !is_operator_action() {
        return None;
    }
    owner()
}

impl Evaluation<'_> {
    /// Prepares the evaluation of a request that an application describes, so that nothing that it
    /// leaves out or adds counts in its favor. The ARN's account owns the resource, and a second
    /// value of a key lifts no deny.
    pub(super) fn for_application(mut self, other_shapes: &OtherShapes) -> Self {
        let has_owner = self.resource_policy.is_some() || !self.action.needs_no_resource_policy();
        if self.resource_owner.is_none() && has_owner {
            self.resource_owner = AccountId::in_arn(self.resource).or(self.stated_owner);
        }
        if self.context.has_lists() || !other_shapes.is_empty() {
            let context = self.context.to_mut();
            context.mark_supplied_lists(|_| true);
            other_shapes.add_to(context);
        }
        self
    }

    /// # Errors
    /// `LimitExceeded` if the budget runs out; `ValidationError` for invalid session attributes.
    pub(super) fn run(&self) -> Result<Verdict, ServiceError> {
        if let Some(action) = trust_action(self.action.as_str(), self.resource) {
            self.on_role(action)
        } else if matches!(self.action.service(), "iam" | "tidegate") || self.is_own_iam_resource()
        {
            self.on_owned_resource()
        } else if self.action.lower() == "sts:assumeroot" {
            self.on_root_user()
        } else if let Some(found) = self.registered.filter(|r| registered::affects(r, &self.action))
        {
            self.on_registered_resource(found)
        } else {
            self.on_external_resource()
        }
    }

    fn is_own_iam_resource(&self) -> bool {
        ArnRef::parse(self.resource).is_some_and(|arn| arn.service == "iam")
            && AccountId::in_arn(self.resource) == Some(self.caller.account)
            && self.action.lower() != "sts:assumeroot"
    }

    /// Looks up the organizations of the subject and of the resource's `owner`.
    pub(super) fn memberships(&self, owner: Option<AccountId>) -> Memberships<'_> {
        Memberships::new(self.view, self.subject.principal.account.and(Some(self.caller)), owner)
    }

    /// Evaluates `policies`, or else the subject's own, within `guardrails`.
    pub(super) fn evaluate(
        &self,
        policies: Option<&PolicySet>,
        guardrails: &Guardrails<'_>,
        request: &Request<'_>,
    ) -> Result<Verdict, ServiceError> {
        let services = Some(self.caller.state.service_definitions());
        let request = &Request { budget: self.budget, services, ..*request };
        let verdict = |decision| {
            if self.omit_message {
                Verdict::without_message(decision)
            } else {
                Verdict::new(decision, request)
            }
        };
        let verdict = match policies {
            _ if self.is_explained => {
                let is_disclosed = can_read(self.view, self.caller, guardrails, self.budget)?;
                let policies = policies.unwrap_or(&self.subject.policies);
                let Explanation { decision, message, checks, missing_keys, suggestion } =
                    guardrails.explain(policies, request, is_disclosed);
                Verdict { decision, is_unknown: false, message, checks, missing_keys, suggestion }
            }
            Some(policies) => verdict(guardrails.authorize(policies, request)),
            None => verdict(self.subject.authorize_within(guardrails, None, request)),
        };
        self.budget.check()?;
        Ok(verdict)
    }

    /// Returns the subject's principal. If its credentials are unknown, `context` describes its
    /// session, for example with `aws:MultiFactorAuthPresent`.
    pub(super) fn principal(&self, context: &Context) -> Cow<'_, Principal> {
        let is_unknown = self.credentials.is_none() && self.subject.principal.session.is_none();
        let session = is_unknown.then(|| SessionContext::from_context(context));
        match session.flatten() {
            Some(session) => Cow::Owned(self.subject.principal.clone().with_session(session)),
            None => Cow::Borrowed(&self.subject.principal),
        }
    }

    /// Fails if the subject's kind of credentials cannot call the operation at all.
    pub(super) fn check_credentials(
        &self,
        service: &str,
        operation: &str,
    ) -> Result<(), ServiceError> {
        self.credentials.map_or(Ok(()), |caller| check_session(caller, service, operation))
    }

    /// Looks up the resource. Only the operator's actions reach into another account, so other
    /// callers cannot probe that account's tags.
    fn owned_resource(&self) -> Result<TargetResource, ServiceError> {
        let (action, own_state) = (self.action.as_str(), &self.caller.state);
        if let Some(other) = other_account(self.view, self.caller, action, self.resource)
            && let Some(state) = self.view.find_account(other)?
        {
            return Ok(TargetResource::entity_by_arn(state, self.resource));
        }
        let manages_root = self.action.service() == "iam"
            && self.resource.ends_with(":root")
            && self.resource == own_state.root_arn()
            && !ACTIONS_ON_ROOT.iter().any(|listed| listed.eq_ignore_ascii_case(action));
        Ok(if manages_root {
            TargetResource::root(own_state)
        } else {
            TargetResource::by_arn(own_state, self.resource)
        })
    }

    fn on_owned_resource(&self) -> Result<Verdict, ServiceError> {
        let permission = RequiredPermission::new(self.action.as_str(), self.owned_resource()?);
        let mut context = Context::clone(&self.context);
        context.retain(|key| !permission.derives(key));
        let principal = self.principal(&context);
        let memberships = self.memberships(AccountId::in_arn(self.resource));
        let guardrails = memberships.guardrails();
        let evaluate = |request: &Request<'_>| {
            let request = Request { resource_account: self.resource_owner, ..*request };
            self.evaluate(None, &guardrails, &request)
        };
        let verdict = permission
            .with_request(&principal, &context, evaluate)
            .map_err(ServiceError::internal)??;
        let verdict = verdict.require(permission.check_root(self.subject).map_err(Into::into));
        // Other services check `iam:PassRole`, without a request to IAM.
        if self.action.service() != "iam" || self.action.lower() == "iam:passrole" {
            return Ok(verdict);
        }
        Ok(verdict.require(self.check_credentials("iam", self.action.name())))
    }

    fn on_root_user(&self) -> Result<Verdict, ServiceError> {
        let verdict = self.on_external_resource()?;
        let target = AccountId::in_arn(self.resource).filter(|_| verdict.decision.is_allowed());
        let Some(target) = target else { return Ok(verdict) };
        let policy = first_value(&self.context, "sts:TaskPolicyArn");
        let Self { view, caller, subject, resource, now, .. } = *self;
        let task = if policy.is_empty() {
            Ok(String::new())
        } else {
            find_task(caller, policy).map(|(name, _)| name)
        };
        let rule = task.and_then(|task| {
            check_root_target(view, caller, &subject.principal, target, resource, &task, now)
        });
        Ok(verdict.require(rule).require(self.check_credentials("sts", "AssumeRoot")))
    }

    fn on_external_resource(&self) -> Result<Verdict, ServiceError> {
        self.with_external_request(|policies, guardrails, request| {
            self.evaluate(policies, guardrails, request)
        })
    }

    /// Calls `evaluate` with the request for a resource that Tidegate has no record of, and with
    /// the policies if they are not just the subject's own.
    pub(super) fn with_external_request<T>(
        &self,
        evaluate: impl FnOnce(Option<&PolicySet>, &Guardrails<'_>, &Request<'_>) -> T,
    ) -> T {
        // The caller may name the owner of a resource whose ARN has no account, such as a bucket.
        let owner =
            self.resource_owner.or_else(|| AccountId::in_arn(self.resource)).or(self.stated_owner);
        let principal = self.principal(&self.context);
        let request = Request::new(&principal, &self.action, self.resource, &self.context);
        let policies = self.resource_policy.as_ref().map(|policy| PolicySet {
            resource: Some(Arc::clone(policy)),
            ..self.subject.policies.clone()
        });
        let request = Request { resource_account: self.resource_owner, owner, ..request };
        evaluate(policies.as_ref(), &self.memberships(owner).guardrails(), &request)
    }
}

/// Returns the first value of `key`; empty if there is none.
pub(super) fn first_value<'c>(context: &'c Context, key: &str) -> &'c str {
    context.get(key).and_then(|value| value.as_slice().first()).map_or("", String::as_str)
}
