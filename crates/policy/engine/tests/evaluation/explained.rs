//! Property tests of explanations, suggestions and near misses.

use std::sync::Arc;

use proptest::{prelude::*, strategy::ValueTree, test_runner::TestRunner};
use serde_json::{Value as Json, json};
use tidegate_policy::{
    CompiledPolicy, Effect, Explanation, PolicyKind, PolicySet, PolicyType, explain,
    explain::{
        Change, Check, CheckOutcome, ElementComparison, FailedElement, KeySource, NearMiss,
        PolicyChange, PolicyGroupResult, RequestChange,
    },
};

use crate::{
    case::{PolicyJsonSet, RequestSpec, compile, compile_all},
    generate::{policy_sets, request_spec},
    oracle::{self, Verdict},
};

fn explanation_for(texts: &PolicyJsonSet, spec: &RequestSpec) -> Explanation {
    explain(&compile_all(texts), &spec.build().request())
}

fn leak(text: &str) -> &'static str {
    Box::leak(text.to_owned().into_boxed_str())
}

/// The same policies with a change made.
fn change_policy(texts: &mut PolicyJsonSet, change: &PolicyChange) {
    let document = change.document.as_ref().map(|text| serde_json::from_str(text).unwrap());
    let list = match change.policy_type {
        PolicyType::Boundary => return texts.boundary = document,
        PolicyType::VpcEndpoint => return texts.endpoint = document,
        PolicyType::Resource | PolicyType::Trust => return texts.resource = document,
        PolicyType::Identity => &mut texts.identity,
        PolicyType::Session => texts.session.get_or_insert_default(),
        PolicyType::ServiceControl => &mut texts.service_control[change.level.unwrap()],
        PolicyType::ResourceControl => &mut texts.resource_control[change.level.unwrap()],
    };
    match document {
        Some(document) if change.index == list.len() => list.push(document),
        Some(document) => list[change.index] = document,
        // Removed later, so that indexes stay valid.
        None => list[change.index] = Json::Null,
    }
}

/// Applies a change to the request.
fn change_request(spec: &mut RequestSpec, change: &RequestChange) {
    let value = leak(change.value.as_deref().unwrap_or("any"));
    let key = leak(&change.key);
    let tag = key.split_once('/').map_or("", |(_, tag)| tag);
    let is = |known: &str, wanted: &str| known.eq_ignore_ascii_case(wanted);
    match (change.key_source, &mut spec.facts) {
        (KeySource::PrincipalTag, _) => {
            spec.caller.tags.retain(|(known, _)| !is(known, tag));
            spec.caller.tags.push((tag, value));
        }
        (KeySource::Session, _) => {
            let session = spec.caller.session.get_or_insert_default();
            session.retain(|(known, ..)| !is(known, key));
            session.push((key, vec![value], false));
        }
        (KeySource::ResourceTag, Some(facts)) => {
            facts.tags.retain(|(known, _)| !is(known, tag));
            facts.tags.push((tag, value));
        }
        (KeySource::Request, _) | (KeySource::ResourceTag, None) => {
            spec.context.retain(|(known, ..)| !is(known, key));
            spec.context.push((key, vec![value], false));
        }
    }
}

/// Returns the oracle's verdict after applying `changes`.
fn verdict_with(texts: &PolicyJsonSet, spec: &RequestSpec, changes: &[Change]) -> Verdict {
    let (mut texts, mut spec) = (texts.clone(), spec.clone());
    for change in changes {
        match change {
            Change::Policy(change) => change_policy(&mut texts, change),
            Change::Request(change) => change_request(&mut spec, change),
        }
    }
    let PolicyJsonSet { identity, session, service_control, resource_control, .. } = &mut texts;
    let lists =
        [identity].into_iter().chain(session).chain(service_control).chain(resource_control);
    lists.for_each(|list| list.retain(|policy| !policy.is_null()));
    oracle::decide(&texts, &spec)
}

/// Returns `true` if no other change affects the same policy.
fn is_independent(changes: &[Change], position: usize) -> bool {
    let slot = |change: &Change| match change {
        Change::Policy(change) => Some((change.policy_type, change.level, change.index)),
        Change::Request(_) => None,
    };
    let own = slot(&changes[position]);
    own.is_none() || changes.iter().filter(|change| slot(change) == own).count() == 1
}

