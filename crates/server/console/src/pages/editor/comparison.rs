//! Compares a principal's permissions before and after a policy change.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use serde_json::json;
use tidegate_model::ResolvedCaller;
use tidegate_policy::{
    ActionBlock, CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource,
    PrincipalKind, Request, Statement, authorize,
    catalog::{self, ServiceDefinitions},
    wildcard_matches,
};
use tidegate_policy_analysis::{
    reachability::{
        AccessChange, CompareScope, Comparison, Difference, Outcome, SearchLimit, Unknowns,
        compare_while, compare_with_resource_policy, may_allow_action,
    },
    snapshot::PolicyLevels,
};

use crate::{context::PageContext, node::ConsoleError};

/// A comparison returns its partial results after this long.
pub(super) const COMPARISON_TIME_MAX: Duration = Duration::from_secs(10);
/// Maximum number of action patterns per principal. Partitioning them cannot be interrupted.
const PATTERNS_MAX: usize = 1_000;

/// Runs a comparison, stopping it on timeout or when the client disconnects.
pub(super) async fn run_with_timeout(
    ctx: &PageContext<'_>,
    work: impl FnOnce(&dyn Fn() -> bool) -> Comparison + Send + 'static,
) -> Result<Comparison, ConsoleError> {
    ctx.compute_within(COMPARISON_TIME_MAX, work).await
}

/// Like [`compare_for_principal`], but omits the differences that `scps` rule out. They are only a
/// filter, so their text cannot appear in a condition or an example.
///
/// Unless `is_representative`, the result also stands for principals that the conditions of `scps`
/// may treat differently, and those conditions are not evaluated.
pub(super) fn compare_within(
    scps: &PolicyLevels,
    (principal, is_representative): (&ResolvedCaller, bool),
    after: &PolicySet,
    definitions: ServiceDefinitions,
    should_continue: &dyn Fn() -> bool,
) -> Comparison {
    let mut found =
        compare_for_principal(principal, after.clone(), definitions.clone(), should_continue);
    if scps.is_empty() || principal.principal.service_linked || found.differences.is_empty() {
        return found;
    }
    let guarded = if is_representative {
        let guard = |set: &PolicySet| PolicySet { service_control: scps.clone(), ..set.clone() };
        let before = ResolvedCaller::new(principal.principal.clone(), guard(&principal.policies));
        compare_for_principal(&before, guard(after), definitions, should_continue)
    } else {
        Comparison::unknown(SearchLimit::Callers)
    };
    found.retain_actions(|action| {
        !should_continue() || action.contains(['*', '?']) || may_allow_action(scps, action)
    });
    for change in [AccessChange::Widened, AccessChange::Narrowed] {
        if guarded.outcome(change) == Outcome::Proved {
            found.rule_out(change);
        }
    }
    found
}

fn compare_for_principal(
    principal: &ResolvedCaller,
    after: PolicySet,
    definitions: ServiceDefinitions,
    should_continue: &dyn Fn() -> bool,
) -> Comparison {
    let mut sets = [principal.policies.clone(), after];
    // `ReadOnlyAccess` alone has thousands of patterns, and a change affects few of them.
    if let Some(services) = changed_services(&sets) {
        for policy in
            sets.iter_mut().flat_map(|set| set.identity.iter_mut().chain(&mut set.boundary))
        {
            if let Some(narrow) = restrict_to_services(policy, &services) {
                *policy = narrow;
            }
        }
    }
    let all: Vec<Statement> =
        sets.iter().flat_map(PolicySet::all).flat_map(|p| statements(p)).collect();
    let all: BTreeSet<&str> =
        all.iter().flat_map(|s| s.actions.listed()).map(|pattern| &**pattern).collect();
    if all.len() > PATTERNS_MAX {
        return Comparison::unknown(SearchLimit::Pairs);
    }
    let is_custom =
        |pattern: &&str| service(pattern).is_some_and(|name| catalog::service(&name).is_none());
    let scope = CompareScope { services: definitions, ..scope(principal) };
    let custom: Vec<&str> = all.into_iter().filter(is_custom).collect();
    let mut total = compare_with_custom_actions(sets.clone(), &scope, &custom, should_continue);
    total.merge_overlapping(compare_with_resource_policy(sets.each_ref(), &scope, should_continue));
    total
}

/// Compares twice: once for AWS actions and once for custom ones. When AWS actions differ, a
/// comparison omits actions that are not in the catalog, but users also protect their own services
/// with Tidegate.
fn compare_with_custom_actions(
    [before, after]: [PolicySet; 2],
    scope: &CompareScope,
    custom: &[&str],
    should_continue: &dyn Fn() -> bool,
) -> Comparison {
    let mut combined = compare_while(&before, &after, scope, should_continue);
    let Some(custom_only) = allow_policy(custom) else { return combined };
    let is_custom = |action: &str| {
        let action = action.to_ascii_lowercase();
        custom.iter().any(|custom| wildcard_matches(&custom.to_ascii_lowercase(), &action))
    };
    let [before, after] = [before, after]
        .map(|set| PolicySet { session: Some(vec![Arc::clone(&custom_only)]), ..set });
    let mut second = compare_while(&before, &after, scope, should_continue);
    combined.differences.retain_mut(|difference| {
        // Keep a difference that the second comparison did not repeat, or it would count as absent.
        if second.has_change(difference.change) {
            difference.actions.retain(|action| !is_custom(action));
        }
        !difference.actions.is_empty()
    });
    for action in second.differences.iter_mut().flat_map(|difference| &mut difference.actions) {
        if let Some(pattern) = custom.iter().find(|pattern| pattern.eq_ignore_ascii_case(action)) {
            (*pattern).clone_into(action);
        }
    }
    combined.merge(second);
    combined
}

