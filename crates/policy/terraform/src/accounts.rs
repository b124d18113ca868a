//! Applies a plan's resources to an export, which results in the two sides of a review.
//!
//! The export and the resources are all translated into facts about AWS objects, such as "this role
//! has this inline policy". Addresses have no part in a fact, so a moved resource changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::AccountId;
use tidegate_policy_analysis::{
    export::{ExportError, OrganizationExport},
    review::{Change, UNKNOWN_ACCOUNT, UnexaminedChange},
    snapshot::{Account, AccountDetails, AccountError, Snapshot},
};

use self::{
    attributes::{gap, text},
    facts::{Claims, Edit, Facts, Kind, Transition},
    organization::Tree,
};
use crate::resource::{Resource, Resources};

mod attributes;
mod details;
mod facts;
mod iam;
mod organization;
mod resource_policies;
mod unexamined;
mod unseen;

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

/// The authorization details of the plan's accounts, where the input has them.
type Exports = BTreeMap<AccountId, AccountDetails>;

/// Returns the accounts before and after the plan.
///
/// # Errors
///
/// Fails if the export is invalid, or has none of the plan's accounts.
pub fn apply(resources: Resources, base: Base) -> Result<Change, ApplyError> {
    let Resources { mut instances, placeholders, sensitive, assumptions } = resources;
    instances.retain(|r| r.kind.starts_with("aws_") || r.kind.starts_with("awscc_"));
    let mut change = Change { placeholders, sensitive, assumptions, ..Change::default() };
    let mut facts = Facts::default();
    let (mut snapshot, exports, tree) = match base {
        Base::Account { details, context } => {
            let account = home_account(details.as_ref(), *context, &mut instances)?;
            let exports = details.map(|details| (account.id, details)).into_iter().collect();
            let tree = Tree::of_account(&account, &instances, &mut facts);
            (Snapshot::from(account), exports, tree)
        }
        Base::Organization(export) => {
            let exports = member_exports(&export, &instances)?;
            let read = export.accounts.iter().filter(|(_, account)| account.details.is_ok());
            change.exported.extend(read.map(|(id, _)| id));
            (export.snapshot(|_| true)?, exports, Tree::of_export(&export, &mut facts))
        }
    };
    for (id, details) in &exports {
        change.exported.insert(*id);
        details::import(*id, details, &mut facts);
    }
    let edits = instances.iter().map(|resource| read(resource, &instances)).collect();
    change.unexamined.extend(instances.iter().filter_map(destroyed_replacement));
    let mut transition = Transition::new(facts, edits, &mut change);
    unseen::complete(&mut transition, &mut change);
    unexamined::report(&transition, &mut change);
    change.origins.extend(transition.origins());

    let mut planned: BTreeSet<_> = exports.keys().copied().collect();
    for Resource { account: id, partition, .. } in instances.iter().filter(|r| is_in_account(r)) {
        planned.insert(*id);
        snapshot.unread.remove(id);
        snapshot.accounts.entry(*id).or_insert_with(|| Account {
            is_organization_unknown: true,
            ..Account::empty(*id, partition)
        });
    }
    [change.before, change.after] = [&transition.before, &transition.after].map(|facts| {
        let mut side = snapshot.clone();
        for account in side.accounts.values_mut() {
            if planned.contains(&account.id) {
                details::resolve(facts, account);
                resource_policies::resolve(facts, &instances, account, &mut change);
            }
            *account = tree.place(account.clone(), facts, &transition.before);
        }
        side
    });
    tree.report(&transition, &mut change);
    add_assumptions(&planned, &exports, &mut change.assumptions);
    change.origins.sort();
    change.origins.dedup();
    change.unexamined.sort();
    change.unexamined.dedup();
    Ok(change)
}

fn read<'a>(resource: &'a Resource, all: &[Resource]) -> Edit<'a> {
    let mut is_modeled = false;
    let [before, after] = [&resource.before, &resource.after].map(|values| {
        let mut claims = Claims::default();
        if let Some(values) = values {
            resource_policies::read(resource, values, all, &mut claims);
            is_modeled = iam::read(resource, values, all, &mut claims)
                || organization::read(resource, values, &mut claims);
        }
        claims
    });
    Edit { resource, before, after, is_modeled }
}

