//! Symbolic evaluation: the rules of [`tidegate_policy::authorize`], applied to formulas instead of
//! booleans.

use core::fmt;
use std::sync::Arc;

use super::{
    compare::literal_glob,
    documents::{DocumentCache, is_same_statement},
    formula::{Formula, Literal, Predicate},
    known::{KnownResource, PartialRequest, PatternMatch, Unknowns},
    witness::Witness,
};
use crate::glob::{Glob, Step};
use tidegate_base::AccountId;
use tidegate_policy::{
    Action, CompiledPolicy, PolicySet, PolicyType, Principal, Request, ResourceFacts, Statement,
    StatementEffect, StatementRef,
    internals::{
        CompiledStatement, Logic, PrincipalMatch, Requirement, Rules, Template, Truth, requirements,
    },
};

/// All requests by one caller whose action and resource match the given patterns.
#[derive(Clone, Copy, Debug)]
pub struct SymbolicRequest<'a> {
    pub principal: &'a Principal,
    /// An action, or a pattern with `*` and `?`.
    pub action: &'a str,
    /// An ARN, or a pattern with `*` and `?`.
    pub resource: &'a str,
    /// The account that owns the resource. `None` means the caller's.
    pub resource_account: Option<AccountId>,
    /// Requires an allow in the resource policy, as for a KMS key.
    pub policy_must_allow: bool,
    /// The caller attributes that stay symbolic.
    pub open: Unknowns,
    /// Facts that hold for all of the requests.
    pub known_resource: Option<&'a KnownResource>,
}

impl<'a> SymbolicRequest<'a> {
    /// Creates a request for resources in the caller's account, with a symbolic session.
    pub fn new(principal: &'a Principal, action: &'a str, resource: &'a str) -> Self {
        Self {
            principal,
            action,
            resource,
            resource_account: None,
            policy_must_allow: false,
            open: Unknowns::Session,
            known_resource: None,
        }
    }
}

/// Which of the matching requests are allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// All of them.
    Always,
    /// None of them.
    Never,
    /// Those that satisfy the formula.
    When(Formula),
}

impl Verdict {
    /// Returns `true` if `request`, which must be one of the matching requests, is allowed.
    pub(crate) fn holds(&self, request: &Request<'_>) -> bool {
        match self {
            Self::Always => true,
            Self::Never => false,
            Self::When(formula) => formula.evaluate(request),
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Always => f.write_str("always"),
            Self::Never => f.write_str("never"),
            Self::When(formula) => write!(f, "when {formula}"),
        }
    }
}

/// A statement that applies to some of the requests.
#[derive(Clone, Debug)]
pub struct StatementMatch {
    pub policy_type: PolicyType,
    pub statement: StatementRef,
    /// The condition under which it applies.
    pub when: Formula,
}

/// The result of symbolic evaluation.
#[derive(Clone, Debug)]
pub struct SymbolicDecision {
    /// When every required policy type allows, ignoring explicit denies.
    pub allowed: Formula,
    /// When every limiting policy type allows: boundary, session, organization, endpoint and, if
    /// required, the resource policy. Requirements that a resource policy waives by naming the
    /// caller are reflected only in `allowed`.
    pub limits: Formula,
    /// The matching allow statements in identity, resource and trust policies.
    pub grants: Vec<StatementMatch>,
    /// The matching deny statements.
    pub denies: Vec<StatementMatch>,
}

impl SymbolicDecision {
    /// Returns the condition under which requests are allowed, including explicit denies.
    pub fn formula(&self) -> Formula {
        let denied = self.denies.iter().map(|deny| deny.when.clone().negated());
        Formula::all([self.allowed.clone()].into_iter().chain(denied))
    }

    /// Returns [`Self::formula`] as a [`Verdict`].
    pub fn verdict(&self) -> Verdict {
        self.formula().into()
    }
}

