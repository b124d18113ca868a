//! Selects the requests of a privileged identity that can be steps toward the goal.

use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_policy::{iam_arn, wildcard_matches};

use crate::escalation::{
    STEP_ACTIONS, ServiceStep, service_steps,
    services::{is_read, passing_actions, resource_types},
    steps::pass_role::{is_modeled, split, write_actions},
    surface::{AttackSurface, Privileged, Rule, Standing},
    world::UNMODELED,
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
/// the resource is privileged.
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

/// The actions that make a user or role available, so that its permissions matter.
const OBTAINING: [(&str, &[&str]); 2] = [
    (
        "Role",
        &[
            "iam:CreateRole",
            "iam:PassRole",
            "iam:TagRole",
            "iam:UntagRole",
            "iam:UpdateAssumeRolePolicy",
            "sts:AssumeRole",
        ],
    ),
    (
        "User",
        &[
            "iam:CreateAccessKey",
            "iam:CreateLoginProfile",
            "iam:UpdateLoginProfile",
            "iam:UpdateUser",
        ],
    ),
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
    let allows = one.permissions.iter().filter(|rule| rule.is_allow());
    allows.filter(|rule| rule.covers(&action)).flat_map(Rule::resource_bounds).collect()
}

fn neighbors<'a>(surface: &'a AttackSurface, arn: &str) -> Vec<(&'a String, &'a Privileged)> {
    let account = AccountId::in_arn(arn);
    surface.identities.iter().filter(|(other, _)| AccountId::in_arn(other) == account).collect()
}

/// Returns the steps of `one`, apart from assuming a privileged role.
pub(super) fn steps(surface: &AttackSurface, arn: &str, one: &Privileged) -> Vec<Requests> {
    let actions = STEP_ACTIONS.iter().copied().filter(|action| !SESSION_ACTIONS.contains(action));
    let (entering, mut changing): (Vec<_>, Vec<_>) =
        actions.partition(|action| ENTERING.iter().any(|end| action.ends_with(end)));
    // An entity is as good as privileged for a principal that can change its permissions.
    let editable = |kinds: &[&str]| -> Vec<String> {
        let edits = changing.iter().filter(|a| a.contains("Policy") || a.contains("Boundary"));
        let edits = edits.filter(|a| a.contains("Version") || kinds.iter().any(|k| a.contains(k)));
        let patterns = edits.flat_map(|action| allowed(one, action));
        patterns.map(|p| if p.contains(":policy/") { "*".to_owned() } else { p }).collect()
    };
    let (roles, others) = (editable(&["Role"]), editable(&["User", "Group"]));
    let neighbors = neighbors(surface, arn);
    let targets = |is_role: bool| {
        let all = neighbors.iter().map(|(arn, _)| *arn);
        all.filter(move |arn| iam_arn::has_type(arn, "role") == is_role)
    };
    let (on_roles, on_others): (Vec<_>, Vec<_>) =
        entering.into_iter().partition(|a| a.contains("Role"));
    let mut services: BTreeSet<_> = neighbors.iter().flat_map(|(_, role)| role.trusted()).collect();
    services.extend((!roles.is_empty()).then_some("*"));
    let mut requests = vec![
        Requests::new(service_actions(one, &services), ["*"]),
        Requests::new(on_roles, targets(true).chain(&roles)),
        Requests::new(on_others, targets(false).chain(&others)),
        Requests::new(SESSION_ACTIONS, &roles),
    ];
    // The attacker's other credentials are known only for an identity that starts a path.
    if one.access != Standing::Indirect {
        let start = [arn.to_owned()];
        let others =
            reachable(surface, &start).into_iter().filter_map(|a| surface.identities.get(a));
        let held: Vec<_> = others.filter(|other| !other.already).chain([one]).collect();
        for (kind, obtaining) in OBTAINING {
            let ends = [format!("{kind}Policy"), format!("{kind}PermissionsBoundary")];
            let edits = changing.extract_if(.., |a| ends.iter().any(|end| a.ends_with(end)));
            let open = held.iter().flat_map(|one| obtaining.iter().flat_map(|a| allowed(one, a)));
            requests.push(Requests::new(edits, targets(kind == "Role").cloned().chain(open)));
        }
    }
    requests.push(Requests::new(changing, ["*"]));
    requests
}

