//! A cut of power: the disk's image is copied at one moment while acknowledged writes go on, and the copy opened elsewhere. Nothing
//! that was acknowledged before the copy began may be missing. The same without fsync must lose something, else this test would
//! prove nothing.
//!
//! The image lies on a file system that is frozen for the copy, so that the copy is what a disk would hold whose power went at that
//! moment, between any two blocks. What a disk would lose of its own volatile cache is not simulated.

use std::{collections::BTreeSet, fs, path::Path};

use rand::{Rng, SeedableRng, rngs::StdRng};
use toml::Value;

use crate::{
    audit::{self, Sessions},
    disk::{self, Mounted},
    flood::{self, Flood},
    harness::{Cluster, seed_or, users_strong},
    kill_nine::Writers,
};

/// Journal commits of their own accord are far between: what nobody syncs stays unwritten.
const OPTIONS: &str = "noatime,commit=300";

const MIB: u64 = 1 << 20;

/// One voter whose data lies on a disk that can lose power.
struct Machine {
    /// The file system that holds the image, unmounted before the cluster's folder is removed.
    below: Mounted,
    cluster: Cluster,
    fsync: bool,
    flood_writers: usize,
    random: StdRng,
}

/// What was there after a cut.
#[derive(Debug, PartialEq)]
enum After {
    Whole,
    Missing(usize),
    DoesNotOpen,
}

impl Machine {
    async fn new(fsync: bool, flood_writers: usize) -> Self {
        let cluster = Cluster::laid_out().await;
        let outer = cluster.path().join("below.img");
        let below = disk::create(&outer, 1024 * MIB, &cluster.path().join("below"), "noatime");
        disk::make(&below.at.join("disk.img"), 384 * MIB).unwrap();
        cluster.configure(1, |settings| {
            settings.remove("peers");
            let founding = settings["founding"].as_table_mut().unwrap();
            founding.insert("voters".to_owned(), Value::Array(vec![Value::Integer(1)]));
            founding.insert("groups".to_owned(), Value::Integer(1));
            let store = settings["store"].as_table_mut().unwrap();
            store.insert("fsync".to_owned(), Value::Boolean(fsync));
        });
        let random = StdRng::seed_from_u64(seed_or(rand::random()));
        Self { below, cluster, fsync, flood_writers, random }
    }

    fn start(&mut self, at: &Path) {
        let data = at.join("store").to_str().unwrap().to_owned();
        // Without fsync the store must lose something by itself, so the trail lies elsewhere.
        let elsewhere = format!("folder = '{}'", self.cluster.path().join("trail").display());
        self.cluster.configure(1, |settings| {
            if !self.fsync {
                settings.insert("audit".to_owned(), Value::Table(elsewhere.parse().unwrap()));
            }
            settings.insert("data".to_owned(), Value::String(data));
        });
        self.cluster.start(1);
    }

    /// Writes, cuts the power, and says what the copy has of what was acknowledged before it began. What it has is kept for the next
    /// round.
    async fn cut(&mut self, round: usize, acknowledged: &mut BTreeSet<String>) -> After {
        let image = self.below.at.join("disk.img");
        let copy = self.cluster.path().join("copy.img");
        let mounted = disk::mount(&image, &self.cluster.path().join("here"), OPTIONS).unwrap();
        self.start(&mounted.at);
        self.cluster.serves(1).await;
        let sessions = Sessions::start(&self.cluster, &[1], &format!("r{round}")).await;
        let flood =
            Flood::start(&self.cluster, 1, &format!("r{round}flood"), self.flood_writers).await;
        let writers = Writers::start(&self.cluster.profile, &[1], &format!("r{round}w"));
        writers.advance(self.random.random_range(20..120)).await;
        acknowledged.extend(writers.acknowledged());
        let (issued, flooded) = (sessions.issued(), flood.acknowledged());
        disk::while_frozen(&self.below, || disk::copy(&image, &copy));
        let later = writers.acknowledged().len();
        self.cluster.kill_nine(1);
        drop((sessions, flood));
        drop(writers.stop().await);
        drop(mounted);

        fs::rename(&copy, self.cluster.path().join("elsewhere.img")).unwrap();
        let elsewhere = self.cluster.path().join("elsewhere.img");
        let mounted = disk::mount(&elsewhere, &self.cluster.path().join("elsewhere"), OPTIONS);
        let Ok(mounted) = mounted else { return After::DoesNotOpen };
        let _old = fs::remove_file(self.cluster.log(1));
        self.start(&mounted.at);
        if !self.cluster.serves_unless_it_ends(1).await {
            return After::DoesNotOpen;
        }
        // What is durable in the log takes effect again once the voter leads: a strong read waits for that.
        let there = users_strong(&self.cluster.client(1).await).await;
        if self.fsync {
            audit::has_all(&self.cluster, 1, acknowledged, &issued).await;
            flood::has_all(&self.cluster, 1, &flooded).await;
        }
        self.cluster.kill_nine(1);
        let log = fs::read_to_string(self.cluster.log(1)).unwrap();
        assert!(!log.contains("\"level\":\"ERROR\""), "the store did not open clean: {log}");
        drop(mounted);
        let missing = acknowledged.difference(&there).count();
        println!(
            "round {round}: {} acknowledged before the copy, {later} of this round when it ended, {} there, {missing} missing",
            acknowledged.len(),
            there.len()
        );
        disk::copy(&elsewhere, &image);
        if missing == 0 { After::Whole } else { After::Missing(missing) }
    }
}

/// Cuts the power `rounds` times. Every acknowledged write and its audit record must survive.
async fn survives_power_cuts(rounds: usize, flood_writers: usize) {
    let mut machine = Machine::new(true, flood_writers).await;
    let mut acknowledged = BTreeSet::new();
    for round in 0..rounds {
        assert_eq!(machine.cut(round, &mut acknowledged).await, After::Whole, "round {round}");
    }
    assert!(acknowledged.len() > 10 * rounds, "only {} were acknowledged", acknowledged.len());
}

mod privileged {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn nothing_acknowledged_is_lost_when_the_power_goes() {
        // The second cut hits a store that has recovered from the first.
        survives_power_cuts(2, 0).await;
    }

    /// Release builds reject `fsync = false`.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    #[cfg(debug_assertions)]
    async fn without_fsync_the_same_cut_loses_what_was_acknowledged() {
        const ROUNDS: usize = 4;
        let mut machine = Machine::new(false, 0).await;
        let mut acknowledged = BTreeSet::new();
        for round in 0..ROUNDS {
            let after = machine.cut(round, &mut acknowledged).await;
            println!("round {round} without fsync: {after:?}");
            if after != After::Whole {
                return;
            }
        }
        panic!("{ROUNDS} power cuts without fsync lost nothing: the test cannot detect a loss");
    }

    mod release {
        use super::*;

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        #[ignore = "release check"]
        async fn nothing_acknowledged_is_lost_in_ten_power_cuts() {
            survives_power_cuts(10, 0).await;
        }

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        #[ignore = "release check"]
        async fn nothing_acknowledged_is_lost_under_a_flood() {
            survives_power_cuts(2, flood::WRITERS).await;
        }
    }
}
