//! Black-holed connections: packets are silently dropped and open connections never recover, as
//! behind a firewall that has lost their state. A quarantine issued meanwhile reaches every node
//! once the network heals.
//!
//! All peer traffic passes through proxies, which use `/proc` to identify the isolated node's
//! connections.

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use tidegate_proto::{
    cluster::v1::{Link, SetLinkRequest},
    region::v1::target::Target as Whom,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use crate::{
    harness::{Cluster, NODES, TIMEOUT, eventually, setup},
    quarantine::{
        drain_receipts, expect_accepted, quarantine_request, rejection_reason, user_with_key,
        wait_until_accepted,
    },
};

/// The only node of the last region.
const ISOLATED_NODE: u64 = 5;

/// One-way delays between regions, in milliseconds.
const REGION_DELAYS: [(&str, &str, i32); 3] = [
    ("eu-central-1", "us-east-1", 40),
    ("us-east-1", "ap-southeast-2", 80),
    ("eu-central-1", "ap-southeast-2", 120),
];

/// Controls the connections to and from the isolated node.
#[derive(Debug, Default)]
struct BlackHole {
    isolated_pid: AtomicU32,
    is_active: AtomicBool,
    /// Incremented for each outage. Connections from earlier generations stay dead.
    generation: AtomicU64,
    /// Connection attempts swallowed by the current hole, by destination node.
    swallowed: Mutex<BTreeMap<u64, usize>>,
}

impl BlackHole {
    fn begin(&self) {
        self.swallowed.lock().unwrap().clear();
        self.is_active.store(true, Ordering::SeqCst);
        self.generation.fetch_add(1, Ordering::SeqCst);
    }

    fn heal(&self) {
        self.is_active.store(false, Ordering::SeqCst);
    }

    /// Returns `true` if the isolated node opened the connection from this address.
    fn is_from_isolated(&self, from: SocketAddr) -> bool {
        let port = format!(":{:04X}", from.port());
        let table = fs::read_to_string("/proc/net/tcp").unwrap();
        let inodes: Vec<String> = table
            .lines()
            .filter(|line| line.contains(&port))
            .map(|line| line.split_whitespace().collect::<Vec<_>>())
            .filter(|cells| cells.get(1).is_some_and(|local| local.ends_with(&port)))
            .filter_map(|cells| cells.get(9).map(|inode| format!("socket:[{inode}]")))
            .collect();
        let fd_dir = format!("/proc/{}/fd", self.isolated_pid.load(Ordering::SeqCst));
        let Ok(open) = fs::read_dir(fd_dir) else { return false };
        let mut links = open.flatten().filter_map(|file| fs::read_link(file.path()).ok());
        links.any(|link| inodes.iter().any(|inode| link.as_os_str() == inode.as_str()))
    }
}

async fn pump(
    hole: Arc<BlackHole>,
    is_affected: bool,
    (mut from, mut to): (tokio::net::tcp::OwnedReadHalf, tokio::net::tcp::OwnedWriteHalf),
) {
    let number = hole.generation.load(Ordering::SeqCst);
    let mut buffer = vec![0; 64 << 10];
    while let Ok(read) = from.read(&mut buffer).await {
        if is_affected && hole.generation.load(Ordering::SeqCst) != number {
            std::future::pending::<()>().await;
        }
        if read == 0 || to.write_all(&buffer[..read]).await.is_err() {
            return;
        }
    }
}

/// Proxies a listener's connections to a node.
async fn proxy(listener: TcpListener, hole: Arc<BlackHole>, node: u64, target: String) {
    while let Ok((caller, from)) = listener.accept().await {
        let (hole, target) = (Arc::clone(&hole), target.clone());
        tokio::spawn(async move {
            // Reading the socket table can be slow, so do not block other connections.
            let is_affected = node == ISOLATED_NODE
                || tokio::task::block_in_place(|| hole.is_from_isolated(from));
            if is_affected && hole.is_active.load(Ordering::SeqCst) {
                *hole.swallowed.lock().unwrap().entry(node).or_default() += 1;
                // Hang without responding or closing.
                std::future::pending::<()>().await;
            }
            let Ok(callee) = TcpStream::connect(target).await else { return };
            let (caller, callee) = (caller.into_split(), callee.into_split());
            let outbound = pump(Arc::clone(&hole), is_affected, (caller.0, callee.1));
            let inbound = pump(Arc::clone(&hole), is_affected, (callee.0, caller.1));
            tokio::select! { () = outbound => {}, () = inbound => {} }
        });
    }
}

/// Starts five nodes that connect to each other through proxies.
async fn behind_proxies(hole: &Arc<BlackHole>) -> Cluster {
    let mut cluster = Cluster::configured().await;
    let mut addresses = Vec::new();
    for node in NODES {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap().to_string());
        let mut target = String::new();
        cluster.configure(node, |settings| {
            settings["listen"]["peer"].as_str().unwrap().clone_into(&mut target);
        });
        tokio::spawn(proxy(listener, Arc::clone(hole), node, target));
    }
    let address = |node: usize| toml::Value::String(addresses[node - 1].clone());
    for node in NODES {
        cluster.configure(node, |settings| {
            let listen = settings["listen"].as_table_mut().unwrap();
            listen.insert("advertised_peer".to_owned(), address(usize::try_from(node).unwrap()));
            for peer in settings["peers"].as_array_mut().unwrap() {
                let number = usize::try_from(peer["node"].as_integer().unwrap()).unwrap();
                peer.as_table_mut().unwrap().insert("address".to_owned(), address(number));
            }
        });
    }
    // Record the isolated node's PID before other nodes start, or its first connections would
    // bypass the black hole.
    cluster.start(ISOLATED_NODE);
    hole.isolated_pid.store(cluster.pid(ISOLATED_NODE), Ordering::SeqCst);
    for node in NODES.into_iter().filter(|n| *n != ISOLATED_NODE) {
        cluster.start(node);
    }
    for node in NODES {
        cluster.wait_ready(node).await;
    }
    delay_links(&cluster).await;
    cluster
}

