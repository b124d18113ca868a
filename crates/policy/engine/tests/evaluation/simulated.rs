//! Checks simulations against the evaluator and its explanations.

use proptest::prelude::*;
use serde_json::{Value as Json, json};
use tidegate_policy::{
    Effect, PolicySource, PolicyType, StatementRef, authorize, explain,
    simulate::{
        self, ContextEntry, EvalDecision, EvaluationResult, SimulationRequest, SimulationSource,
    },
};

use super::{
    case::{ACCOUNT, CallerIdentity, OwnedRequest, PolicyJsonSet, RequestSpec, compile_all},
    generate::{policy_sets, request_spec},
    oracle::{self, Verdict},
};

/// Keys that a context can override only in a simulation.
const NOT_OF_THE_CONTEXT: [&str; 4] =
    ["aws:username", "aws:multifactorauthpresent", "aws:principaltag/team", "aws:resourceorgid"];

/// Builds a request that the simulator and the evaluator interpret identically.
fn common(mut spec: RequestSpec) -> RequestSpec {
    spec.facts = None;
    spec.context.retain(|(key, ..)| !NOT_OF_THE_CONTEXT.contains(&&*key.to_ascii_lowercase()));
    if let Some(named) = oracle::named_account(spec.resource) {
        spec.owner = Some(named);
    }
    spec
}

fn has_account(spec: &RequestSpec) -> bool {
    !matches!(
        spec.caller.identity,
        CallerIdentity::Service(_) | CallerIdentity::Provider(_) | CallerIdentity::Anonymous
    )
}

/// Returns `true` for a cross-account resource without a policy.
fn is_one_sided(texts: &PolicyJsonSet, spec: &RequestSpec) -> bool {
    let foreign = spec.owner.is_some_and(|owner| owner != ACCOUNT);
    foreign && has_account(spec) && texts.resource.is_none()
}

fn request(spec: &RequestSpec) -> SimulationRequest {
    let entry = |(key, values, many): &(&str, Vec<&str>, bool)| ContextEntry {
        context_key_name: (*key).to_owned(),
        context_key_values: values.iter().map(|value| (*value).to_owned()).collect(),
        context_key_type: many.then(|| "stringList".to_owned()),
    };
    SimulationRequest {
        action_names: vec![spec.action.clone()],
        resource_arns: vec![spec.resource.to_owned()],
        resource_owner: spec.owner.map(str::to_owned),
        context_entries: spec.context.iter().map(entry).collect(),
        ..SimulationRequest::default()
    }
}

fn simulated(
    texts: &PolicyJsonSet,
    owned: &OwnedRequest,
    request: &SimulationRequest,
) -> EvaluationResult {
    let source =
        SimulationSource { principal: Some(owned.principal.clone()), policies: compile_all(texts) };
    simulate::principal(request, &source).unwrap().evaluation_results.remove(0)
}

fn denies(found: &StatementRef) -> bool {
    let text: Json = serde_json::from_str(found.policy.text()).unwrap();
    text["Statement"][found.index]["Effect"] == "Deny"
}

/// Returns the name that a simulation uses for a generated policy.
fn id(source: &PolicySource) -> String {
    match source {
        PolicySource::Resource(_) => "ResourcePolicy".to_owned(),
        PolicySource::Managed(arn) => arn.resource().rsplit('/').next().unwrap().to_owned(),
        other => other.to_string(),
    }
}

fn with(request: &SimulationRequest, key: &str, value: &str) -> SimulationRequest {
    let mut request = request.clone();
    request.context_entries.push(ContextEntry {
        context_key_name: key.to_owned(),
        context_key_values: vec![value.to_owned()],
        context_key_type: None,
    });
    request
}

/// Keys that come only from the request context, each with values that policies test for.
const SUPPLIED: [(&str, &[&str]); 10] = [
    ("s3:prefix", &["b", "red", "c"]),
    ("s3:max", &["5", "10"]),
    ("s3:blob", &["QQ=="]),
    ("aws:SourceIp", &["10.1.2.3", "11.0.0.1"]),
    ("aws:CurrentTime", &["2026-01-01T00:00:00Z", "2024-01-01T00:00:00Z"]),
    ("aws:SecureTransport", &["true", "false"]),
    ("aws:SourceArn", &["arn:aws:s3:::b", "arn:aws:iam::123456789012:user/x"]),
    ("aws:ResourceTag/Team", &["red", "ada"]),
    ("aws:TagKeys", &["red", "Ada"]),
    ("no:such", &["red", "ada"]),
];

