//! Passing a role to a service in a way that the table of service steps does not list.
//!
//! Any write access to a service may be enough to make it use a role. These hops keep the search
//! from proving "no path" in that case. A path that needs one is reported as unknown.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::LazyLock,
};

use tidegate_policy::{
    PolicyDocument, PolicyKind, aws_managed,
    catalog::{self, AccessLevel, CatalogAction},
    global_keys,
};

use super::{Scope, passing::Passing};
use crate::escalation::{
    Call, ConditionKind, Step,
    engine::Engine,
    permit::example,
    services::{is_read, passing_actions},
    world::{Entity, Identity, Kind, PolicyStatement},
};

const EC2: &str = "ec2.amazonaws.com";
/// The work of matching a pattern against the actions of every service.
const CATALOG_WORK: usize = 64;

/// The lowercase patterns in `ReadOnlyAccess`, which has some reads that the catalog lacks.
static READ_ONLY: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let document = aws_managed::find("arn:aws:iam::aws:policy/ReadOnlyAccess")
        .and_then(|policy| PolicyDocument::parse(&policy.document, PolicyKind::Identity).ok());
    let statements = document.iter().flat_map(PolicyDocument::statements);
    let actions = statements.flat_map(|statement| statement.actions.listed());
    actions.map(|action| action.to_ascii_lowercase()).collect()
});

/// The writes that one caller was found to be allowed, or not.
type Writes = BTreeMap<WriteQuery, Option<Step>>;

/// The input of [`Engine::any_write`], apart from the caller.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WriteQuery {
    /// A pattern for the actions.
    within: String,
    /// Whether the role is for [`EC2`], to which more actions are modeled.
    is_for_ec2: bool,
}

impl Engine<'_> {
    /// Returns a step to each role that a caller can pass to a service to which it can write.
    pub(super) fn unlisted_steps(
        &self,
        passing: &Passing<'_>,
        scope: Scope<'_>,
        is_reached: impl Fn(&Rc<Entity>) -> bool,
    ) -> Vec<(Rc<Entity>, Step)> {
        let mut writes = Writes::new();
        let mut steps = Vec::new();
        for role in self.targets(passing.actor, &["iam:PassRole"], Kind::Role, scope) {
            if role.is_service_linked() || is_reached(&role) {
                continue;
            }
            if self.meter.is_spent() {
                break;
            }
            let step = self
                .trusted_services(passing.actor, &role)
                .iter()
                .take_while(|_| self.meter.spend(1))
                .find_map(|service| self.unlisted_step(passing, &role, service, &mut writes));
            if let Some(step) = step {
                steps.push((role, step));
            }
        }
        steps
    }

    /// Returns `false` if `statement` covers no write to a service that some role names.
    pub(crate) fn may_cover_service_write(&self, statement: PolicyStatement<'_>) -> bool {
        !self.accounts.passing_prefixes.is_empty()
            && write_patterns(statement).any(|(prefix, _)| {
                prefix.contains(['*', '?']) || self.may_pass_role_through(prefix)
            })
    }

    /// Returns `true` if the actions with a service prefix may hand some role to a service.
    pub(crate) fn may_pass_role_through(&self, prefix: &str) -> bool {
        let prefixes = &self.accounts.passing_prefixes;
        prefixes.contains(prefix) || prefixes.contains("*")
    }

    /// Returns the service principals that may be able to assume `role`.
    fn trusted_services(&self, actor: &Identity, role: &Entity) -> Vec<String> {
        let Some(trust) = &role.trust else { return Vec::new() };
        self.meter.spend_steps(trust.text().len());
        let mut services: Vec<_> = trust.services().map(str::to_owned).collect();
        if !trust.may_trust_any_service() {
            return services;
        }

        // Any service may do, so try those that conditions name, and then all.
        let policies = actor.entity.policies().chain([trust]);
        let policies = policies.take_while(|policy| self.meter.spend_steps(policy.text().len()));
        let statements = policies.flat_map(|policy| policy.statements());
        for (_, entry) in statements.flat_map(PolicyStatement::conditions) {
            if entry.key.eq_ignore_ascii_case("iam:PassedToService")
                || global_keys::lookup(&entry.key).is_some_and(|key| key.names_service)
            {
                services.extend(entry.values.iter().map(|value| example(value)));
            }
        }
        if self.service_assumes("any.amazonaws.com", role, None).is_some() {
            let all = catalog::services().iter();
            services.extend(all.map(|service| format!("{}.amazonaws.com", service.prefix)));
        }
        services
    }

    fn unlisted_step(
        &self,
        passing: &Passing<'_>,
        role: &Entity,
        service: &str,
        writes: &mut Writes,
    ) -> Option<Step> {
        let actor = passing.actor;
        let (write, pass) = passing_actions(service).into_iter().find_map(|within| {
            let write = writes
                .entry(WriteQuery { within, is_for_ec2: service == EC2 })
                .or_insert_with_key(|query| self.any_write(actor, &query.within, service))
                .as_ref()?;
            // `iam:PassedToService` may name the service that is called, not the trusted one.
            let called = format!("{}.amazonaws.com", split(&write.action).0);
            let mut pass = passing.permit(role, service);
            if pass.is_none() && called != service {
                pass = passing.permit(role, &called);
            }
            Some((write.clone(), pass?))
        })?;

        let assume = self.service_assumes(service, role, None)?;
        let mut step = Step::merging(actor, role, [&pass, &write, &assume].into_iter());
        step.conditions.push(ConditionKind::Data.needs(format!("{service} to use the role")));
        let actions = vec![pass.action, write.action.clone()];
        let call = Call::Service { service: service.to_owned(), actions, resource: None };
        Some(Step { action: write.action, call, ..step })
    }

    /// Finds an allowed request for a write action that matches the lowercase pattern `within`.
    fn any_write(&self, actor: &Identity, within: &str, service: &str) -> Option<Step> {
        let policies = actor.entity.grants.iter().map(|grant| &grant.policy);
        let policies = policies.take_while(|policy| self.meter.spend_steps(policy.text().len()));
        let allows = policies.flat_map(|policy| policy.statements()).filter(|s| s.is_allow());
        let patterns: BTreeSet<_> = allows
            .flat_map(write_patterns)
            .filter_map(|(prefix, name)| match split(within).0 {
                "*" => Some((prefix, name)),
                only => self.meter.matches(prefix, only).then_some((only, name)),
            })
            .collect();

        let mut seen = BTreeSet::new();
        let mut actions = patterns
            .into_iter()
            .take_while(|(prefix, _)| {
                self.meter.spend(if prefix.contains(['*', '?']) { CATALOG_WORK } else { 2 })
            })
            .flat_map(|(prefix, name)| write_actions(prefix, name))
            .filter(|action| self.meter.matches(within, &action.to_ascii_lowercase()))
            .filter(|action| !is_modeled(action, service) && seen.insert(action.clone()));
        actions.find_map(|action| {
            self.meter.spend(1);
            if self.allowed_patterns(actor, &action).is_empty() {
                None
            } else if catalog::action(&action).is_some() {
                self.permit_somewhere(actor, &action)
            } else {
                self.permit_any(actor, &action, "*")
            }
        })
    }
}

