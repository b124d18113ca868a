//! Runs one case through every evaluation path.

use tidegate_policy::{
    ComposedPolicies, Decision, Effect, PolicySet, PolicySource, authorize, explain,
};

use super::{
    case::{PolicyJsonSet, RequestSpec, compile_all},
    oracle::{self, Verdict},
};

/// Formats a decision like the oracle's verdict.
fn verdict(decision: &Decision) -> String {
    let by = decision.policy_type.map_or_default(|t| t.to_string());
    match decision.effect {
        Effect::Allow => "Allow".to_owned(),
        Effect::ImplicitDeny => format!("ImplicitDeny({by:?})"),
        Effect::ExplicitDeny => format!("Deny({by:?})"),
    }
}

/// An allow must list the trust policy's statement, which `AssumeRole` relies on.
fn names_the_trust_policy(texts: &PolicyJsonSet, decision: &Decision) -> bool {
    let trusted =
        |s: &tidegate_policy::StatementRef| matches!(s.policy.source(), PolicySource::Trust(_));
    !texts.trust || !decision.is_allowed() || decision.statements.iter().any(trusted)
}

/// Describes the first request on which the paths disagree, if any.
pub(crate) fn difference(texts: &PolicyJsonSet, specs: &[RequestSpec]) -> Option<String> {
    let set = compile_all(texts);
    let composed = ComposedPolicies::new(set.clone());
    let sessionless = ComposedPolicies::new(PolicySet { session: None, ..set.clone() });
    let resourceless = ComposedPolicies::new(PolicySet { resource: None, ..set.clone() });
    let again = set.session.clone().map(|session| sessionless.with_session(session));
    specs.iter().find_map(|spec| {
        let owned = spec.build();
        let request = owned.request();
        let expected: Verdict = oracle::decide(texts, spec);
        let expected = format!("{expected:?}");
        let plain = authorize(&set, &request);
        let results = [
            ("plain", verdict(&plain)),
            ("composed", verdict(&composed.authorize(&request))),
            (
                "on a resource",
                verdict(
                    &resourceless.authorize_with_resource_policy(set.resource.as_ref(), &request),
                ),
            ),
            ("explained", verdict(&explain(&set, &request).decision)),
            (
                "limited",
                again
                    .as_ref()
                    .map_or_else(|| expected.clone(), |c| verdict(&c.authorize(&request))),
            ),
        ];
        let differs = results.iter().any(|(_, found)| *found != expected)
            || composed.effect(&request) != plain.effect;
        (differs || !names_the_trust_policy(texts, &plain))
            .then(|| format!("oracle: {expected}, {results:?}\n{spec:#?}\n{texts:#?}"))
    })
}