/// Returns the decision implied by the first blocking check.
fn first_blocker(checks: &[Check]) -> (Effect, Option<PolicyType>) {
    let first = |outcome| checks.iter().find(|check| check.outcome == outcome);
    match (first(CheckOutcome::ExplicitDeny), first(CheckOutcome::ImplicitDeny)) {
        (Some(denies), _) => (Effect::ExplicitDeny, Some(denies.policy_type)),
        (None, Some(lacks)) => (Effect::ImplicitDeny, Some(lacks.policy_type)),
        (None, None) => (Effect::Allow, None),
    }
}

/// Returns `true` if a check's outcome agrees with its groups.
fn agrees(check: &Check) -> bool {
    let has_effect = |effect| move |part: &PolicyGroupResult| part.effect == effect;
    match check.outcome {
        CheckOutcome::ExplicitDeny => check.groups.iter().any(has_effect(Effect::ExplicitDeny)),
        CheckOutcome::ImplicitDeny => check.groups.iter().any(has_effect(Effect::ImplicitDeny)),
        CheckOutcome::Allow => check.groups.iter().all(has_effect(Effect::Allow)),
        CheckOutcome::NotRequired(_) => !check.groups.iter().any(has_effect(Effect::ExplicitDeny)),
    }
}

/// The set with another policy in place of one.
fn replaced(set: &PolicySet, old: &Arc<CompiledPolicy>, new: &Arc<CompiledPolicy>) -> PolicySet {
    let mut set = set.clone();
    let PolicySet {
        identity,
        boundary,
        session,
        resource,
        service_control,
        resource_control,
        endpoint,
        ..
    } = &mut set;
    let lists =
        [identity].into_iter().chain(session).chain(service_control).chain(resource_control);
    let all = lists.flatten().chain(boundary).chain(resource).chain(endpoint);
    all.filter(|policy| Arc::ptr_eq(policy, old)).for_each(|policy| *policy = Arc::clone(new));
    set
}

fn kind(policy_type: PolicyType) -> PolicyKind {
    match policy_type {
        PolicyType::Identity => PolicyKind::Identity,
        PolicyType::Boundary => PolicyKind::Boundary,
        PolicyType::Session => PolicyKind::Session,
        PolicyType::Trust => PolicyKind::Trust,
        PolicyType::ServiceControl => PolicyKind::ServiceControl,
        PolicyType::ResourceControl => PolicyKind::ResourceControl,
        PolicyType::Resource | PolicyType::VpcEndpoint => PolicyKind::Resource,
    }
}

/// The policy with one element of a statement such that it matches every request.
fn matching(text: &str, index: usize, failed: &ElementComparison, action: &str) -> Json {
    let mut policy: Json = serde_json::from_str(text).unwrap();
    let statement = match &mut policy["Statement"] {
        Json::Array(list) => &mut list[index],
        one => one,
    };
    let members = statement.as_object_mut().unwrap();
    let name = failed.element.name();
    let value = match failed.element {
        FailedElement::Condition => {
            let condition = failed.condition.as_ref().unwrap();
            let (operator, key) = (condition.operator.to_string(), &condition.key);
            let block = members["Condition"].as_object_mut().unwrap();
            let same = |known: &&String| known.eq_ignore_ascii_case(&operator);
            let operator = block.keys().find(same).unwrap().clone();
            block[&operator].as_object_mut().unwrap().remove(key).unwrap();
            return policy;
        }
        FailedElement::Action => json!(action),
        // A trust policy, which names no resource, takes no bare `*`.
        FailedElement::Principal
            if !members.contains_key("Resource") && !members.contains_key("NotResource") =>
        {
            json!({"AWS": "*"})
        }
        FailedElement::Resource | FailedElement::Principal => json!("*"),
    };
    members.remove(&format!("Not{name}"));
    members.insert(name.to_owned(), value);
    policy
}

/// Returns a statement's failed elements, or `None` if it is not reported.
fn failing(
    part: &PolicyGroupResult,
    policy: &Arc<CompiledPolicy>,
    index: usize,
) -> Option<Vec<String>> {
    let same = |found: &tidegate_policy::StatementRef| {
        Arc::ptr_eq(&found.policy, policy) && found.index == index
    };
    if part.matched.iter().any(|found| same(&found.statement)) {
        return Some(Vec::new());
    }
    let miss = part.near_misses.iter().find(|miss| same(&miss.statement))?;
    Some(miss.failures.iter().map(label).collect())
}

fn label(failed: &ElementComparison) -> String {
    format!("{} {:?}", failed.element.name(), failed.condition)
}

