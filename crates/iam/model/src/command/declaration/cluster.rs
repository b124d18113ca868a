//! Declarations of the commands that change the directory, or a Raft group as a whole.

use super::{Declaration, since};
use crate::command::{
    AccountMove, ChangeRegistration, ChangeSet,
    Effect::{self, ChangesGuardrail},
    MembershipChange, MigrationStep, OrganizationChange,
    OrganizationRef::{Id, ManagedBy},
    PolicyTarget, RegistrationChange,
};

declare! {
    InitAccount(_) => since(1, [Effect::WholeAccount]),
    // Each command of a batch is checked against its own declaration when it is applied.
    Batch(_) => since(1, []),
    ChangeSet(c) => change_set(c),
    Migrate(c) => migration_step(c.step.as_ref()?),
    RaiseVersion(_) => since(1, []),
    ResetTime(_) => since(1, []),

    CreateCluster(_) => since(1, []),
    RegisterNode(_) => since(1, []),
    AnnounceNode(_) => since(1, []),
    RemoveNode(_) => since(1, []),
    ChangeVoters(c) => since(if c.home_region.is_empty() { 1 } else { 2 }, []),
    VotersChanged(_) => since(1, []),
    ClaimLogs(_) => since(1, []),
    RecordRoster(_) => since(1, []),
    ChangeFeatures(_) => since(1, []),
    AddSigningKey(_) => since(1, []),
    SetIssuing(c) => since(if c.lift_quarantines { 3 } else { 1 }, []),
    SetClock(_) => since(1, []),
    RecoverGroups(_) => since(1, []),
    RecordBackup(_) => since(1, []),
    ResumeSinks(_) => since(1, []),
    SetControlMinimum(_) => since(1, []),
    ChangeMembership(c) => membership_change(c.change.as_ref()?),

    ReserveAccount(c) => since(if c.home_region.is_empty() { 1 } else { 2 }, []),
    ActivateAccount(_) => since(1, []),
    CloseAccount(_) => since(1, []),
    ForgetAccount(_) => since(1, []),
    ReopenAccount(_) => since(3, []),
    ExpireAccount(_) => since(3, []),
    SetAccountLimit(_) => since(1, []),
    ReserveAlias(_) => since(1, []),
    ReleaseAlias(_) => since(1, []),
    ReserveAccessKey(_) => since(1, []),
    ChangeRegistration(c) => registration_change(c),
    ChangeOrganization(c) => organization_change(c.account, c.change.as_ref()?),
    PlaceAccount(c) => since(1, [Effect::AddsMember(c.account, Id(&c.organization_id))]),
    RemoveMember(c) => since(1, [Effect::RemovesMember(c.account, Id(&c.organization_id))]),
}

fn migration_step(step: &MigrationStep) -> Declaration<'_> {
    match step {
        MigrationStep::Fence(_) => since(1, []),
        MigrationStep::Adopt(_) => since(1, [Effect::WholeAccount]),
        MigrationStep::Release(_) => since(1, [Effect::WholeAccount]),
    }
}

fn membership_change(change: &MembershipChange) -> Declaration<'_> {
    match change {
        MembershipChange::Drain(_) => since(1, []),
        MembershipChange::SetSpare(_) => since(2, []),
        MembershipChange::BeginSwap(_) => since(2, []),
        MembershipChange::EndSwap(_) => since(2, []),
        MembershipChange::Retire(_) => since(1, []),
        MembershipChange::Evict(_) => since(1, []),
        MembershipChange::Readmit(_) => since(1, []),
        MembershipChange::AddGroup(_) => since(1, []),
        MembershipChange::Move(_) => since(1, []),
        MembershipChange::Moved(_) => since(1, []),
        MembershipChange::Released(_) => since(1, []),
        MembershipChange::Resume(_) => since(1, []),
        MembershipChange::Start(_) => since(2, []),
    }
}

