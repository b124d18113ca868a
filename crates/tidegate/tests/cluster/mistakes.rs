//! Operators make every mistake with a voter's store, in a drawn order and under load, one store at a
//! time. No acknowledged write is lost.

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

use rand::{Rng, SeedableRng, rngs::StdRng, seq::SliceRandom};
use tidegate_client::Client;

use crate::{
    copies::{copy, folder},
    disk,
    full_disk::fill,
    harness::{Cluster, NODES, create, eventually, seed_or},
    marks,
    replaced::{has, replace_disk, votes_again, write},
};

/// The files of a node's copy have its number and this.
const COPY: u64 = 10;

#[derive(Clone, Copy, Debug)]
enum Mistake {
    Replaced,
    Old,
    Swapped,
    WrongKey,
    Full,
    ReadOnly,
    Drill,
}

const OPERATOR_MISTAKES: [Mistake; 5] =
    [Mistake::Replaced, Mistake::Old, Mistake::Swapped, Mistake::WrongKey, Mistake::Drill];
/// These need a loop device.
const DISK_FAULTS: [Mistake; 2] = [Mistake::Full, Mistake::ReadOnly];

/// Creates users by way of a node that stays. Gives those that were acknowledged.
async fn load(client: Client, stop: Arc<AtomicBool>) -> BTreeSet<String> {
    let mut made = BTreeSet::new();
    for number in (0..4_000).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let name = format!("load{number}");
        made.extend(create(&client, &name).await.is_ok().then_some(name));
        // Paces the load.
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    made
}

fn set(cluster: &Cluster, node: u64, name: &str, path: &Path) {
    cluster.configure(node, |settings| settings[name] = path.to_str().unwrap().into());
}

/// Starts a node with one wrong setting, which it must refuse with these words.
async fn refuses(cluster: &mut Cluster, node: u64, name: &str, path: &Path, words: &str) {
    let right = fs::read(cluster.config(node)).unwrap();
    set(cluster, node, name, path);
    cluster.start(node);
    ends_with(cluster, node, words).await;
    fs::write(cluster.config(node), right).unwrap();
}

async fn ends_with(cluster: &mut Cluster, node: u64, words: &str) {
    assert!(!cluster.serves_unless_it_ends(node).await, "{words}");
    let log = fs::read_to_string(cluster.log(node)).unwrap();
    assert!(log.contains(words), "{log}");
}

/// Starts copies of all nodes on other ports. The copies are as old as the cluster's first restart.
async fn drill(cluster: &mut Cluster) {
    for node in NODES {
        cluster.clone_config(node, COPY + node);
        set(cluster, COPY + node, "data", &cluster.path().join(format!("drill{node}")));

        cluster.start(COPY + node);
    }
    for node in NODES {
        ends_with(cluster, COPY + node, &format!("another node runs as n{node}")).await;
    }
}

/// Runs a stopped node on a disk of its own that `fails`, while others write. Then its store moves back.
async fn on_a_bad_disk(
    cluster: &mut Cluster,
    node: u64,
    name: &str,
    fails: impl Fn(&disk::Mounted),
) {
    let (data, image, at) = (
        folder(cluster, node),
        cluster.path().join(format!("{name}.img")),
        cluster.path().join(name),
    );
    let mounted = disk::create(&image, 256 << 20, &at, "errors=remount-ro");
    copy(&data, &at.join("store"));
    // A freeze makes the copy durable.
    disk::while_frozen(&mounted, || {});
    set(cluster, node, "data", &at.join("store"));
    cluster.start(node);
    votes_again(cluster, node).await;
    fails(&mounted);
    write(cluster, 4, name).await;
    cluster.kill_nine(node);
    drop(mounted);
    let _mounted = disk::mount(&image, &at, "errors=remount-ro").unwrap();
    copy(&at.join("store"), &data);
    set(cluster, node, "data", &data);
}

async fn make(cluster: &mut Cluster, mistake: Mistake, node: u64) {
    if matches!(mistake, Mistake::Drill) {
        marks::rounds(cluster, &NODES, 1).await;
        return drill(cluster).await;
    }
    cluster.kill_nine(node);
    let old = |node| cluster.path().join(format!("old{node}"));
    let (own, other) = (old(node), old(node % 3 + 1));
    match mistake {
        Mistake::Replaced => replace_disk(cluster, node),
        Mistake::Old => copy(&own, &folder(cluster, node)),
        Mistake::Swapped => {
            refuses(cluster, node, "data", &other, &format!("and this node is n{node}")).await;
        }
        Mistake::WrongKey => {
            let key = cluster.path().join("other.key");
            fs::write(&key, "5a".repeat(32)).unwrap();
            refuses(cluster, node, "cluster_key", &key, "was written with another one").await;
            replace_disk(cluster, node);
            refuses(cluster, node, "cluster_key", &key, "the other nodes have another one").await;
        }
        Mistake::Full => on_a_bad_disk(cluster, node, "full", |disk| fill(&disk.at, 8 << 20)).await,
        Mistake::ReadOnly => on_a_bad_disk(cluster, node, "read-only", disk::abort).await,
        Mistake::Drill => {}
    }
    cluster.start(node);
    votes_again(cluster, node).await;
}

/// Makes each of `mistakes` once, in a random order, on a random voter.
async fn make_all(mut mistakes: Vec<Mistake>, default_seed: u64) {
    let mut random = StdRng::seed_from_u64(seed_or(default_seed));
    let mut cluster = Cluster::running().await;
    marks::rounds(&cluster, &NODES, 1).await;
    for node in NODES {
        cluster.kill_nine(node);
    }
    for (node, name) in NODES.into_iter().flat_map(|node| [(node, "old"), (node, "drill")]) {
        copy(&folder(&cluster, node), &cluster.path().join(format!("{name}{node}")));
    }
    cluster.start_all().await;
    let stop = Arc::new(AtomicBool::new(false));
    let load = tokio::spawn(load(cluster.client(4).await, Arc::clone(&stop)));
    marks::persisted(&cluster, &NODES).await;
    mistakes.shuffle(&mut random);
    for &mistake in &mistakes {
        let node = random.random_range(1..=3);
        eprintln!("{mistake:?} at n{node}");
        make(&mut cluster, mistake, node).await;
    }
    stop.store(true, Ordering::Relaxed);
    let acknowledged = load.await.unwrap();
    assert!(acknowledged.len() > mistakes.len(), "there was no load");
    for node in NODES {
        eventually("every write is there", async || has(&cluster, node, &acknowledged).await).await;
    }
    cluster.agree(&NODES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn no_mistake_with_one_store_at_a_time_loses_a_write() {
    make_all(OPERATOR_MISTAKES.to_vec(), 1).await;
}

mod privileged {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn a_full_or_read_only_disk_on_one_voter_loses_no_write() {
        make_all(DISK_FAULTS.to_vec(), 1).await;
    }

    mod release {
        use super::*;

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        #[ignore = "release check"]
        async fn mistakes_and_disk_faults_in_a_random_order_lose_no_write() {
            make_all([&OPERATOR_MISTAKES[..], &DISK_FAULTS].concat(), rand::random()).await;
        }
    }
}
