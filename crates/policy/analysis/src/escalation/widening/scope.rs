//! Selects the requests of a privileged identity that can be steps toward the goal.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::AccountId;
use tidegate_policy::{iam_arn, wildcard_matches};

use crate::escalation::{
    STEP_ACTIONS, ServiceStep,
    search::exceptions::exception_bounds,
    service_steps,
    services::{is_read, passing_actions, resource_types},
    steps::pass_role::{is_modeled, split, write_actions},
    surface::{AttackSurface, PathStatus, PrivilegedIdentity, Rule},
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

/// The steps that concern users and groups, or those that concern roles.
struct StepTable {
    /// They only give access to their resource, and so are harmless unless it is privileged.
    entering: &'static [&'static str],
    /// They change the policies or the boundary of the user or role that is their resource.
    editing: &'static [&'static str],
    /// They change its permissions through a group.
    editing_groups: &'static [&'static str],
    /// They make a user or role available, so that its permissions matter.
    obtaining: &'static [&'static str],
}

const ROLE_STEPS: StepTable = StepTable {
    entering: &["iam:PassRole", "iam:TagRole", "iam:UntagRole", "iam:UpdateAssumeRolePolicy"],
    editing: &[
        "iam:AttachRolePolicy",
        "iam:DeleteRolePermissionsBoundary",
        "iam:DeleteRolePolicy",
        "iam:DetachRolePolicy",
        "iam:PutRolePermissionsBoundary",
        "iam:PutRolePolicy",
    ],
    editing_groups: &[],
    obtaining: &[
        "iam:CreateRole",
        "iam:PassRole",
        "iam:TagRole",
        "iam:UntagRole",
        "iam:UpdateAssumeRolePolicy",
        "sts:AssumeRole",
    ],
};

const USER_STEPS: StepTable = StepTable {
    entering: &[
        "iam:AddUserToGroup",
        "iam:CreateAccessKey",
        "iam:CreateLoginProfile",
        "iam:DeleteAccessKey",
        "iam:DeleteLoginProfile",
        "iam:TagUser",
        "iam:UntagUser",
        "iam:UpdateLoginProfile",
    ],
    editing: &[
        "iam:AttachUserPolicy",
        "iam:DeleteUserPermissionsBoundary",
        "iam:DeleteUserPolicy",
        "iam:DetachUserPolicy",
        "iam:PutUserPermissionsBoundary",
        "iam:PutUserPolicy",
    ],
    editing_groups: &[
        "iam:AttachGroupPolicy",
        "iam:DeleteGroupPolicy",
        "iam:DetachGroupPolicy",
        "iam:PutGroupPolicy",
    ],
    obtaining: &[
        "iam:CreateAccessKey",
        "iam:CreateLoginProfile",
        "iam:UpdateLoginProfile",
        "iam:UpdateUser",
    ],
};

/// The steps that change a managed policy, which any user or role can have.
const VERSION_STEPS: [&str; 3] =
    ["iam:CreatePolicyVersion", "iam:DeletePolicyVersion", "iam:SetDefaultPolicyVersion"];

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

/// Returns patterns for the resources on which `identity` may be allowed `action`.
fn allowed(identity: &PrivilegedIdentity, action: &str) -> Vec<String> {
    let action = action.to_ascii_lowercase();
    let allows = identity.permissions.iter().filter(|rule| rule.is_allow());
    allows.filter(|rule| rule.covers(&action)).flat_map(Rule::resource_bounds).collect()
}

/// Returns the privileged identities in the account of `arn`.
fn neighbors<'a>(
    surface: &'a AttackSurface,
    arn: &str,
) -> Vec<(&'a String, &'a PrivilegedIdentity)> {
    let account = AccountId::in_arn(arn);
    surface.identities.iter().filter(|(other, _)| AccountId::in_arn(other) == account).collect()
}

/// Returns patterns for the entities whose permissions `identity` may change. Such an entity is as
/// good as privileged.
fn editable(identity: &PrivilegedIdentity, table: &StepTable) -> Vec<String> {
    let actions = table.editing.iter().chain(table.editing_groups).chain(&VERSION_STEPS);
    let patterns = actions.flat_map(|action| allowed(identity, action));
    // Any entity may have a managed policy.
    patterns
        .map(|pattern| if pattern.contains(":policy/") { "*".to_owned() } else { pattern })
        .collect()
}

