//! Evaluates one action on one resource.

use std::collections::BTreeMap;

use super::{
    EvalDecision, MatchedStatement,
    keys::{DistinctKeys, NamedKey},
    position,
    simulation::{Resource, SimulatedPolicy, Simulation},
};
use crate::{
    Action, Budget, Effect, Guardrails, PolicyType, Request,
    decide::combine,
    document::StatementEffect,
    rules::Rules,
    statement::CompiledStatement,
    template::Template,
    truth::Truth,
    type_results::{EvalContext, TypeResult},
};

/// The cost of examining one statement, apart from matching its patterns.
const STEPS_PER_STATEMENT: usize = 20;

/// A decision and its details.
pub(super) struct ResourceEvaluation {
    pub(super) decision: EvalDecision,
    pub(super) matched: Vec<MatchedStatement>,
    pub(super) missing: Vec<NamedKey>,
    /// Whether organization policies allow, if any apply.
    pub(super) by_organizations: Option<bool>,
    /// Whether the permissions boundary allows, if present.
    pub(super) by_boundary: Option<bool>,
    /// The decision per policy type, for cross-account access.
    pub(super) details: Option<BTreeMap<&'static str, EvalDecision>>,
}

impl Simulation<'_> {
    /// Evaluates the request and collects matched statements and missing keys.
    pub(super) fn evaluate(
        &self,
        action: &Action,
        resource: &Resource<'_>,
        guardrails: &Guardrails<'_>,
        budget: Budget<'_>,
    ) -> ResourceEvaluation {
        let mut request = Request::new(&resource.caller, action, resource.name, &self.context);
        request.resource_account = resource.owner;
        request.budget = budget;
        let request = guardrails.request(&request);
        // A caller without an account depends only on the resource-based policy.
        let is_cross_account = request.is_cross_account() && resource.caller.account.is_some();
        let set = if is_cross_account { &self.cross_account_policies } else { &self.policies };
        let set = guardrails.add_to(set);
        let results = set.evaluate(&request);
        let decision = combine(&results, &request).effect;
        let eval = set.eval_context(&request);
        let mut matched = Vec::new();
        let mut missing = DistinctKeys::default();
        for source in &self.sources {
            if results.all().all(|(kind, _)| kind != source.policy_type) {
                continue;
            }
            for (number, statement) in source.policy.statements().iter().enumerate() {
                if !budget.spend(STEPS_PER_STATEMENT)
                    || !statement.covers_action(&request)
                    || statement.match_principal(&resource.caller, eval.has_boundary).is_none()
                {
                    continue;
                }
                if source.is_listed(statement.effect, decision) && applies(statement, eval) {
                    matched.push(source.matched(statement));
                }
                if could_apply(statement, &request) {
                    for key in source.keys.get(number).into_iter().flatten() {
                        if key.0.values(&request).is_none() {
                            missing.add(key);
                        }
                    }
                }
            }
        }
        let type_decision = |target: PolicyType| {
            results.all().find(|(kind, _)| *kind == target).map(|(_, result)| type_decision(result))
        };
        let organizations = [PolicyType::ServiceControl, PolicyType::ResourceControl];
        let by_organizations =
            organizations.iter().filter_map(|target| type_decision(*target)).max();
        let by_organizations = by_organizations.map(|result| result == EvalDecision::Allowed);
        let across =
            is_cross_account && self.policies.resource.is_some() && by_organizations != Some(false);
        let each = || {
            let all = results.all().filter(|(kind, _)| !organizations.contains(kind));
            all.map(|(kind, result)| (type_name(kind), self::type_decision(result))).collect()
        };
        ResourceEvaluation {
            decision: decision.into(),
            matched,
            missing: missing.list,
            by_organizations,
            by_boundary: type_decision(PolicyType::Boundary)
                .map(|result| result == EvalDecision::Allowed),
            details: across.then(each),
        }
    }
}

impl SimulatedPolicy {
    /// Returns `true` if statements with this effect are reported for `decision`.
    fn is_listed(&self, effect: StatementEffect, decision: Effect) -> bool {
        match (effect, decision) {
            (StatementEffect::Deny, _) => true,
            (StatementEffect::Allow, Effect::ExplicitDeny) => false,
            (StatementEffect::Allow, _) => matches!(
                self.policy_type,
                PolicyType::Identity | PolicyType::Resource | PolicyType::Trust
            ),
        }
    }

    fn matched(&self, statement: &CompiledStatement) -> MatchedStatement {
        let (start_position, end_position) =
            position::statement_range(self.policy.text(), statement.span);
        MatchedStatement {
            source_policy_id: self.id.clone(),
            source_policy_type: type_name(self.policy_type),
            start_position,
            end_position,
        }
    }
}

/// Checks the resource and conditions of a statement that matches the action and caller.
fn applies(statement: &CompiledStatement, eval: EvalContext<'_>) -> bool {
    statement.covers_resource(eval.request) && statement.failing_condition(eval.request).is_none()
}

/// Returns `true` if the statement could apply once the missing keys are supplied.
fn could_apply(statement: &CompiledStatement, request: &Request<'_>) -> bool {
    let on_resource = statement.resources.as_ref().is_none_or(|element| {
        // An exclusion must match for certain, while an inclusion only needs to be possible.
        let may_match = |template: &Template| {
            if element.negated {
                template.is_known(request) && template.like(request.resource, request, Rules::Aws)
            } else {
                template.may_be_like(request.resource, request)
            }
        };
        element.patterns.iter().any(may_match) != element.negated
    });
    let needed = match statement.effect {
        StatementEffect::Allow => Truth::True,
        StatementEffect::Deny => Truth::Unknown,
    };
    on_resource
        && statement.conditions.iter().all(|condition| {
            let known = condition.key.values(request).is_some()
                && condition.templates().iter().all(|value| value.is_known(request));
            !known || condition.evaluate(request) >= needed
        })
}

/// Returns one policy type's own decision.
fn type_decision(result: &TypeResult<'_>) -> EvalDecision {
    match (result.deny.is_some(), result.allow.is_some()) {
        (true, _) => EvalDecision::ExplicitDeny,
        (false, true) => EvalDecision::Allowed,
        (false, false) => EvalDecision::ImplicitDeny,
    }
}

/// Returns the policy type as named in AWS's responses.
fn type_name(policy_type: PolicyType) -> &'static str {
    match policy_type {
        PolicyType::Identity => "IAM Policy",
        PolicyType::Resource => "Resource Policy",
        PolicyType::Boundary => "Permissions Boundary Policy",
        PolicyType::Session => "Session Policy",
        PolicyType::Trust => "Role Trust Policy",
        PolicyType::ServiceControl => "Service Control Policy",
        PolicyType::ResourceControl => "Resource Control Policy",
        PolicyType::VpcEndpoint => "VPC Endpoint Policy",
    }
}
