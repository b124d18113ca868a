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
        diagnostics.add_at(LintCode::RedundantStatement, statement.span, sid);
    }
}

/// Flags values that another value in the same list subsumes.
pub(super) fn check_lists(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    let code = LintCode::RedundantAction;
    check_list(&view.actions, str::to_ascii_lowercase, code, wildcard_covers, diagnostics);
    let code = LintCode::RedundantResource;
    check_list(&view.resources, str::to_owned, code, wildcard_covers, diagnostics);
    for condition in &view.conditions {
        let code = LintCode::RedundantConditionValue;
        check_list(&condition.values, str::to_owned, code, str::eq, diagnostics);
    }
    check_principals(view, diagnostics);
}

fn check_principals(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    // Each principal type appears once per object, so its values form one JSON list.
    for kind in ["AWS", "Service", "Federated", "CanonicalUser"] {
        let of_kind = view.principals.iter().filter(|principal| principal.kind == kind);
        let values: Vec<SpannedStr<'_>> = of_kind.map(|principal| principal.value).collect();
        let covers = |wider: &str, narrower: &str| wider == "*" || wider == narrower;
        check_list(&values, canonical_principal, LintCode::RedundantPrincipal, covers, diagnostics);
    }
}

/// Normalizes an account's root ARN to its account ID.
fn canonical_principal(text: &str) -> String {
    let root = Arn::parse(text).ok().and_then(|arn| arn.root_account());
    root.map_or_else(|| text.to_owned(), |account| account.to_string())
}

/// Flags subsumed `values`, comparing their normalized forms. `covers` returns `true` if its first
/// argument matches everything that its second does.
fn check_list(
    values: &[SpannedStr<'_>],
    normalize: fn(&str) -> String,
    code: LintCode,
    covers: impl Fn(&str, &str) -> bool,
    diagnostics: &mut Diagnostics,
) {
    let normalized: Vec<String> =
        values.iter().take(COMPARED_MAX).map(|value| normalize(value.text)).collect();

    for (index, (candidate, original)) in normalized.iter().zip(values).enumerate() {
        let is_covered_by = |other_index: usize, other: &str| {
            // A variable's value is unknown, so only the same text covers it.
            if other_index == index || (candidate.contains("${") && candidate != other) {
                return false;
            }
            // Of two equivalent values, report the second.
            covers(other, candidate) && (other_index < index || !covers(candidate, other))
        };
        let mut others = normalized.iter().enumerate();
        let position = others.position(|(other_index, other)| is_covered_by(other_index, other));

        if let Some(covering) = position.and_then(|position| values.get(position)) {
            let spans: Vec<Span> = values.iter().map(|value| value.span).collect();
            diagnostics.add_with_fix(code, *original, Fix::remove_item(&spans, index));
            diagnostics.relate(covering.span);
        }
    }
}
