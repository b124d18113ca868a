//! Organization policies that are applied to a request without being disclosed.
//!
//! A principal's own policies are cached and indexed together. SCPs change independently of them,
//! and RCPs depend on the resource, so both are borrowed for each request instead.

use std::{borrow::Cow, sync::Arc};

use crate::{
    CompiledPolicy, Decision, Organization, PolicySet, PolicySource, PolicyType, Request,
    StatementEffect, StatementRef,
    decide::combine,
    type_results::{EvalContext, TypeResults},
};

/// The policies and keys from the organizations of a principal and a resource owner. The default
/// describes accounts that are in no organization.
///
/// A decision names a guardrail only if it denies explicitly, and then only by its source and the
/// statement's index. As in AWS, a principal outside the organization learns only the policy type.
#[derive(Clone, Copy, Debug, Default)]
pub struct Guardrails<'a> {
    /// The position of the principal's account.
    pub principal_organization: Option<&'a Organization>,
    /// The position of the account that owns the resource.
    pub owner_organization: Option<&'a Organization>,
    /// As in [`PolicySet::service_control`], which this replaces.
    pub service_control: &'a [Vec<Arc<CompiledPolicy>>],
    /// As in [`PolicySet::resource_control`], which this replaces.
    pub resource_control: &'a [Vec<Arc<CompiledPolicy>>],
}

impl<'a> Guardrails<'a> {
    /// Returns `true` if there are no policies.
    pub fn is_empty(&self) -> bool {
        self.service_control.is_empty() && self.resource_control.is_empty()
    }

    /// Returns `true` if the RCPs belong to an organization that the principal is not in.
    pub fn has_foreign_rcps(&self) -> bool {
        !self.resource_control.is_empty()
            && self.owner_organization.map(Organization::id)
                != self.principal_organization.map(Organization::id)
    }

    /// Removes the RCPs if they are [foreign](Self::has_foreign_rcps). An allow is then not final.
    #[must_use]
    pub fn without_foreign_rcps(self) -> Self {
        if self.has_foreign_rcps() { Self { resource_control: &[], ..self } } else { self }
    }

    /// Returns `true` if an RCP denies the request's action for some resource or context.
    pub fn rcps_may_deny(&self, request: &Request<'_>) -> bool {
        let mut statements = self.resource_control.iter().flatten().flat_map(|p| p.statements());
        statements.any(|s| s.effect == StatementEffect::Deny && s.covers_action(request))
    }

    /// Returns `request` with the condition keys of both organizations.
    pub fn request(&self, request: &Request<'a>) -> Request<'a> {
        Request {
            organization: self.principal_organization,
            owner_organization: self.owner_organization,
            ..*request
        }
    }

    /// Returns `set` with these policies. Nothing conceals them in the results for that set.
    pub fn add_to<'s>(&self, set: &'s PolicySet) -> Cow<'s, PolicySet> {
        if self.is_empty() {
            return Cow::Borrowed(set);
        }
        Cow::Owned(PolicySet {
            service_control: self.service_control.to_vec(),
            resource_control: self.resource_control.to_vec(),
            ..set.clone()
        })
    }

    /// Like [`crate::authorize`], within these guardrails.
    pub fn authorize(&self, set: &PolicySet, request: &Request<'_>) -> Decision {
        let request = &self.request(request);
        self.decide(&mut set.evaluate(request), set.eval_context(request))
    }

    /// Completes a decision from the results of all other policy types.
    #[inline]
    pub(crate) fn decide(&self, results: &mut TypeResults<'a>, eval: EvalContext<'a>) -> Decision {
        if self.is_empty() {
            return combine(results, eval.request);
        }
        results.evaluate_levels(self.service_control, self.resource_control, eval);
        let mut decision = combine(results, eval.request);
        omit_allows(&mut decision);
        self.conceal(&mut decision);
        decision
    }

    /// Removes the text of the guardrail that denied.
    fn conceal(&self, decision: &mut Decision) {
        if decision.policy_type == Some(PolicyType::ResourceControl) && self.has_foreign_rcps() {
            decision.statements.clear();
        }
        decision.statements.iter_mut().for_each(StatementRef::conceal_guardrail);
    }
}

/// Removes the guardrails from the reasons for an allow, because they grant nothing.
pub(crate) fn omit_allows(decision: &mut Decision) {
    if decision.is_allowed() {
        decision.statements.retain(|statement| !statement.is_guardrail());
    }
}

impl StatementRef {
    /// Returns `true` if the statement belongs to an SCP or an RCP.
    pub fn is_guardrail(&self) -> bool {
        use PolicySource::{ResourceControl, ServiceControl};
        matches!(self.policy.source(), ServiceControl(_) | ResourceControl(_))
    }

    /// Keeps only the policy's source and the index if the statement belongs to an SCP or an RCP.
    /// It then has no `Sid`, and starts at line 0.
    pub fn conceal_guardrail(&mut self) {
        if self.is_guardrail() {
            self.policy = Arc::new(self.policy.without_text());
        }
    }
}

impl PolicyType {
    /// Returns `true` for SCPs and RCPs.
    pub fn is_guardrail(self) -> bool {
        matches!(self, Self::ServiceControl | Self::ResourceControl)
    }
}