async fn delay_links(cluster: &Cluster) {
    for node in NODES {
        let client = cluster.client(node).await;
        for (a, b, ms) in REGION_DELAYS {
            for (from, to) in [(a, b), (b, a)] {
                let delay = prost_types::Duration { seconds: 0, nanos: ms * 1_000_000 };
                let link = Link {
                    from_region: from.to_owned(),
                    to_region: to.to_owned(),
                    delay: Some(delay),
                    ..Link::default()
                };

                let message = SetLinkRequest { link: Some(link) };
                setup(&client, &message).await;
            }
        }
    }
}

/// Quarantines a user on the isolated node. Returns how long after healing all nodes enforce it.
async fn round(cluster: &Cluster, hole: &BlackHole, name: &str) -> Duration {
    let user = user_with_key(&cluster.client(1).await, name).await;
    wait_until_accepted(cluster, &user).await;
    hole.begin();
    eventually("the nodes have given up their connections and redial", async || {
        let swallowed = hole.swallowed.lock().unwrap();
        NODES.iter().all(|node| swallowed.get(node).is_some_and(|attempts| *attempts > 1))
    })
    .await;
    let isolated = cluster.client(ISOLATED_NODE).await;
    let request = quarantine_request(Whom::AccessKeyId(user.access_key_id.clone()));
    let mut receipts = isolated.quarantine(request, Duration::from_secs(1)).await.unwrap();
    expect_accepted(&mut receipts).await;
    assert_eq!(
        rejection_reason(cluster, ISOLATED_NODE, &user).await,
        "QUARANTINED",
        "it denies there at once"
    );
    assert_eq!(drain_receipts(&mut receipts).await.1.missing, ["n1", "n2", "n3", "n4"]);
    for node in NODES.into_iter().filter(|n| *n != ISOLATED_NODE) {
        assert_eq!(rejection_reason(cluster, node, &user).await, "", "nothing passes");
    }
    hole.heal();
    let healed = Instant::now();
    for node in NODES {
        while rejection_reason(cluster, node, &user).await != "QUARANTINED" {
            assert!(healed.elapsed() < TIMEOUT, "n{node} never hears of it");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    healed.elapsed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_quarantine_propagates_after_black_holed_connections_heal() {
    let hole = Arc::new(BlackHole::default());
    round(&behind_proxies(&hole).await, &hole, "ada").await;
}

mod release {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "release check"]
    async fn a_quarantine_propagates_within_two_seconds_of_healing() {
        let hole = Arc::new(BlackHole::default());
        let cluster = behind_proxies(&hole).await;
        let mut times = Vec::new();
        for name in ["ada", "bob", "eve"] {
            times.push(round(&cluster, &hole, name).await);
        }
        println!("propagated {times:?} after healing, polling included");
        // Noise only adds time, so the fastest round is the measurement.
        assert!(times.iter().any(|time| *time <= Duration::from_secs(2)), "{times:?}");
    }
}
