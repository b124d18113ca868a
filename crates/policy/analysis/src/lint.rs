//! The policy linter: errors, likely mistakes and overly permissive statements, each with a stable
//! code.
//!
//! Codes and levels follow AWS's "IAM policy validation check reference". They are described on
//! [`LintCode`] and in `docs/reference/lint.md`. Services, actions, resource types and condition
//! keys are looked up in [`tidegate_policy::catalog`].
//!
//! Linting an AWS managed policy takes about 0.5 ms on average
//! (`cargo bench -p tidegate-policy-analysis`).

use core::fmt;

use tidegate_policy::{
    PolicyDocument, PolicyKind, Span, Version,
    catalog::Catalog,
    internals::{json, line_and_column},
    wildcard_matches,
};

mod access;
mod actions;
mod autofix;
mod claims;
mod conditions;
mod fix;
mod key_support;
mod message;
mod principals;
mod redundancy;
mod resources;
mod shape;
pub(crate) mod suggest;
pub mod validation;
mod values;
mod variables;
mod view;

pub use autofix::{AppliedFix, FixedPolicy, apply_fixes, apply_fixes_with};
pub use fix::Fix;
pub use tidegate_policy::{LintCode, LintLevel};
use view::{SpannedStr, StatementView};

/// A problem that the linter found in a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub code: LintCode,
    /// The 0-based statement index. `None` for findings about the whole policy and for parse
    /// errors.
    pub statement: Option<usize>,
    /// The 1-based line.
    pub line: usize,
    /// The 1-based column, in characters.
    pub column: usize,
    /// The byte range in the policy text.
    pub span: Span,
    /// A second value that is part of the problem, such as the entry that makes this one redundant.
    pub related: Option<Span>,
    /// The offending value as written. May be empty.
    pub subject: Box<str>,
    /// A description of this mistake. [`LintCode::description`] describes the rule.
    pub message: Box<str>,
    /// A suggested fix, if there is exactly one obvious choice.
    pub fix: Option<Fix>,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "line {}, column {}: {} {}",
            self.line,
            self.column,
            self.code.level(),
            self.code
        )?;
        if self.subject.is_empty() { Ok(()) } else { write!(f, ": `{}`", self.subject) }
    }
}

/// Lints a parsed policy.
///
/// Findings about the whole policy come first, followed by those of each statement in order of
/// severity.
///
/// ```
/// use tidegate_policy::{LintCode, PolicyDocument, PolicyKind};
/// use tidegate_policy_analysis::lint;
///
/// let text = r#"{"Version": "2012-10-17",
///     "Statement": {"Effect": "Allow", "Action": "iam:PassRole", "Resource": "*"}}"#;
/// let findings = lint(&PolicyDocument::parse(text, PolicyKind::Identity)?);
/// let codes: Vec<_> = findings.iter().map(|f| f.code).collect();
/// assert_eq!(codes, [LintCode::PassRoleWithStarInResource]);
/// # Ok::<(), tidegate_policy::PolicyError>(())
/// ```
pub fn lint(document: &PolicyDocument) -> Vec<Finding> {
    lint_with(document, Catalog::built_in())
}

fn lint_with(document: &PolicyDocument, catalog: &Catalog<'_>) -> Vec<Finding> {
    // The document was parsed from this source, so it is valid JSON.
    let Ok(parsed) = json::parse(document.source()) else { return Vec::new() };
    let Some(root) = parsed.root() else { return Vec::new() };
    let located = view::statements(root);

    let mut findings = Vec::new();
    let mut policy_diagnostics = Diagnostics::default();
    check_document(document, root, &mut policy_diagnostics);
    findings.extend(policy_diagnostics.into_findings(document, None));

    for (index, statement) in document.statements().iter().enumerate() {
        let view = StatementView::new(document, statement, located.get(index).copied(), catalog);
        let mut diagnostics = Diagnostics::default();
        check_statement(&view, &mut diagnostics);
        let earlier = document.statements().get(..index).unwrap_or_default();
        redundancy::check_statement(&view, earlier, &mut diagnostics);
        if let Some(&located) = located.get(index) {
            shape::check(located, &mut diagnostics);
        }
        findings.extend(diagnostics.into_findings(document, Some(index)));
    }
    findings
}

/// Parses and lints a policy. A parse error is returned as a single finding.
///
/// ```
/// use tidegate_policy::PolicyKind;
/// use tidegate_policy_analysis::lint_text;
///
/// let findings = lint_text("{\n  \"Statement\": {\"Effect\": \"Alow\"}\n}", PolicyKind::Identity);
/// assert_eq!(findings[0].to_string(), "line 2, column 27: error INVALID_EFFECT: `Alow`");
/// ```
pub fn lint_text(text: &str, kind: PolicyKind) -> Vec<Finding> {
    lint_text_with(text, kind, Catalog::built_in())
}

