//! Service steps that enter a workload whose roles are known.
//!
//! Without such knowledge, a step guesses that some resource which the caller can modify has the
//! role. A known link to the role confirms that guess. Known links to other roles refute it, unless
//! the attacker can give the workload the role.

use super::{
    most_certain,
    resources::{Guardrails, Requests, type_pattern},
};
use crate::escalation::{
    ConditionKind, ServiceStep, Step,
    engine::Engine,
    permit::example,
    world::{Entity, Identity, unqualified},
};

/// The calls with which a member of a team gives a workload another role.
pub(super) struct RoleChange {
    /// The member's position in the team.
    pub(super) caller: usize,
    pub(super) steps: [Step; 2],
}

impl Engine<'_> {
    /// Iterates over the ARNs of the workloads that have `role`, and that `row` may be able to
    /// enter.
    pub(super) fn linked_workloads<'s>(
        &'s self,
        row: &'s ServiceStep,
        role: &Entity,
    ) -> impl Iterator<Item = &'s str> + use<'s> {
        let links = match self.account(role.account) {
            Some(home) if !row.pass_role => home.workloads.of_role(role),
            _ => &[],
        };
        let of_service = links.iter().filter(|link| row.trusts.contains(&link.service));
        of_service.map(|link| link.workload.as_str())
    }

    /// Finds requests for the row's actions on a workload that is known to have `role`.
    pub(super) fn linked_requests(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        role: &Entity,
    ) -> Option<Requests> {
        let workloads = self.linked_workloads(row, role);
        let options = workloads.filter_map(|arn| self.enter_workload(team, row, role, arn));
        most_certain(options, Requests::is_certain)
    }

    fn enter_workload(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        role: &Entity,
        workload: &str,
    ) -> Option<Requests> {
        let home = self.account(role.account)?;
        let mut types = row.resource_types.iter();
        let kind = types.find(|kind| self.meter.matches(&type_pattern(kind, home), workload))?;

        // A policy may allow the calls only through a version or an alias.
        let mut qualified = self.team_resources(team, row, kind, Guardrails::Included);
        qualified.retain(|pattern| pattern != workload && unqualified(pattern) == workload);
        let qualified = qualified.iter().map(|pattern| example(pattern));
        let arns = [workload.to_owned()].into_iter().chain(qualified);
        let options = arns.filter_map(|arn| self.requests_on(team, row, kind, &arn));
        let mut found = most_certain(options, Requests::is_certain)?;

        let is_source = row.source_types.iter().any(|name| name == kind.name);
        found.steps.push(self.service_assumes(
            &row.service,
            role,
            is_source.then_some(workload),
        )?);
        Some(Requests { resource: Some(workload.to_owned()), is_linked: true, ..found })
    }

    /// Finds a member of the team that can give `role` to some workload of the row's service. IAM
    /// requires the same caller to pass the role.
    pub(super) fn role_change(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        role: &Entity,
    ) -> Option<RoleChange> {
        for (caller, member) in team.iter().enumerate() {
            if member.may("iam:PassRole")
                && let Some(pass) = self.pass_role(member, role, row.passed_to())
                && let Some(mut change) =
                    row.set_role.iter().find_map(|action| self.permit_somewhere(member, action))
            {
                let text = format!("{} by {} to set the role", change.action, change.actor);
                change.conditions.push(ConditionKind::Service.needs(text));
                return Some(RoleChange { caller, steps: [pass, change] });
            }
        }
        None
    }
}
