//! Values of conditions that their operator can't read, or reads otherwise.

use core::net::IpAddr;
use std::collections::BTreeSet;

use super::{
    Fix, LintCode, Notes,
    view::{ConditionText, Text, View},
};
use tidegate_policy::{
    Operator, Version,
    internals::{Comparison, Network, Template},
    parse_date,
};

pub(super) fn check(view: &View<'_>, notes: &mut Notes) {
    for condition in &view.conditions {
        for value in &condition.values {
            // What a variable stands for is not known here.
            if !value.text.contains("${") {
                readable(condition, *value, notes);
            }
            wildcard(condition, *value, notes);
        }
        booleans(condition, notes);
        addresses(condition, notes);
        unusual(condition, view, notes);
    }
    for resource in &view.resources {
        if Template::strict(resource.text, view.version == Version::V2012).is_some() {
            notes.add(LintCode::UnusualComparison, resource.span, resource.text);
        }
    }
}

fn readable(condition: &ConditionText<'_>, value: Text<'_>, notes: &mut Notes) {
    let text = value.text;
    let (readable, code) = match condition.entry.operator.comparison {
        Comparison::Numeric(_) => (is_number(text), LintCode::TypeMismatchNumber),
        Comparison::Date(_) => (parse_date(text).is_some(), LintCode::TypeMismatchDate),
        Comparison::Bool | Comparison::Null => {
            (boolean(text).is_some(), LintCode::TypeMismatchBoolean)
        }
        Comparison::IpAddress => (Network::parse(text).is_some(), LintCode::TypeMismatchIpRange),
        Comparison::BinaryEquals => {
            (tidegate_policy::internals::is_base64(text), LintCode::TypeMismatchString)
        }
        Comparison::StringEquals
        | Comparison::StringEqualsIgnoreCase
        | Comparison::StringLike
        | Comparison::ArnLike => return,
    };
    if !readable {
        notes.add(code, value.span, text);
    }
}

/// As the engine reads numbers: neither `inf` nor `nan`.
fn is_number(text: &str) -> bool {
    let plain = |b: u8| matches!(b, b'0'..=b'9' | b'.' | b'-' | b'+' | b'e' | b'E');
    text.bytes().all(plain) && text.parse::<f64>().is_ok()
}

fn boolean(text: &str) -> Option<bool> {
    let is = |word: &str| text.eq_ignore_ascii_case(word);
    if is("true") { Some(true) } else { is("false").then_some(false) }
}

fn wildcard(condition: &ConditionText<'_>, value: Text<'_>, notes: &mut Notes) {
    let operator = condition.entry.operator;
    let literal = matches!(
        operator.comparison,
        Comparison::StringEquals | Comparison::StringEqualsIgnoreCase
    );
    // `${*}` is a star that is meant.
    let mut outside = value.text.split("${").enumerate().map(|(number, part)| match number {
        0 => part,
        _ => part.split_once('}').map_or(part, |(_, after)| after),
    });
    if literal && outside.any(|part| part.contains(['*', '?'])) {
        let name = like(operator);
        let fix = condition.own_operator.zip(name).map(|(span, name)| Fix::text(span, &name));
        notes.add_with(LintCode::WildcardWithoutLikeOperator, value.span, value.text, fix);
    }
}

/// The operator that compares as this one does, with wildcards; none ignores case.
fn like(operator: Operator) -> Option<String> {
    let like = operator.to_string().replace("StringEquals", "StringLike");
    let like = like.replace("StringNotEquals", "StringNotLike");
    (operator.comparison == Comparison::StringEquals).then_some(like)
}

/// Notes the values that AWS reads in a surprising way, and that no other code names.
fn unusual(condition: &ConditionText<'_>, view: &View<'_>, notes: &mut Notes) {
    let operator = condition.entry.operator;
    let variables = operator.takes_variables() && view.version == Version::V2012;
    for value in &condition.values {
        let short = operator.comparison == Comparison::ArnLike
            && Template::new(value.text, variables).is_short_arn();
        if short || Template::strict(value.text, variables).is_some() {
            notes.add(LintCode::UnusualComparison, value.span, value.text);
        }
    }
}

fn booleans(condition: &ConditionText<'_>, notes: &mut Notes) {
    if condition.entry.operator.comparison != Comparison::Bool {
        return;
    }
    let values: BTreeSet<bool> = condition.values.iter().filter_map(|v| boolean(v.text)).collect();
    if values.len() > 1 {
        let key = condition.key;
        notes.add(LintCode::InvalidConditionMultipleBoolean, key.span, key.text);
    }
}

fn addresses(condition: &ConditionText<'_>, notes: &mut Notes) {
    if condition.entry.operator.comparison != Comparison::IpAddress {
        return;
    }
    for value in &condition.values {
        let base = value.text.split('/').next().unwrap_or_default().parse::<IpAddr>();
        let (Ok(base), Some(network)) = (base, Network::parse(value.text)) else { continue };
        // `::ffff:203.0.113.7` is the IPv4 address in other clothes: no bit of it is ignored.
        let base = if network.base().is_ipv4() { base.to_canonical() } else { base };
        if network.base() != base {
            let fix = Fix::text(value.span, &network.to_string());
            notes.add_with(LintCode::ImproveIpRange, value.span, value.text, Some(fix));
        }
    }
}
