//! Checks symbolic evaluation and policy comparison against the evaluator.

use crate::reachability::{
    AccessChange, CompareScope, Outcome, SymbolicRequest, Unknowns, Verdict, compare,
    evaluate_symbolic,
};
use proptest::{prelude::*, sample::select};
use tidegate_policy::{PolicyKind, authorize};

use crate::tests::{
    case::{ACCOUNT, CallerIdentity, PolicyJsonSet, RequestSpec, compile_all},
    generate::{policy, policy_sets, request_spec},
    oracle,
    words::{ACTION_PATTERNS, RESOURCE_PATTERNS},
};

/// Returns action and resource patterns that match the request, falling back to its literal values.
fn matching_patterns(spec: &RequestSpec, action: &str, resource: &str) -> (String, String) {
    let pattern = |pattern: &str, text: &str| {
        let matches = tidegate_policy::wildcard_matches(pattern, text);
        if matches { pattern.to_owned() } else { text.to_owned() }
    };
    let lower = spec.action.to_ascii_lowercase();
    (pattern(&action.to_ascii_lowercase(), &lower), pattern(resource, spec.resource))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2048, ..ProptestConfig::default() })]

    #[test]
    fn symbolic_evaluation_matches_evaluator(
        texts in policy_sets(),
        spec in request_spec(),
        action in select(&ACTION_PATTERNS[..]),
        resource in select(&RESOURCE_PATTERNS[..]),
        session_known in any::<bool>(),
    ) {
        let set = compile_all(&texts);
        let owned = spec.build();
        let request = owned.request();
        let (action, resource) = matching_patterns(&spec, action, resource);
        let mut principal = owned.principal.clone();
        if !session_known {
            principal.session = None;
        }
        let found = evaluate_symbolic(&set, &SymbolicRequest {
            resource_account: request.resource_account,
            policy_must_allow: request.resource_facts.is_some_and(|facts| facts.policy_must_allow),
            open: if session_known { Unknowns::Nothing } else { Unknowns::Session },
            ..SymbolicRequest::new(&principal, &action, &resource)
        });
        let allowed = authorize(&set, &request).is_allowed();
        prop_assert_eq!(found.formula().evaluate(&request), allowed, "{:#?}", found);
        match found.verdict() {
            Verdict::Always => prop_assert!(allowed),
            Verdict::Never => prop_assert!(!allowed),
            Verdict::When(formula) => prop_assert_eq!(formula.evaluate(&request), allowed),
        }
    }
}

/// The property test is weak if most generated formulas are constant.
#[test]
fn generator_covers_all_verdicts() {
    use proptest::{strategy::ValueTree, test_runner::TestRunner};
    let mut runner = TestRunner::deterministic();
    let mut counts = [0; 3];
    for _ in 0..1_000 {
        let texts = policy_sets().new_tree(&mut runner).unwrap().current();
        let spec = request_spec().new_tree(&mut runner).unwrap().current();
        let owned = spec.build();
        let found = evaluate_symbolic(
            &compile_all(&texts),
            &SymbolicRequest::new(&owned.principal, &spec.action, spec.resource),
        );
        counts[match found.verdict() {
            Verdict::Always => 0,
            Verdict::Never => 1,
            Verdict::When(_) => 2,
        }] += 1;
    }
    assert!(counts.iter().all(|times| *times >= 50), "{counts:?}");
}

/// Generates an old and a new policy set that differ in one policy type. Many pairs have a single
/// policy each, so that conditions determine the outcome.
fn versions() -> impl Strategy<Value = (PolicyJsonSet, PolicyJsonSet)> {
    let one = || {
        policy(PolicyKind::Identity)
            .prop_map(|policy| PolicyJsonSet { identity: vec![policy], ..PolicyJsonSet::default() })
    };
    prop_oneof![2 => whole_versions(), 3 => (one(), one())]
}

fn whole_versions() -> impl Strategy<Value = (PolicyJsonSet, PolicyJsonSet)> {
    (policy_sets(), policy_sets(), 0..7_u8).prop_map(|(old, other, which)| {
        let mut new = old.clone();
        match which {
            0 | 1 => new.identity = other.identity,
            2 => new.boundary = other.boundary,
            3 => new.session = other.session,
            4 => (new.resource, new.trust) = (other.resource, other.trust),
            5 => new.service_control = other.service_control,
            _ => new.resource_control = other.resource_control,
        }
        (old, new)
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn comparison_finds_every_changed_decision(
        (old, new) in versions(),
        specs in prop::collection::vec(request_spec(), 24),
    ) {
        let (old, new) = (compile_all(&old), compile_all(&new));
        let first = &specs[0];
        let mut principal = first.build().principal;
        principal.session = None;
        let owner = first.owner.map(|owner| owner.parse().unwrap());
        let scope = CompareScope { owner, ..CompareScope::for_principal(principal) };
        prop_assert!(compare(&old, &old, &scope).differences.is_empty());
        let found = compare(&old, &new, &scope);
        for difference in &found.differences {
            let request = difference.witness.request();
            let allowed = |set| authorize(set, &request).is_allowed();
            let decided = (allowed(&old), allowed(&new));
            prop_assert_eq!(decided.0, difference.change == AccessChange::Narrowed);
            prop_assert_eq!(decided.1, difference.change == AccessChange::Widened);
        }
        // Try the context of every generated request with the same caller. A comparison covers only
        // one owner's resources.
        let has_same_owner = |spec: &&RequestSpec| {
            oracle::named_account(spec.resource).is_none_or(|a| a == first.owner.unwrap_or(ACCOUNT))
        };
        for spec in specs.iter().filter(has_same_owner) {
            let mut spec = RequestSpec { owner: first.owner, facts: None, ..spec.clone() };
            let session = spec.caller.session.take();
            spec.caller = first.caller.clone();
            spec.caller.session = session.filter(|_| {
                !matches!(
                    spec.caller.identity,
                    CallerIdentity::Service(_)
                        | CallerIdentity::Provider(_)
                        | CallerIdentity::Anonymous
                )
            });
            let owned = spec.build();
            let allowed = |set| authorize(set, &owned.request()).is_allowed();
            let change = match (allowed(&old), allowed(&new)) {
                (false, true) => AccessChange::Widened,
                (true, false) => AccessChange::Narrowed,
                _ => continue,
            };
            prop_assert!(
                found.outcome(change) != Outcome::Proved,
                "{:#?}\n{:#?}",
                spec,
                found
            );
        }
    }
}

/// The comparison property is meaningful only if some comparisons are complete and find
/// differences.
#[test]
fn generator_covers_complete_comparisons() {
    use proptest::{strategy::ValueTree, test_runner::TestRunner};
    let mut runner = TestRunner::deterministic();
    let (mut complete, mut different, mut equal) = (0, 0, 0);
    for _ in 0..60 {
        let (old, new) = versions().new_tree(&mut runner).unwrap().current();
        let owned = request_spec().new_tree(&mut runner).unwrap().current().build();
        let scope = CompareScope::for_principal(owned.principal);
        let found = compare(&compile_all(&old), &compile_all(&new), &scope);
        complete += usize::from(found.limits.is_empty());
        different += usize::from(found.limits.is_empty() && !found.differences.is_empty());
        equal += usize::from(found.limits.is_empty() && found.differences.is_empty());
    }
    assert!(complete >= 15 && different >= 5 && equal >= 5, "{complete} {different} {equal}");
}
