//! Detects a store that was restored from an old copy, and two nodes that share an ID.
//!
//! A restored voter has forgotten what it acknowledged, and cannot tell by itself. So each node
//! increments a durable counter while its store changes, and announces it in a signed mark. A
//! starting node queries its peers. If they remember a higher count, it does not vote until it is
//! readmitted ([`crate::membership::voter_admission`]). If the marks keep advancing in the
//! meantime, another node is running with its ID.
//!
//! Only the node's own signature or a directory voter's assertion counts, so a read replica cannot
//! make a node distrust its store.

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
use tidegate_cluster::{Cluster, NodeStatus, forks};
use tidegate_proto::peer::v1::{RememberRequest, RememberResponse, SignedHistory, StoreMark};
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};
use tokio::task::JoinSet;

use crate::{
    admissions::Admissions,
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The key of the row in the store.
const NAME: &str = "marks";
/// How often a node announces its mark.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// How often a node checks whether its store has changed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of a peer request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a stopping node waits for its final announcement.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(300);
/// A mark younger than this, in milliseconds, may be from a node that is still running.
const RECENT_MAX: u64 = 5_000;
/// A running node announces a new mark within this time.
const LIVENESS_WINDOW: Duration = Duration::from_millis(1_500);
/// A readmitted store skips this far ahead, to also pass marks that only an offline node knows.
const ADMISSION_STEP: u64 = 1 << 32;
/// The limit on remembered nodes, which keeps the row at about 64 KiB.
const NODES_MAX: usize = 448;

/// The persisted counters.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Remembered {
    /// This store's counter.
    #[prost(uint64, tag = "1")]
    count: u64,
    /// The newest mark of each other node.
    #[prost(message, repeated, tag = "2")]
    others: Vec<StoreMark>,
}

/// Orders marks from oldest to newest.
fn order(mark: &StoreMark) -> (u64, u64) {
    (mark.count, mark.time)
}

/// Returns true if the store of `mark` never wrote `known`. The count alone is not enough: a copy
/// that runs long enough overtakes the original.
fn has_forgotten(mark: &StoreMark, known: &StoreMark) -> bool {
    known.run != mark.run && known.count > mark.began
}

/// The store counters of this node and its peers.
#[derive(Debug)]
pub struct StoreCounters {
    store: NodeStore,
    admissions: Arc<Admissions>,
    /// A random ID of this process's run.
    run: u64,
    /// The start of this run, in milliseconds since the Unix epoch.
    started: u64,
    count: AtomicU64,
    /// The count that this run began with.
    began: AtomicU64,
    /// The monotonic time at which each node last announced a mark.
    heard: Mutex<BTreeMap<u64, Duration>>,
    others: Mutex<BTreeMap<u64, StoreMark>>,
}

impl StoreCounters {
    /// Loads the counters from the store.
    pub(crate) fn open(cluster: &Cluster, admissions: Arc<Admissions>) -> Result<Self, StoreError> {
        let (store, platform) = (&cluster.store, &cluster.platform);
        let known = store.fact(NAME)?.map(Remembered::decode).transpose();
        let known = known.map_err(|e| StoreError::Corrupt(format!("the marks: {e}")))?;
        let Remembered { count, others } = known.unwrap_or_default();
        let mut run = [0; 8];
        platform.entropy(&mut run);
        Ok(Self {
            store: store.clone(),
            admissions,
            run: u64::from_le_bytes(run),
            started: platform.real_wall().0,
            count: AtomicU64::new(count),
            began: AtomicU64::new(count),
            heard: Mutex::default(),
            others: Mutex::new(others.into_iter().map(|mark| (mark.node, mark)).collect()),
        })
    }

    fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// Persists a count, along with the marks of the nodes that are still `known`.
    async fn write(
        &self,
        mut batch: Batch,
        count: u64,
        known: impl Fn(u64) -> bool,
    ) -> Result<(), StoreError> {
        let others: Vec<StoreMark> = {
            let mut others = self.others.lock();
            others.retain(|node, _| known(*node));
            others.values().cloned().collect()
        };
        batch.put(Tree::Store, NAME, Remembered { count, others }.encode_to_vec());
        self.store.committer().commit(&batch).await?;
        self.count.fetch_max(count, Ordering::AcqRel);
        Ok(())
    }
}

