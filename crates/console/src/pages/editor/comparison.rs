//! Compares the policies of one principal before and after a change.

use std::{collections::BTreeSet, pin::pin, sync::Arc, time::Duration};

use futures::future::{Either, select};
use serde_json::json;
use tidegate_model::Resolved;
use tidegate_policy::{
    ActionBlock, CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource,
    PrincipalKind, Request, Statement, authorize, catalogue, wildcard_matches,
};
use tidegate_policy_analysis::reachability::{
    Comparison, Difference, Limit, Open, Scope, compare_while,
};

use crate::{node::Refusal, visit::Visit};

/// One comparison ends after this time, with what it has found.
const COMPARISON_TIME_MAX: Duration = Duration::from_secs(10);
/// Action patterns of a principal that are compared. Telling them apart can't be interrupted.
const PATTERNS_MAX: usize = 1_000;

/// Runs a comparison that ends when its time is over, or when the browser hangs up.
pub(super) async fn in_time(
    visit: &Visit<'_>,
    work: impl FnOnce(&dyn Fn() -> bool) -> Comparison + Send + 'static,
) -> Result<Comparison, Refusal> {
    let waiting = Arc::new(());
    let watched = Arc::downgrade(&waiting);
    let result = pin!(visit.compute(move || work(&|| watched.strong_count() > 0)));
    match select(result, visit.node.sleep(COMPARISON_TIME_MAX)).await {
        Either::Left((result, _)) => result,
        Either::Right(((), result)) => {
            drop(waiting);
            result.await
        }
    }
}

pub(super) fn of(holder: &Resolved, after: PolicySet, goes_on: &dyn Fn() -> bool) -> Comparison {
    let mut sets = [holder.policies.clone(), after];
    // `ReadOnlyAccess` alone has thousands of patterns, and a change concerns few of them.
    if let Some(services) = changed_services(&sets) {
        for policy in
            sets.iter_mut().flat_map(|set| set.identity.iter_mut().chain(&mut set.boundary))
        {
            if let Some(narrow) = narrowed(policy, &services) {
                *policy = narrow;
            }
        }
    }
    let all: Vec<Statement> = sets.iter().flat_map(policies).flat_map(|p| statements(p)).collect();
    let all: BTreeSet<&str> = all.iter().flat_map(patterns).map(|pattern| &**pattern).collect();
    if all.len() > PATTERNS_MAX {
        return Comparison { differences: Vec::new(), limits: [Limit::Pairs].into() };
    }
    let is_own =
        |pattern: &&str| service(pattern).is_some_and(|name| catalogue::service(&name).is_none());
    with_own_actions(
        sets,
        &scope(holder),
        &all.into_iter().filter(is_own).collect::<Vec<_>>(),
        goes_on,
    )
}

/// Where actions of AWS differ, a comparison leaves out those that the catalogue lacks. But people
/// guard their own services with Tidegate, so those get a second comparison.
fn with_own_actions(
    [before, after]: [PolicySet; 2],
    scope: &Scope,
    own: &[&str],
    goes_on: &dyn Fn() -> bool,
) -> Comparison {
    let mut whole = compare_while(&before, &after, scope, goes_on);
    let Some(only_own) = allowing(own) else { return whole };
    let is_own =
        |action: &str| own.iter().any(|own| wildcard_matches(&own.to_ascii_lowercase(), action));
    whole.differences.retain_mut(|difference| {
        difference.actions.retain(|action| !is_own(action));
        !difference.actions.is_empty()
    });
    let [before, after] =
        [before, after].map(|set| PolicySet { session: Some(vec![Arc::clone(&only_own)]), ..set });
    let mut second = compare_while(&before, &after, scope, goes_on);
    for action in second.differences.iter_mut().flat_map(|difference| &mut difference.actions) {
        if let Some(written) = own.iter().find(|written| written.eq_ignore_ascii_case(action)) {
            (*written).clone_into(action);
        }
    }
    whole.differences.extend(second.differences);
    whole.limits.extend(second.limits);
    whole
}

/// Takes the shortest resource that shows a difference. The first may be a mix of two patterns.
pub(super) fn shorten_example(difference: &mut Difference, sets: [&PolicySet; 2]) {
    let Difference { witness, resources, .. } = difference;
    let decisions = |resource: &str| {
        sets.map(|set| authorize(set, &Request { resource, ..witness.request() }).is_allowed())
    };
    let (shown, kind) = (decisions(&witness.resource), witness.resource.split('/').next());
    let alike = resources
        .iter()
        .filter(|r| r.contains('/') && r.split('/').next() == kind && decisions(r) == shown);
    if let Some(shortest) = alike.min_by_key(|resource| resource.len()) {
        witness.resource.clone_from(shortest);
    }
}

