//! Decides whether a caller can make one call, and with which values.
//!
//! The evaluator first decides the plain request. If it denies that, the keys that the caller can
//! influence are assigned one at a time, from values that cover every outcome of the conditions on
//! them. A branch ends as soon as the evaluator denies it for any values of the remaining keys.

use core::time::Duration;
use std::{borrow::Cow, rc::Rc, sync::Arc};

use tidegate_base::AccountId;
use tidegate_policy::{
    Assumption, Context, Guardrails, PolicySet, Principal, Request, SessionContext, StatementRef,
    UnknownKeys, authorize,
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

pub(super) use attempt::{Attempt, Owner, REQUEST_TAG, Target, Values, tag_key};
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
        let trust = entity.and_then(|role| role.trust.as_ref()).filter(|_| attempt.is_assume());
        let is_foreign = entity.is_some_and(|entity| entity.account != actor.entity.account);
        if trust.is_none() && (is_foreign || actor.actions.contains(&attempt.action) == Some(false))
            || actor.problem().is_some()
            || self.meter.is_spent()
        {
            return None;
        }
        let mut policies = Cow::Borrowed(&actor.policies);
        if let Some(trust) = trust {
            policies.to_mut().resource.clone_from(&trust.compiled);
        }
        let owner = self.account(entity.unwrap_or(&actor.entity).account)?;
        let bytes: usize = actor.binding_policies().chain(trust).map(|p| p.text().len()).sum();
        let cost = 1 + bytes / 32_768;
        let other_owner = AccountId::in_arn(attempt.resource())
            .or_else(|| (attempt.owner == Owner::Other).then(|| self.unknown_account())?)
            .filter(|id| *id != owner.id);
        Solver { engine: self, actor, attempt, owner, other_owner, trust, policies, cost }.solve()
    }
}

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
        let (principal, mut values) = (&self.actor.principal, self.attempt.values.clone());
        if let Some(statements) = self.evaluate(principal, &values, &[]) {
            return Some(Permit { step: self.step(&statements), values, session: None });
        }
        if self.engine.meter.is_spent() {
            return None;
        }
        let tests = self.tests();
        let all = self.open_keys(&tests);
        if all.len() > OPEN_KEYS_MAX {
            self.engine.meter.record(Limit::Work);
            return None;
        }
        let needed = all.iter().take_while(|key| !key.freedom.is_chosen()).count();
        let mut others = self.other_credentials(&tests);
        for withheld in self.engine.withheld.borrow().iter().filter(|c| c.context.is_none()) {
            others.retain(|(_, needs)| needs.kind != withheld.kind);
        }
        for keys in [all.get(needed..), (needed > 0).then_some(&*all)].into_iter().flatten() {
            let own = (!keys.is_empty()).then_some((principal, None));
            let others = others.iter().map(|(principal, needs)| (principal, Some(needs)));
            for (principal, needs) in own.into_iter().chain(others) {
                let Some(statements) = self.assign(principal, &mut values, keys) else { continue };
                let mut step = self.step(&statements);
                step.conditions.extend(needs.cloned());
                for key in keys {
                    self.describe(key, &values, &mut step);
                }
                return Some(Permit { step, values, session: principal.session.clone() });
            }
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
        self.engine.meter.spend(self.cost).then_some(())?;
        let mut context = self.attempt.context(&self.engine.context, values);
        if !unassigned.is_empty() {
            let mut undetermined: Vec<_> = unassigned.iter().map(|k| k.name.to_string()).collect();
            if undetermined.iter().any(|name| tag_key(name, REQUEST_TAG).is_some()) {
                undetermined.extend(["aws:TagKeys", "sts:TransitiveTagKeys"].map(String::from));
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
        let has_tags = !values.tags().is_empty()
            || self.trust.is_some() && !self.actor.session.transitive_tags.is_empty();
        let implied = self.attempt.implied(has_tags, values.get("sts:SourceIdentity").is_some());
        let mut statements = Vec::new();
        for action in [&self.attempt.action].into_iter().chain(&implied) {
            let decision = self.engine.meter.evaluate(|budget| {
                let request = Request { action: &action.action, budget, ..request };
                guardrails.authorize(&self.policies, &request)
            })?;
            statements.extend(decision.is_allowed().then_some(decision.statements)?);
        }
        let mut probes = self.attempt.probes().iter();
        let is_allowed = probes.all(|(action, resource)| {
            let request = Request { action: &action.action, resource, ..request };
            self.engine.meter.spend(self.cost)
                && self
                    .engine
                    .meter
                    .evaluate(|budget| authorize(&self.policies, &Request { budget, ..request }))
                    .is_some_and(|decision| decision.is_allowed())
        });
        is_allowed.then_some(statements)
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
        let implied = self.attempt.implied(true, true);
        let applies = |statement: &PolicyStatement<'_>| {
            let (compiled, has_boundary) = (statement.compiled, self.policies.boundary.is_some());
            let mut actions = [&self.attempt.action].into_iter().chain(&implied);
            !statement.is_guardrail && !self.attempt.probes().is_empty()
                || actions.any(|action| statement.covers(action))
                    && compiled.match_principal(request.principal, has_boundary).is_some()
                    && self
                        .engine
                        .meter
                        .evaluate(|budget| compiled.covers_resource(&Request { budget, ..request }))
                        == Some(true)
        };
        let policies = self.actor.binding_policies().chain(self.trust).chain(&self.owner.rcps);
        let statements = policies.flat_map(|policy| policy.statements());
        let mut tests = Vec::new();
        for statement in statements.filter(|s| !s.compiled.conditions.is_empty() && applies(s)) {
            let (conditions, is_guardrail) = (statement.conditions(), statement.is_guardrail);
            tests.extend(conditions.map(|(compiled, entry)| Test {
                compiled,
                entry,
                is_guardrail,
            }));
        }
        self.engine.meter.spend(tests.len() / 8);
        tests
    }

    /// Returns the other kinds of session that the caller may have, with what each needs.
    fn other_credentials(&self, tests: &[Test<'_>]) -> Vec<(Principal, Condition)> {
        let Identity { principal, session, entity, .. } = self.actor;
        let mut tests = tests.iter().filter(|t| matches!(t.compiled.key, Key::Session(_)));
        if tests.clone().next().is_none()
            || principal.kind.is_accountless()
            || matches!(session.origin, Origin::Mfa | Origin::Service)
        {
            return Vec::new();
        }
        let is_hidden = self.engine.options.hide_guardrails && tests.all(|test| test.is_guardrail);
        let option = |keys, kind: ConditionKind, what: &str| {
            let needs = kind.needs(format!("{what} as {}", entity.arn));
            (
                principal.clone().with_session(keys),
                if is_hidden { Condition::hidden() } else { needs },
            )
        };
        let new = || SessionContext::new(self.engine.options.now);
        let console = (session.origin == Origin::AccessKey)
            .then(|| option(new(), ConditionKind::Data, "a console session"));
        let keys = principal.session.as_deref().map_or_else(new, Clone::clone);
        let mfa = option(keys.with_mfa(Duration::ZERO), ConditionKind::Mfa, "MFA");
        console.into_iter().chain([mfa]).collect()
    }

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
        let mut grants = self.actor.entity.grants.iter().filter(|_| self.actor.home.is_some());
        let grant = grants.find(|grant| has(&grant.policy))?;
        let owner = if grant.is_inline() { &grant.holder } else { &grant.name };
        Some(id(owner, grant.is_inline().then_some(&grant.name), &grant.policy))
    }
}
