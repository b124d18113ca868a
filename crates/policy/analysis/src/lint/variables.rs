//! Lints for policy variables that are malformed or not substituted.

use super::{
    Diagnostics, LintCode,
    view::{SpannedStr, StatementView, is_star},
};
use tidegate_policy::{Version, catalog::Catalog};

/// Where a string appears, which determines whether variables are substituted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VariableContext {
    /// An element that does not support variables.
    Element,
    /// A resource, which supports variables only after the fifth colon.
    Resource,
    /// A value of an operator that supports variables.
    Value,
    /// A value of any other operator.
    PlainValue,
}

pub(super) fn check(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    let mut check = |text: &SpannedStr<'_>, context| check_text(*text, context, view, diagnostics);
    for action in &view.actions {
        check(action, VariableContext::Element);
    }
    for principal in &view.principals {
        check(&principal.value, VariableContext::Element);
    }
    for resource in view.resources.iter().filter(|resource| !is_star(resource.text)) {
        check(resource, VariableContext::Resource);
    }
    for condition in &view.conditions {
        let takes_variables = condition.entry.operator.supports_variables();
        for value in &condition.values {
            check(
                value,
                if takes_variables { VariableContext::Value } else { VariableContext::PlainValue },
            );
        }
    }
}

/// Returns the key of each variable in resources and condition values, with its string's span.
pub(super) fn keys<'a>(view: &'a StatementView<'a>) -> impl Iterator<Item = SpannedStr<'a>> {
    let conditions = view.conditions.iter().filter(|c| c.entry.operator.supports_variables());
    let texts = view.resources.iter().chain(conditions.flat_map(|condition| &condition.values));
    texts.flat_map(|string| {
        string.text.split("${").skip(1).filter_map(|tail| {
            let (inner, _) = tail.split_once('}')?;
            let key = inner.split_once(',').map_or(inner, |(key, _default)| key);
            Some(SpannedStr { text: key.trim(), span: string.span })
        })
    })
}

/// Reports the first problem with the variables in `text`.
fn check_text(
    text: SpannedStr<'_>,
    context: VariableContext,
    view: &StatementView<'_>,
    diagnostics: &mut Diagnostics,
) {
    let mut colons = 0;
    let mut rest = text.text;
    while let Some((before, tail)) = rest.split_once("${") {
        colons += before.matches(':').count();
        let (inner, after) = match tail.split_once('}') {
            Some((inner, after)) => (inner, Some(after)),
            None => (tail, None),
        };
        let code = match context {
            VariableContext::Element => Some(LintCode::VariableUnsupportedInElement),
            VariableContext::Resource if colons < 5 && !(colons == 4 && is_account_key(inner)) => {
                Some(LintCode::VariableUnsupportedInElement)
            }
            _ if view.version == Version::V2008 => Some(LintCode::VariableUnsupportedInVersion),
            _ if after.is_none() => Some(LintCode::MissingBraceInVariable),
            VariableContext::PlainValue => Some(LintCode::InvalidVariableForOperator),
            VariableContext::Resource | VariableContext::Value => {
                check_variable(view.catalog, inner)
            }
        };
        if let Some(code) = code {
            return diagnostics.add(code, text);
        }
        rest = after.unwrap_or_default();
    }
}

/// Returns `true` for the variables that AWS substitutes in the account field of an ARN.
fn is_account_key(name: &str) -> bool {
    ["aws:PrincipalAccount", "aws:ResourceAccount"].iter().any(|key| key.eq_ignore_ascii_case(name))
}

/// Validates the text between `${` and `}`.
fn check_variable(catalog: &Catalog<'_>, inner: &str) -> Option<LintCode> {
    if matches!(inner, "*" | "?" | "$") {
        return None;
    }
    let (name, default) = match inner.split_once(',') {
        Some((name, default)) => (name, Some(default.trim())),
        None => (inner, None),
    };
    if name.trim().is_empty() {
        return Some(LintCode::EmptyVariable);
    }
    // Tag keys may contain spaces.
    if name.split('/').next().is_some_and(|name| name.contains(char::is_whitespace)) {
        return Some(LintCode::UnsupportedSpaceInVariable);
    }
    match catalog.condition_key(name) {
        Some(key) if key.multivalued => return Some(LintCode::MultivaluedKeyInVariable),
        None if name.to_ascii_lowercase().starts_with("aws:") => {
            return Some(LintCode::InvalidGlobalConditionKey);
        }
        _ => {}
    }
    let quoted = |text: &str| text.len() > 1 && text.starts_with('\'') && text.ends_with('\'');
    (!default.is_none_or(quoted)).then_some(LintCode::MissingQuoteInVariable)
}
