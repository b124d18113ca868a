//! Finds a shortest path, by iterative deepening on the number of changes.
//!
//! A state has an overlay of changes and all credentials that hops reach in it. Every call that is
//! tried goes into one log, in order. A path is the part of that log which its end depends on,
//! including all changes, so each of its steps was decided in the state in which it runs.

use core::cmp::Reverse;
use std::{
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    rc::Rc,
};

mod moves;

use moves::{Candidate, shortlist};

use super::Destination;
use crate::escalation::{
    Call, Goal, Limit, Path, Step,
    engine::Engine,
    report::Doubt,
    steps::{HopKind, Move, Scope},
    world::{Change, Entity, Identity, IdentityKey, World},
};

/// The changes that a path can have, besides an administrator's attaching a policy to itself.
const CHANGES_MAX: usize = 2;
/// The work for finding a shorter path, once there is one.
const SHORTENING_WORK: usize = 20_000;
/// The work for finding a path without a guess, once there is one with a guess. Usually there is
/// none, so every principal with a possible path can spend all of this.
const UNGUESSED_WORK: usize = 10_000;

/// Which paths a search considers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// Certain paths with no step, or with one change to the starting principal.
    Direct,
    /// Certain paths in which each change involves something that the previous one affected.
    Certain,
    /// The same, with conditional steps.
    Conditional,
    /// All paths.
    Exhaustive,
}

/// A call in the log.
struct Entry {
    step: Rc<Step>,
    /// The entry that yielded the caller's credentials.
    credentials: Option<usize>,
    /// The entry that must precede this one.
    after: Option<usize>,
}

/// Credentials that the attacker has in some state.
#[derive(Clone)]
struct Held {
    identity: Rc<Identity>,
    /// The entry that yielded the credentials.
    entry: Option<usize>,
    /// The length of the path that makes the state's changes and obtains the credentials.
    length: usize,
    /// Whether the last move yielded or affected the credentials.
    is_fresh: bool,
}

/// The accounts and the attacker's credentials after some moves.
#[derive(Clone, Default)]
struct State {
    world: World,
    held: Vec<Held>,
    positions: BTreeMap<IdentityKey, usize>,
    /// The entries of the moves so far, with those that they depend on.
    entries: BTreeSet<usize>,
    changes: usize,
    /// The entity that the last move created or prepared.
    target: Option<Rc<Entity>>,
}

impl State {
    /// Adds credentials, unless they are held at no greater length. Returns their position.
    fn hold(&mut self, identity: Rc<Identity>, entry: Option<usize>, length: usize) -> usize {
        let position = *self.positions.entry(identity.key()).or_insert(self.held.len());
        let new = Held { identity, entry, length, is_fresh: true };
        match self.held.get_mut(position) {
            Some(held) if held.length <= length => {}
            Some(held) => *held = new,
            None => self.held.push(new),
        }
        position
    }

    fn length_of(&self, identity: &Identity) -> Option<usize> {
        Some(self.held.get(*self.positions.get(&identity.key())?)?.length)
    }
}

/// One pass of the search from one principal.
pub(super) struct Shortest<'a> {
    engine: &'a Engine<'a>,
    destination: &'a Destination,
    pass: Pass,
    /// The greatest doubt that a step can have.
    doubt: Doubt,
    log: Vec<Entry>,
    best: Option<Path>,
    /// The length that a path must stay below.
    limit: usize,
    /// Whether a state had moves left at the current depth.
    is_cut_off: bool,
}

impl<'a> Shortest<'a> {
    pub(super) fn find(
        engine: &'a Engine<'a>,
        destination: &'a Destination,
        start: &Rc<Identity>,
        pass: Pass,
    ) -> Option<Path> {
        let is_certain = matches!(pass, Pass::Direct | Pass::Certain);
        let doubt = if is_certain { Doubt::None } else { Doubt::Unlisted };
        Self::find_within(engine, destination, start, pass, doubt)
    }

    /// Replaces `path` with a less doubtful one of any length, if it rests on a guess.
    pub(super) fn least_doubtful(
        engine: &'a Engine<'a>,
        destination: &'a Destination,
        start: &Rc<Identity>,
        mut path: Path,
    ) -> Path {
        let find = |pass, doubt| Self::find_within(engine, destination, start, pass, doubt);
        let work = engine.options.work_limit;

        // Only a path that would be reported as unknown is worth an exhaustive search.
        if path.doubt() > Doubt::Guess {
            let (listed, _) = engine.meter.phase(work, || {
                find(Pass::Conditional, Doubt::Guess)
                    .or_else(|| find(Pass::Exhaustive, Doubt::Guess))
            });
            let Some(listed) = listed else { return path };
            path = listed;
        }
        if path.doubt() > Doubt::Condition {
            let work = work.min(UNGUESSED_WORK);
            let (unguessed, _) =
                engine.meter.phase(work, || find(Pass::Conditional, Doubt::Condition));
            path = unguessed.unwrap_or(path);
        }
        path
    }

