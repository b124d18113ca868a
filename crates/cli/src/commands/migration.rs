//! Waits for the migration that `cluster migrate-account` requested.

use std::time::Duration;

use clap::ArgMatches;
use tidegate_base::shell;
use tidegate_client::Client;
use tidegate_doctor::{describe_migration, migration_advice};
use tidegate_proto::{
    iam::v1::GetAccountRequest,
    membership::v1::{AccountMigration, DescribeMembershipRequest, MigrateAccountRequest},
};
use tokio::time::{Instant, sleep, timeout_at};

use super::{BoxError, GlobalOptions, call, output::notice, verbs::Verb};

pub(super) const METHOD: &str = "tidegate.membership.v1.MembershipService/MigrateAccount";

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, thiserror::Error)]
#[error("another command canceled or replaced this migration; see `tidegate cluster migrations`")]
struct Superseded;

/// Shows the migration's progress. Returns `false` if the account has not moved within the timeout.
pub(super) async fn wait(
    client: &Client,
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<bool, BoxError> {
    let MigrateAccountRequest { account_id, group, .. } = call::request(verb, matches, globals)?;
    let deadline = Instant::now() + *globals.timeout;
    let mut last: Option<AccountMigration> = None;
    while Instant::now() < deadline {
        match timeout_at(deadline, client.send(&DescribeMembershipRequest {})).await {
            Ok(Ok(membership)) => {
                let mut migrations = membership.migrations.into_iter();
                let Some(migration) = migrations.find(|m| m.account_id == account_id) else {
                    check_group(client, &account_id, group).await?;
                    notice!("Account {account_id} is in g{group}.");
                    return Ok(true);
                };
                if migration.to != group {
                    return Err(Superseded.into());
                }
                let progress = describe_migration(&migration);
                if last.as_ref().is_none_or(|last| describe_migration(last) != progress) {
                    notice!("{account_id}: {progress}");
                }
                // Only the cleanup remains, and it could take until a machine is repaired.
                let is_cleanup_blocked = !migration.unreachable_nodes.is_empty();
                last = Some(migration);
                if is_cleanup_blocked {
                    break;
                }
            }
            // The permission to migrate an account has never required the one to read the progress.
            Ok(Err(error)) if !error.retryable() => {
                notice!("The migration was accepted, but reading its progress failed: {error}");
                return Ok(true);
            }
            Ok(Err(_)) | Err(_) => {}
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(report_unfinished(&account_id, last.as_ref()))
}

/// Fails if the account is known to be in another Raft group.
async fn check_group(client: &Client, account_id: &str, group: u32) -> Result<(), Superseded> {
    let request = GetAccountRequest { account_id: account_id.to_owned(), ..Default::default() };
    let account = client.send(&request).await.ok().and_then(|response| response.account);
    if account.is_some_and(|account| account.group != group) { Err(Superseded) } else { Ok(()) }
}

/// Explains what remains to be done. Returns `true` if the account has moved.
fn report_unfinished(account_id: &str, migration: Option<&AccountMigration>) -> bool {
    if let Some(migration) = migration.filter(|migration| migration.moved) {
        notice!("Account {account_id} is in g{}. The cleanup continues by itself.", migration.to);
        return true;
    }
    notice!(
        "Timed out. The migration stays pending; follow it with `tidegate cluster migrations`."
    );
    match migration {
        Some(AccountMigration { cancelable: true, from, .. }) => {
            let account_id = shell::quote(account_id);
            notice!("The account stays in g{from} until the migration starts.");
            notice!("To cancel it, run: tidegate cluster migrate-account {account_id} {from}");
        }
        Some(migration) => notice!("Note: {}.", migration_advice(migration)),
        None => {}
    }
    false
}
