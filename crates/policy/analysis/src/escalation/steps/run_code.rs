//! Making a service run code with a role, by the rows of [`service_steps`].

use core::cell::OnceCell;
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_policy::{Organization, Principal};

use super::{Actor, Calls, Hop, Move, Scope, resources::Requests};
use crate::escalation::{
    Call, ConditionKind, ServiceStep, Step,
    engine::Engine,
    permit::Attempt,
    report::Doubt,
    service_steps,
    services::is_federated,
    world::{ActionSet, Entity, Identity, Kind, Origin, StepAction, World},
};

impl Engine<'_> {
    /// Returns a hop to each role by the first row that works, and a second one if a later row
    /// avoids the first one's guess.
    pub(super) fn service_hops(&self, actor: &Identity, scope: Scope<'_>) -> Vec<Hop> {
        let (mut steps, mut reached) = (Vec::new(), BTreeMap::new());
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
            let least = if row.is_guess { Doubt::Guess } else { Doubt::Condition };
            let (calls, passed_to) = (OnceCell::new(), row.pass_role.then(|| row.passed_to()));
            for role in roles.iter().filter(|role| role.account == actor.entity.account) {
                let key = (Rc::as_ptr(role), &row.service, passed_to, row.instance_profile);
                let known = reached.get(&key.0).copied().unwrap_or(Doubt::Unlisted);
                if known <= least || rejected.contains(&key) || !may_trust(role, row) {
                    continue;
                }
                let Some(calls) = calls.get_or_init(|| self.requests(&[actor], row, None)) else {
                    break;
                };
                let Some(for_role) = self.role_calls(actor, row, role) else {
                    rejected.insert(key);
                    continue;
                };
                let Some(calls) = self.with_trust(&[actor], row, role, calls) else { continue };
                let step = service_step(actor, row, role, &for_role, &calls);
                if step.doubt() < known {
                    reached.insert(key.0, step.doubt());
                    steps.push((Rc::clone(role), step));
                }
            }
        }
        if may_pass {
            steps.extend(
                self.unlisted_steps(actor, scope, |r| reached.contains_key(&Rc::as_ptr(r))),
            );
        }
        let hop =
            |(role, step)| Self::hop(vec![step], self.identity(&role, Origin::Service.into()));
        steps.into_iter().filter_map(hop).collect()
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
        let helpers = team.iter().filter(|(_, actor)| rest.iter().any(|action| actor.may(action)));
        let (helpers, mut moves) = (helpers.collect::<Vec<_>>(), Vec::new());
        for leader @ (number, actor) in team.iter().filter(|(_, actor)| actor.may(first)) {
            if row.pass_role && !actor.may("iam:PassRole")
                || !self.meter.spend(helpers.len() / 16)
                || self.requests(&[actor], row, None).is_some()
            {
                continue;
            }
            let members = [leader].into_iter().chain(helpers.iter().copied());
            let (numbers, members): (Vec<usize>, Vec<&Identity>) =
                members.map(|(number, member)| (*number, &**member)).unzip();
            let calls = OnceCell::new();
            for role in &roles {
                let Some(for_role) = self.role_calls(actor, row, role) else { continue };
                let Some(calls) = calls.get_or_init(|| self.requests(&members, row, None)) else {
                    break;
                };
                let Some(calls) = self.with_trust(&members, row, role, calls) else { continue };
                let callers = calls.callers.iter().filter_map(|n| numbers.get(*n).copied());
                moves.extend(reached.insert(Rc::clone(&role.arn)).then(|| Move {
                    acts: vec![(*number, service_step(actor, row, role, &for_role, &calls))],
                    helpers: callers.collect(),
                    obtains: self.identity(&world.current(role), Origin::Service.into()),
                    ..Move::default()
                }));
            }
        }
        Some(moves)
    }

    /// Returns the requests that give the role to the service.
    fn role_calls(&self, actor: &Identity, row: &ServiceStep, role: &Entity) -> Option<Vec<Step>> {
        let mut calls = Vec::new();
        if row.pass_role {
            calls.push(self.pass_role(actor, role, row.passed_to())?);
        }
        if row.instance_profile && !role.has_instance_profile {
            let action = "iam:AddRoleToInstanceProfile";
            row.pass_role.then_some(())?;
            let mut add = self.permit_somewhere(actor, action)?;
            let text = format!("an empty instance profile for {action}");
            add.conditions.push(ConditionKind::Data.needs(text));
            calls.push(add);
        }
        Some(calls)
    }

    pub(super) fn pass_role(&self, actor: &Identity, role: &Entity, to: &str) -> Option<Step> {
        let attempt = Attempt::on("iam:PassRole", role).with("iam:PassedToService", Some(to));
        Some(self.permit(actor, &attempt)?.step)
    }

    /// Adds the service's request to assume `role` to `calls`. If the trust policy tests
    /// `aws:SourceArn`, the resource is chosen again.
    fn with_trust(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        role: &Entity,
        calls: &Requests,
    ) -> Option<Requests> {
        let service = service_identity(&row.service, role);
        let attempt = Self::assume_request(&service, role);
        let sources = self.listed_values(&service, &attempt, "aws:SourceArn");
        if !sources.is_empty() {
            return self.requests(team, row, Some((role, &sources)));
        }
        let mut calls = calls.clone();
        calls.steps.push(self.service_assumes(&row.service, role, None)?);
        Some(calls)
    }

    /// Finds a request in which a service assumes `role` for the resource `source`, or for any.
    pub(super) fn service_assumes(
        &self,
        service: &str,
        role: &Entity,
        source: Option<&str>,
    ) -> Option<Step> {
        let (home, service) = (self.account(role.account)?, service_identity(service, role));
        let mut attempt = Self::assume_request(&service, role)
            .with("aws:SourceAccount", Some(home.id.as_str()))
            .with("aws:SourceOrgID", home.organization.as_deref().map(Organization::id));
        if source.is_some() {
            attempt = attempt.with("aws:SourceArn", source);
        }
        Some(self.permit(&service, &attempt)?.step)
    }
}

