//! Describes policy conditions in plain words, as phrases that can follow "only".
//!
//! A phrase says so if a request without the key also passes. The exceptions are TLS and the time,
//! which AWS includes in every request (AWS, "Global condition context keys").

use std::collections::BTreeSet;

use tidegate_base::parse_date;
use tidegate_policy::{
    Operator,
    internals::{Comparison, Network, Order, Qualifier},
};
use tidegate_policy_analysis::reachability::Formula;

const OVER_TLS: &str = "over TLS";

/// Describes a formula. A test that has no plain wording keeps its operator and key.
pub(crate) fn describe(formula: &Formula) -> String {
    let (parts, separator) = match formula {
        Formula::All(parts) => (parts, " and "),
        Formula::Any(parts) => (parts, " or "),
        _ => return literal_phrase(formula).unwrap_or_else(|| format!("when {formula}")),
    };
    let texts = parts.iter().map(|part| match part {
        Formula::All(_) | Formula::Any(_) => format!("({})", describe(part)),
        _ => describe(part),
    });
    let mut seen = BTreeSet::new();
    texts.filter(|text| seen.insert(text.clone())).collect::<Vec<_>>().join(separator)
}

/// Returns `true` if using TLS is enough to satisfy the formula.
pub(crate) fn needs_only_tls(formula: &Formula) -> bool {
    match formula {
        Formula::All(parts) => parts.iter().all(needs_only_tls),
        Formula::Any(parts) => parts.iter().any(needs_only_tls),
        _ => literal_phrase(formula).is_some_and(|text| text == OVER_TLS),
    }
}

fn literal_phrase(formula: &Formula) -> Option<String> {
    let (Formula::Is(literal) | Formula::Not(literal)) = formula else { return None };
    literal.condition_key().filter(|key| !key.contains('`'))?;
    // A condition is displayed as its operator and key, followed by its values in backticks.
    let text = literal.to_string();
    let (condition, values) = text.strip_suffix('`')?.split_once(" `")?;
    phrase(condition, &values.split("`, `").collect::<Vec<_>>(), matches!(formula, Formula::Is(_)))
}

/// Describes the requests for which a condition evaluates to `outcome`. `condition` is an operator
/// and a key, such as `Bool aws:SecureTransport`. Returns `None` if no wording is exact.
pub(crate) fn phrase(condition: &str, values: &[&str], outcome: bool) -> Option<String> {
    let (operator, key) = condition.split_once(' ')?;
    let operator = Operator::parse(operator)?;
    let is_plain =
        |text: &&str| !(text.is_empty() || text.contains("${") || text.contains(['"', '`']));
    if operator.qualifier != Qualifier::None
        || values.is_empty()
        || !values.iter().chain([&key]).all(is_plain)
    {
        return None;
    }
    let test = Test {
        comparison: operator.comparison,
        values,
        must_match: operator.negated != outcome,
        passes_if_absent: (operator.if_exists || operator.negated) == outcome,
    };
    let (name, tag) = key.split_once('/').map_or((key, None), |(name, tag)| (name, Some(tag)));
    match (name.to_ascii_lowercase().as_str(), tag) {
        ("aws:securetransport", None) => {
            Some(if test.flag(Comparison::Bool)? { OVER_TLS } else { "without TLS" }.to_owned())
        }
        ("aws:multifactorauthpresent", None) => test.mfa().map(str::to_owned),
        ("aws:multifactorauthage", None) => test.mfa_age(),
        ("aws:sourceip", None) => test.source_ip(),
        ("aws:currenttime", None) => test.time(),
        ("aws:requestedregion", None) => test.text("the region"),
        ("aws:principalorgid", None) => test.text("the caller’s organization"),
        ("aws:resourceorgid", None) => test.text("the resource’s organization"),
        ("aws:principaltag", Some(tag)) => test.text(&format!("the caller’s tag \"{tag}\"")),
        ("aws:resourcetag", Some(tag)) => test.text(&format!("the resource’s tag \"{tag}\"")),
        ("aws:requesttag", Some(tag)) => test.text(&format!("the request’s tag \"{tag}\"")),
        _ => None,
    }
}

