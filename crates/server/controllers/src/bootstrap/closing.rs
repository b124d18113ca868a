//! Account closure: the account's Raft group erases it in batches, then the directory removes it.

use tidegate_cluster::Cluster;
use tidegate_model::{
    Command, Reply,
    command::{EraseAccount, ExpireAccount, ForgetAccount},
    record::AccountPlacement,
};
use tidegate_replica::GroupId;
use tidegate_service::Reason;

use super::log_failure;
use crate::proposal::{STEP_TIMEOUT, propose, system_envelope};

/// Records erased per log entry. They are gossiped together and must fit in a peer message.
const RECORDS_MAX: u32 = 1_000;

/// Starts the deletion of a suspended account, unless it has been reopened in the meantime.
pub(super) async fn expire(cluster: &Cluster, account: &AccountPlacement) {
    let expire = Command::ExpireAccount(ExpireAccount { account: account.account });
    let expire = system_envelope(account.account, expire);
    log_failure(
        "failed to start deleting a closed account",
        propose(cluster, GroupId::DIRECTORY, &expire).await,
    );
}

/// Erases a closed account. If a step fails, the next pass starts over.
pub(super) async fn erase(cluster: &Cluster, account: &AccountPlacement) {
    let number = account.account;
    // Every step is idempotent, so it needs no idempotency record.
    loop {
        let step = EraseAccount { records_max: RECORDS_MAX };
        let step = system_envelope(number, Command::EraseAccount(step));
        match cluster.propose(GroupId(account.group), &step, STEP_TIMEOUT.get()).await {
            Ok((_, reply)) if matches!(reply.reply, Some(Reply::Done(true))) => break,
            Ok(_more) => {}
            // It is already erased.
            Err(error) if error.reason == Reason::AccountNotFound => break,
            Err(error) => {
                tracing::debug!(%error, account = number, "failed to erase account; will retry");
                return;
            }
        }
    }
    let forget = Command::ForgetAccount(ForgetAccount { account: number });
    log_failure(
        "failed to remove account from the directory",
        propose(cluster, GroupId::DIRECTORY, &system_envelope(number, forget)).await,
    );
}
