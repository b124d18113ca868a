//! Replaces a store that its disk has damaged, once the other voters can do without it.
//!
//! [`Heal`] runs while the node uses an empty store in memory. [`TakeOver`] runs after the restart,
//! on the new store. See `docs/adr/0053-trust-a-store-or-set-it-aside.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use tidegate_audit::alarms::Rule;
use tidegate_audit_log::AuditLog;
use tidegate_base::Timeout;
use tidegate_cluster::{
    Cluster, NodeStatus, health,
    trust::{self, run_blocking, stale_peers, voters_file::KnownVoters},
};
use tidegate_model::record::Placement;
use tidegate_proto::peer::v1::ReadVoterStatusRequest;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::NotServing;

use crate::{
    error::ControllerError,
    proposal::{STEP_TIMEOUT, confirmed_view},
    runner::{Controller, Requeue},
};

/// The delay between two passes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of a read or a peer request.
const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(3);
/// How long a healing voter that stops responding is assumed to be restarting.
const RESTART_TIME: Duration = Duration::from_secs(30);
/// A node that has set aside this many damaged stores stops healing.
const DISK_FAULTS_MAX: usize = 3;
/// Salvaged records per append.
const APPEND_RECORDS: usize = 256;

const GUIDE: &str = "see docs/guides/operations.md#disk-failures";

/// The next step of a voter that is ready to heal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    /// No other voter is healing.
    Proceed,
    /// Waits for a voter with a higher ID, which yields unless it has already begun.
    WaitFor(NodeId),
    /// Withdraws until a voter with a lower ID has finished.
    YieldTo(NodeId),
}

/// Decides whose turn it is. Each voter announces itself before it asks the others, so in any pair
/// at least one sees the other. This is Burns and Lamport's algorithm for mutual exclusion.
fn next_turn(me: NodeId, healing: impl Iterator<Item = NodeId>) -> Turn {
    match healing.min() {
        None => Turn::Proceed,
        Some(other) if other < me => Turn::YieldTo(other),
        Some(other) => Turn::WaitFor(other),
    }
}

/// Sets the untrusted store aside and restarts the node.
#[derive(Default)]
pub(crate) struct Heal {
    /// The monotonic time at which each other voter last said that it was healing.
    healing: BTreeMap<NodeId, Duration>,
}

impl Controller for Heal {
    const NAME: &'static str = "heal";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let (trust, platform) = (Arc::clone(cluster.trust()), cluster.platform.as_ref());
        if let Some(obstacle) = self.find_obstacle(cluster).await? {
            if trust.set_obstacle(&obstacle) {
                tracing::error!("this node cannot replace its store yet: {obstacle}");
            }
            return Ok(Requeue::After(POLL_INTERVAL));
        }
        trust.set_obstacle("it is setting its files aside to rejoin");
        let now = platform.real_wall();
        if let Err(error) = run_blocking(platform, move || trust.set_aside(now)).await {
            cluster.trust().set_healing(false);
            cluster.trust().set_obstacle("it failed to set its files aside; read its log");
            return Err(error.into());
        }
        cluster.set_status(NodeStatus::RestartRequired(NotServing::ReplacingStore));
        Ok(Requeue::Done)
    }
}

impl Heal {
    /// Returns the reason why the store must stay in place, and the way out.
    async fn find_obstacle(
        &mut self,
        cluster: &Cluster,
    ) -> Result<Option<String>, ControllerError> {
        let trust = Arc::clone(cluster.trust());
        let faults = run_blocking(cluster.platform.as_ref(), move || trust.count_disk_faults());
        let faults = faults.await?;
        if faults >= DISK_FAULTS_MAX {
            return Ok(Some(format!(
                "its disk has damaged {faults} stores before. Replace the disk; {GUIDE}"
            )));
        }
        let voters = match confirm_quorums(cluster).await {
            Ok(voters) => voters,
            Err(obstacle) => {
                cluster.trust().set_healing(false);
                return Ok(Some(obstacle));
            }
        };
        cluster.trust().set_healing(true);
        self.ask_voters(cluster, voters).await;
        let other = match next_turn(cluster.me, self.healing.keys().copied()) {
            Turn::Proceed => return Ok(None),
            Turn::WaitFor(other) => other,
            Turn::YieldTo(other) => {
                cluster.trust().set_healing(false);
                other
            }
        };
        Ok(Some(format!("it will rejoin after {other} has")))
    }

    /// Updates the voters that are healing.
    async fn ask_voters(&mut self, cluster: &Cluster, voters: BTreeSet<NodeId>) {
        let requests = voters.into_iter().map(|node| async move {
            let request = cluster.peers().call(node, RESPONSE_TIMEOUT.get(), |mut c| async move {
                c.read_voter_status(ReadVoterStatusRequest {}).await
            });
            Some((node, request.await.ok()?.healing))
        });
        let responses = join_all(requests).await;
        let now = cluster.platform.monotonic();
        for (node, is_healing) in responses.into_iter().flatten() {
            if is_healing {
                self.healing.insert(node, now);
            } else {
                self.healing.remove(&node);
            }
        }
        self.healing.retain(|_, last_heard| now < *last_heard + RESTART_TIME);
    }
}