    fn find_within(
        engine: &'a Engine<'a>,
        destination: &'a Destination,
        start: &Rc<Identity>,
        pass: Pass,
        doubt: Doubt,
    ) -> Option<Path> {
        let limit = if pass == Pass::Direct { 2 } else { usize::MAX };
        let mut search = Self {
            engine,
            destination,
            pass,
            doubt,
            log: Vec::new(),
            best: None,
            limit,
            is_cut_off: true,
        };
        let mut state = State::default();
        state.hold(Rc::clone(start), None, 0);
        search.follow_hops(&mut state);
        // Two more moves leave room for the last attachment, and for one that is not a change.
        for depth in 1..=CHANGES_MAX + 2 {
            if !engine.options.roles_only && core::mem::take(&mut search.is_cut_off) {
                search.explore(&state, depth);
            }
        }
        search.best
    }

    fn accepts(&self, step: &Step) -> bool {
        step.doubt() <= self.doubt
    }

    /// Tries every sequence of up to `depth` moves.
    fn explore(&mut self, state: &State, depth: usize) {
        if state.entries.len() + 1 >= self.limit {
            return;
        }
        if depth == 0 {
            self.is_cut_off = true;
            return;
        }
        let mut moves = self.moves(state);
        if self.pass != Pass::Exhaustive && (depth > 1 || state.changes > 0) {
            shortlist(&mut moves);
        }
        for candidate in moves {
            if !self.engine.meter.spend(1) {
                return;
            }
            let logged = self.log.len();
            if let Some(mut state) = self.apply(state, candidate) {
                self.follow_hops(&mut state);
                self.explore(&state, depth - 1);
            }
            self.log.truncate(logged);
        }
    }

    /// Returns the state after a move, unless no acceptable path can include the move.
    fn apply(&mut self, state: &State, candidate: Candidate) -> Option<State> {
        let subject = candidate.subject;
        let Move { acts, helpers, change, target, obtains } = candidate.next;
        let changes = state.changes + acts.iter().filter(|(_, step)| step.call.is_change()).count();
        let is_last_attachment = self.engine.options.goal == Goal::Administrator
            && acts.last().is_some_and(|(actor, step)| {
                Some(*actor) == subject
                    && matches!(step.call, Call::PutPolicy { .. } | Call::AttachPolicy { .. })
            });
        let is_repeated = target.is_none() && obtains.iter().any(|o| state.length_of(o).is_some());
        if changes > CHANGES_MAX + usize::from(is_last_attachment)
            || is_repeated
            || !acts.iter().all(|(_, step)| self.accepts(step))
        {
            return None;
        }

        let entry_of = |position: usize| state.held.get(position)?.entry;
        let mut entries = state.entries.clone();
        entries.extend(subject.into_iter().chain(helpers).flat_map(|n| self.chain(entry_of(n))));
        for (actor, step) in acts {
            let credentials = entry_of(actor);
            self.log.push(Entry { step: Rc::new(step), credentials, after: credentials });
            entries.extend(self.chain(Some(self.log.len() - 1)));
        }
        // A preparation is of no use without a further step.
        if entries.len() + usize::from(target.is_some()) >= self.limit {
            return None;
        }

        self.engine.meter.spend(state.held.len() / 8);
        let mut state = State { entries, changes, target, ..state.clone() };
        for (position, held) in state.held.iter_mut().enumerate() {
            let entity = change.as_ref().and_then(|change| change.apply(&held.identity.entity));
            held.is_fresh = entity.is_some() || subject == Some(position);
            if let Some(entity) = entity {
                held.identity = held.identity.with_entity(entity);
            }
            let own = self.chain(held.entry).take_while(|entry| !state.entries.contains(entry));
            held.length = state.entries.len() + own.count();
            if !self.engine.meter.spend_steps(8 * held.length) {
                return None;
            }
        }

        if let Some(change) = &change {
            state.world.apply(change);
            if let Change::Tags(..) = change {
                // Hops to the subject must be decided with its new tags.
                let subject = subject.and_then(|position| state.held.get(position));
                state.target = state.target.or(subject.map(|s| Rc::clone(&s.identity.entity)));
            }
        }
        if let Some(target) = &state.target {
            state.world.replace(target);
        }
        if let Some(identity) = obtains {
            state.hold(identity, Some(self.log.len() - 1), state.entries.len());
        }
        Some(state)
    }

