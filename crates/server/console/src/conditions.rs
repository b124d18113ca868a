//! Describes policy conditions in plain words, as phrases that can follow "only".
//!
//! A phrase says so if a request without the key also passes. The exceptions are TLS and the time,
//! which AWS includes in every request (AWS, "Global condition context keys").
//!
//! Keys and values come from tenants. They are quoted and escaped unless they are harmless, so that
//! they cannot pass for another condition.

use std::collections::BTreeSet;

use tidegate_base::parse_date;
use tidegate_policy::{
    ConditionEntry, Operator, global_keys,
    internals::{Comparison, Network, Order, Qualifier},
};
use tidegate_policy_analysis::{
    escalation::{Condition, ContextValue},
    reachability::{Formula, Predicate},
};

pub(crate) const TLS_KEY: &str = global_keys::SECURE_TRANSPORT;

/// Describes a formula. A test that has no plain wording keeps its operator and key.
pub(crate) fn describe(formula: &Formula) -> String {
    let (parts, separator) = match formula {
        Formula::All(parts) => (parts, " and "),
        Formula::Any(parts) => (parts, " or "),
        // An SCP or RCP must reveal no more than these words.
        _ if is_tls_rule(formula) => return "over TLS".to_owned(),
        Formula::Is(literal) => return describe_predicate(literal.predicate(), true),
        Formula::Not(literal) => return describe_predicate(literal.predicate(), false),
        Formula::True | Formula::False => return formula.to_string(),
    };
    let texts = parts.iter().map(|part| match part {
        Formula::All(_) | Formula::Any(_) => format!("({})", describe(part)),
        _ => describe(part),
    });
    let mut seen = BTreeSet::new();
    texts.filter(|text| seen.insert(text.clone())).collect::<Vec<_>>().join(separator)
}

/// Describes the requests for which `predicate` evaluates to `outcome`.
fn describe_predicate(predicate: &Predicate, outcome: bool) -> String {
    let (when, verb) = if outcome { ("when", "match") } else { ("when not", "do not match") };
    match predicate {
        Predicate::Action(pattern) => format!("{when} action {pattern:?}"),
        Predicate::Resource { pattern, .. } => format!("for resources that {verb} {pattern:?}"),
        Predicate::Resolves { pattern, .. } => {
            format!("{when} the variables in {pattern:?} are set")
        }
        Predicate::Condition { entry, .. } => describe_entry(entry, outcome),
    }
}

/// Describes the requests for which a condition evaluates to `outcome`.
pub(crate) fn describe_entry(entry: &ConditionEntry, outcome: bool) -> String {
    let ConditionEntry { operator, key, values } = entry;
    let values: Vec<&str> = values.iter().map(|value| &**value).collect();
    phrase(*operator, key, &values, outcome).unwrap_or_else(|| {
        let when = if outcome { "when" } else { "when not" };
        let values: Vec<_> = values.iter().map(|value| format!("{value:?}")).collect();
        format!("{when} {operator} {} {}", quote_key(key), values.join(", "))
    })
}

/// Returns `true` if `text` needs no escaping between quotes.
fn is_quotable(text: &str) -> bool {
    format!("{text:?}") == format!("\"{text}\"")
}

fn quote_key(key: &str) -> String {
    if is_quotable(key) && !key.contains(' ') { key.to_owned() } else { format!("{key:?}") }
}

/// Returns `true` if the formula is a single condition that requires TLS.
pub(crate) fn is_tls_rule(formula: &Formula) -> bool {
    let (Formula::Is(literal) | Formula::Not(literal)) = formula else { return false };
    let Predicate::Condition { entry, .. } = literal.predicate() else { return false };
    let expected = if matches!(formula, Formula::Is(_)) { "true" } else { "false" };
    entry.key.eq_ignore_ascii_case(TLS_KEY)
        && entry.operator.comparison == Comparison::Bool
        && entry.operator.qualifier == Qualifier::None
        && matches!(entry.values.as_slice(), [value] if value.eq_ignore_ascii_case(expected))
}

/// Returns `true` if using TLS is enough to satisfy the formula.
pub(crate) fn needs_only_tls(formula: &Formula) -> bool {
    match formula {
        Formula::All(parts) => parts.iter().all(needs_only_tls),
        Formula::Any(parts) => parts.iter().any(needs_only_tls),
        _ => is_tls_rule(formula),
    }
}

/// Describes a condition of a step in a role chain, as a phrase that can follow "needs". The search
/// finds one value that works, and not the whole range.
pub(crate) fn requirement(condition: &Condition) -> String {
    let Some(ContextValue { key, value }) = &condition.context else {
        return condition.text.clone();
    };
    let name = subject(key).unwrap_or_else(|| quote_key(key));
    match (global_keys::canonical_name(key), value) {
        (Some(global_keys::SOURCE_IP), Some(value)) => {
            format!("an allowed IP address, such as {value:?}")
        }
        (Some(global_keys::SOURCE_IP), None) => "a request with no source IP address".to_owned(),
        (Some(global_keys::CURRENT_TIME), Some(value)) => {
            format!("an allowed time, such as {value:?}")
        }
        (_, Some(value)) => format!("{name} to have a value such as {value:?}"),
        (_, None) => format!("{name} not to be set"),
    }
}

/// Returns the plain name of a key whose values are text.
fn subject(key: &str) -> Option<String> {
    let tag_owners = [
        (global_keys::PRINCIPAL_TAG, "caller"),
        (global_keys::RESOURCE_TAG, "resource"),
        (global_keys::REQUEST_TAG, "request"),
    ];
    for (prefix, owner) in tag_owners {
        if let Some(tag) = global_keys::tag_name(key, prefix) {
            return Some(format!("the {owner}’s tag {tag:?}"));
        }
    }
    let name = match global_keys::canonical_name(key)? {
        global_keys::REQUESTED_REGION => "the region",
        global_keys::PRINCIPAL_ORG_ID => "the caller’s organization",
        global_keys::RESOURCE_ORG_ID => "the resource’s organization",
        _ => return None,
    };
    Some(name.to_owned())
}

/// Describes the requests for which a condition evaluates to `outcome`. Returns `None` if no
/// wording is exact.
pub(crate) fn phrase(
    operator: Operator,
    key: &str,
    values: &[&str],
    outcome: bool,
) -> Option<String> {
    let is_plain = |text: &&str| !text.is_empty() && !text.contains("${") && is_quotable(text);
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
    match global_keys::canonical_name(key) {
        Some(global_keys::SECURE_TRANSPORT) => {
            Some(if test.flag(Comparison::Bool)? { "over TLS" } else { "without TLS" }.to_owned())
        }
        Some(global_keys::MULTI_FACTOR_AUTH_PRESENT) => test.mfa().map(str::to_owned),
        Some(global_keys::MULTI_FACTOR_AUTH_AGE) => test.mfa_age(),
        Some(global_keys::SOURCE_IP) => test.source_ip(),
        Some(global_keys::CURRENT_TIME) => test.time(),
        _ => test.text(&subject(key)?),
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
