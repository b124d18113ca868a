//! Checks that fixes marked as meaning-preserving do not change any decision.

use crate::apply_fixes;
use proptest::{prelude::*, sample::select, strategy::ValueTree, test_runner::TestRunner};
use serde_json::Value as Json;
use tidegate_policy::{PolicyKind, authorize};

use super::{
    case::{PolicyJsonSet, compile_all},
    generate::{policy, request_spec},
};

/// Returns the fixed policy and the number of fixes, or the original if any fix changes its
/// meaning.
fn apply_safe_fixes(policy: &Json, kind: PolicyKind) -> (Json, usize) {
    let fixed = apply_fixes(&policy.to_string(), kind);
    if fixed.applied.iter().all(|amendment| amendment.preserves_meaning) {
        (serde_json::from_str(&fixed.text).unwrap(), fixed.applied.len())
    } else {
        (policy.clone(), 0)
    }
}

/// Builds a policy set in which `policy` determines every decision.
fn single_policy_set(policy: Json, kind: PolicyKind) -> PolicyJsonSet {
    match kind {
        PolicyKind::Identity => {
            PolicyJsonSet { identity: vec![policy], ..PolicyJsonSet::default() }
        }
        _ => PolicyJsonSet {
            resource: Some(policy),
            trust: kind == PolicyKind::Trust,
            identity: vec![serde_json::json!({
                "Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}
            })],
            ..PolicyJsonSet::default()
        },
    }
}

fn any_policy() -> impl Strategy<Value = (PolicyKind, Json)> {
    let kinds =
        vec![PolicyKind::Identity, PolicyKind::Identity, PolicyKind::Resource, PolicyKind::Trust];
    select(kinds).prop_flat_map(|kind| (Just(kind), policy(kind)))
}

/// Halves the case count: linting scans the whole catalog, so a case costs about 100 decisions.
fn config() -> ProptestConfig {
    let default = ProptestConfig::default();
    ProptestConfig { cases: default.cases / 2, ..default }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn safe_fixes_preserve_decisions(
        (kind, policy) in any_policy(), specs in prop::collection::vec(request_spec(), 100),
    ) {
        let (fixed, fix_count) = apply_safe_fixes(&policy, kind);
        if fix_count > 0 {
            let [before, after] =
                [policy, fixed].map(|policy| compile_all(&single_policy_set(policy, kind)));
            for spec in specs {
                let owned = spec.build();
                let [before, after] = [&before, &after].map(|set| authorize(set, &owned.request()));
                prop_assert_eq!(before.effect, after.effect, "{:?}", spec);
                prop_assert_eq!(before.policy_type, after.policy_type, "{:?}", spec);
            }
        }
    }

    #[test]
    fn fixing_is_idempotent((kind, policy) in any_policy()) {
        let once = apply_fixes(&policy.to_string(), kind);
        let again = apply_fixes(&once.text, kind);
        prop_assert_eq!(&again.applied, &[]);
        prop_assert_eq!(again.text, once.text);
    }
}

#[test]
fn generator_often_produces_fixable_policies() {
    let mut runner = TestRunner::deterministic();
    let mut any = || any_policy().new_tree(&mut runner).unwrap().current();
    let changed =
        (0..200).map(|_| any()).filter(|(kind, policy)| apply_safe_fixes(policy, *kind).1 > 0);
    let changed = changed.count();
    assert!(changed > 30, "{changed}");
}
