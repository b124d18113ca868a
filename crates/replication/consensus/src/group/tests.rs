//! Tests with three voters in one process, and openraft's storage suite run against our log.
//!
//! The cluster tests run on tokio's paused clock, so sleeps and Raft timeouts take no real time and
//! do not depend on the machine's load.

use core::{
    ops::Bound,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    io,
    pin::Pin,
};

use openraft::testing::log::{StoreBuilder, Suite};
use tidegate_store::{Batch, Committer, Engine, MemoryEngine, SledEngine, SledOptions, Tree};

use parking_lot::Mutex;

use super::*;
use crate::{
    ApplyResult, CommittedEntry, EntryPosition, FrozenState, TransportError, initialize_log,
};

mod durability;
mod idle;
mod recovery;
mod slow_link;

/// An applied entry: log index, time and payload.
type Row = (u64, u64, Bytes);

/// A state machine that records the entries it applies.
#[derive(Default)]
struct RecordingMachine {
    rows: Mutex<Vec<Row>>,
    restored: AtomicBool,
    withholds_snapshot: AtomicBool,
}

struct FrozenRows(Vec<Row>);

impl FrozenState for FrozenRows {
    fn chunks(&self) -> Vec<Bytes> {
        self.0
            .iter()
            .map(|(n, t, b)| [&n.to_be_bytes()[..], &t.to_be_bytes(), b].concat().into())
            .collect()
    }
}

impl RecordingMachine {
    /// Loads the machine from a store.
    fn read(engine: &dyn Engine) -> Self {
        let rows =
            engine.scan(Tree::Local, Bound::Unbounded, Bound::Unbounded, usize::MAX).unwrap();
        let number = |b: &[u8]| u64::from_be_bytes(b[..8].try_into().unwrap());
        let rows = rows.into_iter().map(|(k, v)| (number(&k), number(&v), v.slice(8..))).collect();
        Self { rows: Mutex::new(rows), ..Self::default() }
    }
}

fn engine_of(store: &NodeStore) -> Arc<dyn Engine> {
    Arc::clone(store.engine())
}

impl StateMachine for RecordingMachine {
    fn apply(&self, entries: &[CommittedEntry]) -> io::Result<ApplyResult> {
        let mut batch = Batch::default();
        for CommittedEntry { position, payload } in entries {
            let Some(bytes) = payload else { continue };
            self.rows.lock().push((position.index, position.time, bytes.clone()));
            batch.put(
                Tree::Local,
                position.index.to_be_bytes().to_vec(),
                [&position.time.to_be_bytes()[..], bytes].concat(),
            );
        }
        let responses = entries.iter().map(|e| e.payload.clone().unwrap_or_default()).collect();
        Ok(ApplyResult { responses, batch })
    }

    fn on_persisted(&self, _at: EntryPosition, _leading: bool) {}

    fn may_send_snapshot(&self) -> bool {
        !self.withholds_snapshot.load(Ordering::Relaxed)
    }

    fn freeze(&self) -> io::Result<Arc<dyn FrozenState>> {
        Ok(Arc::new(FrozenRows(self.rows.lock().clone())))
    }

    fn restore(&self, chunks: Vec<Bytes>, _index: u64) -> io::Result<Batch> {
        let rows = chunks.iter().map(|c| {
            let number = |from: usize| u64::from_be_bytes(c[from..from + 8].try_into().unwrap());
            (number(0), number(8), c.slice(16..))
        });
        let rows: Vec<Row> = rows.collect();
        let mut batch = Batch::default();
        for (index, _, _) in self.rows.lock().iter() {
            batch.delete(Tree::Local, index.to_be_bytes().to_vec());
        }
        for (index, time, bytes) in &rows {
            batch.put(
                Tree::Local,
                index.to_be_bytes().to_vec(),
                [&time.to_be_bytes()[..], bytes].concat(),
            );
        }
        *self.rows.lock() = rows;
        self.restored.store(true, Ordering::Relaxed);
        Ok(batch)
    }
}

/// The running voters, the number of messages sent, and the link to one voter.
#[derive(Clone, Default)]
struct LocalTransport(Arc<Mutex<BTreeMap<NodeId, Group>>>, Arc<AtomicU64>, slow_link::SlowLink);

