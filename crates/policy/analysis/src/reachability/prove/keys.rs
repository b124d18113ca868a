//! Decides whether some value of a condition key meets a list of conditions.
//!
//! The conditions divide values into classes, and the evaluator is run on one value of each. That
//! is exact for conditions of one type whose variables have values. Other conditions are left out,
//! which can only make a list easier to meet.
//!
//! A test is *closed* if each of its policy variables has a fixed value.

use std::collections::BTreeSet;

use tidegate_policy::{
    Action, ConditionEntry, Context, Principal, Request, TagKeyCase, Value, global_keys,
    internals::{Comparison, Condition, Truth, simulated_context},
};

use super::{
    Budget, Exhausted,
    patterns::{Pattern, Valuation, key_name},
};
use crate::reachability::values;

mod domain;
mod solver;

pub(super) use domain::{Arity, Domain, arity, fixed_text, is_known, value_in};
pub(super) use solver::{Solution, solve};

/// Returns `true` for the keys whose values are tag keys. They are compared without regard to case
/// in requests that tag IAM resources.
pub(super) fn lists_tag_keys(name: &str) -> bool {
    global_keys::is(name, global_keys::TAG_KEYS)
        || name.eq_ignore_ascii_case("sts:TransitiveTagKeys")
}

/// A test of one key.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every test is a condition")]
pub(super) enum KeyTest {
    /// The key has a single value, as a policy variable requires.
    HasValue,
    /// The key refers to at least one tag.
    HasTag,
    /// The key refers to several tags that have different values.
    IsAmbiguous,
    Condition(ConditionTest),
}

/// A test that a condition is at least `min_truth`.
#[derive(Debug)]
pub(super) struct ConditionTest {
    entry: ConditionEntry,
    condition: Condition,
    name: String,
    has_variables: bool,
    min_truth: Truth,
    /// The values of a string or ARN operator.
    pub(super) patterns: Vec<Pattern>,
    /// The keys of the variables in the values, under both sets of rules.
    pub(super) variables: BTreeSet<String>,
}

impl ConditionTest {
    pub(super) fn new(
        entry: ConditionEntry,
        condition: Condition,
        has_variables: bool,
        min_truth: Truth,
    ) -> Self {
        let wildcards =
            matches!(entry.operator.comparison, Comparison::StringLike | Comparison::ArnLike);
        let convert = |template| Pattern::new(template, wildcards, false);
        let patterns: Vec<Pattern> = condition.templates().iter().filter_map(convert).collect();
        let strict: Vec<Pattern> =
            condition.strict_templates().iter().filter_map(convert).collect();
        let variables = patterns.iter().chain(&strict).flat_map(Pattern::variables);
        let variables = variables.map(|(name, _)| name.to_owned()).collect();
        let name = key_name(&condition.key);
        Self { entry, condition, name, has_variables, min_truth, patterns, variables }
    }

    /// Returns `true` if all variables are fixed.
    pub(super) fn is_closed(&self, fixed: &Valuation) -> bool {
        self.variables.iter().all(|name| fixed.contains_key(name))
    }

    /// Evaluates the test, which must be closed.
    pub(super) fn holds(
        &self,
        value: Option<&Value>,
        fixed: &Valuation,
        case: Option<TagKeyCase>,
    ) -> bool {
        self.truth(value, fixed, case) >= self.min_truth
    }

    fn truth(&self, value: Option<&Value>, fixed: &Valuation, case: Option<TagKeyCase>) -> Truth {
        let mut context = Context::default();
        let variables = self.variables.iter().filter_map(|name| fixed.get_key_value(name));
        let variables = variables.map(|(name, value)| (name, value.as_ref()));
        for (name, value) in variables.chain([(&self.name, value)]) {
            match value {
                Some(Value::Many(tags)) if Context::is_tag_key(name) => {
                    for tag in tags {
                        context.add(name, tag.as_str());
                    }
                }
                Some(value) => context.insert(name, value.clone()),
                None => {}
            }
        }
        if let Some(case) = case {
            context.mark_iam_tag_keys(case);
        }

        // In a simulation, a principal without a name has no keys of its own.
        let principal = Principal::federated("");
        let action = Action::placeholder();
        self.condition.evaluate(&Request::new(
            &principal,
            &action,
            "*",
            &simulated_context(context),
        ))
    }

    /// Returns `true` if the values that [`solve`] tries produce every outcome of this test.
    fn is_exact(&self, fixed: &Valuation) -> bool {
        let comparison = self.entry.operator.comparison;
        let folds_case =
            comparison == Comparison::StringEqualsIgnoreCase || lists_tag_keys(&self.name);
        let is_supported = |pattern: Pattern| {
            pattern.glob().is_some() && (!folds_case || pattern.example().is_ascii())
        };
        self.is_closed(fixed)
            && !self.condition.depends_on_rules()
            && !(self.has_variables && lists_tag_keys(&self.name))
            && values::covers_all_outcomes(comparison, &self.entry.values)
            && self.patterns.iter().filter_map(|p| p.substitute(fixed)).all(is_supported)
    }

