//! The plan that builds a copy of an organization.

use tidegate_base::AccountId;
use tidegate_import_plan::{Outcome, Plan, PlannedAccount, Report};
use tidegate_model::record::AccountPlacement;
use tidegate_policy_analysis::{
    export::{ExportedAccount, OMISSIONS, OrganizationExport},
    snapshot::AccountDetails,
};

use crate::{
    account::Accounts,
    directory::{Directory, ImportError, Operator},
    trust,
};

/// Returns the text of an account's details, or the reason why there are none.
fn details_text(account: &ExportedAccount) -> Result<&str, String> {
    if !account.is_active {
        return Err("it is suspended or closed".to_owned());
    }
    account.details.as_deref().map_err(|reason| format!("it was not read: {reason}"))
}

type Placements = Vec<(AccountId, AccountPlacement)>;

/// Reserves the accounts, and translates their entities.
pub(crate) fn translate<'a>(
    export: &'a OrganizationExport,
    operator: Operator<'_>,
) -> Result<(Directory<'a>, Accounts, Placements), ImportError> {
    let (mut directory, mut all) = (Directory::new(export, operator)?, Accounts::default());
    let mut placements = Vec::new();
    for (&id, account) in &export.accounts {
        let Some(placement) = directory.reserve(id, account, &mut all.report)? else {
            continue;
        };
        let details = match details_text(account) {
            Ok(text) => AccountDetails::parse(text)
                .map_err(|reason| ImportError::new(id.as_str(), &reason))?,
            Err(reason) => {
                let message = format!("it has only its root user, because {reason}");
                all.report.add(&format!("account {id}"), Outcome::Replaced(message));
                AccountDetails::default()
            }
        };
        all.add(id, &placement, &details)
            .map_err(|reason| ImportError::new(id.as_str(), &reason))?;
        placements.push((id, placement));
    }
    trust::bind_all(&mut all);
    Ok((directory, all, placements))
}

/// Plans the import into a cluster whose only account is `operator`.
///
/// # Errors
///
/// Fails if an account's file is invalid, or the model rejects an account, a unit, an SCP, an RCP
/// or an attachment.
pub fn plan(export: &OrganizationExport, operator: Operator<'_>) -> Result<Plan, ImportError> {
    let (mut directory, mut all, placements) = translate(export, operator)?;
    let mut counts = vec![
        ("accounts", placements.len()),
        ("units", export.units.len()),
        ("SCPs and RCPs", export.policies.len()),
    ];
    counts.extend(all.model.counts());
    let account = |(id, placement)| PlannedAccount { placement, steps: vec![all.take_step(id)] };
    Ok(Plan {
        accounts: placements.into_iter().map(account).collect(),
        directory: directory.organize()?,
        report: Report { counts, note: Some(OMISSIONS), ..all.report },
    })
}
