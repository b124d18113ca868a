//! Selects the privileged identities of a finished search, for its [`AttackSurface`].
//!
//! Besides the principals that have a path, these are the *indirect* identities: users, roles,
//! groups and policies that lead nowhere by themselves, but that such a principal can use.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_base::AccountId;

use crate::escalation::{
    Finding, Limit, Outcome,
    engine::Engine,
    steps::Scope,
    surface::{AttackSurface, PathStatus, PrivilegedIdentity, Rule},
    world::{Account, Entity, Identity, Kind, Policy, PolicyStatement},
};

mod helpers;
mod statements;

/// The least work for one actor. A record must be complete even if its search was cut off.
const ACTOR_WORK_MIN: usize = 100_000;

/// Credentials, with the ARNs of the identities that they can obtain in one hop.
struct Node {
    identity: Rc<Identity>,
    next: BTreeSet<Rc<str>>,
}

/// Nodes by ARN.
type Graph = BTreeMap<Rc<str>, Node>;

/// An entity to record.
struct Selected {
    entity: Rc<Entity>,
    /// Its relation to the goal. The statements are filled in last.
    record: PrivilegedIdentity,
}

impl Selected {
    fn indirect(entity: Rc<Entity>, used_by: &str) -> Self {
        let used_by = Some(used_by.to_owned());
        Self { entity, record: PrivilegedIdentity { used_by, ..PrivilegedIdentity::default() } }
    }
}

struct Recorder<'a> {
    engine: &'a Engine<'a>,
    /// The entities to record, by their names in the surface.
    selected: BTreeMap<String, Selected>,
    /// The principals that have the whole goal, or can give it to themselves.
    independent: BTreeSet<Rc<str>>,
    /// The principals that may gain from other identities.
    actors: Vec<Rc<Identity>>,
    limit: Option<Limit>,
}

/// Returns the attack surface for `findings`, which must cover all principals.
pub(super) fn attack_surface(engine: &Engine<'_>, findings: &[Finding]) -> AttackSurface {
    let mut recorder = Recorder {
        engine,
        selected: BTreeMap::new(),
        independent: BTreeSet::new(),
        actors: Vec::new(),
        limit: None,
    };
    for finding in findings {
        match engine.entity(&finding.principal) {
            Some(entity) if entity.kind != Kind::Other => recorder.add_principal(entity, finding),
            _ => recorder.add_outsider(finding),
        }
    }

    let actors = core::mem::take(&mut recorder.actors);
    let graph = recorder.add_indirect(actors.clone());
    for actor in actors.iter().take_while(|_| engine.meter.poll()) {
        let start = &actor.entity.arn;
        recorder.metered(|recorder| recorder.add_helpers(&graph, start));
        if !recorder.independent.contains(start) {
            recorder.metered(|recorder| recorder.add_obtainable(&graph, start));
        }
    }
    statements::record(engine, recorder.selected, recorder.limit)
}

