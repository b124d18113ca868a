//! Compares each statement with a request to find matches and near misses.

use core::cell::LazyCell;
use std::sync::Arc;

use crate::{
    ActionBlock, CompiledPolicy, ConditionEntry, Operator, PrincipalBlock, PrincipalKind, Request,
    ResourceBlock, Statement, StatementRef, Version,
    document::StatementEffect,
    key::Key,
    rules::Rules,
    statement::CompiledStatement,
    template::{Template, required_variables},
    type_results::EvalContext,
};

use super::{Hint, SourceRange, location::ReparsedPolicy};

/// The element of a statement that did not match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FailedElement {
    /// `Action` or `NotAction`.
    Action,
    /// `Principal` or `NotPrincipal`.
    Principal,
    /// `Resource` or `NotResource`.
    Resource,
    /// `Condition`.
    Condition,
}

/// The operator and key of a condition. Displays as `StringEquals aws:RequestedRegion`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionName {
    /// The operator with its qualifier and suffix.
    pub operator: Operator,
    /// The condition key as written.
    pub key: String,
}

/// A comparison between a statement element and the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElementComparison {
    pub element: FailedElement,
    /// Whether the element is `NotAction`, `NotResource` or `NotPrincipal`.
    pub negated: bool,
    /// For a condition, its operator and key.
    pub condition: Option<ConditionName>,
    /// For a condition, its zero-based index in the statement.
    pub condition_index: usize,
    /// The policy's values as written.
    pub expected: Vec<String>,
    /// The policy's values with variables substituted, if there are any. Unresolved variables are
    /// left as is.
    pub resolved: Option<Vec<String>>,
    /// The request's values. Empty if the key is absent.
    pub actual: Vec<String>,
    /// Condition keys, referenced directly or through a variable, that the request lacks.
    pub missing_keys: Vec<String>,
    /// The likely mistake, if a value almost matches.
    pub hint: Option<Hint>,
    /// The element's location in the policy text.
    pub location: SourceRange,
}

/// A statement that almost matched, with the reasons why it did not.
#[derive(Clone, Debug)]
pub struct NearMiss {
    pub statement: StatementRef,
    pub effect: StatementEffect,
    /// The failed elements, in the order action, principal, resource, conditions.
    pub failures: Vec<ElementComparison>,
}

/// A statement that matched the request.
#[derive(Clone, Debug)]
pub struct StatementMatch {
    pub statement: StatementRef,
    pub effect: StatementEffect,
    /// The statement's conditions, all of which passed.
    pub conditions: Vec<ElementComparison>,
}

/// The matches and near misses in a group of policies.
#[derive(Debug, Default)]
pub(super) struct StatementAnalysis {
    /// Denies first.
    pub(super) matched: Vec<StatementMatch>,
    /// Closest first.
    pub(super) near_misses: Vec<NearMiss>,
}

/// Compares the request with every statement that covers its action, and with allow statements for
/// the same service that fail only on the action.
pub(super) fn analyze_statements(
    policies: &[Arc<CompiledPolicy>],
    eval: EvalContext<'_>,
) -> StatementAnalysis {
    let mut analysis = StatementAnalysis::default();
    for policy in policies {
        // Parse lazily: most policies have no relevant statement.
        let parsed = LazyCell::new(|| ReparsedPolicy::new(policy));
        for (index, statement) in policy.statements().iter().enumerate() {
            let covers_action = statement.covers_action(eval.request);
            if !covers_action && !allows_same_service(statement, eval.request) {
                continue;
            }
            // Finding an element's line and column reads the policy's text.
            let elements = statement.conditions.len() + 3;
            if !eval.request.budget.spend(elements * policy.text().len() / 2) {
                return analysis;
            }
            let comparison = StatementComparer { policy, parsed: &parsed, index, statement, eval };
            let failures = comparison.failures();
            let (effect, found) = (statement.effect, comparison.reference());
            if failures.is_empty() {
                let conditions = comparison.conditions(|_| true);
                analysis.matched.push(StatementMatch { statement: found, effect, conditions });
            } else if covers_action || failures.len() == 1 {
                analysis.near_misses.push(NearMiss { statement: found, effect, failures });
            }
        }
    }
    analysis.matched.sort_by_key(|matched| matched.effect == StatementEffect::Allow);
    analysis.near_misses.sort_by_key(NearMiss::distance);
    analysis
}