/// Returns `true` if the element is at its reported location.
fn has_correct_location(text: &str, failed: &ElementComparison) -> bool {
    // The generated texts are of one line and of characters of one byte.
    let (line, column) = failed.location.start;
    let there = &text[column - 1..failed.location.end.1 - 1];
    let not = if failed.negated { "Not" } else { "" };
    let key = match &failed.condition {
        Some(condition) => condition.key.clone(),
        None => format!("{not}{}", failed.element.name()),
    };
    line == 1 && there.starts_with(&format!("\"{key}\":"))
}

/// Fixes each failure of a near miss in turn, and describes any inconsistency.
fn wrong_failure(
    set: &PolicySet,
    spec: &RequestSpec,
    at: (usize, usize),
    miss: &NearMiss,
) -> Option<String> {
    let owned = spec.build();
    let request = owned.request();
    let (policy, index) = (&miss.statement.policy, miss.statement.index);
    let policy_type = explain(set, &request).checks[at.0].policy_type;
    miss.failures.iter().find_map(|failed| {
        let text = matching(policy.text(), index, failed, &spec.action);
        let fixed = compile(&text, kind(policy_type));
        let again = explain(&replaced(set, policy, &fixed), &request);
        let found = failing(&again.checks[at.0].groups[at.1], &fixed, index);
        let others = miss.failures.iter().map(label).filter(|other| *other != label(failed));
        let expected: Vec<String> = others.collect();
        let right =
            found.as_ref() == Some(&expected) && has_correct_location(policy.text(), failed);
        (!right).then(|| format!("{miss}\nthen {found:?}, not {expected:?}\n{}", policy.text()))
    })
}

proptest! {
    #[test]
    fn an_explanation_is_the_decision(texts in policy_sets(), spec in request_spec()) {
        let explanation = explanation_for(&texts, &spec);
        let (effect, policy_type) = first_blocker(&explanation.checks);
        prop_assert_eq!(
            (effect, policy_type),
            (explanation.decision.effect, explanation.decision.policy_type),
            "{}",
            explanation
        );
        prop_assert_eq!(explanation.checks.len(), 7);
        for check in &explanation.checks {
            prop_assert!(agrees(check), "{:#?}", check);
        }
        prop_assert_eq!(explanation.message.is_some(), effect != Effect::Allow);
        prop_assert!(explanation.suggestion.is_none() || effect != Effect::Allow);
    }

    #[test]
    fn the_oracle_allows_each_suggestion_and_nothing_less(
        texts in policy_sets(),
        spec in request_spec(),
    ) {
        let explanation = explanation_for(&texts, &spec);
        if let Some(suggestion) = &explanation.suggestion {
            let changes = &suggestion.changes;
            prop_assert_eq!(
                verdict_with(&texts, &spec, changes),
                Verdict::Allow,
                "{}",
                explanation
            );
            for position in (0..changes.len()).filter(|position| is_independent(changes, *position))
            {
                let mut fewer = changes.clone();
                fewer.remove(position);
                prop_assert_ne!(
                    verdict_with(&texts, &spec, &fewer),
                    Verdict::Allow,
                    "{}",
                    explanation
                );
            }
        }
    }

    #[test]
    fn reported_failures_are_accurate(texts in policy_sets(), spec in request_spec()) {
        let set = compile_all(&texts);
        let explanation = explain(&set, &spec.build().request());
        for (n, check) in explanation.checks.iter().enumerate() {
            for (m, part) in check.groups.iter().enumerate() {
                for miss in &part.near_misses {
                    prop_assert_eq!(wrong_failure(&set, &spec, (n, m), miss), None);
                }
            }
        }
    }
}

/// Checks that nearly every denial gets a suggestion, and that both kinds of change occur.
#[test]
fn suggestions_are_found_for_nearly_every_denial() {
    let mut runner = TestRunner::deterministic();
    let (mut denied, mut advised, mut of_policy, mut of_request) = (0, 0, 0, 0);
    for _ in 0..1_000 {
        let texts = policy_sets().new_tree(&mut runner).unwrap().current();
        let spec = request_spec().new_tree(&mut runner).unwrap().current();
        let explanation = explanation_for(&texts, &spec);
        denied += usize::from(!explanation.decision.is_allowed());
        let Some(suggestion) = explanation.suggestion else { continue };
        advised += 1;
        let changes = || suggestion.changes.iter();
        of_policy += usize::from(changes().any(|change| matches!(change, Change::Policy(_))));
        of_request += usize::from(changes().any(|change| matches!(change, Change::Request(_))));
    }
    assert!(denied >= 500 && advised * 100 >= denied * 95, "{advised} of {denied}");
    assert!(of_policy >= 100 && of_request >= 50, "{of_policy} {of_request}");
}
