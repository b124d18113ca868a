//! Flags events that change an organization's members or can weaken its policies, for alarms.

use tidegate_audit::{Event, alarms, truncate_text};
use tidegate_model::{
    Command, DirectoryState, Envelope,
    command::{Effect, OrganizationRef},
};

/// Records in the event how the envelope changes an organization, if that raises an alarm.
pub fn flag_organization_change(
    event: &mut Event,
    directory: &DirectoryState,
    envelope: &Envelope,
) {
    for effect in envelope.command.iter().flat_map(Command::effects) {
        flag_effect(event, directory, effect);
    }
}

fn flag_effect(event: &mut Event, directory: &DirectoryState, effect: Effect<'_>) {
    let (verb, member, preposition, organization) = match effect {
        Effect::AddsMember(member, organization) => ("placed", member, "in", organization),
        Effect::RemovesMember(member, organization) => ("removed", member, "from", organization),
        Effect::ClosesMember(member, organization) => ("closed", member, "in", organization),
        Effect::ChangesGuardrail(description) => {
            event.set_fact(alarms::GUARDRAIL, truncate_text(&description));
            return;
        }
        _ => return,
    };
    let manager = match organization {
        OrganizationRef::Id(id) => {
            directory.organization(id).map(|found| found.management_account().as_u64())
        }
        OrganizationRef::ManagedBy(manager) => Some(manager),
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
