//! Golden tests for explanations. To regenerate the files, run `TIDEGATE_UPDATE=1 cargo test -p
//! tidegate-policy-analysis corpus::explained`.

use std::{collections::BTreeSet, fs};

use crate::cases::CaseFile;
use tidegate_policy::explain;

use super::{load, testdata};

fn file() -> CaseFile {
    let text = fs::read_to_string(testdata().join("explain/cases.yaml")).unwrap();
    CaseFile::parse("explain/cases.yaml", &text).unwrap_or_else(|e| panic!("{e}"))
}

#[test]
fn explanations_match_golden_files() {
    let file = file();
    let report = file.run(&load);
    assert!(report.passed(), "{:?}", report.failed().collect::<Vec<_>>());
    let dir = testdata().join("explain");
    let mut names = BTreeSet::new();
    for (name, situation) in file.resolved_cases(&load) {
        let situation = situation.unwrap();
        let request = situation.requests().next().unwrap();
        let actual = explain(&situation.policies, &request).to_string();
        let path = dir.join(format!("{name}.txt"));
        if std::env::var_os("TIDEGATE_UPDATE").is_some() {
            fs::write(&path, &actual).unwrap();
        }
        let expected = fs::read_to_string(&path).unwrap_or_default();
        assert_eq!(actual, expected, "{name}.txt is stale: run this test with TIDEGATE_UPDATE=1");
        names.insert(format!("{name}.txt"));
    }
    let found = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
    let found = found.filter(|path| path.extension().is_some_and(|extension| extension == "txt"));
    let name = |path: std::path::PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
    let found: BTreeSet<String> = found.map(name).collect();
    assert_eq!(found, names, "golden file without a matching case");
}
