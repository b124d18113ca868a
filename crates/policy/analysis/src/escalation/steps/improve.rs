//! Changes that can give a held user or role more permissions.

use std::{collections::BTreeMap, rc::Rc};

use tidegate_policy::{PolicyDocument, iam_arn};

use super::{Act, Actor, Move, Scope, most_certain};
use crate::escalation::{
    ALLOW_ALL, Call, ConditionKind, NEW_NAME,
    engine::Engine,
    permit::Attempt,
    world::{Change, Entity, Grant, Identity, Kind, World},
};

// AWS, "IAM and AWS STS quotas".
const VERSIONS_MAX: usize = 5;
const ATTACHED_MAX: usize = 10;
const GROUPS_MAX: usize = 10;

/// Returns the characters that an entity's inline policies can have in total.
fn inline_size_max(kind: Kind) -> usize {
    match kind {
        Kind::User => 2_048,
        Kind::Group => 5_120,
        _ => 10_240,
    }
}

/// Returns a name for one more inline policy. If there is no room, it replaces the largest.
fn name_for_new_policy<'g>(kind: Kind, inline: &[&'g Grant]) -> &'g str {
    let size =
        |grant: &&Grant| grant.policy.document.as_ref().map_or(0, PolicyDocument::counted_size);
    let total = inline.iter().map(size).sum::<usize>() + ALLOW_ALL.len();
    match inline.iter().copied().max_by_key(size) {
        Some(largest) if total > inline_size_max(kind) => &largest.name,
        _ => NEW_NAME,
    }
}

/// Returns a request such as `iam:PutRolePolicy` on `owner`.
fn policy_request<'e>(verb: &str, owner: &'e Entity) -> Attempt<'e> {
    Attempt::with_boundary(&owner.kind.action(verb, "Policy"), owner)
}

impl Engine<'_> {
    /// Returns the changes that `actors` can make to the permissions of `subject`.
    pub(crate) fn improvements(
        &self,
        world: &World,
        subject: &Identity,
        actors: &[Actor],
    ) -> Vec<Move> {
        let entity = &*subject.entity;
        let own = actors.iter().filter(|(_, actor)| actor.entity.account == entity.account);
        let actors: &[Actor] = &own.cloned().collect::<Vec<_>>();
        if actors.is_empty() || subject.home.is_none() || !self.meter.spend(1 + actors.len() / 16) {
            return Vec::new();
        }
        let needs_allows = !entity.has_every_allow();
        let mut improver = Improver {
            engine: self,
            world,
            actors,
            subject: entity,
            needs_allows,
            moves: Vec::new(),
        };

        if !entity.is_protected() {
            improver.edit_policies(entity);
            improver.replace_boundary();
        }
        if entity.kind == Kind::User {
            improver.edit_groups();
        }
        for grant in entity.grants.iter().filter(|grant| needs_allows || grant.policy.has_deny) {
            improver.edit_versions(grant);
        }
        if let Some(boundary) = &entity.boundary {
            improver.edit_versions(boundary);
        }
        let actions = [entity.kind.action("Tag", ""), entity.kind.action("Untag", "")];
        for actor in actors.iter().filter(|(_, actor)| actions.iter().any(|a| actor.may(a))) {
            improver.moves.extend(self.retag(actor, entity, self.principal_hints(subject)));
        }
        improver.moves
    }
}

/// Collects the moves that improve one user or role.
struct Improver<'a> {
    engine: &'a Engine<'a>,
    world: &'a World,
    actors: &'a [Actor],
    subject: &'a Entity,
    /// Whether another `Allow` can help the subject.
    needs_allows: bool,
    moves: Vec<Move>,
}

