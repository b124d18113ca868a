//! The initial contents of a development cluster: an exported organization and a seed file.

use std::{path::Path, sync::Arc};

use tidegate_base::text::escape;
use tidegate_cli::{BoxError, export};
use tidegate_import_plan::{Change, Plan, PlannedAccount};
use tidegate_node::{SeedAccount, SeedKey};
use tidegate_organization_import::Operator;

use super::{
    layout::{OPERATOR_ACCOUNT, OPERATOR_EMAIL},
    seed,
    suite::Suite,
};

/// The plans that a cluster loads at every start and reset. They have passed their dry run.
#[derive(Debug, Default)]
pub(crate) struct Imports {
    /// Each plan with the name of its source, in the order of loading.
    pub(crate) plans: Vec<(String, Plan)>,
    /// The text to print once they are loaded.
    pub(crate) summary: String,
    /// The suite whose principal and keys are added after the plans.
    pub(crate) suite: Option<Arc<Suite>>,
}

impl Imports {
    /// Reads and translates an organization export and a seed file.
    pub(crate) fn read(export: Option<&Path>, seed: Option<&Path>) -> Result<Self, BoxError> {
        let mut all = Self::default();
        if let Some(path) = export {
            let export = export::read(path)?;
            let operator = Operator { account: OPERATOR_ACCOUNT.parse()?, email: OPERATOR_EMAIL };
            let plan = tidegate_organization_import::plan(&export, operator)?;
            let source = format!("organization {}", escape(&export.id));
            all.summary = format!(
                "\nImported {source}\n{}\nThe copy is in memory, and `tidegate dev reset` restores \
                 it. To act as any user, role or root user:\n\n  \
                 eval \"$(tidegate dev env --principal arn:{}:iam::{}:root)\"\n",
                plan.report, export.partition, export.management_account
            );
            all.plans.push((source, plan));
        }
        if let Some(path) = seed {
            all.plans.push(("the seed file".to_owned(), seed::read(path)?));
        }
        Ok(all)
    }
}

/// Converts an account to the form that a node loads, with new unique IDs.
pub(super) fn to_seed(account: &PlannedAccount) -> SeedAccount {
    let changes = account.steps.iter().flat_map(|step| &step.changes);
    let key = |change: &Change| match change {
        Change::CreateAccessKey(key) if key.is_active => Some(SeedKey {
            user: key.user.clone(),
            id: key.id.clone(),
            secret: key.secret.expose().to_owned(),
        }),
        _ => None,
    };
    SeedAccount {
        account: account.placement.clone(),
        commands: changes
            .clone()
            .filter_map(|change| change.command(&rand::random::<[u8; 16]>()))
            .collect(),
        keys: changes.filter_map(key).collect(),
    }
}
