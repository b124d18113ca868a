//! `tidegate dev --import`: a copy of an exported organization.

use std::path::Path;

use tidegate_cli::{BoxError, export};
use tidegate_model::Command;
use tidegate_node::SeedAccount;
use tidegate_organization_import::{Operator, Plan, PlannedAccount};

use super::layout::{OPERATOR_ACCOUNT, OPERATOR_EMAIL};

/// An organization in the form that a node loads.
#[derive(Debug)]
pub(crate) struct Import {
    pub(super) accounts: Vec<SeedAccount>,
    pub(super) directory: Vec<Command>,
    /// The text to print once the organization is loaded.
    pub(crate) summary: String,
}

impl Import {
    /// Reads and translates the export in `path`.
    pub(crate) fn read(path: &Path) -> Result<Self, BoxError> {
        let export = export::read(path)?;
        let operator = Operator { account: OPERATOR_ACCOUNT.parse()?, email: OPERATOR_EMAIL };
        let Plan { accounts, directory, report } = Plan::new(&export, operator)?;
        let summary = format!(
            "\n{report}\nThe copy is in memory, and `tidegate dev reset` restores it. To act as \
             any user, role or root user:\n\n  \
             eval \"$(tidegate dev env --principal arn:{}:iam::{}:root)\"\n",
            export.partition, export.management_account
        );
        let to_seed = |PlannedAccount { placement, commands }| SeedAccount {
            account: placement,
            commands,
            keys: Vec::new(),
        };
        Ok(Self { accounts: accounts.into_iter().map(to_seed).collect(), directory, summary })
    }
}
