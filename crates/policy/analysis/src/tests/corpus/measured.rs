//! Checks decisions against results recorded from AWS.

use std::fs;

use crate::cases::CaseFile;

use super::{load, testdata};

#[test]
fn decisions_match_aws_recordings() {
    let rows = fs::read_to_string(testdata().join("measured-decisions.jsonl")).unwrap();
    let rows: Vec<&str> = rows.lines().collect();
    let text = format!(r#"{{"cases":[{}]}}"#, rows.join(",\n"));
    let report = CaseFile::parse("measured-decisions.json", &text).unwrap().run(&load);
    let failed: Vec<String> = report.failed().map(ToString::to_string).collect();
    assert!(failed.is_empty(), "{} differ:\n{}", failed.len(), failed.join("\n"));
    assert_eq!(report.results.len(), 432);
}
