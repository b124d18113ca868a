//! Searches for a counterexample to every proof, by running the evaluator on random requests.

use std::{cell::Cell, sync::Arc};

use proptest::{
    prelude::*,
    test_runner::{Config, RngAlgorithm, TestRng, TestRunner},
};
use serde_json::{Value as Json, json};
use tidegate_policy::{CompiledPolicy, PolicyKind, PolicySet, Request, ResourceFacts, authorize};

use super::case::compile;
use crate::{
    checks::{CheckResult, PolicyType, no_new_access},
    reachability::{
        AccessChange, CompareScope, Exposure, Outcome, Target, TrustZone, Witness, compare,
        external_access, isolate_policy, who_can,
    },
    snapshot::{Account, AccountDetails},
};

mod vocabulary;

use vocabulary::{Generator, OWNER};

const KINDS: [PolicyKind; 3] = [PolicyKind::Identity, PolicyKind::Resource, PolicyKind::Trust];
/// The number of requests with which each proof is attacked.
const REQUESTS: usize = 200;

fn config(cases: u32) -> Config {
    Config { cases, max_shrink_iters: 0, failure_persistence: None, ..Config::default() }
}

/// Returns a runner that generates the same cases every time.
fn fixed(cases: u32) -> TestRunner {
    TestRunner::new_with_rng(config(cases), TestRng::deterministic_rng(RngAlgorithm::ChaCha))
}

/// Runs `check` with a generator for each case, and fails unless proofs and refutations are both
/// common and unknown results are rare.
fn run(
    mut runner: TestRunner,
    check: impl Fn(&mut Generator, PolicyKind) -> Result<Vec<Outcome>, TestCaseError>,
) {
    let counts = [(); 3].map(|()| Cell::new(0));
    let inputs = (0..KINDS.len()).prop_perturb(|kind, rng| (KINDS[kind], rng));
    let result = runner.run(&inputs, |(kind, rng)| {
        for outcome in check(&mut Generator::new(rng), kind)? {
            counts[outcome as usize].update(|count| count + 1);
        }
        Ok(())
    });
    assert!(result.is_ok(), "{}", result.unwrap_err().to_string().split("minimal").next().unwrap());
    let [proved, unknown, refuted] = counts.map(Cell::into_inner);
    let total = proved + unknown + refuted;
    println!("{proved} proved, {unknown} unknown, {refuted} refuted");
    assert!(proved * 12 > total && refuted * 12 > total && unknown * 6 < total);
}

/// Compiles a policy. Like a reference policy, a trust policy need not be attachable.
fn policy(statements: &[Json], kind: PolicyKind) -> Arc<CompiledPolicy> {
    let grammar = if kind.has_principals() { PolicyKind::Resource } else { kind };
    compile(&json!({"Version": "2012-10-17", "Statement": statements}), grammar)
}

/// Returns `true` if `set` allows the request, and a resource policy in it does so explicitly.
fn allows(set: &PolicySet, witness: &Witness) -> bool {
    let tag = witness.context.get("aws:ResourceTag/team").map(|value| &*value.as_slice()[0]);
    let facts = ResourceFacts {
        policy_must_allow: set.resource.is_some(),
        tags: tag.map(|tag| ("team".into(), tag.into())).into_iter().collect(),
        organization: None,
    };
    let resource_facts = witness.facts.as_ref().or(Some(&facts));
    authorize(&witness.policies(set), &Request { resource_facts, ..witness.request() }).is_allowed()
}

/// Fails if `new` allows a random request that `old` does not.
fn attack(
    generator: &mut Generator,
    kind: PolicyKind,
    [old, new]: [&Arc<CompiledPolicy>; 2],
) -> Result<(), TestCaseError> {
    let (before, after) = (isolate_policy(old, kind), isolate_policy(new, kind));
    for _ in 0..REQUESTS {
        let request = generator.request(kind);
        prop_assert!(
            !allows(&after, &request) || allows(&before, &request),
            "{request}\nold: {}\nnew: {}",
            old.text(),
            new.text()
        );
    }
    Ok(())
}

