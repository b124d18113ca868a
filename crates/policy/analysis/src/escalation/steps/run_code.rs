//! Making a service run code with a role, by the rows of [`service_steps`].

use core::cell::OnceCell;
use std::{collections::BTreeSet, rc::Rc};

use tidegate_policy::{Organization, Principal, catalog};

use super::{Actor, Calls, Hop, Move, Scope, most_certain};
use crate::escalation::{
    Call, ConditionKind, ServiceStep, Step,
    engine::Engine,
    permit::{Attempt, Target},
    service_steps,
    world::{Account, ActionSet, Entity, Identity, Kind, Origin, StepAction, World},
};

impl Engine<'_> {
    /// Returns a hop to each role, by the first row that works.
    pub(super) fn service_hops(&self, actor: &Identity, scope: Scope<'_>) -> Vec<Hop> {
        let (mut hops, mut reached) = (Vec::new(), BTreeSet::new());
        let mut rejected = BTreeSet::new();
        let may_pass = actor.may("iam:PassRole");
        for row in service_steps().iter().filter(|row| may_pass || !row.pass_role) {
            if !row.actions.iter().all(|action| actor.may(action)) {
                continue;
            }
            let roles = match scope {
                Scope::Input => self.accounts.trusting(&row.service),
                Scope::Altered(entities) => entities,
            };
            self.meter.spend(roles.len() / 64);
            let (calls, passed_to) = (OnceCell::new(), row.pass_role.then(|| row.passed_to()));
            for role in roles.iter().filter(|role| role.account == actor.entity.account) {
                let key = (Rc::as_ptr(role), &row.service, passed_to, row.instance_profile);
                if reached.contains(&key.0) || rejected.contains(&key) || !may_trust(role, row) {
                    continue;
                }
                let Some(calls) = calls.get_or_init(|| self.service_calls(actor, row)) else {
                    break;
                };
                let Some(for_role) = self.role_calls(actor, row, role) else {
                    rejected.insert(key);
                    continue;
                };
                let step = service_step(actor, row, role, for_role.iter().chain(calls));
                hops.extend(Self::hop(vec![step], self.identity(role, Origin::Service.into())));
                reached.insert(key.0);
            }
        }
        hops
    }

    /// Returns the steps in which one identity makes a row's first call and passes the role, and
    /// others make the remaining calls, such as invoking the function.
    pub(crate) fn joint_service_steps(&self, world: &World, held: &[Actor]) -> Vec<Move> {
        let mut active = self.representatives(held, Calls::All);
        active.sort_by_key(|(_, actor)| actor.entity.account);
        let teams = active.chunk_by(|a, b| a.1.entity.account == b.1.entity.account);
        // The roles that need no further hop.
        let mut reached: BTreeSet<_> = held.iter().map(|(_, a)| Rc::clone(&a.entity.arn)).collect();
        let mut moves = Vec::new();
        for team in teams.filter(|team| team.len() > 1 && self.meter.spend(team.len())) {
            let mut together = ActionSet::default();
            for (_, actor) in team {
                together.add(&actor.actions);
            }
            let may = |action: &String| together.contains(&StepAction::new(action)) == Some(true);
            for row in service_steps() {
                if row.actions.len() > 1 && row.actions.iter().all(may) {
                    moves.extend(
                        self.joint_steps(world, team, row, &mut reached).into_iter().flatten(),
                    );
                }
            }
        }
        moves
    }

    fn joint_steps(
        &self,
        world: &World,
        team: &[Actor],
        row: &ServiceStep,
        reached: &mut BTreeSet<Rc<str>>,
    ) -> Option<Vec<Move>> {
        let ((first, rest), account) = (row.actions.split_first()?, team.first()?.1.entity.account);
        let roles = self.accounts.trusting(&row.service).iter().filter(|role| {
            role.account == account && !reached.contains(&role.arn) && !world.is_replaced(&role.arn)
        });
        let roles: Vec<_> = roles.collect();
        roles.first()?;
        let help = |action: &String| {
            team.iter().find_map(|(n, actor)| Some((*n, self.permit_somewhere(actor, action)?)))
        };
        let (helpers, calls): (Vec<_>, Vec<_>) = rest.iter().map(help).collect::<Option<_>>()?;
        let mut moves = Vec::new();
        for (number, actor) in team {
            let Some(call) = self.permit_somewhere(actor, first) else { continue };
            if self.service_calls(actor, row).is_some() {
                continue;
            }
            for role in &roles {
                let Some(for_role) = self.role_calls(actor, row, role) else { continue };
                let step =
                    service_step(actor, row, role, for_role.iter().chain([&call]).chain(&calls));
                moves.extend(reached.insert(Rc::clone(&role.arn)).then(|| Move {
                    acts: vec![(*number, step)],
                    helpers: helpers.clone(),
                    obtains: self.identity(&world.current(role), Origin::Service.into()),
                    ..Move::default()
                }));
            }
        }
        Some(moves)
    }

    fn service_calls(&self, actor: &Identity, row: &ServiceStep) -> Option<Vec<Step>> {
        row.actions.iter().map(|action| self.permit_somewhere(actor, action)).collect()
    }

    /// Finds an allowed request for `action` on a resource of a type that the action supports.
    fn permit_somewhere(&self, actor: &Identity, action: &str) -> Option<Step> {
        let home = actor.home.as_ref().filter(|_| actor.may(action))?;
        let everywhere = self.permit(actor, &Attempt::new(action, Target::Resource("*")));
        let known = catalog::action(action).into_iter();
        let types = known.flat_map(|known| {
            let service = catalog::service(known.service);
            known.resource_types.iter().filter_map(move |t| service?.resource_type(t.name))
        });
        let somewhere = types.filter_map(|t| self.permit_any(actor, action, &pattern(t.arn, home)));
        most_certain(everywhere.map(|p| p.step).into_iter().chain(somewhere), Step::is_certain)
    }

    /// Returns the requests that involve the role: passing it, and the service's assuming it.
    fn role_calls(&self, actor: &Identity, row: &ServiceStep, role: &Entity) -> Option<Vec<Step>> {
        let (home, mut calls) = (actor.home.as_ref()?, Vec::new());
        if row.pass_role {
            let attempt = Attempt::on("iam:PassRole", role)
                .with("iam:PassedToService", Some(row.passed_to()));
            calls.push(self.permit(actor, &attempt)?.step);
        }
        if row.instance_profile && !role.has_instance_profile {
            let action = "iam:AddRoleToInstanceProfile";
            row.pass_role.then_some(())?;
            let mut add = self.permit_somewhere(actor, action)?;
            let text = format!("an empty instance profile for {action}");
            add.conditions.push(ConditionKind::Data.needs(text));
            calls.push(add);
        }
        let principal = if row.is_federated() { Principal::federated } else { Principal::service };
        let entity = Entity::new(Kind::Other, home.id, &row.service);
        let service = Identity::external(entity, principal(&row.service));
        let attempt = Self::assume_request(&service, role)
            .with("aws:SourceAccount", Some(home.id.as_str()))
            .with("aws:SourceOrgID", home.organization.as_deref().map(Organization::id));
        calls.push(self.permit(&service, &attempt)?.step);
        Some(calls)
    }
}

