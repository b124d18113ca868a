//! Decides whether a caller can make one call, and with which values.
//!
//! The evaluator first decides the plain request. If it denies that, the keys that the caller can
//! influence are assigned one at a time, from values that cover every outcome of the conditions on
//! them. A branch ends as soon as the evaluator denies it for any values of the remaining keys.

use core::time::Duration;
use std::{borrow::Cow, rc::Rc, sync::Arc};

use tidegate_base::AccountId;
use tidegate_policy::{
    Assumption, Budget, Context, Guardrails, PolicySet, Principal, Request, SessionContext,
    StatementRef, UnknownKeys, authorize,
    global_keys::{self, REQUEST_TAG, TAG_KEYS},
    internals::{Key, simulated_context},
};

use super::{
    Condition, ConditionKind, Limit, StatementId, Step,
    engine::{Engine, STORAGE_WORK},
    world::{Account, Identity, Origin, Policy, PolicyStatement},
};

mod attempt;
mod keys;
mod samples;

use attempt::Passed;
pub(super) use attempt::{Attempt, Owner, Target, Values};
use keys::{Freedom, OpenKey, Test};
pub(super) use keys::{is_claim, is_environment};
pub(super) use samples::{example, is_name, is_valid, resolve};

/// The most keys that one request is solved for. It bounds the depth of the recursion.
const OPEN_KEYS_MAX: usize = 64;

/// An allowed request.
pub(super) struct Permit {
    /// The step, without its call.
    pub(super) step: Step,
    /// The given and the chosen values.
    pub(super) values: Values,
    /// The session keys that the caller needs, if they are not its own.
    pub(super) session: Option<Arc<SessionContext>>,
}

impl Engine<'_> {
    /// Finds a way for `actor` to make the request, without conditions if there is one.
    pub(super) fn permit(&self, actor: &Identity, attempt: &Attempt<'_>) -> Option<Permit> {
        self.permit_as_named(actor, attempt).or_else(|| {
            let entity = attempt.entity()?;
            self.aliases_of(entity).iter().take_while(|_| self.meter.spend(1)).find_map(|arn| {
                let renamed = entity.renamed(arn);
                let attempt = Attempt { target: Target::Entity(&renamed), ..attempt.clone() };
                self.permit_as_named(actor, &attempt)
            })
        })
    }

    fn permit_as_named(&self, actor: &Identity, attempt: &Attempt<'_>) -> Option<Permit> {
        let entity = attempt.entity();
        let trust = entity.and_then(|role| role.trust.as_ref());
        let trust = if attempt.is_assume() { trust } else { None };
        // Only a trust policy can admit another account, or a caller that lacks the permission.
        let is_foreign = entity.is_some_and(|entity| entity.account != actor.entity.account);
        let needs_trust = is_foreign || actor.actions.contains(&attempt.action) == Some(false);
        if needs_trust && trust.is_none() || actor.problem().is_some() || self.meter.is_spent() {
            return None;
        }

        let mut policies = Cow::Borrowed(&actor.policies);
        if let Some(trust) = trust {
            policies.to_mut().resource.clone_from(&trust.compiled);
        }
        let owner = self.account(entity.unwrap_or(&actor.entity).account)?;
        let bytes: usize = actor.binding_policies().chain(trust).map(|p| p.text().len()).sum();
        let cost = 1 + bytes / 32_768;
        let resource_account = match AccountId::in_arn(attempt.resource()) {
            None if attempt.owner == Owner::Other => self.unknown_account(),
            named => named,
        };
        let other_owner = resource_account.filter(|id| *id != owner.id);
        Solver { engine: self, actor, attempt, owner, other_owner, trust, policies, cost }.solve()
    }
}

/// The search for values with which one request is allowed.
struct Solver<'a> {
    engine: &'a Engine<'a>,
    actor: &'a Identity,
    attempt: &'a Attempt<'a>,
    /// The account of the entity, or else that of the caller.
    owner: &'a Account,
    /// The account of the resource, if it is not `owner`. Only the caller's side is then decided.
    other_owner: Option<AccountId>,
    trust: Option<&'a Rc<Policy>>,
    policies: Cow<'a, PolicySet>,
    /// The work of one evaluation.
    cost: usize,
}