/// Records a peer's mark and histories, and returns its previous mark.
pub fn handle(
    cluster: &Cluster,
    counters: &StoreCounters,
    request: RememberRequest,
) -> RememberResponse {
    let said = request.mark.filter(|m| m.node == request.node && cluster.attestation.has_signed(m));
    let now = cluster.platform.monotonic();
    let (mut others, mut heard) = (counters.others.lock(), counters.heard.lock());
    let known = others.get(&request.node).cloned();
    // The connected node keeps its number, so that a drill does not stop production.
    let runs = heard.get(&request.node).is_some_and(|at| now.saturating_sub(*at) < LIVENESS_WINDOW);
    let is_twin =
        |mark: &StoreMark| runs && known.as_ref().is_some_and(|k| k.run != mark.run && !k.ends);
    let said = said.filter(|mark| !is_twin(mark));
    let follows = |mark: &&StoreMark| match &known {
        Some(known) => order(known) < order(mark) && !has_forgotten(mark, known),
        None => others.len() < NODES_MAX,
    };
    let next = said.as_ref().filter(follows);
    if let Some(mark) = next {
        others.insert(mark.node, mark.clone());
        heard.insert(mark.node, now);
        heard.retain(|node, _| others.contains_key(node));
    }
    drop((others, heard));
    if next.is_none() {
        forks::testify(cluster);
    }
    if said.is_some() {
        forks::hear(cluster, &request.histories);
    }
    RememberResponse { newest: known, histories: forks::evidence(cluster, next.is_none()) }
}

/// The combined responses of all peers.
struct Responses {
    /// The newest mark of an earlier run of this node, or of another node under its number.
    newest: Option<StoreMark>,
    /// True if at least half of the responding peers remember this run.
    is_connected: bool,
    histories: Vec<Vec<SignedHistory>>,
}

impl Responses {
    fn hear(&self, cluster: &Cluster) {
        for histories in &self.histories {
            forks::hear(cluster, histories);
        }
    }
}

/// Queries all peers. With a `mark`, also sends it and this node's histories.
async fn exchange(
    cluster: &Cluster,
    counters: &StoreCounters,
    mark: Option<StoreMark>,
    within: Duration,
) -> Responses {
    let mut histories = Vec::new();
    if mark.is_some() {
        histories = forks::testify(cluster);
        histories.extend(forks::evidence(cluster, false));
    }
    let request = RememberRequest { node: cluster.me.0, mark, histories };
    let peers = cluster.peers.known();
    let asked = peers.iter().map(|peer| {
        let request = request.clone();
        cluster.peers.call(*peer, within, |mut c| async move { c.remember(request).await })
    });
    let answers =
        peers.iter().zip(join_all(asked).await).filter_map(|(peer, a)| Some((*peer, a.ok()?)));
    let (marks, histories): (Vec<_>, Vec<_>) = answers
        .map(|(peer, a)| {
            (a.newest.filter(|m| m.run == counters.run || is_own(cluster, peer, m)), a.histories)
        })
        .unzip();
    let (present, earlier): (Vec<_>, Vec<_>) =
        marks.into_iter().flatten().partition(|m| m.run == counters.run);
    Responses {
        is_connected: 2 * present.len() >= histories.len(),
        newest: earlier.into_iter().max_by_key(order),
        histories,
    }
}

/// Returns true if a store with this node's ID made the mark that `peer` reports. An old copy does
/// not know the keys of later stores; directory voters do, and attest all keys anyway.
fn is_own(cluster: &Cluster, peer: NodeId, mark: &StoreMark) -> bool {
    let view = cluster.views.load();
    let vouches =
        view.directory.placement(GroupId::DIRECTORY).is_some_and(|p| p.voters.contains(&peer.0));
    mark.node == cluster.me.0 && (vouches || cluster.attestation.has_signed(mark))
}

/// Compares the histories that this node knows with those of all others, now.
pub(crate) async fn exchange_histories(cluster: &Cluster, counters: &StoreCounters) {
    exchange(cluster, counters, None, RESPONSE_TIMEOUT).await.hear(cluster);
}

/// The result of checking this node's store against its peers' marks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreCheck {
    /// No peer remembers a higher count.
    Current,
    /// The store is an old copy.
    RolledBack,
    /// Another node is running with the same ID.
    DuplicateNode,
}

/// Waits for a later mark of the same run.
async fn next_mark(
    cluster: &Cluster,
    counters: &StoreCounters,
    last: &StoreMark,
) -> Option<StoreMark> {
    tokio::time::sleep(LIVENESS_WINDOW).await;
    let newest = exchange(cluster, counters, None, RESPONSE_TIMEOUT).await.newest?;
    (newest.run == last.run && newest.time > last.time).then_some(newest)
}

