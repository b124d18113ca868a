//! Detects a store that was restored from an old copy, and two nodes that share an ID.
//!
//! A restored voter has lost what it acknowledged, and cannot detect that alone. So each node
//! increments a durable counter while its store changes, and announces the signed value. A starting
//! node queries its peers. If they remember a higher count, it abandons its logs and gets new ones
//! ([`crate::membership::admission`]). If a peer has a link to another process with its ID, that
//! process is asked to prove that it is running. A peer that was down is queried on its next link.
//!
//! Only the node's own signature or a directory voter's assertion counts, so a read replica cannot
//! stop a node or make it discard its store.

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
use tidegate_base::Timeout;
use tidegate_cluster::{Cluster, NodeStatus, forks};
use tidegate_consensus::Group;
use tidegate_proto::peer::v1::{
    Announcement, Histories, ProveRunRequest, ProveRunResponse, ReadStoreCounterRequest,
    ReadStoreCounterResponse, SignedStoreCounter,
};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::NotServing;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};
use tokio::sync::watch;

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
    store_status::StoreStatus,
};

/// The key of the row in the store.
const STORE_KEY: &str = "marks";
/// The shortest time between two increments of the counter.
const INCREMENT_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between two passes of a controller.
const PASS_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before a peer without a usable response is queried again.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of a query.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of the second attempt to check the store, after no peer responded to the first.
const SLOW_RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a peer waits for another run's proof. A restart takes this much longer if the previous
/// run has crashed without closing its links.
const RELAY_TIMEOUT: Timeout = Timeout::from_millis(1_500);
/// How long a node waits for the peer that relays the proof.
const PROOF_TIMEOUT: Timeout = Timeout::from_secs(3);
/// A counter that was signed this long after a run had started is not from an earlier run.
const CLOCK_SKEW_MS: u64 = 5_000;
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

/// Returns true if `counter` replaces the one that is `known` for its node.
fn supersedes(counter: &SignedStoreCounter, known: &SignedStoreCounter) -> bool {
    sort_key(known) < sort_key(counter) && !has_forgotten(counter, known)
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
    /// Held from reading `count` until its successor is durable and published.
    writing: tokio::sync::Mutex<()>,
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
            writing: tokio::sync::Mutex::default(),
            others: Mutex::new(others.into_iter().map(|counter| (counter.node, counter)).collect()),
        })
    }

    fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// Returns this node's counter, without a time or a signature.
    fn own(&self, node: NodeId) -> SignedStoreCounter {
        SignedStoreCounter {
            node: node.0,
            // Read first, so that it never exceeds the count.
            initial_count: self.initial_count.load(Ordering::Acquire),
            count: self.count(),
            run: self.run,
            ..SignedStoreCounter::default()
        }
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

    /// Records the counter and histories that `node` has announced. Only new values are verified.
    fn record(&self, cluster: &Cluster, node: NodeId, announcement: &Announcement) {
        if let Some(counter) = announcement.counter.as_ref().filter(|c| c.node == node.0) {
            let mut others = self.others.lock();
            let is_new = match others.get(&node.0) {
                Some(known) => supersedes(counter, known),
                None => others.len() < NODES_MAX,
            };
            if is_new && cluster.attestation().verify_counter(counter) {
                others.insert(node.0, counter.clone());
            }
        }
        if let Some(Histories { histories }) = &announcement.histories {
            forks::record_histories(cluster, histories);
        }
    }
}

/// Handles a peer's `ReadStoreCounter` request.
pub fn handle(
    cluster: &Cluster,
    counters: &StoreCounters,
    peer: NodeId,
    request: ReadStoreCounterRequest,
) -> ReadStoreCounterResponse {
    let contact = cluster.peers().contact(peer);
    // The previous run's last announcement may have only just arrived.
    counters.record(cluster, peer, &contact.announcement);
    forks::sign_local_histories(cluster);
    let announced = contact.announcement.counter.as_ref();
    let newest = counters.others.lock().get(&peer.0).cloned();
    ReadStoreCounterResponse {
        newest,
        histories: forks::known_histories(cluster, true),
        has_other_run: contact.is_answering && announced.is_some_and(|c| c.run != request.run),
    }
}

/// Handles a peer's `ProveRun` request. Returns `None` if there is no proof.
pub async fn prove_run(
    cluster: &Cluster,
    counters: &StoreCounters,
    request: ProveRunRequest,
) -> Option<ProveRunResponse> {
    if request.node == cluster.me.0 {
        return cluster.attestation().sign_run(counters.run, request.challenge);
    }
    request_proof(cluster, NodeId(request.node), RELAY_TIMEOUT.get(), request).await
}

