//! Reports the workloads, such as functions and instances, that run as another role.
//!
//! Anyone who can change a workload's code gets the access of its role, so a new link matters as
//! much as a new policy.

use std::collections::BTreeSet;

use tidegate_base::AccountId;

use super::{
    Context, Placeholders,
    administrators::Escalations,
    finding::Kind,
    raw_finding::RawFinding,
    statements::{self, Diff, Edit, PolicyStatement},
    versions::Versions,
};
use crate::{
    escalation::service_steps,
    snapshot::{Account, Member, Snapshot, Workload},
};

/// Returns a finding for each role that a workload gains, and for each workload that only loses
/// roles. A deleted workload has none.
pub(super) fn examine(
    snapshots: Versions<&Snapshot>,
    escalations: &Escalations,
    context: &Context<'_>,
) -> Vec<RawFinding> {
    let no_roles = BTreeSet::new();
    let mut findings = Vec::new();
    for accounts in snapshots.accounts() {
        for (arn, workload) in &accounts.after.workloads {
            let old_roles = accounts.before.workloads.get(arn).map_or(&no_roles, |old| &old.roles);
            let link = Link { snapshots, workload: arn, old_roles };
            for role in workload.roles.difference(old_roles) {
                findings.push(link.gain(role, escalations, context));
            }
            if workload.roles.is_subset(old_roles) && workload.roles != *old_roles {
                let removed = join(old_roles.difference(&workload.roles));
                let finding = RawFinding::new(Kind::Lost, arn, Vec::new());
                findings.push(finding.with_detail(format!("it no longer runs as {removed}")));
            }
        }
    }
    findings
}

/// Raises the kind of the findings in which a resource policy lets a caller change the code of a
/// privileged workload. The escalation search reads only trust policies, so it misses them.
pub(super) fn promote_code_changes(
    findings: &mut [RawFinding],
    snapshot: &Snapshot,
    escalations: &Escalations,
) {
    for finding in findings.iter_mut().filter(|finding| finding.kind == Kind::Access) {
        let (Some(caller), Some(arn)) = (&finding.principal, &finding.resource) else { continue };
        let account = AccountId::in_arn(arn).and_then(|id| snapshot.accounts.get(&id));
        let Some(workload) = account.and_then(|account| account.workloads.get(arn)) else {
            continue;
        };
        // A service runs no code of its own choice.
        let is_service = caller.ends_with(".amazonaws.com");
        if is_service || !finding.statements.iter().any(|grant| changes_code(grant, workload)) {
            continue;
        }
        if let Some(role) = workload.roles.iter().find(|role| escalations.is_privileged(role)) {
            finding.kind = Kind::Administrator;
            finding.details.push(format!("it can run its own code as {role}"));
        }
    }
}

/// Returns `true` if a statement allows the action with which an escalation step enters `workload`.
pub(super) fn changes_code(statement: &PolicyStatement, workload: &Workload) -> bool {
    let steps = service_steps().iter();
    let entering = steps.filter(|step| !step.pass_role && step.service == workload.service);
    let mut actions = entering.filter_map(|step| step.actions.first());
    statement.is_grant() && actions.any(|action| statement.rule.covers(&action.to_lowercase()))
}

/// A workload whose roles change.
struct Link<'a> {
    snapshots: Versions<&'a Snapshot>,
    workload: &'a str,
    /// The ARNs of its roles before the change. A new workload has none.
    old_roles: &'a BTreeSet<String>,
}

impl Link<'_> {
    /// Creates the finding that the workload now runs as `role`.
    fn gain(&self, role: &str, escalations: &Escalations, context: &Context<'_>) -> RawFinding {
        let mut finding = RawFinding::new(Kind::Access, self.workload, Vec::new());
        finding.details.push(if self.old_roles.is_empty() {
            format!("it runs as {role}")
        } else {
            format!("it runs as {role} instead of {}", join(self.old_roles))
        });

        let Some(member) = find_role(self.snapshots.after, role) else {
            return for_unseen_role(finding, role);
        };
        let permissions = statements::of_member(Some(&member));
        finding.add_to_scope(&permissions);
        // The statements of a new role are listed in the finding for that role.
        if find_role(self.snapshots.before, role).is_some() {
            finding.statements = self.added_grants(permissions);
        }
        // The link causes the finding, even if the role's policies change too.
        let origins = context.change.origins.iter();
        let own_origins = origins.filter(|origin| origin.subject == self.workload);
        finding.addresses = own_origins.map(|origin| origin.address.clone()).collect();

        if !self.old_roles.is_disjoint(&escalations.existing_administrators) {
            return finding;
        }
        escalations.classify(&mut finding, role);
        if finding.kind == Kind::Access && context.change.partial.contains(role) {
            return for_unseen_role(finding, role);
        }
        finding
    }

    /// Returns the grants in `permissions` that none of the old roles had.
    fn added_grants(&self, permissions: Vec<PolicyStatement>) -> Vec<PolicyStatement> {
        let mut before = Vec::new();
        for role in self.old_roles {
            before.extend(statements::of_member(find_role(self.snapshots.before, role).as_ref()));
        }
        let diff = Diff::new(Versions { before, after: permissions });
        let added = diff.edited().filter(|edited| edited.edit == Edit::Added && edited.is_grant());
        added.cloned().collect()
    }
}

/// Completes the finding for a role whose policies the input lacks.
fn for_unseen_role(mut finding: RawFinding, role: &str) -> RawFinding {
    // AWS defines the policies of a service-linked role.
    if role.contains(":role/aws-service-role/") {
        return finding;
    }
    finding.kind = Kind::Unknown;
    finding.is_unbounded = !Placeholders::is_known(role);
    finding.with_detail(if Placeholders::is_known(role) {
        "the input lacks that role's policies; pass an export with --account"
    } else {
        "that role is known only after apply"
    })
}

fn find_role(snapshot: &Snapshot, arn: &str) -> Option<Member> {
    let account: &Account = snapshot.accounts.get(&AccountId::in_arn(arn)?)?;
    account.member(arn)
}

fn join<'a>(roles: impl IntoIterator<Item = &'a String>) -> String {
    roles.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}
