//! Refuses the policies that AWS refuses, in AWS's order and words.
//!
//! [`PolicyDocument::parse`](crate::PolicyDocument::parse) accepts more than AWS, which also
//! rejects these: names with a wildcard where it wants a known word, values that can't be
//! read, variables that never end. A node asks here before it takes a policy from a caller. What is
//! applied from a log does not ask: voters of two builds must agree on it.
//!
//! ```
//! use tidegate_policy::{PolicyKind, aws};
//!
//! let text = r#"{"Statement": {"Effect": "Allow", "Action": "*:Get*", "Resource": "*"}}"#;
//! let error = aws::check(text, PolicyKind::Identity).unwrap_err();
//! let sentence = "Action vendors (e.g., aws, ec2, etc.) must not contain wildcards.";
//! assert_eq!(error.aws_sentence(), sentence);
//! assert_eq!((error.line(), error.column()), (1, 45));
//!
//! let error = aws::check_managed(text).unwrap_err();
//! assert_eq!(error.aws_sentence(), "Policy document must be version 2012-10-17 or greater.");
//! ```

use std::borrow::Cow;

use crate::{
    LintCode, PolicyError, PolicyKind,
    document::Span,
    json,
    parse::{DOCUMENT_MAX, Wrong},
};

mod actions;
mod identity;
mod principals;
mod resources;
mod statement;
mod trust;
mod values;
mod variables;

/// AWS's sentence where it says no more.
const SYNTAX: &str = "Syntax errors in policy.";
/// Its only sentence on the policies of organizations.
const ORGANIZATION: &str =
    "The provided policy document does not meet the requirements of the specified policy type.";
/// Its sentence on what only its older parser reads.
const LEGACY: &str = "The policy failed legacy parsing";
const SID: &str = "Statement IDs (SID) must be alpha-numeric. \
    Check that your input satisfies the regular expression [0-9A-Za-z]*";

/// A mistake and AWS's sentence on it.
#[derive(Debug)]
struct Refused {
    sentence: Cow<'static, str>,
    wrong: Wrong,
}

impl From<Wrong> for Refused {
    fn from(wrong: Wrong) -> Self {
        Self { sentence: SYNTAX.into(), wrong }
    }
}

type Checked = Result<(), Refused>;

fn refuse<T>(
    sentence: impl Into<Cow<'static, str>>,
    code: LintCode,
    span: Span,
    expected: &str,
    found: &str,
) -> Result<T, Refused> {
    let wrong = Wrong { code, span, expected: expected.to_owned(), found: format!("`{found}`") };
    Err(Refused { sentence: sentence.into(), wrong })
}

/// Refuses a policy that AWS refuses. An identity policy is taken as an inline one.
///
/// Call [`PolicyDocument::parse`](crate::PolicyDocument::parse) afterwards: it refuses more.
pub fn check(text: &str, kind: PolicyKind) -> Result<(), PolicyError> {
    look(text, kind, kind == PolicyKind::Boundary).map_err(|e| e.wrong.told(text, kind, e.sentence))
}

/// Refuses a managed policy that AWS refuses: those must have version 2012-10-17.
pub fn check_managed(text: &str) -> Result<(), PolicyError> {
    let kind = PolicyKind::Identity;
    look(text, kind, true).map_err(|e| e.wrong.told(text, kind, e.sentence))
}

/// AWS's sentence on a text that the parser refuses.
pub(crate) fn sentence(text: &str, kind: PolicyKind) -> Cow<'static, str> {
    let other = match kind {
        PolicyKind::ServiceControl | PolicyKind::ResourceControl => ORGANIZATION,
        _ => SYNTAX,
    };
    look(text, kind, false).err().map_or(other.into(), |refused| refused.sentence)
}

fn look(text: &str, kind: PolicyKind, managed: bool) -> Checked {
    // The parser says what is wrong with it.
    if text.len() > DOCUMENT_MAX {
        return Ok(());
    }
    let inline = matches!(kind, PolicyKind::Identity | PolicyKind::Boundary);
    if inline && text.starts_with(' ') {
        let sentence = "JSON strings must not have leading spaces";
        let span = Span { start: 0, end: 1 };
        return refuse(
            sentence,
            LintCode::JsonSyntaxError,
            span,
            "`{` as the first character",
            " ",
        );
    }
    let read = json::read(text)
        .map_err(|e| Refused { sentence: no_json(kind).into(), wrong: Wrong::from(e) })?;
    let Some(root) = read.root() else { return Ok(()) };
    match kind {
        PolicyKind::Trust | PolicyKind::Resource => trust::check(root, kind),
        PolicyKind::ServiceControl => identity::check(root, kind, false)
            .map_err(|refused| Refused { sentence: ORGANIZATION.into(), ..refused }),
        // The parser knows all that is known of them.
        PolicyKind::ResourceControl => Ok(()),
        _ => identity::check(root, kind, managed),
    }
}

/// AWS's sentence on what is no JSON.
fn no_json(kind: PolicyKind) -> &'static str {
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
