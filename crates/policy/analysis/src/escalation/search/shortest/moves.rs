//! Selects the moves that the search tries in one state.
//!
//! Credentials are *fresh* if the last move yielded or affected them. Except in the exhaustive
//! pass, a move must involve fresh credentials, because the others were tried one move earlier.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_policy::iam_arn;

use super::{CHANGES_MAX, Pass, Shortest, State};
use crate::escalation::{
    steps::{Actor, Calls, Demands, Move, Scope},
    world::{Change, Kind, World},
};

/// The AWS managed policies per user, group or role that are tried together with other changes,
/// except in [`Pass::Exhaustive`]. There are over a thousand, and the most powerful come first.
const COMBINED_POLICIES_MAX: usize = 8;

/// A move to try.
pub(super) struct Candidate {
    /// The position of the credentials that the move improves.
    pub(super) subject: Option<usize>,
    pub(super) next: Move,
}

impl Candidate {
    fn without_subject(next: Move) -> Self {
        Self { subject: None, next }
    }
}

/// Credentials that can modify IAM, with one for each equivalence class.
struct Writers {
    all: Vec<Actor>,
    /// Those that can change permissions.
    editors: Vec<Actor>,
}

impl Shortest<'_> {
    /// Returns the possible moves.
    pub(super) fn moves(&self, state: &State) -> Vec<Candidate> {
        let engine = self.engine;
        let mut held: Vec<_> = state.held.iter().enumerate().collect();
        held.retain(|(_, held)| held.length + 1 < self.limit);
        held.sort_by_key(|(_, held)| held.length);
        let actors: Vec<Actor> =
            held.iter().map(|(position, held)| (*position, Rc::clone(&held.identity))).collect();

        // A prepared policy can be of use to any credentials.
        let is_all_fresh = self.pass == Pass::Exhaustive
            || state.target.as_ref().is_some_and(|target| target.kind == Kind::Policy);
        let is_fresh = |position: usize| state.held.get(position).is_some_and(|held| held.is_fresh);
        let any = self.writers(actors.iter());
        let fresh = self.writers(actors.iter().filter(|(n, _)| is_all_fresh || is_fresh(*n)));

        let mut moves = Vec::new();
        let mut demands = Demands::default();
        let subjects: &[Actor] = if any.all.is_empty() { &[] } else { &actors };
        for subject @ (position, identity) in subjects {
            let writers = if is_fresh(*position) { &any } else { &fresh };
            // The subject comes first, because using it adds no steps.
            let mut editors = Vec::new();
            if (is_all_fresh || is_fresh(*position)) && identity.actions.has_permission_changes() {
                editors.push(subject.clone());
            }
            if state.changes < CHANGES_MAX {
                editors.extend(writers.editors.iter().filter(|(n, _)| n != position).cloned());
            }

            let mut found = engine.improvements(&state.world, identity, &editors);
            // Other passes assume MFA as a condition instead.
            if self.pass == Pass::Certain {
                found.extend(engine.enroll_mfa(identity, &writers.all));
            }
            moves
                .extend(found.into_iter().map(|next| Candidate { subject: Some(*position), next }));
            engine.add_demands(&mut demands, identity);
            if !engine.meter.spend(1 + writers.all.len() / 16) {
                break;
            }
        }

        let is_first_move = state.entries.is_empty();
        if self.pass == Pass::Exhaustive || self.pass == Pass::Conditional && is_first_move {
            let joint = engine.joint_service_steps(&state.world, &actors);
            moves.extend(joint.into_iter().map(Candidate::without_subject));
        }
        if state.changes < CHANGES_MAX && state.entries.len() + 2 < self.limit {
            let prepared = self.preparations(&state.world, &fresh.all, &any.all, &demands);
            moves.extend(prepared.into_iter().map(Candidate::without_subject));
        }
        moves
    }

    fn writers<'h>(&self, actors: impl Iterator<Item = &'h Actor>) -> Writers {
        let writers: Vec<Actor> = actors.filter(|(_, actor)| actor.may_write()).cloned().collect();
        Writers {
            editors: self.engine.representatives(&writers, Calls::PermissionChanges),
            all: self.engine.representatives(&writers, Calls::All),
        }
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
        let mut created = engine.creations(world, fresh, all, demands);
        let is_taken = |name: &str| altered.iter().any(|entity| entity.name() == name);
        created.retain(|next| next.target.iter().all(|target| !is_taken(target.name())));

        let mut moves = Vec::new();
        for actor in fresh {
            moves.extend(engine.preparations(world, actor, demands, Scope::Input));
        }
        for actor in all {
            moves.extend(engine.preparations(world, actor, demands, Scope::Altered(&altered)));
        }
        moves.extend(created);

        let mut seen = BTreeSet::new();
        moves.retain(|next| {
            let calls: Vec<_> = next.acts.iter().map(|(_, step)| step.to_string()).collect();
            seen.insert((calls, next.is_certain(), next.obtains.is_some()))
        });
        moves
    }
}

/// Removes the moves beyond [`COMBINED_POLICIES_MAX`].
pub(super) fn shortlist(moves: &mut Vec<Candidate>) {
    let mut counts = BTreeMap::new();
    moves.retain(|Candidate { subject, next }| {
        let Some(Change::Grant(grant) | Change::Boundary(_, Some(grant))) = &next.change else {
            return true;
        };
        if !iam_arn::is_aws_managed(&grant.name) {
            return true;
        }
        let is_boundary = matches!(next.change, Some(Change::Boundary(..)));
        let count = counts.entry((*subject, Rc::clone(&grant.owner), is_boundary)).or_insert(0);
        *count += 1;
        *count <= COMBINED_POLICIES_MAX || grant.policy.is_open_ended
    });
}