impl From<Formula> for Verdict {
    fn from(formula: Formula) -> Self {
        match formula {
            Formula::True => Self::Always,
            Formula::False => Self::Never,
            formula => Self::When(formula),
        }
    }
}

/// Computes the conditions under which requests are allowed.
///
/// [`SymbolicDecision::formula`] is true for a request exactly when [`tidegate_policy::authorize`]
/// allows it. This covers every request that matches `query`, with any context, resource tags,
/// resource organization and symbolic caller attributes. A property test checks it.
pub fn evaluate_symbolic(set: &PolicySet, query: &SymbolicRequest<'_>) -> SymbolicDecision {
    let documents = DocumentCache::new(&[set]);
    let action = Glob::new(&query.action.to_ascii_lowercase());
    let resource = resource_glob(query.action, query.resource, &query.principal.arn);
    evaluate_symbolic_with(&documents, set, query, (&action, &resource))
}

/// Parses the resource pattern of a query. `*` is the action's implied resource, if it has one.
pub(crate) fn resource_glob(action: &str, resource: &str, caller_arn: &str) -> Glob {
    if resource == "*"
        && let Some(implied) = tidegate_policy::implied_resource(action, caller_arn)
    {
        return literal_glob(implied);
    }
    Glob::new(resource)
}

/// Like [`evaluate_symbolic`], with preloaded documents and parsed patterns. The action must be
/// lowercase.
pub(crate) fn evaluate_symbolic_with(
    documents: &DocumentCache,
    set: &PolicySet,
    query: &SymbolicRequest<'_>,
    (action, resource): (&Glob, &Glob),
) -> SymbolicDecision {
    evaluate_actions(documents, set, query, Actions::Matching(action), resource)
}

/// The actions of the requests to evaluate.
#[derive(Clone, Copy)]
pub(super) enum Actions<'a> {
    /// Those that match a lowercase pattern.
    Matching(&'a Glob),
    /// Those that these statements cover, and no others. No action pattern is read, which saves
    /// most of the work for a policy that has thousands.
    CoveredBy(&'a [StatementRef]),
}

/// Like [`evaluate_symbolic_with`], for any description of the actions.
pub(super) fn evaluate_actions(
    documents: &DocumentCache,
    set: &PolicySet,
    query: &SymbolicRequest<'_>,
    actions: Actions<'_>,
    resource: &Glob,
) -> SymbolicDecision {
    let any_action = Action::placeholder();
    let KnownResource { facts, context, owner, .. } =
        query.known_resource.cloned().unwrap_or_default();
    let facts = ResourceFacts { policy_must_allow: query.policy_must_allow, ..facts };
    let mut request = Request::new(query.principal, &any_action, "*", &context);
    request.resource_account = query.resource_account;
    request.owner = owner;
    request.resource_facts = Some(&facts);
    let known =
        PartialRequest { request: &request, open: query.open, resource: query.known_resource };

    let mut evaluator = SymbolicEvaluator {
        known,
        has_boundary: set.boundary.is_some(),
        actions,
        resource,
        documents,
        denies: Vec::new(),
        grants: Vec::new(),
    };
    let Ok(required) = requirements(&mut evaluator, set, &request);

    let limits = required.iter().filter(|required| required.policy_type != PolicyType::Identity);
    let limits = Formula::all(limits.map(|required| required.allowed.clone()));
    let allowed =
        Formula::all(required.into_iter().map(|Requirement { allowed, waivers, .. }| {
            Formula::any(waivers.into_iter().chain([allowed]))
        }));
    let SymbolicEvaluator { grants, denies, .. } = evaluator;
    SymbolicDecision { allowed, limits, grants, denies }
}

/// Evaluates the requests with the principal, action and resource of `witness`.
pub(crate) fn evaluate_witness(
    set: &PolicySet,
    witness: &Witness,
    open: Unknowns,
) -> SymbolicDecision {
    let query = SymbolicRequest {
        resource_account: witness.resource_account,
        policy_must_allow: witness.facts.as_ref().is_some_and(|facts| facts.policy_must_allow),
        open,
        ..SymbolicRequest::new(&witness.principal, "*", "*")
    };
    let action = literal_glob(witness.action.lower());
    let resource = literal_glob(&witness.resource);
    let set = witness.policies(set);
    let documents = DocumentCache::new(&[&set]);
    evaluate_symbolic_with(&documents, &set, &query, (&action, &resource))
}

struct SymbolicEvaluator<'a> {
    known: PartialRequest<'a>,
    has_boundary: bool,
    actions: Actions<'a>,
    resource: &'a Glob,
    documents: &'a DocumentCache,
    denies: Vec<StatementMatch>,
    grants: Vec<StatementMatch>,
}

