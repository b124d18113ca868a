//! Checks `compare` on policy files, accounts and organizations.

use serde_json::Value;
use tidegate_policy::{Context, PolicyKind, PrincipalKind};

use super::{
    export,
    oracle::{Caller, Target, contexts, witness_caller, witness_context},
    policy::{HOME, OPEN, OUTSIDE, Policy},
    run::{Output, Run, USAGE, check_exit_code, list, text},
    world::{Form, Slot, World},
};

const KINDS: [(PolicyKind, &str); 7] = [
    (PolicyKind::Identity, "identity"),
    (PolicyKind::Resource, "resource"),
    (PolicyKind::Trust, "trust"),
    (PolicyKind::Boundary, "boundary"),
    (PolicyKind::Session, "session"),
    (PolicyKind::ServiceControl, "scp"),
    (PolicyKind::ResourceControl, "rcp"),
];
const DIRECTIONS: [&str; 2] = ["widened", "narrowed"];
const ATTEMPTS_MAX: usize = 5_000;

/// The real effect that a random edit must have to be used. Any one difference refutes a claim, so
/// an analysis that overlooks some requests is caught only by an edit that changes no others.
#[derive(Clone, Copy)]
pub(super) enum Effect {
    Any,
    OneKindOfCaller,
    OnlyRootUsers,
    OnlyAcrossAccounts,
}

/// A request that the two versions decide differently.
struct Change {
    caller: Caller,
    direction: &'static str,
    is_across_accounts: bool,
    description: String,
}

impl Change {
    fn new(caller: &Caller, target: &Target, decisions: [bool; 2]) -> Option<Self> {
        direction(decisions).map(|direction| Self {
            caller: caller.clone(),
            direction,
            is_across_accounts: caller.account() != target.owner,
            description: format!("{direction}: {}", caller.describe(target)),
        })
    }
}

fn direction([before, after]: [bool; 2]) -> Option<&'static str> {
    (before != after).then_some(if after { "widened" } else { "narrowed" })
}

impl Effect {
    fn matches(self, changes: &[Change]) -> bool {
        let mut all = changes.iter();
        match self {
            Self::Any => true,
            _ if !changes.iter().any(|change| change.caller.is_member) => false,
            Self::OneKindOfCaller => all.all(|c| c.caller.is(changes[0].caller.principal.kind)),
            Self::OnlyRootUsers => all.all(|change| change.caller.is(PrincipalKind::Root)),
            Self::OnlyAcrossAccounts => all.all(|change| change.is_across_accounts),
        }
    }
}

/// Compares two versions of an account or an organization.
pub(super) fn worlds(run: &mut Run, form: Form, slot: Option<Slot>, effect: Effect) {
    let attempt = |_| {
        let old = World::random(run, form);
        let mut versions = [old.edited(run, slot), old];
        versions.rotate_left(run.below(2));
        let changes = world_changes(&versions);
        effect.matches(&changes).then_some((versions, changes))
    };
    let (versions, changes) = (0..ATTEMPTS_MAX).find_map(attempt).unwrap();
    export::write(run, &versions[0], "old");
    let args = format!("compare old new {}", export::write(run, &versions[1], "new"));
    let fail_on = random_fail_on(run);
    let full = run.analyze(&format!("{args} {fail_on}"));
    check_claims(run, &full, &changes, None);
    let caller = pick_member(run, &versions[0], &changes);
    let filtered = run.analyze(&format!("{args} --principal {}", caller.name()));
    check_claims(run, &filtered, &changes, Some(&caller));
    check_filter(&full, &filtered, caller.name());
    for difference in certain_differences(&full).chain(certain_differences(&filtered)) {
        check_witness(run, &versions, difference);
    }
    run.check_deny_only_level(&args);
    check_code(&full, &fail_on);
    check_code(&filtered, "");
    let outsider = versions[0].caller(OUTSIDE, run.pick(&["user/ada", "role/deploy"]));
    let outside = run.analyze(&format!("{args} --principal {}", outsider.principal.arn));
    check_claims(run, &outside, &changes, Some(&outsider));
    if form == Form::Organization {
        let (path, account) = (run.pick(&["old", "new"]), run.pick(&versions[0].accounts()));
        let member = format!("{args} --principal arn:aws:iam::{HOME}:user/ada");
        run.check_unread(path, account, &[member, args]);
    }
}

