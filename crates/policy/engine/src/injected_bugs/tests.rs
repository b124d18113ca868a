//! Checks that the differential test finds every injected bug. `tidegate-policy-analysis` checks
//! the same for the conformance corpus.

use proptest::{strategy::Strategy, strategy::ValueTree, test_runner::TestRunner};

use super::{ALL, ENABLED};

// Shared with `tests/evaluation`, which cannot enable bugs.
#[path = "../../tests/evaluation/case.rs"]
mod case;
#[path = "../../tests/evaluation/compare.rs"]
mod compare;
#[path = "../../tests/evaluation/generate.rs"]
mod generate;
#[path = "../../tests/evaluation/language.rs"]
mod language;
#[path = "../../tests/evaluation/oracle.rs"]
mod oracle;
#[path = "../../tests/evaluation/words.rs"]
mod words;

/// The number of cases in one run of the differential test.
const CASES_MAX: usize = 4_096;

#[test]
fn detects_every_injected_bug() {
    let mut runner = TestRunner::deterministic();
    let cases = (generate::policy_sets(), generate::request_spec());
    let mut undetected = ALL.to_vec();
    let mut found = Vec::new();
    for case in 1..=CASES_MAX {
        let (texts, spec) = cases.new_tree(&mut runner).unwrap().current();
        let specs = [spec];
        assert_eq!(compare::difference(&texts, &specs), None, "without a bug");
        undetected.retain(|bug| {
            ENABLED.set(Some(*bug));
            let differs = compare::difference(&texts, &specs).is_some();
            ENABLED.set(None);
            if differs {
                found.push((case, *bug));
            }
            !differs
        });
        if undetected.is_empty() {
            break;
        }
    }
    for (case, bug) in &found {
        println!("{bug:?}: case {case}");
    }
    assert_eq!(undetected, [], "not found within {CASES_MAX} cases");
}