    /// Returns `true` if `other` holds whenever this does, because it is the same string or ARN
    /// comparison with a more permissive list of values.
    fn implies(&self, other: &Self, budget: &Budget<'_>) -> Result<bool, Exhausted> {
        let own = self.entry.operator;
        let theirs = other.entry.operator;
        let (narrow, wide) = if own.negated { (other, self) } else { (self, other) };
        if own.qualifier != theirs.qualifier
            || own.negated != theirs.negated
            || (own.if_exists && !theirs.if_exists)
            || self.min_truth < other.min_truth
            || family(own.comparison) != Some(Comparison::StringLike)
        {
            return Ok(false);
        }

        budget.spend(narrow.entry.values.len().saturating_mul(wide.entry.values.len()))?;
        let is_listed = |value: &str| {
            wide.entry.values.iter().any(|listed| &**listed == value)
                && (self.has_variables == other.has_variables || !value.contains("${"))
        };
        if own.comparison == theirs.comparison && narrow.entry.values.iter().all(|v| is_listed(v)) {
            return Ok(true);
        }

        let is_plain = |test: &Self| {
            let comparison = test.entry.operator.comparison;
            matches!(comparison, Comparison::StringEquals | Comparison::StringLike)
                && !test.condition.depends_on_rules()
                && !lists_tag_keys(&test.name)
        };
        if !is_plain(self) || !is_plain(other) {
            return Ok(false);
        }
        'patterns: for pattern in &narrow.patterns {
            for covering in &wide.patterns {
                if covering.covers(pattern, budget)? {
                    continue 'patterns;
                }
            }
            return Ok(false);
        }
        Ok(true)
    }
}

/// Returns one comparison for all those that parse values alike, or `None` for `Null`.
fn family(comparison: Comparison) -> Option<Comparison> {
    use tidegate_policy::internals::Order::Equals;
    match comparison {
        Comparison::Null => None,
        Comparison::Numeric(_) => Some(Comparison::Numeric(Equals)),
        Comparison::Date(_) => Some(Comparison::Date(Equals)),
        Comparison::Bool | Comparison::BinaryEquals | Comparison::IpAddress => Some(comparison),
        Comparison::StringEquals
        | Comparison::StringEqualsIgnoreCase
        | Comparison::StringLike
        | Comparison::ArnLike => Some(Comparison::StringLike),
    }
}

/// A test and the result that it must have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Constraint<'a> {
    pub(super) test: &'a KeyTest,
    pub(super) holds: bool,
}

impl<'a> Constraint<'a> {
    pub(super) fn condition(self) -> Option<&'a ConditionTest> {
        match self.test {
            KeyTest::HasValue | KeyTest::HasTag | KeyTest::IsAmbiguous => None,
            KeyTest::Condition(test) => Some(test),
        }
    }

    fn family(self) -> Option<Comparison> {
        family(self.condition()?.entry.operator.comparison)
    }

    /// Returns `true` unless the test is closed and has the wrong result for `value`.
    pub(super) fn admits(
        self,
        value: Option<&Value>,
        fixed: &Valuation,
        case: Option<TagKeyCase>,
    ) -> bool {
        match self.test {
            KeyTest::HasValue => self.holds == matches!(value, Some(Value::One(_))),
            KeyTest::HasTag => self.holds == value.is_some(),
            KeyTest::IsAmbiguous => self.holds == matches!(value, Some(Value::Many(_))),
            KeyTest::Condition(test) => {
                !test.is_closed(fixed) || self.holds == test.holds(value, fixed, case)
            }
        }
    }
}

/// Returns `false` only if no value in `domain` meets all `constraints`.
pub(super) fn is_possible(
    constraints: &[Constraint<'_>],
    domain: &Domain,
    known: &Valuation,
    budget: &Budget<'_>,
) -> Result<bool, Exhausted> {
    let tests = |holds| constraints.iter().filter(move |constraint| constraint.holds == holds);
    budget.spend(constraints.len().saturating_mul(constraints.len()))?;
    for met in tests(true).filter_map(|constraint| constraint.condition()) {
        for unmet in tests(false).filter_map(|constraint| constraint.condition()) {
            if met.implies(unmet, budget)? {
                return Ok(false);
            }
        }
    }

    if let Some(value) = known.get(&domain.name) {
        return Ok(constraints
            .iter()
            .all(|constraint| constraint.admits(value.as_ref(), known, None)));
    }

    // Each family of operators is solved on its own, which can only admit more values.
    let is_exact = |constraint: &Constraint<'_>| {
        constraint.condition().is_none_or(|test| test.is_exact(known))
    };
    let exact: Vec<Constraint<'_>> = constraints.iter().copied().filter(is_exact).collect();
    let families =
        exact.iter().filter_map(|constraint| constraint.family()).chain([Comparison::StringLike]);
    for family in families.collect::<BTreeSet<_>>() {
        let is_relevant =
            |constraint: &Constraint<'_>| constraint.family().is_none_or(|own| own == family);
        let constraints: Vec<Constraint<'_>> = exact.iter().copied().filter(is_relevant).collect();
        let mut domain = domain.clone();
        if family != Comparison::StringLike {
            domain.shapes.clear();
            domain.forbidden.clear();
        }
        if matches!(solve(&constraints, &domain, known, budget)?, Solution::Impossible) {
            return Ok(false);
        }
    }
    Ok(true)
}
