//! An upper bound on what any number of steps can reach.
//!
//! The bound pretends that no change takes anything away: every form that an entity can be given
//! exists alongside the others. Each form is evaluated with its real denies and boundary. If none
//! of them meets the goal, no path does.

use core::ops::ControlFlow;
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use super::{Destination, Exceptions, unmodeled::Scrutiny};
use crate::escalation::{
    Limit,
    engine::{Engine, STORAGE_WORK},
    steps::{Actor, Calls, Demands, Move, Scope},
    world::{Change, Entity, Identity, Kind, World},
};

/// The policies that one round adds to a form, besides doubling their number. The most powerful
/// come first, so the goal is usually met long before a form has all AWS managed policies.
const GRANTS_PER_ROUND: usize = 16;

/// The result of [`Bound::confine`].
pub(super) struct Confinement {
    /// Whether the steps do not reach the goal. If they may, the bound is left incomplete.
    pub(super) is_confined: bool,
    /// The first limit that was met.
    pub(super) limit: Option<Limit>,
}

impl Confinement {
    /// Returns `true` if there is no path, and nothing was left unexamined.
    pub(super) fn is_proved(&self) -> bool {
        self.is_confined && self.limit.is_none()
    }
}

/// The lengths of [`Bound::held`] and [`Bound::altered`] that earlier rounds have examined.
#[derive(Clone, Copy)]
struct Examined {
    held: usize,
    altered: usize,
}

/// A fixed point in progress. `Break` means that the goal was met or the work is used up.
#[derive(Clone)]
pub(super) struct Bound<'a> {
    engine: &'a Engine<'a>,
    destination: Destination,
    /// All credentials in the order of discovery. A dominated form is replaced with `None`.
    held: Vec<Option<Rc<Identity>>>,
    /// The positions in `held`, by ARN.
    by_arn: BTreeMap<Rc<str>, Vec<usize>>,
    world: World,
    /// The world's altered entities in the order of discovery.
    altered: Vec<Rc<Entity>>,
    demands: Demands,
    /// The number of positions in `held` that `demands` covers.
    demanding: usize,
}

impl<'a> Bound<'a> {
    pub(super) fn new(engine: &'a Engine<'a>, destination: Destination) -> Self {
        Self {
            engine,
            destination,
            held: Vec::new(),
            by_arn: BTreeMap::new(),
            world: World::default(),
            altered: Vec::new(),
            demands: Demands::default(),
            demanding: 0,
        }
    }

    /// Adds `starts`, and checks whether the goal is still out of reach.
    pub(super) fn confine(&mut self, starts: &[Rc<Identity>], work: usize) -> Confinement {
        let old_held = self.held.len();
        let (is_confined, limit) = self.engine.meter.phase(work, || {
            self.run(starts).is_continue() && self.examine_other_calls(old_held).is_continue()
        });
        Confinement { is_confined, limit }
    }

    /// Returns patterns for the roles outside the input that some credentials may assume.
    pub(super) fn unexamined_roles(&self) -> BTreeSet<String> {
        self.held().flat_map(|caller| self.engine.unexamined_roles(caller)).collect()
    }

    /// Records a limit if a call that is not a step may lead to the goal.
    fn examine_other_calls(&self, old_held: usize) -> ControlFlow<()> {
        let engine = self.engine;
        if engine.options.roles_only {
            return ControlFlow::Continue(());
        }
        let limit = self.unmodeled_call(old_held).or_else(|| self.renaming());
        engine.aliases.take();
        self.spend(0)?;
        if let Some(limit) = limit {
            engine.meter.record(limit);
        }
        ControlFlow::Continue(())
    }

    /// Examines the credentials from position `first` on, alone and together with earlier ones.
    fn unmodeled_call(&self, first: usize) -> Option<Limit> {
        let held: Vec<_> = self.held().cloned().collect();
        let new: Vec<_> = self.held.iter().skip(first).flatten().cloned().collect();
        self.held.iter().enumerate().find_map(|(position, slot)| {
            let caller = slot.as_ref()?;
            let scrutiny = Scrutiny {
                is_new: position >= first,
                // Caution about what an administrator can do next would make every one unknown.
                is_cautious: self.destination.exceptions == Exceptions::Any
                    && self.destination.includes(caller.entity.account),
            };
            let others = if scrutiny.is_new { &held } else { &new };
            self.engine.unmodeled_call(caller, others, scrutiny)
        })
    }