async fn request_proof(
    cluster: &Cluster,
    to: NodeId,
    timeout: Duration,
    request: ProveRunRequest,
) -> Option<ProveRunResponse> {
    let peers = cluster.peers();
    peers.call(to, timeout, |mut c| async move { c.prove_run(request).await }).await.ok()
}

/// The combined responses of several peers.
#[derive(Default)]
struct Responses {
    by_peer: BTreeMap<NodeId, ReadStoreCounterResponse>,
    /// The newest counter of an earlier run of this node, or of another node with its ID.
    earlier: Option<SignedStoreCounter>,
    /// The peers whose counter cannot be verified, which a later directory may change.
    unverified: Vec<NodeId>,
}

impl Responses {
    /// Returns true if at least half of the responding peers remember `run`.
    fn is_connected(&self, run: u64) -> bool {
        let counters = self.by_peer.values().filter_map(|response| response.newest.as_ref());
        2 * counters.filter(|counter| counter.run == run).count() >= self.by_peer.len()
    }

    /// Returns the counter that shows that the store of `own` is an old copy, if there is one.
    fn forgotten_by(&self, own: &SignedStoreCounter) -> Option<&SignedStoreCounter> {
        self.earlier.as_ref().filter(|known| has_forgotten(own, known))
    }

    /// Returns the peers that claim to have a link to another run.
    fn witnesses(&self) -> Vec<NodeId> {
        let claims = self.by_peer.iter().filter(|(_, response)| response.has_other_run);
        claims.map(|(peer, _)| *peer).collect()
    }

    fn record_histories(&self, cluster: &Cluster) {
        for response in self.by_peer.values() {
            forks::record_histories(cluster, &response.histories);
        }
    }
}

/// An old copy does not know the keys of later stores. Directory voters do, and attest all keys
/// anyway, so what they report about this node needs no signature.
fn is_directory_voter(cluster: &Cluster, peer: NodeId) -> bool {
    cluster.views.load().directory.is_trusted_voter(peer.0, GroupId::DIRECTORY)
}

/// Asks peers what they remember of this node.
async fn query(
    cluster: &Cluster,
    counters: &StoreCounters,
    peers: &[NodeId],
    timeout: Duration,
) -> Responses {
    let request = ReadStoreCounterRequest { run: counters.run };
    let requests = peers.iter().map(|peer| {
        cluster
            .peers()
            .call(*peer, timeout, move |mut c| async move { c.read_store_counter(request).await })
    });
    let results = join_all(requests).await;
    let mut responses = Responses::default();
    for (peer, result) in peers.iter().copied().zip(results) {
        let Ok(response) = result else { continue };
        if let Some(counter) = response.newest.as_ref().filter(|c| c.run != counters.run) {
            let is_own = counter.node == cluster.me.0
                && (is_directory_voter(cluster, peer)
                    || cluster.attestation().verify_counter(counter));
            if !is_own {
                responses.unverified.push(peer);
            } else if responses.earlier.as_ref().is_none_or(|e| sort_key(e) < sort_key(counter)) {
                responses.earlier = Some(counter.clone());
            }
        }
        responses.by_peer.insert(peer, response);
    }
    responses
}

async fn query_all(cluster: &Cluster, counters: &StoreCounters, timeout: Duration) -> Responses {
    query(cluster, counters, &cluster.peers().linked(), timeout).await
}

/// Returns true if another process with this node's ID has answered since this one started.
async fn has_duplicate(cluster: &Cluster, counters: &StoreCounters, responses: &Responses) -> bool {
    let request = ProveRunRequest { node: cluster.me.0, challenge: counters.run };
    let checks = responses.witnesses().into_iter().map(|peer| async move {
        let proof = request_proof(cluster, peer, PROOF_TIMEOUT.get(), request).await;
        proof.is_some_and(|proof| {
            proof.run != counters.run
                && (is_directory_voter(cluster, peer)
                    || cluster.attestation().verify_run(&request, &proof))
        })
    });
    join_all(checks).await.contains(&true)
}

