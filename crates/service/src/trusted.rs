//! Principals of trust policies across accounts: found when a policy is written, and shown by the names that they have now.

use tidegate_model::{
    AccountState, Command, GroupState,
    record::{Role, TrustedPrincipal},
    trusted::{account_of, is_entity},
};
use tidegate_policy::{AccountId, PolicyDocument, PolicyKind, rename_principals};

use crate::View;

/// Finds whom a trust policy names that is about to be written for a role of `own`: its group knows nobody of other accounts.
pub fn find_principals(view: &View, own: AccountId, command: &mut Command) {
    let (text, principals) = match command {
        Command::CreateRole(c) => (&c.trust_policy, &mut c.principals),
        Command::UpdateRole(c) => (&c.trust_policy, &mut c.principals),
        _ => return,
    };
    let Ok(policy) = PolicyDocument::parse(text, PolicyKind::Trust) else { return };
    let others = policy.aws_principals().filter(|n| is_entity(n) && account_of(n) != Some(own));
    let found = others.filter_map(|name| {
        let id = match account_of(name) {
            Some(account) => view.account(account).ok()?.id_of_principal(name)?,
            None => name_of(view, name).map(|_| name.to_owned())?,
        };
        Some(TrustedPrincipal { name: name.to_owned(), id })
    });
    *principals = found.collect();
}

/// The ARN that a unique id has now, in whichever account.
fn name_of(view: &View, id: &str) -> Option<String> {
    let accounts = view.groups.values().flat_map(GroupState::accounts);
    accounts.filter(|a| a.account().is_some()).find_map(|account| account.name_of_principal(id))
}

/// True if a role trusts this unique id as that of another account than the `caller`'s. The voters of a
/// group choose the ids of its accounts, so an id alone proves nothing across accounts.
pub(crate) fn is_borrowed(view: &View, role: &Role, caller: AccountId, id: &str) -> bool {
    let entity = |id: &'_ str| id.split(':').next().unwrap_or_default().to_owned();
    let id = entity(id);
    let is_elsewhere = || {
        let mut accounts = view.groups.values().flat_map(GroupState::accounts);
        accounts.any(|account| account.id() != caller && account.name_of_principal(&id).is_some())
    };
    let mut named = role.trusted.iter().filter(|trusted| entity(&trusted.id) == id);
    named.any(|trusted| account_of(&trusted.name).map_or_else(is_elsewhere, |of| of != caller))
}

/// The trust policy of a role with the names that `now` knows. It gives nothing where it can't tell, and no name for somebody who is gone.
fn shown(role: &Role, now: impl Fn(&str, &str) -> Option<Option<String>>) -> String {
    if role.trusted.is_empty() {
        return role.trust_policy.clone();
    }
    rename_principals(&role.trust_policy, |name| {
        let id = &role.trusted_as(name)?.id;
        now(name, id).map(|now| now.unwrap_or_else(|| id.clone())).filter(|now| now != name)
    })
}

/// The trust policy of a role as people are shown it: it names those of the role's own account by the ARN that they have now, and by their
/// unique ids once they are gone.
pub fn shown_trust(account: &AccountState, role: &Role) -> String {
    let own = |name: &str| account_of(name) == Some(account.id());
    shown(role, |name, id| own(name).then(|| account.name_of_principal(id)))
}

/// A role as people are shown it: its trust policy names whom it trusts in whichever account as [`shown_trust`] does.
pub fn shown_role(view: &View, role: &Role) -> Role {
    let trust_policy = shown(role, |name, id| {
        let Some(account) = account_of(name) else { return Some(name_of(view, id)) };
        match view.account(account) {
            Ok(account) => Some(account.name_of_principal(id)),
            // This node can't tell.
            Err(_) if view.directory.account(account).is_some() => None,
            Err(_) => Some(None),
        }
    });
    Role { trust_policy, ..role.clone() }
}
