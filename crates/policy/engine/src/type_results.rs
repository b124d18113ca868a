//! Evaluation results for each policy type, before they are combined.

use core::ops::ControlFlow;
use std::sync::Arc;

use crate::{
    CompiledPolicy, PolicyType, Request,
    combine::{Relation, applies_to_caller, evaluation_order, resource_type},
    index::{Candidate, StatementIndex},
    injected_bugs::{Bug, bug},
    principal_element::PrincipalMatch,
};

/// A statement that applies to the request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppliedStatement<'a> {
    pub(crate) policy: &'a Arc<CompiledPolicy>,
    pub(crate) number: usize,
}

/// The inputs for evaluating a policy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EvalContext<'a> {
    pub(crate) request: &'a Request<'a>,
    /// Whether the caller has a permissions boundary.
    pub(crate) has_boundary: bool,
}

/// One policy type's result: a deny, or else the allow that matches the caller most directly.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TypeResult<'a> {
    pub(crate) deny: Option<AppliedStatement<'a>>,
    pub(crate) allow: Option<(PrincipalMatch, AppliedStatement<'a>)>,
}

impl<'a> TypeResult<'a> {
    /// Evaluates each policy through its own index.
    pub(crate) fn evaluate_each(
        policies: &'a [Arc<CompiledPolicy>],
        eval: EvalContext<'a>,
    ) -> Self {
        let mut result = Self::default();
        for policy in policies {
            let flow = CompiledPolicy::for_each_candidate(policy, eval.request, |candidate| {
                result.visit(candidate, eval)
            });
            if flow.is_break() {
                break;
            }
        }
        result
    }

    /// Evaluates all policies through one index.
    pub(crate) fn evaluate_indexed(
        policies: &'a [Arc<CompiledPolicy>],
        index: &'a StatementIndex,
        eval: EvalContext<'a>,
    ) -> Self {
        let mut result = Self::default();
        // A break only signals a deny, which is already recorded.
        let _ = index
            .for_each_candidate(policies, eval.request, |candidate| result.visit(candidate, eval));
        result
    }

    /// Evaluates a candidate statement. Breaks on a deny.
    pub(crate) fn visit(
        &mut self,
        candidate: Candidate<'a>,
        eval: EvalContext<'_>,
    ) -> ControlFlow<()> {
        let Candidate {
            policy,
            statement_index: number,
            is_deny: denies,
            has_principals: names,
            ..
        } = candidate;
        if denies && self.allow.is_some() && bug(Bug::DenyIgnoredAfterAllow) {
            return ControlFlow::Continue(());
        }
        // Without a principal element, all allows are equivalent.
        if !denies && !names && self.allow.is_some() {
            return ControlFlow::Continue(());
        }
        let Some(statement) = candidate.statement() else { return ControlFlow::Continue(()) };
        let Some(named) = statement.match_principal(eval.request.principal, eval.has_boundary)
        else {
            return ControlFlow::Continue(());
        };
        let known = self.allow.is_some_and(|(best, _)| best >= named);
        if !denies && known || statement.failing_condition(eval.request).is_some() {
            return ControlFlow::Continue(());
        }
        let found = AppliedStatement { policy, number };
        if denies {
            self.deny = Some(found);
            return ControlFlow::Break(());
        }
        self.allow = Some((named, found));
        ControlFlow::Continue(())
    }
}

/// Maximum number of organization levels. Deeper hierarchies are denied. AWS allows seven.
pub(crate) const LEVELS_MAX: usize = 64;

/// Combines organization levels: any level can deny, and every level must allow.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LevelResults<'a> {
    result: TypeResult<'a>,
    /// One bit for each level that allows.
    allowing: u64,
}

