//! Lints for condition values that their operator cannot parse or interprets unexpectedly.

use core::net::IpAddr;
use std::collections::BTreeSet;

use super::{
    Diagnostics, Fix, LintCode,
    view::{SpannedCondition, SpannedStr, StatementView},
};
use tidegate_base::parse_date;
use tidegate_policy::{
    Version,
    catalog::ValueType,
    internals::{Comparison, Network, Template, is_base64, parse_bool},
};

pub(super) fn check(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    for condition in &view.conditions {
        for value in &condition.values {
            // The values of variables are unknown here.
            if !value.text.contains("${") {
                check_parses(condition, *value, diagnostics);
            }
            check_literal_wildcard(condition, *value, diagnostics);
        }
        check_booleans(condition, diagnostics);
        check_addresses(condition, diagnostics);
        check_unusual(condition, view, diagnostics);
    }
    for resource in &view.resources {
        // `strict` returns a template only if AWS reads the variables in a surprising way.
        if Template::strict(resource.text, view.version == Version::V2012).is_some() {
            diagnostics.add(LintCode::UnusualComparison, *resource);
        }
    }
}

/// Flags a value that the operator cannot parse.
fn check_parses(
    condition: &SpannedCondition<'_>,
    value: SpannedStr<'_>,
    diagnostics: &mut Diagnostics,
) {
    let text = value.text;
    let (is_valid, code) = match condition.entry.operator.comparison {
        Comparison::Numeric(_) => (ValueType::Numeric.accepts(text), LintCode::TypeMismatchNumber),
        Comparison::Date(_) => (parse_date(text).is_some(), LintCode::TypeMismatchDate),
        Comparison::Bool | Comparison::Null => {
            (parse_bool(text).is_some(), LintCode::TypeMismatchBoolean)
        }
        Comparison::IpAddress => (Network::parse(text).is_some(), LintCode::TypeMismatchIpRange),
        Comparison::BinaryEquals => (is_base64(text), LintCode::TypeMismatchString),
        Comparison::StringEquals
        | Comparison::StringEqualsIgnoreCase
        | Comparison::StringLike
        | Comparison::ArnLike => return,
    };
    if !is_valid {
        diagnostics.add(code, value);
    }
}

/// Flags a wildcard that the operator compares literally.
fn check_literal_wildcard(
    condition: &SpannedCondition<'_>,
    value: SpannedStr<'_>,
    diagnostics: &mut Diagnostics,
) {
    let operator = condition.entry.operator;
    let is_literal_comparison = matches!(
        operator.comparison,
        Comparison::StringEquals | Comparison::StringEqualsIgnoreCase
    );
    if is_literal_comparison && has_wildcard(value.text) {
        let fix = condition
            .sole_operator_span
            .zip(operator.with_wildcards())
            .map(|(span, like)| Fix::replace_string(span, &like.to_string()));
        diagnostics.add_with_fix(LintCode::WildcardWithoutLikeOperator, value, fix);
    }
}

/// Returns `true` if `text` has a wildcard outside of `${...}`. `${*}` is an intentional asterisk.
fn has_wildcard(text: &str) -> bool {
    let mut parts = text.split("${");
    let before_variables = parts.next();
    let after_variables = parts.map(|part| part.split_once('}').map_or(part, |(_, after)| after));
    before_variables.into_iter().chain(after_variables).any(|part| part.contains(['*', '?']))
}

/// Flags values that AWS interprets in a surprising way and that no other code covers.
fn check_unusual(
    condition: &SpannedCondition<'_>,
    view: &StatementView<'_>,
    diagnostics: &mut Diagnostics,
) {
    let operator = condition.entry.operator;
    let variables = operator.supports_variables() && view.version == Version::V2012;
    for value in &condition.values {
        let is_short_arn = operator.comparison == Comparison::ArnLike
            && Template::new(value.text, variables).is_short_arn();
        if is_short_arn || Template::strict(value.text, variables).is_some() {
            diagnostics.add(LintCode::UnusualComparison, *value);
        }
    }
}

/// Flags a `Bool` condition that lists both values.
fn check_booleans(condition: &SpannedCondition<'_>, diagnostics: &mut Diagnostics) {
    if condition.entry.operator.comparison != Comparison::Bool {
        return;
    }
    let values: BTreeSet<bool> =
        condition.values.iter().filter_map(|value| parse_bool(value.text)).collect();
    if values.len() > 1 {
        diagnostics.add(LintCode::InvalidConditionMultipleBoolean, condition.key);
    }
}

/// Flags a CIDR block with bits set after its prefix.
fn check_addresses(condition: &SpannedCondition<'_>, diagnostics: &mut Diagnostics) {
    if condition.entry.operator.comparison != Comparison::IpAddress {
        return;
    }
    for value in &condition.values {
        let base = value.text.split('/').next().unwrap_or_default().parse::<IpAddr>();
        let (Ok(base), Some(network)) = (base, Network::parse(value.text)) else { continue };
        // `::ffff:203.0.113.7` is an IPv4-mapped address, so its prefix is not masked off.
        let base = if network.base().is_ipv4() { base.to_canonical() } else { base };
        if network.base() != base {
            let fix = Fix::replace_string(value.span, &network.to_string());
            diagnostics.add_with_fix(LintCode::ImproveIpRange, *value, Some(fix));
        }
    }
}
