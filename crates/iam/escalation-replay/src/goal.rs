//! Checks a path's goal with concrete requests, independently of the search's symbolic evaluation.

use std::collections::BTreeSet;

use tidegate_model::record::Tag;
use tidegate_policy::{
    Action, ActionBlock, Context, PolicySet, Principal, Request, ResourceBlock, StatementEffect,
    WorkLimit, aws_managed, global_keys, wildcard_matches,
};
use tidegate_policy_analysis::escalation::{Goal, Path, Step};
use tidegate_service::{AssumeRole, Caller, ServiceError, guardrails, predict};

use crate::sandbox::{Sandbox, invalid};

/// The evaluation steps that one check may take: a few hundred milliseconds.
const STEPS_MAX: u64 = 200_000_000;
/// The steps that each request is charged in addition to its evaluation.
const REQUEST_STEPS: usize = 1_000;
/// An action and a resource that only a wildcard can allow.
const UNLISTED_ACTION: &str = "unlisted:Unlisted";
const UNLISTED_RESOURCE: &str = "arn:aws:unlisted:::unlisted";

/// Fails unless `caller`, the identity at the end of `path`, meets `goal`.
pub(crate) fn check(
    sandbox: &mut Sandbox,
    caller: &Caller,
    path: &Path,
    goal: &Goal,
) -> Result<(), ServiceError> {
    let Step { actor, action, resource, .. } = &*path.end;
    let (is_met, problem) = match goal {
        Goal::Administrator => (
            caller.account.as_str() == path.account && is_administrator(caller, &path.exceptions)?,
            format!("is not an administrator of the account {}", path.account),
        ),
        Goal::Principals(arns) => (arns.contains(actor), "is not the goal".to_owned()),
        Goal::Access { action: actions, resource: resources } => (
            wildcard_matches(&actions.to_ascii_lowercase(), &action.to_ascii_lowercase())
                && wildcard_matches(resources, resource)
                && is_allowed(sandbox, caller, action, resource)?,
            format!("is not allowed {action} on {resource}"),
        ),
    };
    if is_met { Ok(()) } else { Err(invalid(format!("{actor} {problem}"))) }
}

fn is_allowed(
    sandbox: &mut Sandbox,
    caller: &Caller,
    action: &str,
    resource: &str,
) -> Result<bool, ServiceError> {
    // A prediction does not reveal what another account's trust policy allows.
    if action.eq_ignore_ascii_case("sts:AssumeRole") && resource != "*" {
        let value = |key: &str| caller.context.get(key)?.as_slice().first().cloned();
        let tag = |key: &str| {
            Some(Tag {
                key: global_keys::tag_name(key, global_keys::REQUEST_TAG)?.to_owned(),
                value: value(key)?,
            })
        };
        let request = AssumeRole {
            role_arn: resource.to_owned(),
            session_name: value("sts:RoleSessionName").unwrap_or_else(|| "replay".to_owned()),
            external_id: value("sts:ExternalId").unwrap_or_default(),
            source_identity: value("sts:SourceIdentity").unwrap_or_default(),
            tags: caller.context.keys().filter_map(tag).collect(),
            ..AssumeRole::default()
        };
        return sandbox.assume_role(caller, &request).map(|_| true);
    }
    let limit = WorkLimit::new(STEPS_MAX);
    Ok(predict(&sandbox.view, caller, action, resource, sandbox.now, limit.budget())?.is_allowed())
}

