//! Detects a store that was restored from an old copy, and two nodes that share an ID.
//!
//! A restored voter has lost what it acknowledged, and cannot detect that alone. So each node
//! increments a durable counter while its store changes, and announces the signed value. A starting
//! node queries its peers. If they remember a higher count, it abandons its logs and gets new ones
//! ([`crate::membership::admission`]). If the count keeps advancing in the meantime, another
//! node is running with its ID.
//!
//! Only the node's own signature or a directory voter's assertion counts, so a read replica cannot
//! make a node discard its store.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use parking_lot::Mutex;
use prost::Message;
use tidegate_cluster::{Cluster, NodeStatus, StopReason, forks};
use tidegate_consensus::Group;
use tidegate_proto::peer::v1::{
    ReportStoreCounterRequest, ReportStoreCounterResponse, SignedHistory, SignedStoreCounter,
};
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};
use tokio::task::JoinSet;

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
    store_status::StoreStatus,
};

/// The key of the row in the store.
const STORE_KEY: &str = "marks";
/// How often a node announces its counter.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node checks whether its store has changed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of a peer request. It is not scaled, because duplicate nodes are only detected if an
/// exchange ends within [`LIVENESS_WINDOW`] and [`RECENT_MS`].
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of the second attempt to check the store, after no peer responded to the first.
const SLOW_RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a stopping node waits for its final announcement.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(300);
/// An announcement younger than this may be from a node that is still running.
const RECENT_MS: u64 = 5_000;
/// A running node announces its counter at least once in this window.
const LIVENESS_WINDOW: Duration = Duration::from_millis(1_500);
/// A readmitted store skips this far ahead, to also pass counts that only an offline node knows.
const ADMISSION_STEP: u64 = 1 << 32;
/// The limit on remembered nodes, which keeps the row at about 64 KiB.
const NODES_MAX: usize = 448;

/// The persisted counters.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StoredCounters {
    /// This store's counter.
    #[prost(uint64, tag = "1")]
    count: u64,
    /// The latest counter of each other node.
    #[prost(message, repeated, tag = "2")]
    others: Vec<SignedStoreCounter>,
}

/// Orders counters from oldest to newest.
fn sort_key(counter: &SignedStoreCounter) -> (u64, u64) {
    (counter.count, counter.time)
}

/// Returns true if the store of `counter` never wrote `known`. The count alone is not enough: a
/// copy that runs long enough overtakes the original.
fn has_forgotten(counter: &SignedStoreCounter, known: &SignedStoreCounter) -> bool {
    known.run != counter.run && known.count > counter.initial_count
}

/// The store counters of this node and its peers.
#[derive(Debug)]
pub struct StoreCounters {
    store: NodeStore,
    pub(crate) status: StoreStatus,
    /// A random ID of this process's run.
    run: u64,
    /// The start of this run, in milliseconds since the Unix epoch.
    started: u64,
    count: AtomicU64,
    /// The count at the start of this run.
    initial_count: AtomicU64,
    /// The monotonic time at which each node last announced its counter.
    last_announced: Mutex<BTreeMap<u64, Duration>>,
    others: Mutex<BTreeMap<u64, SignedStoreCounter>>,
}

impl StoreCounters {
    /// Loads the counters from the store.
    pub(crate) fn open(cluster: &Cluster, status: StoreStatus) -> Result<Self, StoreError> {
        let (store, platform) = (cluster.store(), &cluster.platform);
        let stored = store.metadata(STORE_KEY)?.map(StoredCounters::decode).transpose();
        let stored =
            stored.map_err(|e| StoreError::Corrupt(format!("invalid store counters: {e}")))?;
        let StoredCounters { count, others } = stored.unwrap_or_default();
        let mut run = [0; 8];
        platform.entropy(&mut run);
        Ok(Self {
            store: store.clone(),
            status,
            run: u64::from_le_bytes(run),
            started: platform.real_wall().0,
            count: AtomicU64::new(count),
            initial_count: AtomicU64::new(count),
            last_announced: Mutex::default(),
            others: Mutex::new(others.into_iter().map(|counter| (counter.node, counter)).collect()),
        })
    }

    fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// Persists a count, along with the counters of the nodes that are still members.
    async fn write(
        &self,
        mut batch: Batch,
        count: u64,
        is_member: impl Fn(u64) -> bool,
    ) -> Result<(), StoreError> {
        let others: Vec<SignedStoreCounter> = {
            let mut others = self.others.lock();
            others.retain(|node, _| is_member(*node));
            others.values().cloned().collect()
        };
        batch.put(Tree::Store, STORE_KEY, StoredCounters { count, others }.encode_to_vec());
        self.store.committer().commit(&batch).await?;
        self.count.fetch_max(count, Ordering::AcqRel);
        Ok(())
    }
}

