//! Records the [`AttackSurface`] of a finished search.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use tidegate_base::AccountId;
use tidegate_policy::{CompiledPolicy, Organization, PolicyDocument};

use crate::{
    escalation::{
        Finding, Goal, Limit, Outcome, STEP_ACTIONS,
        engine::Engine,
        service_steps,
        services::passing_actions,
        steps::Scope,
        surface::{
            AttackSurface, Guardrails, Privileged, Rule, Rules, Standing, UNLISTED_ACTION, merge,
        },
        world::{Account, Entity, Identity, Kind, Policy, PolicyStatement, UNMODELED},
    },
    glob::Glob,
};

/// The approximate size at which no more identities are recorded.
const SURFACE_BYTES_MAX: usize = 16 << 20;
/// The least work for one actor. A record must be complete even if its search was cut off.
const ACTOR_WORK_MIN: usize = 100_000;

/// Credentials by ARN, each with the identities that they can obtain in one hop.
type Graph = BTreeMap<Rc<str>, (Rc<Identity>, BTreeSet<Rc<str>>)>;

struct Recorder<'a> {
    engine: &'a Engine<'a>,
    /// The entities to record by name, each with its relation to the goal.
    found: BTreeMap<String, (Rc<Entity>, Privileged)>,
    /// The principals that have the whole goal, or can give it to themselves.
    independent: BTreeSet<Rc<str>>,
    limit: Option<Limit>,
}

/// Returns the attack surface for `findings`, which must cover all principals.
pub(super) fn attack_surface(engine: &Engine<'_>, findings: &[Finding]) -> AttackSurface {
    let mut recorder =
        Recorder { engine, found: BTreeMap::new(), independent: BTreeSet::new(), limit: None };
    let entity = |arn: &str| engine.account(AccountId::in_arn(arn)?)?.entities.get(arn);
    let mut actors = Vec::new();
    // Among several accounts, a wildcard usually stands for those, which were examined.
    let is_unread = |id: &String| id != "*" || engine.accounts.by_id.len() == 1;
    for Finding { principal, outcome, beyond, unexamined_accounts, .. } in findings {
        let (own, path) = (entity(principal).filter(|e| e.kind != Kind::Other), outcome.path());
        let Some(own) = own else {
            // A role can have a path only with the session that an outsider gives it.
            let steps = path.iter().flat_map(|path| path.steps.iter().chain([&*path.end]));
            let roles = steps.filter_map(|step| entity(&step.actor));
            roles
                .filter(|e| e.kind == Kind::Role)
                .take(1)
                .for_each(|role| recorder.add(role, principal));
            if matches!(outcome, Outcome::Unknown { .. }) {
                for role in engine.accounts.trusting(principal) {
                    let session = super::start(engine, role).filter(|s| s.actions.has_iam_or_sts());
                    actors.extend(session.inspect(|_| recorder.add(role, principal)));
                }
            }
            continue;
        };
        let access = match outcome {
            Outcome::NoPath if unexamined_accounts.iter().any(is_unread) => Standing::Unexamined,
            Outcome::NoPath => continue,
            Outcome::Certain(_) => Standing::Certain,
            Outcome::Conditional(_) => Standing::Conditional,
            Outcome::Possible(_) => Standing::Possible,
            Outcome::Unknown { .. } => Standing::Unknown,
        };
        let already = path.is_some_and(|path| path.steps.is_empty());
        let exceptions = path.filter(|_| already).map_or_default(|path| path.exceptions.clone());
        let best = beyond.as_ref().filter(|beyond| beyond.path().is_some()).unwrap_or(outcome);
        let limited = best.path().is_some_and(|path| !path.exceptions.is_empty());
        // It needs no other identity if it can give itself everything, or escape all exceptions.
        let is_independent = !limited
            && matches!(best, Outcome::Certain(path) if already || path.end.actor == *principal);
        recorder.independent.extend(is_independent.then(|| Rc::clone(&own.arn)));
        let can_gain = !already || beyond.is_some() && !is_independent;
        let privileged =
            Privileged { access, already, limited, exceptions, ..Privileged::default() };
        recorder.found.insert(principal.clone(), (Rc::clone(own), privileged));
        actors.extend(super::start(engine, own).filter(|_| can_gain));
    }
    let mut graph = recorder.add_indirect(actors.clone());
    graph.retain(|arn, _| !recorder.independent.contains(arn));
    for actor in actors.iter().take_while(|_| engine.meter.poll()) {
        recorder.metered(|recorder| recorder.add_editable(&graph, &actor.entity.arn));
    }
    recorder.finish()
}

