//! Runs the conformance corpus, derived from AWS's documentation, against the engine and the
//! reference evaluator.

mod agreement;
mod checklist;
mod explained;
mod guide;
mod measured;
mod naive;

use std::{collections::BTreeSet, fs, path::PathBuf};

use crate::cases::{CaseFile, Report};

/// Guards against removing cases by accident.
const CASES_MIN: usize = 600;

fn testdata() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../engine/testdata")
}

/// Loads a `file:` reference, relative to the cases directory.
fn load(file: &str) -> Result<String, String> {
    fs::read_to_string(testdata().join("cases").join(file)).map_err(|e| format!("`{file}`: {e}"))
}

fn paths() -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = fs::read_dir(testdata().join("cases"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "yaml"))
        .collect();
    paths.sort();
    paths
}

/// Returns all case files, sorted by name.
fn files() -> Vec<CaseFile> {
    let read = |path: PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        CaseFile::parse(&name, &fs::read_to_string(&path).unwrap())
            .unwrap_or_else(|e| panic!("{e}"))
    };
    paths().into_iter().map(read).collect()
}

fn reports() -> Vec<Report> {
    files().iter().map(|file| file.run(&load)).collect()
}

#[test]
fn all_cases_match_aws_documentation() {
    let reports = reports();
    let failed: Vec<String> = reports
        .iter()
        .flat_map(|report| report.failed().map(|case| format!("{}: {case}", report.file)))
        .collect();
    let run: usize = reports.iter().map(|report| report.results.len()).sum();
    assert!(failed.is_empty(), "{} of {run} cases failed:\n{}", failed.len(), failed.join("\n"));
    assert!(run >= CASES_MIN, "only {run} cases ran");
}

#[test]
fn cases_have_source_and_unique_name() {
    let mut names = BTreeSet::new();
    for report in reports() {
        for case in report.results {
            assert!(case.source.is_some(), "{}: `{}` has no source", report.file, case.name);
            assert!(case.line > 0, "{}: `{}` has no line", report.file, case.name);
            assert!(
                names.insert(case.name.clone()),
                "{}: duplicate case name `{}`",
                report.file,
                case.name
            );
        }
    }
}

/// Checks that the corpus can fail: inverting the expected effect must fail every decision case.
#[test]
fn cases_fail_when_expectation_is_inverted() {
    for path in paths() {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).unwrap();
        let inverted = text
            .replace("expect: allowed", "expect: turned")
            .replace("expect: implicitDeny", "expect: allowed")
            .replace("expect: explicitDeny", "expect: allowed")
            .replace("expect: turned", "expect: implicitDeny");
        let file = CaseFile::parse(&name, &inverted).unwrap();
        let report = file.run(&load);
        let failed = report.failed().chain(report.known());
        let failed: BTreeSet<&str> = failed.map(|case| case.name.as_str()).collect();
        for (case, _) in file.resolved_cases(&load) {
            assert!(failed.contains(case), "{name}: `{case}` passes with either effect");
        }
    }
}

mod release {
    use super::*;

    #[test]
    #[ignore = "release check"]
    fn corpus_detects_injected_bugs() {
        let files = files();
        let fails = || files.iter().any(|file| file.run(&load).failed().next().is_some());
        assert!(!fails(), "without a bug");
        // This bug is in the index over composed policies; cases evaluate one policy at a time.
        assert_eq!(
            tidegate_policy::internals::undetected_bugs(fails),
            ["IndexIgnoresTextAfterWildcard"]
        );
    }
}