/// Fetches all peers' histories and checks them for forks.
pub(crate) async fn exchange_histories(cluster: &Cluster, counters: &StoreCounters) {
    query_all(cluster, counters, RESPONSE_TIMEOUT).await.record_histories(cluster);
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

/// Checks this node's store against the counters and histories that its peers remember.
pub(crate) async fn check_store(cluster: &Cluster, counters: &StoreCounters) -> StoreCheck {
    let mut responses = query_all(cluster, counters, RESPONSE_TIMEOUT).await;
    if responses.by_peer.is_empty() {
        // Opening the first links can take longer on a loaded machine.
        responses = query_all(cluster, counters, SLOW_RESPONSE_TIMEOUT).await;
    }
    if has_duplicate(cluster, counters, &responses).await {
        return StoreCheck::DuplicateNode;
    }
    forks::sign_local_histories(cluster);
    responses.record_histories(cluster);
    let is_older = responses.earlier.is_some_and(|earlier| earlier.count > counters.count());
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
    let responses = query_all(cluster, counters, RESPONSE_TIMEOUT).await;
    let _writing = counters.writing.lock().await;
    let count = counters.count().max(responses.earlier.map_or(0, |counter| counter.count));
    let count = count.saturating_add(ADMISSION_STEP);
    counters.write(Batch::default(), count, |_| true).await?;
    counters.initial_count.fetch_max(count, Ordering::AcqRel);
    Ok(())
}

/// Increments the store's counter while the store changes, and announces it with the histories.
pub(crate) struct OwnCounter {
    counters: Arc<StoreCounters>,
    /// The number of commits that the counter covers.
    commits: u64,
    views: watch::Receiver<u64>,
}

impl OwnCounter {
    pub(crate) fn new(cluster: &Cluster, counters: Arc<StoreCounters>) -> Self {
        let mut views = cluster.views.changes();
        views.mark_changed();
        Self { counters, commits: 0, views }
    }

    async fn increment(&mut self, cluster: &Cluster) -> Result<(), StoreError> {
        let _writing = self.counters.writing.lock().await;
        let commits = cluster.store().committer().commits();
        // This sync also covers the state that Raft groups have applied, so a node that is idle at
        // a power loss can serve as soon as it restarts.
        cluster.groups().iter().for_each(Group::checkpoint);
        let view = cluster.views.load();
        let is_member = |node: u64| view.directory.node(node).is_some();
        let mut batch = Batch::default();
        cluster.forks().save(&mut batch);
        self.counters.write(batch, self.counters.count().saturating_add(1), is_member).await?;
        // Concurrent commits are counted by the next pass.
        self.commits = commits + 1;
        Ok(())
    }

    /// Signs and announces what has changed. Returns true if anything has.
    fn announce(&self, cluster: &Cluster) -> bool {
        let own = self.counters.own(cluster.me);
        let announced = cluster.peers().announcement().counter.clone();
        let counter = announced
            .filter(|old| old.count == own.count && old.initial_count == own.initial_count)
            .or_else(|| {
                let time = cluster.platform.real_wall().0;
                cluster.attestation().sign_counter(&SignedStoreCounter { time, ..own })
            });
        let Some(counter) = counter else { return false };
        let mut histories = forks::sign_local_histories(cluster);
        histories.extend(forks::known_histories(cluster, false));
        cluster.peers().announce(|announcement| {
            announcement.counter = Some(counter);
            announcement.histories = Some(Histories { histories });
        })
    }
}

impl Controller for OwnCounter {
    const NAME: &'static str = "own_counter";
    // The disk is full or has failed, and both are reported elsewhere.
    const IS_QUIET: bool = true;
    const RETRY_DELAY: Duration = PASS_INTERVAL;

    async fn triggered(&mut self, cluster: &Cluster) {
        tokio::select! {
            biased;
            Ok(()) = self.views.changed() => {}
            () = cluster.store().committer().wait_for_commit(self.commits) => {}
            () = cluster.forks().wait_for_unsaved() => {}
        }
    }

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        if self.counters.status.get().is_new {
            // Admission commits, so `triggered` returns at once until the first increment.
            return Ok(Requeue::After(PASS_INTERVAL));
        }
        let started = cluster.platform.monotonic();
        let has_changed =
            cluster.store().committer().commits() != self.commits || cluster.forks().has_unsaved();
        if has_changed {
            self.increment(cluster).await?;
        }
        let is_announced = self.announce(cluster);
        if is_announced {
            // Until the peers have the counter, a copy of the store passes as current.
            cluster.peers().send_heartbeats();
        }
        forks::probe_leaders(cluster).await;
        let interval = if has_changed || is_announced { INCREMENT_INTERVAL } else { PASS_INTERVAL };
        Ok(Requeue::After((started + interval).saturating_sub(cluster.platform.monotonic())))
    }
}

/// Records the counters and histories that the peers announce. It never waits for the disk.
pub(crate) struct PeerCounters(pub(crate) Arc<StoreCounters>);

impl Controller for PeerCounters {
    const NAME: &'static str = "peer_counters";
    const DEBOUNCE: Duration = PASS_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        // A peer that no longer answers may have announced its last counter just before.
        for node in cluster.peers().known() {
            self.0.record(cluster, node, &cluster.peers().contact(node).announcement);
        }
        // A later directory may have the key of a value that could not be verified.
        Ok(Requeue::On { view: true, peers: true, within: None })
    }
}

/// Repeats the check at startup once on each link, for the peers that were down or cut off then.
pub(crate) struct RollbackDetection {
    counters: Arc<StoreCounters>,
    /// The link on which each peer was last queried.
    checked: BTreeMap<NodeId, u64>,
}