fn registration_change(c: &ChangeRegistration) -> Option<Declaration<'_>> {
    use RegistrationChange as Change;
    let exposes = |policy| Effect::ExposesResource { owner: c.owner, arn: &c.arn, policy };
    let change = match c.change.as_ref()? {
        Change::Claim(_) => since(1, []),
        Change::Confirm(_) => since(1, []),
        Change::Activate(_) => since(1, []),
        Change::Release(_) => since(1, []),
        Change::MarkDeleted(_) => since(1, []),
        Change::Renew(_) => since(1, []),
        Change::ExtendReservation(_) => since(3, []),
        Change::SuspendUploads(_) => since(3, []),
        Change::Cors(_) => since(1, []),
        Change::Policy(policy) => since(1, [exposes(Some(policy))]),
        Change::PublicAccessBlock(block) if block.restrict_public_buckets => since(1, []),
        // Without `RestrictPublicBuckets`, a public policy takes effect.
        Change::PublicAccessBlock(_) => since(1, [exposes(None)]),
        Change::RemovePublicAccessBlock(_) => since(1, [exposes(None)]),
    };
    Some(change.and((!c.expected_policy.is_empty()).then(|| since(3, []))))
}

fn organization_change(manager: u64, change: &OrganizationChange) -> Declaration<'_> {
    use OrganizationChange as Change;
    match change {
        Change::Create(_) => since(1, []),
        Change::Delete(_) => since(1, []),
        Change::CreateUnit(_) => since(1, []),
        Change::UpdateUnit(_) => since(1, []),
        Change::DeleteUnit(_) => since(1, []),
        Change::CreatePolicy(_) => since(1, []),
        Change::DeletePolicy(_) => since(1, []),
        Change::EnablePolicyType(_) => since(1, []),
        Change::EnableServiceAccess(_) => since(1, []),
        Change::DisableServiceAccess(_) => since(1, []),
        Change::DeregisterAdministrator(_) => since(1, []),
        Change::Tags(_) => since(1, []),
        Change::RemoveAccount(id) => since(1, [Effect::RemovesMember(*id, ManagedBy(manager))]),
        Change::CloseAccount(id) => since(1, [Effect::ClosesMember(*id, ManagedBy(manager))]),
        Change::SuspendAccount(id) => since(3, [Effect::ClosesMember(*id, ManagedBy(manager))]),
        Change::UpdatePolicy(update) if update.document.is_none() => since(1, []),
        Change::UpdatePolicy(update) => {
            let text = format!("replaced the document of the organization's policy {}", update.id);
            since(1, [ChangesGuardrail(text)])
        }
        // Attaching an SCP can widen what its level allows.
        Change::AttachPolicy(PolicyTarget { policy, target }) => {
            let text = format!("attached the organization's policy {policy} to {target}");
            since(1, [ChangesGuardrail(text)])
        }
        Change::DetachPolicy(PolicyTarget { policy, target }) => {
            let text = format!("detached the organization's policy {policy} from {target}");
            since(1, [ChangesGuardrail(text)])
        }
        Change::DisablePolicyType(root) => {
            let text = format!("disabled the policy type {}", root.policy_type().aws_name());
            since(1, [ChangesGuardrail(text)])
        }
        Change::MoveAccount(AccountMove { account, source, destination }) => {
            let text = format!("moved account {account:012} from {source} to {destination}");
            since(1, [ChangesGuardrail(text)])
        }
        Change::RegisterAdministrator(delegation) => {
            let text = format!(
                "made account {:012} a delegated administrator for {}",
                delegation.account, delegation.service_principal
            );
            since(1, [ChangesGuardrail(text)])
        }
    }
}

/// A set needs the latest version that any step needs. Each step's effects apply to that step only.
fn change_set(set: &ChangeSet) -> Option<Declaration<'_>> {
    let mut version = 3;
    for step in &set.steps {
        version = step.command.as_ref()?.declare()?.version.max(version);
    }
    Some(since(version, []))
}
