//! Simulates power loss by copying the disk image during writes and opening the copy. Every write
//! acknowledged before the copy must survive. As a control, the same test without fsync must lose
//! data.
//!
//! The file system that contains the image is frozen during the copy, so the copy is what a disk
//! would contain if it lost power between any two blocks. Loss of the disk's volatile cache is not
//! simulated.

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

/// A long journal commit interval, so that unsynced data stays unwritten.
const MOUNT_OPTIONS: &str = "noatime,commit=300";

const MIB: u64 = 1 << 20;

/// A single voter on a disk that can lose power.
struct Machine {
    /// The file system that contains the image. Declared first so that it is unmounted before the
    /// cluster's directory is removed.
    outer_fs: Mounted,
    cluster: Cluster,
    fsync: bool,
    flood_writers: usize,
    rng: StdRng,
}

/// The state of the store after a power cut.
#[derive(Debug, PartialEq)]
enum CutOutcome {
    Intact,
    Missing(usize),
    FailsToOpen,
}

impl Machine {
    async fn new(fsync: bool, flood_writers: usize) -> Self {
        let cluster = Cluster::configured().await;
        let outer = cluster.path().join("below.img");
        let outer_fs = disk::create(&outer, 1024 * MIB, &cluster.path().join("below"), "noatime");
        disk::make_image(&outer_fs.path.join("disk.img"), 384 * MIB).unwrap();
        cluster.configure(1, |settings| {
            settings.remove("peers");
            let bootstrap = settings["bootstrap"].as_table_mut().unwrap();
            bootstrap.insert("voters".to_owned(), Value::Array(vec![Value::Integer(1)]));
            bootstrap.insert("groups".to_owned(), Value::Integer(1));
            let store = settings["store"].as_table_mut().unwrap();
            store.insert("fsync".to_owned(), Value::Boolean(fsync));
        });
        let rng = StdRng::seed_from_u64(seed_or(rand::random()));
        Self { outer_fs, cluster, fsync, flood_writers, rng }
    }

    fn start(&mut self, mount_point: &Path) {
        let data = mount_point.join("store").to_str().unwrap().to_owned();
        // Keep the audit log on another disk, so that its fsyncs do not flush the store.
        let audit_config =
            format!("directory = '{}'", self.cluster.path().join("audit-log").display());
        self.cluster.configure(1, |settings| {
            if !self.fsync {
                settings.insert("audit".to_owned(), Value::Table(audit_config.parse().unwrap()));
            }
            settings.insert("data".to_owned(), Value::String(data));
        });
        self.cluster.start(1);
    }

    /// Writes, cuts the power, and checks the copy for acknowledged writes. The next round starts
    /// from the copy.
    async fn cut_power(&mut self, round: usize, acknowledged: &mut BTreeSet<String>) -> CutOutcome {
        let image = self.outer_fs.path.join("disk.img");
        let copy = self.cluster.path().join("copy.img");
        let mounted =
            disk::mount(&image, &self.cluster.path().join("here"), MOUNT_OPTIONS).unwrap();
        self.start(&mounted.path);
        self.cluster.wait_ready(1).await;
        let sessions = Sessions::start(&self.cluster, &[1], &format!("r{round}")).await;
        let flood =
            Flood::start(&self.cluster, 1, &format!("r{round}flood"), self.flood_writers).await;
        let writers = Writers::start(&self.cluster.profile, &[1], &format!("r{round}w"));
        writers.advance(self.rng.random_range(20..120)).await;
        acknowledged.extend(writers.acknowledged());
        let (issued, flooded) = (sessions.issued(), flood.acknowledged());
        disk::while_frozen(&self.outer_fs, || disk::copy(&image, &copy));
        let later = writers.acknowledged().len();
        self.cluster.kill_nine(1);
        drop((sessions, flood));
        drop(writers.stop().await);
        drop(mounted);

        fs::rename(&copy, self.cluster.path().join("elsewhere.img")).unwrap();
        let crash_image = self.cluster.path().join("elsewhere.img");
        let mounted =
            disk::mount(&crash_image, &self.cluster.path().join("elsewhere"), MOUNT_OPTIONS);
        let Ok(mounted) = mounted else { return CutOutcome::FailsToOpen };
        let _old = fs::remove_file(self.cluster.log(1));
        self.start(&mounted.path);
        if !self.cluster.wait_ready_or_exit(1).await {
            return CutOutcome::FailsToOpen;
        }
        // A strong read waits until the voter has become leader and replayed its log.
        let present = users_strong(&self.cluster.client(1).await).await;
        if self.fsync {
            audit::wait_for_records(&self.cluster, 1, acknowledged, &issued).await;
            flood::wait_for_records(&self.cluster, 1, &flooded).await;
        }
        self.cluster.kill_nine(1);
        let log = fs::read_to_string(self.cluster.log(1)).unwrap();
        assert!(!log.contains("\"level\":\"ERROR\""), "the store did not open cleanly: {log}");
        drop(mounted);
        let missing = acknowledged.difference(&present).count();
        println!(
            "round {round}: {} acknowledged before the copy, {later} of this round when it \
             ended, {} there, {missing} missing",
            acknowledged.len(),
            present.len()
        );
        disk::copy(&crash_image, &image);
        if missing == 0 { CutOutcome::Intact } else { CutOutcome::Missing(missing) }
    }
}

/// Cuts the power `rounds` times. Every acknowledged write and its audit record must survive.
async fn survives_power_cuts(rounds: usize, flood_writers: usize) {
    let mut machine = Machine::new(true, flood_writers).await;
    let mut acknowledged = BTreeSet::new();
    for round in 0..rounds {
        assert_eq!(
            machine.cut_power(round, &mut acknowledged).await,
            CutOutcome::Intact,
            "round {round}"
        );
    }
    assert!(acknowledged.len() > 10 * rounds, "only {} were acknowledged", acknowledged.len());
}

mod privileged {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn acknowledged_writes_survive_power_loss() {
        // The second cut hits a store that has recovered from the first.
        survives_power_cuts(2, 0).await;
    }

    /// Release builds reject `fsync = false`.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    #[cfg(debug_assertions)]
    async fn power_loss_without_fsync_loses_writes() {
        const ROUNDS: usize = 4;
        let mut machine = Machine::new(false, 0).await;
        let mut acknowledged = BTreeSet::new();
        for round in 0..ROUNDS {
            let outcome = machine.cut_power(round, &mut acknowledged).await;
            println!("round {round} without fsync: {outcome:?}");
            if outcome != CutOutcome::Intact {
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
