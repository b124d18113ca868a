//! Commit throughput and latency of three voters in one process, each with its own store on disk.
//!
//! `TIDEGATE_THROUGHPUT_SECONDS=10 cargo bench -p tidegate-consensus --bench throughput`
#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a benchmark"
)]

use std::{
    collections::BTreeMap,
    future::Future,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_consensus::{
    ApplyResult, CommittedEntry, EntryPosition, FrozenState, Group, GroupConfig, LogIdentity,
    RaftMessage, StateMachine, Timings, Transport, TransportError, initialize_log,
};
use tidegate_replica::{GroupId, NodeId, RaftId};
use tidegate_store::{Batch, Committer, NodeStore, SledEngine, SledOptions, Tree};

/// A state machine that counts entries and stores each payload under its index modulo 10,000.
#[derive(Default)]
struct CountingMachine(AtomicU64);

struct EmptySnapshot;

impl FrozenState for EmptySnapshot {
    fn chunks(&self) -> Vec<Bytes> {
        Vec::new()
    }
}

impl StateMachine for CountingMachine {
    fn apply(&self, entries: &[CommittedEntry]) -> io::Result<ApplyResult> {
        let mut batch = Batch::default();
        for CommittedEntry { position: at, payload } in entries {
            let Some(bytes) = payload else { continue };
            self.0.fetch_add(1, Ordering::Relaxed);
            batch.put(Tree::Local, (at.index % 10_000).to_be_bytes().to_vec(), bytes.clone());
        }
        Ok(ApplyResult { responses: vec![Bytes::new(); entries.len()], batch })
    }

    fn on_persisted(&self, _at: EntryPosition, _leading: bool) {}

    fn freeze(&self) -> io::Result<Arc<dyn FrozenState>> {
        Ok(Arc::new(EmptySnapshot))
    }

    fn restore(&self, _chunks: Vec<Bytes>, _index: u64) -> io::Result<Batch> {
        Ok(Batch::default())
    }
}

#[derive(Clone, Default)]
struct LocalTransport(Arc<Mutex<BTreeMap<NodeId, Group>>>);

impl Transport for LocalTransport {
    fn call(
        &self,
        to: NodeId,
        message: RaftMessage,
        _deadline: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send>> {
        let target = self.0.lock().get(&to).cloned();
        Box::pin(async move {
            let group =
                target.ok_or_else(|| TransportError::Unreachable("not started".to_owned()))?;
            group.handle(message).await.map_err(TransportError::Unreachable)
        })
    }
}

async fn start(dirs: &[tempfile::TempDir]) -> (Group, Vec<Arc<CountingMachine>>) {
    let (transport, mut machines) = (LocalTransport::default(), Vec::new());
    let voters: Vec<RaftId> = (1..=dirs.len() as u64).map(RaftId).collect();
    for (me, dir) in voters.iter().zip(dirs) {
        let engine = Arc::new(SledEngine::open(dir.path(), SledOptions::default()).unwrap());
        let store = NodeStore::open(engine.clone(), Committer::threaded(engine).unwrap()).unwrap();
        initialize_log(GroupId(1), &store, LogIdentity::new(*me, 0), &voters, (0, 0))
            .await
            .unwrap();
        let machine = Arc::new(CountingMachine::default());
        machines.push(Arc::clone(&machine));
        let timings = Timings {
            heartbeat: Duration::from_millis(250),
            election_min: Duration::from_secs(1),
            election_max: Duration::from_secs(2),
            snapshot_every: 100_000,
        };
        let now = || {
            u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis())
                .unwrap()
        };
        let config =
            GroupConfig { group: GroupId(1), timings, now: Arc::new(move |_| Some(now())) };
        let group =
            Group::start(config, store, Arc::new(transport.clone()), machine).await.unwrap();
        transport.0.lock().insert(me.node(), group);
    }
    let first = transport.0.lock()[&NodeId(1)].clone();
    first.campaign();
    loop {
        let leader = transport.0.lock().values().find(|g| g.is_leading()).cloned();
        if let Some(leader) = leader {
            return (leader, machines);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn measure(leader: &Group, clients: usize, duration: Duration) -> (f64, Duration, Duration) {
    let until = Instant::now() + duration;
    let clients: Vec<_> = (0..clients)
        .map(|_| {
            let leader = leader.clone();
            tokio::spawn(async move {
                let mut times = Vec::new();
                while Instant::now() < until {
                    let started = Instant::now();
                    leader
                        .propose(Bytes::from(vec![7; 256]), Duration::from_secs(10))
                        .await
                        .unwrap();
                    times.push(started.elapsed());
                }
                times
            })
        })
        .collect();
    let mut times = Vec::new();
    for client in clients {
        times.extend(client.await.unwrap());
    }
    times.sort();
    #[expect(clippy::cast_precision_loss, reason = "approximate rate")]
    let rate = times.len() as f64 / duration.as_secs_f64();
    (rate, times[times.len() / 2], times[times.len() * 99 / 100])
}

#[tokio::main(worker_threads = 2)]
async fn main() {
    let seconds =
        std::env::var("TIDEGATE_THROUGHPUT_SECONDS").ok().and_then(|s| s.parse().ok()).unwrap_or(1);
    let dirs: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let (leader, machines) = start(&dirs).await;
    let mut proposed = 0.0;
    for clients in [1, 64] {
        let (rate, p50, max) = measure(&leader, clients, Duration::from_secs(seconds)).await;
        println!("{clients:>3} clients: {rate:>6.0}/s, p50 {p50:?}, p99 {max:?}");
        assert!(rate > 20.0, "{clients} clients got {rate} writes a second");
        #[expect(clippy::cast_precision_loss, reason = "approximate count")]
        let count = rate * seconds as f64;
        proposed += count;
    }
    #[expect(clippy::cast_precision_loss, reason = "approximate count")]
    let max = machines.iter().map(|m| m.0.load(Ordering::Relaxed) as f64).fold(0.0, f64::max);
    assert!(max >= proposed - 0.5, "{proposed} proposals succeeded, but {max} were applied");
}
