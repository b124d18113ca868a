//! Runs the cases in `testdata/escalation`, whose README describes their format.

use std::{collections::BTreeSet, fs, path::PathBuf};

use super::{Limit, Outcome, STEP_ACTIONS};

mod scenario;
mod services;
mod surface;
mod unchanged;

use scenario::Scenario;

const REFERENCE: &str = "../../../docs/reference/escalation-steps.md";

fn locate(path: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// A scenario and its expected result.
struct Check {
    name: String,
    scenario: String,
    expected: String,
}

impl Check {
    fn actions(&self) -> impl Iterator<Item = &str> {
        self.expected.split(' ').filter(|word| word.contains(':'))
    }
}

/// Returns the cases of all files. Each is a check followed by its variations.
fn cases() -> Vec<Vec<Check>> {
    let mut cases: Vec<Vec<Check>> = Vec::new();
    for entry in fs::read_dir(locate("testdata/escalation")).unwrap() {
        let path = entry.unwrap().path();
        if path.ends_with("README.md") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap().replace("\n  ", " ");
        for case in text.split("\n\n") {
            let title = case.lines().next().unwrap();
            let lines = case.lines().filter(|line| !line.starts_with('#'));
            let (checks, base): (Vec<_>, Vec<_>) = lines.partition(|line| line.contains("=> "));
            assert!(checks[0].starts_with("=> "), "{title}");
            let checks = checks.iter().map(|line| {
                let (edits, expected) = line.split_once("=> ").unwrap();
                let scenario = edits.split_terminator(" & ").fold(base.join("\n"), edit);
                Check { name: format!("{title} {edits}"), scenario, expected: expected.to_owned() }
            });
            cases.push(checks.collect());
        }
    }
    cases
}

fn edit(scenario: String, edit: &str) -> String {
    if let Some(line) = edit.strip_prefix("+ ") {
        return scenario + "\n" + line.trim();
    }
    let (old, new) = edit.strip_prefix("~ ").and_then(|e| e.split_once(" -> ")).expect(edit);
    assert!(scenario.contains(old), "`{old}` is not in {scenario}");
    scenario.replace(old, new.trim())
}

/// Formats an outcome as the cases do.
fn summarize(outcome: &Outcome) -> String {
    let (kind, path) = match outcome {
        Outcome::NoPath => return "none".to_owned(),
        Outcome::Unknown { reason: Limit::Unreadable(_) } => {
            return "unknown Unreadable".to_owned();
        }
        Outcome::Unknown { reason: Limit::PassRole { .. } } => {
            return "unknown PassRole".to_owned();
        }
        Outcome::Unknown { reason: Limit::Unmodeled(_) } => return "unknown Unmodeled".to_owned(),
        Outcome::Unknown { reason } => return format!("unknown {reason:?}"),
        Outcome::Certain(path) => ("certain", path),
        Outcome::Conditional(path) => ("conditional", path),
        Outcome::Possible(path) => ("possible", path),
    };
    let conditions: BTreeSet<_> = path.conditions().iter().map(|c| c.kind).collect();
    let mut words = vec![kind.to_owned()];
    words.extend(conditions.iter().map(|kind| format!("{kind:?}")));
    words.extend(path.exceptions.first().map(|_| "Exceptions".to_owned()));
    words.extend(path.steps.iter().map(|step| step.action.clone()));
    words.join(" ")
}

/// Returns a description of the difference, if the search does not give the expected result.
fn check(Check { name, scenario, expected }: &Check) -> Option<String> {
    let outcome = Scenario::parse(scenario).search();
    let actual = summarize(&outcome);
    let [mut found, mut wanted] = [&actual, expected].map(|s| s.split(' ').collect::<Vec<_>>());
    if wanted.pop_if(|word| *word == "..").is_some() {
        found.retain(|word| wanted.contains(word));
    }
    found.sort_unstable();
    wanted.sort_unstable();
    let mut steps = outcome.path().into_iter().flat_map(|path| &path.steps);
    if let Some(step) = steps.find(|step| step.statements.is_empty()) {
        return Some(format!("{name}\n  no statement allows {step}"));
    }
    (found != wanted).then(|| format!("{name}\n  expected {expected}\n  found    {actual}"))
}

fn assert_all(checks: &[Check]) {
    let failed: Vec<_> = checks.iter().filter_map(check).collect();
    assert!(failed.is_empty(), "{} of {}:\n{}", failed.len(), checks.len(), failed.join("\n"));
}

#[test]
fn cases_have_their_expected_results() {
    assert_all(&cases().into_iter().flatten().collect::<Vec<_>>());
}

#[test]
fn every_step_has_a_case_and_a_near_miss() {
    let cases = cases();
    let with_miss = cases.iter().filter(|case| case.iter().any(|check| check.expected == "none"));
    let covered: BTreeSet<_> = with_miss.flat_map(|case| case[0].actions()).collect();
    // These authorize a part of another call, so a path does not list them as steps.
    let is_part = |action: &str| {
        ["iam:PassRole", "iam:AddRoleToInstanceProfile", "sts:TagSession", "sts:SetSourceIdentity"]
            .contains(&action)
    };
    let is_varied = |action: &str| {
        cases.iter().flatten().any(|check| check.expected == "none" && check.name.contains(action))
    };
    let is_covered = |a: &str| if is_part(a) { is_varied(a) } else { covered.contains(a) };
    let missing: Vec<_> = STEP_ACTIONS.iter().filter(|action| !is_covered(action)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn an_scp_blocks_every_iam_step() {
    for case in cases() {
        let Check { name, scenario, .. } = &case[0];
        for action in case[0].actions().filter(|action| action.starts_with("iam:")) {
            let scp = format!("scp: allow *; deny {action}");
            let found =
                summarize(&Scenario::parse(&format!("{scenario}\n{scp}\nb:{scp}")).search());
            assert!(!found.split(' ').any(|word| word == action), "{name}: {found}");
        }
    }
}

#[test]
fn the_reference_lists_the_iam_and_sts_actions() {
    let page = fs::read_to_string(locate(REFERENCE)).unwrap();
    let (page, _) = page.split_once(services::HEADER).unwrap();
    let cells = page.lines().filter_map(|row| row.split('|').nth(2));
    let listed: BTreeSet<_> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    let actions: BTreeSet<_> = STEP_ACTIONS.iter().copied().collect();
    let different: Vec<_> = listed.symmetric_difference(&actions).collect();
    assert!(different.is_empty(), "{different:?}");
}

#[test]
fn exceptions_have_a_canonical_text() {
    for (policy, expected) in [
        ("allow *; deny S3:deletebucket,iam:*", "iam:* | s3:DeleteBucket"),
        ("allow !s3:DeleteBucket,IAM:*", "iam:* | s3:DeleteBucket"),
        ("allow !iam:*,s3:*; allow !iam:*,ec2:*", "iam:*"),
        ("allow !iam:*; allow iam:GetUser,s3:*", "iam:*, apart from iam:GetUser"),
        ("allow !iam:*; deny * on arn:aws:s3:::a", "* on arn:aws:s3:::a | iam:*"),
        ("allow !iam:* on !arn:aws:s3:::a", "* on arn:aws:s3:::a | iam:*"),
        ("allow !iam:*; deny s3:* if aws:PrincipalArn ArnNotEquals user/eve", "iam:*"),
        (
            "allow !iam:*; deny s3:* if s3:prefix StringLike b,a",
            r#"iam:* | s3:* if s3:prefix StringLike "a", "b""#,
        ),
    ] {
        let outcome = Scenario::parse(&format!("user/eve: {policy}")).search();
        let found = Vec::from_iter(outcome.path().expect(policy).exceptions.clone());
        assert_eq!(found.join(" | "), expected, "{policy}");
    }
}

#[test]
fn attaching_almost_any_policy_takes_little_work() {
    let names = "aws:policy/Admin*,aws:policy/IAM*";
    let start = "user/eve: in staff; allow iam:AttachGroupPolicy if iam:PolicyARN StringNotLike";
    let text = format!("{start} {names}\ngroup/staff\nsearch: work 50000");
    let outcome = Scenario::parse(&text).search();
    assert!(
        matches!(&outcome, Outcome::Certain(path) if path.exceptions.is_empty()),
        "{outcome:?}"
    );
}

#[test]
fn a_step_lists_a_bounded_number_of_statements() {
    let allows = ["user/eve: allow iam:PutUserPolicy"; 40].join("\n");
    let outcome = Scenario::parse(&allows).search();
    // The evaluator reports one allow for each policy type.
    assert_eq!(outcome.path().unwrap().steps[0].statements.len(), 1);
}

#[test]
fn hints_that_are_cut_off_never_hide_a_path() {
    let result = |work: usize| {
        let long = format!("{}*", "?".repeat(200));
        let text = format!(
            "user/eve: tag a {}; allow iam:TagUser; \
             allow iam:PassRole if aws:PrincipalTag/a StringLike {long}; \
             allow * if aws:PrincipalTag/b StringEquals yes\nsearch: work {work}",
            "a".repeat(250)
        );
        Scenario::parse(&text).search()
    };
    for work in 0..30 {
        assert_ne!(summarize(&result(work)), "none", "work {work}");
    }
    assert!(result(100_000).path().is_some());
}

#[test]
fn long_patterns_count_as_work() {
    let result = |length| {
        let (tag, name) = ("a".repeat(length), "${aws:PrincipalTag/a}".repeat(length));
        let allows = vec![format!("allow sts:AssumeRole on role/{name}"); 20].join("; ");
        let text = format!("user/eve: tag a {tag}; {allows}\nsearch: work 100");
        summarize(&Scenario::parse(&text).search())
    };
    assert_eq!([result(1), result(250)], ["none", "unknown Work"]);
}