/// Picks the shortest resource that demonstrates the difference. The original example may be a mix
/// of two patterns.
pub(super) fn shorten_example(difference: &mut Difference, sets: [&PolicySet; 2]) {
    // `sets` lack the policies that an assumption stands for.
    let Difference { witness, resources, assumption: None, .. } = difference else { return };
    let decisions = |resource: &str| {
        sets.map(|set| authorize(set, &Request { resource, ..witness.request() }).is_allowed())
    };
    let (expected, kind) = (decisions(&witness.resource), witness.resource.split('/').next());
    let equivalent = resources
        .iter()
        .filter(|r| r.contains('/') && r.split('/').next() == kind && decisions(r) == expected);
    if let Some(shortest) = equivalent.min_by_key(|resource| resource.len()) {
        witness.resource.clone_from(shortest);
    }
}

fn scope(principal: &ResolvedCaller) -> CompareScope {
    let mut scope = CompareScope::for_principal(principal.principal.clone());
    if principal.principal.kind == PrincipalKind::AssumedRole {
        for caller in &mut scope.callers {
            caller.open = Unknowns::SessionName;
        }
    }
    scope
}

fn policies(set: &PolicySet) -> impl Iterator<Item = &Arc<CompiledPolicy>> {
    set.identity.iter().chain(&set.boundary)
}

fn statements(policy: &CompiledPolicy) -> Vec<Statement> {
    policy.document().map_or_default(|document| document.statements().to_vec())
}

/// Returns a pattern's service prefix in lowercase, or `None` if it can match several services.
pub(super) fn service(pattern: &str) -> Option<String> {
    let (name, _) = pattern.split_once(':')?;
    (!name.contains(['*', '?'])).then(|| name.to_ascii_lowercase())
}

/// Returns the services named by policies that are in only one of the sets, or `None` if any
/// service may be affected.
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

/// Returns a smaller policy that is equivalent for the actions of `services`.
fn restrict_to_services(
    policy: &CompiledPolicy,
    services: &BTreeSet<String>,
) -> Option<Arc<CompiledPolicy>> {
    let mut retained = Vec::new();
    for mut statement in statements(policy) {
        if let ActionBlock::Action(patterns) = &mut statement.actions {
            patterns.retain(|p| service(p).is_none_or(|name| services.contains(&name)));
        }
        if !statement.actions.listed().is_empty() {
            retained.push(statement.to_json());
        }
    }
    if retained.is_empty() {
        // A policy needs a statement, and a boundary must not disappear. This statement matches no
        // resource.
        retained.push(r#"{"Effect":"Deny","Action":"*","NotResource":"*"}"#.to_owned());
    }
    let original: serde_json::Value = serde_json::from_str(policy.text()).ok()?;
    let text = format!(
        r#"{{"Version":{},"Statement":[{}]}}"#,
        original.get("Version")?,
        retained.join(",")
    );
    let document = PolicyDocument::parse(&text, PolicyKind::Identity).ok()?;
    Some(Arc::new(CompiledPolicy::compile(policy.source().clone(), &document)))
}

/// Returns a policy that allows exactly `actions`, or `None` if the list is empty.
fn allow_policy(actions: &[&str]) -> Option<Arc<CompiledPolicy>> {
    actions.first()?;
    let text = json!({ "Statement": { "Effect": "Allow", "Action": actions, "Resource": "*" } });
    let document = PolicyDocument::parse(&text.to_string(), PolicyKind::Identity).ok()?;
    Some(Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document)))
}

#[cfg(test)]
mod tests {
    use tidegate_policy::{Principal, aws_managed};

    use super::*;

    /// Compares a user with `ReadOnlyAccess` before and after granting `actions`.
    fn compare_after_adding(actions: &[&str], should_continue: bool) -> Comparison {
        let reads = aws_managed::compiled("arn:aws:iam::aws:policy/ReadOnlyAccess").unwrap();
        let mut set = PolicySet { identity: vec![reads], ..PolicySet::default() };
        let ada = ResolvedCaller::new(
            Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDA"),
            set.clone(),
        );
        set.identity.extend(allow_policy(actions));
        compare_for_principal(&ada, set, ServiceDefinitions::default(), &|| should_continue)
    }

    #[test]
    fn gains_exclude_already_allowed_actions() {
        let found = compare_after_adding(&["s3:GetObject", "s3:PutObject", "shop:Refund"], true);
        let gains: Vec<_> = found.differences.iter().flat_map(|d| &d.actions).collect();
        assert_eq!(gains, ["s3:PutObject", "shop:Refund"]);
    }

    #[test]
    fn aborted_comparison_is_unknown() {
        for found in
            [compare_after_adding(&["s3:PutObject"], false), compare_after_adding(&["*"], true)]
        {
            assert_eq!(found.outcome(AccessChange::Widened), Outcome::Unknown);
        }
    }
}
