//! Builds the snapshot of a live account, with the facts that an export lacks.

use std::sync::Arc;

use tidegate_base::UnixMillis;
use tidegate_model::{AccountState, EntityKind, ResourceKind};
use tidegate_policy_analysis::snapshot::{Account, Facts, UserFacts};
use tidegate_service::{View, list_quarantines, quarantine_deny_policy};

use crate::details::{Selection, TooLarge, details, tags};

/// Describes `account` as of `now`. The work is proportional to the account's size.
///
/// `view` supplies the account's SCPs, RCPs and quarantines, and the current names of the
/// principals that its roles trust. No policy of another account is read.
///
/// # Errors
///
/// Fails if the copy would take too much memory.
pub fn snapshot_account(
    view: &View,
    account: &AccountState,
    now: UnixMillis,
) -> Result<Account, TooLarge> {
    let input = resolve(view, account, None)?;
    Ok(Account { facts: Some(facts(view, account, now)), ..input })
}

/// Like [`snapshot_account`], but copies only what [`Account::policy_set`] needs for `principals`.
///
/// # Errors
///
/// Fails if the copy would take too much memory.
pub fn snapshot_principals(
    view: &View,
    account: &AccountState,
    principals: &Selection,
) -> Result<Account, TooLarge> {
    resolve(view, account, Some(principals))
}

fn resolve(
    view: &View,
    account: &AccountState,
    only: Option<&Selection>,
) -> Result<Account, TooLarge> {
    let mut input =
        Account::resolve(&details(view, account, only)?, account.id(), account.partition());
    input.services.clone_from(account.service_definitions());
    if let Some(membership) = view.membership(account.id()) {
        input.is_management = membership.management_account == account.id();
        input = input.in_organization(
            Some(Arc::clone(&membership.organization)),
            membership.service_control.clone(),
            membership.resource_control.clone(),
        );
    }
    Ok(input)
}

fn facts(view: &View, account: &AccountState, now: UnixMillis) -> Facts {
    let mut facts = Facts {
        is_operator: view.directory.cluster().is_some_and(|c| c.operator == account.id().as_u64()),
        is_iam_delegate: view.directory.organization_of(account.id()).is_some_and(|organization| {
            organization.is_delegated_administrator(account.id(), "iam.amazonaws.com")
        }),
        ..Facts::default()
    };
    for user in account.users().map(|user| &user.value) {
        let arn = account.arn(EntityKind::User, &user.path, &user.name);
        if account.check_user_active(&user.id, now.0).is_err() {
            facts.disabled.insert(arn.clone());
        }
        let credentials = UserFacts {
            access_keys: account.own_access_keys(&user.name).count(),
            has_password: account.password(&user.name).is_some(),
            has_mfa: account.factor_count(&user.name) > 0,
            requires_mfa: account.requires_mfa(&user.id, now.0),
            is_barred_from_sign_in: account.is_barred_from_sign_in(&user.id, now.0),
        };
        facts.users.insert(arn, credentials);
    }
    for policy in account.policies() {
        facts.tags.insert(account.policy_arn(&policy.meta), tags(&policy.meta.tags));
    }
    for kind in [ResourceKind::OidcProvider, ResourceKind::SamlProvider] {
        for provider in account.resources(kind).map(|stored| &stored.value) {
            let arn = kind.arn(account, &provider.path, &provider.name);
            facts.tags.insert(arn.clone(), tags(&provider.tags));
            facts.providers.insert(arn);
        }
    }
    facts.disabled.extend(quarantined(view, account, now));
    facts
}

/// Returns the ARNs of the users and roles that a quarantine covers, directly or through their
/// creators.
fn quarantined(view: &View, account: &AccountState, now: UnixMillis) -> Vec<String> {
    // Resolving every principal is expensive, and most accounts have no quarantine.
    if list_quarantines(view, Some(account.id()), now).is_empty() {
        return Vec::new();
    }
    let users = account.users().map(|u| account.resolve_user(&u.value.name.to_ascii_lowercase()));
    let roles = account.roles().map(|role| account.resolve_role_session(&role.value.id, "*"));
    users
        .chain(roles)
        .flatten()
        .filter(|caller| quarantine_deny_policy(view, account, caller, now).is_some())
        .map(|caller| caller.principal.principal_arn.to_string())
        .collect()
}