impl Recorder<'_> {
    /// Adds a user or role of the input, unless it has no path.
    fn add_principal(&mut self, entity: &Rc<Entity>, finding: &Finding) {
        let Finding { principal, outcome, beyond, unexamined_accounts, .. } = finding;
        // Among several accounts, a wildcard usually stands for those, which were examined.
        let is_unread = |id: &String| id != "*" || self.engine.accounts.by_id.len() == 1;
        let access = match outcome {
            Outcome::NoPath if unexamined_accounts.iter().any(is_unread) => PathStatus::Unexamined,
            Outcome::NoPath => return,
            Outcome::Certain(_) => PathStatus::Certain,
            Outcome::Conditional(_) => PathStatus::Conditional,
            Outcome::Possible(_) => PathStatus::Possible,
            Outcome::Unknown { .. } => PathStatus::Unknown,
        };
        let existing = super::existing_access(outcome);
        let already = existing.is_some();
        let best = beyond.as_ref().filter(|beyond| beyond.path().is_some()).unwrap_or(outcome);
        let limited = best.path().is_some_and(|path| !path.exceptions.is_empty());

        // It needs no other identity if it can give itself everything, or escape all exceptions.
        let is_independent = !limited
            && matches!(best, Outcome::Certain(path) if already || path.end.actor == *principal);
        if is_independent {
            self.independent.insert(Rc::clone(&entity.arn));
        }
        if !already || beyond.is_some() && !is_independent {
            self.actors.extend(super::start(self.engine, entity));
        }

        let exceptions = existing.map_or_default(|path| path.exceptions.clone());
        let mut record =
            PrivilegedIdentity { access, already, limited, exceptions, ..Default::default() };
        if record.has_limited_path() {
            record.path_exceptions = best.path().map_or_default(|path| path.exceptions.clone());
        }
        self.selected.insert(principal.clone(), Selected { entity: Rc::clone(entity), record });
    }

    /// Adds the roles that a federated or outside principal enters. Such a role may have a path
    /// only with the session that the outsider gives it.
    fn add_outsider(&mut self, Finding { principal, outcome, .. }: &Finding) {
        let engine = self.engine;
        if let Some(path) = outcome.path() {
            let steps = path.steps.iter().chain([&*path.end]);
            let mut actors = steps.filter_map(|step| engine.entity(&step.actor));
            if let Some(role) = actors.find(|actor| actor.kind == Kind::Role) {
                self.add(role, principal);
            }
        } else if matches!(outcome, Outcome::Unknown { .. }) {
            for role in engine.accounts.trusting(principal) {
                if let Some(session) = super::start(engine, role)
                    && session.actions.has_iam_or_sts()
                {
                    self.add(role, principal);
                    self.actors.push(session);
                }
            }
        }
    }

    /// Adds an indirect identity, unless it is selected already.
    fn add(&mut self, entity: &Rc<Entity>, used_by: &str) {
        let entry = self.selected.entry(entity.arn.to_string());
        entry.or_insert_with(|| Selected::indirect(Rc::clone(entity), used_by));
    }

    fn status(&self, arn: &str) -> Option<PathStatus> {
        Some(self.selected.get(arn)?.record.access)
    }

    /// Runs the work for one actor, and notes if it is cut off.
    fn metered(&mut self, work: impl FnOnce(&mut Self)) {
        let engine = self.engine;
        let allowed = engine.options.work_limit.max(ACTOR_WORK_MIN);
        let (is_spent, _) = engine.meter.phase(allowed, || {
            work(self);
            engine.meter.is_spent()
        });
        if is_spent {
            self.limit.get_or_insert(Limit::Work);
        }
    }

    /// Adds the entities that have no path, but can be part of one for the `pending` actors.
    /// Returns the hops that it followed.
    fn add_indirect(&mut self, mut pending: Vec<Rc<Identity>>) -> Graph {
        let engine = self.engine;
        let mut graph = Graph::new();
        let mut seen = BTreeSet::new();
        let mut classes = BTreeSet::new();
        while let Some(actor) = pending.pop()
            && engine.meter.poll()
        {
            let new = || Node { identity: Rc::clone(&actor), next: BTreeSet::new() };
            let node = graph.entry(Rc::clone(&actor.entity.arn)).or_insert_with(new);
            self.metered(|recorder| {
                recorder.add_grants(&actor);
                for &kind in engine.hop_kinds(&actor, &mut classes) {
                    for to in engine.hops(&actor, kind, Scope::Input).iter().map(|hop| &hop.to) {
                        let arn = &to.entity.arn;
                        node.next.insert(Rc::clone(arn));

                        let has_tags = !to.session.tags.is_empty();
                        let has_own_result = recorder.status(arn) > Some(PathStatus::Indirect);
                        if has_own_result || !seen.insert((Rc::clone(arn), has_tags)) {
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
    fn add_obtainable(&mut self, graph: &Graph, start: &Rc<str>) {
        let (held, reached) = self.obtainable(graph, start);
        self.add_editable(start, &held, &reached);
        self.add_intermediaries(start, &held);
    }

    /// Returns the credentials that `start` has or can obtain, up to other independent principals.
    /// The ARNs include those principals.
    fn obtainable<'g>(
        &self,
        graph: &'g Graph,
        start: &'g Rc<str>,
    ) -> (Vec<&'g Node>, BTreeSet<&'g str>) {
        let meter = &self.engine.meter;
        let mut held = Vec::new();
        let mut reached = BTreeSet::from([&**start]);
        let mut pending = vec![start];
        while let Some(arn) = pending.pop() {
            if (arn == start || !self.independent.contains(arn))
                && let Some(node) = graph.get(arn)
                && meter.spend(1 + node.next.len() / 64)
            {
                pending.extend(node.next.iter().filter(|arn| reached.insert(arn)));
                held.push(node);
            }
        }
        (held, reached)
    }

    /// Adds those of the `held` credentials through which `start` obtains an indirect identity.
    fn add_intermediaries(&mut self, start: &str, held: &[&Node]) {
        while let Some(node) = self.unselected_intermediary(held) {
            self.add(&node.identity.entity, start);
        }
    }

    /// Finds credentials that are not selected, although they can obtain an indirect identity.
    fn unselected_intermediary<'g>(&self, held: &[&'g Node]) -> Option<&'g Node> {
        let is_indirect = |arn: &Rc<str>| self.status(arn) == Some(PathStatus::Indirect);
        held.iter()
            .copied()
            .take_while(|node| self.engine.meter.spend(1 + node.next.len() / 64))
            .find(|node| {
                self.status(&node.identity.entity.arn).is_none()
                    && node.next.iter().any(is_indirect)
            })
    }

    /// Adds those of the `held` identities that another of them can edit. `reached` also has the
    /// ARNs of the independent principals that `start` can obtain.
    fn add_editable(&mut self, start: &Rc<str>, held: &[&Node], reached: &BTreeSet<&str>) {
        let engine = self.engine;
        let is_certain = self.selected.get(&**start).is_some_and(|Selected { record, .. }| {
            record.access == PathStatus::Certain && !record.limited && !record.already
        });
        let administrators = self.independent.iter().filter(|arn| reached.contains(&***arn));
        let controlled: BTreeSet<_> =
            administrators.filter_map(|arn| AccountId::in_arn(arn)).collect();
        let trusts_reached = |target: &Entity| {
            let documents = target.trust.iter().flat_map(|trust| &trust.document);
            let mut rules = documents.flat_map(Rule::all_of);
            rules.any(|rule| rule.principals().any(|name| reached.contains(name)))
        };

        let identities = || held.iter().map(|node| &node.identity);
        for editor in identities().filter(|identity| identity.actions.has_permission_changes()) {
            for target in identities().take_while(|_| engine.meter.spend(1)) {
                let target = &target.entity;
                if self.selected.contains_key(&*target.arn) {
                    continue;
                }
                let patterns = editing_patterns(engine, editor, target);
                // A principal that controls the account gains nothing from one more identity that
                // its patterns happen to match. A trust policy that names it is a path of its own.
                let is_blanket = editor.entity.arn != *start && patterns.iter().all(|p| p == "*");
                let is_redundant = is_certain && AccountId::in_arn(start) == Some(target.account)
                    || (is_certain || is_blanket) && controlled.contains(&target.account);
                if !patterns.is_empty() && (!is_redundant || trusts_reached(target)) {
                    self.add(target, start);
                }
            }
        }
    }

    /// Adds the groups that `actor` may join, and the policies that it may restore or is
    /// specifically allowed to attach.
    fn add_grants(&mut self, actor: &Identity) {
        let Some(home) = &actor.home else { return };
        if actor.may_write() {
            self.add_groups(actor, home);
            self.add_attachable_policies(actor, home);
            self.add_stored_versions(actor, home);
        }
    }

    fn add_groups(&mut self, actor: &Identity, home: &Account) {
        let engine = self.engine;
        let mut patterns = engine.allowed_patterns(actor, "iam:AddUserToGroup");
        if actor.may("iam:AddUserToGroup") {
            // It can give another group a name that it may join.
            patterns.extend(engine.allowed_patterns(actor, "iam:UpdateGroup"));
        }
        for group in matching(engine, home, Kind::Group, &patterns) {
            if group.policies().any(|policy| is_useful(engine, policy)) {
                self.add(group, &actor.entity.arn);
            }
        }
    }

    fn add_attachable_policies(&mut self, actor: &Identity, home: &Account) {
        let names_policy = |key: &str| {
            key.eq_ignore_ascii_case("iam:PolicyARN")
                || key.eq_ignore_ascii_case("iam:PermissionsBoundary")
        };
        let templates = actor
            .entity
            .policies()
            .flat_map(|policy| policy.statements())
            .flat_map(PolicyStatement::conditions)
            .filter(|(_, entry)| names_policy(&entry.key))
            .flat_map(|(condition, _)| condition.templates());
        let patterns = self.engine.patterns(actor, templates);
        for policy in matching(self.engine, home, Kind::Policy, &patterns) {
            if let Some(default) = policy.versions.first() {
                self.add_version(policy.arn.to_string(), policy, default, actor);
            }
        }
    }

    fn add_stored_versions(&mut self, actor: &Identity, home: &Account) {
        let patterns = self.engine.allowed_patterns(actor, "iam:SetDefaultPolicyVersion");
        for policy in matching(self.engine, home, Kind::Policy, &patterns) {
            for version @ (id, _) in policy.versions.iter().skip(1) {
                let name = format!("{} {id}", policy.arn).trim_end().to_owned();
                self.add_version(name, policy, version, actor);
            }
        }
    }

    /// Adds one version of a managed policy as `name`, if it allows something of use.
    fn add_version(
        &mut self,
        name: String,
        policy: &Entity,
        version @ (_, document): &(String, Rc<Policy>),
        actor: &Identity,
    ) {
        if is_useful(self.engine, document) {
            let entity = Entity { versions: vec![version.clone()], ..policy.clone() };
            self.selected.insert(name, Selected::indirect(Rc::new(entity), &actor.entity.arn));
        }
    }
}

/// Returns the entities of one kind that match each of `patterns` in turn.
fn matching<'h>(
    engine: &Engine<'_>,
    home: &'h Account,
    kind: Kind,
    patterns: &[impl AsRef<str>],
) -> Vec<&'h Rc<Entity>> {
    let mut found = Vec::new();
    for pattern in patterns.iter().map(AsRef::as_ref).take_while(|_| !engine.meter.is_spent()) {
        let candidates = home.candidates(kind, pattern).into_iter();
        found.extend(candidates.filter(|entity| engine.meter.matches(pattern, &entity.arn)));
    }
    found
}