/// Checks that the directory and every Raft group in which this node votes have a quorum. This node
/// runs no log, so no quorum includes it. Returns the other voters of those groups.
async fn confirm_quorums(cluster: &Cluster) -> Result<BTreeSet<NodeId>, String> {
    if cluster.peers().known().is_empty() {
        return Err(format!("it knows no other node to copy from. Restore a backup; {GUIDE}"));
    }
    let no_quorum = |groups: &str| {
        format!(
            "it will rejoin once the other voters have a quorum in {groups}. If they are lost, \
             recover or restore the cluster; {GUIDE}"
        )
    };
    let view = confirmed_view(cluster, GroupId::DIRECTORY, STEP_TIMEOUT.get()).await;
    let view = view.map_err(|_| no_quorum("the directory"))?;
    let is_own = |placement: &&Placement| placement.members().any(|node| node == cluster.me.0);
    let placements: Vec<&Placement> = view.directory.placements().filter(is_own).collect();
    let reads = placements.iter().map(|placement| async {
        let group = GroupId(placement.group);
        cluster.read_index(group, RESPONSE_TIMEOUT.get()).await.is_err().then(|| group.to_string())
    });
    let blocked: Vec<String> = join_all(reads).await.into_iter().flatten().collect();
    if !blocked.is_empty() {
        return Err(no_quorum(&blocked.join(", ")));
    }
    let voters = placements.iter().flat_map(|placement| placement.members()).map(NodeId);
    Ok(voters.filter(|node| *node != cluster.me).collect())
}

/// Appends the old store's denials, reports what may be lost, and ends this node's turn to heal.
pub(crate) struct TakeOver {
    audit_log: Arc<AuditLog>,
    is_reported: bool,
}

impl TakeOver {
    pub(crate) fn new(audit_log: Arc<AuditLog>) -> Self {
        Self { audit_log, is_reported: false }
    }
}

impl Controller for TakeOver {
    const NAME: &'static str = "take_over";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        if !cluster.trust().is_healing() {
            return Ok(Requeue::Done);
        }
        // Peers accept this node's records only after its new key is registered.
        if cluster.is_store_incomplete()
            || !cluster.attestation().is_registered(&cluster.views.load())
        {
            return Ok(Requeue::After(POLL_INTERVAL));
        }
        if !self.is_reported
            && let Some(salvaged) = trust::read_salvaged(cluster.store(), cluster.me)?
        {
            for writes in salvaged.writes.chunks(APPEND_RECORDS) {
                cluster.local_log().append(writes.to_vec()).await?;
            }
            cluster.serving().set(NotServing::RestoringDenials, false);
            if let Some(message) = salvaged.alarm {
                self.audit_log.report(Rule::RecordsLost, self.audit_log.operator(), message);
            }
            self.is_reported = true;
            // The alarm becomes durable meanwhile.
            return Ok(Requeue::After(POLL_INTERVAL));
        }
        if !health::voter_readiness(cluster).is_empty() {
            return Ok(Requeue::After(POLL_INTERVAL));
        }
        trust::delete_salvaged(cluster.store()).await?;
        cluster.trust().set_healing(false);
        tracing::warn!("this node has rejoined with a new store");
        Ok(Requeue::Done)
    }
}

/// Keeps the `VOTERS` file current, so that [`Heal`] finds the cluster without the store.
#[derive(Default)]
pub(crate) struct RememberVoters {
    written: Option<KnownVoters>,
}

impl Controller for RememberVoters {
    const NAME: &'static str = "remember_voters";
    const DEBOUNCE: Duration = POLL_INTERVAL;
    const RETRY_DELAY: Duration = Duration::from_secs(10);

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let view = cluster.views.load();
        let voters = KnownVoters::of(&view, cluster.me);
        // A directory that is still being fetched can list the voters of long ago.
        let is_known =
            view.directory.cluster().is_some() && !cluster.attestation().is_learning_directory();
        if is_known && self.written.as_ref() != Some(&voters) {
            let (disk, contents) = (Arc::clone(cluster.trust().disk()), voters.clone());
            let write = move || disk.files().map_or(Ok(()), |files| contents.write(files));
            run_blocking(cluster.platform.as_ref(), write).await?;
            self.written = Some(voters);
            if let Some(problem) = stale_peers::describe(&cluster.config, &view) {
                tracing::warn!("{problem}; see docs/guides/operations.md#update-a-nodes-peers");
            }
        }
        Ok(Requeue::on_view((!is_known).then_some(POLL_INTERVAL)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_id_heals_first() {
        let turn = |healing: &[u64]| next_turn(NodeId(3), healing.iter().copied().map(NodeId));
        assert_eq!(turn(&[]), Turn::Proceed);
        assert_eq!(turn(&[5, 4]), Turn::WaitFor(NodeId(4)));
        assert_eq!(turn(&[5, 2]), Turn::YieldTo(NodeId(2)));
    }
}
