//! The linter's findings as the `ValidatePolicy` operation of IAM Access Analyzer reports them.
//!
//! Pipelines block on AWS's codes and ignore them by name, so checks that AWS does not have are
//! left out. A policy that does not parse always has a finding.

mod codes;
mod location;

use tidegate_policy::{
    PolicyDocument, PolicyKind, ResourceBlock, Span, Statement,
    catalog::{Catalog, Service},
    internals::json::{self, Json, Located},
    wildcard_matches,
};

pub use self::location::{Location, Locator, PathElement, Position};
use super::{
    LintCode, LintLevel, lint_text_with,
    view::{member, statements},
};

/// Maximum number of comparisons between a catalog action and a resource or condition. AWS managed
/// policies need less than a tenth.
const COMPARISONS_MAX: usize = 10_000_000;
/// The largest quota for an identity policy, that of a role's inline policies.
const IDENTITY_POLICY_QUOTA: usize = 10_240;
const REFERENCE_URL: &str =
    "https://docs.aws.amazon.com/IAM/latest/UserGuide/access-analyzer-reference-policy-checks.html";

/// The intended use of the policy that is being validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Anything that takes this kind of policy.
    Kind(PolicyKind),
    /// An unspecified resource, which can be a role.
    AnyResource,
    /// A resource of the service with this prefix, such as `s3`.
    ResourceOf(&'static str),
}

/// A finding of `ValidatePolicy`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issue {
    /// AWS's issue code.
    pub code: &'static str,
    /// The finding type.
    pub level: LintLevel,
    /// A description of this mistake.
    pub details: String,
    /// The byte ranges of the values involved. A [`Locator`] converts them to AWS's form.
    pub spans: Vec<Span>,
}

impl Issue {
    /// Returns the URL of the check in AWS's reference.
    pub fn learn_more_link(&self) -> String {
        // AWS lists these checks as errors, even where they are only warnings here.
        let is_error = self.code.starts_with("INVALID_") && !self.code.ends_with("_REFERENCE");
        let level = if is_error { LintLevel::Error } else { self.level };
        let section = match level {
            LintLevel::Error => "error",
            LintLevel::SecurityWarning => "security-warning",
            LintLevel::Warning => "general-warning",
            LintLevel::Suggestion => "suggestion",
        };
        let check = self.code.to_ascii_lowercase().replace('_', "-");
        format!("{REFERENCE_URL}#access-analyzer-reference-policy-checks-{section}-{check}")
    }
}

/// The error for a policy that would take too long to validate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the policy combines too many wildcard actions, resources and conditions")]
pub struct TooComplex;

/// Validates a policy. The most severe issues come first, since some clients read only one page.
///
/// # Errors
/// [`TooComplex`] if the policy exceeds the work limit.
pub fn validate(
    text: &str,
    target: Target,
    catalog: &Catalog<'_>,
) -> Result<Vec<Issue>, TooComplex> {
    let parsed = json::parse(text).ok();
    let located = parsed.as_ref().and_then(json::Document::root).map(statements);
    let located = located.unwrap_or_default();
    let kind = match target {
        Target::Kind(kind) => kind,
        Target::AnyResource if is_trust_policy(&located) => PolicyKind::Trust,
        Target::AnyResource | Target::ResourceOf(_) => PolicyKind::Resource,
    };

    let document = PolicyDocument::parse(text, kind).ok();
    let parsed_statements = document.as_ref().map_or_default(PolicyDocument::statements);
    let work = parsed_statements.iter().map(|statement| comparisons(catalog, statement));
    if work.fold(0, usize::saturating_add) > COMPARISONS_MAX {
        return Err(TooComplex);
    }

    // The linter applies the smaller quota of a managed policy, but the target may be inline.
    let fits_inline =
        document.as_ref().is_some_and(|document| document.counted_size() <= IDENTITY_POLICY_QUOTA);
    let mut findings = lint_text_with(text, kind, catalog);
    if fits_inline {
        findings.retain(|finding| finding.code != LintCode::PolicySizeExceedsIdentityPolicyQuota);
    }

    let mut issues: Vec<Issue> = findings.iter().filter_map(codes::to_issue).collect();
    if let Target::ResourceOf(service) = target
        && document.is_some()
    {
        for statement in located {
            check_service(statement, service, &mut issues);
        }
    }
    issues.sort_by_key(|issue| issue.level);
    Ok(issues)
}

/// Estimates the work of linting a statement, without expanding its actions.
fn comparisons(catalog: &Catalog<'_>, statement: &Statement) -> usize {
    let patterns = statement.actions.listed().iter();
    let actions: usize = patterns.map(|pattern| matches_max(catalog, pattern)).sum();
    let resources = match &statement.resources {
        ResourceBlock::Resource(resources) => resources.len(),
        ResourceBlock::NotResource(_) | ResourceBlock::None => 0,
    };
    actions.saturating_mul(1 + resources + statement.conditions.len())
}

/// Returns an upper bound on the number of actions that `pattern` matches.
fn matches_max(catalog: &Catalog<'_>, pattern: &str) -> usize {
    if !pattern.contains(['*', '?']) {
        return 1;
    }
    let count = |service: &Service<'_>| service.actions().len();
    match pattern.split_once(':') {
        Some((prefix, _)) if !prefix.contains(['*', '?']) => {
            catalog.service(prefix).map_or(1, count)
        }
        _ => catalog.services().map(count).sum(),
    }
}

/// Returns the strings of a statement's element, with their spans.
fn strings<'d>(statement: Located<'d, '_>, element: &str) -> Vec<(&'d str, Span)> {
    let items = member(statement, element).into_iter().flat_map(Located::one_or_many);
    items
        .filter_map(|item| match item.value() {
            Json::String(text) => Some((&**text, item.span())),
            _ => None,
        })
        .collect()
}

fn has_resource(statement: Located<'_, '_>) -> bool {
    member(statement, "Resource").or_else(|| member(statement, "NotResource")).is_some()
}

/// Returns `true` if the statements name an STS action and no resource.
fn is_trust_policy(located: &[Located<'_, '_>]) -> bool {
    let mut actions = located.iter().flat_map(|statement| strings(*statement, "Action"));
    !located.iter().copied().any(has_resource)
        && actions.any(|(action, _)| action.to_ascii_lowercase().starts_with("sts:"))
}

/// Checks that a statement names a resource, and only actions and resources of `service`.
fn check_service(statement: Located<'_, '_>, service: &str, issues: &mut Vec<Issue>) {
    let mut report = |code, details, span| {
        issues.push(Issue { code, level: LintLevel::Error, details, spans: vec![span] });
    };
    if !has_resource(statement) {
        let code = LintCode::MissingResource;
        report(code.as_str(), code.description().to_owned(), statement.span());
    }
    // Policies of Object Lambda access points can also name the S3 actions and resources behind it.
    let services = [service, service.split('-').next().unwrap_or(service)];
    let is_foreign = |prefix: &str| {
        !services.iter().any(|service| wildcard_matches(&prefix.to_ascii_lowercase(), service))
    };
    let details = |text: &str| format!("`{text}` is not supported in a policy for {service}");
    for (action, span) in strings(statement, "Action") {
        if action.split_once(':').is_some_and(|(prefix, _)| is_foreign(prefix)) {
            report(codes::UNSUPPORTED_ACTION, details(action), span);
        }
    }
    for (resource, span) in strings(statement, "Resource") {
        if resource.split(':').nth(2).is_some_and(is_foreign) {
            report("UNSUPPORTED_RESOURCE_ARN_IN_POLICY", details(resource), span);
        }
    }
}

#[cfg(test)]
mod tests;
