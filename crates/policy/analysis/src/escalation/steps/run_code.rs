//! Making a service run code with a role. Each *row* of [`service_steps`] is one technique.

use core::cell::OnceCell;
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_policy::{Organization, Principal, global_keys};

use super::{
    Hop, Scope,
    passing::Passing,
    resources::{Candidates, Requests, Sources},
};
use crate::escalation::{
    Call, ConditionKind, ServiceStep, Step,
    engine::Engine,
    report::Doubt,
    service_steps,
    services::is_federated,
    world::{Entity, Identity, Kind, Origin},
};

/// The service steps that one actor has found so far.
#[derive(Default)]
struct Found {
    steps: Vec<(Rc<Entity>, Step)>,
    /// The least doubt among the steps to each form of a role.
    doubts: BTreeMap<*const Entity, Doubt>,
    /// The cases in which [`Engine::role_calls`] failed. Many rows share each.
    rejected: BTreeSet<RoleRequirement>,
}

/// The input of [`Engine::role_calls`], apart from the actor.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RoleRequirement {
    role: *const Entity,
    service: &'static str,
    passed_to: Option<&'static str>,
    instance_profile: bool,
}

impl Engine<'_> {
    /// Returns a hop to each role by the first row that works, and a second one if a later row
    /// avoids the first one's guess.
    pub(super) fn service_hops(&self, actor: &Identity, scope: Scope<'_>) -> Vec<Hop> {
        let may_pass = actor.may("iam:PassRole");
        let passing = Passing::new(self, actor);
        let mut found = Found::default();
        for row in service_steps() {
            if (may_pass || !row.pass_role) && row.actions.iter().all(|action| actor.may(action)) {
                self.add_row_steps(&mut found, &passing, row, scope);
            }
        }
        if may_pass {
            let is_reached = |role: &Rc<Entity>| found.doubts.contains_key(&Rc::as_ptr(role));
            found.steps.extend(self.unlisted_steps(&passing, scope, is_reached));
        }

        let hops = found.steps.into_iter().filter_map(|(role, step)| {
            Self::hop(vec![step], self.identity(&role, Origin::Service.into()))
        });
        hops.collect()
    }

    /// Adds the steps by `row` that are less doubtful than those found before.
    fn add_row_steps(
        &self,
        found: &mut Found,
        passing: &Passing<'_>,
        row: &'static ServiceStep,
        scope: Scope<'_>,
    ) {
        let actor = passing.actor;
        let roles = match scope {
            Scope::Input => self.accounts.trusting(&row.service),
            Scope::Altered(entities) => entities,
        };
        self.meter.spend(roles.len() / 64);

        let team = [actor];
        let search = RowSearch::new(self, &team, row);
        for role in roles.iter().filter(|role| role.account == actor.entity.account) {
            let earlier = found.doubts.get(&Rc::as_ptr(role)).copied().unwrap_or(Doubt::Unlisted);
            let must_guess = row.is_guess && self.linked_workloads(row, role).next().is_none();
            let best_possible = if must_guess { Doubt::Guess } else { Doubt::Condition };
            let requirement = RoleRequirement {
                role: Rc::as_ptr(role),
                service: &row.service,
                passed_to: row.pass_role.then(|| row.passed_to()),
                instance_profile: row.instance_profile,
            };
            if earlier <= best_possible
                || found.rejected.contains(&requirement)
                || !may_trust(role, row)
            {
                continue;
            }
            if !search.is_possible() {
                break;
            }

            let Some(role_calls) = self.role_calls(passing, row, role) else {
                found.rejected.insert(requirement);
                continue;
            };
            let Some(requests) = search.requests_for(role) else { continue };
            let step = row.merge(actor, role, &role_calls, &requests);
            if step.doubt() < earlier {
                found.doubts.insert(Rc::as_ptr(role), step.doubt());
                found.steps.push((Rc::clone(role), step));
            }
        }
    }

    /// Returns the requests that give the role to the service.
    pub(super) fn role_calls(
        &self,
        passing: &Passing<'_>,
        row: &ServiceStep,
        role: &Entity,
    ) -> Option<Vec<Step>> {
        let lacks_profile = row.instance_profile && !role.has_instance_profile;
        if !row.pass_role {
            // An instance that is known to have the role has a profile, even an unlisted one.
            let is_usable = !lacks_profile || self.linked_workloads(row, role).next().is_some();
            return is_usable.then(Vec::new);
        }

        let mut calls = vec![passing.permit(role, row.passed_to())?];
        if lacks_profile {
            let action = "iam:AddRoleToInstanceProfile";
            let mut add = self.permit_somewhere(passing.actor, action)?;
            let text = format!("an empty instance profile for {action}");
            add.conditions.push(ConditionKind::Data.needs(text));
            calls.push(add);
        }
        Some(calls)
    }

    /// Finds a request in which a service assumes `role` for the resource `source`, or for any.
    pub(super) fn service_assumes(
        &self,
        service: &str,
        role: &Entity,
        source: Option<&str>,
    ) -> Option<Step> {
        let evaluate = || self.evaluate_service_trust(service, role, source);
        if source.is_some() || !self.is_shared(role) || !self.aliases.borrow().is_empty() {
            return evaluate();
        }
        // The result is the same for every principal that may use the role.
        self.service_trust.get((Rc::clone(&role.arn), service.to_owned()), &self.meter, evaluate)
    }

    fn evaluate_service_trust(
        &self,
        service: &str,
        role: &Entity,
        source: Option<&str>,
    ) -> Option<Step> {
        let home = self.account(role.account)?;
        let service = service_identity(service, role);
        let mut attempt = Self::assume_request(&service, role)
            .with(global_keys::SOURCE_ACCOUNT, Some(home.id.as_str()))
            .with(global_keys::SOURCE_ORG_ID, home.organization.as_deref().map(Organization::id));
        if source.is_some() {
            attempt = attempt.with(global_keys::SOURCE_ARN, source);
        }
        Some(self.permit(&service, &attempt)?.step)
    }
}

