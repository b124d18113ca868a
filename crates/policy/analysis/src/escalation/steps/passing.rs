//! Decides which roles one caller can pass to a service.
//!
//! A caller may be able to pass thousands of roles, but its policies tell few of them apart. The
//! request is evaluated once for all roles that the same statements cover.

use core::cell::RefCell;
use std::collections::BTreeMap;

use tidegate_policy::{Context, Request, internals::Template};

use crate::{
    escalation::{
        Step,
        engine::Engine,
        permit::Attempt,
        world::{Entity, Identity, PolicyStatement, StepAction},
    },
    used_keys::variables,
};

const PASS_ROLE: &str = "iam:PassRole";

/// Requests that have the same result.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Class {
    service: String,
    /// Whether each statement covers the role.
    is_covered: Vec<bool>,
}

/// The `iam:PassRole` requests of one caller, during one phase of a search.
pub(super) struct Passing<'a> {
    engine: &'a Engine<'a>,
    pub(super) actor: &'a Identity,
    /// The statements for the action. `None` if they read more of a role than its ARN.
    statements: Option<Vec<PolicyStatement<'a>>>,
    results: RefCell<BTreeMap<Class, Option<Step>>>,
}

impl<'a> Passing<'a> {
    pub(super) fn new(engine: &'a Engine<'a>, actor: &'a Identity) -> Self {
        let action = StepAction::new(PASS_ROLE);
        let rcps = actor.home.iter().flat_map(|home| &home.rcps);
        let statements: Vec<_> = actor
            .binding_policies()
            .chain(rcps)
            .flat_map(|policy| policy.statements())
            .filter(|statement| statement.covers(&action))
            .collect();
        // A role with aliases has several ARNs.
        let is_uniform =
            engine.aliases.borrow().is_empty() && statements.iter().copied().all(reads_only_arn);
        let statements = is_uniform.then_some(statements);
        Self { engine, actor, statements, results: RefCell::default() }
    }

    /// Finds an allowed request to pass `role` to `service`.
    pub(super) fn permit(&self, role: &Entity, service: &str) -> Option<Step> {
        let evaluate = || self.engine.pass_role(self.actor, role, service);
        let Some(statements) = &self.statements else { return evaluate() };
        if role.account != self.actor.entity.account {
            return None;
        }

        let action = StepAction::new(PASS_ROLE);
        let is_covered = self.engine.meter.evaluate(|budget| {
            let request = Request { budget, ..action.on(&role.arn) };
            statements.iter().map(|s| s.compiled.covers_resource(&request)).collect()
        })?;
        if !self.engine.meter.spend(1) {
            return None;
        }

        let class = Class { service: service.to_owned(), is_covered };
        let step = self.results.borrow_mut().entry(class).or_insert_with(evaluate).clone()?;
        Some(Step { resource: role.arn.to_string(), ..step })
    }
}

/// Returns `true` if a statement has no policy variable, and tests no tag.
fn reads_only_arn(statement: PolicyStatement<'_>) -> bool {
    statement.resources().iter().all(|template| matches!(template, Template::Plain(_)))
        && statement.conditions().all(|(condition, entry)| {
            !Context::is_tag_key(&entry.key.to_ascii_lowercase())
                && variables(condition.templates()).next().is_none()
        })
}

impl Engine<'_> {
    /// Finds an allowed request in which `actor` passes `role` to `service`.
    pub(super) fn pass_role(&self, actor: &Identity, role: &Entity, service: &str) -> Option<Step> {
        let attempt = Attempt::on(PASS_ROLE, role).with("iam:PassedToService", Some(service));
        Some(self.permit(actor, &attempt)?.step)
    }
}