/// Returns the steps of `identity`, apart from assuming a privileged role.
pub(super) fn steps(
    surface: &AttackSurface,
    arn: &str,
    identity: &PrivilegedIdentity,
) -> Vec<Requests> {
    let neighbors = neighbors(surface, arn);
    let arns = neighbors.iter().map(|(arn, _)| *arn);
    let (roles, others): (Vec<_>, Vec<_>) = arns.partition(|arn| iam_arn::has_type(arn, "role"));
    let editable_roles = editable(identity, &ROLE_STEPS);
    let editable_others = editable(identity, &USER_STEPS);

    let mut services: BTreeSet<_> = neighbors.iter().flat_map(|(_, role)| role.trusted()).collect();
    if !editable_roles.is_empty() {
        services.insert("*");
    }
    let mut requests = vec![
        Requests::new(service_actions(identity, &services), ["*"]),
        Requests::new(&identity.shared_actions, ["*"]),
        Requests::new(ROLE_STEPS.entering, roles.iter().copied().chain(&editable_roles)),
        Requests::new(USER_STEPS.entering, others.iter().copied().chain(&editable_others)),
        Requests::new(SESSION_ACTIONS, &editable_roles),
    ];
    let mut covered = [&SESSION_ACTIONS, ROLE_STEPS.entering, USER_STEPS.entering].concat();

    // Editing a user or role matters only if it is privileged or can be obtained. The attacker's
    // other credentials are known only for an identity that starts a path.
    if identity.access != PathStatus::Indirect {
        let start = [arn.to_owned()];
        let usable = reachable(surface, &start).into_iter();
        let usable = usable.filter_map(|arn| surface.identities.get(arn));
        let held: Vec<_> = usable.filter(|other| !other.already).chain([identity]).collect();
        requests.push(editing_requests(&ROLE_STEPS, &roles, &held));
        requests.push(editing_requests(&USER_STEPS, &others, &held));
        covered.extend(ROLE_STEPS.editing.iter().chain(USER_STEPS.editing));
    }

    // Every other step counts on any resource.
    let rest = STEP_ACTIONS.iter().filter(|action| !covered.contains(action));
    requests.push(Requests::new(rest, ["*"]));
    requests
}

/// Returns the requests that the administrator at the end of the path of `identity` may lack.
pub(super) fn beyond_path(identity: &PrivilegedIdentity) -> Vec<Requests> {
    let mut actions_by_resource = BTreeMap::<_, Vec<_>>::new();
    for exception in &identity.path_exceptions {
        let (action, resource) = exception_bounds(exception);
        actions_by_resource.entry(resource).or_default().push(action);
    }
    let groups = actions_by_resource.into_iter();
    groups.map(|(resource, actions)| Requests::new(actions, [resource])).collect()
}

/// Returns the requests that edit a `privileged` entity, or one that `held` may obtain.
fn editing_requests(
    table: &StepTable,
    privileged: &[&String],
    held: &[&PrivilegedIdentity],
) -> Requests {
    let mut requests = Requests::new(table.editing, privileged.iter().copied());
    for identity in held {
        for action in table.obtaining {
            requests.resources.extend(allowed(identity, action));
        }
    }
    requests
}

/// Returns the calls of `identity` that would make its result unknown if it had no path. There can
/// be thousands, so one action stands for all that the same `rules` cover.
pub(super) fn other_calls(
    surface: &AttackSurface,
    arn: &str,
    identity: &PrivilegedIdentity,
    rules: &BTreeSet<&Rule>,
) -> Requests {
    let reaches = AccountId::digits_in_arn(arn).and_then(|id| surface.other_calls.get(id));
    let has_resource = |action: &str| {
        allowed(identity, action).iter().any(|pattern| {
            pattern == "*" || resource_types(action).any(|(kind, _)| kind.can_match(pattern))
        })
    };
    let mut actions = Vec::new();
    for class in UNMODELED.iter() {
        if reaches.is_none_or(|reaches| reaches.contains(&class.reach)) {
            actions.extend(class.members.iter().filter(|action| has_resource(action)).cloned());
        }
    }

    let passable = allowed(identity, "iam:PassRole");
    let mut services = BTreeSet::new();
    for (arn, role) in neighbors(surface, arn) {
        if passable.iter().any(|pattern| wildcard_matches(pattern, arn)) {
            services
                .extend(role.trust.iter().filter(|rule| rule.is_allow()).flat_map(Rule::services));
        }
    }
    actions.extend(services.into_iter().flat_map(|service| service_writes(identity, service)));

    let mut requests = Requests::new(actions, ["*"]);
    let mut seen = BTreeSet::<Vec<bool>>::new();
    requests
        .actions
        .retain(|action| seen.insert(rules.iter().map(|rule| rule.covers(action)).collect()));
    requests
}