/// The search for the requests of one row by one team. It caches what does not depend on the role.
pub(super) struct RowSearch<'a> {
    engine: &'a Engine<'a>,
    team: &'a [&'a Identity],
    row: &'a ServiceStep,
    /// Whether some workloads have known roles, so that the two caches can differ.
    may_refute: bool,
    on_any: OnceCell<Option<Requests>>,
    on_unlisted: OnceCell<Option<Requests>>,
}

impl<'a> RowSearch<'a> {
    pub(super) fn new(
        engine: &'a Engine<'a>,
        team: &'a [&'a Identity],
        row: &'a ServiceStep,
    ) -> Self {
        let home = team.first().and_then(|leader| leader.home.as_ref());
        let may_refute = home.is_some_and(|home| home.workloads.may_refute(row));
        Self {
            engine,
            team,
            row,
            may_refute,
            on_any: OnceCell::new(),
            on_unlisted: OnceCell::new(),
        }
    }

    /// Returns `false` if the team cannot make the row's calls on any resource.
    pub(super) fn is_possible(&self) -> bool {
        self.cached(Candidates::All).is_some()
    }

    /// Returns requests on a resource that may have any role.
    pub(super) fn unlisted_requests(&self) -> Option<&Requests> {
        self.cached(Candidates::Unlisted)
    }

    fn cached(&self, candidates: Candidates) -> Option<&Requests> {
        let is_narrower = self.may_refute && candidates == Candidates::Unlisted;
        let cache = if is_narrower { &self.on_unlisted } else { &self.on_any };
        cache.get_or_init(|| self.engine.requests(self.team, self.row, candidates, None)).as_ref()
    }

    /// Finds the requests that make the service run code as `role`, including its own request to
    /// assume the role.
    pub(super) fn requests_for(&self, role: &Entity) -> Option<Requests> {
        let Self { engine, team, row, .. } = *self;
        if let Some(confirmed) = engine.linked_requests(team, row, role) {
            return Some(confirmed);
        }
        if !self.may_refute {
            return self.with_trust(role, Candidates::All);
        }
        if let Some(guessed) = self.with_trust(role, Candidates::Unlisted) {
            return Some(guessed);
        }

        // The team can only enter workloads that have other roles, so it must change one.
        let change = engine.role_change(team, row, role)?;
        let mut requests = self.with_trust(role, Candidates::All)?;
        requests.callers.push(change.caller);
        requests.steps.extend(change.steps);
        Some(requests)
    }

    /// Adds the service's request to assume `role` to the cached requests. If the trust policy
    /// tests `aws:SourceArn`, the resource is chosen again.
    fn with_trust(&self, role: &Entity, candidates: Candidates) -> Option<Requests> {
        let Self { engine, team, row, .. } = *self;
        let cached = self.cached(candidates)?;

        let patterns = source_patterns(engine, &row.service, role);
        if !patterns.is_empty() {
            let sources = Sources { role, patterns: &patterns };
            return engine.requests(team, row, candidates, Some(sources));
        }

        let mut requests = cached.clone();
        requests.steps.push(engine.service_assumes(&row.service, role, None)?);
        Some(requests)
    }
}