    /// Recomputes the bound with the names that its credentials can change, until there are no
    /// more. Returns a limit if the goal is then within reach.
    fn renaming(&self) -> Option<Limit> {
        let mut wider = None;
        let mut actions = BTreeSet::new();
        loop {
            let bound: &Self = wider.as_ref().unwrap_or(self);
            let held: Vec<_> = bound.held().cloned().collect();
            let added = bound.add_aliases(&held);
            let renamed = bound.renamed_callers();
            if added.is_empty() && renamed.is_empty() {
                return None;
            }
            actions.extend(added);

            let mut next = Self::new(self.engine, self.destination.clone());
            if renamed.iter().any(|user| self.engine.depends_on_user_name(user))
                || next.run(&[held, renamed].concat()).is_break()
                || next.unmodeled_call(0).is_some()
            {
                let actions = Vec::from_iter(actions).join(", ");
                return Some(Limit::Unmodeled(format!(
                    "renaming or replacing an entity ({actions}) may open a path, and the search \
                     does not follow that"
                )));
            }
            wider = Some(next);
        }
    }

    /// Adds the names that `held` can change to the engine. Returns the actions that added any.
    fn add_aliases(&self, held: &[Rc<Identity>]) -> Vec<String> {
        let accounts: BTreeSet<_> = held.iter().map(|caller| caller.entity.account).collect();
        let homes = accounts.into_iter().filter_map(|id| self.engine.account(id));
        homes.flat_map(|home| self.engine.add_aliases(home, held, &self.altered)).collect()
    }

    /// Returns the credentials of renamed users that the bound does not have yet.
    fn renamed_callers(&self) -> Vec<Rc<Identity>> {
        let is_held = |new: &Identity| {
            self.forms(&new.entity.arn).iter().any(|(_, form)| form.session == new.session)
        };
        self.held()
            .filter(|caller| caller.session.name.is_none())
            .flat_map(|caller| self.engine.renamed_callers(caller))
            .filter(|new| !is_held(new))
            .collect()
    }

    pub(super) fn held(&self) -> impl Iterator<Item = &Rc<Identity>> {
        self.held.iter().flatten()
    }

    /// Alternates between hops and changes. Each round examines only the pairs of an actor and a
    /// target in which one is new.
    fn run(&mut self, starts: &[Rc<Identity>]) -> ControlFlow<()> {
        let mut old = self.lengths();
        starts.iter().try_for_each(|start| self.hold(start))?;
        while old.held < self.held.len() || old.altered < self.altered.len() {
            self.follow_hops(old)?;
            let examined = self.lengths();
            if !self.engine.options.roles_only {
                self.make_changes(old)?;
            }
            old = examined;
        }
        self.spend(0)
    }

    fn lengths(&self) -> Examined {
        Examined { held: self.held.len(), altered: self.altered.len() }
    }

    fn follow_hops(&mut self, old: Examined) -> ControlFlow<()> {
        let engine = self.engine;
        let altered = self.altered.clone();
        let mut classes = BTreeSet::new();
        // The list grows during the loop.
        for position in 0.. {
            let Some(slot) = self.held.get(position) else { break };
            let Some(actor) = slot.clone() else { continue };
            for &kind in engine.hop_kinds(&actor, &mut classes) {
                for scope in scopes(&altered, old.altered, position >= old.held) {
                    for hop in engine.hops(&actor, kind, scope).iter() {
                        self.hold(&hop.to)?;
                    }
                }
            }
            self.spend(1)?;
        }
        ControlFlow::Continue(())
    }

    fn make_changes(&mut self, old: Examined) -> ControlFlow<()> {
        let engine = self.engine;
        let altered = self.altered.clone();
        let slots = self.held.iter().enumerate();
        let held: Vec<Actor> =
            slots.filter_map(|(position, slot)| Some((position, slot.clone()?))).collect();
        self.prepare(engine.joint_service_steps(&self.world, &held))?;

        let mut writers = held.clone();
        writers.retain(|(_, actor)| actor.may_write());
        let editors = engine.representatives(&writers, Calls::PermissionChanges);
        let has_new_demands = !editors.is_empty() && self.add_demands(&held);
        // A new editor, or a policy that has become editable, can help the old credentials too.
        let has_new_means = editors.last().is_some_and(|(newest, _)| *newest >= old.held)
            || altered.iter().skip(old.altered).any(|entity| entity.kind == Kind::Policy);

        for (position, subject) in &held {
            if has_new_means || *position >= old.held {
                self.improve(subject, &engine.improvements(&self.world, subject, &editors))?;
            }
        }
        for actor @ (position, _) in &engine.representatives(&writers, Calls::All) {
            for scope in scopes(&altered, old.altered, has_new_demands || *position >= old.held) {
                self.prepare(engine.preparations(&self.world, actor, &self.demands, scope))?;
            }
        }
        if has_new_means || has_new_demands {
            self.prepare(engine.creations(&self.world, &editors, &editors, &self.demands))?;
        }
        ControlFlow::Continue(())
    }

