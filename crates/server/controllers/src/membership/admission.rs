//! Admits a new or rolled-back store, and claims a Raft ID wherever this node lacks a log.
//!
//! [`crate::topology`] creates the log once the directory shows the claim, and the group's leader
//! then adds it as a learner. See `docs/adr/0042-give-each-raft-log-its-own-id.md`.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use tidegate_base::Timeout;
use tidegate_cluster::{Cluster, NodeStatus, gossip::max_staleness};
use tidegate_consensus::LogIdentity;
use tidegate_model::{
    Command,
    command::{ClaimLogs, LogClaim},
    record::Placement,
};
use tidegate_replica::GroupId;
use tidegate_service::{NotServing, Reason, View};
use tidegate_store::{Batch, Tree};

use super::{bootstrap_permit, rejoin::has_discarded_entries, startup_checks::check_key};
use crate::{
    error::ControllerError,
    proposal::{confirmed_view, propose_and_wait, system_envelope},
    rollback_detection::{self, StoreCheck, StoreCounters},
    runner::{Controller, Requeue},
    store_status::{StatusRow, claim_key, read_claim},
};

/// The delay between passes while a Raft group in which this node should vote is not running.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The delay between passes while the node is waiting for something.
const WAIT_INTERVAL: Duration = Duration::from_millis(100);
/// The same after a wait of [`WARN_INTERVAL`], so that many new nodes do not overload the voters.
const LONG_WAIT_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of a read or a peer request.
const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(5);
/// A view at most this stale counts as caught up.
const MAX_STALENESS: Duration = Duration::from_secs(5);
/// How often a waiting node logs the reason, and checks its cluster key again.
const WARN_INTERVAL: Duration = Duration::from_secs(10);
/// The most claims that fit in a command that a node issues about itself.
const CLAIMS_MAX: usize = 20;

/// The reason why a node is waiting, for the operator, or `None` if it is not.
type Waiting = Option<String>;

/// Admits this node's store, and claims its Raft IDs.
pub(crate) struct Admission {
    counters: Arc<StoreCounters>,
    /// The monotonic time of the last warning, or at which the wait began.
    waiting_since: Option<Duration>,
    /// True if the current wait has been logged.
    has_warned: bool,
    /// True once a permit that was left in the data directory has been deleted.
    is_permit_deleted: bool,
}

impl Admission {
    pub(crate) fn new(counters: Arc<StoreCounters>) -> Self {
        Self { counters, waiting_since: None, has_warned: false, is_permit_deleted: false }
    }
}

impl Controller for Admission {
    const NAME: &'static str = "admission";
    const DEBOUNCE: Duration = Duration::from_millis(20);
    const RETRY_DELAY: Duration = WAIT_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let has_cluster = cluster.views.load().directory.cluster().is_some();
        if has_cluster && !core::mem::replace(&mut self.is_permit_deleted, true) {
            bootstrap_permit::delete(cluster)?;
        }
        let waiting = if has_cluster {
            admit(cluster, &self.counters).await?
        } else {
            bootstrap_permit::bootstrap(cluster, &self.counters.status).await?
        };
        let now = cluster.platform.monotonic();
        self.waiting_since = waiting.as_ref().and(self.waiting_since.or(Some(now)));
        self.has_warned &= waiting.is_some();
        if let Some(reason) = &waiting
            && self.waiting_since.take_if(|since| now >= *since + WARN_INTERVAL).is_some()
        {
            tracing::warn!(%reason, "this node cannot vote yet");
            self.has_warned = true;
            // The peers may have been down or slow during the check at startup.
            if !has_cluster && check_key(cluster, RESPONSE_TIMEOUT.get()).await.is_err() {
                // The next start fails with the reason.
                cluster.set_status(NodeStatus::RestartRequired(NotServing::WrongClusterKey));
            }
        }
        if waiting.is_some() {
            let interval = if self.has_warned { LONG_WAIT_INTERVAL } else { WAIT_INTERVAL };
            return Ok(Requeue::on_view(Some(interval)));
        }
        // The deletion of a log is no event.
        Ok(Requeue::on_view(has_stopped_group(cluster).then_some(POLL_INTERVAL)))
    }
}

fn has_stopped_group(cluster: &Cluster) -> bool {
    cluster.views.load().directory.placements().any(|placement| {
        placement.log_of(cluster.me.0).is_some()
            && cluster.group(GroupId(placement.group)).is_none()
    })
}

/// Returns a claim for each Raft group in which this node needs a log. The claim's number is 0
/// unless one is pending.
fn needed_claims(cluster: &Cluster, view: &View) -> Result<Vec<LogClaim>, ControllerError> {
    let mut claims = Vec::new();
    for placement in view.directory.placements() {
        let (group, generation) = (GroupId(placement.group), placement.generation());
        let Some(expected) = placement.log_of(cluster.me.0) else { continue };
        if cluster.group(group).is_some() || cluster.recoveries().in_progress(view, group).is_some()
        {
            continue;
        }
        // In this order, because creating the log deletes the claim.
        let claim = read_claim(cluster.store(), group)?;
        let log = LogIdentity::read(group, cluster.store())?;
        if claim != Some(expected.claim) && log.is_none_or(|log| log.is_abandoned) {
            let claim = claim.unwrap_or_default();
            claims.push(LogClaim { group: group.0, generation, expected, claim });
        }
    }
    Ok(claims)
}

