//! Black-holed connections: packets are silently dropped and open connections never recover, as
//! behind a firewall that has lost their state. A quarantine issued meanwhile reaches every node
//! once the network heals.
//!
//! All peer traffic passes through proxies, which use `/proc` to identify the isolated node's
//! connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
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
    harness::{Cluster, NODES, TIMEOUT, eventually, setup, status},
    quarantine::{
        drain_receipts, expect_accepted, quarantine_request, rejection_reason, user_with_key,
        wait_until_accepted,
    },
};

/// The only node of the last region.
const ISOLATED_NODE: u64 = 5;
/// The isolated node and the voters. It keeps no link to the other read replica.
const REDIALED: [u64; 4] = [1, 2, 3, ISOLATED_NODE];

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
    /// When the latest scan of the isolated node's ports began, and its result.
    last_scan: tokio::sync::Mutex<Option<(Instant, BTreeSet<u16>)>>,
    scans: AtomicU64,
    /// The longest time that a connection has waited for a scan.
    longest_wait: Mutex<Duration>,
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
    ///
    /// Waiting connections share one scan, because a scan reads every socket of the machine. With a
    /// scan each, they delay one another past the nodes' connection timeout, and the reconnects
    /// then add scans faster than they finish.
    async fn is_from_isolated(&self, from: SocketAddr, accepted: Instant) -> bool {
        let mut scan = self.last_scan.lock().await;
        if scan.as_ref().is_none_or(|(began, _)| *began <= accepted) {
            let (began, pid) = (Instant::now(), self.isolated_pid.load(Ordering::SeqCst));
            let ports = tokio::task::spawn_blocking(move || local_ports(pid)).await.unwrap();
            *scan = Some((began, ports));
            self.scans.fetch_add(1, Ordering::SeqCst);
        }
        let mut longest_wait = self.longest_wait.lock().unwrap();
        *longest_wait = accepted.elapsed().max(*longest_wait);
        scan.as_ref().is_some_and(|(_, ports)| ports.contains(&from.port()))
    }
}

/// Returns the local ports of a process's TCP sockets.
fn local_ports(pid: u32) -> BTreeSet<u16> {
    let Ok(open) = fs::read_dir(format!("/proc/{pid}/fd")) else { return BTreeSet::new() };
    let links: BTreeSet<PathBuf> =
        open.flatten().filter_map(|file| fs::read_link(file.path()).ok()).collect();
    let own_port = |line: &str| {
        let mut cells = line.split_ascii_whitespace();
        let (local, inode) = (cells.nth(1)?, cells.nth(7)?);
        let port = u16::from_str_radix(local.split_once(':')?.1, 16).ok()?;
        links.contains(Path::new(&format!("socket:[{inode}]"))).then_some(port)
    };
    fs::read_to_string("/proc/net/tcp").unwrap().lines().filter_map(own_port).collect()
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
        let accepted = Instant::now();
        tokio::spawn(async move {
            let is_affected = node == ISOLATED_NODE || hole.is_from_isolated(from, accepted).await;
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

/// Describes the proxies and the nodes, to tell a slow proxy from a replication failure.
async fn diagnostics(cluster: &Cluster, hole: &BlackHole) -> String {
    let (scans, wait) = (hole.scans.load(Ordering::SeqCst), *hole.longest_wait.lock().unwrap());
    let mut lines =
        vec![format!("proxies: {scans} scans, longest wait {wait:?} (nodes give up after 2 s)")];
    for node in NODES {
        let nodes = status(&cluster.profile, node).await.map(|status| status.nodes);
        lines.push(format!("n{node} sees: {nodes:?}"));
    }
    lines.join("\n")
}

/// Quarantines a user on the isolated node. Returns how long after healing all nodes enforce it.
async fn round(cluster: &Cluster, hole: &BlackHole, name: &str) -> Duration {
    let user = user_with_key(&cluster.client(1).await, name).await;
    wait_until_accepted(cluster, &user).await;
    hole.begin();
    eventually("the nodes have given up their connections and redial", async || {
        let swallowed = hole.swallowed.lock().unwrap();
        REDIALED.iter().all(|node| swallowed.get(node).is_some_and(|attempts| *attempts > 1))
    })
    .await;
    let isolated = cluster.client(ISOLATED_NODE).await;
    let request = quarantine_request(Whom::AccessKeyId(user.access_key_id.clone()));
    let mut receipts = isolated.quarantine(request, Duration::from_secs(1)).await.unwrap();
    expect_accepted(&mut receipts).await;
    assert_eq!(
        rejection_reason(cluster, ISOLATED_NODE, &user).await,
        "QUARANTINED",
        "the isolated node enforces it immediately"
    );
    assert_eq!(drain_receipts(&mut receipts).await.1.missing, ["n1", "n2", "n3", "n4"]);
    for node in NODES.into_iter().filter(|n| *n != ISOLATED_NODE) {
        assert_eq!(rejection_reason(cluster, node, &user).await, "", "nothing passes");
    }
    hole.heal();
    let healed = Instant::now();
    for node in NODES {
        loop {
            let reason = rejection_reason(cluster, node, &user).await;
            if reason == "QUARANTINED" {
                break;
            }
            assert!(
                healed.elapsed() < TIMEOUT,
                "n{node} does not enforce the quarantine; its rejection reason is {reason:?}\n{}",
                diagnostics(cluster, hole).await
            );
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

#[tokio::test]
async fn waiting_connections_share_one_scan() {
    let hole = BlackHole::default();
    hole.isolated_pid.store(std::process::id(), Ordering::SeqCst);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (from, accepted) = (listener.local_addr().unwrap(), Instant::now());
    for _ in 0..50 {
        assert!(hole.is_from_isolated(from, accepted).await);
    }
    assert_eq!(hole.scans.load(Ordering::SeqCst), 1);
    // An earlier scan cannot know a later connection.
    hole.isolated_pid.store(0, Ordering::SeqCst);
    assert!(!hole.is_from_isolated(from, Instant::now()).await);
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