impl RollbackDetection {
    pub(crate) fn new(counters: Arc<StoreCounters>) -> Self {
        Self { counters, checked: BTreeMap::new() }
    }

    /// Stops this node if the responses of all peers show that it is a duplicate or an old copy.
    async fn act(&self, cluster: &Cluster, responses: &Responses) -> Result<(), StoreError> {
        forks::sign_local_histories(cluster);
        responses.record_histories(cluster);
        let counters = &*self.counters;
        let forgotten = responses.forgotten_by(&counters.own(cluster.me));
        let has_overlapped = forgotten
            .is_some_and(|known| known.time > counters.started.saturating_add(CLOCK_SKEW_MS));
        if has_overlapped || has_duplicate(cluster, counters, responses).await {
            // Two nodes have run with this ID concurrently. The one that the peers do not know
            // restarts, and fails to start if the other is still running.
            if !responses.is_connected(counters.run) {
                // The other may have acknowledged entries under this store's Raft IDs, and the
                // check at startup misses that if this store's count has caught up.
                if forgotten.is_some() && !forks::has_fork_branch(cluster) {
                    counters.status.mark_rolled_back().await?;
                }
                cluster.set_status(NodeStatus::RestartRequired(NotServing::DuplicateNode));
            }
            return Ok(());
        }
        if forgotten.is_none() {
            return Ok(());
        }
        if forks::has_fork_branch(cluster) {
            // The operator may choose this store's history.
            return skip_ahead(cluster, counters).await;
        }
        tracing::error!(
            "this node's store was restored from an old copy, which no peer could report at startup"
        );
        counters.status.mark_rolled_back().await?;
        cluster.set_status(NodeStatus::RestartRequired(NotServing::RolledBack));
        Ok(())
    }
}

impl Controller for RollbackDetection {
    const NAME: &'static str = "rollback_detection";
    const DEBOUNCE: Duration = PASS_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        if self.counters.status.get().is_new {
            return Ok(Requeue::After(QUERY_INTERVAL));
        }
        let link_of = |peer: NodeId| Some((peer, cluster.peers().contact(peer).link?));
        let links: BTreeMap<_, _> =
            cluster.peers().linked().into_iter().filter_map(link_of).collect();
        self.checked.retain(|peer, link| links.get(peer) == Some(&*link));
        let unchecked: Vec<NodeId> =
            links.keys().copied().filter(|peer| !self.checked.contains_key(peer)).collect();
        let mut responses = query(cluster, &self.counters, &unchecked, RESPONSE_TIMEOUT).await;
        let is_suspicious = responses.forgotten_by(&self.counters.own(cluster.me)).is_some()
            || !responses.witnesses().is_empty();
        if is_suspicious {
            responses = query_all(cluster, &self.counters, RESPONSE_TIMEOUT).await;
            self.act(cluster, &responses).await?;
        } else {
            responses.record_histories(cluster);
        }
        for (peer, link) in &links {
            if responses.by_peer.contains_key(peer) && !responses.unverified.contains(peer) {
                self.checked.insert(*peer, *link);
            }
        }
        if is_suspicious {
            // A peer can open any number of links, and must not cause as many rounds.
            return Ok(Requeue::After(QUERY_INTERVAL));
        }
        let within = (self.checked.len() < links.len()).then_some(QUERY_INTERVAL);
        Ok(Requeue::On { view: false, peers: true, within })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counter(run: u64, initial_count: u64, count: u64, time: u64) -> SignedStoreCounter {
        SignedStoreCounter { run, initial_count, count, time, ..SignedStoreCounter::default() }
    }

    #[test]
    fn only_the_same_store_replaces_its_counter() {
        let known = counter(1, 0, 5, 100);
        for (announced, expected, case) in [
            (counter(1, 0, 5, 100), false, "the same value is not verified again"),
            (counter(1, 0, 4, 90), false, "a replay"),
            (counter(1, 0, 6, 50), true, "an increment after the clock was set back"),
            (counter(2, 5, 5, 200), true, "a restart"),
            (counter(2, 4, 9, 200), false, "an old copy that has overtaken the original"),
        ] {
            assert_eq!(supersedes(&announced, &known), expected, "{case}");
        }
    }

    #[test]
    fn the_run_that_half_of_the_peers_remember_keeps_the_id() {
        let is_connected = |runs: &[u64]| {
            let response = |run: &u64| ReadStoreCounterResponse {
                newest: Some(counter(*run, 0, 0, 0)),
                ..ReadStoreCounterResponse::default()
            };
            let by_peer = (1..).map(NodeId).zip(runs.iter().map(response)).collect();
            Responses { by_peer, ..Responses::default() }.is_connected(1)
        };
        assert!(is_connected(&[]));
        assert!(is_connected(&[1, 2]));
        assert!(!is_connected(&[1, 2, 2]));
    }
}
