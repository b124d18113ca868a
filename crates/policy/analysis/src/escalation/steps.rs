//! The steps that are possible with given credentials.
//!
//! A change matters only if it gives held credentials more permissions (an *improvement*), or makes
//! an entity accept a later call (a *preparation*). Credentials stay usable, so improving a user or
//! role can wait until it is held. Changes to all other entities are never generated.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use super::{
    Call, Step,
    engine::Engine,
    permit::Attempt,
    world::{Change, Entity, Identity, Kind, World},
};

mod assume;
mod create;
mod credentials;
mod equivalence;
mod improve;
mod joint;
mod managed;
pub(super) mod pass_role;
mod passing;
mod prepare;
mod rename;
mod resources;
mod run_code;
mod tags;
mod workloads;

pub(super) use equivalence::Calls;
pub(super) use managed::PolicyClasses;
pub(super) use prepare::Demands;
pub(super) use tags::Hints;

/// Calls by one actor that yield other credentials, and change no permissions.
#[derive(Clone)]
pub(super) struct Hop {
    pub(super) steps: Vec<Rc<Step>>,
    pub(super) to: Rc<Identity>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HopKind {
    Assume,
    /// Obtaining a user's credentials, or running code as a role.
    Other,
}

/// Held credentials, with the number by which the search knows them.
pub(super) type Actor = (usize, Rc<Identity>);

/// A step, with the number of its actor.
pub(super) type Act = (usize, Step);

/// Calls that change something, and their effect.
#[derive(Default)]
pub(super) struct Move {
    pub(super) acts: Vec<Act>,
    /// Further actors that take part in a service step.
    pub(super) helpers: Vec<usize>,
    pub(super) change: Option<Change>,
    /// The entity that was created or prepared.
    pub(super) target: Option<Rc<Entity>>,
    pub(super) obtains: Option<Rc<Identity>>,
}

impl Move {
    fn new(acts: Vec<Act>, change: Change) -> Self {
        Self { acts, change: Some(change), ..Self::default() }
    }

    fn preparing(self, target: &Entity) -> Self {
        Self { target: self.change.as_ref().and_then(|change| change.apply(target)), ..self }
    }

    pub(super) fn is_certain(&self) -> bool {
        self.acts.iter().all(|(_, step)| step.is_certain())
    }
}

/// The entities that steps are generated for.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    /// Those of the input.
    Input,
    /// These created or prepared ones.
    Altered(&'a [Rc<Entity>]),
}

/// Returns the first certain option, or else the first one.
pub(super) fn most_certain<T>(
    options: impl IntoIterator<Item = T>,
    is_certain: impl Fn(&T) -> bool,
) -> Option<T> {
    let mut options = options.into_iter();
    let first = options.next()?;
    if is_certain(&first) { Some(first) } else { options.find(is_certain).or(Some(first)) }
}

impl Step {
    pub(super) fn is_certain(&self) -> bool {
        self.conditions.is_empty()
    }

    /// Makes the step conditional if the credentials of `entity` do not work at present.
    pub(super) fn require_enabled(&mut self, entity: &Entity) {
        if entity.is_disabled {
            let text = format!("{} to be enabled or released from quarantine", entity.arn);
            self.conditions.push(super::ConditionKind::Context.needs(text));
        }
    }

    /// Sets the call, and the ID that pathfinding.cloud has for the action.
    fn calling(self, call: Call) -> Self {
        let technique = match self.action.as_str() {
            "sts:AssumeRole" => "sts-001",
            "iam:CreatePolicyVersion" => "iam-001",
            "iam:CreateAccessKey" => "iam-002",
            "iam:DeleteAccessKey" => "iam-003",
            "iam:CreateLoginProfile" => "iam-004",
            "iam:PutRolePolicy" => "iam-005",
            "iam:UpdateLoginProfile" => "iam-006",
            "iam:PutUserPolicy" => "iam-007",
            "iam:AttachUserPolicy" => "iam-008",
            "iam:AttachRolePolicy" => "iam-009",
            "iam:AttachGroupPolicy" => "iam-010",
            "iam:PutGroupPolicy" => "iam-011",
            "iam:UpdateAssumeRolePolicy" => "iam-012",
            "iam:AddUserToGroup" => "iam-013",
            "iam:DeleteUserPermissionsBoundary" => "iam-022",
            "iam:DeleteRolePermissionsBoundary" => "iam-023",
            _ => return Self { call, ..self },
        };
        Self { call, technique: Some(technique.to_owned()), ..self }
    }
}

impl Engine<'_> {
    /// Returns the hops of one kind from `actor`. They lead to the entities as `scope` has them.
    pub(super) fn hops(&self, actor: &Identity, kind: HopKind, scope: Scope<'_>) -> Rc<[Hop]> {
        let compute = || match kind {
            HopKind::Assume => self.role_hops(actor, scope).into(),
            HopKind::Other => self
                .user_hops(actor, scope)
                .into_iter()
                .chain(self.service_hops(actor, scope))
                .collect(),
        };

        match scope {
            Scope::Altered([]) => Rc::default(),
            Scope::Input if self.is_shared(&actor.entity) && self.aliases.borrow().is_empty() => {
                self.hops.get((actor.key(), kind), &self.meter, compute)
            }
            _ => compute(),
        }
    }

