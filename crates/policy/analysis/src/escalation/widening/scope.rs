//! Selects the requests of a privileged identity that can be steps toward the goal.

use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_policy::{catalog, iam_arn, wildcard_matches};

use crate::escalation::{
    STEP_ACTIONS, ServiceStep, service_steps,
    ways::{Privileged, Rule, Ways, service_prefix},
};

/// The actions that a trust policy decides.
pub(super) const SESSION_ACTIONS: [&str; 5] = [
    "sts:AssumeRole",
    "sts:AssumeRoleWithSAML",
    "sts:AssumeRoleWithWebIdentity",
    "sts:SetSourceIdentity",
    "sts:TagSession",
];

/// The endings of the actions that only give access to their resource, and so are harmless unless
/// the resource is privileged. Every other step counts on any resource.
const ENTERING: [&str; 9] = [
    "AccessKey",
    "AddUserToGroup",
    "LoginProfile",
    "PassRole",
    "TagRole",
    "TagUser",
    "UntagRole",
    "UntagUser",
    "UpdateAssumeRolePolicy",
];

/// The requests that match one of the action patterns and one of the resource patterns.
pub(super) struct Requests {
    pub(super) actions: BTreeSet<String>,
    pub(super) resources: BTreeSet<String>,
}

impl Requests {
    pub(super) fn new(
        actions: impl IntoIterator<Item: AsRef<str>>,
        resources: impl IntoIterator<Item: Into<String>>,
    ) -> Self {
        Self {
            actions: actions.into_iter().map(|a| a.as_ref().to_ascii_lowercase()).collect(),
            resources: resources.into_iter().map(Into::into).collect(),
        }
    }
}

/// Returns patterns for the resources on which `one` may be allowed `action`.
fn allowed(one: &Privileged, action: &str) -> Vec<String> {
    let action = action.to_ascii_lowercase();
    let lists = |all: &BTreeSet<String>| {
        all.iter().any(|pattern| wildcard_matches(&pattern.to_ascii_lowercase(), &action))
    };
    let covers =
        |r: &&Rule| if r.action.is_empty() { !lists(&r.not_action) } else { lists(&r.action) };
    let allows = one.permissions.iter().filter(|rule| rule.is_allow());
    allows.filter(covers).flat_map(Rule::resource_bounds).collect()
}

fn neighbors<'a>(ways: &'a Ways, arn: &str) -> Vec<(&'a String, &'a Privileged)> {
    let account = AccountId::in_arn(arn);
    ways.identities.iter().filter(|(other, _)| AccountId::in_arn(other) == account).collect()
}

/// Returns the steps of `one`, apart from assuming a privileged role.
pub(super) fn steps(ways: &Ways, arn: &str, one: &Privileged) -> Vec<Requests> {
    let actions = STEP_ACTIONS.iter().copied().filter(|action| !SESSION_ACTIONS.contains(action));
    let (entering, changing): (Vec<_>, Vec<_>) =
        actions.partition(|action| ENTERING.iter().any(|end| action.ends_with(end)));
    // An entity is as good as privileged for a principal that can change its permissions.
    let editable = |kinds: &[&str]| -> Vec<String> {
        let edits = changing.iter().filter(|a| a.contains("Policy") || a.contains("Boundary"));
        let edits = edits.filter(|a| a.contains("Version") || kinds.iter().any(|k| a.contains(k)));
        let patterns = edits.flat_map(|action| allowed(one, action));
        patterns.map(|p| if p.contains(":policy/") { "*".to_owned() } else { p }).collect()
    };
    let (roles, others) = (editable(&["Role"]), editable(&["User", "Group"]));
    let neighbors = neighbors(ways, arn);
    let targets = |is_role: bool| {
        let all = neighbors.iter().map(|(arn, _)| *arn);
        all.filter(move |arn| iam_arn::has_type(arn, "role") == is_role)
    };
    let (on_roles, on_others): (Vec<_>, Vec<_>) =
        entering.into_iter().partition(|a| a.contains("Role"));
    let mut services: BTreeSet<_> = neighbors.iter().flat_map(|(_, role)| role.trusted()).collect();
    services.extend((!roles.is_empty()).then_some("*"));
    vec![
        Requests::new(service_actions(one, &services), ["*"]),
        Requests::new(on_roles, targets(true).chain(&roles)),
        Requests::new(on_others, targets(false).chain(&others)),
        Requests::new(SESSION_ACTIONS, roles),
        Requests::new(changing, ["*"]),
    ]
}

/// Returns the actions with which `one` may run code as a role that trusts one of `services`.
fn service_actions(one: &Privileged, services: &BTreeSet<&str>) -> Vec<String> {
    let may = |action: &str| !allowed(one, action).is_empty();
    let may_pass = may("iam:PassRole");
    // Other credentials of the same attacker can make the calls after the first.
    let is_possible = |step: &&ServiceStep| {
        (services.contains("*") || services.contains(&*step.service))
            && (may_pass || !step.pass_role)
            && step.actions.first().is_some_and(|action| may(action))
    };
    let known = service_steps().iter().filter(is_possible).flat_map(|step| step.actions.clone());
    let unlisted = services
        .iter()
        .filter(|name| may_pass && service_steps().iter().all(|step| step.service != **name));
    let prefixes = unlisted.filter_map(|name| service_prefix(name));
    let actions = prefixes.flat_map(|prefix| catalog::expand(&format!("{prefix}:*")));
    let is_read =
        |action: &String| [":Get", ":List", ":Describe"].iter().any(|v| action.contains(v));
    known.chain(actions.map(ToString::to_string).filter(|action| !is_read(action))).collect()
}

/// Returns a superset of the privileged identities that `starts` are or can use.
pub(super) fn reachable<'a>(ways: &'a Ways, starts: &'a [String]) -> BTreeSet<&'a str> {
    let mut pending: Vec<&str> = starts.iter().map(String::as_str).collect();
    let mut reached: BTreeSet<_> = pending.iter().copied().collect();
    while let Some(arn) = pending.pop() {
        let (one, account) = (ways.identities.get(arn), AccountId::digits_in_arn(arn));
        let patterns =
            one.into_iter().flat_map(|one| STEP_ACTIONS.iter().flat_map(|a| allowed(one, a)));
        let patterns: BTreeSet<_> = patterns.collect();
        for (target, other) in &ways.identities {
            let is_local = AccountId::digits_in_arn(target) == account;
            let names = |name: &str| {
                let home = AccountId::digits_in_arn(name).unwrap_or(name);
                let is_session = name.split('/').nth(1) == Some(iam_arn::name(arn));
                name == "*" || name == arn || Some(home) == account && (is_session || !is_local)
            };
            let uses = |one| {
                iam_arn::has_type(target, "policy")
                    || patterns.iter().any(|pattern| wildcard_matches(pattern, target))
                    || !service_actions(one, &other.trusted().collect()).is_empty()
            };
            if !reached.contains(&**target)
                && (other.trusted().any(names) || is_local && one.is_some_and(uses))
            {
                reached.insert(target);
                pending.push(target);
            }
        }
    }
    reached
}