/// Reports a policy, attachment or membership that is created again before it is destroyed. Both
/// are the same object in AWS, so it ends up deleted, although the plan shows it.
fn destroyed_replacement(resource: &Resource) -> Option<UnexaminedChange> {
    let (before, after) = (resource.before.as_ref()?, resource.after.as_ref()?.as_object()?);
    let is_link =
        ["_policy", "_attachment", "_membership"].iter().any(|e| resource.kind.ends_with(e));
    let mut names = after
        .iter()
        .filter(|(name, value)| value.is_string() && !["id", "policy"].contains(&name.as_str()));
    let is_same = names.all(|(name, value)| before.get(name) == Some(value));
    let reason = "with `create_before_destroy`, destroying the old object also deletes the new one";
    (resource.is_created_first && is_link && is_same).then(|| gap(resource, reason, None))
}

fn is_unknown(id: AccountId) -> bool {
    id.as_str() == UNKNOWN_ACCOUNT
}

/// Returns `true` if the resource manages something in its provider's account.
fn is_in_account(resource: &Resource) -> bool {
    !resource.is_data && !resource.kind.starts_with("aws_organizations_")
}

/// Checks that the export has one of the plan's accounts. The ARNs of existing entities take
/// precedence, because a provider's account may have been taken from the export.
fn check_accounts(all: &[Resource], has: impl Fn(AccountId) -> bool) -> Result<(), ApplyError> {
    let managed = all.iter().filter(|resource| is_in_account(resource));
    let owner = |resource: &Resource| {
        Kind::of_entity(resource.kind.strip_prefix("aws_iam_")?)?;
        AccountId::in_arn(text(resource.before.as_ref()?, "arn"))
    };
    let owners = managed.clone().filter(|r| has(r.account)).filter_map(owner);
    for ids in [owners.collect::<Vec<_>>(), managed.map(|r| r.account).collect()] {
        if let Some(id) = ids.first().filter(|_| !ids.iter().copied().any(&has)) {
            return Err(ApplyError::OtherAccount(*id));
        }
    }
    Ok(())
}

/// Returns the account that `context` describes, and assigns unidentified resources to it.
fn home_account(
    details: Option<&AccountDetails>,
    context: Account,
    all: &mut [Resource],
) -> Result<Account, ApplyError> {
    let first = all.iter().min_by_key(|resource| !is_in_account(resource));
    let owner = details.and_then(AccountDetails::owner);
    let owner = owner.or(first.map(|resource| (resource.account, &*resource.partition)));
    let (id, partition) = owner.unwrap_or((context.id, &context.partition));
    let id = if is_unknown(context.id) { id } else { context.id };
    let Account { partition, members, .. } = Account::empty(id, partition);
    let mut account = Account { id, partition, members, ..context };
    if details.is_some() || all.iter().all(|resource| is_unknown(resource.account)) {
        all.iter_mut().filter(|r| is_unknown(r.account)).for_each(|r| r.account = id);
    }
    if let Some(details) = details {
        account.omitted = Account::new(details, Some(id))?.omitted;
        check_accounts(all, |other| other == id)?;
    }
    Ok(account)
}

fn member_exports(export: &OrganizationExport, all: &[Resource]) -> Result<Exports, ApplyError> {
    let ids: BTreeSet<_> = all.iter().filter(|r| is_in_account(r)).map(|r| r.account).collect();
    if ids.iter().copied().any(is_unknown) {
        return Err(ApplyError::UnknownAccount);
    }
    check_accounts(all, |id| export.accounts.contains_key(&id))?;
    // `OrganizationExport::snapshot` reports a malformed file.
    let parse = |id| AccountDetails::parse(export.accounts.get(&id)?.details.as_ref().ok()?).ok();
    Ok(ids.into_iter().filter_map(|id| Some((id, parse(id)?))).collect())
}

fn add_assumptions(planned: &BTreeSet<AccountId>, exports: &Exports, all: &mut Vec<String>) {
    for id in planned.iter().filter(|id| !exports.contains_key(id)) {
        let name = if is_unknown(*id) { "the account".into() } else { format!("account {id}") };
        all.push(format!(
            "there is no export of {name}, so users, roles and policies outside the plan, and \
             paths through them, are not seen; pass --account"
        ));
    }
    if planned.iter().copied().any(is_unknown) {
        all.push(
            "the account is unknown, so any account ID counts as another account; pass --account-id"
                .into(),
        );
    }
    all.push(
        "resource policies outside the plan, Block Public Access, network rules, the code that \
         runs as a role, and permissions within databases and clusters are not examined"
            .into(),
    );
}

#[cfg(test)]
mod tests;
