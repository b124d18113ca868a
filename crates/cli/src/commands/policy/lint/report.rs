//! Lint results as text, JSON and `JUnit` XML.

use serde_json::{Value, json};
use tidegate_policy::LintLevel;
use tidegate_policy_analysis::{
    AppliedFix, Finding,
    cases::{self, CaseResult, Mismatch, Report, Verdict},
};

use super::LintResult;
use crate::commands::{human, policy::files};

impl LintResult {
    /// Formats a position as `file[ policy]:line:column`.
    fn location(&self, line: usize, column: usize) -> String {
        let policy =
            if self.policy.is_empty() { String::new() } else { format!(" {}", self.policy) };
        format!("{}{policy}:{line}:{column}", self.file)
    }
}

/// Renders the applied fixes, followed by the remaining findings.
pub(super) fn to_text(results: &[LintResult]) -> String {
    let mut text = String::new();
    let changed: usize = results.iter().map(|result| result.amendments.len()).sum();
    if changed > 0 {
        let mut table = human::new_table(&["fixed", "code", "replacement", "meaning"]);
        for result in results {
            for amendment in &result.amendments {
                let finding = &amendment.finding;
                let new_text = match amendment.fix.replacement.trim() {
                    "" => "(removed)".to_owned(),
                    replacement => replacement.lines().map(str::trim).collect::<Vec<_>>().join(" "),
                };
                table.add_row([
                    result.location(finding.line, finding.column),
                    finding.code.to_string(),
                    new_text,
                    if amendment.preserves_meaning { "unchanged" } else { "changed" }.to_owned(),
                ]);
            }
        }
        text += &human::render_table(&table);
    }
    for result in results {
        text += &result.diff;
    }
    let linted = results.iter().filter(|result| result.unknown.is_none()).count();
    let policies = files::pluralize(linted, "policy", "policies");
    if results.iter().all(|r| r.findings.is_empty() && r.error.is_none() && r.unknown.is_none()) {
        let count = if changed > 0 { "no remaining" } else { "no" };
        return text + &format!("{count} findings in {policies}\n");
    }
    let mut table = human::new_table(&["location", "level", "code", "message"]);
    for result in results {
        if let Some(error) = &result.error {
            table.add_row([result.file.as_str(), "error", "", error]);
        }
        if let Some(reason) = &result.unknown {
            table.add_row([result.file.as_str(), "unknown", "", reason]);
        }
        for finding in &result.findings {
            table.add_row([
                result.location(finding.line, finding.column),
                finding.code.level().to_string(),
                finding.code.to_string(),
                finding.message.to_string(),
            ]);
        }
    }
    text + &human::render_table(&table)
}

/// Renders a JSON array with one entry per policy.
pub(super) fn to_json(results: &[LintResult]) -> Value {
    let result_json = |result: &LintResult| {
        let change = |amendment: &AppliedFix| {
            json!({
                "finding": finding_json(&amendment.finding),
                "keeps_meaning": amendment.preserves_meaning,
            })
        };
        json!({
            "file": result.file,
            "policy": Some(&result.policy).filter(|policy| !policy.is_empty()),
            "error": result.error,
            "unknown": result.unknown,
            "findings": result.findings.iter().map(finding_json).collect::<Vec<_>>(),
            "changes": result.amendments.iter().map(change).collect::<Vec<_>>(),
            "diff": Some(&result.diff).filter(|diff| !diff.is_empty()),
        })
    };
    results.iter().map(result_json).collect()
}

fn finding_json(finding: &Finding) -> Value {
    json!({
        "line": finding.line,
        "column": finding.column,
        "statement": finding.statement,
        "level": finding.code.level().to_string(),
        "code": finding.code.as_str(),
        "subject": finding.subject,
        "message": finding.message,
        "description": finding.code.description(),
        "fix": finding.fix.as_ref().map(|fix| &fix.replacement),
    })
}

/// Renders `JUnit` XML with a suite per file and a test per policy. A test fails on findings at or
/// above `fail_on`.
pub(super) fn junit(results: &[LintResult], fail_on: LintLevel) -> String {
    let mut reports: Vec<Report> = Vec::new();
    for result in results {
        let case = CaseResult {
            name: if result.policy.is_empty() { "lint".to_owned() } else { result.policy.clone() },
            line: 0,
            source: None,
            covers: Vec::new(),
            verdict: verdict(result, fail_on),
        };
        match reports.last_mut().filter(|report| report.file == result.file) {
            Some(report) => report.results.push(case),
            None => reports.push(Report { file: result.file.clone(), results: vec![case] }),
        }
    }
    cases::junit(&reports)
}

fn verdict(result: &LintResult, fail_on: LintLevel) -> Verdict {
    let mismatch = |subject: String, actual: String, explanation: &str| Mismatch {
        about: subject,
        expected: "no findings".to_owned(),
        actual,
        explanation: explanation.to_owned(),
    };
    if let Some(error) = result.error.as_ref().or(result.unknown.as_ref()) {
        return Verdict::Failed {
            mismatches: vec![mismatch(result.file.clone(), error.clone(), "")],
        };
    }
    if !result.fails(fail_on) {
        return Verdict::Passed;
    }
    let subject = |finding: &Finding| {
        let location = result.location(finding.line, finding.column);
        let code = finding.code;
        mismatch(location, format!("{code} {}", finding.subject), &finding.message)
    };
    let failing = result.findings.iter().filter(|finding| finding.code.level() <= fail_on);
    Verdict::Failed { mismatches: failing.map(subject).collect() }
}