fn world_changes([old, new]: &[World; 2]) -> Vec<Change> {
    let callers: Vec<(Caller, Caller)> = old.callers().into_iter().zip(new.callers()).collect();
    let (mut changes, contexts) = (Vec::new(), contexts());
    for owner in old.accounts().into_iter().chain([OUTSIDE]) {
        for (old_target, target) in old.targets(owner).into_iter().zip(new.targets(owner)) {
            for (old_caller, caller) in callers.iter().filter(|pair| pair.1.can_send(&target)) {
                for context in &contexts {
                    let before = old_caller.is_allowed_if_shared(&old_target, context);
                    let after = caller.is_allowed_if_shared(&target, context);
                    changes.extend(Change::new(caller, &target, [before, after]));
                }
            }
        }
    }
    changes
}

/// Checks that a member's example request changes, on a resource of its own or another account.
fn check_witness(run: &mut Run, versions: &[World; 2], difference: &Value) {
    let witness = &difference["witness"];
    let (action, resource) = (text(&witness["action"]), text(&witness["resource"]));
    let [Some(old), Some(new)] = versions.each_ref().map(|w| w.witness_caller(witness)) else {
        return;
    };
    // A change to one side of assuming a role is reported even if the other side does not allow it.
    if !old.is_member || action.starts_with("sts:") {
        return;
    }
    let context = witness_context(witness);
    let owners =
        witness["resource_account"].as_str().map_or([old.account(), OUTSIDE], |id| [id; 2]);
    let is_real = owners.into_iter().any(|owner| {
        let decisions = [(&old, &versions[0]), (&new, &versions[1])].map(|(caller, world)| {
            caller.is_allowed_if_shared(&world.target(action, resource, owner), &context)
        });
        direction(decisions) == difference["change"].as_str()
    });
    assert!(is_real, "false witness: {witness}");
    run.count("witness");
}

/// Compares two versions of a policy, with and without naming its type.
pub(super) fn files(run: &mut Run, kind: Option<PolicyKind>, effect: Effect) {
    let (kind, name) =
        KINDS.into_iter().find(|k| Some(k.0) == kind).unwrap_or_else(|| run.pick(&KINDS));
    let world = World::random(run, Form::Account);
    let attempt = |_| {
        let old = Policy::random(run, kind);
        let mut versions = [old.edited(run), old];
        versions.rotate_left(run.below(2));
        if kind == PolicyKind::ServiceControl && !versions.iter().all(Policy::has_allow) {
            return None;
        }
        let changes = file_changes(&world, &versions);
        effect.matches(&changes).then_some((versions, changes))
    };
    let (versions, changes) = (0..ATTEMPTS_MAX).find_map(attempt).unwrap();
    run.write("old.json", versions[0].text());
    run.write("new.json", versions[1].text());
    let has_owner = matches!(kind, PolicyKind::Resource | PolicyKind::Trust) && run.uses_flag();
    let owner = if has_owner { format!("--resource-account {HOME}") } else { String::new() };
    let args = format!("compare old.json new.json {owner}");
    let untyped = run.execute(&args);
    if untyped.code != USAGE || !untyped.stderr.contains("--kind") {
        check_claims(run, &untyped, &changes, None);
    }
    let fail_on = random_fail_on(run);
    let full = run.analyze(&format!("{args} --kind {name} {fail_on}"));
    check_claims(run, &full, &changes, None);
    for difference in certain_differences(&full) {
        let witness = &difference["witness"];
        let Some(caller) = witness_caller(witness) else { continue };
        let target = world.target(text(&witness["action"]), text(&witness["resource"]), HOME);
        let context = witness_context(witness);
        let decisions = versions.each_ref().map(|p| allows_alone(p, &caller, &target, &context));
        assert_eq!(direction(decisions), difference["change"].as_str(), "false witness: {witness}");
        run.count("witness");
    }
    let caller = pick_member(run, &world, &changes);
    if applies_to(kind, &caller) && run.uses_flag() {
        let arn = &*caller.principal.arn;
        let filtered = run.analyze(&format!("{args} --kind {name} --principal {arn}"));
        check_claims(run, &filtered, &changes, Some(&caller));
        check_filter(&full, &filtered, arn);
    }
    check_code(&full, &fail_on);
}