impl<'a> LevelResults<'a> {
    /// Evaluates each level, root first.
    pub(crate) fn evaluate_each(
        levels: &'a [Vec<Arc<CompiledPolicy>>],
        eval: EvalContext<'a>,
    ) -> TypeResult<'a> {
        let mut all = Self::default();
        for (level, policies) in levels.iter().enumerate() {
            let result = TypeResult::evaluate_each(policies, eval);
            all.result.deny = all.result.deny.or(result.deny);
            if result.allow.is_some() {
                all.allow(level, result);
            }
        }
        all.combine(levels.len())
    }

    /// Evaluates a candidate statement of one level. Breaks on a deny.
    pub(crate) fn visit(
        &mut self,
        level: usize,
        candidate: Candidate<'a>,
        eval: EvalContext<'_>,
    ) -> ControlFlow<()> {
        let mut result = TypeResult::default();
        if !candidate.is_deny && self.allows(level) {
            return ControlFlow::Continue(());
        }
        let flow = result.visit(candidate, eval);
        self.result.deny = self.result.deny.or(result.deny);
        if result.allow.is_some() {
            self.allow(level, result);
        }
        flow
    }

    fn bit(level: usize) -> u64 {
        if level < LEVELS_MAX { 1 << level } else { 0 }
    }

    fn allows(&self, level: usize) -> bool {
        self.allowing & Self::bit(level) != 0
    }

    fn allow(&mut self, level: usize, result: TypeResult<'a>) {
        self.allowing |= Self::bit(level);
        self.result.allow = result.allow;
    }

    /// Returns the combined result.
    pub(crate) fn combine(&self, levels: usize) -> TypeResult<'a> {
        let allowing = self.allowing.count_ones() as usize;
        let enough = if bug(Bug::AnyOrganizationLevelSuffices) { 1 } else { levels };
        TypeResult { allow: self.result.allow.filter(|_| allowing >= enough), ..self.result }
    }
}

/// The result of every policy type. `None` if the type is absent or does not apply.
#[derive(Debug)]
pub(crate) struct TypeResults<'a> {
    pub(crate) resource_control: Option<TypeResult<'a>>,
    pub(crate) service_control: Option<TypeResult<'a>>,
    pub(crate) endpoint: Option<TypeResult<'a>>,
    pub(crate) resource: Option<TypeResult<'a>>,
    /// Either `Resource` or `Trust`.
    pub(crate) resource_type: PolicyType,
    pub(crate) identity: TypeResult<'a>,
    pub(crate) boundary: Option<TypeResult<'a>>,
    pub(crate) session: Option<TypeResult<'a>>,
}

impl<'a> TypeResults<'a> {
    /// Creates empty results.
    pub(crate) fn new(resource: Option<&Arc<CompiledPolicy>>) -> Self {
        Self {
            resource_control: None,
            service_control: None,
            endpoint: None,
            resource: None,
            resource_type: resource_type(resource),
            identity: TypeResult::default(),
            boundary: None,
            session: None,
        }
    }

    /// Sets the results of the SCPs and the RCPs.
    #[inline]
    pub(crate) fn evaluate_levels(
        &mut self,
        service_control: &'a [Vec<Arc<CompiledPolicy>>],
        resource_control: &'a [Vec<Arc<CompiledPolicy>>],
        eval: EvalContext<'a>,
    ) {
        let levels = |levels: &'a [Vec<_>], policy_type| {
            (!levels.is_empty() && applies_to_caller(policy_type, eval.request))
                .then(|| LevelResults::evaluate_each(levels, eval))
        };
        self.service_control = levels(service_control, PolicyType::ServiceControl);
        self.resource_control = levels(resource_control, PolicyType::ResourceControl);
    }

    /// Returns `true` if any type denies.
    pub(crate) fn any_denies(&self) -> bool {
        let denies =
            |result: &Option<TypeResult<'_>>| result.is_some_and(|result| result.deny.is_some());
        self.identity.deny.is_some()
            || denies(&self.resource_control)
            || denies(&self.service_control)
            || denies(&self.endpoint)
            || denies(&self.resource)
            || denies(&self.boundary)
            || denies(&self.session)
    }

    /// Returns the result of one type.
    #[inline]
    pub(crate) fn get(&self, policy_type: PolicyType) -> Option<&TypeResult<'a>> {
        match policy_type {
            PolicyType::ResourceControl => self.resource_control.as_ref(),
            PolicyType::ServiceControl => self.service_control.as_ref(),
            PolicyType::VpcEndpoint => self.endpoint.as_ref(),
            PolicyType::Resource | PolicyType::Trust => self.resource.as_ref(),
            PolicyType::Identity => Some(&self.identity),
            PolicyType::Boundary => self.boundary.as_ref(),
            PolicyType::Session => self.session.as_ref(),
        }
    }

    /// Iterates over the applicable types in AWS's evaluation order.
    pub(crate) fn all(&self) -> impl Iterator<Item = (PolicyType, &TypeResult<'a>)> {
        let types = evaluation_order(self.resource_type).into_iter();
        types.filter_map(|policy_type| Some((policy_type, self.get(policy_type)?)))
    }

    /// Returns the relation between the caller and the resource of `request`.
    pub(crate) fn relation<'r>(&self, request: &'r Request<'r>) -> Relation<'r> {
        let allow = self.resource.and_then(|result| result.allow);
        Relation { request, named: allow.map(|(named, _)| named) }
    }
}

#[cfg(test)]
mod tests;