fn scope(holder: &Resolved) -> Scope {
    let mut scope = Scope::of(holder.principal.clone());
    if holder.principal.kind == PrincipalKind::AssumedRole {
        for caller in &mut scope.callers {
            caller.open = Open::SessionName;
        }
    }
    scope
}

fn policies(set: &PolicySet) -> impl Iterator<Item = &Arc<CompiledPolicy>> {
    set.identity.iter().chain(&set.boundary)
}

fn statements(policy: &CompiledPolicy) -> Vec<Statement> {
    let document = PolicyDocument::parse(policy.text(), PolicyKind::Identity);
    document.map(|document| document.statements().to_vec()).unwrap_or_default()
}

fn patterns(statement: &Statement) -> &[Box<str>] {
    let (ActionBlock::Action(patterns) | ActionBlock::NotAction(patterns)) = &statement.actions;
    patterns
}

/// The one service of a pattern, in lower case. `None`: it may cover several.
pub(super) fn service(pattern: &str) -> Option<String> {
    let (name, _) = pattern.split_once(':')?;
    (!name.contains(['*', '?'])).then(|| name.to_ascii_lowercase())
}

/// The services of the policies that only one of the sets has. `None`: they may be any.
fn changed_services(sets: &[PolicySet; 2]) -> Option<BTreeSet<String>> {
    let is_shared =
        |policy| sets.iter().all(|set| policies(set).any(|other| Arc::ptr_eq(policy, other)));
    let mut services = BTreeSet::new();
    for statement in
        sets.iter().flat_map(policies).filter(|p| !is_shared(p)).flat_map(|p| statements(p))
    {
        let ActionBlock::Action(patterns) = &statement.actions else { return None };
        for pattern in patterns {
            services.insert(service(pattern)?);
        }
    }
    Some(services)
}

/// A shorter policy that decides the actions of these services as the whole one does.
fn narrowed(policy: &CompiledPolicy, services: &BTreeSet<String>) -> Option<Arc<CompiledPolicy>> {
    let mut kept = Vec::new();
    for mut statement in statements(policy) {
        if let ActionBlock::Action(patterns) = &mut statement.actions {
            patterns.retain(|p| service(p).is_none_or(|name| services.contains(&name)));
        }
        if !patterns(&statement).is_empty() {
            kept.push(statement.to_json());
        }
    }
    if kept.is_empty() {
        // A policy needs a statement, and a boundary must stay one. This one covers no resource.
        kept.push(r#"{"Effect":"Deny","Action":"*","NotResource":"*"}"#.to_owned());
    }
    let whole: serde_json::Value = serde_json::from_str(policy.text()).ok()?;
    let text =
        format!(r#"{{"Version":{},"Statement":[{}]}}"#, whole.get("Version")?, kept.join(","));
    let document = PolicyDocument::parse(&text, PolicyKind::Identity).ok()?;
    Some(Arc::new(CompiledPolicy::compile(policy.source().clone(), &document)))
}

/// A policy that allows just these actions. `None`: there are none.
fn allowing(actions: &[&str]) -> Option<Arc<CompiledPolicy>> {
    actions.first()?;
    let text = json!({ "Statement": { "Effect": "Allow", "Action": actions, "Resource": "*" } });
    let document = PolicyDocument::parse(&text.to_string(), PolicyKind::Identity).ok()?;
    Some(Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document)))
}

#[cfg(test)]
mod tests {
    use tidegate_policy::{Principal, aws_managed};

    use super::*;

    /// Compares for a holder of `ReadOnlyAccess` who gets these actions, too.
    fn adding(actions: &[&str], goes_on: bool) -> Comparison {
        let reads = aws_managed::compiled("arn:aws:iam::aws:policy/ReadOnlyAccess").unwrap();
        let mut set = PolicySet { identity: vec![reads], ..PolicySet::default() };
        let ada = Resolved::new(
            Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDA"),
            set.clone(),
        );
        set.identity.extend(allowing(actions));
        of(&ada, set, &|| goes_on)
    }

    #[test]
    fn gains_are_what_no_other_policy_gives() {
        let found = adding(&["s3:GetObject", "s3:PutObject", "shop:Refund"], true);
        let gains: Vec<_> = found.differences.iter().flat_map(|d| &d.actions).collect();
        assert_eq!(gains, ["s3:PutObject", "shop:Refund"]);
    }

    #[test]
    fn a_comparison_that_gives_up_says_so() {
        for found in [adding(&["s3:PutObject"], false), adding(&["*"], true)] {
            assert!(found.differences.is_empty() && found.limits.contains(&Limit::Pairs));
        }
    }
}
