//! AWS-compatible policy validation, with AWS's error messages and order of checks.
//!
//! AWS rejects some policies that [`PolicyDocument::parse`](crate::PolicyDocument::parse) accepts,
//! such as those with wildcards in a service prefix, unparsable values or unterminated variables. A
//! node runs these checks before accepting a policy from a caller. They do not run when applying
//! Raft log entries, because voters on different builds must reach the same result.
//!
//! ```
//! use tidegate_policy::{PolicyKind, aws};
//!
//! let text = r#"{"Statement": {"Effect": "Allow", "Action": "*:Get*", "Resource": "*"}}"#;
//! let error = aws::check(text, PolicyKind::Identity).unwrap_err();
//! let message = "Action vendors (e.g., aws, ec2, etc.) must not contain wildcards.";
//! assert_eq!(error.aws_message(), message);
//! assert_eq!((error.line(), error.column()), (1, 45));
//!
//! let error = aws::check_managed(text).unwrap_err();
//! assert_eq!(error.aws_message(), "Policy document must be version 2012-10-17 or greater.");
//! ```

use std::borrow::Cow;

use crate::{
    LintCode, PolicyError, PolicyKind,
    document::Span,
    json,
    parse::{DOCUMENT_MAX, SyntaxError},
};

mod actions;
mod identity;
mod principals;
mod resources;
mod statement;
mod trust;
mod values;
mod variables;

/// AWS's generic error message.
const SYNTAX: &str = "Syntax errors in policy.";
/// AWS's only error message for organization policies.
const ORGANIZATION: &str =
    "The provided policy document does not meet the requirements of the specified policy type.";
/// AWS's message for errors found by its legacy parser.
const LEGACY: &str = "The policy failed legacy parsing";
const SID: &str = "Statement IDs (SID) must be alpha-numeric. \
    Check that your input satisfies the regular expression [0-9A-Za-z]*";

/// A syntax error and the message that AWS returns for it.
#[derive(Debug)]
struct AwsViolation {
    message: Cow<'static, str>,
    error: SyntaxError,
}

impl From<SyntaxError> for AwsViolation {
    fn from(error: SyntaxError) -> Self {
        Self { message: SYNTAX.into(), error }
    }
}

type CheckResult = Result<(), AwsViolation>;

fn reject<T>(
    message: impl Into<Cow<'static, str>>,
    code: LintCode,
    span: Span,
    expected: &str,
    found: &str,
) -> Result<T, AwsViolation> {
    let error =
        SyntaxError { code, span, expected: expected.to_owned(), found: format!("`{found}`") };
    Err(AwsViolation { message: message.into(), error })
}

/// Returns an error if AWS would reject the policy. Identity policies are checked as inline
/// policies.
///
/// Also call [`PolicyDocument::parse`](crate::PolicyDocument::parse), which has further checks.
pub fn check(text: &str, kind: PolicyKind) -> Result<(), PolicyError> {
    validate(text, kind, kind == PolicyKind::Boundary)
        .map_err(|e| e.error.into_policy_error(text, kind, e.message))
}

/// Returns an error if AWS would reject the managed policy. Managed policies must have version
/// 2012-10-17.
pub fn check_managed(text: &str) -> Result<(), PolicyError> {
    let kind = PolicyKind::Identity;
    validate(text, kind, true).map_err(|e| e.error.into_policy_error(text, kind, e.message))
}

/// Returns AWS's error message for a policy that the parser rejected.
pub(crate) fn error_message(text: &str, kind: PolicyKind) -> Cow<'static, str> {
    let fallback = match kind {
        PolicyKind::ServiceControl | PolicyKind::ResourceControl => ORGANIZATION,
        _ => SYNTAX,
    };
    validate(text, kind, false).err().map_or(fallback.into(), |violation| violation.message)
}

fn validate(text: &str, kind: PolicyKind, managed: bool) -> CheckResult {
    // The parser reports oversized documents.
    if text.len() > DOCUMENT_MAX {
        return Ok(());
    }
    let inline = matches!(kind, PolicyKind::Identity | PolicyKind::Boundary);
    if inline && text.starts_with(' ') {
        let message = "JSON strings must not have leading spaces";
        let span = Span { start: 0, end: 1 };
        return reject(message, LintCode::JsonSyntaxError, span, "`{` as the first character", " ");
    }
    let parsed = json::parse(text).map_err(|e| AwsViolation {
        message: invalid_json_message(kind).into(),
        error: SyntaxError::from(e),
    })?;
    let Some(root) = parsed.root() else { return Ok(()) };
    match kind {
        PolicyKind::Trust | PolicyKind::Resource => trust::check(root, kind),
        PolicyKind::ServiceControl => identity::check(root, kind, false)
            .map_err(|violation| AwsViolation { message: ORGANIZATION.into(), ..violation }),
        // The parser already enforces all known RCP rules.
        PolicyKind::ResourceControl => Ok(()),
        _ => identity::check(root, kind, managed),
    }
}

/// Returns AWS's error message for invalid JSON.
fn invalid_json_message(kind: PolicyKind) -> &'static str {
    match kind {
        PolicyKind::Identity | PolicyKind::Boundary => SYNTAX,
        PolicyKind::Session => "The policy is not in the valid JSON format.",
        PolicyKind::Trust => "This policy contains invalid Json",
        PolicyKind::Resource => "Policies must be valid JSON and the first byte must be '{'",
        PolicyKind::ServiceControl | PolicyKind::ResourceControl => ORGANIZATION,
    }
}

#[cfg(test)]
mod tests;
