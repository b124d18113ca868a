//! Messages that describe the specific mistake behind a finding.

use tidegate_policy::{PolicyError, internals::line_and_column};

use super::{Fix, LintCode, claims::Claim};

/// Describes a finding in a policy that parsed, and suggests the fix's replacement, if any.
pub(super) fn for_finding(code: LintCode, subject: &str, fix: Option<&Fix>) -> String {
    if let (LintCode::ClaimNotInSession, Some(claim)) = (code, Claim::parse(subject)) {
        return format!(
            "sessions do not carry `{subject}`, only the claims `{}`; test it in the trust \
             policy or, if users cannot edit it, send it as a session tag and use \
             `aws:PrincipalTag/KEY`",
            claim.session_claims().join("`, `")
        );
    }
    let message = match template(code) {
        Some(template) => template.replace("{}", &format!("`{subject}`")),
        None if subject.is_empty() => return code.description().to_owned(),
        None => return format!("`{subject}`: {}", code.description()),
    };
    // Only a fix that writes one JSON string makes a readable suggestion.
    match fix.and_then(|fix| fix.replacement.strip_prefix('"')?.strip_suffix('"')) {
        Some(suggestion) => format!("{message}; did you mean `{suggestion}`?"),
        None => message,
    }
}

/// Describes the error that prevented `text` from parsing.
pub(super) fn for_parse_error(text: &str, error: &PolicyError) -> String {
    let mismatch = format!("expected {}, found {}", error.expected(), error.found());
    if error.lint_code() != LintCode::JsonSyntaxError {
        return mismatch;
    }

    let (before, after) = text.split_at_checked(error.span().start).unwrap_or_default();
    match before.trim_end().strip_suffix(',') {
        Some(before_comma) if after.starts_with(['}', ']']) => {
            let (line, column) = line_and_column(text, before_comma.len());
            format!("trailing comma at line {line}, column {column}")
        }
        _ => format!("{mismatch} at line {}, column {}", error.line(), error.column()),
    }
}

/// Returns the message for `code`, with `{}` in place of the subject.
fn template(code: LintCode) -> Option<&'static str> {
    Some(match code {
        LintCode::InvalidAction | LintCode::UnknownAction => "unknown action {}",
        LintCode::InvalidServiceInAction | LintCode::InvalidService | LintCode::UnknownService => {
            "unknown service in {}"
        }
        LintCode::InvalidGlobalConditionKey
        | LintCode::InvalidServiceConditionKey
        | LintCode::UnknownConditionKey => "unknown condition key {}",
        LintCode::RcpActionWithoutEffect => "resource control policies do not apply to {}",
        LintCode::UnknownResourceType => "unknown resource type in {}",
        LintCode::InvalidPartition => "unknown partition in {}",
        LintCode::InvalidArnRegion => "invalid Region in {}",
        LintCode::InvalidRegion => "invalid Region {}",
        LintCode::InvalidArnAccount => "account ID in {} is not 12 digits",
        LintCode::MissingArnRegion => "missing Region in {}",
        LintCode::MissingArnAccount => "missing account ID in {}",
        LintCode::ArnRegionNotAllowed => "unexpected Region in {}",
        LintCode::ArnAccountNotAllowed => "unexpected account ID in {}",
        LintCode::MissingQualifier => "multivalued key {} has no set qualifier",
        LintCode::MissingBraceInVariable => "missing closing brace in {}",
        LintCode::PassRoleWithStarInResource | LintCode::PassRoleWithStarInActionAndResource => {
            "{} allows passing any role to any service"
        }
        LintCode::AnyonePrincipalWithoutCondition => "{} allows any principal, with no condition",
        LintCode::UserEditableClaim => {
            "users can often edit {} at their identity provider; use `sub`, or a claim that only \
             administrators can set"
        }
        LintCode::ResourceMismatch => "{} applies to none of the statement's resources",
        LintCode::ResourceWithoutAction => "none of the statement's actions apply to {}",
        LintCode::TypeMismatch => "the operator does not match the type of {}",
        LintCode::WildcardWithoutLikeOperator => "the operator treats wildcards in {} literally",
        LintCode::RedundantAction
        | LintCode::RedundantResource
        | LintCode::RedundantPrincipal
        | LintCode::RedundantConditionValue => "{} is already covered by another entry",
        LintCode::EmptyArrayAction
        | LintCode::EmptyArrayResource
        | LintCode::EmptyArrayPrincipal
        | LintCode::EmptyArrayCondition
        | LintCode::EmptyObjectCondition
        | LintCode::EmptyObjectPrincipal => "{} is empty",
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
