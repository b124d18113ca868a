//! Loads the accounts that a plan is applied to, and checks that they belong to the plan.

use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_policy_analysis::{
    export::{ExportError, OrganizationExport},
    review::UNKNOWN_ACCOUNT,
    snapshot::{Account, AccountDetails, AccountError, Snapshot},
};

use super::{
    details,
    organization::Hierarchy,
    state::{ObjectKind, State},
};
use crate::resource::Resource;

/// The accounts that a plan is applied to.
#[derive(Clone, Debug)]
pub enum Base {
    Account {
        /// The account's export, if there is one.
        details: Option<AccountDetails>,
        /// The account's ID or `UNKNOWN_ACCOUNT`, its organization, and its SCPs and RCPs.
        context: Box<Account>,
    },
    Organization(OrganizationExport),
}

/// Error for an export that is invalid, or that does not belong to the plan.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    #[error("the plan is for account {0}, which is not in the export")]
    OtherAccount(AccountId),
    #[error("the plan does not identify its account in the organization; pass --account-id")]
    UnknownAccount,
    #[error(transparent)]
    Account(#[from] AccountError),
    #[error(transparent)]
    Export(#[from] ExportError),
}

/// A [`Base`] in the form that resources are applied to.
pub(super) struct LoadedBase {
    pub(super) snapshot: Snapshot,
    pub(super) state: State,
    pub(super) hierarchy: Hierarchy,
    /// The accounts of which the input has all users and roles.
    pub(super) exported: BTreeSet<AccountId>,
    /// The exported accounts that the plan can change. Only their entities are in `state`.
    pub(super) imported: BTreeSet<AccountId>,
}

impl Base {
    /// Loads the accounts. If there is only one, it becomes the account of the `resources` whose
    /// provider does not identify any.
    pub(super) fn load(self, resources: &mut [Resource]) -> Result<LoadedBase, ApplyError> {
        match self {
            Self::Account { details, context } => {
                load_account(details.as_ref(), *context, resources)
            }
            Self::Organization(export) => load_organization(&export, resources),
        }
    }
}

pub(super) fn is_unknown_account(id: AccountId) -> bool {
    id.as_str() == UNKNOWN_ACCOUNT
}

/// Returns `true` if the resource manages something in its provider's account.
pub(super) fn is_in_account(resource: &Resource) -> bool {
    !resource.is_data && !resource.kind.starts_with("aws_organizations_")
}

fn load_account(
    details: Option<&AccountDetails>,
    context: Account,
    resources: &mut [Resource],
) -> Result<LoadedBase, ApplyError> {
    let mut account = identify_account(details, context, resources);
    let id = account.id;

    let has_no_account = resources.iter().all(|resource| is_unknown_account(resource.account));
    if details.is_some() || has_no_account {
        for resource in resources.iter_mut() {
            if is_unknown_account(resource.account) {
                resource.account = id;
            }
        }
    }

    let mut state = State::default();
    let mut exported = BTreeSet::new();
    if let Some(details) = details {
        account.omitted = Account::new(details, Some(id))?.omitted;
        check_accounts(resources, |other| other == id)?;
        details::import(id, details, &mut state);
        exported.insert(id);
    }
    let hierarchy = Hierarchy::of_account(&account, resources, &mut state);
    let imported = exported.clone();
    Ok(LoadedBase { snapshot: account.into(), state, hierarchy, exported, imported })
}

/// Completes `context` with the ID and partition of the export, or else those of the plan.
fn identify_account(
    details: Option<&AccountDetails>,
    context: Account,
    resources: &[Resource],
) -> Account {
    let sample = resources.iter().find(|resource| is_in_account(resource)).or(resources.first());
    let (found_id, partition) = details
        .and_then(AccountDetails::owner)
        .or(sample.map(|resource| (resource.account, &*resource.partition)))
        .unwrap_or((context.id, &context.partition));
    let id = if is_unknown_account(context.id) { found_id } else { context.id };

    let Account { partition, members, .. } = Account::empty(id, partition);
    Account { id, partition, members, ..context }
}

fn load_organization(
    export: &OrganizationExport,
    resources: &[Resource],
) -> Result<LoadedBase, ApplyError> {
    let managed = resources.iter().filter(|resource| is_in_account(resource));
    let planned: BTreeSet<_> = managed.map(|resource| resource.account).collect();
    if planned.iter().copied().any(is_unknown_account) {
        return Err(ApplyError::UnknownAccount);
    }
    check_accounts(resources, |id| export.accounts.contains_key(&id))?;
    let snapshot = export.snapshot(|_| true)?;

    let mut state = State::default();
    let mut exported = BTreeSet::new();
    let mut imported = BTreeSet::new();
    for (id, account) in &export.accounts {
        let Ok(text) = &account.details else { continue };
        exported.insert(*id);
        // `OrganizationExport::snapshot` has already reported a malformed file.
        if planned.contains(id)
            && let Ok(details) = AccountDetails::parse(text)
        {
            details::import(*id, &details, &mut state);
            imported.insert(*id);
        }
    }
    let hierarchy = Hierarchy::of_export(export, &mut state);
    Ok(LoadedBase { snapshot, state, hierarchy, exported, imported })
}

/// Checks that the export has one of the plan's accounts.
fn check_accounts(
    resources: &[Resource],
    is_exported: impl Fn(AccountId) -> bool,
) -> Result<(), ApplyError> {
    let check = |ids: &[AccountId]| match ids.first() {
        Some(first) if !ids.iter().copied().any(&is_exported) => {
            Err(ApplyError::OtherAccount(*first))
        }
        _ => Ok(()),
    };

    let mut provider_accounts = Vec::new();
    let mut entity_accounts = Vec::new();
    for resource in resources.iter().filter(|resource| is_in_account(resource)) {
        provider_accounts.push(resource.account);
        if is_exported(resource.account) {
            entity_accounts.extend(account_of_existing_entity(resource));
        }
    }
    // A provider's account may have been taken from the export, so the ARNs are checked too.
    check(&entity_accounts)?;
    check(&provider_accounts)
}

/// Returns the account in the ARN of a user, group, role or policy that exists before the plan.
fn account_of_existing_entity(resource: &Resource) -> Option<AccountId> {
    ObjectKind::from_arn_type(resource.kind.strip_prefix("aws_iam_")?)?;
    AccountId::in_arn(resource.before.as_ref()?.get("arn").known_str()?)
}