/// Like [`lint_text`], with a catalog that includes an account's own services.
pub fn lint_text_with(text: &str, kind: PolicyKind, catalog: &Catalog<'_>) -> Vec<Finding> {
    let error = match PolicyDocument::parse(text, kind) {
        Ok(document) => return lint_with(&document, catalog),
        Err(error) => error,
    };

    // No other parse error has an unambiguous fix.
    let fix = match error.lint_code() {
        LintCode::RoleTrustPolicyUnsupportedWildcardInPrincipal => {
            Some(Fix { span: error.span(), replacement: r#"{"AWS": "*"}"#.into() })
        }
        _ => None,
    };

    // `found` is either a value in backticks or a description.
    let name = error.found().strip_prefix('`').and_then(|found| found.split_once('`'));
    vec![Finding {
        code: error.lint_code(),
        statement: None,
        line: error.line(),
        column: error.column(),
        span: error.span(),
        related: None,
        subject: name.map_or("", |(name, _)| name).into(),
        message: message::for_parse_error(text, &error).into(),
        fix,
    }]
}

fn check_statement(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    access::check(view, diagnostics);
    actions::check(view, diagnostics);
    claims::check(view, diagnostics);
    key_support::check(view, diagnostics);
    conditions::check(view, diagnostics);
    principals::check(view, diagnostics);
    redundancy::check_lists(view, diagnostics);
    resources::check(view, diagnostics);
    values::check(view, diagnostics);
    variables::check(view, diagnostics);
}

/// Checks the policy as a whole: its version and its size.
fn check_document(
    document: &PolicyDocument,
    root: json::Located<'_, '_>,
    diagnostics: &mut Diagnostics,
) {
    if document.version() == Version::V2008 {
        let (span, fix) = fix::version_fix(document.source(), root);
        diagnostics.add_with_fix(LintCode::MissingVersion, SpannedStr { text: "", span }, fix);
    }

    // AWS, "IAM and STS quotas" and "Quotas for AWS Organizations": IAM ignores whitespace, but
    // Organizations counts it.
    let total_chars = document.source().chars().count();
    let (code, size, quota) = match document.kind() {
        PolicyKind::Identity | PolicyKind::Boundary => {
            (LintCode::PolicySizeExceedsIdentityPolicyQuota, document.counted_size(), 6144)
        }
        PolicyKind::Trust => {
            (LintCode::PolicySizeExceedsRoleTrustPolicyQuota, document.counted_size(), 2048)
        }
        PolicyKind::Session => {
            (LintCode::PolicySizeExceedsSessionPolicyQuota, document.counted_size(), 2048)
        }
        PolicyKind::ServiceControl => (LintCode::PolicySizeExceedsScpQuota, total_chars, 10_240),
        PolicyKind::ResourceControl => (LintCode::PolicySizeExceedsRcpQuota, total_chars, 5120),
        // Quotas for resource-based policies vary by service.
        PolicyKind::Resource => return,
    };
    if size > quota {
        diagnostics.add_at(code, root.span(), &format!("{size} of {quota}"));
    }
}

/// Collects findings before their lines and columns are computed.
#[derive(Debug, Default)]
struct Diagnostics(Vec<Diagnostic>);

#[derive(Debug)]
struct Diagnostic {
    code: LintCode,
    span: Span,
    related: Option<Span>,
    subject: Box<str>,
    fix: Option<Fix>,
}

impl Diagnostics {
    /// Reports a string of the policy.
    fn add(&mut self, code: LintCode, value: SpannedStr<'_>) {
        self.add_with_fix(code, value, None);
    }

    /// Reports `subject` at `span`.
    fn add_at(&mut self, code: LintCode, span: Span, subject: &str) {
        self.add(code, SpannedStr { text: subject, span });
    }

    fn add_with_fix(&mut self, code: LintCode, value: SpannedStr<'_>, fix: Option<Fix>) {
        let SpannedStr { text: subject, span } = value;
        self.0.push(Diagnostic { code, span, related: None, subject: subject.into(), fix });
    }

    /// Sets [`Finding::related`] of the finding that was added last.
    fn relate(&mut self, related: Span) {
        if let Some(last) = self.0.last_mut() {
            last.related = Some(related);
        }
    }

    /// Returns the findings, sorted by severity and then by position.
    fn into_findings(
        mut self,
        document: &PolicyDocument,
        statement: Option<usize>,
    ) -> Vec<Finding> {
        self.0.sort_by_key(|diagnostic| {
            (diagnostic.code.level(), diagnostic.span.start, diagnostic.code)
        });

        let mut findings = Vec::with_capacity(self.0.len());
        for Diagnostic { code, span, related, subject, fix } in self.0 {
            let (line, column) = line_and_column(document.source(), span.start);
            let message = message::for_finding(code, &subject, fix.as_ref()).into();
            findings.push(Finding {
                code,
                statement,
                line,
                column,
                span,
                related,
                subject,
                message,
                fix,
            });
        }
        findings
    }
}

/// Returns `true` if `pattern` matches `action`, ignoring case.
fn matches_action(pattern: &str, action: &str) -> bool {
    wildcard_matches(&pattern.to_ascii_lowercase(), &action.to_ascii_lowercase())
}

#[cfg(test)]
mod tests;
