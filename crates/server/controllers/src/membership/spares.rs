//! Swaps a spare for a dead voter, on the directory's leader. [`super::voters`] then makes the
//! change. See `docs/adr/0057-swap-a-spare-for-a-dead-voter.md`.

mod plan;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join_all;
use tidegate_audit::alarms::Rule;
use tidegate_audit_log::AuditLog;
use tidegate_base::{Timeout, units};
use tidegate_cluster::{Cluster, health, sealing};
use tidegate_model::membership::{BeginSwap, EndSwap, MembershipChange};
use tidegate_proto::peer::v1::ReadVoterStatusRequest;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::View;

use self::plan::{Observation, Planner, Statuses, Step};
use crate::{
    error::ControllerError,
    proposal::{propose_and_wait, system_envelope},
    runner::{Controller, Requeue},
    sealing_keys::can_decrypt_secrets,
};

/// The delay between passes while a voter is silent or a swap is in progress.
const PASS_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a node's status.
const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(3);

/// Replaces dead voters with spares.
pub(crate) struct Spares {
    audit_log: Arc<AuditLog>,
    planner: Planner,
    /// The swap in progress, once this node has raised its alarm.
    reported: Option<BeginSwap>,
}

impl Controller for Spares {
    const NAME: &'static str = "spares";
    const VOTERS_ONLY: bool = true;
    const DEBOUNCE: Duration = PASS_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let view = cluster.views.load();
        if view.directory.swap_in_progress().is_none() {
            self.reported = None;
        }
        let has_spare = view.directory.spares().next().is_some();
        if !has_spare || !is_in_charge(cluster, &view) || !has_work(cluster, &view) {
            self.planner = Planner::default();
            let peers = has_spare && cluster.leads(GroupId::DIRECTORY);
            return Ok(Requeue::On { view: true, peers, within: None });
        }
        // The swap ends in a later pass, so the next leader raises the alarm if this one fails.
        if self.report_swap(&view) {
            return Ok(Requeue::After(PASS_INTERVAL));
        }
        let statuses = read_statuses(cluster, &view).await;
        let has_keys = |spare: u64| {
            let proof = statuses.get(&spare).map(|status| &*status.sealing_proof);
            sealing::is_spare_proof(&view, cluster.cluster_key(), spare, proof.unwrap_or_default())
                && can_decrypt_secrets(&view, spare)
        };
        let observation = Observation {
            directory: &view.directory,
            statuses: &statuses,
            has_keys: &has_keys,
            now: cluster.clock().running_time(),
        };
        let step = self.planner.next_step(&observation);
        if let Some(step) = step.filter(|_| is_in_charge(cluster, &cluster.views.load())) {
            self.execute(cluster, step).await?;
        }
        Ok(Requeue::After(PASS_INTERVAL))
    }
}

impl Spares {
    pub(crate) fn new(audit_log: Arc<AuditLog>) -> Self {
        Self { audit_log, planner: Planner::default(), reported: None }
    }

    /// Raises the alarm for the swap in progress. Returns false if there is none to raise.
    fn report_swap(&mut self, view: &View) -> bool {
        let Some((node, spare)) = view.directory.swap_in_progress() else { return false };
        let swap = BeginSwap { spare: node.id, voter: spare.replaces };
        if self.reported.replace(swap) == Some(swap) {
            return false;
        }
        self.raise(format!(
            "the voter n{} has not responded for {}, so the spare n{} is replacing it; waits \
             still count the old voter, so reconnect it, or stop and decommission it",
            swap.voter,
            units::duration(Duration::from_millis(spare.replace_after)),
            swap.spare
        ));
        true
    }

    fn raise(&self, message: String) {
        self.audit_log.report(Rule::VoterReplaced, self.audit_log.operator(), message);
    }

    async fn execute(&self, cluster: &Cluster, step: Step) -> Result<(), ControllerError> {
        let change = match step {
            Step::Begin { spare, voter } => MembershipChange::BeginSwap(BeginSwap { spare, voter }),
            // The old voter may still serve its clients, so it stays a member that waits count.
            Step::Finish { spare, voter } | Step::Cancel { spare, voter } => {
                MembershipChange::EndSwap(EndSwap { spare, voter, evict: false })
            }
        };
        propose_and_wait(cluster, &system_envelope(0, change)).await?;
        tracing::info!(?step, "committed a step of a swap");
        if let Step::Cancel { spare, voter } = step {
            self.raise(format!("the spare n{spare} failed before it had replaced n{voter}"));
        }
        Ok(())
    }
}

/// Returns true if this node leads the directory, and no operator is recovering a Raft group.
fn is_in_charge(cluster: &Cluster, view: &View) -> bool {
    let mut groups = view.directory.placements().map(|placement| GroupId(placement.group));
    cluster.leads(GroupId::DIRECTORY)
        && groups.all(|group| cluster.recoveries().in_progress(view, group).is_none())
}

/// Returns true if a swap is in progress, or a voter does not answer this node.
fn has_work(cluster: &Cluster, view: &View) -> bool {
    let mut voters = view.directory.trusted_voters().map(|voter| NodeId(voter.id));
    view.directory.swap_in_progress().is_some()
        || voters.any(|voter| voter != cluster.me && !cluster.peers().contact(voter).is_answering)
}

/// Asks every voter and spare for its status, and the voter that a spare is replacing.
async fn read_statuses(cluster: &Cluster, view: &View) -> Statuses {
    let directory = &view.directory;
    let mut nodes: BTreeSet<u64> = directory.trusted_voters().map(|node| node.id).collect();
    nodes.extend(directory.spares().flat_map(|(node, spare)| [node.id, spare.replaces]));
    nodes.retain(|node| directory.node(*node).is_some() && !directory.is_revoked(*node));
    let requests = nodes.into_iter().map(|node| async move {
        if node == cluster.me.0 {
            return Some((node, health::voter_status(cluster, cluster.me)));
        }
        let request =
            cluster.peers().call(NodeId(node), RESPONSE_TIMEOUT.get(), |mut client| async move {
                client.read_voter_status(ReadVoterStatusRequest {}).await
            });
        Some((node, request.await.ok()?))
    });
    join_all(requests).await.into_iter().flatten().collect()
}
