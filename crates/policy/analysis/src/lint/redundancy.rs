//! Lints for redundant statements and values.

use super::{
    Diagnostics, Fix, LintCode,
    view::{SpannedStr, StatementView},
};
use tidegate_base::Arn;
use tidegate_policy::{Span, Statement, internals::wildcard_covers};

/// Maximum list items compared, since the comparison is quadratic.
const COMPARED_MAX: usize = 500;

/// Flags a statement that duplicates an earlier one.
pub(super) fn check_statement(
    view: &StatementView<'_>,
    earlier: &[Statement],
    diagnostics: &mut Diagnostics,
) {
    let statement = view.statement;
    // Compare everything except the `Sid` and the span.
    let same = |other: &Statement| {
        statement.effect == other.effect
            && statement.principals == other.principals
            && statement.actions == other.actions
            && statement.resources == other.resources
            && statement.conditions == other.conditions
    };
    if earlier.iter().take(COMPARED_MAX).any(same) {
        let sid = statement.sid.as_deref().unwrap_or_default();
        diagnostics.add(LintCode::RedundantStatement, statement.span, sid);
    }
}

/// Flags values that another value in the same list subsumes.
pub(super) fn check_lists(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    let lower: Vec<String> =
        view.actions.iter().map(|action| action.text.to_ascii_lowercase()).collect();
    check_list(&view.actions, &lower, LintCode::RedundantAction, wildcard_covers, diagnostics);
    let to_strings =
        |texts: &[SpannedStr<'_>]| texts.iter().map(|t| t.text.to_owned()).collect::<Vec<_>>();
    let resources = to_strings(&view.resources);
    check_list(
        &view.resources,
        &resources,
        LintCode::RedundantResource,
        wildcard_covers,
        diagnostics,
    );
    for condition in &view.conditions {
        let values = to_strings(&condition.values);
        let same = |a: &str, b: &str| a == b;
        check_list(
            &condition.values,
            &values,
            LintCode::RedundantConditionValue,
            same,
            diagnostics,
        );
    }
    check_principals(view, diagnostics);
}

fn check_principals(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    // Each principal type appears once per object, so its values form one JSON list.
    for kind in ["AWS", "Service", "Federated", "CanonicalUser"] {
        let of_kind = view.principals.iter().filter(|principal| principal.kind == kind);
        let values: Vec<SpannedStr<'_>> = of_kind.map(|principal| principal.value).collect();
        let names: Vec<String> =
            values.iter().map(|value| canonical_principal(value.text)).collect();
        let covers = |a: &str, b: &str| a == "*" || a == b;
        check_list(&values, &names, LintCode::RedundantPrincipal, covers, diagnostics);
    }
}

/// Normalizes an account's root ARN to its account ID.
fn canonical_principal(text: &str) -> String {
    let root = Arn::parse(text).ok().and_then(|arn| arn.root_account());
    root.map_or_else(|| text.to_owned(), |account| account.to_string())
}

/// Flags subsumed `values`, using their normalized forms in `compared`.
fn check_list(
    values: &[SpannedStr<'_>],
    compared: &[String],
    code: LintCode,
    covers: impl Fn(&str, &str) -> bool,
    diagnostics: &mut Diagnostics,
) {
    let limited = compared.get(..COMPARED_MAX).unwrap_or(compared);
    for ((index, candidate), original) in limited.iter().enumerate().zip(values) {
        // Of two equivalent values, report the second.
        let subsumes = |(other_index, other): (usize, &String)| {
            other_index != index
                && (candidate == other || !candidate.contains("${"))
                && covers(other, candidate)
                && (other_index < index || !covers(candidate, other))
        };
        if let Some(covering) = limited.iter().enumerate().position(subsumes) {
            let spans: Vec<Span> = values.iter().map(|value| value.span).collect();
            diagnostics.add_with_fix(
                code,
                original.span,
                original.text,
                Fix::remove_item(&spans, index),
            );
            diagnostics.relate(spans.get(covering).copied().unwrap_or(original.span));
        }
    }
}