impl NearMiss {
    /// Returns a sort key for closeness: likely typos first, then failed conditions, then resource
    /// or principal mismatches, then action mismatches. Ties are broken by the number of failures.
    fn distance(&self) -> (usize, usize) {
        let rank = |failed: &ElementComparison| match (failed.element, &failed.hint) {
            (_, Some(_)) => 0,
            (FailedElement::Condition, None) => 1,
            (FailedElement::Resource | FailedElement::Principal, None) => 2,
            (FailedElement::Action, None) => 3,
        };
        (self.failures.iter().map(rank).max().unwrap_or_default(), self.failures.len())
    }
}

/// Returns `true` if the statement applies to the request.
pub(super) fn applies(
    statement: &CompiledStatement,
    EvalContext { request, has_boundary: bounded }: EvalContext<'_>,
) -> bool {
    statement.covers_action(request)
        && statement.covers_resource(request)
        && statement.match_principal(request.principal, bounded).is_some()
        && statement.failing_condition(request).is_none()
}

/// Returns `true` if the statement allows other actions of the same service.
fn allows_same_service(statement: &CompiledStatement, request: &Request<'_>) -> bool {
    let service = request.action.service();
    let is_same_service = |pattern: &str| pattern.split(':').next() == Some(service);
    statement.effect == StatementEffect::Allow
        && statement.actions.patterns.iter().any(|pattern| is_same_service(pattern))
}

/// Compares one statement with one request.
struct StatementComparer<'a> {
    policy: &'a Arc<CompiledPolicy>,
    parsed: &'a ReparsedPolicy<'a>,
    index: usize,
    statement: &'a CompiledStatement,
    eval: EvalContext<'a>,
}

