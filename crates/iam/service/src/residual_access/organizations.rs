//! The accounts that a quarantine's target created, and its changes to an organization.
//!
//! The entries have IDs instead of names, which could pass for a suggested command.

use tidegate_base::{AccountId, shell::Command};
use tidegate_model::{
    AccountState, OrganizationState, RequiredPermission, TargetResource, node_local::Quarantine,
    organization::ControlPolicyType,
};

use super::{Link, ResidualAccess};
use crate::{
    Caller, View,
    authenticate::{check, check_permissions},
    is_operator,
};

/// Returns the open accounts that the target created, even if they have left their organization.
pub(super) fn accounts<'a>(
    view: &'a View,
    quarantine: &'a Quarantine,
    caller: &'a Caller,
) -> impl Iterator<Item = Option<ResidualAccess>> + 'a {
    let is_operator = is_operator(view, caller);
    view.directory.accounts().filter(|account| !account.closing).filter_map(move |account| {
        let creator = AccountId::from_u64(account.creator_account).ok();
        let creator = creator.filter(|creator| is_operator || *creator == caller.account)?;
        let note = Link::of(quarantine, view.account(creator).ok()?, &account.creators)?.note();
        let id = AccountId::from_u64(account.account).ok()?;
        let manager = view.directory.organization_of(id).map(OrganizationState::management_account);
        let (action, place, command) = if manager == Some(caller.account) {
            let command = Command::new("aws organizations describe-account");
            ("organizations:ListAccounts", "", command.option("--account-id", id.as_str()))
        } else if is_operator {
            ("tidegate:ListAccounts", "", Command::new("tidegate account get").arg(id.as_str()))
        } else {
            let command = Command::new("tidegate audit search").option("--event", "CreateAccount");
            ("organizations:ListAccounts", ", which has left the organization", command)
        };
        let description = format!("created account {id}{place}{note}");
        Some(check(caller, action, "*").is_ok().then(|| ResidualAccess::new(description, &command)))
    })
}

fn managed_by<'a>(view: &'a View, state: &AccountState) -> Option<&'a OrganizationState> {
    let organization = view.directory.organization_of(state.id());
    organization.filter(|organization| organization.management_account() == state.id())
}

/// Returns one entry if the target made changes to the organization that no policy records.
pub(super) fn other_changes<'a>(
    view: &'a View,
    quarantine: &'a Quarantine,
    caller: &'a Caller,
    state: &'a AccountState,
) -> impl Iterator<Item = Option<ResidualAccess>> + 'a {
    managed_by(view, state).into_iter().filter_map(move |organization| {
        let note = Link::of(quarantine, state, &organization.record().authors)?.note();
        let description =
            format!("changes to the members, policies or settings of {}{note}", organization.id());
        let mut command = Command::new("tidegate audit search").flag("--changes");
        if state.id() != caller.account {
            command = command.option("--account", state.id().as_str());
        }
        let may_see = check(caller, "organizations:DescribeOrganization", "*").is_ok();
        Some(may_see.then(|| ResidualAccess::new(description, &command)))
    })
}

/// Returns the SCPs and RCPs that the target wrote, attached or detached.
pub(super) fn policies<'a>(
    view: &'a View,
    quarantine: &'a Quarantine,
    caller: &'a Caller,
    state: &'a AccountState,
) -> impl Iterator<Item = Option<ResidualAccess>> + 'a {
    let of_type = move |policy_type| Some(managed_by(view, state)?.policies(policy_type));
    ControlPolicyType::ALL.into_iter().filter_map(of_type).flatten().filter_map(move |policy| {
        let note = Link::of(quarantine, state, &policy.authors)?.note();
        let description = format!("document or attachments of {}{note}", policy.arn);
        let command =
            Command::new("aws organizations describe-policy").option("--policy-id", &policy.id);
        let everything = TargetResource::from_trusted_arn("*");
        let needed = RequiredPermission::new("organizations:ListPolicies", everything)
            .with("organizations:PolicyType", policy.policy_type().aws_name());
        let may_see = check_permissions(caller, &[needed]).is_ok();
        Some(may_see.then(|| ResidualAccess::new(description, &command)))
    })
}
