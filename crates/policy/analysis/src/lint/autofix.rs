//! Applies all suggested fixes to a policy.

use super::{Finding, Fix, LintCode, lint_text_with};
use tidegate_policy::{PolicyDocument, PolicyKind, catalog::Catalog};

/// Maximum lint-and-fix rounds. Each fix resolves its finding, so few are needed. Any fixes left
/// after that are not applied.
const ROUNDS_MAX: usize = 64;

/// The result of [`apply_fixes`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FixedPolicy {
    /// The fixed policy text.
    pub text: String,
    /// The fixes in the order they were applied.
    pub applied: Vec<AppliedFix>,
}

/// A finding and the fix that resolved it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedFix {
    /// The finding. Its position refers to the text at the time of the fix.
    pub finding: Finding,
    pub fix: Fix,
    /// True if the fix cannot change any decision. Otherwise it changes the policy to its likely
    /// intent.
    pub preserves_meaning: bool,
}

/// Applies suggested fixes until none remain, preserving all other formatting.
///
/// ```
/// use tidegate_policy::PolicyKind;
/// use tidegate_policy_analysis::apply_fixes;
///
/// let text = r#"{"Version": "2012-10-17", "Statement": {"Effect": "Allow",
///     "Action": ["s3:*", "s3:GetObject"], "Resource": "*"}}"#;
/// let fixed = apply_fixes(text, PolicyKind::Identity);
/// assert!(fixed.text.contains(r#""Action": ["s3:*"], "#));
/// assert!(fixed.applied.iter().all(|fix| fix.preserves_meaning));
/// assert_eq!(apply_fixes(&fixed.text, PolicyKind::Identity).applied, []);
/// ```
pub fn apply_fixes(text: &str, kind: PolicyKind) -> FixedPolicy {
    apply_fixes_with(text, kind, Catalog::built_in())
}

/// Like [`apply_fixes`], with a catalog that includes an account's own services.
pub fn apply_fixes_with(text: &str, kind: PolicyKind, catalog: &Catalog<'_>) -> FixedPolicy {
    let mut fixed = FixedPolicy { text: text.to_owned(), applied: Vec::new() };
    for _ in 0..ROUNDS_MAX {
        let round = non_overlapping(lint_text_with(&fixed.text, kind, catalog));
        if round.is_empty() {
            break;
        }
        let has_variables = has_variables(&fixed.text, kind);
        // Apply back to front so that earlier spans stay valid.
        for (_, fix) in round.iter().rev() {
            fixed.text = fix.apply(&fixed.text);
        }
        fixed.applied.extend(round.into_iter().map(|(finding, fix)| AppliedFix {
            preserves_meaning: preserves_meaning(finding.code, has_variables),
            finding,
            fix,
        }));
    }
    fixed
}

/// Returns `true` if a resource or a condition's value has a `${`, which a new version expands.
fn has_variables(text: &str, kind: PolicyKind) -> bool {
    let Ok(document) = PolicyDocument::parse(text, kind) else { return false };
    document.statements().iter().any(|statement| {
        let values = statement.conditions.iter().flat_map(|condition| &condition.values);
        statement.resources.listed().iter().chain(values).any(|value| value.contains("${"))
    })
}

/// Selects non-overlapping fixes, in text order.
fn non_overlapping(findings: Vec<Finding>) -> Vec<(Finding, Fix)> {
    let mut fixes = Vec::new();
    for finding in findings {
        if let Some(fix) = finding.fix.clone() {
            fixes.push((finding, fix));
        }
    }
    fixes.sort_by_key(|(_, fix)| (fix.span.start, fix.span.end));

    let mut end = 0;
    fixes.retain(|(_, fix)| {
        let is_disjoint = fix.span.start >= end;
        if is_disjoint {
            // An insertion reserves its position too.
            end = fix.span.end.max(fix.span.start + 1);
        }
        is_disjoint
    });
    fixes
}

/// Returns `true` if fixing this finding cannot change any decision.
fn preserves_meaning(code: LintCode, has_variables: bool) -> bool {
    match code {
        LintCode::RedundantAction
        | LintCode::RedundantResource
        | LintCode::RedundantPrincipal
        | LintCode::RedundantConditionValue
        | LintCode::ImproveIpRange
        | LintCode::RoleTrustPolicyUnsupportedWildcardInPrincipal => true,
        LintCode::MissingVersion => !has_variables,
        _ => false,
    }
}

#[cfg(test)]
mod tests;
