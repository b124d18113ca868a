//! Applies each operator mistake to one voter's store at a time, in random order and under load. No
//! acknowledged write is lost.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use tidegate_client::Client;

use crate::{
    disk,
    disk_replacement::{create_users, has_users, replace_disk, wait_until_voting},
    full_disk::fill,
    harness::{Cluster, NODES, create, eventually, seed_or},
    store_copies::{copy_dir, data_dir},
    store_counters,
};

/// Added to a node's ID to get its copy's process number.
const COPY_OFFSET: u64 = 10;

#[derive(Clone, Copy, Debug)]
enum Mistake {
    DiskReplaced,
    RolledBack,
    Swapped,
    WrongKey,
    Full,
    ReadOnly,
    Drill,
}

const OPERATOR_MISTAKES: [Mistake; 5] = [
    Mistake::DiskReplaced,
    Mistake::RolledBack,
    Mistake::Swapped,
    Mistake::WrongKey,
    Mistake::Drill,
];
/// These need a loop device.
const DISK_FAULTS: [Mistake; 2] = [Mistake::Full, Mistake::ReadOnly];

/// Creates users through a node that stays up. Returns the acknowledged names.
async fn load(client: Client, stop: Arc<AtomicBool>) -> BTreeSet<String> {
    let mut created = BTreeSet::new();
    for number in (0..4_000).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let name = format!("load{number}");
        created.extend(create(&client, &name).await.is_ok().then_some(name));
        // Paces the load.
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    created
}

fn set_path(cluster: &Cluster, node: u64, name: &str, path: &Path) {
    cluster.configure(node, |settings| settings[name] = path.to_str().unwrap().into());
}

/// Starts a node with one wrong setting, and checks that it exits with the given message.
async fn assert_start_fails(
    cluster: &mut Cluster,
    node: u64,
    name: &str,
    path: &Path,
    needle: &str,
) {
    let original = fs::read(cluster.config(node)).unwrap();
    set_path(cluster, node, name, path);
    cluster.start(node);
    assert_exits_with(cluster, node, needle).await;
    fs::write(cluster.config(node), original).unwrap();
}

async fn assert_exits_with(cluster: &mut Cluster, node: u64, needle: &str) {
    assert!(!cluster.wait_ready_or_exit(node).await, "{needle}");
    let log = fs::read_to_string(cluster.log(node)).unwrap();
    assert!(log.contains(needle), "{log}");
}

/// Starts copies of all nodes on other ports, from stores saved at the cluster's first restart.
async fn drill(cluster: &mut Cluster) {
    for node in NODES {
        cluster.clone_config(node, COPY_OFFSET + node);
        set_path(cluster, COPY_OFFSET + node, "data", &cluster.path().join(format!("drill{node}")));

        cluster.start(COPY_OFFSET + node);
    }
    for node in NODES {
        assert_exits_with(
            cluster,
            COPY_OFFSET + node,
            &format!("another node is already running as n{node}"),
        )
        .await;
    }
}

/// Runs a stopped node on a separate disk that fails while other nodes write, then moves its store
/// back.
async fn run_on_failing_disk(
    cluster: &mut Cluster,
    node: u64,
    name: &str,
    inject_fault: impl Fn(&disk::Mounted),
) {
    let (data, image, mount_point) = (
        data_dir(cluster, node),
        cluster.path().join(format!("{name}.img")),
        cluster.path().join(name),
    );
    let mounted = disk::create(&image, 256 << 20, &mount_point, "errors=remount-ro");
    copy_dir(&data, &mount_point.join("store"));
    // A freeze makes the copy durable.
    disk::while_frozen(&mounted, || {});
    set_path(cluster, node, "data", &mount_point.join("store"));
    cluster.start(node);
    wait_until_voting(cluster, node).await;
    inject_fault(&mounted);
    create_users(cluster, 4, name).await;
    cluster.kill_nine(node);
    drop(mounted);
    let _mounted = disk::mount(&image, &mount_point, "errors=remount-ro").unwrap();
    copy_dir(&mount_point.join("store"), &data);
    set_path(cluster, node, "data", &data);
}

