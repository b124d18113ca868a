//! The commands that build a copy of an organization.

use tidegate_base::AccountId;
use tidegate_model::{AccountState, Command, record::AccountPlacement};
use tidegate_policy_analysis::export::{ExportedAccount, OrganizationExport};

use crate::{
    account::Accounts,
    details::Details,
    directory::{Directory, ImportError, Operator},
    report::Report,
    trust,
};

/// An account to create, unless it is the operator's.
#[derive(Clone, Debug)]
pub struct PlannedAccount {
    /// The account's ID, name, email address and partition.
    pub placement: AccountPlacement,
    /// The commands for its Raft group, which follow `InitAccount`.
    pub commands: Vec<Command>,
}

/// The commands that copy an organization into a new cluster. Their caller must be the cluster
/// itself; see [`crate::envelope`].
#[derive(Clone, Debug)]
pub struct Plan {
    /// The accounts, ordered by ID.
    pub accounts: Vec<PlannedAccount>,
    /// The commands for the directory, which follow each account's `ReserveAccount`.
    pub directory: Vec<Command>,
    /// The contents of the copy, and its differences from the export.
    pub report: Report,
}

fn read_details(account: &ExportedAccount) -> Result<Details, String> {
    if !account.is_active {
        return Err("it is suspended or closed".to_owned());
    }
    let text = account.details.as_ref().map_err(|reason| format!("it was not read: {reason}"))?;
    Details::parse(text).map_err(|error| format!("its file is invalid: {error}"))
}

type Placements = Vec<(AccountId, AccountPlacement)>;

/// Reserves the accounts, and translates their entities.
pub(crate) fn translate<'a>(
    export: &'a OrganizationExport,
    operator: Operator<'_>,
) -> Result<(Directory<'a>, Accounts, Placements), ImportError> {
    let (mut directory, mut all) = (Directory::new(export, operator)?, Accounts::new());
    let mut placements = Vec::new();
    for (&id, account) in &export.accounts {
        let Some(placement) = directory.reserve(id, account, &mut all.report)? else {
            continue;
        };
        let details = read_details(account).unwrap_or_else(|reason| {
            all.report.add_account(id, format!("it has only its root user, because {reason}"));
            Details::default()
        });
        all.add(id, &placement, &details);
        placements.push((id, placement));
    }
    trust::bind_all(&mut all);
    Ok((directory, all, placements))
}

impl Plan {
    /// Plans the import into a cluster whose only account is `operator`.
    ///
    /// # Errors
    ///
    /// Fails if the model rejects an account, a unit, an SCP, an RCP or an attachment.
    pub fn new(export: &OrganizationExport, operator: Operator<'_>) -> Result<Self, ImportError> {
        let (mut directory, mut all, placements) = translate(export, operator)?;
        let total =
            |count: fn(&AccountState) -> usize| all.state.accounts().map(|a| count(a)).sum();
        let counts = vec![
            ("accounts", placements.len()),
            ("units", export.units.len()),
            ("SCPs and RCPs", export.policies.len()),
            ("users", total(|account| account.users().len())),
            ("groups", total(|account| account.groups().len())),
            ("roles", total(|account| account.roles().len())),
            ("IAM policies", total(|account| account.policies().len())),
        ];
        let plan = |(id, placement)| PlannedAccount { placement, commands: all.take_commands(id) };
        Ok(Self {
            accounts: placements.into_iter().map(plan).collect(),
            directory: directory.organize()?,
            report: Report { organization: export.id.clone(), counts, ..all.report },
        })
    }
}
