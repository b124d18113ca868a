//! Differential tests against the reference evaluator.

use std::collections::BTreeMap;

use proptest::{prelude::*, strategy::ValueTree, test_runner::TestRunner};

use crate::{
    compare::difference,
    generate::{policy_sets, request_spec},
    oracle::{self, Verdict},
};

/// Four times the default number of cases. `release` runs many more.
fn config() -> ProptestConfig {
    let usual = ProptestConfig::default();
    ProptestConfig { cases: usual.cases.saturating_mul(4), ..usual }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn all_paths_agree_with_oracle(
        texts in policy_sets(),
        specs in prop::collection::vec(request_spec(), 4),
    ) {
        prop_assert_eq!(difference(&texts, &specs), None);
    }
}

/// Checks that the generator produces every verdict for every policy type.
#[test]
fn the_generator_reaches_every_verdict_often() {
    let mut runner = TestRunner::deterministic();
    let mut seen: BTreeMap<Verdict, usize> = BTreeMap::new();
    for _ in 0..4_000 {
        let texts = policy_sets().new_tree(&mut runner).unwrap().current();
        let spec = request_spec().new_tree(&mut runner).unwrap().current();
        *seen.entry(oracle::decide(&texts, &spec)).or_default() += 1;
    }
    let types = [
        "identity-based policy",
        "resource-based policy",
        "role trust policy",
        "permissions boundary",
        "session policy",
        "service control policy",
        "resource control policy",
        "VPC endpoint policy",
    ];
    let wanted = types.iter().flat_map(|t| [Verdict::ImplicitDeny(t), Verdict::Deny(t)]);
    for verdict in wanted.chain([Verdict::Allow]) {
        assert!(seen.get(&verdict).is_some_and(|n| *n >= 20), "{verdict:?}: {seen:#?}");
    }
    assert!(seen[&Verdict::Allow] >= 400, "{seen:#?}");
}

mod soak {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200_000))]

        /// Set `PROPTEST_CASES` for a longer run, and `PROPTEST_RNG_SEED` for a fixed one.
        #[test]
        #[ignore = "soak test"]
        fn evaluator_agrees_with_the_oracle(
            texts in policy_sets(),
            specs in prop::collection::vec(request_spec(), 8),
        ) {
            prop_assert_eq!(difference(&texts, &specs), None);
        }
    }
}