impl Transport for LocalTransport {
    fn call(
        &self,
        to: NodeId,
        message: RaftMessage,
        deadline: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        let target = self.0.lock().get(&to).cloned();
        let link = self.2.clone();
        Box::pin(async move {
            let Some(group) = target else {
                return Err(TransportError::Unreachable("down".into()));
            };
            link.carry(to, message.body.len(), deadline).await?;
            let response = tokio::time::timeout(deadline, group.handle(message));
            response
                .await
                .map_err(|_| TransportError::Timeout)?
                .map_err(TransportError::Unreachable)
        })
    }
}

struct Cluster {
    transport: LocalTransport,
    engines: BTreeMap<NodeId, Arc<MemoryEngine>>,
    machines: BTreeMap<NodeId, Arc<RecordingMachine>>,
    clocks: BTreeMap<NodeId, Arc<AtomicU64>>,
}

const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

impl Cluster {
    async fn start() -> Self {
        let mut cluster = Self {
            transport: LocalTransport::default(),
            engines: BTreeMap::new(),
            machines: BTreeMap::new(),
            clocks: BTreeMap::new(),
        };
        for node in VOTERS {
            cluster.engines.insert(node, Arc::default());
            let (store, voters) = (cluster.store(node), VOTERS.map(|n| RaftId::new(n, 0)));
            let identity = LogIdentity::new(RaftId::new(node, 0), 0);
            initialize_log(GroupId(1), &store, identity, &voters, (0, 0)).await.unwrap();
            cluster.start_node(node).await;
        }
        cluster.group(NodeId(1)).campaign();
        cluster
    }

    fn store(&self, node: NodeId) -> NodeStore {
        let engine: Arc<dyn Engine> = self.engines[&node].clone();
        NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap()
    }

    /// Changes the voters by joint consensus, and keeps the former ones as learners.
    async fn change_voters(&self, new: BTreeSet<RaftId>) {
        let group = self.group(self.leader());
        let Members { voters: old, all } = group.members();
        for voters in [old.clone(), vec![old[0].clone(), new.clone()], vec![new.clone()]] {
            let (observed, next) =
                (group.confirm_members().await.unwrap(), Members { voters, all: &all | &new });
            group.set_members(&observed, &next).await.unwrap();
            assert!(group.set_members(&observed, &next).await.is_err(), "the observation is stale");
            assert!(new.is_subset(&group.caught_up(&new).await));
        }
    }

    async fn start_node(&mut self, node: NodeId) {
        let store = self.store(node);
        let machine = Arc::new(RecordingMachine::read(&*engine_of(&store)));
        self.machines.insert(node, Arc::clone(&machine));
        let timings = Timings {
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(600),
            snapshot_every: 50,
        };
        let clock = Arc::clone(self.clocks.entry(node).or_default());
        let now = Arc::new(move |_: &[NodeId]| Some(clock.load(Ordering::Relaxed)));
        let config = GroupConfig { group: GroupId(1), timings, now };
        let group =
            Group::start(config, store, Arc::new(self.transport.clone()), machine).await.unwrap();
        self.transport.0.lock().insert(node, group);
    }

    fn group(&self, node: NodeId) -> Group {
        self.transport.0.lock()[&node].clone()
    }

    /// Cuts a node's power.
    async fn stop_node(&self, node: NodeId) {
        let group = self.transport.0.lock().remove(&node).unwrap();
        let durable = self.engines[&node].snapshot();
        group.shutdown().await;
        drop(group);
        self.engines[&node].restore(durable);
    }

    /// Returns the unsynced tails that a node would find after a power loss now.
    fn tails(&self, node: NodeId) -> Vec<(GroupId, u64)> {
        let engine = Arc::new(MemoryEngine::default());
        engine.restore(self.engines[&node].snapshot());
        let store = NodeStore::open(engine.clone(), Committer::inline(engine)).unwrap();
        crate::unsynced_tails(&store).unwrap()
    }