/// Returns `true` if the caller is allowed whatever `AdministratorAccess` would allow it under its
/// SCPs, among the requests from [`examples`]. It may lack the actions that `exceptions` start
/// with, but never a request that no policy names.
pub(crate) fn is_administrator(
    caller: &Caller,
    exceptions: &BTreeSet<String>,
) -> Result<bool, ServiceError> {
    let everything = aws_managed::compiled("arn:aws:iam::aws:policy/AdministratorAccess");
    let identity = everything.into_iter().collect();
    let unrestricted = PolicySet { identity, ..PolicySet::default() };
    let (limit, membership) = (WorkLimit::new(STEPS_MAX), caller.membership.as_deref());
    let (budget, mut allows_any) = (limit.budget(), false);
    let Examples { actions, resources, contexts } = examples(caller);
    let guardrails = guardrails(membership, membership);
    for action in actions.iter().filter_map(|action| Action::parse(action).ok()) {
        budget.spend(exceptions.iter().map(String::len).sum());
        let mut patterns = exceptions.iter().filter_map(|text| text.split([' ', ',']).next());
        let is_excepted = patterns
            .any(|p| p == "all" || wildcard_matches(&p.to_ascii_lowercase(), action.lower()));
        for (resource, (index, context)) in
            resources.iter().flat_map(|r| contexts.iter().enumerate().map(move |c| (r, c)))
        {
            let request = Request::new(&caller.resolved.principal, &action, resource, context);
            let allows =
                |set| guardrails.authorize(set, &Request { budget, ..request }).is_allowed();
            let is_allowed = allows(&caller.resolved.policies);
            let is_lacking = !is_allowed && allows(&unrestricted);
            budget.spend(REQUEST_STEPS);
            budget.check()?;
            let is_unlisted =
                action.as_str() == UNLISTED_ACTION && resource == UNLISTED_RESOURCE && index == 0;
            if is_lacking && (is_unlisted || !is_excepted) {
                return Ok(false);
            }
            allows_any |= is_allowed;
        }
    }
    Ok(allows_any)
}

/// Returns `true` if a condition key describes the arguments or the resource of a call.
pub(crate) fn is_call_key(key: &str) -> bool {
    !global_keys::has_aws_prefix(key)
        || global_keys::lookup(key).is_some_and(|global| global.is_per_action)
}

/// Returns a value that matches `pattern` when `principal` is the caller.
fn example(pattern: &str, principal: &Principal) -> String {
    let mut text = pattern.replace("${aws:username}", principal.username.as_deref().unwrap_or("x"));
    for (key, value) in principal.tags.iter() {
        text = text.replace(&format!("${{aws:PrincipalTag/{key}}}"), value);
    }
    text.replace(['*', '?'], "x")
}

/// The parts of requests, which are tried in every combination.
struct Examples {
    actions: BTreeSet<String>,
    resources: BTreeSet<String>,
    contexts: Vec<Context>,
}

/// Returns the requests on which the caller could fall short: one that no policy lists, and an
/// example of everything that its own policies exclude or that an SCP leaves open.
fn examples(caller: &Caller) -> Examples {
    let mut actions = BTreeSet::from([UNLISTED_ACTION.to_owned()]);
    let mut resources = BTreeSet::from([UNLISTED_RESOURCE.to_owned()]);
    let mut contexts = vec![caller.context.clone()];
    let example = |pattern: &str| example(pattern, &caller.resolved.principal);
    let scps = caller.membership.iter().flat_map(|member| member.service_control.iter().flatten());
    let own = caller.resolved.policies.all().map(|policy| (policy, StatementEffect::Deny));
    for (policy, effect) in own.chain(scps.map(|policy| (policy, StatementEffect::Allow))) {
        let Some(document) = policy.document() else { continue };
        for statement in document.statements() {
            let mut context = None;
            for entry in &statement.conditions {
                if (statement.effect == effect) != entry.operator.negated
                    && is_call_key(&entry.key.to_ascii_lowercase())
                    && let Some(value) = entry.values.first()
                {
                    context
                        .get_or_insert_with(|| caller.context.clone())
                        .insert(&entry.key, example(value));
                }
            }
            contexts.extend(context);
            if let (ActionBlock::Action(patterns), true)
            | (ActionBlock::NotAction(patterns), false) =
                (&statement.actions, statement.effect == effect)
            {
                actions.extend(patterns.iter().map(|pattern| example(pattern)));
            }
            if let (ResourceBlock::Resource(patterns), true)
            | (ResourceBlock::NotResource(patterns), false) =
                (&statement.resources, statement.effect == effect)
            {
                resources.extend(patterns.iter().map(|pattern| example(pattern)));
            }
        }
    }
    Examples { actions, resources, contexts }
}