/// Returns `false` if the role's trust policy cannot name the row's service.
fn may_trust(role: &Entity, row: &ServiceStep) -> bool {
    let text = role.trust.as_ref().map_or("", |trust| trust.text());
    role.is_original || text.contains(&row.service) || row.pass_role && text.contains("\"*\"")
}

/// Turns the catalog's form of an ARN into a pattern for an account's resources.
fn pattern(template: &str, home: &Account) -> String {
    let own = template.replace("${Partition}", &home.partition);
    let own = own.replace("${Account}", home.id.as_str());
    let texts = own.split("${").map(|part| part.split_once('}').map_or(part, |(_, text)| text));
    texts.collect::<Vec<_>>().join("*")
}

/// Merges the requests that a row needs into one step.
fn service_step<'s>(
    actor: &Identity,
    row: &ServiceStep,
    role: &Entity,
    calls: impl Iterator<Item = &'s Step> + Clone,
) -> Step {
    let passing = row.pass_role.then(|| "iam:PassRole".to_owned());
    let actions: Vec<String> = passing.into_iter().chain(row.actions.iter().cloned()).collect();
    let statements: BTreeSet<_> = calls.clone().flat_map(|call| &call.statements).collect();
    let mut conditions: BTreeSet<_> = calls.flat_map(|call| call.conditions.clone()).collect();
    conditions.insert(ConditionKind::Service.needs(format!("{} to run code", row.service)));
    conditions.extend(row.needs.iter().map(|needs| ConditionKind::Data.needs(needs)));
    Step {
        actor: actor.entity.arn.to_string(),
        action: row.actions.first().cloned().unwrap_or_default(),
        resource: role.arn.to_string(),
        call: Call::Service { service: row.service.clone(), actions },
        technique: Some(row.id.clone()),
        statements: statements.into_iter().cloned().collect(),
        conditions: conditions.into_iter().collect(),
        ..Step::default()
    }
}
