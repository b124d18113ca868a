//! Parses principals (AWS, "AWS JSON policy elements: Principal").

use super::{Grammar, SyntaxError, invalid_value, object, string, syntax_error};
use crate::{
    Arn, LintCode,
    document::{PolicyKind, PrincipalPair},
    json::{Json, Located},
};

const ORIGIN_ACCESS_IDENTITY: &str =
    "arn:aws:iam::cloudfront:user/CloudFront Origin Access Identity ";

pub(super) fn principals(
    node: Located<'_, '_>,
    grammar: Grammar,
) -> Result<Vec<PrincipalPair>, SyntaxError> {
    let expected = "`*`, or an object of `AWS`, `Service`, `Federated` or `CanonicalUser`";
    if let Json::String(text) = node.value() {
        return if text != "*" {
            invalid_value(LintCode::InvalidPrincipalFormat, node, expected, text)
        } else if grammar.kind == PolicyKind::Trust {
            // AWS rejects a bare `*` but accepts `{"AWS": "*"}`.
            let code = LintCode::RoleTrustPolicyUnsupportedWildcardInPrincipal;
            let expected = "principals of a trust policy as an object, such as `{\"AWS\": \"*\"}`";
            syntax_error(code, node.span(), expected, "`*`")
        } else {
            Ok(vec![("*".into(), "*".into())])
        };
    }
    let mut all = Vec::new();
    for member in object(node, expected)? {
        let expected = match member.key() {
            "AWS" => "an account ID, an ARN without wildcards, a unique ID, or `*`",
            "Service" => "a service such as `ec2.amazonaws.com`",
            "Federated" => "an identity provider's ARN or domain",
            "CanonicalUser" => "a canonical user ID",
            other => {
                let code = LintCode::InvalidPrincipalKey;
                return syntax_error(code, member.key_span(), expected, format!("`{other}`"));
            }
        };
        for item in member.one_or_many() {
            let text = match item.value() {
                // AWS accepts an account ID written as a JSON number.
                Json::Number(digits) if member.key() == "AWS" => digits,
                _ => string(item, expected)?,
            };
            // Reference policies for analysis use this. `aws::check` keeps it from being stored.
            let is_any_provider =
                grammar.kind == PolicyKind::Resource && member.key() == "Federated" && text == "*";
            if !is_any_provider && !is_valid_principal(member.key(), text) {
                let code = match member.key() {
                    _ if text.contains(['*', '?']) => LintCode::UnsupportedWildcardInPrincipal,
                    "Service" => LintCode::InvalidServicePrincipalFormat,
                    _ => LintCode::InvalidPrincipalFormat,
                };
                return invalid_value(code, item, expected, text);
            }
            all.push((member.key().into(), text.into()));
        }
    }
    Ok(all)
}

/// Returns `true` if `text` is a valid principal of type `kind`. Partial wildcards are invalid.
pub fn is_valid_principal(kind: &str, text: &str) -> bool {
    // No caller has this ARN, so it matches nobody.
    if let ("AWS", Some(id)) = (kind, text.strip_prefix(ORIGIN_ACCESS_IDENTITY)) {
        return !id.is_empty() && id.bytes().all(|b| b.is_ascii_alphanumeric());
    }
    if text.is_empty() || text.contains(['*', '?']) || text.contains(char::is_whitespace) {
        return text == "*" && matches!(kind, "AWS" | "Service");
    }
    match kind {
        "AWS" => {
            let account = text.len() == 12 && text.bytes().all(|b| b.is_ascii_digit());
            account || is_unique_id(text) || Arn::parse(text).is_ok_and(|arn| is_principal(&arn))
        }
        "Service" => {
            text.contains('.')
                && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-'))
        }
        _ => true,
    }
}

/// Valid lengths of a unique ID (AWS, IAM API, type `idType`).
const UNIQUE_ID_LENGTHS: core::ops::RangeInclusive<usize> = 16..=128;

/// Returns `true` for the unique ID of a user, role or role session (`AROA...:name`), which AWS
/// stores in place of the ARN. Other entities, such as groups, are not principals.
fn is_unique_id(text: &str) -> bool {
    let session =
        text.split_once(':').filter(|(id, name)| id.starts_with("AROA") && !name.is_empty());
    let text = session.map_or(text, |(id, _)| id);
    UNIQUE_ID_LENGTHS.contains(&text.len())
        && (text.starts_with("AIDA") || text.starts_with("AROA"))
        && text.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit())
}

/// Returns `true` for the ARN of an account, user, role or session.
fn is_principal(arn: &Arn) -> bool {
    let is_complete = |name: &str| !name.is_empty() && !name.ends_with('/');
    let resource = arn.resource();
    let (resource_type, name) = resource.split_once('/').unwrap_or((resource, ""));
    let known = match (arn.service(), resource_type) {
        ("iam", "root") => resource == "root",
        ("iam", "user" | "role") | ("sts", "federated-user") => is_complete(name),
        // The role name and session name, without the role's path.
        ("sts", "assumed-role") => name.split_once('/').is_some_and(|(role, session)| {
            !role.is_empty() && !session.is_empty() && !session.contains('/')
        }),
        _ => false,
    };
    known && arn.region().is_empty() && arn.account_id().is_some()
}