/// Records a peer's counter and histories, and returns its previous counter.
pub fn handle(
    cluster: &Cluster,
    counters: &StoreCounters,
    request: ReportStoreCounterRequest,
) -> ReportStoreCounterResponse {
    let announced = request
        .counter
        .filter(|m| m.node == request.node && cluster.attestation().verify_counter(m));
    let now = cluster.platform.monotonic();
    let (mut others, mut last_announced) = (counters.others.lock(), counters.last_announced.lock());
    let known = others.get(&request.node).cloned();
    // The connected node keeps its ID, so that a restore drill does not stop production.
    let is_running = last_announced
        .get(&request.node)
        .is_some_and(|at| now.saturating_sub(*at) < LIVENESS_WINDOW);
    let is_duplicate = |counter: &SignedStoreCounter| {
        is_running && known.as_ref().is_some_and(|k| k.run != counter.run && !k.is_final)
    };
    let announced = announced.filter(|counter| !is_duplicate(counter));
    let is_newer = |counter: &&SignedStoreCounter| match &known {
        Some(known) => sort_key(known) < sort_key(counter) && !has_forgotten(counter, known),
        None => others.len() < NODES_MAX,
    };
    let next = announced.as_ref().filter(is_newer);
    if let Some(counter) = next {
        others.insert(counter.node, counter.clone());
        last_announced.insert(counter.node, now);
        last_announced.retain(|node, _| others.contains_key(node));
    }
    drop((others, last_announced));
    if next.is_none() {
        forks::sign_local_histories(cluster);
    }
    if announced.is_some() {
        forks::record_histories(cluster, &request.histories);
    }
    ReportStoreCounterResponse {
        newest: known,
        histories: forks::known_histories(cluster, next.is_none()),
    }
}

/// The combined responses of all peers.
struct Responses {
    /// Each peer's counter of an earlier run of this node, or of another node with its ID.
    earlier: BTreeMap<NodeId, SignedStoreCounter>,
    /// True if at least half of the responding peers remember this run.
    is_connected: bool,
    /// The histories from each peer that responded.
    histories: Vec<Vec<SignedHistory>>,
}

impl Responses {
    fn newest(&self) -> Option<&SignedStoreCounter> {
        self.earlier.values().max_by_key(|counter| sort_key(counter))
    }

    /// Returns true if the newest run in `before` has announced its counter again. A peer that was
    /// absent then does not count, because it may have just started with a stored counter.
    fn has_advanced_since(&self, before: &Self) -> bool {
        let Some(last) = before.newest() else { return false };
        self.earlier.iter().any(|(peer, counter)| {
            before.earlier.contains_key(peer) && counter.run == last.run && counter.time > last.time
        })
    }

    fn record_histories(&self, cluster: &Cluster) {
        for histories in &self.histories {
            forks::record_histories(cluster, histories);
        }
    }
}

/// Queries the linked peers. With a `counter`, also sends it and this node's histories.
async fn exchange(
    cluster: &Cluster,
    counters: &StoreCounters,
    counter: Option<SignedStoreCounter>,
    timeout: Duration,
) -> Responses {
    let mut histories = Vec::new();
    if counter.is_some() {
        histories = forks::sign_local_histories(cluster);
        histories.extend(forks::known_histories(cluster, false));
    }
    let request = ReportStoreCounterRequest { node: cluster.me.0, counter, histories };
    let peers = cluster.peers().linked();
    let requests = peers.iter().map(|peer| {
        let request = request.clone();
        cluster
            .peers()
            .call(*peer, timeout, |mut c| async move { c.report_store_counter(request).await })
    });
    let responses =
        peers.iter().zip(join_all(requests).await).filter_map(|(peer, a)| Some((*peer, a.ok()?)));
    let (reported, histories): (Vec<_>, Vec<_>) = responses
        .map(|(peer, a)| {
            let counter = a.newest.filter(|m| m.run == counters.run || is_own(cluster, peer, m));
            (counter.map(|counter| (peer, counter)), a.histories)
        })
        .unzip();
    let (current, earlier): (BTreeMap<_, _>, _) =
        reported.into_iter().flatten().partition(|(_, m)| m.run == counters.run);
    Responses { is_connected: 2 * current.len() >= histories.len(), earlier, histories }
}

/// Returns true if a store with this node's ID produced the counter that `peer` reports. An old
/// copy does not know the keys of later stores; directory voters do, and attest all keys anyway.
fn is_own(cluster: &Cluster, peer: NodeId, counter: &SignedStoreCounter) -> bool {
    let view = cluster.views.load();
    let is_directory_voter = view.directory.is_trusted_voter(peer.0, GroupId::DIRECTORY);
    counter.node == cluster.me.0
        && (is_directory_voter || cluster.attestation().verify_counter(counter))
}

