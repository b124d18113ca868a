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

use super::{Destination, Exceptions};
use crate::escalation::{
    Limit,
    engine::{Engine, STORAGE_WORK},
    steps::{Actor, Calls, Demands, Move, Scope},
    world::{Change, Entity, Identity, Kind, World},
};

/// The policies that one round adds to a form, besides doubling their number. The most powerful
/// come first, so the goal is usually met long before a form has all AWS managed policies.
const GRANTS_PER_ROUND: usize = 16;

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
        let (held, by_arn, world, altered, demands, demanding) = Default::default();
        Self { engine, destination, held, by_arn, world, altered, demands, demanding }
    }

    /// Adds `starts`. Returns whether the goal is still out of reach, and the first limit that was
    /// met. Unless it is out of reach, the bound is left incomplete.
    pub(super) fn confine(
        &mut self,
        starts: &[Rc<Identity>],
        work: usize,
    ) -> (bool, Option<Limit>) {
        let old_held = self.held.len();
        self.engine.meter.phase(work, || {
            self.run(starts).is_continue() && self.examine_other_calls(old_held).is_continue()
        })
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
            let (holder, is_new) = (slot.as_ref()?, position >= first);
            let others = if is_new { &held } else { &new };
            // Caution about what an administrator can do next would make every one unknown.
            let is_cautious = self.destination.exceptions == Exceptions::Any
                && self.destination.includes(holder.entity.account);
            self.engine.unmodeled_call(holder, others, is_new, is_cautious)
        })
    }

    /// Recomputes the bound with the names that its credentials can change, until there are no
    /// more. Returns a limit if the goal is then within reach.
    fn renaming(&self) -> Option<Limit> {
        let (engine, mut wider, mut actions) = (self.engine, None, BTreeSet::new());
        loop {
            let bound: &Self = wider.as_ref().unwrap_or(self);
            let held: Vec<_> = bound.held().cloned().collect();
            let accounts: BTreeSet<_> = held.iter().map(|holder| holder.entity.account).collect();
            let homes = accounts.into_iter().filter_map(|id| engine.account(id));
            let added: Vec<_> =
                homes.flat_map(|home| engine.add_aliases(home, &held, &bound.altered)).collect();
            let unnamed = held.iter().filter(|holder| holder.session.name.is_none());
            let mut renamed: Vec<_> = unnamed.flat_map(|h| engine.renamed_callers(h)).collect();
            renamed.retain(|new| {
                let forms = bound.forms(&new.entity.arn);
                !forms.iter().any(|(_, form)| form.session == new.session)
            });
            if added.is_empty() && renamed.is_empty() {
                return None;
            }
            actions.extend(added);
            let mut next = Self::new(engine, self.destination.clone());
            if renamed.iter().any(|user| engine.depends_on_user_name(user))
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

    pub(super) fn held(&self) -> impl Iterator<Item = &Rc<Identity>> {
        self.held.iter().flatten()
    }

    /// Alternates between hops and changes. Each round examines only the pairs of an actor and a
    /// target in which one is new.
    fn run(&mut self, starts: &[Rc<Identity>]) -> ControlFlow<()> {
        let (mut old_held, mut old_altered) = (self.held.len(), self.altered.len());
        starts.iter().try_for_each(|start| self.hold(start))?;
        while old_held < self.held.len() || old_altered < self.altered.len() {
            self.follow_hops(old_held, old_altered)?;
            let examined = (self.held.len(), self.altered.len());
            if !self.engine.options.roles_only {
                self.make_changes(old_held, old_altered)?;
            }
            (old_held, old_altered) = examined;
        }
        self.spend(0)
    }

    fn follow_hops(&mut self, old_held: usize, old_altered: usize) -> ControlFlow<()> {
        let (engine, altered) = (self.engine, self.altered.clone());
        let mut classes = BTreeSet::new();
        for position in 0.. {
            let Some(slot) = self.held.get(position) else { break };
            let Some(actor) = slot.clone() else { continue };
            for &kind in engine.hop_kinds(&actor, &mut classes) {
                for scope in scopes(&altered, old_altered, position >= old_held) {
                    engine
                        .hops(&actor, kind, scope)
                        .iter()
                        .try_for_each(|hop| self.hold(&hop.to))?;
                }
            }
            self.spend(1)?;
        }
        ControlFlow::Continue(())
    }

    fn make_changes(&mut self, old_held: usize, old_altered: usize) -> ControlFlow<()> {
        let (engine, altered) = (self.engine, self.altered.clone());
        let held = self.held.iter().enumerate().filter_map(|(n, slot)| Some((n, slot.clone()?)));
        let held: Vec<Actor> = held.collect();
        self.prepare(engine.joint_service_steps(&self.world, &held))?;
        let writers: Vec<Actor> = held.iter().filter(|(_, a)| a.may_write()).cloned().collect();
        let actors = engine.representatives(&writers, Calls::PermissionChanges);
        let mut has_new_demands = false;
        if !actors.is_empty() {
            for (_, holder) in held.iter().filter(|(position, _)| *position >= self.demanding) {
                has_new_demands |= engine.add_demands(&mut self.demands, holder);
            }
            self.demanding = held.last().map_or(0, |(position, _)| position + 1);
        }
        let has_new_means = actors.last().is_some_and(|(newest, _)| *newest >= old_held)
            || altered.iter().skip(old_altered).any(|entity| entity.kind == Kind::Policy);
        for (_, subject) in held.iter().filter(|(n, _)| has_new_means || *n >= old_held) {
            self.improve(subject, &engine.improvements(&self.world, subject, &actors))?;
        }
        for actor in &engine.representatives(&writers, Calls::All) {
            for scope in scopes(&altered, old_altered, has_new_demands || actor.0 >= old_held) {
                self.prepare(engine.preparations(&self.world, actor, &self.demands, scope))?;
            }
        }
        if has_new_means || has_new_demands {
            self.prepare(engine.creations(&self.world, &actors, &actors, &self.demands))?;
        }
        ControlFlow::Continue(())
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
            let next = change.apply(&best);
            // A membership can meet the goal even if it adds no permission.
            if has_goal_group
                && let (Change::Join(..), Some(member)) = (change, &next)
                && self
                    .destination
                    .end(self.engine, &subject.with_entity(Rc::clone(member)))
                    .is_some()
            {
                return ControlFlow::Break(());
            }
            best = next.filter(|n| n.dominates(&best) && !best.dominates(n)).unwrap_or(best);
        }
        if !Rc::ptr_eq(&best, &subject.entity) {
            return self.hold(&subject.with_entity(best));
        }
        let mut forms = changes.filter_map(|change| change.apply(&best));
        forms.try_for_each(|form| self.hold(&subject.with_entity(form)))
    }

    fn prepare(&mut self, moves: Vec<Move>) -> ControlFlow<()> {
        for Move { change, target, obtains, .. } in moves {
            obtains.iter().try_for_each(|identity| self.hold(identity))?;
            let Some(target) = target.filter(|t| self.world.add_variant(t)) else { continue };
            self.spend(STORAGE_WORK)?;
            for (_, holder) in self.forms(&target.arn) {
                if let Some(form) = change.as_ref().and_then(|change| change.apply(&holder.entity))
                {
                    self.hold(&holder.with_entity(form))?;
                }
            }
            self.altered.push(target);
        }
        self.spend(0)
    }

    fn forms(&self, arn: &str) -> Vec<Actor> {
        let positions = self.by_arn.get(arn).into_iter().flatten();
        positions.filter_map(|&n| Some((n, self.held.get(n)?.clone()?))).collect()
    }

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
            self.held.get_mut(*position).map(Option::take);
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
    let unseen = altered.get(if is_new { 0 } else { old }..).filter(|unseen| !unseen.is_empty());
    is_new.then_some(Scope::Input).into_iter().chain(unseen.map(Scope::Altered))
}
