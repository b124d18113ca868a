//! Nodes remember how far the stores of the others were.
//!
//! A voter's store that was put back from an older copy has forgotten what its node confirmed. The store
//! itself can't tell. So each node counts while its store changes, writes the count down, and then tells it
//! to all others, with its signature. A node that starts asks them. If they remember a higher count, its
//! store is an older copy, and its node votes in nothing until the groups have taken it out and in again: see
//! [`crate::membership::voter_admission`]. If the count goes on while it asks, another node runs under its number.
//!
//! Only a node's own signature counts, or the word of a voter of the directory: no read replica can
//! make a node doubt its store.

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
use tidegate_proto::peer::v1::{RememberRequest, RememberResponse, SignedHistory, StoreMark};
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use tidegate_cluster::{
    cluster::{Cluster, NodeStatus},
    forks,
};
use tidegate_net::platform::Platform;

/// The name of the row in the store.
const NAME: &str = "marks";
/// How often a node tells its mark.
const EVERY: Duration = Duration::from_secs(1);
/// How often it looks if its store has changed.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long a peer has to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// How long a node that stops waits until the others know.
const END_MAX: Duration = Duration::from_millis(300);
/// A mark of that age may be of a node that still runs, in milliseconds.
const RECENT_MAX: u64 = 5_000;
/// Within this time a node that runs tells its mark again.
const AGAIN_WITHIN: Duration = Duration::from_millis(1_500);
/// A store that was admitted anew counts on so far behind its old marks that it also passes those
/// which only an absent node remembers.
const ADMISSION_STEP: u64 = 1 << 32;
/// Nodes that are remembered: the row has at most some 64 KiB.
const NODES_MAX: usize = 448;

/// The marks as the store keeps them.
#[derive(Clone, PartialEq, Message)]
pub struct Remembered {
    /// How far this store is.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// The newest mark of each other node.
    #[prost(message, repeated, tag = "2")]
    pub others: Vec<StoreMark>,
}

/// Puts the later of two marks last.
fn order(mark: &StoreMark) -> (u64, u64) {
    (mark.count, mark.time)
}

/// True if the store of `mark` has never written `known`. Its count alone does not tell: a copy
/// that runs for long enough counts past the original.
fn has_forgotten(mark: &StoreMark, known: &StoreMark) -> bool {
    known.run != mark.run && known.count > mark.began
}

/// The marks of this node and of the others.
#[derive(Debug)]
pub struct Marks {
    store: NodeStore,
    /// Names this run.
    run: u64,
    /// Its start, in milliseconds since the Unix epoch.
    started: u64,
    count: AtomicU64,
    /// The count that this run began with.
    began: AtomicU64,
    /// The monotonic time at which each node last told a mark.
    heard: Mutex<BTreeMap<u64, Duration>>,
    others: Mutex<BTreeMap<u64, StoreMark>>,
}