/// Checks this node's store against the marks and histories that its peers remember.
pub(crate) async fn check_store(cluster: &Cluster, counters: &StoreCounters) -> StoreCheck {
    let answers = exchange(cluster, counters, None, RESPONSE_TIMEOUT).await;
    if let Some(first) = answers.newest.as_ref().filter(|first| !first.ends)
        && cluster.platform.real_wall().0.abs_diff(first.time) < RECENT_MAX
        && let Some(second) = next_mark(cluster, counters, first).await
        // A mark from this store's previous run may have been in flight when it crashed.
        && next_mark(cluster, counters, &second).await.is_some()
    {
        return StoreCheck::DuplicateNode;
    }
    forks::testify(cluster);
    answers.hear(cluster);
    let is_older = answers.newest.is_some_and(|newest| newest.count > counters.count());
    if is_older && !forks::holds_a_branch(cluster) {
        StoreCheck::RolledBack
    } else {
        StoreCheck::Current
    }
}

/// Advances the counter past every mark that peers remember, which supersedes those marks.
pub(crate) async fn skip_ahead(
    cluster: &Cluster,
    counters: &StoreCounters,
) -> Result<(), StoreError> {
    let newest = exchange(cluster, counters, None, RESPONSE_TIMEOUT).await.newest;
    let count = counters.count().max(newest.map_or(0, |mark| mark.count));
    let count = count.saturating_add(ADMISSION_STEP);
    counters.write(Batch::default(), count, |_| true).await?;
    counters.began.fetch_max(count, Ordering::AcqRel);
    Ok(())
}

fn own_mark(cluster: &Cluster, counters: &StoreCounters, ends: bool) -> Option<StoreMark> {
    cluster.attestation.sign_mark(&StoreMark {
        node: cluster.me.0,
        count: counters.count(),
        run: counters.run,
        time: cluster.platform.real_wall().0,
        began: counters.began.load(Ordering::Acquire),
        ends,
        ..StoreMark::default()
    })
}

/// Announces the mark to all peers, and reacts if one of them knows a later one.
async fn announce(cluster: &Cluster, counters: &StoreCounters) {
    let Some(mark) = own_mark(cluster, counters, false) else { return };
    let answers = exchange(cluster, counters, Some(mark.clone()), RESPONSE_TIMEOUT).await;
    answers.hear(cluster);
    forks::test_leaders(cluster).await;
    let began = counters.began.load(Ordering::Acquire);
    let mark = StoreMark { began, ..mark };
    let Some(known) = answers.newest.filter(|known| has_forgotten(&mark, known)) else { return };
    if known.time > counters.started.saturating_add(RECENT_MAX) {
        // Two nodes have run with this ID at once. The one that the peers do not know restarts, and
        // fails to start if the other is still running.
        if !answers.is_connected {
            cluster.status.send_replace(NodeStatus::Void);
        }
        return;
    }
    if forks::holds_a_branch(cluster) {
        // The operator may choose this store's history.
        let _tried_again_with_the_next_mark = skip_ahead(cluster, counters).await;
        return;
    }
    tracing::error!("this node's store is an older copy, and nobody could say so when it started");
    match counters.admissions.mark_rolled_back().await {
        Ok(()) => drop(cluster.status.send_replace(NodeStatus::Void)),
        Err(error) => tracing::error!(%error, "an older copy of a store can't be written to"),
    }
}

/// Increments the store's counter while the store changes, and announces it to all peers.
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
        if !self.counters.admissions.is_settled() {
            return Ok(Requeue::After(POLL_INTERVAL));
        }
        let now = cluster.platform.monotonic();
        let is_due = |last: Option<Duration>| {
            last.is_none_or(|at| now.saturating_sub(at) >= ANNOUNCE_INTERVAL)
        };
        let commits = cluster.store.committer().commits();
        let has_changed = commits != self.commits || cluster.forks.is_unsaved();
        let increments = has_changed && is_due(self.last_increment);
        if increments {
            let view = cluster.views.load();
            let known = |node: u64| view.directory.node(node).is_some();
            let mut batch = Batch::default();
            cluster.forks.save(&mut batch);
            self.counters.write(batch, self.counters.count().saturating_add(1), known).await?;
            // Concurrent commits are counted by the next pass.
            self.commits = commits + 1;
            self.last_increment = Some(now);
        }
        if increments || is_due(self.last_announcement) {
            self.last_announcement = Some(now);
            let (cluster, counters) = (Arc::clone(&self.cluster), Arc::clone(&self.counters));
            self.announcements.spawn(async move { announce(&cluster, &counters).await });
        }
        Ok(Requeue::After(POLL_INTERVAL))
    }

    fn log_error(&self, error: &ControllerError) {
        // The disk is full or has failed, and both are reported elsewhere.
        tracing::debug!(%error, "failed to persist the store counter");
    }
}

/// Announces the end of this run, so that the next start need not wait to rule out a duplicate.
pub async fn announce_shutdown(cluster: &Cluster, counters: &StoreCounters) {
    if let Some(mark) = own_mark(cluster, counters, true) {
        exchange(cluster, counters, Some(mark), SHUTDOWN_TIMEOUT).await;
    }
}
