//! Maps lint codes to the checks in AWS's "IAM policy validation check reference".

use std::{collections::BTreeSet, sync::LazyLock};

use tidegate_policy::aws_managed;

use super::Issue;
use crate::lint::{Finding, LintCode, LintLevel};

pub(super) const UNSUPPORTED_ACTION: &str = "UNSUPPORTED_ACTION_IN_POLICY";

/// The actions that AWS managed policies name. Many are newer than the catalog.
///
/// The documents are embedded and have no escapes in their names, so their strings are collected
/// without parsing every policy. The condition keys among them do no harm.
static MANAGED_POLICY_ACTIONS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let strings = aws_managed::all().iter().flat_map(|policy| policy.document.split('"'));
    let actions = strings.filter(|text| text.len() > 2 && text.matches(':').count() == 1);
    actions.map(str::to_ascii_lowercase).collect()
});

/// Converts a finding, or returns `None` if AWS has no such check.
pub(super) fn to_issue(finding: &Finding) -> Option<Issue> {
    let level = finding.code.level();
    let is_unheard_of = || {
        !finding.subject.starts_with("arn:")
            && !MANAGED_POLICY_ACTIONS.contains(&finding.subject.to_ascii_lowercase())
    };
    let (code, level) = match finding.code {
        LintCode::DuplicateKeys | LintCode::DocumentTooLarge | LintCode::UnsupportedCharacter => {
            (LintCode::JsonSyntaxError.as_str(), level)
        }
        LintCode::MismatchedActionForTrustPolicy => (UNSUPPORTED_ACTION, level),
        LintCode::TypeMismatchIpRange => (finding.code.as_str(), LintLevel::Error),
        LintCode::AllowWithUnsupportedTagConditionKeyForService => {
            (finding.code.as_str(), LintLevel::Suggestion)
        }
        // These are errors in AWS. Here they stay warnings, because the action might be new.
        LintCode::UnknownAction if is_unheard_of() => (LintCode::InvalidAction.as_str(), level),
        LintCode::UnknownService if is_unheard_of() => {
            (LintCode::InvalidServiceInAction.as_str(), level)
        }
        LintCode::AllowWithNotAction
        | LintCode::AllowWithNotResource
        | LintCode::AnyonePrincipalWithoutCondition
        | LintCode::ClaimNotInSession
        | LintCode::ForAnyValueWithSingleValuedKey
        | LintCode::IrrelevantConditionKey
        | LintCode::MfaConditionWithoutIfExists
        | LintCode::MissingArnAccount
        | LintCode::MultivaluedKeyInVariable
        | LintCode::NotPrincipalWithoutAccount
        | LintCode::PolicySizeExceedsSessionPolicyQuota
        | LintCode::RcpActionWithoutEffect
        | LintCode::RedundantConditionValue
        | LintCode::RedundantPrincipal
        | LintCode::ResourceMismatch
        | LintCode::ResourceWithoutAction
        | LintCode::UnknownAction
        | LintCode::UnknownConditionKey
        | LintCode::UnknownResourceType
        | LintCode::UnknownService
        // AWS has an error with this name, but it applies to far fewer statements.
        | LintCode::UnsupportedActionForConditionKey
        | LintCode::UnusualComparison
        | LintCode::UserEditableClaim => return None,
        code => (code.as_str(), level),
    };
    let mut spans: Vec<_> = [finding.span].into_iter().chain(finding.related).collect();
    if matches!(finding.code, LintCode::RedundantAction | LintCode::RedundantResource) {
        spans.sort_by_key(|span| span.start);
    }
    Some(Issue { code, level, details: finding.message.to_string(), spans })
}
