//! Checks that every entry in the checklist of AWS rules has a case, and that cases refer only to
//! existing entries.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use super::{reports, testdata};

/// Rules by group, then by slug.
type Checklist = BTreeMap<String, BTreeMap<String, String>>;

fn checklist() -> BTreeMap<String, String> {
    let text = fs::read_to_string(testdata().join("checklist.yaml")).unwrap();
    let groups: Checklist = tidegate_yaml::from_str(&text).unwrap();
    let entries = groups.into_iter().flat_map(|(group, entries)| {
        entries.into_iter().map(move |(slug, rule)| (format!("{group}/{slug}"), rule))
    });
    entries.collect()
}

#[test]
fn checklist_and_cases_match() {
    let checklist = checklist();
    let mut covered = BTreeSet::new();
    for report in reports() {
        for case in report.results {
            for slug in case.covers {
                assert!(
                    checklist.contains_key(&slug),
                    "{}: `{}`: no entry `{slug}`",
                    report.file,
                    case.name
                );
                covered.insert(slug);
            }
        }
    }
    let missing: Vec<String> = checklist
        .iter()
        .filter(|(slug, _)| !covered.contains(*slug))
        .map(|(slug, rule)| format!("{slug}: {rule}"))
        .collect();
    assert!(
        missing.is_empty(),
        "{} entries without a case:\n{}",
        missing.len(),
        missing.join("\n")
    );
}

/// Each pitfall needs two entries: one that triggers it and a near miss that does not.
#[test]
fn each_pitfall_has_near_miss() {
    let checklist = checklist();
    let traps: Vec<&String> = checklist.keys().filter(|slug| slug.starts_with("trap/")).collect();
    assert!(traps.len() >= 20, "only {}", traps.len());
    for slug in traps {
        let other = match slug.strip_suffix("/near") {
            Some(trap) => trap.to_owned(),
            None => format!("{slug}/near"),
        };
        assert!(checklist.contains_key(&other), "{slug} has no counterpart");
    }
}
