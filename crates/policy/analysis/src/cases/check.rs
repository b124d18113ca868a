//! Runs one test case and compares the result with its expectation.

use std::collections::BTreeSet;

use super::{
    Loader,
    cache::PolicyCache,
    document,
    report::{Mismatch, Verdict},
    resolve::ResolvedCase,
    schema::{CaseSpec, DecidedBy, ErrorSpec, Expected, FileSpec, KindSpec, OneOrMany},
};
use crate::lint;
use tidegate_base::text::escape;
use tidegate_policy::{
    Decision, Effect, Explanation, PolicyDocument, PolicyError, PolicyType, Request, authorize,
    explain,
};

/// Runs one case. A case that is marked `known` is expected to fail, and fails if it passes.
pub(crate) fn run_case(
    file: &FileSpec,
    case: &CaseSpec,
    loader: Loader<'_>,
    cache: &PolicyCache,
) -> Verdict {
    let mismatches = if case.document.is_some() {
        check_document(file, case, loader).into_iter().collect()
    } else {
        match ResolvedCase::new(file, case, loader, cache) {
            Ok(inputs) => {
                let check = |request| compare(case, &inputs, &request);
                inputs.requests().filter_map(check).collect()
            }
            Err(error) => vec![setup_failure(case, &error.to_string())],
        }
    };

    match (mismatches.is_empty(), &case.known) {
        (true, None) => Verdict::Passed,
        (false, None) => Verdict::Failed { mismatches },
        (false, Some(reason)) => Verdict::Known { reason: reason.clone(), mismatches },
        (true, Some(reason)) => Verdict::Failed {
            mismatches: vec![Mismatch {
                about: "the case".to_owned(),
                expected: format!("a known failure: {reason}"),
                actual: "it passed; remove `known`".to_owned(),
                explanation: String::new(),
            }],
        },
    }
}

/// Describes a case whose policies or requests are invalid.
fn setup_failure(case: &CaseSpec, reason: &str) -> Mismatch {
    Mismatch {
        about: "the case".to_owned(),
        expected: case.expect.map_or("", Expected::as_str).to_owned(),
        actual: format!("could not be evaluated: {reason}"),
        explanation: String::new(),
    }
}

impl Expected {
    fn as_str(self) -> &'static str {
        match self {
            Self::Allowed => "allowed",
            Self::ImplicitDeny => "implicitDeny",
            Self::ExplicitDeny => "explicitDeny",
            Self::Malformed => "malformed",
            Self::WellFormed => "wellFormed",
        }
    }
}

impl DecidedBy {
    fn policy_type(self) -> PolicyType {
        match self {
            Self::Identity => PolicyType::Identity,
            Self::Boundary => PolicyType::Boundary,
            Self::Session => PolicyType::Session,
            Self::Resource => PolicyType::Resource,
            Self::Trust => PolicyType::Trust,
            Self::Scp => PolicyType::ServiceControl,
            Self::Rcp => PolicyType::ResourceControl,
            Self::Endpoint => PolicyType::VpcEndpoint,
        }
    }
}

/// The parts of a decision that a case specifies, as text for both comparison and display.
#[derive(PartialEq, Eq)]
struct Outcome {
    effect: &'static str,
    decided_by: Option<String>,
    sids: Option<BTreeSet<String>>,
}

impl Outcome {
    fn expected(case: &CaseSpec) -> Self {
        Self {
            effect: case.expect.map_or("", Expected::as_str),
            decided_by: case.decided_by.map(|by| by.policy_type().to_string()),
            sids: case.sids.as_ref().map(|sids| sids.0.iter().cloned().collect()),
        }
    }

    /// Returns the parts of `decision` that `case` has an expectation for.
    fn actual(decision: &Decision, case: &CaseSpec) -> Self {
        let effect = match decision.effect {
            Effect::Allow => Expected::Allowed,
            Effect::ImplicitDeny => Expected::ImplicitDeny,
            Effect::ExplicitDeny => Expected::ExplicitDeny,
        };
        let mut outcome = Self { effect: effect.as_str(), decided_by: None, sids: None };
        if case.decided_by.is_some() {
            let name = decision.policy_type.map(|policy_type| policy_type.to_string());
            outcome.decided_by = Some(name.unwrap_or_else(|| "nothing".to_owned()));
        }
        if case.sids.is_some() {
            let sids = decision.statements.iter().filter_map(|statement| statement.sid());
            outcome.sids = Some(sids.map(str::to_owned).collect());
        }
        outcome
    }

