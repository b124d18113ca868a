//! Flags events that change an organization's members or can weaken its policies, for alarms.

use tidegate_audit::{Event, alarms, truncate_text};
use tidegate_model::{
    Command, DirectoryState, Envelope,
    organization::{AccountMove, OrganizationChange, PolicyTarget},
};

/// Records in the event how the envelope changes an organization, if that raises an alarm.
pub fn flag_organization_change(
    event: &mut Event,
    directory: &DirectoryState,
    envelope: &Envelope,
) {
    let Some(command) = &envelope.command else { return };
    let manager_of = |id: &str| Some(directory.organization(id)?.management_account().as_u64());
    let (verb, member, preposition, manager) = match command {
        Command::PlaceAccount(c) => ("placed", c.account, "in", manager_of(&c.organization_id)),
        Command::RemoveMember(c) => ("removed", c.account, "from", manager_of(&c.organization_id)),
        Command::ChangeOrganization(c) => match &c.change {
            Some(OrganizationChange::RemoveAccount(member)) => {
                ("removed", *member, "from", Some(c.account))
            }
            Some(OrganizationChange::CloseAccount(member)) => {
                ("closed", *member, "in", Some(c.account))
            }
            change => {
                if let Some(description) = change.as_ref().and_then(guardrail_change) {
                    event.set_fact(alarms::GUARDRAIL, truncate_text(&description));
                }
                return;
            }
        },
        _ => return,
    };
    // The handler has seen the organization. If it has been deleted since, the command fails.
    let Some(manager) = manager else { return };
    let description = format!(
        "{verb} account {member:012} {preposition} the organization that account {manager:012} \
         manages"
    );
    event.set_fact(alarms::MEMBERSHIP, description);
    event.set_fact(alarms::MEMBER_ACCOUNT, format!("{member:012}"));
    event.set_fact(alarms::MANAGEMENT_ACCOUNT, format!("{manager:012}"));
}

/// Describes a change that can lift a restriction. It depends only on the command, so that a
/// concurrent change cannot suppress the alarm.
fn guardrail_change(change: &OrganizationChange) -> Option<String> {
    Some(match change {
        OrganizationChange::UpdatePolicy(update) if update.document.is_some() => {
            format!("replaced the document of the organization's policy {}", update.id)
        }
        // Attaching an SCP can widen what its level allows.
        OrganizationChange::AttachPolicy(PolicyTarget { policy, target }) => {
            format!("attached the organization's policy {policy} to {target}")
        }
        OrganizationChange::DetachPolicy(PolicyTarget { policy, target }) => {
            format!("detached the organization's policy {policy} from {target}")
        }
        OrganizationChange::DisablePolicyType(root) => {
            format!("disabled the policy type {}", root.policy_type().aws_name())
        }
        OrganizationChange::MoveAccount(AccountMove { account, source, destination }) => {
            format!("moved account {account:012} from {source} to {destination}")
        }
        OrganizationChange::RegisterAdministrator(delegation) => format!(
            "made account {:012} a delegated administrator for {}",
            delegation.account, delegation.service_principal
        ),
        _ => return None,
    })
}
