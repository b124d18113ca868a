//! Simulates power loss by copying the disk image during writes and opening the copy. Every write
//! acknowledged before the copy must survive. As a control, the same test without fsync must lose
//! data.
//!
//! The file system that contains the image is frozen during the copy, so the copy is what a disk
//! would contain if it lost power between any two blocks. Loss of the disk's volatile cache is not
//! simulated.

use std::{collections::BTreeSet, fs, path::Path};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rustix::process::{Pid, Signal, kill_process};
use tidegate_client::{Credentials, Retries};
use tidegate_proto::{
    cluster::v1::DescribeNodeRequest,
    iam::v1::{CreateAccessKeyRequest, DeleteAccessKeyRequest},
    sts::v1::GetCallerIdentityRequest,
};
use toml::Value;

use crate::{
    audit::{self, Sessions},
    bootstrap,
    damage_sweep::UNTRUSTED,
    disk::{self, Mounted},
    flood::{self, Flood},
    harness::{
        Cluster, NODES, create_user, eventually, seed_or, setup, until, users, users_strong,
    },
    kill_nine::Writers,
    store_copies::set_aside_count,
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

/// Waits until n1 has opened its store. Returns `false` if it exits or does not trust the store.
async fn opens_store(cluster: &mut Cluster) -> bool {
    until("n1 opens or rejects its store", async || {
        if cluster.exit_status(1).is_some() {
            return Some(false);
        }
        match users(&cluster.profile.connect(1).await?, None).await {
            Ok(_) => Some(true),
            Err(status) => status.message().contains(UNTRUSTED).then_some(false),
        }
    })
    .await
}

/// Asserts that a node has kept its store and its vote. A power cut is not damage.
async fn assert_did_not_rejoin(cluster: &Cluster, node: u64) {
    assert_eq!(set_aside_count(cluster, node), 0, "n{node} set its store aside");
    assert_eq!(cluster.logged(node, UNTRUSTED), 0, "n{node} did not trust its store");
    assert_eq!(cluster.logged(node, "trail.sqlite"), 0, "n{node} reported its audit log");
    let description = setup(&cluster.client(node).await, &DescribeNodeRequest {}).await;
    assert!(description.lost_logs.is_empty(), "{description:?}");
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

    fn start(&mut self, mount_point: &Path, is_first_start: bool) {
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
        // Without fsync, a power cut can lose the whole cluster.
        if is_first_start || !self.fsync {
            bootstrap::permit(&self.cluster);
        }
        self.cluster.start(1);
    }

    /// Writes, cuts the power, and checks the copy for acknowledged writes. The next round starts
    /// from the copy.
    async fn cut_power(&mut self, round: usize, acknowledged: &mut BTreeSet<String>) -> CutOutcome {
        let image = self.outer_fs.path.join("disk.img");
        let copy = self.cluster.path().join("copy.img");
        let mounted =
            disk::mount(&image, &self.cluster.path().join("here"), MOUNT_OPTIONS).unwrap();
        self.start(&mounted.path, round == 0);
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
        self.start(&mounted.path, false);
        if !opens_store(&mut self.cluster).await {
            self.cluster.kill_nine(1);
            return CutOutcome::FailsToOpen;
        }
        // A strong read waits until the voter has become leader and replayed its log.
        let present = users_strong(&self.cluster.client(1).await).await;
        if self.fsync {
            audit::wait_for_records(&self.cluster, 1, acknowledged, &issued).await;
            flood::wait_for_records(&self.cluster, 1, &flooded).await;
            assert_did_not_rejoin(&self.cluster, 1).await;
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

/// Returns the reason with which n1 rejects a deleted key, or `None` if n1 is not ready.
async fn rejection_of(cluster: &Cluster, key: &Credentials) -> Option<String> {
    let client = cluster.profile.connect_as(1, key.clone()).await?;
    let client = client.with_retries(Retries { max_attempts: 1, ..Retries::default() });
    let error = client.send(&GetCallerIdentityRequest {}).await.expect_err("a deleted key works");
    let reason = error.reason().to_owned();
    ["INVALID_CLIENT_TOKEN_ID", "ACCOUNT_FENCED"].contains(&&*reason).then_some(reason)
}

/// Deletes an access key at n1, cuts its power at once, and restarts it alone and then with the
/// others. Returns `true` if its stored state lacked the deletion, so that it had to wait for them.
async fn cut_power_after_deletion(cluster: &mut Cluster, outer_fs: &Mounted, round: usize) -> bool {
    let (image, here) = (outer_fs.path.join("disk.img"), cluster.path().join("here"));
    let mounted = disk::mount(&image, &here, MOUNT_OPTIONS).unwrap();
    if round == 0 {
        bootstrap::permit(cluster);
    }
    cluster.start_all().await;
    let (client, user_name) = (cluster.client(1).await, format!("user{round}"));
    create_user(&client, &user_name).await;
    let create = CreateAccessKeyRequest { user_name: user_name.clone(), ..Default::default() };
    let created = setup(&client, &create).await.access_key.unwrap();
    let access_key_id = created.access_key.unwrap().access_key_id;
    let key = Credentials {
        access_key_id: access_key_id.clone(),
        secret_access_key: created.secret_access_key,
        session_token: None,
    };
    let delete = DeleteAccessKeyRequest { user_name, access_key_id, ..Default::default() };
    setup(&client, &delete).await;
    let pid = Pid::from_raw(cluster.pid(1).try_into().unwrap()).unwrap();
    kill_process(pid, Signal::STOP).unwrap();
    let copy = cluster.path().join("copy.img");
    disk::while_frozen(outer_fs, || disk::copy(&image, &copy));
    for node in NODES {
        cluster.kill_nine(node);
    }
    drop(mounted);
    disk::copy(&copy, &image);

    let _mounted = disk::mount(&image, &here, MOUNT_OPTIONS).unwrap();
    cluster.start(1);
    let alone = until("n1 responds", async || rejection_of(cluster, &key).await).await;
    cluster.start(2);
    cluster.start(3);
    eventually("n1 has caught up", async || {
        rejection_of(cluster, &key).await.is_some_and(|reason| reason != "ACCOUNT_FENCED")
    })
    .await;
    for node in 1..=3 {
        assert_did_not_rejoin(cluster, node).await;
    }
    for node in 1..=3 {
        cluster.kill_nine(node);
    }
    alone == "ACCOUNT_FENCED"
}

mod privileged {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn acknowledged_writes_survive_power_loss() {
        // The second cut hits a store that has recovered from the first.
        survives_power_cuts(2, 0).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn a_deleted_key_never_works_after_power_loss() {
        const ROUNDS: usize = 5;
        let mut cluster = Cluster::configured().await;
        let outer = cluster.path().join("below.img");
        let outer_fs = disk::create(&outer, 1024 * MIB, &cluster.path().join("below"), "noatime");
        disk::make_image(&outer_fs.path.join("disk.img"), 384 * MIB).unwrap();
        let data = cluster.path().join("here/store").to_str().unwrap().to_owned();
        // Keep the audit log on another disk, so that its fsyncs do not flush the store.
        let audit = format!("directory = '{}'", cluster.path().join("audit-log").display());
        cluster.configure(1, |settings| {
            settings.insert("audit".to_owned(), Value::Table(audit.parse().unwrap()));
            settings.insert("data".to_owned(), Value::String(data));
        });
        // An unrelated sync can happen to cover the deletion.
        for round in 0..ROUNDS {
            if cut_power_after_deletion(&mut cluster, &outer_fs, round).await {
                return;
            }
        }
        panic!("{ROUNDS} power cuts all kept the deletion: the test cannot detect its loss");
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