fn attack_checks(runner: TestRunner) {
    run(runner, |generator, kind| {
        let [one, other] = generator.pair(kind).map(|statements| policy(&statements, kind));
        let policy_type =
            if kind.has_principals() { PolicyType::Resource } else { PolicyType::Identity };
        let check = |[old, new]: [&Arc<CompiledPolicy>; 2]| {
            Ok(match no_new_access(old.text(), new.text(), policy_type, &|| true).unwrap() {
                CheckResult::Pass => {
                    attack(generator, kind, [old, new]).map(|()| Outcome::Proved)?
                }
                CheckResult::Fail(reasons) => {
                    prop_assert!(!reasons.is_empty());
                    Outcome::Refuted
                }
                CheckResult::Unknown(_) => Outcome::Unknown,
            })
        };
        [[&one, &other], [&other, &one]].into_iter().map(check).collect()
    });
}

fn attack_comparisons(runner: TestRunner) {
    run(runner, |generator, kind| {
        let [old, new] = generator.pair(kind).map(|statements| policy(&statements, kind));
        let (before, after) = (isolate_policy(&old, kind), isolate_policy(&new, kind));
        let found = compare(&before, &after, &CompareScope::all_callers(&before, &after, None));
        for difference in &found.differences {
            let is_widened = difference.change == AccessChange::Widened;
            let decisions = [&before, &after].map(|set| allows(set, &difference.witness));
            prop_assert_eq!(decisions, [!is_widened, is_widened], "{}", difference.witness);
        }
        let changes =
            [(AccessChange::Widened, [&old, &new]), (AccessChange::Narrowed, [&new, &old])];
        for (change, policies) in changes {
            if found.outcome(change) == Outcome::Proved {
                attack(generator, kind, policies)?;
            }
        }
        Ok(changes.map(|(change, _)| found.outcome(change)).to_vec())
    });
}

fn attack_outsider_lists(runner: TestRunner) {
    let owner = OWNER.parse().ok();
    let account = Account::new(&AccountDetails::default(), owner).unwrap();
    let zone = TrustZone { accounts: [account.id].into(), ..TrustZone::default() };
    run(runner, |generator, _| {
        let kind = PolicyKind::Resource;
        let [statements, _] = generator.pair(kind);
        let policy = policy(&statements, kind);
        let external = external_access(&account, &zone, "arn:aws:s3:::b", &policy, false);
        let target =
            Target { policy: Some(&policy), ..Target::new("s3:GetObject", "arn:aws:s3:::b/*") };
        let mut rows = who_can(&account, &target);
        rows.retain(|row| row.caller.principal.account != owner && row.outcome != Outcome::Proved);
        let set = isolate_policy(&policy, kind);
        for _ in 0..REQUESTS {
            let request =
                Witness { resource_account: owner, owner: None, ..generator.request(kind) };
            let caller = request.principal.account;
            if caller == owner || request.resource.contains(":c/") || !allows(&set, &request) {
                continue;
            }
            let exposure = if caller.is_some() { Exposure::Account } else { Exposure::Any };
            prop_assert_ne!(
                external.outcome(exposure),
                Outcome::Proved,
                "{}\n{}",
                request,
                policy.text()
            );
            let is_listed = rows.iter().any(|row| {
                let listed = &row.caller.principal;
                listed.account == caller
                    || &*row.caller.name == "*"
                    || row.caller.name == request.principal.entity_id
                    || listed.canonical_user_id.is_some()
            });
            prop_assert!(
                is_listed || request.action.name() != "GetObject",
                "{request}\n{}",
                policy.text()
            );
        }
        let listed = rows.iter().map(|row| row.outcome).max().unwrap_or_default();
        Ok(vec![external.outcome(Exposure::Any), listed])
    });
}

#[test]
fn no_request_contradicts_a_passed_check() {
    attack_checks(fixed(48));
}

#[test]
fn no_request_contradicts_a_comparison() {
    attack_comparisons(fixed(8));
}

#[test]
fn no_outsider_is_missed() {
    attack_outsider_lists(fixed(10));
}

mod release {
    use super::*;

    #[test]
    #[ignore = "release check"]
    fn no_request_contradicts_a_passed_check() {
        attack_checks(TestRunner::new(config(2048)));
    }

    #[test]
    #[ignore = "release check"]
    fn no_request_contradicts_a_comparison() {
        attack_comparisons(TestRunner::new(config(64)));
    }

    #[test]
    #[ignore = "release check"]
    fn no_outsider_is_missed() {
        attack_outsider_lists(TestRunner::new(config(256)));
    }
}