impl Recorder<'_> {
    fn add(&mut self, entity: &Rc<Entity>, user: &str) {
        let entry = self.found.entry(entity.arn.to_string());
        entry.or_insert_with(|| (Rc::clone(entity), used_by(user)));
    }

    /// Runs the work for one actor, and notes if it is cut off.
    fn metered(&mut self, work: impl FnOnce(&mut Self)) {
        let engine = self.engine;
        let allowed = engine.options.work_limit.max(ACTOR_WORK_MIN);
        let (is_spent, _) = engine.meter.phase(allowed, || {
            work(self);
            engine.meter.is_spent()
        });
        self.limit = self.limit.take().or(is_spent.then_some(Limit::Work));
    }

    /// Adds the entities that have no path, but can be part of one for the `pending` actors.
    fn add_indirect(&mut self, mut pending: Vec<Rc<Identity>>) -> Graph {
        let (engine, mut graph) = (self.engine, Graph::new());
        let (mut seen, mut classes) = (BTreeSet::new(), BTreeSet::new());
        let searched = self.found.iter().filter(|(_, (_, one))| one.access != Standing::Indirect);
        let searched: BTreeSet<String> = searched.map(|(arn, _)| arn.clone()).collect();
        while let Some(actor) = pending.pop().filter(|_| engine.meter.poll()) {
            let node = graph.entry(Rc::clone(&actor.entity.arn));
            let (_, next) = node.or_insert_with(|| (Rc::clone(&actor), BTreeSet::new()));
            self.metered(|recorder| {
                recorder.add_grants(&actor);
                for &kind in engine.hop_kinds(&actor, &mut classes) {
                    for to in engine.hops(&actor, kind, Scope::Input).iter().map(|hop| &hop.to) {
                        let (arn, has_tags) = (&to.entity.arn, !to.session.tags.is_empty());
                        next.insert(Rc::clone(arn));
                        if searched.contains(&**arn) || !seen.insert((Rc::clone(arn), has_tags)) {
                            continue;
                        }
                        if to.actions.has_permission_changes()
                            || has_tags && to.actions.has_iam_or_sts()
                        {
                            recorder.add(&to.entity, &actor.entity.arn);
                        }
                        pending.push(Rc::clone(to));
                    }
                }
            });
        }
        graph
    }

    /// Adds the identities that `start` can both obtain and edit, and those through which it
    /// obtains an indirect one.
    fn add_editable(&mut self, graph: &Graph, start: &Rc<str>) {
        let engine = self.engine;
        let (mut held, mut seen, mut pending) = (Vec::new(), BTreeSet::from([start]), vec![start]);
        while let Some(arn) = pending.pop() {
            let node = graph.get(arn).filter(|(_, next)| engine.meter.spend(1 + next.len() / 64));
            let Some((holder, next)) = node else { continue };
            pending.extend(next.iter().filter(|arn| seen.insert(*arn)));
            held.push((holder, next));
        }
        let own = self.found.get(&**start).map(|(_, one)| one);
        let is_certain =
            own.is_some_and(|one| one.access == Standing::Certain && !one.limited && !one.already);
        let full = self.independent.iter().filter(|arn| seen.contains(arn));
        let controlled: BTreeSet<_> = full.filter_map(|arn| AccountId::in_arn(arn)).collect();
        let names_holder = |target: &Entity| {
            let mut trust = target.trust.iter().flat_map(|trust| &trust.document).flat_map(rules);
            trust.any(|rule| rule.principals().any(|name| seen.contains(&Rc::<str>::from(name))))
        };
        for (editor, _) in held.iter().filter(|(one, _)| one.actions.has_permission_changes()) {
            for (target, _) in held.iter().take_while(|_| engine.meter.spend(1)) {
                let target = &target.entity;
                if self.found.contains_key(&*target.arn) {
                    continue;
                }
                let edits = edits(engine, editor, target);
                // A principal that controls the account gains nothing from one more identity that
                // its patterns happen to match. A trust policy that names it is a path of its own.
                let is_blanket = editor.entity.arn != *start && edits.iter().all(|p| p == "*");
                let is_redundant = is_certain && AccountId::in_arn(start) == Some(target.account)
                    || (is_certain || is_blanket) && controlled.contains(&target.account);
                if !edits.is_empty() && (!is_redundant || names_holder(target)) {
                    self.add(target, start);
                }
            }
        }
        loop {
            let access = |arn: &str| self.found.get(arn).map(|(_, one)| one.access);
            let mut live =
                held.iter().take_while(|(_, next)| engine.meter.spend(1 + next.len() / 64));
            let link = live.find(|(one, next)| {
                access(&one.entity.arn).is_none()
                    && next.iter().any(|arn| access(arn) == Some(Standing::Indirect))
            });
            let Some((link, _)) = link else { break };
            self.add(&link.entity, start);
        }
    }

    /// Adds the groups that `actor` may join, and the policies that it may restore or is
    /// specifically allowed to attach.
    fn add_grants(&mut self, actor: &Identity) {
        let engine = self.engine;
        let Some(home) = actor.home.as_ref().filter(|_| actor.may_write()) else { return };
        let matching = |kind, pattern: &str| {
            let mut all = home.candidates(kind, pattern);
            all.retain(|entity| engine.meter.matches(pattern, &entity.arn));
            all
        };
        let is_useful = |policy: &Rc<Policy>| {
            policy.statements().any(|s| s.is_allow() && engine.is_relevant(s))
        };
        let patterns = |action| engine.allowed_patterns(actor, action).into_iter();
        let live = |_: &_| !engine.meter.is_spent();
        let renamed = patterns("iam:UpdateGroup").filter(|_| actor.may("iam:AddUserToGroup"));
        for pattern in patterns("iam:AddUserToGroup").chain(renamed).take_while(live) {
            let groups = matching(Kind::Group, &pattern).into_iter();
            groups
                .filter(|group| group.policies().any(is_useful))
                .for_each(|g| self.add(g, &actor.entity.arn));
        }
        let statements = actor.entity.policies().flat_map(|policy| policy.statements());
        let tests = statements.flat_map(PolicyStatement::conditions).filter(|(_, entry)| {
            let mut keys = ["iam:PolicyARN", "iam:PermissionsBoundary"].into_iter();
            keys.any(|key| entry.key.eq_ignore_ascii_case(key))
        });
        let named = engine.patterns(actor, tests.flat_map(|(test, _)| test.templates()));
        let named = named.into_iter().take_while(live).map(|pattern| (pattern, true));
        let stored = patterns("iam:SetDefaultPolicyVersion").take_while(live).map(|p| (p, false));
        for (pattern, is_default) in named.chain(stored) {
            for policy in matching(Kind::Policy, &pattern) {
                for (index, version) in policy.versions.iter().enumerate() {
                    if (index == 0) == is_default && is_useful(&version.1) {
                        let id = if is_default { "" } else { &version.0 };
                        let entity =
                            Entity { versions: vec![version.clone()], ..(**policy).clone() };
                        let name = format!("{} {id}", policy.arn).trim_end().to_owned();
                        self.found.insert(name, (Rc::new(entity), used_by(&actor.entity.arn)));
                    }
                }
            }
        }
    }

    /// Returns patterns for all actions that a comparison can ask about.
    fn relevant_actions(&self) -> Vec<Glob> {
        let of_services = service_steps().iter().flat_map(|step| &step.actions).map(String::as_str);
        let goal = match &self.engine.options.goal {
            Goal::Access { action, .. } => action,
            _ => UNLISTED_ACTION,
        };
        let others = UNMODELED.iter().flat_map(|class| &class.members).map(String::as_str);
        let named = STEP_ACTIONS.iter().copied().chain(of_services).chain(others).chain([goal]);
        let mut all: BTreeSet<_> = named.map(str::to_ascii_lowercase).collect();
        for trust in self.found.values().filter_map(|(entity, _)| entity.trust.as_ref()) {
            all.extend(trust.services().flat_map(passing_actions));
        }
        all.iter().map(|pattern| Glob::new(pattern)).collect()
    }

    fn finish(mut self) -> AttackSurface {
        let (engine, actions, mut surface) =
            (self.engine, self.relevant_actions(), AttackSurface::default());
        let accounts = engine.accounts.by_id.values();
        surface.other_calls =
            accounts.clone().map(|a| (a.id.to_string(), engine.reaches(a))).collect();
        surface.guardrails = accounts.map(|a| (a.id.to_string(), guardrails(engine, a))).collect();
        surface.guardrails.retain(|_, guardrails| *guardrails != Guardrails::default());
        let (mut cache, mut bytes) = (BTreeMap::new(), 0);
        for (name, (entity, mut one)) in self.found {
            let granted = entity.grants.iter().map(|grant| &grant.policy);
            let policies = granted.chain(entity.versions.iter().map(|(_, policy)| policy));
            let is_partial = engine.options.goal == Goal::Administrator && !one.has_goal();
            let is_open = |policy: &Rc<Policy>| is_partial && policy.is_open_ended;
            let keeps_all = !one.exceptions.is_empty() || policies.clone().any(is_open);
            let mut relevant = |policy: &Rc<Policy>| -> Vec<Rule> {
                let keeps_all = keeps_all || is_open(policy);
                let compute = || {
                    let mut all: Vec<_> = policy.document.iter().flat_map(rules).collect();
                    all.retain_mut(|rule| keeps_all || restrict(engine, rule, &actions));
                    all
                };
                cache.entry((Rc::as_ptr(policy), keeps_all)).or_insert_with(compute).clone()
            };
            one.permissions = merge(policies.flat_map(&mut relevant));
            one.boundary = entity.boundary.as_ref().map(|grant| merge(relevant(&grant.policy)));
            let trust = entity.trust.iter().filter(|trust| trust.problem.is_none());
            one.trust = merge(trust.flat_map(|trust| &trust.document).flat_map(rules));
            one.unreadable =
                entity.policies().chain(&entity.trust).filter_map(|p| p.problem.clone()).collect();
            one.instance_profile = entity.has_instance_profile;
            if entity.kind == Kind::Role
                && let Some(home) = engine.account(entity.account)
            {
                let links = home.workloads.of_role(&entity).iter();
                one.workloads = links.map(|link| link.workload.clone()).collect();
            }
            one.attributes = attributes(engine, &entity);
            bytes += serde_json::to_vec(&one).map_or(0, |json| json.len());
            if bytes > SURFACE_BYTES_MAX || !engine.meter.poll() {
                self.limit = Some(Limit::Work);
                break;
            }
            surface.identities.insert(name, one);
        }
        let tested = surface.tested_attributes();
        for one in surface.identities.values_mut() {
            one.attributes.retain(|name, _| tested.contains(name));
        }
        let limit = engine.meter.is_stopped().then_some(Limit::Stopped).or(self.limit);
        AttackSurface { incomplete: limit.map(|limit| limit.to_string()), ..surface }
    }
}