impl Logic for SymbolicEvaluator<'_> {
    type Value = Formula;
    type Error = !;

    fn any(&mut self, values: Vec<Formula>) -> Formula {
        Formula::any(values)
    }

    /// Also records the grants.
    fn allows(
        &mut self,
        policy_type: PolicyType,
        policies: &[Arc<CompiledPolicy>],
    ) -> Result<Vec<(PrincipalMatch, Formula)>, !> {
        let mut allows = Vec::new();
        for policy in policies {
            for (index, statement) in policy.statements().iter().enumerate() {
                let named =
                    statement.match_principal(self.known.request.principal, self.has_boundary);
                let Some(named) = named else { continue };
                let statement_ref = StatementRef { policy: Arc::clone(policy), index };
                let when = self.applies(&statement_ref, statement);
                if when == Formula::False {
                    continue;
                }
                let part =
                    StatementMatch { policy_type, statement: statement_ref, when: when.clone() };
                if statement.effect == StatementEffect::Deny {
                    self.denies.push(part);
                    continue;
                }
                if matches!(
                    policy_type,
                    PolicyType::Identity | PolicyType::Resource | PolicyType::Trust
                ) {
                    self.grants.push(part);
                }
                allows.push((named, when));
            }
        }
        Ok(allows)
    }
}

