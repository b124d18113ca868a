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

use tidegate_policy::iam_arn;

use super::Destination;
use crate::escalation::{
    Call, Goal, Limit, Path, Step,
    engine::Engine,
    report::Doubt,
    steps::{Actor, Calls, Demands, HopKind, Move, Scope},
    world::{Change, Entity, Identity, IdentityKey, Kind, World},
};

/// The changes that a path can have, besides an administrator's attaching a policy to itself.
const CHANGES_MAX: usize = 2;
/// The work for finding a shorter path, once there is one.
const SHORTENING_WORK: usize = 20_000;
/// The work for finding a path without a guess, once there is one with a guess. Usually there is
/// none, so every principal with a possible path can spend all of this.
const FIRMING_WORK: usize = 10_000;
/// The AWS managed policies per user, group or role that are tried together with other changes,
/// except in [`Pass::Exhaustive`]. There are over a thousand, and the most powerful come first.
const COMBINED_POLICIES_MAX: usize = 8;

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
    pub(super) fn firmest(
        engine: &'a Engine<'a>,
        destination: &'a Destination,
        start: &Rc<Identity>,
        mut path: Path,
    ) -> Path {
        let limit = engine.options.work_limit;
        for (doubt, work) in [(Doubt::Guess, limit), (Doubt::Condition, limit.min(FIRMING_WORK))] {
            if path.doubt() > doubt {
                let find = |pass| Self::find_within(engine, destination, start, pass, doubt);
                // Only a path that would be reported as unknown is worth an exhaustive search.
                let exhaustive = || (doubt == Doubt::Guess).then(|| find(Pass::Exhaustive))?;
                let search = || find(Pass::Conditional).or_else(exhaustive);
                let Some(firmer) = engine.meter.phase(work, search).0 else { break };
                path = firmer;
            }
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
        for (subject, next) in moves {
            if !self.engine.meter.spend(1) {
                return;
            }
            let logged = self.log.len();
            if let Some(mut state) = self.apply(state, subject, next) {
                self.follow_hops(&mut state);
                self.explore(&state, depth - 1);
            }
            self.log.truncate(logged);
        }
    }

    /// Returns the possible moves, each with the position of the credentials that it improves.
    fn moves(&self, state: &State) -> Vec<(Option<usize>, Move)> {
        let (engine, world) = (self.engine, &state.world);
        let mut held: Vec<_> = state.held.iter().enumerate().collect();
        held.retain(|(_, held)| held.length + 1 < self.limit);
        held.sort_by_key(|(_, held)| held.length);
        let is_broad = self.pass == Pass::Exhaustive
            || state.target.as_ref().is_some_and(|target| target.kind == Kind::Policy);
        let select = |is_any: bool| -> Vec<Actor> {
            let chosen =
                held.iter().filter(|(_, h)| (is_any || h.is_fresh) && h.identity.may_write());
            chosen.map(|(position, held)| (*position, Rc::clone(&held.identity))).collect()
        };
        let (all, fresh) = (select(true), select(is_broad));
        let [editors, fresh_editors] =
            [&all, &fresh].map(|actors| engine.representatives(actors, Calls::PermissionChanges));
        let [all, fresh] = [all, fresh].map(|actors| engine.representatives(&actors, Calls::All));
        let (mut moves, mut demands) = (Vec::new(), Demands::default());
        for &(position, Held { identity, is_fresh, .. }) in held.iter().filter(|_| !all.is_empty())
        {
            let (actors, others) =
                if *is_fresh { (&all, &editors) } else { (&fresh, &fresh_editors) };
            // The subject comes first, because using it adds no steps.
            let own = ((*is_fresh || is_broad) && identity.actions.has_permission_changes())
                .then(|| (position, Rc::clone(identity)));
            let others =
                others.iter().filter(|(n, _)| *n != position && state.changes < CHANGES_MAX);
            let ordered: Vec<Actor> = own.into_iter().chain(others.cloned()).collect();
            let mut found = engine.improvements(world, identity, &ordered);
            // Other passes assume MFA as a condition instead.
            if self.pass == Pass::Certain {
                found.extend(engine.enroll_mfa(identity, actors));
            }
            moves.extend(found.into_iter().map(|found| (Some(position), found)));
            engine.add_demands(&mut demands, identity);
            if !engine.meter.spend(1 + actors.len() / 16) {
                break;
            }
        }
        if self.pass == Pass::Exhaustive
            || self.pass == Pass::Conditional && state.entries.is_empty()
        {
            let team: Vec<_> = held.iter().map(|(n, h)| (*n, Rc::clone(&h.identity))).collect();
            moves.extend(engine.joint_service_steps(world, &team).into_iter().map(|m| (None, m)));
        }
        if state.changes < CHANGES_MAX && state.entries.len() + 2 < self.limit {
            moves.extend(
                self.preparations(world, &fresh, &all, &demands)
                    .into_iter()
                    .map(|next| (None, next)),
            );
        }
        moves
    }

    /// Returns the distinct moves that create or prepare an entity, each by the nearest actor.
    fn preparations(
        &self,
        world: &World,
        fresh: &[Actor],
        all: &[Actor],
        demands: &Demands,
    ) -> Vec<Move> {
        let engine = self.engine;
        let altered: Vec<_> = world.altered().cloned().collect();
        let scopes = (fresh.iter().map(|actor| (actor, Scope::Input)))
            .chain(all.iter().map(|actor| (actor, Scope::Altered(&altered))));
        let prepared = scopes.flat_map(|(a, scope)| engine.preparations(world, a, demands, scope));
        let mut created = engine.creations(world, fresh, all, demands);
        created
            .retain(|new| new.target.iter().all(|t| altered.iter().all(|e| e.name() != t.name())));
        let mut seen = BTreeSet::new();
        let distinct = prepared.chain(created).filter(|next| {
            let calls: Vec<_> = next.acts.iter().map(|(_, step)| step.to_string()).collect();
            seen.insert((calls, next.is_certain(), next.obtains.is_some()))
        });
        distinct.collect()
    }

    /// Returns the state after a move, unless no acceptable path can include the move.
    fn apply(&mut self, state: &State, subject: Option<usize>, next: Move) -> Option<State> {
        let Move { acts, helpers, change, target, obtains } = next;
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
            self.engine.meter.spend_steps(8 * held.length).then_some(())?;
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
        let (altered, target) =
            (state.world.altered().cloned().collect::<Vec<_>>(), state.target.clone());
        let affected =
            state.held.iter().enumerate().filter(|(_, h)| h.is_fresh || target.is_some());
        let mut queue: BinaryHeap<_> =
            affected.map(|(n, held)| Reverse((held.length, n))).collect();
        state.held.iter().filter(|held| held.is_fresh).for_each(|held| self.test(state, held));
        if self.pass == Pass::Direct || state.changes > CHANGES_MAX {
            return;
        }
        let (mut fresh_classes, mut classes) = (BTreeSet::new(), BTreeSet::new());
        while let Some(Reverse((length, position))) = queue.pop() {
            if length + 1 >= self.limit || !engine.meter.spend(1) {
                return;
            }
            let Some(from) = state.held.get(position).filter(|h| h.length == length).cloned()
            else {
                continue;
            };
            let (classes, scopes): (_, &[_]) = if from.is_fresh {
                (&mut fresh_classes, &[Scope::Input, Scope::Altered(&altered)])
            } else {
                (&mut classes, &[Scope::Altered(target.as_slice())])
            };
            for &kind in engine.hop_kinds(&from.identity, classes) {
                for &scope in scopes {
                    let reached = self.take_hops(state, &from, kind, scope).into_iter();
                    queue.extend(
                        reached.filter_map(|n| Some(Reverse((state.held.get(n)?.length, n)))),
                    );
                }
            }
        }
    }

    /// Returns the positions of the credentials to which a hop from `from` is the shortest way.
    fn take_hops(
        &mut self,
        state: &mut State,
        from: &Held,
        kind: HopKind,
        scope: Scope<'_>,
    ) -> Vec<usize> {
        let (hops, mut reached) = (self.engine.hops(&from.identity, kind, scope), Vec::new());
        self.engine.meter.spend(hops.len() / 2);
        for hop in hops.iter() {
            let (length, entity) = (from.length + hop.steps.len(), &hop.to.entity);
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
            let current = matches!(scope, Scope::Input).then(|| state.world.current(entity));
            let changed = current.filter(|current| !Rc::ptr_eq(current, entity));
            let to = changed.map_or_else(|| Rc::clone(&hop.to), |e| hop.to.with_entity(e));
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

/// Removes the moves beyond [`COMBINED_POLICIES_MAX`].
fn shortlist(moves: &mut Vec<(Option<usize>, Move)>) {
    let mut counts = BTreeMap::new();
    moves.retain(|(subject, next)| {
        let (grant, is_boundary) = match &next.change {
            Some(Change::Grant(grant)) => (grant, false),
            Some(Change::Boundary(_, Some(grant))) => (grant, true),
            _ => return true,
        };
        if !iam_arn::is_aws_managed(&grant.name) {
            return true;
        }
        let count = counts.entry((*subject, Rc::clone(&grant.holder), is_boundary)).or_insert(0);
        *count += 1;
        *count <= COMBINED_POLICIES_MAX || grant.policy.is_open_ended
    });
}