/// Splits an action or a pattern into its prefix and name.
pub(crate) fn split(pattern: &str) -> (&str, &str) {
    pattern.split_once(':').unwrap_or(("*", "*"))
}

/// Iterates over split patterns that include all writes which `statement` covers.
fn write_patterns(statement: PolicyStatement<'_>) -> impl Iterator<Item = (&str, &str)> {
    let actions = &statement.compiled.actions;
    let listed = actions.patterns.iter().filter(|_| !actions.negated).map(|pattern| &**pattern);
    listed.chain(actions.negated.then_some("*")).map(split).filter(|(_, name)| !is_read(name))
}

/// Returns the write actions that match a pattern, starting with those likeliest to take a role.
pub(crate) fn write_actions(prefix: &str, name: &str) -> Vec<String> {
    let pattern = format!("{prefix}:{name}");
    if READ_ONLY.contains(&pattern) {
        return Vec::new();
    }
    let mut known = catalog::expand(&pattern);
    if known.is_empty() && (catalog::service(prefix).is_none() || !name.contains('*')) {
        // The action or its service may be newer than the catalog.
        return vec![example(&pattern)];
    }
    known.retain(|action| {
        matches!(action.access_level, AccessLevel::Write | AccessLevel::PermissionsManagement)
            && !is_read(action.name)
    });
    known.sort_by_key(|CatalogAction { name, dependent_actions, .. }| {
        (!dependent_actions.contains(&"iam:PassRole"), !name.starts_with("Create"))
    });
    known.iter().map(ToString::to_string).collect()
}

/// Returns `true` if other steps describe all that the action can do with a role.
pub(crate) fn is_modeled(action: &str, service: &str) -> bool {
    matches!(split(action).0, "iam" | "sts" | "tidegate")
        || (action, service) == ("ec2:RunInstances", EC2)
}