    /// Adds the credentials that hops reach, nearest first, and tests the goal on the fresh ones.
    fn follow_hops(&mut self, state: &mut State) {
        let engine = self.engine;
        for held in state.held.iter().filter(|held| held.is_fresh) {
            self.test(state, held);
        }
        if self.pass == Pass::Direct || state.changes > CHANGES_MAX {
            return;
        }

        let altered: Vec<_> = state.world.altered().cloned().collect();
        let target = state.target.clone();
        let mut queue = BinaryHeap::new();
        for (position, held) in state.held.iter().enumerate() {
            if held.is_fresh || target.is_some() {
                queue.push(Reverse((held.length, position)));
            }
        }

        let mut fresh_classes = BTreeSet::new();
        let mut old_classes = BTreeSet::new();
        while let Some(Reverse((length, position))) = queue.pop() {
            if length + 1 >= self.limit || !engine.meter.spend(1) {
                return;
            }
            // The credentials may have been queued again with a shorter path.
            let Some(from) = state.held.get(position).filter(|held| held.length == length).cloned()
            else {
                continue;
            };
            // Old credentials have tried every entity but the one that the last move prepared.
            let scopes: &[_] = if from.is_fresh {
                &[Scope::Input, Scope::Altered(&altered)]
            } else {
                &[Scope::Altered(target.as_slice())]
            };
            let classes = if from.is_fresh { &mut fresh_classes } else { &mut old_classes };
            for &kind in engine.hop_kinds(&from.identity, classes) {
                for &scope in scopes {
                    for reached in self.take_hops(state, &from, kind, scope) {
                        if let Some(held) = state.held.get(reached) {
                            queue.push(Reverse((held.length, reached)));
                        }
                    }
                }
            }
        }
    }

    /// Returns the positions of the credentials to which a hop from `from` is the shortest path.
    fn take_hops(
        &mut self,
        state: &mut State,
        from: &Held,
        kind: HopKind,
        scope: Scope<'_>,
    ) -> Vec<usize> {
        let hops = self.engine.hops(&from.identity, kind, scope);
        self.engine.meter.spend(hops.len() / 2);

        let mut reached = Vec::new();
        for hop in hops.iter() {
            let length = from.length + hop.steps.len();
            let entity = &hop.to.entity;
            if length >= self.limit
                || !hop.steps.iter().all(|step| self.accepts(step))
                || state.length_of(&hop.to).is_some_and(|known| known <= length)
                || matches!(scope, Scope::Input) && state.world.is_replaced(&entity.arn)
            {
                continue;
            }
            if let Some(problem) = entity.trust.as_ref().and_then(|trust| trust.problem.clone()) {
                self.engine.meter.record(Limit::Unreadable(problem));
                continue;
            }

            // Hops are cached for the input, so they do not reflect the changes of this state.
            let mut to = Rc::clone(&hop.to);
            if matches!(scope, Scope::Input) {
                let current = state.world.current(entity);
                if !Rc::ptr_eq(&current, entity) {
                    to = to.with_entity(current);
                }
            }

            let mut after = from.entry;
            for step in &hop.steps {
                self.log.push(Entry { step: Rc::clone(step), credentials: from.entry, after });
                after = Some(self.log.len() - 1);
            }
            let position = state.hold(to, after, length);
            if let Some(held) = state.held.get(position) {
                self.test(state, held);
            }
            reached.push(position);
        }
        reached
    }

    /// Iterates over an entry and those that must precede it.
    fn chain(&self, entry: Option<usize>) -> impl Iterator<Item = usize> {
        core::iter::successors(entry, |entry| self.log.get(*entry)?.after)
    }

    /// Records the path to `held` if it meets the goal and is the shortest so far.
    fn test(&mut self, state: &State, held: &Held) {
        if held.length >= self.limit {
            return;
        }
        let end = self.destination.end(self.engine, &held.identity);
        let Some(end) = end.filter(|end| self.accepts(end)) else { return };
        let is_full = self.engine.end(&held.identity).is_some();
        let limited = if is_full { None } else { self.engine.limited_end(&held.identity) };
        let exceptions = limited.map(|(_, exceptions)| exceptions);

        // The path consists of the moves so far, and of the hops that obtain `held`.
        let entries: BTreeSet<_> = self.chain(held.entry).chain(state.entries.clone()).collect();
        let entries: Vec<usize> = entries.into_iter().collect();
        let numbered = |step: &Step, credentials: Option<usize>| Step {
            credentials: credentials.and_then(|entry| entries.binary_search(&entry).ok()),
            ..step.clone()
        };
        let logged = entries.iter().filter_map(|entry| self.log.get(*entry));
        self.best = Some(Path {
            steps: logged.map(|entry| numbered(&entry.step, entry.credentials)).collect(),
            account: held.identity.entity.account.to_string(),
            end: Box::new(numbered(end, held.entry)),
            exceptions: exceptions.cloned().unwrap_or_default(),
        });
        self.limit = held.length;
        self.engine.meter.cap(SHORTENING_WORK);
    }
}