impl Marks {
    /// Reads those of a store.
    pub fn open(store: &NodeStore, platform: &dyn Platform) -> Result<Self, StoreError> {
        let known = store.fact(NAME)?.map(Remembered::decode).transpose();
        let known = known.map_err(|e| StoreError::Corrupt(format!("the marks: {e}")))?;
        let Remembered { count, others } = known.unwrap_or_default();
        let mut run = [0; 8];
        platform.entropy(&mut run);
        Ok(Self {
            store: store.clone(),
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

    /// Makes a count durable, together with what is remembered of nodes that are still `known`.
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

/// Answers a node, and remembers its mark and its histories.
pub fn answer(cluster: &Cluster, request: RememberRequest) -> RememberResponse {
    let said = request.mark.filter(|m| m.node == request.node && cluster.attestation.has_signed(m));
    let now = cluster.platform.monotonic();
    let (mut others, mut heard) = (cluster.marks.others.lock(), cluster.marks.heard.lock());
    let known = others.get(&request.node).cloned();
    // The connected node keeps its number, so that a drill does not stop production.
    let runs = heard.get(&request.node).is_some_and(|at| now.saturating_sub(*at) < AGAIN_WITHIN);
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

/// The answers of all other nodes.
struct Answers {
    /// The newest mark of an earlier run of this node, or of another node under its number.
    newest: Option<StoreMark>,
    /// True if at least half of those that answered remember this run.
    is_connected: bool,
    histories: Vec<Vec<SignedHistory>>,
}

impl Answers {
    fn hear(&self, cluster: &Cluster) {
        for histories in &self.histories {
            forks::hear(cluster, histories);
        }
    }
}

/// Asks all others what they remember. With a `mark` it also tells them this node's histories.
async fn ask(cluster: &Cluster, mark: Option<StoreMark>, within: Duration) -> Answers {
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
            (
                a.newest.filter(|m| m.run == cluster.marks.run || is_own(cluster, peer, m)),
                a.histories,
            )
        })
        .unzip();
    let (present, earlier): (Vec<_>, Vec<_>) =
        marks.into_iter().flatten().partition(|m| m.run == cluster.marks.run);
    Answers {
        is_connected: 2 * present.len() >= histories.len(),
        newest: earlier.into_iter().max_by_key(order),
        histories,
    }
}

/// True if a store under this node's number has made a mark that `peer` remembers. A copy does not
/// know the keys of later stores; voters of the directory do, and vouch for all keys anyway.
fn is_own(cluster: &Cluster, peer: NodeId, mark: &StoreMark) -> bool {
    let view = cluster.views.load();
    let vouches =
        view.directory.placement(GroupId::DIRECTORY).is_some_and(|p| p.voters.contains(&peer.0));
    mark.node == cluster.me.0 && (vouches || cluster.attestation.has_signed(mark))
}

/// Compares the histories that this node knows with those of all others, now.
pub(crate) async fn ask_for_histories(cluster: &Cluster) {
    ask(cluster, None, ANSWER_MAX).await.hear(cluster);
}

/// The answer to a node that asks about its own store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// Nobody remembers more of this store than it has.
    Newest,
    /// It is an older copy.
    Older,
    /// Another node runs under the same number.
    Runs,
}

/// Waits for a later mark of the same run.
async fn again(cluster: &Cluster, last: &StoreMark) -> Option<StoreMark> {
    tokio::time::sleep(AGAIN_WITHIN).await;
    let newest = ask(cluster, None, ANSWER_MAX).await.newest?;
    (newest.run == last.run && newest.time > last.time).then_some(newest)
}

/// Asks the others how far this node's store was, and which histories they know.
pub(crate) async fn compare(cluster: &Cluster) -> Found {
    let answers = ask(cluster, None, ANSWER_MAX).await;
    if let Some(first) = answers.newest.as_ref().filter(|first| !first.ends)
        && cluster.platform.real_wall().0.abs_diff(first.time) < RECENT_MAX
        && let Some(second) = again(cluster, first).await
        // A mark of this store's last run may have been on its way when that was cut short.
        && again(cluster, &second).await.is_some()
    {
        return Found::Runs;
    }
    forks::testify(cluster);
    answers.hear(cluster);
    let is_older = answers.newest.is_some_and(|newest| newest.count > cluster.marks.count());
    if is_older && !forks::holds_a_branch(cluster) { Found::Older } else { Found::Newest }
}

/// Lets the store count on from what the others remember: nothing of what was forgotten counts any more.
pub(crate) async fn go_on(cluster: &Cluster) -> Result<(), StoreError> {
    let newest = ask(cluster, None, ANSWER_MAX).await.newest;
    let count = cluster.marks.count().max(newest.map_or(0, |mark| mark.count));
    let count = count.saturating_add(ADMISSION_STEP);
    cluster.marks.write(Batch::default(), count, |_| true).await?;
    cluster.marks.began.fetch_max(count, Ordering::AcqRel);
    Ok(())
}

fn mark(cluster: &Cluster, ends: bool) -> Option<StoreMark> {
    cluster.attestation.sign_mark(&StoreMark {
        node: cluster.me.0,
        count: cluster.marks.count(),
        run: cluster.marks.run,
        time: cluster.platform.real_wall().0,
        began: cluster.marks.began.load(Ordering::Acquire),
        ends,
        ..StoreMark::default()
    })
}

/// Tells the mark to all others. One of them may know a later one.
async fn tell(cluster: Arc<Cluster>) {
    let Some(mark) = mark(&cluster, false) else { return };
    let answers = ask(&cluster, Some(mark.clone()), ANSWER_MAX).await;
    answers.hear(&cluster);
    forks::test_leaders(&cluster).await;
    let began = cluster.marks.began.load(Ordering::Acquire);
    let mark = StoreMark { began, ..mark };
    let Some(known) = answers.newest.filter(|known| has_forgotten(&mark, known)) else { return };
    if known.time > cluster.marks.started.saturating_add(RECENT_MAX) {
        // Two nodes have run under this number at once. The one that the others don't know starts
        // again, and ends there if the first still runs.
        if !answers.is_connected {
            cluster.status.send_replace(NodeStatus::Void);
        }
        return;
    }
    if forks::holds_a_branch(&cluster) {
        // The operator may choose this store's history.
        let _tried_again_with_the_next_mark = go_on(&cluster).await;
        return;
    }
    tracing::error!("this node's store is an older copy, and nobody could say so when it started");
    match cluster.admissions.distrust().await {
        Ok(()) => drop(cluster.status.send_replace(NodeStatus::Void)),
        Err(error) => tracing::error!(%error, "an older copy of a store can't be written to"),
    }
}

/// Counts while the store changes, and tells the others, as long as the node lives.
pub async fn run(cluster: Arc<Cluster>) {
    let committer = cluster.store.committer().clone();
    let (mut seen, mut counted, mut told) = (0, None::<Duration>, None::<Duration>);
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        if !cluster.admissions.is_settled() {
            continue;
        }
        let now = cluster.platform.monotonic();
        let is_due = |last: Option<Duration>| last.is_none_or(|at| now.saturating_sub(at) >= EVERY);
        let commits = committer.commits();
        let counts = (commits != seen || cluster.forks.is_unsaved()) && is_due(counted);
        if counts {
            let view = cluster.views.load();
            let known = |node: u64| view.directory.node(node).is_some();
            let mut batch = Batch::default();
            cluster.forks.save(&mut batch);
            if cluster
                .marks
                .write(batch, cluster.marks.count().saturating_add(1), known)
                .await
                .is_err()
            {
                // The node ends for it, or the disk is full.
                continue;
            }
            // What others committed meanwhile is counted next time.
            seen = commits + 1;
            counted = Some(now);
        }
        if counts || is_due(told) {
            told = Some(now);
            tokio::spawn(tell(Arc::clone(&cluster)));
        }
    }
}

/// Tells the others that this run ends, so that the next one need not ask if it goes on.
pub async fn end(cluster: &Cluster) {
    if let Some(mark) = mark(cluster, true) {
        ask(cluster, Some(mark), END_MAX).await;
    }
}