impl StatementComparer<'_> {
    fn reference(&self) -> StatementRef {
        StatementRef { policy: Arc::clone(self.policy), index: self.index }
    }

    fn failures(&self) -> Vec<ElementComparison> {
        let EvalContext { request, has_boundary: bounded } = self.eval;
        let statement = self.statement;
        let mut failures = Vec::new();
        if !statement.covers_action(request) {
            let actual = vec![request.action.to_string()];
            failures.push(self.compare_list(FailedElement::Action, actual));
        }
        if statement.match_principal(request.principal, bounded).is_none() {
            // A policy can name a session by its own ARN or by that of its role or user.
            let (own, entity) = (&request.principal.arn, &request.principal.entity_arn);
            let names = match request.principal.kind {
                PrincipalKind::Anonymous => ["anonymous".to_owned(), String::new()],
                _ => [own, entity].map(ToString::to_string),
            };
            let actual = names.iter().take(if own == entity { 1 } else { 2 }).cloned().collect();
            failures.push(self.compare_list(FailedElement::Principal, actual));
        }
        if !statement.covers_resource(request) && request.budget.retain(request.resource.len()) {
            let actual = vec![request.resource.to_owned()];
            failures.push(self.compare_list(FailedElement::Resource, actual));
        }
        failures.extend(self.conditions(|number| !statement.condition_passes(number, request)));
        failures
    }

    fn compare_list(&self, element: FailedElement, actual: Vec<String>) -> ElementComparison {
        let source = self.parsed.statement(self.index);
        let (negated, expected) = source.map_or_default(|s| element.listed_in(s));
        let request = self.eval.request;
        let is_resource = element == FailedElement::Resource;
        let resolved = if is_resource { self.resolved(&expected) } else { None };
        let delimiter =
            self.statement.delimiters.find(self.statement.patterns(Rules::Aws), request);
        let hint = match (element, negated, actual.as_slice()) {
            (FailedElement::Resource, ..) if let Some(delimiter) = delimiter => {
                Some(Hint::Delimiter { delimiter })
            }
            (FailedElement::Resource, false, [actual]) => {
                self.version_hint(&expected, actual).or_else(|| {
                    Hint::for_values(resolved.as_ref().unwrap_or(&expected), actual, request.budget)
                })
            }
            (FailedElement::Action, false, [actual]) => {
                Hint::for_action(&expected, request, actual)
            }
            _ => None,
        };
        let missing_keys =
            if is_resource { self.missing_variables(&expected, request) } else { Vec::new() };
        let location = self.parsed.element(self.index, element.name());
        ElementComparison {
            element,
            negated,
            condition: None,
            condition_index: 0,
            expected,
            resolved,
            actual,
            missing_keys,
            hint,
            location,
        }
    }

    /// Compares the conditions whose index passes `filter`.
    fn conditions(&self, filter: impl Fn(usize) -> bool) -> Vec<ElementComparison> {
        let source = self.parsed.statement(self.index);
        let entries = source.map_or_default(|s| s.conditions.as_slice());
        let numbered = entries.iter().enumerate().filter(|(number, _)| filter(*number));
        numbered.map(|(number, entry)| self.condition(number, entry)).collect()
    }

    fn condition(&self, number: usize, entry: &ConditionEntry) -> ElementComparison {
        let request = self.eval.request;
        let expected = texts(&entry.values);
        let key = Key::new(&entry.key);
        let values = key.values(request);
        let is_within_budget =
            |value: &&str| request.budget.retain(size_of::<String>() + value.len());
        let actual = values.iter().flat_map(|v| v.iter()).take_while(is_within_budget);
        let actual: Vec<String> = actual.map(str::to_owned).collect();
        let takes_variables = entry.operator.supports_variables();
        let resolved = if takes_variables { self.resolved(&expected) } else { None };
        let mut missing_keys: Vec<String> = Vec::new();
        if values.is_none() {
            missing_keys.push(entry.key.to_string());
        }
        if takes_variables {
            missing_keys.extend(self.missing_variables(&expected, request));
        }
        let compiled = self.statement.conditions.get(number);
        let delimiter = compiled.and_then(|c| c.delimiters.find(c.templates(), request));
        let hint = match actual.as_slice() {
            [_, ..] if let Some(delimiter) = delimiter => Some(Hint::Delimiter { delimiter }),
            [actual] if entry.operator.is_case_sensitive() => {
                let effective = resolved.as_ref().unwrap_or(&expected);
                let case = || {
                    Hint::for_values(effective, actual, request.budget)
                        .filter(|h| matches!(h, Hint::Case { .. }))
                };
                let wildcard =
                    Hint::for_operator(entry.operator, effective, actual, request.budget);
                self.version_hint(&expected, actual).or(wildcard).or_else(case)
            }
            _ => None,
        };
        ElementComparison {
            element: FailedElement::Condition,
            negated: false,
            condition: Some(ConditionName { operator: entry.operator, key: entry.key.to_string() }),
            condition_index: number,
            expected,
            resolved,
            actual,
            missing_keys,
            hint,
            location: self.parsed.condition(self.index, number),
        }
    }

    fn version_hint(&self, listed: &[String], actual: &str) -> Option<Hint> {
        let old = !self.supports_variables();
        old.then(|| Hint::for_version(listed, self.eval.request, actual)).flatten()
    }

    fn supports_variables(&self) -> bool {
        self.parsed.version() == Version::V2012
    }

    /// Substitutes policy variables in `listed`. Returns `None` if there are none.
    fn resolved(&self, listed: &[String]) -> Option<Vec<String>> {
        if !self.supports_variables() || !listed.iter().any(|text| text.contains("${")) {
            return None;
        }
        let filled = |text: &String| {
            Template::new(text, true).substitute(self.eval.request).unwrap_or_else(|| text.clone())
        };
        Some(listed.iter().map(filled).collect())
    }

    fn missing_variables(&self, listed: &[String], request: &Request<'_>) -> Vec<String> {
        if !self.supports_variables() {
            return Vec::new();
        }
        let names = listed.iter().flat_map(|text| required_variables(text));
        let missing = names.filter(|name| Key::new(name).values(request).is_none());
        missing.map(str::to_owned).collect()
    }
}

impl FailedElement {
    /// Returns the element's name in the policy language.
    pub fn name(self) -> &'static str {
        match self {
            Self::Action => "Action",
            Self::Principal => "Principal",
            Self::Resource => "Resource",
            Self::Condition => "Condition",
        }
    }

    /// Returns whether `statement` has the `Not` form of this element, and the listed values.
    fn listed_in(self, statement: &Statement) -> (bool, Vec<String>) {
        let Statement { actions, principals, resources, .. } = statement;
        match self {
            Self::Action => (matches!(actions, ActionBlock::NotAction(_)), texts(actions.listed())),
            Self::Principal => {
                let names = principals.listed().iter().map(|(_, name)| name.to_string());
                (matches!(principals, PrincipalBlock::NotPrincipal(_)), names.collect())
            }
            Self::Resource => {
                (matches!(resources, ResourceBlock::NotResource(_)), texts(resources.listed()))
            }
            Self::Condition => (false, Vec::new()),
        }
    }
}

fn texts(list: &[Box<str>]) -> Vec<String> {
    list.iter().map(ToString::to_string).collect()
}