    /// Waits until a node has applied `index` and returns its rows.
    async fn rows(&self, node: NodeId, index: u64) -> Vec<Row> {
        for _ in 0..200 {
            if self.group(node).status().applied >= index {
                return self.machines[&node].rows.lock().clone();
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("{node} did not apply {index}: {:?}", self.group(node).status());
    }

    async fn propose(&self, text: &str) -> Proposed {
        for _ in 0..200 {
            let groups: Vec<Group> = self.transport.0.lock().values().cloned().collect();
            for group in groups {
                if let Ok(done) = group
                    .propose(Bytes::copy_from_slice(text.as_bytes()), Duration::from_secs(1))
                    .await
                {
                    return done;
                }
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("no leader");
    }

    /// Proposes entries until every running voter has purged `index`, so that a lagging node needs
    /// a snapshot.
    async fn purge(&self, index: u64) {
        for n in 0..2_000 {
            let groups: Vec<Group> = self.transport.0.lock().values().cloned().collect();
            let purged = |group: &Group| {
                group
                    .0
                    .raft
                    .metrics()
                    .borrow_watched()
                    .purged
                    .as_ref()
                    .is_some_and(|p| p.index > index)
            };
            if groups.iter().all(purged) {
                return;
            }
            self.propose(&format!("filler{n}")).await;
        }
        panic!("the log was not purged up to {index}");
    }

    fn leader(&self) -> NodeId {
        self.transport.0.lock().iter().find(|(_, g)| g.is_leading()).map(|(n, _)| *n).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn writes_survive_the_leader_and_a_lagging_node_gets_a_snapshot() {
    let mut cluster = Cluster::start().await;
    for n in 0..20 {
        assert_eq!(cluster.propose(&format!("a{n}")).await.response, format!("a{n}"));
    }
    let dead = cluster.leader();
    cluster.stop_node(dead).await;
    for n in 0..200 {
        cluster.propose(&format!("b{n}")).await;
    }
    cluster.start_node(dead).await;
    let last = cluster.propose("last").await;
    let leader = cluster.leader();
    assert!(cluster.group(leader).read_index().await.unwrap() >= last.index);
    let payloads = |node: NodeId| -> Vec<Bytes> {
        cluster.machines[&node].rows.lock().iter().map(|(_, _, b)| b.clone()).collect()
    };
    for node in VOTERS {
        cluster.rows(node, last.index).await;
    }
    let expected: Vec<Bytes> = (0..20)
        .map(|n| format!("a{n}"))
        .chain((0..200).map(|n| format!("b{n}")))
        .chain(["last".into()])
        .map(Into::into)
        .collect();
    // A retried proposal may appear twice, so check only order and presence.
    for node in VOTERS {
        let mut seen = payloads(node);
        seen.dedup();
        assert_eq!(seen, expected, "{node}");
    }
    let other = VOTERS.into_iter().find(|n| *n != leader).unwrap();
    let ReadError(reason) = cluster.group(other).read_index().await.unwrap_err();
    assert!(reason.contains("forward"), "{reason}");
    let large = Bytes::from(vec![0; COMMAND_BYTES_MAX + 1]);
    let rejected = cluster.group(leader).propose(large, Duration::from_secs(1)).await;
    assert_eq!(rejected, Err(ProposeError::TooLarge(COMMAND_BYTES_MAX + 1)));
}

#[tokio::test(start_paused = true)]
async fn leader_that_withholds_its_snapshot_keeps_committing() {
    let mut cluster = Cluster::start().await;
    cluster.propose("early").await;
    let lagging = VOTERS.into_iter().find(|n| *n != cluster.leader()).unwrap();
    cluster.stop_node(lagging).await;
    cluster.purge(cluster.propose("missed").await.index).await;
    let leader = Arc::clone(&cluster.machines[&cluster.leader()]);
    leader.withholds_snapshot.store(true, Ordering::Relaxed);
    cluster.start_node(lagging).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let last = cluster.propose("last").await;
    assert!(!cluster.machines[&lagging].restored.load(Ordering::Relaxed));

    leader.withholds_snapshot.store(false, Ordering::Relaxed);
    cluster.rows(lagging, last.index).await;
    assert!(cluster.machines[&lagging].restored.load(Ordering::Relaxed));
}

/// Entry times stay monotonic when a leader's clock goes backward, including on a node restored
/// from a snapshot.
#[tokio::test(start_paused = true)]
async fn entry_times_never_go_back_and_are_the_same_at_every_node() {
    let mut cluster = Cluster::start().await;
    cluster.propose("early").await;
    let lagging = VOTERS.into_iter().find(|n| *n != cluster.leader()).unwrap();
    cluster.stop_node(lagging).await;
    // The lagging node can learn this time only from the snapshot.
    for clock in cluster.clocks.values() {
        clock.store(1_000_000, Ordering::Relaxed);
    }
    let high = cluster.propose("high").await;
    for clock in cluster.clocks.values() {
        clock.store(5, Ordering::Relaxed);
    }
    for n in 0..200 {
        cluster.propose(&format!("low{n}")).await;
    }
    cluster.purge(high.index).await;
    cluster.start_node(lagging).await;
    let caught_up = cluster.propose("caught up").await;
    cluster.rows(lagging, caught_up.index).await;
    assert!(
        cluster.machines[&lagging].restored.load(Ordering::Relaxed),
        "the node must have been restored from a snapshot"
    );
    let last = cluster.propose("behind the snapshot").await;
    let mut seen = Vec::new();
    for node in VOTERS {
        seen.push(cluster.rows(node, last.index).await);
    }
    assert_eq!(seen[0], seen[1]);
    assert_eq!(seen[1], seen[2]);
    let after: Vec<u64> =
        seen[0].iter().skip_while(|(_, _, b)| b != "high").map(|(_, t, _)| *t).collect();
    assert!(after.len() > 200 && after.iter().all(|t| *t == 1_000_000), "{after:?}");

    // Only a reset moves the time back, and it does so on every node.
    let leader = cluster.group(cluster.leader());
    leader.propose_entry("reset".into(), true, Duration::from_secs(1)).await.unwrap();
    let last = cluster.propose("after the reset").await;
    for node in VOTERS {
        let rows = cluster.rows(node, last.index).await;
        assert_eq!(rows.last().map(|(_, time, _)| *time), Some(5), "{node}");
    }
}

/// After repeated power losses on all voters, every acknowledged write is at its original index.
#[tokio::test(start_paused = true)]
async fn acknowledged_writes_survive_power_loss() {
    let mut cluster = Cluster::start().await;
    let mut acknowledged = Vec::new();
    for round in 0..3 {
        for n in 0..30 {
            let text = format!("{round}.{n}");
            acknowledged.push((cluster.propose(&text).await.index, text));
        }
        for node in VOTERS {
            cluster.stop_node(node).await;
        }
        for node in VOTERS {
            cluster.start_node(node).await;
        }
        let last = cluster.propose("again").await;
        for node in VOTERS {
            let rows = cluster.rows(node, last.index).await;
            let found = |index: u64| {
                rows.iter()
                    .find(|(position, _, _)| *position == index)
                    .map(|(_, _, bytes)| bytes.clone())
            };
            for (index, text) in &acknowledged {
                assert_eq!(
                    found(*index).as_deref(),
                    Some(text.as_bytes()),
                    "{node} at {index} in round {round}"
                );
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn transfers_leadership() {
    let cluster = Cluster::start().await;
    cluster.propose("one").await;
    let old = cluster.leader();
    let new = VOTERS.into_iter().find(|n| *n != old).unwrap();
    let ReadError(reason) = cluster.group(new).transfer_leader(old).await.unwrap_err();
    assert!(reason.contains("not the leader"), "{reason}");
    cluster.group(old).transfer_leader(new).await.unwrap();
    for _ in 0..100 {
        if cluster.group(new).is_leading() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(cluster.group(new).is_leading(), "{:?}", cluster.group(new).status());
    assert_eq!(
        cluster.group(new).propose("two".into(), Duration::from_secs(5)).await.unwrap().response,
        "two"
    );
}

#[tokio::test(start_paused = true)]
async fn quorum_loss_rejects_writes_and_loses_nothing() {
    let mut cluster = Cluster::start().await;
    let kept = cluster.propose("kept").await;
    let leader = cluster.leader();
    let others: Vec<NodeId> = VOTERS.into_iter().filter(|n| *n != leader).collect();
    for node in &others {
        cluster.stop_node(*node).await;
    }
    let group = cluster.group(leader);
    let lost = group.propose("unsure".into(), Duration::from_millis(300)).await;
    assert!(matches!(lost, Err(ProposeError::Unknown | ProposeError::NoQuorum)), "{lost:?}");
    assert!(group.read_index().await.is_err());
    tokio::time::sleep(Duration::from_secs(2)).await;
    let rejected = group.propose("refused".into(), Duration::from_secs(1)).await;
    assert!(
        matches!(
            rejected,
            Err(ProposeError::NoQuorum | ProposeError::NotLeader { .. } | ProposeError::Unknown)
        ),
        "{rejected:?}"
    );
    for node in others {
        cluster.start_node(node).await;
    }
    let last = cluster.propose("last").await;
    let mut seen = Vec::new();
    for node in VOTERS {
        seen.push(cluster.rows(node, last.index).await);
    }
    assert!(seen[0].iter().any(|(index, _, b)| *index == kept.index && b == "kept"));
    assert_eq!(seen[0], seen[1]);
    assert_eq!(seen[1], seen[2]);
}

/// Makes many concurrent proposals, each with its number as the payload.
async fn propose_many(group: &Group, deadline: Duration) -> Vec<Result<Proposed, ProposeError>> {
    futures::future::join_all((0..200).map(|n| group.propose(format!("{n}").into(), deadline)))
        .await
}

#[tokio::test(start_paused = true)]
async fn each_batched_caller_gets_its_own_outcome() {
    let cluster = Cluster::start().await;
    cluster.propose("first").await;
    let leader = cluster.leader();
    let group = cluster.group(leader);
    let done: Vec<_> =
        propose_many(&group, Duration::from_secs(9)).await.into_iter().flatten().collect();
    let rows = cluster.rows(leader, done.iter().map(|done| done.index).max().unwrap()).await;
    assert_eq!((done.len(), rows.len()), (200, 201));
    for (n, Proposed { index, response }) in done.into_iter().enumerate() {
        assert_eq!(response, format!("{n}"));
        assert!(rows.iter().any(|(position, _, bytes)| (*position, bytes) == (index, &response)));
    }
    let others = VOTERS.into_iter().filter(|node| *node != leader);
    for node in others.clone() {
        for rejected in propose_many(&cluster.group(node), Duration::from_secs(9)).await {
            assert!(matches!(rejected, Err(ProposeError::NotLeader { .. })), "{rejected:?}");
        }
    }
    for node in others {
        cluster.stop_node(node).await;
    }
    for lost in propose_many(&group, Duration::from_millis(100)).await {
        assert!(matches!(lost, Err(ProposeError::Unknown | ProposeError::NoQuorum)), "{lost:?}");
    }
}

/// Positions stay consecutive and equal on all voters across a snapshot and a power loss.
#[tokio::test(start_paused = true)]
async fn commands_that_share_an_entry_have_their_own_positions() {
    let mut cluster = Cluster::start().await;
    let first = cluster.propose("first").await.index;
    let leader = cluster.leader();
    let group = cluster.group(leader);
    let lagging = VOTERS.into_iter().find(|n| *n != leader).unwrap();
    cluster.stop_node(lagging).await;
    let done = propose_many(&group, Duration::from_secs(9)).await;
    let positions: Vec<u64> = done.into_iter().map(|done| done.unwrap().index).collect();
    assert_eq!(positions, (first + 1..=first + 200).collect::<Vec<_>>());
    let log_index = group.0.history.lock().log_index();
    assert!(log_index < first + 50, "the commands took {log_index} entries");
    assert_eq!(group.read_index().await, Ok(first + 200));
    assert_eq!(group.snapshot().await.unwrap().index, first + 200);

    cluster.purge(log_index).await;
    cluster.start_node(lagging).await;
    let done = propose_many(&group, Duration::from_secs(9)).await;
    let last = done.into_iter().map(|done| done.unwrap().index).max().unwrap();
    let expected = cluster.rows(leader, last).await;
    assert_eq!(cluster.rows(lagging, last).await, expected);
    assert!(cluster.machines[&lagging].restored.load(Ordering::Relaxed));
    for node in VOTERS {
        cluster.stop_node(node).await;
    }
    for node in VOTERS {
        cluster.start_node(node).await;
    }
    for node in VOTERS {
        assert_eq!(cluster.rows(node, last).await, expected, "{node}");
    }
}

struct Build {
    sled: bool,
}

impl StoreBuilder<Types, GroupLog, StateMachineDriver, Option<tempfile::TempDir>> for Build {
    async fn build(
        &self,
    ) -> Result<
        (Option<tempfile::TempDir>, GroupLog, StateMachineDriver),
        openraft::StorageError<Types>,
    > {
        let dir = self.sled.then(|| tempfile::tempdir().unwrap());
        let engine: Arc<dyn Engine> = match &dir {
            Some(dir) => Arc::new(SledEngine::open(dir.path(), SledOptions::default()).unwrap()),
            None => Arc::new(MemoryEngine::default()),
        };
        let committer = Committer::threaded(Arc::clone(&engine)).unwrap();
        let store = NodeStore::open(engine, committer).unwrap();
        let driver = StateMachineDriver::open(
            GroupId(1),
            store.clone(),
            Arc::new(RecordingMachine::default()),
            None,
        )
        .unwrap();
        Ok((dir, GroupLog::open(GroupId(1), store).unwrap(), driver))
    }
}

#[test]
fn openrafts_suite_passes_in_memory() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(Runtime::scope(1, Suite::test_all(Build { sled: false }))).unwrap();
}

#[test]
fn openrafts_suite_passes_on_sled() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(Runtime::scope(1, Suite::test_all(Build { sled: true }))).unwrap();
}
