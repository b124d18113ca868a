//! A node's real admission checks, gossip driver and store, without a network or a real clock.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use bytes::Bytes;
use tidegate_base::UnixMillis;
use tidegate_cluster::{Cluster, Storage, config::NodeConfig, peer_authz};
use tidegate_net::platform::{BoxFuture, BoxedIo, Listener, Platform};
use tidegate_replica::NodeId;
use tidegate_store::MemoryEngine;
use tokio::time::Instant;

/// The wall-clock time, in Unix milliseconds.
pub const NOW: u64 = 1_800_000_000_000;

const SETTINGS: &str = concat!(
    r#"
    cluster = "fuzz"
    node = 1
    region = "r"
    data = "unused"
    listen = { grpc = "127.0.0.1:0", peer = "127.0.0.1:0" }
    tls = { ca = "unused", certificate = "unused", key = "unused" }
    cluster_key = '"#,
    env!("CARGO_MANIFEST_DIR"),
    "/fuzz_targets/peer/cluster.key'"
);

/// Returns the byte that all entropy of a node consists of. It determines the node's signing key.
pub fn entropy(node: NodeId) -> u8 {
    node.0 as u8
}

#[derive(Debug)]
struct Isolated {
    node: NodeId,
    started: Instant,
}

impl Platform for Isolated {
    fn bind(&self, _: &str) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        Box::pin(std::future::pending())
    }

    fn connect(&self, _: &str) -> BoxFuture<io::Result<BoxedIo>> {
        Box::pin(std::future::pending())
    }

    fn wall(&self) -> UnixMillis {
        UnixMillis(NOW)
    }

    fn monotonic(&self) -> Duration {
        self.started.elapsed()
    }

    fn entropy(&self, buffer: &mut [u8]) {
        buffer.fill(entropy(self.node));
    }

    fn tls(&self) -> bool {
        false
    }
}

/// Runs a future on a runtime whose clock advances only when all tasks are idle.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true).build().expect("a runtime").block_on(future)
}

/// Starts a node on a store with these rows.
pub async fn start(node: NodeId, rows: &BTreeMap<Bytes, Bytes>) -> Arc<Cluster> {
    let config = NodeConfig::from_toml(SETTINGS).expect("the settings are valid");
    let config = NodeConfig { node: node.0, ..config };
    let engine = Arc::new(MemoryEngine::default());
    engine.restore(rows.clone());
    let platform = Arc::new(Isolated { node, started: Instant::now() });
    let storage = Storage::open(config, &*platform, Some(engine)).await.expect("the store opens");
    let (cluster, gossip) = Cluster::open(storage, platform, None).await.expect("the node starts");
    tokio::spawn(gossip.prepare(&cluster).await);
    cluster
}

/// Delivers a message as a link does, and waits until the node is idle.
pub async fn deliver(cluster: &Cluster, from: NodeId, message: Bytes) {
    let input = peer_authz::gossip::admit(cluster, from, message);
    if let Some(input) = input {
        cluster.gossip().send(input).await;
    }
    tokio::time::sleep(Duration::from_millis(1)).await;
}