/// Fetches all peers' histories and checks them for forks.
pub(crate) async fn exchange_histories(cluster: &Cluster, counters: &StoreCounters) {
    exchange(cluster, counters, None, RESPONSE_TIMEOUT).await.record_histories(cluster);
}

/// The result of checking this node's store against the counters that its peers remember.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreCheck {
    /// No peer remembers a higher count.
    Current,
    /// The store is an old copy.
    RolledBack,
    /// Another node is running with the same ID.
    DuplicateNode,
}

/// Queries all peers, and tries again if none responds. Opening the first connections can take
/// longer than [`RESPONSE_TIMEOUT`] on a loaded machine.
async fn query_peers(cluster: &Cluster, counters: &StoreCounters) -> Responses {
    let responses = exchange(cluster, counters, None, RESPONSE_TIMEOUT).await;
    if responses.histories.is_empty() {
        return exchange(cluster, counters, None, SLOW_RESPONSE_TIMEOUT).await;
    }
    responses
}

/// Waits for a later announcement from the same run.
async fn next_announcement(
    cluster: &Cluster,
    counters: &StoreCounters,
    before: &Responses,
) -> Option<Responses> {
    tokio::time::sleep(LIVENESS_WINDOW).await;
    let responses = query_peers(cluster, counters).await;
    responses.has_advanced_since(before).then_some(responses)
}

/// Checks this node's store against the counters and histories that its peers remember.
pub(crate) async fn check_store(cluster: &Cluster, counters: &StoreCounters) -> StoreCheck {
    let responses = query_peers(cluster, counters).await;
    if let Some(first) = responses.newest().filter(|first| !first.is_final)
        && cluster.platform.real_wall().0.abs_diff(first.time) < RECENT_MS
        && let Some(second) = next_announcement(cluster, counters, &responses).await
        // An announcement from this store's previous run may have been in flight when it crashed.
        && next_announcement(cluster, counters, &second).await.is_some()
    {
        return StoreCheck::DuplicateNode;
    }
    forks::sign_local_histories(cluster);
    responses.record_histories(cluster);
    let is_older = responses.newest().is_some_and(|newest| newest.count > counters.count());
    if is_older && !forks::has_fork_branch(cluster) {
        StoreCheck::RolledBack
    } else {
        StoreCheck::Current
    }
}

/// Advances the counter past every count that peers remember.
pub(crate) async fn skip_ahead(
    cluster: &Cluster,
    counters: &StoreCounters,
) -> Result<(), StoreError> {
    let responses = exchange(cluster, counters, None, RESPONSE_TIMEOUT).await;
    let count = counters.count().max(responses.newest().map_or(0, |counter| counter.count));
    let count = count.saturating_add(ADMISSION_STEP);
    counters.write(Batch::default(), count, |_| true).await?;
    counters.initial_count.fetch_max(count, Ordering::AcqRel);
    Ok(())
}

fn own_counter(
    cluster: &Cluster,
    counters: &StoreCounters,
    is_final: bool,
) -> Option<SignedStoreCounter> {
    cluster.attestation().sign_counter(&SignedStoreCounter {
        node: cluster.me.0,
        count: counters.count(),
        run: counters.run,
        time: cluster.platform.real_wall().0,
        initial_count: counters.initial_count.load(Ordering::Acquire),
        is_final,
        ..SignedStoreCounter::default()
    })
}

/// Announces the counter to the linked peers, and reacts if one of them knows a later one.
async fn announce(cluster: &Cluster, counters: &StoreCounters) {
    let Some(counter) = own_counter(cluster, counters, false) else { return };
    let responses = exchange(cluster, counters, Some(counter.clone()), RESPONSE_TIMEOUT).await;
    responses.record_histories(cluster);
    forks::probe_leaders(cluster).await;
    let initial_count = counters.initial_count.load(Ordering::Acquire);
    let counter = SignedStoreCounter { initial_count, ..counter };
    let Some(known) = responses.newest().filter(|known| has_forgotten(&counter, known)) else {
        return;
    };
    if known.time > counters.started.saturating_add(RECENT_MS) {
        // Two nodes have run with this ID concurrently. The one that the peers do not know
        // restarts, and fails to start if the other is still running.
        if !responses.is_connected {
            cluster.set_status(NodeStatus::RestartRequired(StopReason::DuplicateNode));
        }
        return;
    }
    if forks::has_fork_branch(cluster) {
        // The operator may choose this store's history.
        let _retried_on_next_announcement = skip_ahead(cluster, counters).await;
        return;
    }
    tracing::error!(
        "this node's store was restored from an old copy, which no peer could report at startup"
    );
    match counters.status.mark_rolled_back().await {
        Ok(()) => cluster.set_status(NodeStatus::RestartRequired(StopReason::RolledBack)),
        Err(error) => tracing::error!(%error, "failed to mark the store as rolled back"),
    }
}

