//! Binds the principals in trust policies to their unique IDs, once all accounts exist.

use std::collections::BTreeSet;

use tidegate_import_plan::Outcome::Replaced;
use tidegate_model::{
    GroupState, Key,
    record::{Role, TrustedPrincipal},
    trusted::{account_of, is_entity},
};
use tidegate_policy::{PolicyDocument, PolicyKind};

use crate::account::Accounts;

fn bind(state: &GroupState, name: &str) -> Option<TrustedPrincipal> {
    let id = match account_of(name) {
        Some(account) => state.account(account)?.id_of_principal(name),
        None => state.accounts().find_map(|account| account.id_of_principal(name)),
    };
    Some(TrustedPrincipal { name: name.to_owned(), id: id? })
}

/// Binds every principal that exists. The others stay as they are: an ARN in an outside or unread
/// account is matched by name, and the unique ID of a deleted principal matches nobody.
pub(crate) fn bind_all(accounts: &mut Accounts) {
    let state = accounts.model.state.clone();
    for account in state.accounts() {
        for role in account.roles().map(|role| &role.value) {
            let policy = PolicyDocument::parse(&role.trust_policy, PolicyKind::Trust);
            let names = policy.iter().flat_map(PolicyDocument::aws_principals);
            let names: BTreeSet<&str> = names.filter(|name| is_entity(name)).collect();
            let trusted: Vec<_> = names.into_iter().filter_map(|name| bind(&state, name)).collect();
            if trusted.is_empty() {
                continue;
            }
            let key = Key::Role(account.id().as_u64(), role.name.to_ascii_lowercase());
            if let Err(reason) = accounts.put(account.id(), key, &Role { trusted, ..role.clone() })
            {
                let arn = account.name_of_principal(&role.id).unwrap_or_else(|| role.name.clone());
                let message = format!("it trusts its principals by name: {reason}");
                accounts.report.add(&arn, Replaced(message));
            }
        }
    }
}