/// A condition on a single-valued key, with all negations resolved.
struct Test<'a> {
    comparison: Comparison,
    values: &'a [&'a str],
    /// True if the request's value must match one of `values`, and false if it must match none.
    must_match: bool,
    passes_if_absent: bool,
}

impl Test<'_> {
    /// Returns the required value of a `Bool` or `Null` comparison.
    fn flag(&self, comparison: Comparison) -> Option<bool> {
        let [value] = self.values else { return None };
        let value: bool = value.to_ascii_lowercase().parse().ok()?;
        (self.comparison == comparison).then_some(value == self.must_match)
    }

    /// Selects the word for an inequality from those for `<`, `<=`, `>` and `>=`.
    fn inequality(&self, order: Order, words: [&'static str; 4]) -> Option<&'static str> {
        let [less, at_most, greater, at_least] = words;
        match (order, self.must_match) {
            (Order::Equals, _) => None,
            (Order::LessThan, true) | (Order::GreaterThanEquals, false) => Some(less),
            (Order::LessThanEquals, true) | (Order::GreaterThan, false) => Some(at_most),
            (Order::GreaterThan, true) | (Order::LessThanEquals, false) => Some(greater),
            (Order::GreaterThanEquals, true) | (Order::LessThan, false) => Some(at_least),
        }
    }

    fn or_absent(&self, text: String, absent: &str) -> String {
        if self.passes_if_absent { format!("{text} (or {absent})") } else { text }
    }

    fn mfa(&self) -> Option<&'static str> {
        match (self.flag(Comparison::Bool)?, self.passes_if_absent) {
            (true, false) => Some("with MFA"),
            (true, true) => Some("with MFA (or with no MFA status, as with long-term access keys)"),
            (false, true) => Some("without MFA"),
            (false, false) => None,
        }
    }

    fn mfa_age(&self) -> Option<String> {
        let (Comparison::Numeric(order), [value]) = (self.comparison, self.values) else {
            return None;
        };
        let seconds: u32 = value.parse().ok()?;
        let bound = self.inequality(order, ["less than", "at most", "more than", "at least"])?;
        Some(self.or_absent(format!("with MFA {bound} {seconds} seconds ago"), "without MFA"))
    }

    fn source_ip(&self) -> Option<String> {
        let is_valid = self.values.iter().all(|value| Network::parse(value).is_some());
        let place = if self.must_match { "in" } else { "outside" };
        let text = format!("from an IP address {place} {}", self.values.join(", "));
        (self.comparison == Comparison::IpAddress && is_valid)
            .then(|| self.or_absent(text, "with no source IP address"))
    }

    fn time(&self) -> Option<String> {
        let (Comparison::Date(order), [value]) = (self.comparison, self.values) else {
            return None;
        };
        // "After" a bare date would suggest the end of that day, but the condition means its start.
        parse_date(value).filter(|_| value.contains('T'))?;
        let bound = self.inequality(order, ["before", "at or before", "after", "at or after"])?;
        Some(format!("{bound} {value}"))
    }

    fn text(&self, subject: &str) -> Option<String> {
        if let Some(is_absent) = self.flag(Comparison::Null) {
            return Some(format!(
                "when {subject} is {}",
                if is_absent { "not set" } else { "set" }
            ));
        }
        let verb = match (self.comparison, self.must_match, self.passes_if_absent) {
            (Comparison::StringEquals, true, _) => "is",
            (Comparison::StringEquals, false, true) => "is not",
            (Comparison::StringEquals, false, false) => "is set but is not",
            (Comparison::StringLike, true, _) => "matches",
            (Comparison::StringLike, false, true) => "does not match",
            (Comparison::StringLike, false, false) => "is set but does not match",
            _ => return None,
        };
        let any = if self.values.len() > 1 { "any of " } else { "" };
        let text = format!("when {subject} {verb} {any}\"{}\"", self.values.join("\", \""));
        Some(self.or_absent(text, "is not set"))
    }
}

#[cfg(test)]
mod tests;