impl SymbolicEvaluator<'_> {
    /// Returns when a statement that names the caller applies.
    fn applies(&self, statement_ref: &StatementRef, statement: &CompiledStatement) -> Formula {
        let Some((source, variables)) = self.documents.statement(statement_ref) else {
            return Formula::False;
        };
        let context = StatementContext {
            statement: statement_ref,
            is_allow: statement.effect == StatementEffect::Allow,
            has_variables: variables,
        };
        let actions = match self.actions {
            Actions::Matching(action) => Self::covers_action(action, &context, statement, source),
            Actions::CoveredBy(covering) => {
                covering.iter().any(|other| is_same_statement(other, statement_ref)).into()
            }
        };
        if actions == Formula::False {
            return Formula::False;
        }
        let covers = |rules: &Rules| self.covers_resource(&context, statement, source, *rules);
        let resources = Formula::any(statement.rules().iter().map(covers));
        let conditions = self.conditions(&context, statement, source);
        Formula::all([actions, resources, conditions])
    }

    fn covers_action(
        action: &Glob,
        context: &StatementContext<'_>,
        statement: &CompiledStatement,
        source: &Statement,
    ) -> Formula {
        let texts = source.actions.listed();
        let matches = |(index, pattern): (usize, &str)| {
            if action.is_trivially_disjoint(pattern) {
                return Formula::False;
            }
            let glob = Glob::new(pattern);
            if glob.covers(action) {
                Formula::True
            } else if glob.intersects(action) {
                // Compiling can add and remove patterns, so the source may not have this one.
                let text = texts.get(index).filter(|text| text.eq_ignore_ascii_case(pattern));
                let text = text.cloned().unwrap_or_else(|| pattern.into());
                Formula::Is(context.literal(index, Predicate::Action(text)))
            } else {
                Formula::False
            }
        };
        let patterns = &statement.actions.patterns;
        let listed = Formula::any(patterns.iter().map(|p| &**p).enumerate().map(matches));
        match statement.exempt_action {
            Some(exempt) => Formula::all([listed, matches((patterns.len(), exempt)).negated()]),
            None if statement.actions.negated => listed.negated(),
            None => listed,
        }
    }

    fn covers_resource(
        &self,
        context: &StatementContext<'_>,
        statement: &CompiledStatement,
        source: &Statement,
        rules: Rules,
    ) -> Formula {
        let Some(element) = &statement.resources else { return Formula::True };
        let texts = source.resources.listed();
        let mut resolved = Vec::new();
        let mut listed = Vec::new();
        let is_wide = |step: &Step| matches!(step, Step::Char(c) if c.len_utf16() > 1);
        for (index, (template, text)) in statement.patterns(rules).iter().zip(texts).enumerate() {
            let variables = context.has_variables && text.contains("${");
            let pattern = text.clone();
            let is = |predicate| Formula::Is(context.literal(index, predicate));
            // Where the rules agree, both must yield the same literal.
            let rules_differ = text.contains('?') || element.patterns.get(index) != Some(template);
            let matches = || {
                let rules = if rules_differ { rules } else { Rules::Aws };
                is(Predicate::Resource { pattern: pattern.clone(), variables, rules })
            };
            // A glob's `?` is one character, but AWS's is one UTF-16 code unit.
            let is_inexact = rules == Rules::Aws
                && text.contains('?')
                && self.resource.steps().iter().any(is_wide);
            listed.push(if is_inexact {
                matches()
            } else {
                self.covers_pattern(template).map_or_else(matches, Formula::from)
            });
            resolved.push(match self.known.resolves(template) {
                Some(resolves) => resolves.into(),
                None => is(Predicate::Resolves { pattern, variables }),
            });
        }

        // In `NotResource`, a variable without a value prevents an allow.
        let listed = Formula::any(listed);
        match (element.negated, context.is_allow) {
            (false, _) => listed,
            (true, false) => listed.negated(),
            (true, true) => Formula::all(resolved.into_iter().chain([listed.negated()])),
        }
    }

    /// Returns whether `template` matches the resources, or `None` if it matches only some.
    fn covers_pattern(&self, template: &Template) -> Option<bool> {
        match self.known.resolve_pattern(template) {
            PatternMatch::Exact(glob) if glob.covers(self.resource) => Some(true),
            PatternMatch::Exact(glob) | PatternMatch::UpperBound(glob)
                if glob.intersects(self.resource) =>
            {
                None
            }
            _ => Some(false),
        }
    }

    fn conditions(
        &self,
        context: &StatementContext<'_>,
        statement: &CompiledStatement,
        source: &Statement,
    ) -> Formula {
        let conditions = statement.conditions.iter().zip(&source.conditions).enumerate();
        Formula::all(conditions.map(|(index, (condition, entry))| {
            let needed = if context.is_allow { Truth::True } else { Truth::Unknown };
            if let Some(truth) = self.known.evaluate(condition) {
                return (truth >= needed).into();
            }
            let mut literal = context.literal(
                index,
                Predicate::Condition {
                    entry: entry.clone(),
                    variables: context.has_variables
                        && entry.values.iter().any(|v| v.contains("${")),
                },
            );
            // A condition that is never unknown must yield the same literal in an allow and a deny.
            literal.min_truth = if condition.can_be_unknown() { needed } else { Truth::True };
            Formula::Is(literal)
        }))
    }
}

/// The statement being evaluated.
struct StatementContext<'a> {
    statement: &'a StatementRef,
    is_allow: bool,
    /// True if the policy version supports variables.
    has_variables: bool,
}

impl StatementContext<'_> {
    fn literal(&self, index: usize, predicate: Predicate) -> Literal {
        Literal { predicate, statement: self.statement.clone(), index, min_truth: Truth::True }
    }
}

#[cfg(test)]
mod tests;