    /// Adds the demands of the credentials that are new. Returns `true` if there are more now.
    fn add_demands(&mut self, held: &[Actor]) -> bool {
        let mut has_new = false;
        for (position, caller) in held {
            if *position >= self.demanding {
                has_new |= self.engine.add_demands(&mut self.demands, caller);
            }
        }
        self.demanding = held.last().map_or(0, |(position, _)| position + 1);
        has_new
    }

    /// Applies all changes that only add permissions at once. If there is none, each of the others
    /// yields a form of its own.
    fn improve(&mut self, subject: &Identity, moves: &[Move]) -> ControlFlow<()> {
        let changes = moves.iter().filter_map(|improvement| improvement.change.as_ref());
        let mut best = Rc::clone(&subject.entity);
        let has_goal_group = subject.home.iter().any(|home| self.engine.has_goal_group(home));
        for change in changes.clone() {
            if best.grants.len() >= 2 * subject.entity.grants.len() + GRANTS_PER_ROUND {
                break;
            }
            self.spend(1 + best.grants.len().pow(2) / 256)?;
            let Some(next) = change.apply(&best) else { continue };
            // A membership can meet the goal even if it adds no permission.
            if has_goal_group && matches!(change, Change::Join(..)) {
                let member = subject.with_entity(Rc::clone(&next));
                if self.destination.end(self.engine, &member).is_some() {
                    return ControlFlow::Break(());
                }
            }
            if next.dominates(&best) && !best.dominates(&next) {
                best = next;
            }
        }

        if !Rc::ptr_eq(&best, &subject.entity) {
            return self.hold(&subject.with_entity(best));
        }
        let mut forms = changes.filter_map(|change| change.apply(&best));
        forms.try_for_each(|form| self.hold(&subject.with_entity(form)))
    }

    /// Adds the credentials that `moves` obtain, and the entities that they create or prepare.
    fn prepare(&mut self, moves: Vec<Move>) -> ControlFlow<()> {
        for Move { change, target, obtains, .. } in moves {
            obtains.iter().try_for_each(|identity| self.hold(identity))?;
            let Some(target) = target.filter(|t| self.world.add_variant(t)) else { continue };
            self.spend(STORAGE_WORK)?;
            for (_, caller) in self.forms(&target.arn) {
                if let Some(form) = change.as_ref().and_then(|change| change.apply(&caller.entity))
                {
                    self.hold(&caller.with_entity(form))?;
                }
            }
            self.altered.push(target);
        }
        self.spend(0)
    }

    /// Returns the held credentials of one user or role.
    fn forms(&self, arn: &str) -> Vec<Actor> {
        let positions = self.by_arn.get(arn).into_iter().flatten();
        positions.filter_map(|&n| Some((n, self.held.get(n)?.clone()?))).collect()
    }

    /// Adds credentials, unless they are no better than others. Drops those that they supersede.
    fn hold(&mut self, new: &Rc<Identity>) -> ControlFlow<()> {
        let mut forms = self.forms(&new.entity.arn);
        self.spend(1 + forms.len() / 16)?;
        forms.retain(|(_, form)| form.session == new.session);
        if forms.iter().any(|(_, f)| Rc::ptr_eq(f, new) || f.entity.dominates(&new.entity)) {
            return ControlFlow::Continue(());
        }
        if self.destination.end(self.engine, new).is_some() {
            return ControlFlow::Break(());
        }
        if let Some(problem) = new.problem() {
            self.engine.meter.record(Limit::Unreadable(problem.clone()));
        }
        for (position, _) in forms.iter().filter(|(_, form)| new.entity.dominates(&form.entity)) {
            if let Some(slot) = self.held.get_mut(*position) {
                *slot = None;
            }
        }
        self.by_arn.entry(Rc::clone(&new.entity.arn)).or_default().push(self.held.len());
        self.held.push(Some(Rc::clone(new)));
        self.spend(STORAGE_WORK * (1 + new.entity.grants.len()))
    }

    fn spend(&self, work: usize) -> ControlFlow<()> {
        if self.engine.meter.spend(work) {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }
}

/// Returns all entities for a new actor, and those from position `old` on for another.
fn scopes(altered: &[Rc<Entity>], old: usize, is_new: bool) -> impl Iterator<Item = Scope<'_>> {
    let unseen = if is_new { altered } else { altered.get(old..).unwrap_or_default() };
    let input = is_new.then_some(Scope::Input);
    let altered = (!unseen.is_empty()).then_some(Scope::Altered(unseen));
    input.into_iter().chain(altered)
}
