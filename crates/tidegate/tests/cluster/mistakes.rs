//! Operators make every mistake with a voter's store, in a drawn order and under load, one store at a
//! time. No acknowledged write is lost.

use std::{
    collections::BTreeSet,
    env, fs,
    net::TcpListener,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use rand::{Rng, SeedableRng, rngs::StdRng, seq::SliceRandom};

use crate::{
    copies::{HEARD, copy, folder},
    disk,
    full_disk::fill,
    harness::{Cluster, NODES, Profile, create, eventually},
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

/// Creates users by way of a node that stays. Gives those that were acknowledged.
async fn load(profile: Profile, stop: Arc<AtomicBool>) -> BTreeSet<String> {
    let (client, mut made) = (profile.connect(4).await.unwrap(), BTreeSet::new());
    for number in (0..4_000).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let name = format!("load{number}");
        made.extend(create(&client, &name).await.is_ok().then_some(name));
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
        fs::copy(cluster.config(node), cluster.config(COPY + node)).unwrap();
        set(cluster, COPY + node, "data", &cluster.path().join(format!("drill{node}")));
        cluster.configure(COPY + node, |settings| {
            for (_, at) in
                settings["listen"].as_table_mut().unwrap().iter_mut().filter(|(_, at)| at.is_str())
            {
                *at = TcpListener::bind("127.0.0.1:0")
                    .unwrap()
                    .local_addr()
                    .unwrap()
                    .to_string()
                    .into();
            }
        });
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
    let mount = || disk::mount(&image, &at, "errors=remount-ro");
    let mounted = match disk::make(&image, 256 << 20).and_then(|()| mount()) {
        Ok(mounted) => mounted,
        Err(why) => return disk::skipped(name, &why),
    };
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
    let _mounted = mount().unwrap();
    copy(&at.join("store"), &data);
    set(cluster, node, "data", &data);
}

async fn make(cluster: &mut Cluster, mistake: Mistake, node: u64) {
    if matches!(mistake, Mistake::Drill) {
        tokio::time::sleep(HEARD).await;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_mistake_with_one_store_at_a_time_loses_a_write() {
    use Mistake::{Drill, Full, Old, ReadOnly, Replaced, Swapped, WrongKey};
    let seed = env::var("TIDEGATE_MISTAKE_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::running().await;
    tokio::time::sleep(HEARD).await;
    for node in NODES {
        cluster.kill_nine(node);
    }
    for (node, name) in NODES.into_iter().flat_map(|node| [(node, "old"), (node, "drill")]) {
        copy(&folder(&cluster, node), &cluster.path().join(format!("{name}{node}")));
    }
    cluster.start_all().await;
    let stop = Arc::new(AtomicBool::new(false));
    let load = tokio::spawn(load(cluster.profile.clone(), Arc::clone(&stop)));
    tokio::time::sleep(HEARD).await;
    let mut mistakes = [Replaced, Old, Swapped, WrongKey, Full, ReadOnly, Drill];
    mistakes.shuffle(&mut random);
    for mistake in mistakes {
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
