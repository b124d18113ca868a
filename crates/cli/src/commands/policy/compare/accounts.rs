//! Compares two versions of an account.

use tidegate_base::AccountId;
use tidegate_policy::catalog::ServiceDefinitions;
use tidegate_policy_analysis::{
    reachability::compare_accounts_with_progress,
    snapshot::{Account, Snapshot},
};

use super::{CompareArgs, Compared, parse_principal, reject_policy_flags};
use crate::commands::{
    BoxError,
    policy::{
        account::require_organization,
        assumptions::Assumptions,
        organization::{find_principal, not_a_member},
        progress::Progress,
    },
};

/// Reads and compares two account exports or policy directories, and replays `--trail`.
pub(super) fn compare(
    args: &CompareArgs,
    services: &ServiceDefinitions,
) -> Result<Compared, BoxError> {
    reject_policy_flags(args)?;
    let old = args.context.read(&args.old)?;
    let new = args.context.read(&args.new)?;
    require_organization(&new)?;
    let new = Account { services: services.clone(), ..new };

    let old_snapshot = Snapshot::from(old.clone());
    let new_snapshot = Snapshot::from(new.clone());
    let snapshots = [&old_snapshot, &new_snapshot];
    let only = args.principal.as_ref().map(|name| find_principal(name, &snapshots)).transpose()?;
    let only = only.as_deref();
    if let Some(arn) = only {
        check_principal(arn, &old, &new)?;
    }

    let progress = Progress::start();
    let comparison = compare_accounts_with_progress(&old, &new, only, &|done, total| {
        progress.report(|| format!("compared {done} of {total} principals and trust policies"));
    });
    let assumptions =
        Assumptions::for_account(&new).and_versions([&old, &new]).and_comparison(only);
    let replay = args.trail.replay_for(snapshots, true, only)?;
    Ok(Compared { comparison, assumptions, replay })
}

/// Checks that `arn` is in one of the versions, or is a valid principal from another account.
fn check_principal(arn: &str, old: &Account, new: &Account) -> Result<(), BoxError> {
    if old.member(arn).is_some() || new.member(arn).is_some() {
        return Ok(());
    }
    for account in [new, old] {
        if AccountId::in_arn(arn) == Some(account.id) {
            return Err(not_a_member(arn, account));
        }
    }
    parse_principal(arn)?;
    Ok(())
}
