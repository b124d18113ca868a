//! States the condition of a loss in words, with at most one negation for each test.

use tidegate_policy::{
    ConditionEntry,
    internals::{Comparison, Order, Qualifier},
};

use crate::reachability::{
    compare::Difference,
    formula::{Formula, Literal, Predicate},
    symbolic::Verdict,
};

/// Describes which of the previously allowed requests are now denied. Omits the requirements that
/// both versions have.
pub(super) fn loss_condition(difference: &Difference) -> String {
    let before = requirements(&difference.before);
    let after = requirements(&difference.after);
    let only_in = |own: &[Formula], other: &[Formula]| {
        Formula::all(own.iter().filter(|part| !other.contains(part)).cloned())
    };
    match Formula::all([only_in(before, after), only_in(after, before).negated()]) {
        // The verdicts are for the caller's own resources, and for one representative caller.
        Formula::True | Formula::False => match difference.witness.owner {
            Some(_) => "depending on the account that owns the resource".to_owned(),
            None => "for some requests".to_owned(),
        },
        formula => format!("when {}", describe(&formula)),
    }
}

/// Returns the formulas that must all be true for `verdict` to allow a request.
fn requirements(verdict: &Verdict) -> &[Formula] {
    match verdict {
        Verdict::Always => &[],
        Verdict::Never => [Formula::False].as_slice(),
        Verdict::When(formula) => formula.conjuncts(),
    }
}

/// Shortens "is a or b, and is not a" to "is b", which is the result of editing a list of values.
fn describe_edited_list(formula: &Formula) -> Option<String> {
    let [first, second] = formula.conjuncts() else { return None };
    let first = first.equality()?;
    let second = second.equality()?;
    let (listed, excluded) = match (first.must_match, second.must_match) {
        (true, false) => (first.entry, second.entry),
        (false, true) => (second.entry, first.entry),
        _ => return None,
    };

    let mut values = listed.values.clone();
    values.retain(|value| !excluded.values.contains(value));
    if values.is_empty() || !listed.key.eq_ignore_ascii_case(&excluded.key) {
        return None;
    }
    Some(format!("{} is {}", listed.key, values.join(" or ")))
}

fn describe(formula: &Formula) -> String {
    if let Some(text) = describe_edited_list(formula) {
        return text;
    }
    let (parts, separator) = match formula {
        Formula::True | Formula::False => return formula.to_string(),
        Formula::Is(literal) => return describe_literal(literal, true),
        Formula::Not(literal) => return describe_literal(literal, false),
        Formula::All(parts) => (parts, ", and "),
        Formula::Any(parts) => (parts, ", or "),
    };
    let texts = parts.iter().map(|part| match part {
        Formula::All(_) | Formula::Any(_) => format!("({})", describe(part)),
        _ => describe(part),
    });
    let mut texts: Vec<String> = texts.collect();
    texts.dedup();
    texts.join(separator)
}

fn is(holds: bool) -> &'static str {
    if holds { "is" } else { "is not" }
}

fn describe_literal(literal: &Literal, holds: bool) -> String {
    match literal.predicate() {
        Predicate::Action(pattern) => format!("the action {} {pattern}", is(holds)),
        Predicate::Resource { pattern, .. } => format!("the resource {} {pattern}", is(holds)),
        Predicate::Resolves { pattern, .. } if holds => {
            format!("each variable in {pattern} is set")
        }
        Predicate::Resolves { pattern, .. } => format!("a variable in {pattern} is not set"),
        Predicate::Condition { entry, .. } => describe_condition(entry, holds),
    }
}

/// Describes the requests for which `entry` has the result `holds`.
fn describe_condition(entry: &ConditionEntry, holds: bool) -> String {
    let ConditionEntry { operator, key, values } = entry;
    let values = values.join(" or ");

    let is_false = values.eq_ignore_ascii_case("false");
    let relation = match operator.comparison {
        Comparison::Null => return format!("{key} {} set", is(holds == is_false)),
        Comparison::Bool if is_false && !holds => {
            return format!("{key} is true{}", if operator.if_exists { "" } else { " or missing" });
        }
        Comparison::StringLike | Comparison::ArnLike if values.contains(['*', '?']) => "like ",
        Comparison::IpAddress => "in ",
        Comparison::Numeric(Order::LessThan) => "less than ",
        Comparison::Numeric(Order::LessThanEquals) => "at most ",
        Comparison::Numeric(Order::GreaterThan) => "greater than ",
        Comparison::Numeric(Order::GreaterThanEquals) => "at least ",
        Comparison::Date(Order::LessThan) => "before ",
        Comparison::Date(Order::LessThanEquals) => "at or before ",
        Comparison::Date(Order::GreaterThan) => "after ",
        Comparison::Date(Order::GreaterThanEquals) => "at or after ",
        _ => "",
    };

    // Negating a set operator swaps "every value" and "a value".
    let matches = holds != operator.negated;
    let is_universal = (operator.qualifier == Qualifier::ForAllValues) == holds;
    let (subject, verb, includes_missing) = if operator.qualifier == Qualifier::None {
        ("", is(matches), !matches)
    } else if is_universal {
        (if matches { "every value of " } else { "no value of " }, "is", true)
    } else {
        ("a value of ", is(matches), false)
    };

    // `IfExists` needs a mention only if the phrase says the opposite of a missing key.
    let presence = match (operator.if_exists, holds, includes_missing) {
        (true, true, false) => " or missing",
        (true, false, true) => " but the key is set",
        _ => "",
    };
    format!("{subject}{key} {verb} {relation}{values}{presence}")
}