/// Returns the writes with which `identity` may hand a role to `service`.
fn service_writes(identity: &PrivilegedIdentity, service: &str) -> Vec<String> {
    let mut patterns = BTreeSet::new();
    for rule in identity.permissions.iter().filter(|rule| rule.is_allow()) {
        patterns.extend(rule.action.iter().map(|pattern| pattern.to_ascii_lowercase()));
        if rule.action.is_empty() {
            patterns.insert("*".to_owned());
        }
    }
    patterns.retain(|pattern| !is_read(split(pattern).1));

    let mut all = Vec::new();
    for within in passing_actions(service) {
        for (prefix, name) in patterns.iter().map(|pattern| split(pattern)) {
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

/// Returns the actions with which `identity` may run code as a role that trusts one of `services`.
fn service_actions(identity: &PrivilegedIdentity, services: &BTreeSet<&str>) -> Vec<String> {
    let may = |action: &str| !allowed(identity, action).is_empty();
    let may_pass = may("iam:PassRole");
    // Other credentials of the same attacker can make the calls after the first.
    let is_possible = |step: &&ServiceStep| {
        (services.contains("*") || services.contains(&*step.service))
            && (may_pass || !step.pass_role)
            && step.actions.first().is_some_and(|action| may(action))
    };
    service_steps().iter().filter(is_possible).flat_map(|step| step.actions.clone()).collect()
}

/// Returns the requests with which `identity` may start to run code in an existing workload.
pub(super) fn entering(identity: &PrivilegedIdentity, workload: &str) -> Option<Requests> {
    let mut actions: BTreeSet<_> =
        service_steps().iter().filter_map(|row| row.entering_action(workload)).collect();
    actions.retain(|action| !allowed(identity, action).is_empty());
    // The second pattern covers the versions and aliases of a function.
    let resources = [workload.to_owned(), format!("{workload}:*")];
    (!actions.is_empty()).then(|| Requests::new(actions, resources))
}

/// Returns a superset of the privileged identities that `starts` are or can use.
pub(super) fn reachable<'a>(surface: &'a AttackSurface, starts: &'a [String]) -> BTreeSet<&'a str> {
    let mut pending: Vec<&str> = starts.iter().map(String::as_str).collect();
    let mut reached: BTreeSet<_> = pending.iter().copied().collect();
    while let Some(arn) = pending.pop() {
        let caller = surface.identities.get(arn);
        let mut patterns = BTreeSet::new();
        if let Some(caller) = caller {
            patterns.extend(STEP_ACTIONS.iter().flat_map(|action| allowed(caller, action)));
        }

        for (target_arn, target) in &surface.identities {
            if reached.contains(&**target_arn) {
                continue;
            }
            let is_local = AccountId::digits_in_arn(target_arn) == AccountId::digits_in_arn(arn);
            let may_use = |caller| {
                iam_arn::has_type(target_arn, "policy")
                    || patterns.iter().any(|pattern| wildcard_matches(pattern, target_arn))
                    || !service_actions(caller, &target.trusted().collect()).is_empty()
            };
            if target.trusted().any(|name| may_admit(name, target_arn, arn))
                || is_local && caller.is_some_and(may_use)
            {
                reached.insert(target_arn);
                pending.push(target_arn);
            }
        }
    }
    reached
}

/// Returns `true` if the principal `name` in the trust policy of `role` may stand for `caller`.
/// Trust in the role's own account does not count, because the caller then needs a permission.
fn may_admit(name: &str, role: &str, caller: &str) -> bool {
    if name == "*" || name == caller {
        return true;
    }
    let account = AccountId::digits_in_arn(caller);
    let names_account = Some(AccountId::digits_in_arn(name).unwrap_or(name)) == account;
    let names_session = name.split('/').nth(1) == Some(iam_arn::name(caller));
    names_account && (names_session || AccountId::digits_in_arn(role) != account)
}