fn used_by(user: &str) -> Privileged {
    Privileged { used_by: Some(user.to_owned()), ..Privileged::default() }
}

/// Returns the resource patterns with which `editor` may change the permissions of `target`, unless
/// it may also create `target`.
fn edits(engine: &Engine<'_>, editor: &Identity, target: &Entity) -> Vec<String> {
    let kind = if target.kind == Kind::Role { "Role" } else { "User" };
    let matching = |action: &str, arn: &str| -> Vec<String> {
        let patterns = engine.allowed_patterns(editor, action).into_iter();
        patterns.filter(|pattern| engine.meter.matches(pattern, arn)).map(Into::into).collect()
    };
    let on = |verb: &str, object: &str| matching(&format!("iam:{verb}{kind}{object}"), &target.arn);
    if editor.entity.account != target.account || !on("Create", "").is_empty() {
        return Vec::new();
    }
    let mut all = vec![on("Put", "Policy"), on("Attach", "Policy")];
    // Removing a policy helps only if that lifts a limit.
    if target.policies().flat_map(|p| p.statements()).any(|s| !s.is_allow()) {
        all.extend(["Delete", "Detach"].map(|verb| on(verb, "Policy")));
    }
    if target.boundary.is_some() {
        all.extend(["Put", "Delete"].map(|verb| on(verb, "PermissionsBoundary")));
    }
    for grant in target.grants.iter().chain(&target.boundary) {
        if AccountId::in_arn(&grant.name) == Some(target.account) {
            all.push(matching("iam:CreatePolicyVersion", &grant.name));
        }
    }
    all.concat()
}

