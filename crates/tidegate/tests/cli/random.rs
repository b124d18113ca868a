//! Runs every analysis command on random inputs, and checks its claims against real decisions.
//!
//! The generator writes the files that a command reads, and builds the policy sets for the
//! evaluator itself. The expected decisions therefore depend on no loader and no flag handling.
//!
//! `TIDEGATE_TEST_SEED` is the first seed, `TIDEGATE_TEST_CASES` is the number of seeds, and
//! `TIDEGATE_PROGRAM` selects another binary.

#![expect(clippy::indexing_slicing, reason = "test helpers fail by panicking")]

mod compare;
mod coverage;
mod escalation;
mod export;
mod oracle;
mod policy;
mod queries;
mod requests;
mod review;
mod run;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use tidegate_policy::PolicyKind;

use self::{
    compare::Effect,
    coverage::Coverage,
    run::Run,
    world::{Form, Slot},
};

/// One round of cases. A seed selects the case at its remainder.
const CASES: &[fn(&mut Run)] = &[
    |run| compare::files(run, None, Effect::Any),
    |run| compare::files(run, Some(PolicyKind::Resource), Effect::Any),
    |run| compare::files(run, Some(PolicyKind::ServiceControl), Effect::OneKindOfCaller),
    |run| compare::files(run, Some(PolicyKind::ServiceControl), Effect::OnlyRootUsers),
    |run| compare::files(run, Some(PolicyKind::ServiceControl), Effect::OnlyRootUsers),
    |run| compare::worlds(run, Form::Account, None, Effect::Any),
    |run| compare::worlds(run, Form::Account, Some(Slot::Inline), Effect::OnlyAcrossAccounts),
    |run| compare::worlds(run, Form::Directory, None, Effect::OneKindOfCaller),
    |run| compare::worlds(run, Form::Directory, Some(Slot::Inline), Effect::OnlyAcrossAccounts),
    |run| compare::worlds(run, Form::Organization, None, Effect::Any),
    |run| compare::worlds(run, Form::Organization, Some(Slot::Trust), Effect::OnlyAcrossAccounts),
    |run| queries::check(run, Form::Account),
    |run| queries::check(run, Form::Directory),
    |run| queries::check(run, Form::Organization),
    |run| escalation::check(run, Form::Account),
    |run| escalation::check(run, Form::Directory),
    |run| escalation::check(run, Form::Organization),
    requests::on_files,
    requests::on_export,
    requests::in_test_file,
    review::bucket_policy,
    review::guardrail,
];

/// The rounds that it takes to cover every flag, and an incomplete export.
const ROUNDS_MIN: usize = 3;

fn check(rounds: usize) {
    let setting = |name: &str| std::env::var(name).ok().map(|n| n.parse::<usize>().unwrap());
    let first = setting("TIDEGATE_TEST_SEED").unwrap_or(0);
    let count = setting("TIDEGATE_TEST_CASES").unwrap_or(rounds * CASES.len());
    let (mut coverage, mut failed) = (Coverage::default(), Vec::new());
    for seed in first..first + count {
        let mut run = Run::new(seed, seed / CASES.len());
        if catch_unwind(AssertUnwindSafe(|| CASES[seed % CASES.len()](&mut run))).is_ok() {
            coverage.add(&run);
        } else {
            eprintln!(
                "seed {seed} failed after:\n{}\nto repeat it:\n  TIDEGATE_TEST_SEED={seed} \
                 TIDEGATE_TEST_CASES=1 cargo test --workspace --test cli random::\n",
                run.keep_files()
            );
            failed.push(seed);
        }
    }
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
    if first == 0 && count >= ROUNDS_MIN * CASES.len() {
        coverage.check();
    }
}

#[test]
fn analyses_agree_with_real_decisions() {
    check(ROUNDS_MIN);
}

mod release {
    #[test]
    #[ignore = "release check"]
    fn analyses_agree_with_real_decisions() {
        super::check(60);
    }
}
