//! Decisions that were measured at AWS.

use std::fs;

use crate::cases::CaseFile;

use super::{load, testdata};

#[test]
fn decisions_are_those_that_were_measured() {
    let rows = fs::read_to_string(testdata().join("measured-decisions.jsonl")).unwrap();
    let rows: Vec<&str> = rows.lines().collect();
    let text = format!(r#"{{"cases":[{}]}}"#, rows.join(",\n"));
    let report = CaseFile::read("measured-decisions.json", &text).unwrap().run(&load);
    let failed: Vec<String> = report.failed().map(ToString::to_string).collect();
    assert!(failed.is_empty(), "{} differ:\n{}", failed.len(), failed.join("\n"));
    assert_eq!(report.results.len(), 432);
}