fn applies_to(kind: PolicyKind, caller: &Caller) -> bool {
    let is_role = caller.is(PrincipalKind::AssumedRole);
    match kind {
        PolicyKind::Identity | PolicyKind::Boundary => is_role || caller.is(PrincipalKind::User),
        PolicyKind::Session => is_role,
        _ => true,
    }
}

fn file_changes(world: &World, versions: &[Policy; 2]) -> Vec<Change> {
    let (mut changes, targets, contexts) = (Vec::new(), world.targets(HOME), contexts());
    for caller in world.callers().iter().filter(|caller| applies_to(versions[0].kind, caller)) {
        for target in targets.iter().filter(|target| caller.can_send(target)) {
            for context in &contexts {
                let decisions =
                    versions.each_ref().map(|p| allows_alone(p, caller, target, context));
                changes.extend(Change::new(caller, target, decisions));
            }
        }
    }
    changes
}

/// Decides a request that every other type of policy allows.
fn allows_alone(policy: &Policy, caller: &Caller, target: &Target, context: &Context) -> bool {
    let mut caller = Caller::unrestricted(caller.principal.clone());
    let mut target = Target { policy: None, rcps: Vec::new(), ..target.clone() };
    let compiled = policy.compiled();
    match policy.kind {
        PolicyKind::Identity => caller.policies.identity = vec![compiled],
        PolicyKind::Boundary => caller.policies.boundary = Some(compiled),
        PolicyKind::Session => caller.policies.session = Some(vec![compiled]),
        PolicyKind::ServiceControl => caller.policies.service_control = vec![vec![compiled]],
        PolicyKind::ResourceControl => target.rcps = vec![vec![compiled, OPEN.compiled()]],
        PolicyKind::Resource | PolicyKind::Trust => {
            target.policy = Some(compiled);
            target.facts.policy_must_allow = true;
        }
    }
    caller.is_allowed_if_shared(&target, context)
}

/// Picks a member whose access changes, if there is one.
fn pick_member(run: &mut Run, world: &World, changes: &[Change]) -> Caller {
    let affected: Vec<&Caller> =
        changes.iter().map(|c| &c.caller).filter(|c| c.is_member).collect();
    if affected.is_empty() { run.pick(&world.members()) } else { run.pick(&affected).clone() }
}

fn random_fail_on(run: &mut Run) -> String {
    let value = run.pick(&["never", "widened", "narrowed", "different"]);
    run.optional(&format!("--fail-on {value}"))
}

fn claim<'a>(output: &'a Output, direction: &str) -> &'a Value {
    &output.json[format!("not_{direction}")]["result"]
}

/// Returns the differences that assume no policy outside the input.
fn certain_differences(output: &Output) -> impl Iterator<Item = &Value> {
    list(&output.json["differences"]).iter().filter(|found| found["assumption"].is_null())
}

fn check_claims(run: &mut Run, output: &Output, changes: &[Change], only: Option<&Caller>) {
    for direction in DIRECTIONS {
        let found = changes.iter().find(|change| {
            change.direction == direction && only.is_none_or(|c| c.name() == change.caller.name())
        });
        run.check_claim(claim(output, direction), found.map(|change| &change.description));
    }
}

/// Checks that `--principal` neither loses a difference of that principal nor refutes a proof.
fn check_filter(full: &Output, filtered: &Output, name: &str) {
    for difference in list(&full.json["differences"]) {
        // The full result also lists whom a policy admits, even if their own policies do not allow
        // the request. There, the ARN of a root user stands for its whole account.
        let is_class = text(&difference["witness"]["action"]).starts_with("sts:")
            || difference["access"] == "any_caller"
            || name.ends_with(":root") && difference["witness"]["principal"] != name;
        if !is_class && list(&difference["principals"]).iter().any(|listed| text(listed) == name) {
            let result = text(claim(filtered, text(&difference["change"])));
            assert_eq!(result, "refuted", "the filter lost {}", difference["witness"]);
        }
    }
    for difference in list(&filtered.json["differences"]) {
        let result = text(claim(full, text(&difference["change"])));
        assert_ne!(result, "proved", "the filter added {}", difference["witness"]);
    }
}

fn check_code(output: &Output, fail_on: &str) {
    let all = DIRECTIONS.map(|direction| text(claim(output, direction)));
    let selected = match fail_on.trim_start_matches("--fail-on ") {
        "never" => &all[..0],
        "narrowed" => &all[1..],
        "different" => &all[..],
        _ => &all[..1],
    };
    check_exit_code(output.code, selected, &all);
}