impl Solver<'_> {
    fn solve(&self) -> Option<Permit> {
        let values = &self.attempt.values;
        if let Some(statements) = self.evaluate(&self.actor.principal, values, &[]) {
            let step = self.step(&statements);
            return Some(Permit { step, values: values.clone(), session: None });
        }
        if self.engine.meter.is_spent() {
            return None;
        }

        let tests = self.tests();
        let keys = self.open_keys(&tests);
        if keys.len() > OPEN_KEYS_MAX {
            self.engine.meter.record(Limit::Work);
            return None;
        }
        let mut sessions = self.other_credentials(&tests);
        for withheld in self.engine.withheld.borrow().iter().filter(|c| c.context.is_none()) {
            sessions.retain(|(_, needs)| needs.kind != withheld.kind);
        }

        // The keys that the caller chooses freely come last. They add no condition to the step, so
        // they are first tried alone.
        let first_chosen = keys.partition_point(|key| !key.freedom.is_chosen());
        let permit = self.solve_for(keys.get(first_chosen..)?, &sessions);
        if permit.is_some() || first_chosen == 0 {
            return permit;
        }
        self.solve_for(&keys, &sessions)
    }

    /// Varies `keys`, first with the caller's own credentials and then with each of `sessions`.
    fn solve_for(
        &self,
        keys: &[OpenKey<'_>],
        sessions: &[(Principal, Condition)],
    ) -> Option<Permit> {
        // The caller's own credentials were already tried without any key.
        let own = (!keys.is_empty()).then_some((&self.actor.principal, None));
        let others = sessions.iter().map(|(principal, needs)| (principal, Some(needs)));

        let mut values = self.attempt.values.clone();
        for (principal, needs) in own.into_iter().chain(others) {
            let Some(statements) = self.assign(principal, &mut values, keys) else { continue };
            let mut step = self.step(&statements);
            step.conditions.extend(needs.cloned());
            for key in keys {
                self.describe(key, &values, &mut step);
            }
            return Some(Permit { step, values, session: principal.session.clone() });
        }
        None
    }

    /// Extends `values` with values for `keys` that make the evaluator allow the request.
    fn assign(
        &self,
        principal: &Principal,
        values: &mut Values,
        keys: &[OpenKey<'_>],
    ) -> Option<Vec<StatementRef>> {
        let Some((key, rest)) = keys.split_first() else {
            return self.evaluate(principal, values, &[]);
        };
        if keys.iter().all(|key| key.freedom != Freedom::Attribute) {
            self.evaluate(principal, values, keys)?;
        }
        if let found @ Some(_) = self.assign(principal, values, rest) {
            return found;
        }
        for value in self.candidates(key).iter().take_while(|_| !self.engine.meter.is_spent()) {
            values.0.push((key.name.to_string(), value.clone()));
            if let found @ Some(_) = self.assign(principal, values, rest) {
                return found;
            }
            values.0.pop();
        }
        None
    }

    /// Returns the statements that allow the call, assuming the best for the `unassigned` keys.
    fn evaluate(
        &self,
        principal: &Principal,
        values: &Values,
        unassigned: &[OpenKey<'_>],
    ) -> Option<Vec<StatementRef>> {
        let meter = &self.engine.meter;
        if !meter.spend(self.cost) {
            return None;
        }

        let mut context = self.attempt.context(&self.engine.context, values);
        if !unassigned.is_empty() {
            let mut undetermined: Vec<_> = unassigned.iter().map(|k| k.name.to_string()).collect();
            if undetermined.iter().any(|name| global_keys::is(name, REQUEST_TAG)) {
                undetermined.extend([TAG_KEYS, "sts:TransitiveTagKeys"].map(String::from));
            }
            let keys = UnknownKeys { undetermined, inherited: Vec::new() };
            context.set_unknown_keys(Arc::new(keys), Assumption::Best);
        }
        if values.0.iter().any(|(name, _)| !matches!(Key::new(name), Key::Context(_))) {
            context = simulated_context(context);
        }

        // RCPs do not govern the resources of other accounts.
        let has_rcps = self.other_owner.is_none() && self.attempt.owner != Owner::Departed;
        let owner = self.engine.account(self.other_owner.unwrap_or(self.owner.id));
        let guardrails = Guardrails {
            principal_organization: None,
            owner_organization: owner.and_then(|owner| owner.organization.as_deref()),
            service_control: self.actor.home.as_ref().map_or(&[], |home| &home.service_control),
            resource_control: if has_rcps { &self.owner.resource_control } else { &[] },
        };
        let request = self.request(principal, &context);
        let inherits_tags = self.trust.is_some() && !self.actor.session.transitive_tags.is_empty();
        let implied = self.attempt.implied(Passed {
            tags: inherits_tags || !values.tags().is_empty(),
            source_identity: values.get("sts:SourceIdentity").is_some(),
        });

        let mut statements = Vec::new();
        for action in [&self.attempt.action].into_iter().chain(&implied) {
            let decision = meter.evaluate(|budget| {
                let request = Request { action: &action.action, budget, ..request };
                guardrails.authorize(&self.policies, &request)
            })?;
            if !decision.is_allowed() {
                return None;
            }
            statements.extend(decision.statements);
        }

        for (action, resource) in self.attempt.probes() {
            if !meter.spend(self.cost) {
                return None;
            }
            let decision = meter.evaluate(|budget| {
                let request = Request { action: &action.action, resource, budget, ..request };
                authorize(&self.policies, &request)
            })?;
            if !decision.is_allowed() {
                return None;
            }
        }
        Some(statements)
    }

    fn request<'r>(&'r self, principal: &'r Principal, context: &'r Context) -> Request<'r> {
        Request {
            resource_account: self.other_owner.is_none().then_some(self.owner.id),
            owner: self.other_owner,
            ..Request::new(principal, &self.attempt.action.action, self.attempt.resource(), context)
        }
    }

    /// Returns the conditions of the statements that can apply to the call.
    fn tests(&self) -> Vec<Test<'_>> {
        let request = self.request(&self.actor.principal, &self.engine.context);
        let implied = self.attempt.implied(Passed::ALL);
        let has_boundary = self.policies.boundary.is_some();
        let applies = |statement: PolicyStatement<'_>| {
            // The probes stand for all requests, so any of the caller's own statements can apply.
            if !statement.is_guardrail && !self.attempt.probes().is_empty() {
                return true;
            }
            let compiled = statement.compiled;
            let covers_resource =
                |budget: Budget<'_>| compiled.covers_resource(&Request { budget, ..request });
            let mut actions = [&self.attempt.action].into_iter().chain(&implied);
            actions.any(|action| statement.covers(action))
                && compiled.match_principal(request.principal, has_boundary).is_some()
                && self.engine.meter.evaluate(covers_resource) == Some(true)
        };

        let policies = self.actor.binding_policies().chain(self.trust).chain(&self.owner.rcps);
        let mut tests = Vec::new();
        for statement in policies.flat_map(|policy| policy.statements()) {
            if !statement.compiled.conditions.is_empty() && applies(statement) {
                for (compiled, entry) in statement.conditions() {
                    tests.push(Test { compiled, entry, is_guardrail: statement.is_guardrail });
                }
            }
        }
        self.engine.meter.spend(tests.len() / 8);
        tests
    }

    /// Returns the other kinds of session that the caller may have, with what each needs.
    fn other_credentials(&self, tests: &[Test<'_>]) -> Vec<(Principal, Condition)> {
        let Identity { principal, session, entity, .. } = self.actor;
        let on_session =
            || tests.iter().filter(|test| matches!(test.compiled.key, Key::Session(_)));
        if on_session().next().is_none()
            || principal.kind.is_accountless()
            || matches!(session.origin, Origin::Mfa | Origin::Service)
        {
            return Vec::new();
        }

        let is_hidden =
            self.engine.options.hide_guardrails && on_session().all(|test| test.is_guardrail);
        let condition = |kind: ConditionKind, what: &str| {
            if is_hidden {
                Condition::hidden()
            } else {
                kind.needs(format!("{what} as {}", entity.arn))
            }
        };
        let new_session = || SessionContext::new(self.engine.options.now);

        let mut options = Vec::new();
        if session.origin == Origin::AccessKey {
            let console = principal.clone().with_session(new_session());
            options.push((console, condition(ConditionKind::Data, "a console session")));
        }
        let current = principal.session.as_deref().map_or_else(new_session, Clone::clone);
        let with_mfa = principal.clone().with_session(current.with_mfa(Duration::ZERO));
        options.push((with_mfa, condition(ConditionKind::Mfa, "MFA")));
        options
    }

    /// Creates the step for a request that the statements in `allowing` allow.
    fn step(&self, allowing: &[StatementRef]) -> Step {
        self.engine.meter.spend(STORAGE_WORK);
        let mut statements = Vec::new();
        for statement in allowing.iter().filter_map(|statement| self.locate(statement)) {
            if !statements.contains(&statement) {
                statements.push(statement);
            }
        }
        Step {
            actor: self.actor.entity.arn.to_string(),
            action: self.attempt.action.action.as_str().to_owned(),
            resource: self.attempt.resource().to_owned(),
            statements,
            ..Step::default()
        }
    }

    /// Returns the location of a statement in an identity or trust policy.
    fn locate(&self, statement: &StatementRef) -> Option<StatementId> {
        let has = |p: &Policy| p.compiled.iter().any(|own| Arc::ptr_eq(own, &statement.policy));
        let id = |owner: &str, name: Option<&str>, policy: &Policy| StatementId {
            owner: owner.to_owned(),
            policy: name.map(str::to_owned),
            index: statement.index,
            sid: statement.sid().map(str::to_owned),
            is_new: policy.is_new,
        };
        if let Some(trust) = self.trust.filter(|trust| has(trust)) {
            return Some(id(self.attempt.resource(), None, trust));
        }
        // The policy of an outsider is only assumed.
        self.actor.home.as_ref()?;
        let grant = self.actor.entity.grants.iter().find(|grant| has(&grant.policy))?;
        if grant.is_inline() {
            Some(id(&grant.owner, Some(&grant.name), &grant.policy))
        } else {
            Some(id(&grant.name, None, &grant.policy))
        }
    }
}