fn rules(document: &PolicyDocument) -> Vec<Rule> {
    document.statements().iter().map(|s| Rule::new(s, document.version())).collect()
}

/// Removes the allowed actions that are not among `actions`. Returns `false` if nothing remains.
/// Denies stay whole, so a record never allows more than the policy did.
fn restrict(engine: &Engine<'_>, rule: &mut Rule, actions: &[Glob]) -> bool {
    if !rule.is_allow() || !rule.not_action.is_empty() {
        return true;
    }
    rule.action.retain(|pattern| {
        let pattern = pattern.to_ascii_lowercase();
        let live =
            actions.iter().take_while(|a| engine.meter.tick(pattern.len() * a.steps().len()));
        live.filter(|a| !a.is_trivially_disjoint(&pattern))
            .any(|action| Glob::new(&pattern).intersects(action))
    });
    !rule.action.is_empty()
}

/// Returns the values that an entity gives to condition keys, other than through its ARN.
fn attributes(engine: &Engine<'_>, entity: &Entity) -> BTreeMap<String, String> {
    let home = engine.account(entity.account).filter(|_| !engine.options.hide_guardrails);
    let organization = home.and_then(|home| home.organization.as_deref());
    let paths = organization.into_iter().flat_map(Organization::paths);
    let id = organization.map(|organization| ("orgid", organization.id()));
    let of_account = paths.map(|path| ("orgpaths", path.as_str())).chain(id);
    let boundary = entity.boundary_arn().map(|arn| ("permissionsboundary", arn));
    let fixed = of_account.chain(boundary).chain([("userid", &*entity.unique_id)]);
    let tags = entity.tags.iter().map(|(k, v)| (format!("tag/{}", k.to_lowercase()), v.clone()));
    fixed.map(|(name, value)| (name.to_owned(), value.to_owned())).chain(tags).collect()
}

fn guardrails(engine: &Engine<'_>, account: &Account) -> Guardrails {
    let level = |policies: &Vec<Arc<CompiledPolicy>>| -> Rules {
        merge(policies.iter().filter_map(|policy| policy.document()).flat_map(|d| rules(&d)))
    };
    let scps = account.service_control.iter().map(level).collect();
    let rcps = merge(account.resource_control.iter().flat_map(level).filter(|r| !r.is_allow()));
    let all = Guardrails { scps, rcps, hidden: None };
    if !engine.options.hide_guardrails || all == Guardrails::default() {
        return all;
    }
    // FNV-1a, folded. A longer checksum would let the caller recover a value by guessing it.
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let hash = serde_json::to_vec(&all).unwrap_or_default().into_iter().fold(0x811c_9dc5, step);
    Guardrails {
        hidden: u16::try_from((hash >> 16) ^ (hash & 0xffff)).ok(),
        ..Guardrails::default()
    }
}