/// Returns the patterns that the trust policy of `role` compares `aws:SourceArn` with.
fn source_patterns(engine: &Engine<'_>, service: &str, role: &Entity) -> Vec<String> {
    let mut statements = role.trust.iter().flat_map(|trust| trust.statements());
    if statements.all(|statement| statement.compiled.conditions.is_empty()) {
        return Vec::new();
    }
    let service = service_identity(service, role);
    engine.listed_values(&service, &Engine::assume_request(&service, role), global_keys::SOURCE_ARN)
}

fn service_identity(service: &str, role: &Entity) -> Rc<Identity> {
    let principal = if is_federated(service) {
        Principal::federated(service)
    } else {
        Principal::service(service)
    };
    Identity::external(Entity::new(Kind::Other, role.account, service), principal)
}

/// Returns `false` if the role's trust policy cannot name the row's service.
fn may_trust(role: &Entity, row: &ServiceStep) -> bool {
    // The roles of the input were selected by the services that they trust.
    if role.is_original {
        return true;
    }
    let Some(trust) = &role.trust else { return false };
    let trusts_anyone = || {
        let mut allows = trust.statements().filter(|statement| statement.is_allow());
        allows.any(|statement| statement.aws_principals().contains(&"*"))
            || trust.services().any(|name| name == "*")
    };
    // No existing resource has a role that a path has just opened to everyone.
    trust.services().any(|name| name == row.service) || row.pass_role && trusts_anyone()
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

impl ServiceStep {
    /// Merges the requests that the row needs into one step.
    pub(super) fn merge(
        &self,
        actor: &Identity,
        role: &Entity,
        role_calls: &[Step],
        requests: &Requests,
    ) -> Step {
        let mut step = Step::merging(actor, role, role_calls.iter().chain(&requests.steps));
        step.conditions.push(ConditionKind::Service.needs(format!("{} to run code", self.service)));

        if self.is_guess
            && let Some(needs) = &self.needs
        {
            let text = match &requests.resource {
                Some(existing) if !self.pass_role => format!("{needs} ({existing})"),
                _ => needs.clone(),
            };
            let kind =
                if requests.is_linked { ConditionKind::Service } else { ConditionKind::Data };
            step.conditions.push(kind.needs(text));
        } else {
            // The caller creates the resource, so its attributes are not guesses.
            for condition in &mut step.conditions {
                if condition.is_guess() && condition.context.is_some() {
                    condition.kind = ConditionKind::Context;
                }
            }
            step.conditions
                .extend(self.needs.iter().map(|text| ConditionKind::Service.needs(text)));
        }

        let mut actions = self.actions.clone();
        if self.pass_role {
            actions.insert(0, "iam:PassRole".to_owned());
        }
        let resource = requests.resource.clone();
        Step {
            action: self.actions.first().cloned().unwrap_or_default(),
            call: Call::Service { service: self.service.clone(), actions, resource },
            technique: Some(self.id.clone()),
            ..step
        }
    }
}
