//! Runs the cases in `testdata/review`. The module `case` describes their format.

use std::collections::BTreeMap;

use serde_json::json;
use tidegate_base::UnixMillis;

use super::{Edit, Finding, Options, Trusted, review};

mod case;

use case::Case;

/// 2026-01-01T00:00:00Z.
const NOW: UnixMillis = UnixMillis(1_767_225_600_000);

/// Runs every case in a file, and reports all that fail.
fn check(file: &str) {
    let cases: BTreeMap<String, Case> = tidegate_yaml::from_str(file).unwrap();
    assert!(!cases.is_empty());
    let mut failures = Vec::new();
    for (name, case) in &cases {
        let findings = run(case);
        let report: Vec<String> = findings.iter().flat_map(lines).collect();
        let mut problems = Vec::new();

        let headings: Vec<String> = findings.iter().map(heading).collect();
        if headings != case.findings {
            problems.push(format!("expected the findings {:?}", case.findings));
        }
        let is_shown = |text: &&String| report.iter().any(|line| line.contains(text.as_str()));
        let missing = case.shows.iter().filter(|text| !is_shown(text));
        problems.extend(missing.map(|text| format!("expected `{text}`")));
        problems.extend(case.hides.iter().filter(is_shown).map(|text| format!("found `{text}`")));
        if let Some(other) = &case.accepted_in {
            let accepted = run(&cases[&other.case]);
            if accepts_all(&accepted, &findings) != other.still_holds {
                problems.push(format!("expected `still_holds: {}`", other.still_holds));
            }
        }

        if !problems.is_empty() {
            failures.push(format!("{name}: {}\n  {}", problems.join("; "), report.join("\n  ")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn run(case: &Case) -> Vec<Finding> {
    let trusted = case.trusted.as_ref().map(|json| Trusted::parse(&json.to_string()).unwrap());
    let options = Options {
        now: NOW,
        trusted: &trusted.unwrap_or_default(),
        source_code: case.source_code.as_deref(),
        on_progress: &|_| {},
    };
    review(&case.change(), options).findings
}

/// Returns `true` if accepting the `accepted` findings lets all serious `findings` pass.
fn accepts_all(accepted: &[Finding], findings: &[Finding]) -> bool {
    let entries: Vec<_> = accepted.iter().filter_map(|found| found.acceptance.as_ref()).collect();
    let mut serious = findings.iter().filter(|finding| finding.kind.is_serious());
    serious.all(|finding| entries.iter().any(|entry| entry.accepts(finding)))
}

/// Returns a finding's kind, principal and resource.
fn heading(finding: &Finding) -> String {
    let mut words = vec![format!("{:?}", finding.kind).to_lowercase()];
    words.extend(finding.principal.clone());
    words.extend(finding.resource.iter().map(|resource| format!("on {resource}")));
    case::abbreviate(&words.join(" "))
}

fn lines(finding: &Finding) -> Vec<String> {
    let mut lines = vec![heading(finding)];
    lines.extend(finding.addresses.iter().map(|address| format!("at {address}")));
    lines.extend(finding.details.iter().map(|detail| format!("# {detail}")));
    for statement in &finding.statements {
        let sign = match statement.change {
            Edit::Added => '+',
            Edit::Removed => '-',
            Edit::Kept => '=',
        };
        lines.push(format!("{sign} {}", statement.text));
    }
    lines.iter().map(|line| case::abbreviate(line)).collect()
}

#[test]
fn identities() {
    check(include_str!("../../testdata/review/identities.yaml"));
}

#[test]
fn resources() {
    check(include_str!("../../testdata/review/resources.yaml"));
}

#[test]
fn guardrails() {
    check(include_str!("../../testdata/review/guardrails.yaml"));
}

#[test]
fn unknown_values() {
    check(include_str!("../../testdata/review/unknown-values.yaml"));
}

#[test]
fn services() {
    check(include_str!("../../testdata/review/services.yaml"));
}

#[test]
fn trusted() {
    check(include_str!("../../testdata/review/trusted.yaml"));
}

#[test]
fn workloads() {
    check(include_str!("../../testdata/review/workloads.yaml"));
}

#[test]
fn invalid_declarations_are_rejected() {
    let provider = |name: &str, audience: &str, subjects: &[&str]| {
        let provider = json!({"name": name, "audiences": [audience], "subjects": subjects});
        json!({"providers": [provider]})
    };
    let github = "token.actions.githubusercontent.com";
    let cases = [
        (json!({"account": []}), "unknown field"),
        (json!({"accounts": ["*"]}), "account"),
        (json!({"organization": "o-*"}), "not the ID of an organization"),
        (provider("https://idp.example.com", "a", &["b"]), "not the name of a provider"),
        (provider(github, "sts.amazonaws.com", &[]), "at least one"),
        (provider(github, "sts.amazonaws.com", &["*"]), "anyone can get a token"),
        (provider(github, "sts.amazonaws.com", &["repo:acme/*", "repo:a*"]), "anyone can get"),
        (provider("cognito-identity.amazonaws.com", "*", &["*"]), "anyone can get a token"),
    ];
    for (declarations, expected) in cases {
        let error = Trusted::parse(&declarations.to_string()).unwrap_err().to_string();
        assert!(error.contains(expected), "{declarations}: {error}");
    }
}