impl Improver<'_> {
    fn propose(&mut self, attempt: &Attempt<'_>, call: Call, change: Change) {
        let act = self.engine.call_by_any(self.actors, attempt, call);
        self.moves.extend(act.map(|act| Move::new(vec![act], change)));
    }

    /// Makes the moves from position `first` on depend on a quota.
    fn require_room(&mut self, first: usize, text: &str) {
        for (_, step) in self.moves.iter_mut().skip(first).filter_map(|m| m.acts.last_mut()) {
            step.conditions.push(ConditionKind::Data.needs(text));
        }
    }

    /// Adds, overwrites and removes the policies of the subject or of a group.
    fn edit_policies(&mut self, owner: &Entity) {
        // The subject has the current form of the policies of its own groups.
        let current = if self.subject.groups.contains(&owner.arn) { self.subject } else { owner };
        let grants = current.grants.iter().filter(|grant| grant.owner == owner.arn);
        let (inline, attached): (Vec<&Grant>, Vec<_>) = grants.partition(|grant| grant.is_inline());
        self.edit_inline_policies(owner, &inline);

        for &grant in attached.iter().filter(|grant| grant.policy.has_deny) {
            let attempt = policy_request("Detach", owner).with("iam:PolicyARN", Some(&grant.name));
            let call = Call::DetachPolicy { policy: grant.name.to_string() };
            self.propose(&attempt, call, Change::Revoke(grant.clone()));
        }
        if self.needs_allows {
            self.attach_policies(owner, &attached);
        }
    }

    /// Overwrites or deletes each inline policy that denies something, or else adds one.
    fn edit_inline_policies(&mut self, owner: &Entity, inline: &[&Grant]) {
        let denying = inline.iter().filter(|grant| grant.policy.has_deny);
        let mut names: Vec<&str> = denying.clone().map(|grant| &*grant.name).collect();
        if self.needs_allows && names.is_empty() {
            names.push(name_for_new_policy(owner.kind, inline));
        }
        for name in names {
            let grant = Grant::new(owner, name, Rc::clone(&self.engine.allow_all));
            let call = Call::PutPolicy { name: name.into() };
            self.propose(&policy_request("Put", owner), call, Change::Grant(grant));
        }
        for &grant in denying {
            let call = Call::DeletePolicy { name: grant.name.to_string() };
            self.propose(&policy_request("Delete", owner), call, Change::Revoke(grant.clone()));
        }
    }

    fn attach_policies(&mut self, owner: &Entity, attached: &[&Grant]) {
        let first = self.moves.len();
        let attempt = policy_request("Attach", owner);
        let call = |policy| Call::AttachPolicy { policy };
        for (acts, grant) in self.policy_choices(&attempt, "iam:PolicyARN", call) {
            let is_replaced = self.engine.aliases.borrow().contains_key(&grant.name);
            if is_replaced || attached.iter().all(|own| own.name != grant.name) {
                if grant.policy.has_deny {
                    // Its Deny may prevent editing it later.
                    self.edit_versions(&grant);
                }
                self.moves.push(Move::new(acts, Change::Grant(grant)));
            }
        }
        if attached.len() >= ATTACHED_MAX {
            self.require_room(first, &format!("room for another managed policy on {}", owner.arn));
        }
    }

    /// Returns the useful policies that `attempt` can name in `key`, including one that is created.
    fn policy_choices(
        &self,
        attempt: &Attempt<'_>,
        key: &str,
        call: fn(String) -> Call,
    ) -> Vec<(Vec<Act>, Grant)> {
        let Self { engine, actors, .. } = *self;
        let mut choices = Vec::new();
        for ((actor, step), grant) in engine.choose_policies(self.world, actors, attempt, key) {
            let is_best = grant.policy.is_unrestricted && step.is_certain();
            // A customer managed policy can be edited afterward.
            if !iam_arn::is_aws_managed(&grant.name)
                || grant.policy.statements().any(|s| s.is_allow() && engine.is_relevant(s))
            {
                choices.push((vec![(actor, step.calling(call(grant.name.to_string())))], grant));
            }
            if is_best {
                return choices;
            }
        }

        let may_create = actors.iter().any(|(_, actor)| actor.may("iam:CreatePolicy"));
        let blanks = match engine.account(self.subject.account) {
            Some(home) if may_create => engine.new_entities(home, Kind::Policy, actors),
            _ => return choices,
        };
        let created = blanks.iter().filter_map(|policy| {
            let naming = attempt.clone().with(key, Some(&policy.arn));
            let naming = engine.call_by_any(actors, &naming, call(policy.arn.to_string()))?;
            let grant = Grant::new(attempt.entity()?, &policy.arn, Rc::clone(&engine.allow_all));
            Some((vec![engine.create_policy(actors, policy)?, naming], grant))
        });
        choices.extend(most_certain(created, |(acts, _)| acts.iter().all(|(_, s)| s.is_certain())));
        choices
    }

    fn replace_boundary(&mut self) {
        let subject = self.subject;
        let Some(current) = &subject.boundary else { return };
        if current.policy.is_unrestricted {
            return;
        }
        let action = |verb| subject.kind.action(verb, "PermissionsBoundary");
        let change = |boundary| Change::Boundary(Rc::clone(&subject.arn), boundary);
        let attempt = Attempt::with_boundary(&action("Delete"), subject);
        self.propose(&attempt, Call::DeleteBoundary, change(None));

        let attempt = Attempt::on(&action("Put"), subject);
        let call = |policy| Call::PutBoundary { policy };
        for (acts, grant) in self.policy_choices(&attempt, "iam:PermissionsBoundary", call) {
            if grant.name != current.name {
                self.moves.push(Move::new(acts, change(Some(grant))));
            }
        }
    }

    /// Edits, leaves and joins groups.
    fn edit_groups(&mut self) {
        let Self { engine, subject, world, .. } = *self;
        let user = || subject.arn.to_string();
        for arn in &subject.groups {
            let created = || Rc::new(Entity::new(Kind::Group, subject.account, arn));
            let group = engine.related(world, subject, arn).unwrap_or_else(created);
            self.edit_policies(&group);
            if subject.grants.iter().any(|g| g.owner == group.arn && g.policy.has_deny) {
                let change = Change::Leave(Rc::clone(&subject.arn), Rc::clone(&group.arn));
                let call = Call::RemoveUserFromGroup { user: user() };
                self.propose(&Attempt::on("iam:RemoveUserFromGroup", &group), call, change);
            }
        }

        let first = self.moves.len();
        if self.needs_allows
            || engine.account(subject.account).is_some_and(|home| engine.has_goal_group(home))
        {
            self.join_existing_groups();
        }
        self.join_new_groups();
        if subject.groups.len() >= GROUPS_MAX {
            self.require_room(first, &format!("room for another group of {}", subject.arn));
        }
    }

    fn join_existing_groups(&mut self) {
        let Self { engine, actors, subject, world, .. } = *self;
        let action = "iam:AddUserToGroup";
        let mut groups = BTreeMap::new();
        for (_, actor) in actors {
            for group in engine.targets(actor, &[action], Kind::Group, Scope::Input) {
                groups.insert(Rc::clone(&group.arn), group);
            }
        }

        for group in groups.values().filter(|group| !subject.groups.contains(&group.arn)) {
            let group = &world.current(group);
            if group.policies().any(|policy| policy.has_deny) {
                // Its Deny may prevent editing it later.
                self.edit_policies(group);
            }
            let call = Call::AddUserToGroup { user: subject.arn.to_string() };
            let change = Change::Join(Rc::clone(&subject.arn), Rc::clone(group));
            self.propose(&Attempt::on(action, group), call, change);
        }
    }

    /// Creates and joins empty groups, to which later changes can add policies.
    fn join_new_groups(&mut self) {
        let Self { engine, actors, subject, .. } = *self;
        let create = "iam:CreateGroup";
        let join = "iam:AddUserToGroup";
        let may = |action| actors.iter().any(|(_, actor)| actor.may(action));
        let is_useful = self.needs_allows && may(create) && may(join);
        if !is_useful {
            return;
        }

        let Some(home) = engine.account(subject.account) else { return };
        for group in engine.new_entities(home, Kind::Group, actors) {
            let call =
                |action, call| engine.call_by_any(actors, &Attempt::on(action, &group), call);
            let user = subject.arn.to_string();
            if !subject.groups.contains(&group.arn)
                && let Some(created) = call(create, Call::CreateGroup)
                && let Some(joined) = call(join, Call::AddUserToGroup { user })
            {
                let change = Change::Join(Rc::clone(&subject.arn), Rc::new(group));
                self.moves.push(Move::new(vec![created, joined], change));
            }
        }
    }

    /// Changes the default version of a customer managed policy.
    fn edit_versions(&mut self, grant: &Grant) {
        let Self { engine, world, .. } = *self;
        if grant.policy.is_unrestricted {
            return;
        }
        let current = engine.related(world, self.subject, &grant.name);
        for policy in current.iter().chain(world.variants(&grant.name)) {
            let change = |version| Change::Version(Rc::clone(&policy.arn), version);
            if let Some(acts) = self.create_version(policy) {
                let new = (NEW_NAME.to_owned(), Rc::clone(&engine.allow_all));
                self.moves.push(Move::new(acts, change(new)));
            }
            for version @ (id, document) in &policy.versions {
                if !Rc::ptr_eq(document, &grant.policy) {
                    let attempt = Attempt::on("iam:SetDefaultPolicyVersion", policy);
                    let call = Call::SetDefaultPolicyVersion { version: id.clone() };
                    self.propose(&attempt, call, change(version.clone()));
                }
            }
        }
    }

    /// Returns the calls that add a version to `policy`, deleting another if there is no room.
    fn create_version(&self, policy: &Entity) -> Option<Vec<Act>> {
        let call =
            |action, call| self.engine.call_by_any(self.actors, &Attempt::on(action, policy), call);
        let create = call("iam:CreatePolicyVersion", Call::CreatePolicyVersion)?;
        let Some((last, _)) = policy.versions.get(VERSIONS_MAX - 1) else {
            return Some(vec![create]);
        };
        let delete = Call::DeletePolicyVersion { version: last.clone() };
        Some(vec![call("iam:DeletePolicyVersion", delete)?, create])
    }
}
