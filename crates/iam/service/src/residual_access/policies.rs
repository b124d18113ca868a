//! The resource policies and trust policies that a quarantine's target wrote.
//!
//! The suggested command only displays a policy, because deleting the policy would also remove its
//! legitimate grants and denies.

use tidegate_base::shell::Command;
use tidegate_model::{
    AccountState, RequiredPermission, TargetResource, authors::UNTRACED, node_local::Quarantine,
};
use tidegate_policy::PolicyKind;

use super::{ResidualAccess, is_created_by};
use crate::{
    Caller, View,
    authenticate::{check, check_permissions},
    external_access::external_grantees,
};

/// Returns how the target is related to a policy with these authors, if it may be one of them.
fn authorship(
    quarantine: &Quarantine,
    state: &AccountState,
    authors: &[String],
) -> Option<&'static str> {
    let account = state.id().as_u64();
    if is_created_by(quarantine, account, authors) {
        return Some("");
    }
    let target = quarantine.target.as_ref().filter(|_| account == quarantine.account)?;
    let is_possible =
        authors.iter().any(|a| a == UNTRACED) || state.may_derive_from(authors, &target.id);
    is_possible.then_some(" (not traced to the target, but it may be an author)")
}

/// Returns the roles that trust principals outside their account.
pub(super) fn roles<'a>(
    view: &'a View,
    quarantine: &'a Quarantine,
    caller: &'a Caller,
    state: &'a AccountState,
) -> impl Iterator<Item = Option<ResidualAccess>> + 'a {
    state.roles().map(|role| &role.value).filter_map(move |role| {
        let note = authorship(quarantine, state, &role.trust_authors)?;
        let (name, policy) = (&role.name, (&*role.trust_policy, &*role.trusted));
        let grantees = external_grantees(view, policy, PolicyKind::Trust, state.id())?;
        let needed = RequiredPermission::new("iam:GetRole", TargetResource::role(state, name));
        Some(check_permissions(caller, &[needed]).is_ok().then(|| ResidualAccess {
            description: format!("trust policy of role {name}, which trusts {grantees}{note}"),
            command: Command::new("tidegate role get").arg(name).to_string(),
        }))
    })
}

/// Returns the resource policies that grant access outside their account if `is_external`, and the
/// others if not.
pub(super) fn resources<'a>(
    view: &'a View,
    quarantine: &'a Quarantine,
    caller: &'a Caller,
    state: &'a AccountState,
    is_external: bool,
) -> impl Iterator<Item = Option<ResidualAccess>> + 'a {
    view.directory.registered_resources(Some(state.id())).filter_map(move |(_, resource)| {
        let (arn, stored) = (&resource.record().arn, resource.record().policy.as_ref()?);
        let note = authorship(quarantine, state, &stored.authors)?;
        let policy = (&*stored.document, &*stored.principals);
        let grants = match external_grantees(view, policy, PolicyKind::Resource, state.id()) {
            Some(grantees) if is_external => format!(", which grants access to {grantees}"),
            None if !is_external => String::new(),
            _ => return None,
        };
        Some(check(caller, "tidegate:GetResource", "*").is_ok().then(|| ResidualAccess {
            description: format!("policy of {arn}{grants}{note}"),
            command: Command::new("tidegate resource get").arg(arn).to_string(),
        }))
    })
}
