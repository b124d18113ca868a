//! Policy validation errors.

use std::borrow::Cow;

use crate::{
    LintCode,
    document::{PolicyKind, Span},
};

/// An error in a policy document, with its location.
///
/// ```
/// use tidegate_policy::{PolicyDocument, PolicyKind};
///
/// let text = r#"{"Statement": [{"Effect": "Alow"}]}"#;
/// let error = PolicyDocument::parse(text, PolicyKind::Identity).unwrap_err();
/// assert_eq!(error.aws_message(), "Syntax errors in policy.");
/// let detail = "Line 1, column 27: expected `Allow` or `Deny`, found `Alow`";
/// assert_eq!(error.to_string(), format!("Syntax errors in policy. {detail}"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message} {}", self.hint())]
pub struct PolicyError {
    pub(crate) kind: PolicyKind,
    pub(crate) message: Cow<'static, str>,
    pub(crate) lint_code: LintCode,
    pub(crate) span: Span,
    pub(crate) line: usize,
    pub(crate) column: usize,
    pub(crate) expected: Box<str>,
    pub(crate) found: Box<str>,
}

impl PolicyError {
    /// Returns AWS's error message for this policy. If the policy has several errors, this
    /// describes the one that AWS reports first.
    pub fn aws_message(&self) -> &str {
        &self.message
    }

    /// Returns what AWS's message leaves out: where the error is, and what was expected there.
    pub fn hint(&self) -> String {
        let Self { line, column, expected, found, .. } = self;
        format!("Line {line}, column {column}: expected {expected}, found {found}")
    }

    /// Returns the one-based line.
    pub fn line(&self) -> usize {
        self.line
    }

    /// Returns the one-based column, in characters.
    pub fn column(&self) -> usize {
        self.column
    }

    /// Returns a description of what was expected.
    pub fn expected(&self) -> &str {
        &self.expected
    }

    /// Returns a description of what was found.
    pub fn found(&self) -> &str {
        &self.found
    }

    /// Returns the location of the error. For a missing element, this is the enclosing object.
    pub fn span(&self) -> Span {
        self.span
    }

    /// Returns the lint code that identifies the kind of error.
    pub fn lint_code(&self) -> LintCode {
        self.lint_code
    }

    /// Returns AWS's error code for a malformed policy of this kind.
    pub fn code(&self) -> &'static str {
        match self.kind {
            PolicyKind::Resource => "MalformedPolicy",
            PolicyKind::ServiceControl | PolicyKind::ResourceControl => {
                "MalformedPolicyDocumentException"
            }
            _ => "MalformedPolicyDocument",
        }
    }
}
