//! Recognizes policies that allow a step of an escalation path, for alarms.
//!
//! Alarms are raised while a request is served, so they cannot search for paths. A test in
//! `tidegate-account-analysis` checks these lists against the steps of the search.

use std::sync::LazyLock;

use tidegate_base::ArnRef;
use tidegate_policy::{CompiledPolicy, ResourceBlock, StatementEffect, wildcard_matches};

use super::administrator::GRANTING_ACTIONS;

/// Actions that users commonly have on themselves to manage their own credentials. AWS stores the
/// description of an access key in a tag of its user.
const SELF_SERVICE_ACTIONS: &[&str] = &[
    "iam:CreateAccessKey",
    "iam:CreateLoginProfile",
    "iam:DeactivateMFADevice",
    "iam:DeleteAccessKey",
    "iam:DeleteLoginProfile",
    "iam:EnableMFADevice",
    "iam:TagUser",
    "iam:UntagUser",
    "iam:UpdateLoginProfile",
];

/// The actions of the remaining steps, other than [`GRANTING_ACTIONS`].
const OTHER_ACTIONS: &[&str] = &[
    "iam:AddClientIDToOpenIDConnectProvider",
    "iam:AddRoleToInstanceProfile",
    "iam:AddUserToGroup",
    "iam:CreateInstanceProfile",
    "iam:CreateOpenIDConnectProvider",
    "iam:CreatePolicy",
    "iam:CreateRole",
    "iam:CreateSAMLProvider",
    "iam:CreateUser",
    "iam:DeleteGroupPolicy",
    "iam:DeleteOpenIDConnectProvider",
    "iam:DeletePolicyVersion",
    "iam:DeleteRolePermissionsBoundary",
    "iam:DeleteRolePolicy",
    "iam:DeleteSAMLProvider",
    "iam:DeleteUserPermissionsBoundary",
    "iam:DeleteUserPolicy",
    "iam:DetachGroupPolicy",
    "iam:DetachRolePolicy",
    "iam:DetachUserPolicy",
    "iam:PassRole",
    "iam:PutRolePermissionsBoundary",
    "iam:PutUserPermissionsBoundary",
    "iam:RemoveRoleFromInstanceProfile",
    "iam:RemoveUserFromGroup",
    "iam:SetDefaultPolicyVersion",
    "iam:TagOpenIDConnectProvider",
    "iam:TagPolicy",
    "iam:TagRole",
    "iam:TagSAMLProvider",
    "iam:UntagOpenIDConnectProvider",
    "iam:UntagPolicy",
    "iam:UntagRole",
    "iam:UntagSAMLProvider",
    "iam:UpdateAssumeRolePolicy",
    "iam:UpdateOpenIDConnectProviderThumbprint",
    "iam:UpdateSAMLProvider",
];

/// Each action in lowercase, and whether it is one of [`SELF_SERVICE_ACTIONS`].
static ACTIONS: LazyLock<Vec<(String, bool)>> = LazyLock::new(|| {
    let all = GRANTING_ACTIONS.iter().chain(OTHER_ACTIONS).chain(SELF_SERVICE_ACTIONS);
    all.map(|name| (name.to_ascii_lowercase(), SELF_SERVICE_ACTIONS.contains(name))).collect()
});

/// Returns `true` if alarms treat a principal that is allowed `action` as an administrator.
pub fn is_escalation_action(action: &str) -> bool {
    ACTIONS.iter().any(|(name, _)| name.eq_ignore_ascii_case(action))
}

/// Returns `true` if a resource pattern can match no user other than the caller.
fn is_own(pattern: &str, holder: &str) -> bool {
    let Some(ArnRef { resource, .. }) = ArnRef::parse(pattern) else { return pattern == holder };
    pattern == holder
        || resource.ends_with("/${aws:username}")
        || ["mfa/", "sms-mfa/", "u2f/"].iter().any(|kind| resource.starts_with(kind))
}

/// Returns `true` if `policy` allows the action of a step, other than on the own credentials of
/// the user with the ARN `holder`. Other resources, conditions and denies are ignored.
pub(super) fn allows_step(policy: &CompiledPolicy, holder: &str) -> bool {
    let may_match_iam =
        |p: &&str| p.starts_with("iam:") || p.bytes().take(4).any(|b| b"*?".contains(&b));
    let mut self_service = Vec::new();
    let statements = policy.statements().iter().enumerate();
    for (index, statement) in statements.filter(|(_, s)| s.effect == StatementEffect::Allow) {
        let listed = &statement.actions;
        let patterns: Vec<&str> =
            listed.patterns.iter().map(|p| &**p).filter(may_match_iam).collect();
        let covers =
            |name: &str| patterns.iter().any(|p| wildcard_matches(p, name)) != listed.negated;
        // The self-service actions come last.
        match ACTIONS.iter().find(|(name, _)| covers(name)) {
            Some((_, false)) => return true,
            Some((_, true)) => self_service.push(index),
            None => {}
        }
    }
    if self_service.is_empty() {
        return false;
    }
    let Some(document) = policy.document() else { return true };
    self_service.into_iter().any(|index| {
        match document.statements().get(index).map(|s| &s.resources) {
            Some(ResourceBlock::Resource(patterns)) => !patterns.iter().all(|p| is_own(p, holder)),
            _ => true,
        }
    })
}
