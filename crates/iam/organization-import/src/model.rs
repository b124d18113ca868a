//! The state that an import produces, for use without a cluster.

use tidegate_base::AccountId;
use tidegate_import_plan::DryRun;
use tidegate_model::{DirectoryState, GroupState};
use tidegate_policy_analysis::export::{ExportedAccount, OrganizationExport};
use tidegate_replica::GroupId;

use crate::{
    directory::{ImportError, Operator},
    plan::translate,
};

/// The replicated state of a cluster after an import.
#[derive(Clone, Debug)]
pub struct Model {
    pub directory: DirectoryState,
    /// The Raft group that has all imported accounts.
    pub accounts: GroupState,
}

impl Model {
    /// The ID of [`Self::accounts`].
    pub const GROUP: GroupId = DryRun::GROUP;

    /// Imports an organization.
    ///
    /// # Errors
    ///
    /// Those of [`crate::plan()`].
    pub fn of_organization(export: &OrganizationExport) -> Result<Self, ImportError> {
        let (mut directory, accounts, _) = translate(export, outside_operator(export))?;
        directory.organize()?;
        Ok(Self { directory: directory.state, accounts: accounts.into_state() })
    }

    /// Imports an account outside any organization, from the JSON of its authorization details.
    ///
    /// # Errors
    ///
    /// Fails if the details are invalid, or the partition is unknown.
    pub fn of_account(details: &str, id: AccountId, partition: &str) -> Result<Self, ImportError> {
        let account = ExportedAccount {
            name: String::new(),
            email: String::new(),
            parent: String::new(),
            is_active: true,
            details: Ok(details.to_owned()),
        };
        let export = OrganizationExport {
            id: String::new(),
            partition: partition.to_owned(),
            management_account: id,
            has_all_features: false,
            root: String::new(),
            enabled: Vec::new(),
            units: Vec::new(),
            accounts: [(id, account)].into(),
            policies: Vec::new(),
        };
        let (directory, accounts, _) = translate(&export, outside_operator(&export))?;
        Ok(Self { directory: directory.state, accounts: accounts.into_state() })
    }
}

/// Returns an operator whose ID is not in the export, so that no account is left out.
fn outside_operator(export: &OrganizationExport) -> Operator<'static> {
    let mut ids = (1..u64::MAX).map_while(|number| AccountId::from_u64(number).ok());
    let account = ids.find(|id| !export.accounts.contains_key(id));
    Operator { account: account.unwrap_or(export.management_account), email: "operator@tidegate" }
}