/// Returns the Raft groups whose log this node has lost or abandoned, and has not replaced yet.
pub fn lost_logs(cluster: &Cluster) -> Result<Vec<u32>, ControllerError> {
    let claims = needed_claims(cluster, &cluster.views.load())?.into_iter();
    Ok(claims.filter(|claim| claim.expected.claim != 0).map(|claim| claim.group).collect())
}

async fn admit(cluster: &Cluster, counters: &StoreCounters) -> Result<Waiting, ControllerError> {
    let (status, view) = (counters.status.get(), cluster.views.load());
    let is_behind = status.is_behind && (status.is_new || !is_caught_up(cluster, &view));
    if is_behind != status.is_behind {
        counters.status.write(StatusRow::default(), Batch::default()).await?;
    }
    if !status.is_new && needed_claims(cluster, &view)?.is_empty() {
        return Ok(is_behind.then(|| "this node's store has not caught up yet".to_owned()));
    }
    let view = match confirmed_view(cluster, GroupId::DIRECTORY, RESPONSE_TIMEOUT.get()).await {
        Ok(view) => view,
        Err(error) => return Ok(Some(format!("cannot read the directory: {}", error.message))),
    };
    if has_discarded_entries(cluster, cluster.store())? {
        return Ok(Some("this node has changes that a recovery discarded".to_owned()));
    }
    let (mut claims, mut blocked) = (Vec::new(), Vec::new());
    // A lost log may still return, and is needed if the group has no quorum without it.
    let checks = needed_claims(cluster, &view)?.into_iter().map(|claim| async move {
        let read = cluster.read_index(GroupId(claim.group), RESPONSE_TIMEOUT.get());
        (claim, claim.expected.claim == 0 || read.await.is_ok())
    });
    for (claim, is_allowed) in join_all(checks).await {
        if is_allowed { claims.push(claim) } else { blocked.push(format!("g{}", claim.group)) }
    }
    if status.is_new && (blocked.is_empty() || !claims.is_empty()) {
        take_over_node_id(cluster, counters).await?;
    }
    // A roster must have this store's key before its log can lead.
    if cluster.attestation().is_registered(&view) && !counters.status.get().is_new {
        for claims in claims.chunks(CLAIMS_MAX) {
            match propose(cluster, claims.to_vec()).await {
                Err(ControllerError::Service(error)) if error.reason == Reason::NotReady => {
                    return Ok(Some(
                        "a recovery has not finished; run `tidegate doctor`".to_owned(),
                    ));
                }
                result => result?,
            }
        }
    }
    Ok(Some(if blocked.is_empty() {
        "waiting for the directory to record this node's key and logs".to_owned()
    } else {
        let groups = blocked.join(", ");
        format!(
            "this node has lost its log of {groups}, and there is no quorum without it; \
             run `tidegate doctor`"
        )
    }))
}

/// Makes this store the one that the peers remember for the node, unless another one is running.
async fn take_over_node_id(
    cluster: &Cluster,
    counters: &StoreCounters,
) -> Result<(), ControllerError> {
    let check = rollback_detection::check_store(cluster, counters).await;
    if check == StoreCheck::DuplicateNode {
        // The next start knows the directory, and fails with the reason.
        cluster.set_status(NodeStatus::RestartRequired(NotServing::DuplicateNode));
        return Ok(());
    }
    rollback_detection::skip_ahead(cluster, counters).await?;
    // With a partial state, the node would tell clients that their keys do not exist.
    let status = StatusRow { is_new: false, is_behind: true };
    Ok(counters.status.write(status, Batch::default()).await?)
}

/// Stores a number for each new claim, proposes the claims, and waits until the view has them.
async fn propose(cluster: &Cluster, mut claims: Vec<LogClaim>) -> Result<(), ControllerError> {
    let mut batch = Batch::default();
    for claim in claims.iter_mut().filter(|claim| claim.claim == 0) {
        let (group, mut random) = (GroupId(claim.group), [0; 8]);
        if claim.expected.claim != 0 {
            tracing::warn!(%group, "this node has lost its log; rejoining under a new Raft ID");
        }
        cluster.platform.entropy(&mut random);
        claim.claim = u64::from_be_bytes(random) | 1;
        batch.put(Tree::Meta, claim_key(group), claim.claim.to_be_bytes().to_vec());
    }
    cluster.store().committer().commit(&batch).await?;
    let envelope = system_envelope(0, Command::ClaimLogs(ClaimLogs { node: cluster.me.0, claims }));
    Ok(propose_and_wait(cluster, &envelope).await?)
}

/// Returns true once every group has been fresh here. A group with its own voters only blocks its
/// own accounts, so that a compromised node or a lost region cannot block all others.
fn is_caught_up(cluster: &Cluster, view: &View) -> bool {
    let (fresh, now) = (cluster.gossip().freshness.load(), cluster.platform.monotonic());
    let is_serving = !cluster.is_store_incomplete();
    let is_stale = |placement: &&Placement| {
        let group = GroupId(placement.group);
        (!is_serving || view.unsynced.contains(&group))
            && max_staleness(&fresh, now, &[group]).is_none_or(|age| age > MAX_STALENESS)
    };
    let waiting = || view.directory.placements().filter(is_stale);
    if !is_serving
        && waiting()
            .flat_map(Placement::members)
            .any(|node| view.directory.is_trusted_voter(node, GroupId::DIRECTORY))
    {
        return false;
    }
    let stale = waiting().map(|placement| GroupId(placement.group)).collect();
    if view.unsynced != stale {
        cluster.views.publish(|view| view.unsynced = stale);
    }
    let is_done = waiting().next().is_none();
    if !is_done {
        cluster.serving().set(NotServing::CatchingUp, false);
    }
    is_done
}
