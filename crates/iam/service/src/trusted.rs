//! Principals outside a role's own account in its trust policy: checked and resolved to unique ids
//! on write, and displayed with their current names.

mod services;

use tidegate_base::AccountId;
use tidegate_model::{
    AccountState, Command, GroupState, Rejection,
    record::{Role, TrustedPrincipal},
    trusted::{account_of, is_entity},
};
use tidegate_policy::{PolicyDocument, PolicyKind, rename_principals};

use crate::View;

/// A principal in a trust policy that does not exist, as far as a view shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnknownPrincipal {
    /// A name under `amazonaws.com` that is not an AWS service.
    Service(String),
    /// An account that the directory does not list. A newer view might list it.
    Account(String),
}

impl From<UnknownPrincipal> for Rejection {
    fn from(principal: UnknownPrincipal) -> Self {
        match principal {
            UnknownPrincipal::Service(name) => Self::invalid_principal("SERVICE", &name).with_hint(
                "(not a known AWS service; name your own services in a domain of your own)",
            ),
            UnknownPrincipal::Account(name) => Self::invalid_principal("AWS", &name)
                .with_hint("(this cluster has no such account)"),
        }
    }
}

/// Returns an unknown service or account in the trust policy that `command` writes.
///
/// The serving node checks this and `apply` does not: a Raft group cannot read the directory, and
/// the list of services differs between builds. Seeds are therefore exempt.
pub fn find_unknown_principal(view: &View, command: &Command) -> Option<UnknownPrincipal> {
    let text = match command {
        Command::CreateRole(c) => &c.trust_policy,
        Command::UpdateRole(c) => &c.trust_policy,
        _ => return None,
    };
    let policy = PolicyDocument::parse(text, PolicyKind::Trust).ok()?;
    if let Some(name) = policy.service_principals().find(|name| services::is_unknown(name)) {
        return Some(UnknownPrincipal::Service(name.to_owned()));
    }
    let is_unknown = |name: &&str| {
        let account = name.parse().ok().or_else(|| account_of(name));
        account.is_some_and(|account| view.directory.account(account).is_none())
    };
    let name = policy.aws_principals().find(is_unknown)?;
    Some(UnknownPrincipal::Account(name.to_owned()))
}

/// Resolves the principals from other accounts in a trust policy that is about to be written, and
/// stores them in `command`. The role's own Raft group cannot look up other accounts.
pub fn find_principals(view: &View, role_account: AccountId, command: &mut Command) {
    let (text, principals) = match command {
        Command::CreateRole(c) => (&c.trust_policy, &mut c.principals),
        Command::UpdateRole(c) => (&c.trust_policy, &mut c.principals),
        _ => return,
    };
    let Ok(policy) = PolicyDocument::parse(text, PolicyKind::Trust) else { return };
    let others =
        policy.aws_principals().filter(|n| is_entity(n) && account_of(n) != Some(role_account));
    let found = others.filter_map(|name| {
        let id = match account_of(name) {
            Some(account) => view.account(account).ok()?.id_of_principal(name)?,
            None => current_arn(view, name).map(|_| name.to_owned())?,
        };
        Some(TrustedPrincipal { name: name.to_owned(), id })
    });
    *principals = found.collect();
}

/// Returns the current ARN of a unique id, searching all accounts.
fn current_arn(view: &View, id: &str) -> Option<String> {
    let accounts = view.groups.values().flat_map(GroupState::accounts);
    accounts.filter(|a| a.account().is_some()).find_map(|account| account.name_of_principal(id))
}

/// Returns true if the role trusts this unique id as a principal of an account other than `caller`.
/// Each Raft group's voters choose the ids in its accounts, so an id alone proves nothing across
/// accounts.
pub(crate) fn is_foreign_id(view: &View, role: &Role, caller: AccountId, id: &str) -> bool {
    let entity = |id: &'_ str| id.split(':').next().unwrap_or_default().to_owned();
    let id = entity(id);
    let is_in_other_account = || {
        let mut accounts = view.groups.values().flat_map(GroupState::accounts);
        accounts.any(|account| account.id() != caller && account.name_of_principal(&id).is_some())
    };
    let mut named = role.trusted.iter().filter(|trusted| entity(&trusted.id) == id);
    named.any(|trusted| {
        account_of(&trusted.name).map_or_else(is_in_other_account, |owner| owner != caller)
    })
}

/// Rewrites a role's trust policy with current names. The lookup returns `None` if it cannot
/// determine the name, and `Some(None)` if the principal was deleted.
fn display_policy(
    role: &Role,
    current_name: impl Fn(&str, &str) -> Option<Option<String>>,
) -> String {
    if role.trusted.is_empty() {
        return role.trust_policy.clone();
    }
    rename_principals(&role.trust_policy, |name| {
        let id = &role.trusted_principal(name)?.id;
        current_name(name, id)
            .map(|current_name| current_name.unwrap_or_else(|| id.clone()))
            .filter(|current_name| current_name != name)
    })
}

/// Returns a role's trust policy for display. Principals in the role's own account appear with
/// their current ARN, or with their unique id if they were deleted. As in AWS, an account ID
/// appears as the ARN of the account's root user.
pub fn display_trust_policy(account: &AccountState, role: &Role) -> String {
    let is_local = |name: &str| account_of(name) == Some(account.id());
    let text =
        display_policy(role, |name, id| is_local(name).then(|| account.name_of_principal(id)));
    rename_principals(&text, |name| {
        let id: AccountId = name.parse().ok()?;
        Some(format!("arn:{}:iam::{id}:root", account.partition()))
    })
}

/// Returns a role for display. Users and roles of all accounts appear in its trust policy as
/// [`display_trust_policy`] describes.
pub fn display_role(view: &View, role: &Role) -> Role {
    let trust_policy = display_policy(role, |name, id| {
        let Some(account) = account_of(name) else { return Some(current_arn(view, id)) };
        match view.account(account) {
            Ok(account) => Some(account.name_of_principal(id)),
            // The account exists but is unavailable at this node.
            Err(_) if view.directory.account(account).is_some() => None,
            Err(_) => Some(None),
        }
    });
    Role { trust_policy, ..role.clone() }
}