/// Returns `true` if `policy` may allow a step or the goal.
fn is_useful(engine: &Engine<'_>, policy: &Policy) -> bool {
    policy.statements().any(|statement| statement.is_allow() && engine.is_relevant(statement))
}

/// Returns the resource patterns with which `editor` may change the permissions of `target`, unless
/// it may also create `target`.
fn editing_patterns(engine: &Engine<'_>, editor: &Identity, target: &Entity) -> Vec<String> {
    let patterns_for = |action: &str, arn: &str| -> Vec<String> {
        let patterns = engine.allowed_patterns(editor, action).into_iter();
        patterns.filter(|pattern| engine.meter.matches(pattern, arn)).map(Into::into).collect()
    };
    let on_target = |verb, object| patterns_for(&target.kind.action(verb, object), &target.arn);
    if editor.entity.account != target.account || !on_target("Create", "").is_empty() {
        return Vec::new();
    }

    let mut patterns = on_target("Put", "Policy");
    patterns.extend(on_target("Attach", "Policy"));
    // Removing a policy helps only if that lifts a limit.
    let mut statements = target.policies().flat_map(|policy| policy.statements());
    if statements.any(|statement| !statement.is_allow()) {
        patterns.extend(on_target("Delete", "Policy"));
        patterns.extend(on_target("Detach", "Policy"));
    }
    if target.boundary.is_some() {
        patterns.extend(on_target("Put", "PermissionsBoundary"));
        patterns.extend(on_target("Delete", "PermissionsBoundary"));
    }
    for grant in target.grants.iter().chain(&target.boundary) {
        if AccountId::in_arn(&grant.name) == Some(target.account) {
            patterns.extend(patterns_for("iam:CreatePolicyVersion", &grant.name));
        }
    }
    patterns
}