    fn text(&self) -> String {
        let mut text = self.effect.to_owned();
        if let Some(by) = &self.decided_by {
            text.extend([" by ", by]);
        }
        if let Some(sids) = &self.sids {
            let sids: Vec<&str> = sids.iter().map(String::as_str).collect();
            text.extend([" through [", &sids.join(", "), "]"]);
        }
        text
    }
}

/// Evaluates one request, and returns the mismatch if the case expects another decision.
fn compare(case: &CaseSpec, inputs: &ResolvedCase, request: &Request<'_>) -> Option<Mismatch> {
    let expected = Outcome::expected(case);
    let actual = Outcome::actual(&authorize(&inputs.policies, request), case);
    (expected != actual).then(|| Mismatch {
        about: format!("{} on {}", request.action, request.named_resource()),
        expected: expected.text(),
        actual: actual.text(),
        explanation: compact_text(&explain(&inputs.policies, request)),
    })
}

/// Parses and lints the case's `document` and compares the result with its expectation.
fn check_document(file: &FileSpec, case: &CaseSpec, loader: Loader<'_>) -> Option<Mismatch> {
    let document = case.document.as_ref()?;
    let policy = match document::resolve(&file.policies, document, "document", loader) {
        Ok(policy) => policy,
        Err(reason) => return Some(setup_failure(case, &reason)),
    };
    let kind = case.kind.unwrap_or(KindSpec::Identity).kind();
    let expects_error = case.expect == Some(Expected::Malformed);

    let (expected, actual) = match PolicyDocument::parse(&policy.text, kind) {
        Ok(_) if expects_error => ("malformed".to_owned(), "wellFormed".to_owned()),
        Ok(document) => {
            let codes = lint(&document).iter().map(|finding| finding.code.as_str()).collect();
            let expected = unmet_lint_expectation(case, &codes)?;
            (expected, format!("[{}]", Vec::from_iter(codes).join(", ")))
        }
        Err(error) if expects_error => {
            let unmet = case.error.as_ref().filter(|expected| !expected.matches(&error))?;
            (unmet.text(), error.to_string())
        }
        Err(error) => ("wellFormed".to_owned(), format!("malformed: {error}")),
    };
    let about = format!("document `{}`", policy.name);
    Some(Mismatch { about, expected, actual, explanation: String::new() })
}

/// Describes the lint codes that the case expects, unless `codes` meets that expectation.
fn unmet_lint_expectation(case: &CaseSpec, codes: &BTreeSet<&str>) -> Option<String> {
    let OneOrMany(required) = case.finds.clone().unwrap_or_default();
    let OneOrMany(forbidden) = case.does_not_find.clone().unwrap_or_default();
    let is_found = |code: &String| codes.contains(code.as_str());
    if required.iter().all(is_found) && !forbidden.iter().any(is_found) {
        return None;
    }
    Some(format!("[{}] and none of [{}]", required.join(", "), forbidden.join(", ")))
}

impl ErrorSpec {
    fn matches(&self, error: &PolicyError) -> bool {
        self.line.is_none_or(|line| line == error.line())
            && self.column.is_none_or(|column| column == error.column())
            && self.text.as_ref().is_none_or(|text| error.to_string().contains(text))
    }

    fn text(&self) -> String {
        let number = |value: Option<usize>| {
            value.map_or_else(|| "any".to_owned(), |value| value.to_string())
        };
        let text = self.text.as_deref().unwrap_or_default();
        format!("line {}, column {}: …{text}…", number(self.line), number(self.column))
    }
}

/// Returns the lines that are not blank, escaped so that a name cannot add one.
fn compact_text(explanation: &Explanation) -> String {
    let mut text = String::new();
    for line in explanation.lines().iter().filter(|line| !line.text.is_empty()) {
        text.push_str(&escape(&line.text));
        text.push('\n');
    }
    text
}
