//! Account closure: the account's Raft group erases it in batches, then the directory removes it.

use tidegate_cluster::Cluster;
use tidegate_model::{
    Command, Envelope, Reply,
    command::{EraseAccount, ForgetAccount},
    record::AccountPlacement,
};
use tidegate_replica::GroupId;
use tidegate_service::Reason;

use super::{STEP_TIMEOUT, log_failure, system_caller};

/// Records erased per log entry. They are gossiped together and must fit in a peer message.
const RECORDS_MAX: u32 = 1_000;

fn envelope(account: u64, command: Command) -> Envelope {
    // Every step is idempotent, so it needs no idempotency record.
    Envelope {
        account,
        caller: Some(system_caller()),
        command: Some(command),
        ..Envelope::default()
    }
}

/// Erases a closed account. If a step fails, the next pass starts over.
pub(super) async fn erase(cluster: &Cluster, account: &AccountPlacement) {
    let number = account.account;
    loop {
        let step = EraseAccount { records_max: RECORDS_MAX };
        let step = envelope(number, Command::EraseAccount(step));
        match cluster.propose(GroupId(account.group), &step, STEP_TIMEOUT).await {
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
        cluster.propose(GroupId::DIRECTORY, &envelope(number, forget), STEP_TIMEOUT).await,
    );
}