fn service_identity(service: &str, role: &Entity) -> Rc<Identity> {
    let principal = if is_federated(service) { Principal::federated } else { Principal::service };
    Identity::external(Entity::new(Kind::Other, role.account, service), principal(service))
}

/// Returns `false` if the role's trust policy cannot name the row's service.
fn may_trust(role: &Entity, row: &ServiceStep) -> bool {
    let text = role.trust.as_ref().map_or("", |trust| trust.text());
    role.is_original || text.contains(&row.service) || row.pass_role && text.contains("\"*\"")
}

impl Step {
    /// Creates a step to `role` with the statements and conditions of `calls`.
    pub(super) fn merging<'s>(
        actor: &Identity,
        role: &Entity,
        calls: impl Iterator<Item = &'s Self> + Clone,
    ) -> Self {
        let statements: BTreeSet<_> = calls.clone().flat_map(|call| &call.statements).collect();
        let conditions: BTreeSet<_> = calls.flat_map(|call| &call.conditions).collect();
        Self {
            actor: actor.entity.arn.to_string(),
            resource: role.arn.to_string(),
            statements: statements.into_iter().cloned().collect(),
            conditions: conditions.into_iter().cloned().collect(),
            ..Self::default()
        }
    }
}

/// Merges the requests that a row needs into one step.
fn service_step(
    actor: &Identity,
    row: &ServiceStep,
    role: &Entity,
    for_role: &[Step],
    calls: &Requests,
) -> Step {
    let passing = row.pass_role.then(|| "iam:PassRole".to_owned());
    let actions: Vec<String> = passing.into_iter().chain(row.actions.iter().cloned()).collect();
    let mut step = Step::merging(actor, role, for_role.iter().chain(&calls.steps));
    let resource = calls.resource.clone();
    step.conditions.push(ConditionKind::Service.needs(format!("{} to run code", row.service)));
    if let Some(needs) = row.needs.as_ref().filter(|_| row.is_guess) {
        let existing = resource.as_ref().filter(|_| !row.pass_role);
        let text = existing.map_or_else(|| needs.clone(), |arn| format!("{needs} ({arn})"));
        step.conditions.push(ConditionKind::Data.needs(text));
    } else {
        step.conditions.extend(row.needs.iter().map(|text| ConditionKind::Service.needs(text)));
        // The caller creates the resource, so its attributes are not guesses.
        let attributes = step.conditions.iter_mut().filter(|c| c.is_guess() && c.context.is_some());
        attributes.for_each(|condition| condition.kind = ConditionKind::Context);
    }
    Step {
        action: row.actions.first().cloned().unwrap_or_default(),
        call: Call::Service { service: row.service.clone(), actions, resource },
        technique: Some(row.id.clone()),
        ..step
    }
}