/// Increments the store's counter while the store changes, and announces it.
pub(crate) struct RollbackDetection {
    cluster: Arc<Cluster>,
    counters: Arc<StoreCounters>,
    /// The number of commits that the counter covers.
    commits: u64,
    last_increment: Option<Duration>,
    last_announcement: Option<Duration>,
    /// Announcements run concurrently, so that a slow peer does not delay the next one.
    announcements: JoinSet<()>,
}

impl RollbackDetection {
    pub(crate) fn new(cluster: Arc<Cluster>, counters: Arc<StoreCounters>) -> Self {
        Self {
            cluster,
            counters,
            commits: 0,
            last_increment: None,
            last_announcement: None,
            announcements: JoinSet::new(),
        }
    }
}

impl Controller for RollbackDetection {
    const NAME: &'static str = "rollback_detection";
    const INITIAL_DELAY: Duration = POLL_INTERVAL;
    const RETRY_DELAY: Duration = POLL_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        while let Some(result) = self.announcements.try_join_next() {
            if let Err(Ok(panic)) = result.map_err(tokio::task::JoinError::try_into_panic) {
                std::panic::resume_unwind(panic);
            }
        }
        if self.counters.status.get().is_new {
            return Ok(Requeue::Every(POLL_INTERVAL));
        }
        let now = cluster.platform.monotonic();
        let is_due = |last: Option<Duration>| {
            last.is_none_or(|at| now.saturating_sub(at) >= ANNOUNCE_INTERVAL)
        };
        let commits = || cluster.store().committer().commits();
        let has_changed = commits() != self.commits || cluster.forks().has_unsaved();
        let should_increment = has_changed && is_due(self.last_increment);
        if should_increment {
            let commits = commits();
            // This sync also covers the state that Raft groups have applied, so a node that is idle
            // at a power loss can serve as soon as it restarts.
            cluster.groups().iter().for_each(Group::checkpoint);
            let view = cluster.views.load();
            let is_member = |node: u64| view.directory.node(node).is_some();
            let mut batch = Batch::default();
            cluster.forks().save(&mut batch);
            self.counters.write(batch, self.counters.count().saturating_add(1), is_member).await?;
            // Concurrent commits are counted by the next pass.
            self.commits = commits + 1;
            self.last_increment = Some(now);
        }
        // An idle node announces at whole seconds, together with its polls of the audit logs.
        let is_new_second = self.last_announcement.is_some_and(|at| at.as_secs() < now.as_secs());
        if should_increment || is_due(self.last_announcement) || (is_new_second && !has_changed) {
            self.last_announcement = Some(now);
            let (cluster, counters) = (Arc::clone(&self.cluster), Arc::clone(&self.counters));
            self.announcements.spawn(async move { announce(&cluster, &counters).await });
        }
        Ok(Requeue::Every(POLL_INTERVAL))
    }

    fn log_error(&self, error: &ControllerError) {
        // The disk is full or has failed, and both are reported elsewhere.
        tracing::debug!(%error, "failed to persist the store counter");
    }
}

/// Announces the end of this run, so that the next start need not wait to rule out a duplicate.
pub async fn announce_shutdown(cluster: &Cluster, counters: &StoreCounters) {
    if let Some(counter) = own_counter(cluster, counters, true) {
        exchange(cluster, counters, Some(counter), SHUTDOWN_TIMEOUT).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the responses of peers that remember announcements at these times.
    fn responses(times: &[(u64, u64)]) -> Responses {
        let counter = |time| SignedStoreCounter { time, ..SignedStoreCounter::default() };
        let earlier = times.iter().map(|&(peer, time)| (NodeId(peer), counter(time))).collect();
        Responses { earlier, is_connected: false, histories: Vec::new() }
    }

    #[test]
    fn only_a_new_announcement_indicates_a_duplicate_node() {
        let before = responses(&[(1, 10), (2, 20)]);
        assert!(responses(&[(1, 30), (2, 20)]).has_advanced_since(&before));
        assert!(!responses(&[(1, 15), (2, 20)]).has_advanced_since(&before), "n1 replays one");
        assert!(!responses(&[(2, 20), (3, 30)]).has_advanced_since(&before), "n3 just started");
    }
}
