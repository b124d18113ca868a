//! Checks that composed evaluation, explanation and the reference evaluator agree on the corpus.

use std::collections::BTreeSet;

use tidegate_policy::{ComposedPolicies, PolicyType, authorize, explain};

use super::{files, load, naive};
use crate::tests::oracle::decide;

#[test]
fn all_evaluation_paths_agree() {
    for file in files() {
        for (name, situation) in file.resolved_cases(&load) {
            let situation = situation.unwrap_or_else(|e| panic!("{name}: {e}"));
            let composed = ComposedPolicies::new(situation.policies.clone());
            for request in situation.requests() {
                let effect = authorize(&situation.policies, &request).effect;
                assert_eq!(composed.authorize(&request).effect, effect, "composed: {name}");
                let explained = explain(&situation.policies, &request).decision.effect;
                assert_eq!(explained, effect, "explained: {name}");
            }
        }
    }
}

/// Maximum percentage of cases that may use features the reference evaluator does not support.
const MAX_SKIPPED_PERCENT: usize = 10;

#[test]
fn reference_evaluator_agrees_on_supported_cases() {
    let (mut cases, mut skipped) = (0, Vec::new());
    let mut mismatches = Vec::new();
    for file in files() {
        let report = file.run(&load);
        let known: BTreeSet<&str> = report.known().map(|case| case.name.as_str()).collect();
        for (name, situation) in file.resolved_cases(&load) {
            cases += 1;
            let situation = situation.unwrap_or_else(|e| panic!("{name}: {e}"));
            let Some(texts) = naive::convert_policies(&situation).filter(|_| !known.contains(name))
            else {
                skipped.push(name.to_owned());
                continue;
            };
            for request in situation.requests() {
                let engine = naive::verdict(&authorize(&situation.policies, &request));
                let other = decide(&texts, &naive::convert_request(&situation, &request));
                if engine != other {
                    mismatches.push(format!("{name}: engine {engine:?}, naive {other:?}"));
                }
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    let percent = skipped.len() * 100 / cases;
    assert!(percent <= MAX_SKIPPED_PERCENT, "skipped {percent}% of {cases} cases: {skipped:#?}");
}

#[test]
fn corpus_covers_every_policy_type() {
    let mut seen = BTreeSet::new();
    for file in files() {
        for (_, situation) in file.resolved_cases(&load) {
            let situation = situation.unwrap();
            let types = |request| authorize(&situation.policies, &request).policy_type;
            seen.extend(situation.requests().filter_map(types));
        }
    }
    for policy_type in [
        PolicyType::Identity,
        PolicyType::Resource,
        PolicyType::Boundary,
        PolicyType::Session,
        PolicyType::Trust,
        PolicyType::ServiceControl,
        PolicyType::ResourceControl,
        PolicyType::VpcEndpoint,
    ] {
        assert!(seen.contains(&policy_type), "no case is decided by a {policy_type}");
    }
}