async fn apply_mistake(cluster: &mut Cluster, mistake: Mistake, node: u64) {
    if matches!(mistake, Mistake::Drill) {
        store_counters::rounds(cluster, &NODES, 1).await;
        return drill(cluster).await;
    }
    cluster.kill_nine(node);
    let old = |node| cluster.path().join(format!("old{node}"));
    let (own, other) = (old(node), old(node % 3 + 1));
    match mistake {
        Mistake::DiskReplaced => replace_disk(cluster, node),
        Mistake::RolledBack => copy_dir(&own, &data_dir(cluster, node)),
        Mistake::Swapped => {
            assert_start_fails(cluster, node, "data", &other, &format!("but this node is n{node}"))
                .await;
        }
        Mistake::WrongKey => {
            let key = cluster.path().join("other.key");
            fs::write(&key, "5a".repeat(32)).unwrap();
            assert_start_fails(
                cluster,
                node,
                "cluster_key",
                &key,
                "was written with a different key",
            )
            .await;
            replace_disk(cluster, node);
            assert_start_fails(
                cluster,
                node,
                "cluster_key",
                &key,
                "the other nodes use a different cluster key",
            )
            .await;
        }
        Mistake::Full => {
            run_on_failing_disk(cluster, node, "full", |disk| fill(&disk.path, 8 << 20)).await;
        }
        Mistake::ReadOnly => run_on_failing_disk(cluster, node, "read-only", disk::abort).await,
        Mistake::Drill => {}
    }
    cluster.start(node);
    wait_until_voting(cluster, node).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "integration tier"]
async fn node_with_wrong_key_exits_once_its_peers_are_up() {
    let mut cluster = Cluster::running().await;
    for node in NODES {
        cluster.kill_nine(node);
    }
    let key = cluster.path().join("other.key");
    fs::write(&key, "5a".repeat(32)).unwrap();
    replace_disk(&cluster, 5);
    set_path(&cluster, 5, "cluster_key", &key);
    let starts = cluster.logged(5, "node started");
    cluster.start(5);
    eventually("n5 starts alone", async || cluster.logged(5, "node started") > starts).await;
    cluster.start(1);
    assert_exits_with(&mut cluster, 5, "the other nodes use a different cluster key").await;
    assert_eq!(cluster.logged(5, "evicted"), 0);
}

/// Applies each of `mistakes` once, in a random order, to a random voter.
async fn apply_all(mut mistakes: Vec<Mistake>, default_seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed_or(default_seed));
    let mut cluster = Cluster::running().await;
    store_counters::rounds(&cluster, &NODES, 1).await;
    for node in NODES {
        cluster.kill_nine(node);
    }
    for (node, name) in NODES.into_iter().flat_map(|node| [(node, "old"), (node, "drill")]) {
        copy_dir(&data_dir(&cluster, node), &cluster.path().join(format!("{name}{node}")));
    }
    cluster.start_all().await;
    let stop = Arc::new(AtomicBool::new(false));
    let load = tokio::spawn(load(cluster.client(4).await, Arc::clone(&stop)));
    store_counters::persisted(&cluster, &NODES).await;
    mistakes.shuffle(&mut rng);
    for &mistake in &mistakes {
        let node = rng.random_range(1..=3);
        eprintln!("{mistake:?} at n{node}");
        apply_mistake(&mut cluster, mistake, node).await;
    }
    stop.store(true, Ordering::Relaxed);
    let acknowledged = load.await.unwrap();
    assert!(acknowledged.len() > mistakes.len(), "there was no load");
    for node in NODES {
        eventually("the node has every write", async || {
            has_users(&cluster, node, &acknowledged).await
        })
        .await;
    }
    cluster.wait_converged(&NODES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn single_store_mistakes_lose_no_writes() {
    apply_all(OPERATOR_MISTAKES.to_vec(), 1).await;
}

mod privileged {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn a_full_or_read_only_disk_on_one_voter_loses_no_write() {
        apply_all(DISK_FAULTS.to_vec(), 1).await;
    }

    mod release {
        use super::*;

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        #[ignore = "release check"]
        async fn mistakes_and_disk_faults_in_a_random_order_lose_no_write() {
            apply_all([&OPERATOR_MISTAKES[..], &DISK_FAULTS].concat(), rand::random()).await;
        }
    }
}
