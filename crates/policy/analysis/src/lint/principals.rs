//! Lints for principals that were deleted, cannot call the action or can be anyone.

use super::{
    Diagnostics, LintCode, matches_action,
    view::{SpannedPrincipal, SpannedStr, StatementView},
};
use crate::shared_providers;
use tidegate_base::{AccountId, Arn};
use tidegate_policy::{PolicyKind, PrincipalBlock, iam_arn};

/// The actions that a trust policy governs.
const TRUST_ACTIONS: [&str; 6] = [
    ASSUME,
    WITH_SAML,
    WITH_WEB_IDENTITY,
    "sts:TagSession",
    "sts:SetSourceIdentity",
    "sts:SetContext",
];
const ASSUME_ACTIONS: [&str; 3] = [ASSUME, WITH_SAML, WITH_WEB_IDENTITY];
const ASSUME: &str = "sts:AssumeRole";
const WITH_SAML: &str = "sts:AssumeRoleWithSAML";
const WITH_WEB_IDENTITY: &str = "sts:AssumeRoleWithWebIdentity";

/// Providers that a policy names by domain instead of by ARN.
const BUILT_IN_PROVIDERS: [&str; 4] = [
    "accounts.google.com",
    "cognito-identity.amazonaws.com",
    "graph.facebook.com",
    "www.amazon.com",
];

pub(super) fn check(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    for principal in &view.principals {
        let code = match (principal.kind, principal.value.text) {
            ("AWS", id) if id.starts_with("AROA") => LintCode::InvalidRoleReference,
            ("AWS", id) if id.starts_with("AIDA") => LintCode::InvalidUserReference,
            ("Federated", "*") => LintCode::UnsupportedWildcardInPrincipal,
            ("Service", "*") if view.kind == PolicyKind::Trust => {
                LintCode::RoleTrustPolicyUnsupportedWildcardInPrincipal
            }
            _ => continue,
        };
        diagnostics.add(code, principal.value);
    }
    if !view.allows() && matches!(view.statement.principals, PrincipalBlock::NotPrincipal(_)) {
        check_not_principal(view, diagnostics);
    }
    if view.kind == PolicyKind::Trust {
        check_trust_actions(view, diagnostics);
        check_federated(view, diagnostics);
    }
}

/// Checks that an exempted principal is listed with its account and, for a session, its role (AWS,
/// "`NotPrincipal` with `Deny`").
fn check_not_principal(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    let listed: Vec<&str> = view.principals.iter().map(|principal| principal.value.text).collect();
    let arns: Vec<Arn> = listed.iter().filter_map(|text| Arn::parse(text).ok()).collect();
    let account_is_listed = |account: AccountId| {
        listed.iter().any(|text| text.parse() == Ok(account))
            || arns.iter().any(|arn| arn.root_account() == Some(account))
    };
    for principal in &view.principals {
        let Ok(arn) = Arn::parse(principal.value.text) else { continue };
        let Some(account) = arn.account_id() else { continue };
        let role_is_listed = session_role(&arn)
            .is_none_or(|role| arns.iter().any(|listed| names_role(listed, account, role)));
        if !account_is_listed(account) || !role_is_listed {
            diagnostics.add(LintCode::NotPrincipalWithoutAccount, principal.value);
        }
    }
}

/// Returns the name of the role, if `arn` is that of a role session.
fn session_role(arn: &Arn) -> Option<&str> {
    arn.resource().strip_prefix("assumed-role/")?.split('/').next()
}

/// Returns `true` if `arn` can be that of the role `name`. A session's ARN omits the role's path.
fn names_role(arn: &Arn, account: AccountId, name: &str) -> bool {
    arn.account_id() == Some(account)
        && arn.service() == "iam"
        && arn.resource().rsplit('/').next() == Some(name)
}

/// Flags actions that a trust policy does not govern.
fn check_trust_actions(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    for action in view.positive_actions().unwrap_or_default() {
        if !TRUST_ACTIONS.iter().any(|known| matches_action(action.text, known)) {
            diagnostics.add(LintCode::MismatchedActionForTrustPolicy, *action);
        }
    }
}

/// Checks that each principal of a trust policy can assume the role, and is not open to everyone.
fn check_federated(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    let PrincipalBlock::Principal(_) = view.statement.principals else { return };
    for principal in &view.principals {
        let Some(allowed) = assume_actions(principal) else {
            let code = LintCode::InvalidFederatedPrincipalSyntaxInRoleTrustPolicy;
            diagnostics.add(code, principal.value);
            continue;
        };
        check_assume_action(view, principal, allowed, diagnostics);
        if view.allows() && principal.kind == "Federated" {
            check_shared_provider(view, principal.value, diagnostics);
        }
    }
}

/// Returns the actions with which a principal can assume a role, or `None` for an invalid provider.
fn assume_actions(principal: &SpannedPrincipal<'_>) -> Option<&'static [&'static str]> {
    let provider = principal.value.text;
    match principal.kind {
        "Federated" if BUILT_IN_PROVIDERS.contains(&provider) => Some(&[WITH_WEB_IDENTITY]),
        "Federated" if iam_arn::has_type(provider, "oidc-provider") => Some(&[WITH_WEB_IDENTITY]),
        "Federated" if iam_arn::has_type(provider, "saml-provider") => Some(&[WITH_SAML]),
        "Federated" => None,
        "*" => Some(&ASSUME_ACTIONS),
        _ => Some(&[ASSUME]),
    }
}

/// Checks that the principal can call each listed assume-role action.
fn check_assume_action(
    view: &StatementView<'_>,
    principal: &SpannedPrincipal<'_>,
    allowed: &[&str],
    diagnostics: &mut Diagnostics,
) {
    // A wildcard can call any of them, and a mix of principal types needs actions for each.
    if principal.value.text == "*"
        || view.principals.iter().any(|other| other.kind != principal.kind)
    {
        return;
    }
    for action in view.positive_actions().unwrap_or_default() {
        let matches_any =
            |names: &[&str]| names.iter().any(|name| matches_action(action.text, name));
        if matches_any(&ASSUME_ACTIONS) && !matches_any(allowed) {
            diagnostics.add(LintCode::MismatchedActionForPrincipal, *action);
            diagnostics.relate(principal.value.span);
        }
    }
}

/// Checks that a condition restricts a shared provider to specific identities.
fn check_shared_provider(
    view: &StatementView<'_>,
    provider: SpannedStr<'_>,
    diagnostics: &mut Diagnostics,
) {
    let Some(issuer) = shared_providers::issuer(provider.text) else { return };
    let is_restricted = view.conditions.iter().any(|condition| {
        let key = condition.key.text.to_ascii_lowercase();
        // `repo:*` matches every repository.
        let is_wildcard =
            |value: &SpannedStr<'_>| value.text.starts_with('*') || value.text == "repo:*";
        shared_providers::issuer_of_tenant_key(&key) == Some(issuer)
            && !condition.values.iter().any(is_wildcard)
    });
    if !is_restricted {
        diagnostics.add(LintCode::MissingConditionKeyForOidcPrincipal, provider);
    }
}