proptest! {
    #[test]
    fn simulation_matches_evaluator(texts in policy_sets(), spec in request_spec()) {
        let spec = common(spec);
        let one_sided = is_one_sided(&texts, &spec);
        let mut whole = texts.clone();
        if one_sided {
            let public =
                json!({"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"});
            whole.resource = Some(json!({"Statement": [public]}));
        }
        let owned = spec.build();
        let found = simulated(&texts, &owned, &request(&spec));
        let set = compile_all(&whole);
        let explanation = explain(&set, &owned.request());
        prop_assert_eq!(
            found.eval_decision,
            EvalDecision::from(authorize(&set, &owned.request()).effect)
        );
        let by_oracle = match oracle::decide(&whole, &spec) {
            Verdict::Allow => EvalDecision::Allowed,
            Verdict::ImplicitDeny(_) => EvalDecision::ImplicitDeny,
            Verdict::Deny(_) => EvalDecision::ExplicitDeny,
        };
        prop_assert_eq!(found.eval_decision, by_oracle);

        let denied = explanation.decision.effect == Effect::ExplicitDeny;
        let granting = [PolicyType::Identity, PolicyType::Resource, PolicyType::Trust];
        let mut expected = Vec::new();
        let parts = || {
            explanation
                .checks
                .iter()
                .flat_map(|c| c.groups.iter().map(move |part| (c.policy_type, part)))
        };
        for (policy_type, part) in parts() {
            let stands_in = one_sided && policy_type == PolicyType::Resource;
            for statement in part.matched.iter().map(|m| &m.statement).filter(|_| !stands_in) {
                let listed = if denies(statement) {
                    true
                } else {
                    !denied && granting.contains(&policy_type)
                };
                if listed {
                    expected.push((id(statement.policy.source()), statement.position().1));
                }
            }
        }
        let mut listed: Vec<_> = found
            .matched_statements
            .iter()
            .map(|s| (s.source_policy_id.clone(), (s.end_position.line, s.end_position.column)))
            .collect();
        // All policies of a case have the same name, so that two statements can look like one.
        for list in [&mut expected, &mut listed] {
            list.sort();
            list.dedup();
        }
        prop_assert_eq!(listed, expected);

        let groups_of = |wanted| parts().filter(move |(policy_type, _)| *policy_type == wanted);
        let allows = |wanted| groups_of(wanted).all(|(_, part)| part.effect == Effect::Allow);
        let boundary =
            found.permissions_boundary_decision_detail.map(|d| d.allowed_by_permissions_boundary);
        prop_assert_eq!(boundary, texts.boundary.as_ref().map(|_| allows(PolicyType::Boundary)));
        let limits = [PolicyType::ServiceControl, PolicyType::ResourceControl];
        let has_limit = limits.into_iter().any(|wanted| groups_of(wanted).next().is_some());
        let by_all = limits.into_iter().all(allows);
        let organizations = found.organizations_decision_detail.map(|d| d.allowed_by_organizations);
        prop_assert_eq!(organizations, has_limit.then_some(by_all));
    }

    /// Keys that are not reported missing must not affect the result.
    #[test]
    fn reports_exactly_the_relevant_missing_keys(texts in policy_sets(), spec in request_spec()) {
        let spec = common(spec);
        let owned = spec.build();
        let request = request(&spec);
        let found = simulated(&texts, &owned, &request);
        let missing: Vec<String> =
            found.missing_context_values.iter().map(|k| k.to_ascii_lowercase()).collect();
        for (key, values) in SUPPLIED {
            let lower = key.to_ascii_lowercase();
            let there = spec.context.iter().any(|(known, ..)| known.eq_ignore_ascii_case(key));
            if there || missing.contains(&lower) {
                continue;
            }
            for value in values {
                let again = simulated(&texts, &owned, &with(&request, key, value));
                prop_assert_eq!(found.eval_decision, again.eval_decision, "{} = {}", key, value);
                prop_assert_eq!(
                    &found.matched_statements,
                    &again.matched_statements,
                    "{} = {}",
                    key,
                    value
                );
            }
        }
        let written = format!("{texts:?}").to_ascii_lowercase();
        for key in &found.missing_context_values {
            let lower = key.to_ascii_lowercase();
            prop_assert!(written.contains(&lower), "no policy references {}", key);
            prop_assert!(spec.context.iter().all(|(known, ..)| !known.eq_ignore_ascii_case(key)));
            let again = simulated(&texts, &owned, &with(&request, key, "red"));
            prop_assert!(
                again.missing_context_values.iter().all(|k| !k.eq_ignore_ascii_case(key)),
                "{}",
                key
            );
        }
        let mut once = missing.clone();
        once.sort();
        once.dedup();
        prop_assert_eq!(once.len(), missing.len());
    }
}

/// The properties above are vacuous unless some cases have missing keys and listed statements.
#[test]
fn the_generator_reaches_lists_and_missing_keys_often() {
    use proptest::{strategy::ValueTree, test_runner::TestRunner};
    let mut runner = TestRunner::deterministic();
    let (mut missing, mut listed, mut several) = (0, 0, 0);
    for _ in 0..1_000 {
        let texts = policy_sets().new_tree(&mut runner).unwrap().current();
        let spec = common(request_spec().new_tree(&mut runner).unwrap().current());
        let found = simulated(&texts, &spec.build(), &request(&spec));
        missing += usize::from(!found.missing_context_values.is_empty());
        listed += usize::from(!found.matched_statements.is_empty());
        several += usize::from(found.matched_statements.len() > 1);
    }
    assert!(missing > 100 && listed > 300 && several > 50, "{missing} {listed} {several}");
}
