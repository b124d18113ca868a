//! Proposes the cluster's own commands, and reads the state that a leader has confirmed.

use std::{sync::Arc, time::Duration};

use tidegate_base::Timeout;
use tidegate_cluster::Cluster;
use tidegate_model::{CallerRef, Command, Envelope, command::caller_kind};
use tidegate_replica::{Clock, GroupId};
use tidegate_service::{Reason, ServiceError, View};

/// The default timeout of a proposal, and of the wait for its entry.
pub(crate) const STEP_TIMEOUT: Timeout = Timeout::from_secs(5);

/// Wraps a command that the cluster issues itself. `account` is 0 if it concerns no account.
pub fn system_envelope(account: u64, command: impl Into<Command>) -> Envelope {
    let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
    Envelope { account, caller, command: Some(command.into()), ..Envelope::default() }
}

/// Wraps a command that is issued with only the authority of a node.
pub(crate) fn node_envelope(command: impl Into<Command>) -> Envelope {
    let caller = Some(CallerRef { kind: caller_kind::NODE, ..CallerRef::default() });
    Envelope { caller, ..system_envelope(0, command) }
}

/// Commits a command, and returns its log index.
pub(crate) async fn propose(
    cluster: &Cluster,
    group: GroupId,
    envelope: &Envelope,
) -> Result<u64, ServiceError> {
    cluster.propose(group, envelope, STEP_TIMEOUT.get()).await.map(|(index, _)| index)
}

/// Commits a command to the directory, and gives the view time to receive it. Otherwise a node that
/// lags would repeat the command, and every entry goes to every node.
pub(crate) async fn propose_and_wait(
    cluster: &Cluster,
    envelope: &Envelope,
) -> Result<(), ServiceError> {
    let index = propose(cluster, GroupId::DIRECTORY, envelope).await?;
    cluster.wait_for_entry(GroupId::DIRECTORY, index, STEP_TIMEOUT.get()).await;
    Ok(())
}

/// Returns a view in which the state of `group` is no older than this call.
pub(crate) async fn confirmed_view(
    cluster: &Cluster,
    group: GroupId,
    timeout: Duration,
) -> Result<Arc<View>, ServiceError> {
    wait_for_view(cluster, &cluster.read_index(group, timeout).await?, timeout).await
}

/// Returns a view that covers `positions`.
pub(crate) async fn wait_for_view(
    cluster: &Cluster,
    positions: &Clock,
    timeout: Duration,
) -> Result<Arc<View>, ServiceError> {
    cluster.views.wait_for(positions, timeout).await.ok_or_else(|| {
        ServiceError::new(Reason::NotReady, "timed out waiting for the local view to catch up")
    })
}