/// Returns the calls of `one` that would make its result unknown if it had no path. There can be
/// thousands, so one action stands for all that the same `rules` cover.
pub(super) fn other_calls(
    surface: &AttackSurface,
    arn: &str,
    one: &Privileged,
    rules: &BTreeSet<&Rule>,
) -> Requests {
    let reaches = AccountId::digits_in_arn(arn).and_then(|id| surface.other_calls.get(id));
    let classes = UNMODELED.iter().filter(|c| reaches.is_none_or(|all| all.contains(&c.reach)));
    let has_resource = |action: &&String| {
        let fits =
            |p: &String| p == "*" || resource_types(action).any(|(kind, _)| kind.can_match(p));
        allowed(one, action).iter().any(fits)
    };
    let unmodeled = classes.flat_map(|class| &class.members).filter(has_resource).cloned();
    let (passable, mut roles) = (allowed(one, "iam:PassRole"), neighbors(surface, arn));
    roles.retain(|(role, _)| passable.iter().any(|pattern| wildcard_matches(pattern, role)));
    let trust = roles.iter().flat_map(|(_, role)| &role.trust).filter(|rule| rule.is_allow());
    let services: BTreeSet<_> = trust.flat_map(Rule::services).collect();
    let writes = services.into_iter().flat_map(|service| service_writes(one, service));
    let (mut requests, mut seen) = (Requests::new(unmodeled.chain(writes), ["*"]), BTreeSet::new());
    let class = |action: &str| rules.iter().map(|rule| rule.covers(action)).collect::<Vec<_>>();
    requests.actions.retain(|action| seen.insert(class(action)));
    requests
}

/// Returns the writes with which `one` may hand a role to `service`.
fn service_writes(one: &Privileged, service: &str) -> Vec<String> {
    let allows = one.permissions.iter().filter(|rule| rule.is_allow());
    let patterns = allows.flat_map(|rule| {
        rule.action.iter().map(String::as_str).chain(rule.action.is_empty().then_some("*"))
    });
    let patterns: BTreeSet<_> = patterns.map(str::to_ascii_lowercase).collect();
    let mut all = Vec::new();
    for within in passing_actions(service) {
        for (prefix, name) in patterns.iter().map(|p| split(p)).filter(|(_, name)| !is_read(name)) {
            let writes = match split(&within).0 {
                "*" => write_actions(prefix, name),
                only if wildcard_matches(prefix, only) => write_actions(only, name),
                _ => continue,
            };
            all.extend(writes.into_iter().filter(|action| {
                wildcard_matches(&within, &action.to_ascii_lowercase())
                    && !is_modeled(action, service)
            }));
        }
    }
    all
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
    service_steps().iter().filter(is_possible).flat_map(|step| step.actions.clone()).collect()
}

/// Returns the requests with which `one` may start to run code in an existing workload.
pub(super) fn entering(one: &Privileged, workload: &str) -> Option<Requests> {
    let mut actions = BTreeSet::new();
    for row in service_steps().iter().filter(|row| !row.pass_role) {
        if let Some(first) = row.actions.first()
            && !allowed(one, first).is_empty()
            && row.resource_types.iter().any(|kind| kind.can_match(workload))
        {
            actions.insert(first);
        }
    }
    // The second pattern covers the versions and aliases of a function.
    let resources = [workload.to_owned(), format!("{workload}:*")];
    (!actions.is_empty()).then(|| Requests::new(actions, resources))
}

/// Returns a superset of the privileged identities that `starts` are or can use.
pub(super) fn reachable<'a>(surface: &'a AttackSurface, starts: &'a [String]) -> BTreeSet<&'a str> {
    let mut pending: Vec<&str> = starts.iter().map(String::as_str).collect();
    let mut reached: BTreeSet<_> = pending.iter().copied().collect();
    while let Some(arn) = pending.pop() {
        let (one, account) = (surface.identities.get(arn), AccountId::digits_in_arn(arn));
        let patterns =
            one.into_iter().flat_map(|one| STEP_ACTIONS.iter().flat_map(|a| allowed(one, a)));
        let patterns: BTreeSet<_> = patterns.collect();
        for (target, other) in &surface.identities {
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
