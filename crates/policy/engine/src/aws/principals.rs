//! Validates principals in trust policies and bucket policies.

use super::{
    CheckResult, reject,
    statement::{Elements, strings},
};
use crate::{
    LintCode, Operator,
    json::{Json, Located},
    parse::principals::is_valid_principal,
};

/// This provider and `COGNITO` are shared: anyone can obtain an identity from them.
const GITHUB: &str = "token.actions.githubusercontent.com";
const COGNITO: &str = "cognito-identity.amazonaws.com";

/// Returns `true` if the element is an empty object.
pub(super) fn is_empty(principal: Located<'_, '_>) -> bool {
    matches!(principal.value(), Json::Object) && principal.children().next().is_none()
}

/// Returns the type, name and JSON node of each principal, if the element is an object.
fn principal_entries<'d, 't>(
    statement: &Elements<'d, 't>,
) -> impl Iterator<Item = (&'d str, &'d str, Located<'d, 't>)> {
    let object = statement.principal.filter(|p| matches!(p.value(), Json::Object));
    let kinds = object.into_iter().flat_map(Located::children);
    kinds.flat_map(|kind| strings(Some(kind)).map(move |(name, item)| (kind.key(), name, item)))
}

/// Rejects malformed principals.
pub(super) fn check(statement: &Elements<'_, '_>, is_trust: bool) -> CheckResult {
    if let Some(principal) = statement.principal
        && matches!(principal.value(), Json::String(text) if text == "*")
        && is_trust
    {
        let message = "AssumeRolepolicy contained an invalid principal: \"STAR\":\"*\".";
        let code = LintCode::RoleTrustPolicyUnsupportedWildcardInPrincipal;
        let expected = "principals of a trust policy as an object, such as `{\"AWS\": \"*\"}`";
        return reject(message, code, principal.span(), expected, "*");
    }
    for (kind, name, node) in principal_entries(statement) {
        let is_domain = name.contains('.') || name.starts_with("arn:");
        if is_trust && kind == "Federated" && !is_domain {
            let message = "Federated principals must be valid domain names or SAML metadata ARNs";
            let code = LintCode::InvalidFederatedPrincipalSyntaxInRoleTrustPolicy;
            let expected = "an identity provider's ARN or domain";
            return reject(message, code, node.span(), expected, name);
        }
        let known = matches!(kind, "AWS" | "Service" | "Federated" | "CanonicalUser");
        if known && !is_valid_principal(kind, name) {
            let message = if is_trust {
                let kind = kind.to_ascii_uppercase();
                format!("Invalid principal in policy: \"{kind}\":\"{name}\"")
            } else {
                "Invalid principal in policy".to_owned()
            };
            let code = LintCode::InvalidPrincipalFormat;
            return reject(message, code, node.span(), "a valid principal", name);
        }
    }
    Ok(())
}

/// Rejects a shared identity provider without a condition, which would let anyone assume the role.
pub(super) fn check_providers(statement: &Elements<'_, '_>) -> CheckResult {
    let is_deny = |(effect, _): (&str, _)| effect.eq_ignore_ascii_case("Deny");
    if strings(statement.effect).any(is_deny) {
        return Ok(());
    }
    for (_, name, node) in principal_entries(statement).filter(|(kind, ..)| *kind == "Federated") {
        let has_no_condition = statement.condition.is_none_or(|c| c.children().next().is_none());
        let code = LintCode::MissingConditionKeyForOidcPrincipal;
        if name == COGNITO && has_no_condition {
            let message = "A condition block must be present for the Cognito provider";
            return reject(message, code, node.span(), "a `Condition` in the statement", name);
        }
        let is_github =
            name.strip_suffix(GITHUB).is_some_and(|arn| arn.ends_with("oidc-provider/"));
        if is_github && !restricts_github_subject(statement) {
            let message = format!(
                "Trust policy with trusted principal {name} must evaluate, using StringEquals, \
                 StringLike or StringEqualsIgnoreCase, {GITHUB}:sub or {GITHUB}:job_workflow_ref \
                 which is not scoped to all."
            );
            let expected = "a condition that restricts the token's subject";
            return reject(message, code, node.span(), expected, name);
        }
    }
    Ok(())
}

/// Returns `true` if a condition restricts which GitHub identities are accepted.
fn restricts_github_subject(statement: &Elements<'_, '_>) -> bool {
    let blocks = statement.condition.into_iter().flat_map(Located::children);
    let string_matches = blocks.filter(|block| {
        Operator::parse_exact(block.key())
            .is_some_and(|operator| !operator.negated && operator.comparison.is_string())
    });
    let is_wildcard = |value: Located<'_, '_>| match value.value() {
        Json::String(text) => text.bytes().all(|b| b == b'*'),
        _ => false,
    };
    string_matches.flat_map(Located::children).any(|key| {
        let end = key.key().strip_prefix(GITHUB);
        matches!(end, Some(":sub" | ":job_workflow_ref")) && !key.one_or_many().any(is_wildcard)
    })
}
