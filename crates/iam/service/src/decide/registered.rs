//! Predicts a gateway's decision on a registered resource.
//!
//! The caller chooses the context, so it could use decisions to probe another account's policy.
//! That policy is therefore not evaluated, and an allow in the principal's own policies leaves the
//! result unknown. The same applies to the RCPs of another organization.

use tidegate_base::AccountId;
use tidegate_model::{RegisteredResource, ResolvedCaller};
use tidegate_policy::{
    Action, Context, PolicySet, PolicyType, Principal, Request, ResourceFacts,
    explain::{Check, CheckOutcome, Exemption},
};

use super::{
    AuthorizationRequest,
    evaluate::{Evaluation, Verdict, implicit_deny},
    gateway::{applicable_policy, resource_tags, set_account_keys},
    invalid,
};
use crate::{Caller, ServiceError, View, quarantine::is_operator};

/// The principal of an explanation about a request without a signature.
pub const ANONYMOUS: &str = "anonymous";

/// Returns the active registered resource that the request's resource is, or is part of.
///
/// A bucket's ARN has no account, so any account could register the name of a bucket that the
/// caller keeps elsewhere. That registration is ignored if the request states that the caller's
/// account is the owner. A gateway's decisions never use this function.
pub(super) fn find<'v>(
    view: &'v View,
    caller: &Caller,
    request: &AuthorizationRequest<'_>,
) -> Result<Option<&'v RegisteredResource>, ServiceError> {
    let is_own = request.stated_owner()? == Some(caller.account)
        && AccountId::in_arn(request.resource).is_none();
    let found = view.directory.registered_resource(request.resource);
    let found = found.filter(|f| f.is_active() && (!is_own || f.owner() == caller.account));
    found.map(|found| view.check_supported(found.owner())).transpose()?;
    Ok(found)
}

/// Returns true if the resource's owner and policy affect `action`.
pub(super) fn affects(resource: &RegisteredResource, action: &Action) -> bool {
    // Anyone may try to create a bucket whose name is taken.
    resource.is_of_service(action.service()) && action.lower() != "s3:createbucket"
}

/// Returns the subject of an explanation about an anonymous request.
pub(super) fn anonymous_subject(
    view: &View,
    caller: &Caller,
    request: &AuthorizationRequest<'_>,
) -> Result<ResolvedCaller, ServiceError> {
    let action = Action::parse(request.action).map_err(|error| invalid(error.to_string()))?;
    if !find(view, caller, request)?.is_some_and(|found| affects(found, &action)) {
        let resource = request.resource;
        return Err(invalid(format!(
            "an anonymous request can be allowed only by the policy of a registered resource, and \
             none applies to {action} on {resource:.200}"
        )));
    }
    Ok(ResolvedCaller::new(Principal::anonymous(), PolicySet::default()))
}

impl Evaluation<'_> {
    pub(super) fn on_registered_resource(
        &self,
        resource: &RegisteredResource,
    ) -> Result<Verdict, ServiceError> {
        let (owner, principal) = (resource.owner(), self.principal(&self.context));
        let mut context = Context::clone(&self.context);
        set_account_keys(&mut context, &self.action, Some(owner), &principal);
        context.split_resource_tags();
        let mut facts = ResourceFacts { tags: resource_tags(&context), ..ResourceFacts::default() };
        let memberships = self.memberships(Some(owner));
        let guardrails = memberships.guardrails();
        let request = Request {
            owner: Some(owner),
            ..Request::new(&principal, &self.action, self.resource, &context)
        };
        if owner != self.caller.account && !self.can_read_all_policies() {
            let request = Request { resource_facts: Some(&facts), ..request };
            let verdict = self.evaluate(None, &guardrails.without_foreign_rcps(), &request)?;
            return Ok(self.without_policy(verdict));
        }
        facts.policy_must_allow = self.action.service() == "kms";
        let policies = PolicySet {
            resource: applicable_policy(self.view, resource, &principal, &self.action).cloned(),
            ..self.subject.policies.clone()
        };
        let request =
            Request { resource_account: Some(owner), resource_facts: Some(&facts), ..request };
        let mut verdict = self.evaluate(Some(&policies), &guardrails, &request)?;
        let is_restricted = principal.account != Some(owner) && resource.restricts_public_access();
        if is_restricted {
            let message = "Denied: the bucket's policy is public and RestrictPublicBuckets is set, \
                           so only the owner's account has access";
            verdict = verdict.require(Err(ServiceError::denied(message)));
        }
        // Suggestions do not take Block Public Access into account.
        if principal.account.is_none() {
            verdict.suggestion = None;
        }
        Ok(verdict)
    }

    /// Returns true if the caller could read any account's resource policies with `GetResource`.
    fn can_read_all_policies(&self) -> bool {
        let caller = self.caller;
        is_operator(self.view, caller)
            && Action::parse("tidegate:GetResource").is_ok_and(|action| {
                let request = Request {
                    budget: self.budget,
                    ..Request::new(&caller.resolved.principal, &action, "*", &caller.context)
                };
                caller.authorize(&request).is_allowed()
            })
    }

    /// Completes the verdict of the principal's own policies on another account's resource. Their
    /// deny is final, because access across accounts needs an allow on both sides.
    fn without_policy(&self, mut verdict: Verdict) -> Verdict {
        if verdict.decision.is_allowed() || self.subject.principal.account.is_none() {
            verdict.is_unknown = true;
            verdict.decision = implicit_deny(None);
            let hint = match AccountId::in_arn(self.resource) {
                Some(_) => "",
                None => {
                    ". If you mean your own bucket of that name, state your account as the \
                     resource owner"
                }
            };
            verdict.message = Some(format!(
                "The result is unknown: {} belongs to another account, whose resource policy must \
                 allow the request{hint}",
                self.resource
            ));
        }
        verdict.suggestion = None;
        if self.is_explained {
            verdict.checks.retain(|check| check.policy_type != PolicyType::Resource);
            verdict.checks.push(Check {
                policy_type: PolicyType::Resource,
                outcome: CheckOutcome::NotRequired(Exemption::OtherAccount),
                groups: Vec::new(),
            });
        }
        verdict
    }
}
