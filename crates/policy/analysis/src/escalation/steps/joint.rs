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
    world::{Account, ActionSet, Identity, Origin, StepAction, World},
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

            let mut together = ActionSet::default();
            for (_, actor) in team {
                together.add(&actor.actions);
            }
            let may = |action: &str| together.contains(&StepAction::new(action)) == Some(true);
            for row in service_steps() {
                let can_be_shared =
                    row.actions.len() > 1 || home.workloads.may_refute(row) && may("iam:PassRole");
                if can_be_shared && row.actions.iter().all(|action| may(action)) {
                    moves.extend(self.joint_steps(world, home, team, row, &mut reached));
                }
            }
        }
        moves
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
        let Some((first_action, other_actions)) = row.actions.split_first() else { return moves };
        let mut roles: Vec<_> = self.accounts.trusting(&row.service).iter().collect();
        roles.retain(|role| {
            role.account == home.id && !reached.contains(&role.arn) && !world.is_replaced(&role.arn)
        });
        if roles.is_empty() {
            return moves;
        }

        let can_help = |actor: &Identity| {
            other_actions.iter().any(|action| actor.may(action))
                || home.workloads.may_refute(row) && actor.may("iam:PassRole")
        };
        let helpers: Vec<_> = team.iter().filter(|(_, actor)| can_help(actor)).collect();

        for (number, leader) in team {
            let can_lead =
                leader.may(first_action) && (!row.pass_role || leader.may("iam:PassRole"));
            if !can_lead || !self.meter.spend(helpers.len() / 16) {
                continue;
            }
            // A leader that needs no help has ordinary hops to these roles.
            if RowSearch::new(self, &[leader], row).unlisted_requests().is_some() {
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
