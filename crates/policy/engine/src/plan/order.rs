//! Translates numeric and date conditions on a tag into comparisons.

use super::{
    filter::{Attribute, Test},
    term::{Builder, Term},
};
use crate::{Exhausted, condition::ParsedValues, operator::Order, truth::Truth};

/// Tests of a value against one bound. All of them are false if the value does not parse.
pub(super) struct Bound {
    below: Test,
    at_most: Test,
    at_least: Test,
    above: Test,
}

impl Bound {
    pub(super) fn number(value: f64) -> Self {
        let text = value.to_string();
        Self {
            below: Test::NumberLessThan(text.clone()),
            at_most: Test::NumberLessThanEquals(text.clone()),
            at_least: Test::NumberGreaterThanEquals(text.clone()),
            above: Test::NumberGreaterThan(text),
        }
    }

    /// The evaluator truncates a date to milliseconds. With only `<` and `>=`, a database gets the
    /// same results without truncating.
    pub(super) fn date(millis: i64) -> Self {
        let next = millis.saturating_add(1);
        Self {
            below: Test::DateLessThan(millis),
            at_most: Test::DateLessThan(next),
            at_least: Test::DateGreaterThanEquals(millis),
            above: Test::DateGreaterThanEquals(next),
        }
    }

    /// Returns the tests that a value in this order passes, each paired with its opposite.
    fn tests(self, order: Order) -> Vec<(Test, Test)> {
        match order {
            Order::LessThan => vec![(self.below, self.at_least)],
            Order::LessThanEquals => vec![(self.at_most, self.above)],
            Order::GreaterThan => vec![(self.above, self.at_most)],
            Order::GreaterThanEquals => vec![(self.at_least, self.below)],
            Order::Equals => vec![(self.at_least, self.below), (self.at_most, self.above)],
        }
    }
}

/// Returns the condition under which comparing `tag` with the policy's values yields at least
/// `required`. This is the symbolic counterpart of `ParsedValues::compare`.
pub(super) fn matches<T: Copy>(
    builder: &Builder<'_>,
    tag: &Attribute,
    (order, list): (Order, &ParsedValues<T>),
    bound: fn(T) -> Bound,
    required: Truth,
) -> Result<Term, Exhausted> {
    if required == Truth::Unknown && list.has_invalid {
        return Ok(Term::Constant(true));
    }
    let mut matches = Vec::new();
    for value in &list.values {
        builder.spend(256)?;
        let tests = bound(*value).tests(order).into_iter().map(|(test, opposite)| match required {
            // A value that does not parse yields `Unknown`, and fails the opposite test too.
            Truth::Unknown => builder.compare(tag, opposite).map(|term| !term),
            _ => builder.compare(tag, test),
        });
        matches.push(Term::all(tests.collect::<Result<Vec<_>, _>>()?));
    }
    Ok(Term::any(matches))
}
