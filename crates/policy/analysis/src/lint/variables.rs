//! Lints for policy variables that are malformed or not substituted.

use super::{
    Diagnostics, LintCode,
    view::{SpannedStr, StatementView, is_star},
};
use tidegate_policy::{Version, catalog::Catalog, global_keys};

/// The index of the account among the fields of an ARN. Only the resource follows it.
const ACCOUNT_FIELD: usize = 4;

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
        let context = if condition.entry.operator.supports_variables() {
            VariableContext::Value
        } else {
            VariableContext::PlainValue
        };
        for value in &condition.values {
            check(value, context);
        }
    }
}

/// Returns the key of each variable in resources and condition values, with its string's span.
pub(super) fn keys<'a>(view: &'a StatementView<'a>) -> impl Iterator<Item = SpannedStr<'a>> {
    let conditions =
        view.conditions.iter().filter(|condition| condition.entry.operator.supports_variables());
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
    let mut arn_field = 0;
    let mut rest = text.text;
    while let Some((before, tail)) = rest.split_once("${") {
        arn_field += before.matches(':').count();
        let closed = tail.split_once('}');
        let (inner, after) = closed.unwrap_or((tail, ""));

        let is_supported = match context {
            VariableContext::Element => false,
            VariableContext::Resource => is_substituted_in_arn(inner, arn_field),
            VariableContext::Value | VariableContext::PlainValue => true,
        };
        let code = if !is_supported {
            Some(LintCode::VariableUnsupportedInElement)
        } else if view.version == Version::V2008 {
            Some(LintCode::VariableUnsupportedInVersion)
        } else if closed.is_none() {
            Some(LintCode::MissingBraceInVariable)
        } else if context == VariableContext::PlainValue {
            Some(LintCode::InvalidVariableForOperator)
        } else {
            check_variable(view.catalog, inner)
        };

        if let Some(code) = code {
            return diagnostics.add(code, text);
        }
        rest = after;
    }
}

/// Returns `true` if AWS substitutes the variable `name` in the field of an ARN with this index.
fn is_substituted_in_arn(name: &str, field: usize) -> bool {
    let is_account = matches!(
        global_keys::canonical_name(name),
        Some(global_keys::PRINCIPAL_ACCOUNT | global_keys::RESOURCE_ACCOUNT)
    );
    field > ACCOUNT_FIELD || (field == ACCOUNT_FIELD && is_account)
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
        None if global_keys::has_aws_prefix(name) => {
            return Some(LintCode::InvalidGlobalConditionKey);
        }
        _ => {}
    }

    if let Some(default) = default {
        let is_quoted = default.len() > 1 && default.starts_with('\'') && default.ends_with('\'');
        if !is_quoted {
            return Some(LintCode::MissingQuoteInVariable);
        }
    }
    None
}
