//! Service steps whose calls are made by several identities of one attacker.
//!
//! The *leader* makes the first call of a row, and passes the role if the row needs that. *Helpers*
//! make the remaining calls, such as invoking the function or giving a workload the role.

use std::{collections::BTreeSet, rc::Rc};

use super::{Actor, Calls, Move, passing::Passing, run_code::RowSearch};
use crate::escalation::{
    ServiceStep,
    engine::Engine,
    service_steps,
    world::{Account, ActionSet, Entity, Identity, Origin, StepAction, World},
};

impl Engine<'_> {
    /// Returns the service steps that need more than one of the `held` credentials.
    pub(crate) fn joint_service_steps(&self, world: &World, held: &[Actor]) -> Vec<Move> {
        let mut active = self.representatives(held, Calls::All);
        active.sort_by_key(|(_, actor)| actor.entity.account);
        // The roles that need no further hop.
        let mut reached: BTreeSet<_> =
            held.iter().map(|(_, actor)| Rc::clone(&actor.entity.arn)).collect();

        let mut moves = Vec::new();
        for team in active.chunk_by(|(_, a), (_, b)| a.entity.account == b.entity.account) {
            let [(_, first), _, ..] = team else { continue };
            let Some(home) = &first.home else { continue };
            if !self.meter.spend(team.len()) {
                continue;
            }

            for row in shared_rows(home, team.iter().map(|(_, actor)| &**actor)) {
                moves.extend(self.joint_steps(world, home, team, row, &mut reached));
            }
        }
        moves
    }

    /// Returns every member of `team` that can take part in a joint step to a role for which
    /// `is_target` holds, with the step's row. The members must be in one account.
    pub(crate) fn joint_step_members<'t>(
        &self,
        team: &[&'t Identity],
        is_target: &dyn Fn(&Entity) -> bool,
    ) -> Vec<(&'static ServiceStep, &'t Identity)> {
        let mut members = Vec::new();
        let Some(home) = team.first().and_then(|first| first.home.as_ref()) else { return members };
        for row in shared_rows(home, team.iter().copied()) {
            let mut roles: Vec<_> = self.accounts.trusting(&row.service).iter().collect();
            roles.retain(|role| role.account == home.id && is_target(role));
            if roles.is_empty() {
                continue;
            }
            let helpers: Vec<_> =
                team.iter().copied().filter(|one| can_help(home, one, row)).collect();

            for &leader in team.iter().filter(|one| self.needs_help(one, row, helpers.len())) {
                let passing = Passing::new(self, leader);
                let mut usable = roles.clone();
                usable.retain(|role| self.role_calls(&passing, row, role).is_some());
                let succeeds_with = |others: &[&'t Identity]| {
                    let all = [&[leader], others].concat();
                    let search = RowSearch::new(self, &all, row);
                    search.is_possible()
                        && usable.iter().any(|role| search.requests_for(role).is_some())
                };

                let mut others = helpers.clone();
                others.retain(|helper| helper.entity.arn != leader.entity.arn);
                if others.is_empty() || usable.is_empty() || !succeeds_with(&others) {
                    continue;
                }
                // If no helper is enough by itself, any of them may be needed.
                let mut sufficient = others.clone();
                sufficient.retain(|helper| succeeds_with(&[*helper]));
                let needed = if sufficient.is_empty() { others } else { sufficient };
                members.extend(needed.into_iter().chain([leader]).map(|member| (row, member)));
            }
        }
        members
    }

    /// Returns `true` if `actor` can lead a step by `row`, but not complete it. A leader that needs
    /// no help has ordinary hops instead.
    fn needs_help(&self, actor: &Identity, row: &ServiceStep, helpers: usize) -> bool {
        row.actions.first().is_some_and(|action| actor.may(action))
            && (!row.pass_role || actor.may("iam:PassRole"))
            && self.meter.spend(helpers / 16)
            && RowSearch::new(self, &[actor], row).unlisted_requests().is_none()
    }

    /// Returns a step by `row` to each role that is not `reached` yet, and adds those roles.
    fn joint_steps(
        &self,
        world: &World,
        home: &Account,
        team: &[Actor],
        row: &ServiceStep,
        reached: &mut BTreeSet<Rc<str>>,
    ) -> Vec<Move> {
        let mut moves = Vec::new();
        let mut roles: Vec<_> = self.accounts.trusting(&row.service).iter().collect();
        roles.retain(|role| {
            role.account == home.id && !reached.contains(&role.arn) && !world.is_replaced(&role.arn)
        });
        if roles.is_empty() {
            return moves;
        }

        let helpers: Vec<_> = team.iter().filter(|(_, actor)| can_help(home, actor, row)).collect();

        for (number, leader) in team {
            if !self.needs_help(leader, row, helpers.len()) {
                continue;
            }

            let mut numbers = vec![*number];
            let mut members = vec![&**leader];
            for (number, helper) in &helpers {
                numbers.push(*number);
                members.push(helper);
            }
            let search = RowSearch::new(self, &members, row);
            let passing = Passing::new(self, leader);
            for role in &roles {
                let Some(role_calls) = self.role_calls(&passing, row, role) else { continue };
                if !search.is_possible() {
                    break;
                }
                let Some(requests) = search.requests_for(role) else { continue };
                if reached.insert(Rc::clone(&role.arn)) {
                    let callers = requests.callers.iter();
                    moves.push(Move {
                        acts: vec![(*number, row.merge(leader, role, &role_calls, &requests))],
                        helpers: callers.filter_map(|n| numbers.get(*n).copied()).collect(),
                        obtains: self.identity(&world.current(role), Origin::Service.into()),
                        ..Move::default()
                    });
                }
            }
        }
        moves
    }
}

/// Returns the rows with several calls, all of which some member of `team` may make.
fn shared_rows<'t>(
    home: &Account,
    team: impl Iterator<Item = &'t Identity>,
) -> Vec<&'static ServiceStep> {
    let mut together = ActionSet::default();
    for actor in team {
        together.add(&actor.actions);
    }
    let may = |action: &str| together.contains(&StepAction::new(action)) == Some(true);
    let is_shared = |row: &&ServiceStep| {
        let can_be_shared =
            row.actions.len() > 1 || home.workloads.may_refute(row) && may("iam:PassRole");
        can_be_shared && row.actions.iter().all(|action| may(action))
    };
    service_steps().iter().filter(is_shared).collect()
}

fn can_help(home: &Account, actor: &Identity, row: &ServiceStep) -> bool {
    row.actions.iter().skip(1).any(|action| actor.may(action))
        || home.workloads.may_refute(row) && actor.may("iam:PassRole")
}
