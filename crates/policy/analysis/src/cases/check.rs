//! Runs one test case and compares the result with its expectation.

use std::collections::BTreeSet;

use super::{
    Loader, document,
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

pub(crate) fn run_case(file: &FileSpec, case: &CaseSpec, loader: Loader<'_>) -> Verdict {
    let mismatches = if case.document.is_some() {
        check_document(file, case, loader).into_iter().collect()
    } else {
        match ResolvedCase::new(file, case, loader) {
            Ok(inputs) => {
                let check = |request| compare(case, &inputs, &request);
                inputs.requests().filter_map(check).collect()
            }
            Err(e) => vec![setup_failure(case, &e.to_string())],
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

    fn actual(decision: &Decision, case: &CaseSpec) -> Self {
        let effect = match decision.effect {
            Effect::Allow => Expected::Allowed,
            Effect::ImplicitDeny => Expected::ImplicitDeny,
            Effect::ExplicitDeny => Expected::ExplicitDeny,
        };
        let by = || decision.policy_type.map_or("nothing".to_owned(), |by| by.to_string());
        let sids =
            || decision.statements.iter().filter_map(|s| s.sid().map(str::to_owned)).collect();
        Self {
            effect: effect.as_str(),
            decided_by: case.decided_by.map(|_| by()),
            sids: case.sids.as_ref().map(|_| sids()),
        }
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
    let result = PolicyDocument::parse(&policy.text, kind);
    let mismatch = |expected: String, actual: String| {
        let about = format!("document `{}`", policy.name);
        Some(Mismatch { about, expected, actual, explanation: String::new() })
    };
    let wants_error = case.expect == Some(Expected::Malformed);
    match (&result, wants_error) {
        (Ok(_), true) => mismatch("malformed".to_owned(), "wellFormed".to_owned()),
        (Err(e), false) => mismatch("wellFormed".to_owned(), format!("malformed: {e}")),
        (Err(e), true) => {
            let expected_value =
                case.error.as_ref().filter(|expected_value| !expected_value.matches(e))?;
            mismatch(expected_value.text(), e.to_string())
        }
        (Ok(document), false) => {
            let actual_codes: BTreeSet<&str> =
                lint(document).iter().map(|f| f.code.as_str()).collect();
            let codes = |list: &Option<OneOrMany<String>>| list.clone().unwrap_or_default().0;
            let (expected_value, forbidden) = (codes(&case.finds), codes(&case.does_not_find));
            let is_correct = expected_value.iter().all(|code| actual_codes.contains(code.as_str()))
                && !forbidden.iter().any(|code| actual_codes.contains(code.as_str()));
            if is_correct {
                return None;
            }
            let actual_codes: Vec<&str> = actual_codes.into_iter().collect();
            let expected =
                format!("[{}] and none of [{}]", expected_value.join(", "), forbidden.join(", "));
            mismatch(expected, format!("[{}]", actual_codes.join(", ")))
        }
    }
}

impl ErrorSpec {
    fn matches(&self, error: &PolicyError) -> bool {
        self.line.is_none_or(|line| line == error.line())
            && self.column.is_none_or(|column| column == error.column())
            && self.text.as_ref().is_none_or(|text| error.to_string().contains(text))
    }

    fn text(&self) -> String {
        let number = |n: Option<usize>| n.map_or_else(|| "any".to_owned(), |n| n.to_string());
        let text = self.text.as_deref().unwrap_or_default();
        format!("line {}, column {}: …{text}…", number(self.line), number(self.column))
    }
}

/// Returns the lines that are not blank, escaped so that a name cannot add one.
fn compact_text(explanation: &Explanation) -> String {
    let lines = explanation.lines().into_iter().filter(|line| !line.text.is_empty());
    lines.fold(String::new(), |all, line| all + &escape(&line.text) + "\n")
}