    /// Returns the kinds of hop to try from `actor`, given the classes of earlier callers.
    pub(super) fn hop_kinds(
        &self,
        actor: &Identity,
        seen: &mut BTreeSet<Rc<str>>,
    ) -> &'static [HopKind] {
        let is_first = !self.options.roles_only
            && actor.home.is_some()
            && !actor.actions.is_empty()
            && seen.insert(Rc::clone(self.class(actor, Calls::All)));
        if is_first { &[HopKind::Assume, HopKind::Other] } else { &[HopKind::Assume] }
    }

    /// Creates a hop, unless it has no steps or no credentials.
    fn hop(mut steps: Vec<Step>, to: Option<Rc<Identity>>) -> Option<Hop> {
        let to = to?;
        steps.last_mut()?.require_enabled(&to.entity);
        Some(Hop { steps: steps.into_iter().map(Rc::new).collect(), to })
    }

    /// Returns the entities of the actor's account on which it may have one of `actions`.
    fn targets(
        &self,
        actor: &Identity,
        actions: &[&str],
        kind: Kind,
        scope: Scope<'_>,
    ) -> Vec<Rc<Entity>> {
        let Some(home) = &actor.home else { return Vec::new() };
        if self.meter.is_spent() {
            return Vec::new();
        }
        let mut patterns: Vec<_> =
            actions.iter().flat_map(|action| self.allowed_patterns(actor, action)).collect();
        if !patterns.is_empty() {
            // An entity also counts if it can be renamed to match.
            let aliases = self.aliases.borrow();
            let matches = |arn: &Rc<str>| patterns.iter().any(|p| self.meter.matches(p, arn));
            let renamed = aliases.iter().filter(|(_, others)| others.iter().any(matches));
            let renamed: Vec<Cow<'_, str>> =
                renamed.map(|(arn, _)| arn.to_string().into()).collect();
            patterns.extend(renamed);
        }
        patterns.sort();
        patterns.dedup();

        if let Scope::Altered(entities) = scope {
            self.meter.spend(entities.len() * patterns.len() / 16);
            let own = entities.iter().filter(|e| e.kind == kind && e.account == home.id);
            let matches = |e: &&Rc<Entity>| patterns.iter().any(|p| self.meter.matches(p, &e.arn));
            return own.take_while(|_| !self.meter.is_spent()).filter(matches).cloned().collect();
        }

        let mut found = BTreeMap::new();
        for pattern in patterns.iter().take_while(|_| !self.meter.is_spent()) {
            let candidates = home.candidates(kind, pattern);
            self.meter.spend(candidates.len() / 16);
            let matching = candidates.into_iter().filter(|e| self.meter.matches(pattern, &e.arn));
            found.extend(matching.map(|entity| (&entity.arn, entity)));
        }
        found.into_values().cloned().collect()
    }

    /// Returns the current form of a group or customer managed policy of the subject's account.
    fn related(&self, world: &World, subject: &Entity, arn: &str) -> Option<Rc<Entity>> {
        let entity = self.entity(arn).filter(|entity| entity.account == subject.account)?;
        Some(world.current(entity))
    }

    fn call(&self, actor: &Identity, attempt: &Attempt<'_>, call: Call) -> Option<Step> {
        Some(self.permit(actor, attempt)?.step.calling(call))
    }

    /// Finds an actor that can make the call.
    fn call_by_any(&self, actors: &[Actor], attempt: &Attempt<'_>, call: Call) -> Option<Act> {
        if !self.meter.spend(actors.len() / 32) {
            return None;
        }
        let acts =
            actors.iter().filter_map(|(n, actor)| Some((*n, self.permit(actor, attempt)?.step)));
        let (actor, step) = most_certain(acts, |(_, step)| step.is_certain())?;
        Some((actor, step.calling(call)))
    }
}
