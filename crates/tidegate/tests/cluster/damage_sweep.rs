//! Damages each file of a real data directory in turn. The node must then have all of its data,
//! heal, or name the file and serve nothing. Lost audit records must be reported.

mod damage;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use rand::{SeedableRng, rngs::StdRng};
use rustix::process::{Pid, Signal, kill_process};
use tidegate_client::{Credentials, Retries};
use tidegate_proto::{
    common::v1::consistency::Mode,
    iam::v1::{CreateAccessKeyRequest, DeleteAccessKeyRequest},
    sts::v1::GetCallerIdentityRequest,
};

use self::damage::{Damage, KINDS, Kind, files};
use crate::{
    audit, bootstrap,
    disk_replacement::{create_users, has_users, wait_until_voting},
    harness::{Cluster, eventually, seed_or, setup, until, users},
    store_copies::{copy_dir, data_dir, set_aside_count},
};

/// Part of the error with which a node rejects requests while it runs without its store.
pub(crate) const UNTRUSTED: &str = "does not trust its store";
/// Logged when the audit log has passed its verification.
const AUDIT_LOG_VERIFIED: &str = "finished checking the audit log";

/// The users and key deletions that must survive the damage.
#[derive(Default)]
struct Expected {
    users: BTreeSet<String>,
    deleted_keys: Vec<Credentials>,
}

impl Expected {
    /// Creates users through n1, and returns an access key of one of them.
    async fn create(&mut self, cluster: &Cluster, prefix: &str) -> Credentials {
        self.users.extend(create_users(cluster, 1, prefix).await);
        let request = CreateAccessKeyRequest { user_name: user_of(prefix), ..Default::default() };
        let created = setup(&cluster.client(1).await, &request).await.access_key.unwrap();
        Credentials {
            access_key_id: created.access_key.unwrap().access_key_id,
            secret_access_key: created.secret_access_key,
            session_token: None,
        }
    }

    /// Creates more users, and then deletes the key that [`Self::create`] returned for `prefix`.
    async fn delete(&mut self, cluster: &Cluster, prefix: &str, key: Credentials) {
        self.users.extend(create_users(cluster, 1, &format!("{prefix}-later")).await);
        self.wait_for_records(cluster, 1).await;
        let request = DeleteAccessKeyRequest {
            user_name: user_of(prefix),
            access_key_id: key.access_key_id.clone(),
            ..Default::default()
        };
        setup(&cluster.client(1).await, &request).await;
        self.deleted_keys.push(key);
    }

    async fn wait_for_records(&self, cluster: &Cluster, node: u64) {
        audit::wait_for_records(cluster, node, &self.users, &BTreeSet::new()).await;
    }

    async fn assert_keys_rejected(&self, cluster: &Cluster, node: u64) {
        for key in &self.deleted_keys {
            let Some(client) = cluster.profile.connect_as(node, key.clone()).await else { return };
            let client = client.with_retries(Retries { max_attempts: 1, ..Retries::default() });
            client.send(&GetCallerIdentityRequest {}).await.expect_err("a deleted key works");
        }
    }
}

fn user_of(prefix: &str) -> String {
    format!("{prefix}0")
}

/// The response of a sole voter to damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Intact,
    /// The store is intact, and an alarm names the audit log.
    Reported,
    Refused,
}

/// A sole voter, and copies of its data directory.
struct Sweep {
    cluster: Cluster,
    expected: Expected,
    /// Taken during the first and the last run, each before a key was deleted.
    older: Vec<PathBuf>,
    killed: PathBuf,
    stopped: PathBuf,
}

fn copy_data(cluster: &Cluster, name: &str) -> PathBuf {
    let copy = cluster.path().join(name);
    copy_dir(&data_dir(cluster, 1), &copy);
    copy
}

impl Sweep {
    /// Deletes a key in each of two runs. One deletion is then in sled and one in the journal.
    async fn new() -> Self {
        let mut cluster = Cluster::configured().await;
        let filter = "warn,openraft=off,tidegate_audit_log=info";
        cluster.environment.push(("TIDEGATE_LOG".to_owned(), filter.to_owned()));
        cluster.configure(1, |settings| {
            settings.remove("peers");
            settings["bootstrap"]["voters"] = vec![1_i64].into();
        });
        bootstrap::permit(&cluster);
        let mut expected = Expected::default();

        cluster.start(1);
        let key = expected.create(&cluster, "first").await;
        let first = copy_data(&cluster, "first-run");
        // The directory had this format until the store was created.
        fs::write(first.join("FORMAT"), "3\n").unwrap();
        expected.delete(&cluster, "first", key).await;
        cluster.stop(1).await;

        cluster.start(1);
        let key = expected.create(&cluster, "last").await;
        let last = copy_data(&cluster, "last-run");
        expected.delete(&cluster, "last", key).await;
        let pid = Pid::from_raw(cluster.pid(1).try_into().unwrap()).unwrap();
        kill_process(pid, Signal::STOP).unwrap();
        let killed = copy_data(&cluster, "killed");
        kill_process(pid, Signal::CONT).unwrap();
        cluster.stop(1).await;
        let stopped = copy_data(&cluster, "stopped");
        Self { cluster, expected, older: vec![first, last], killed, stopped }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.cluster.log(1)).unwrap()
    }

    /// Starts the node. Returns its users, or the message with which it refuses to serve.
    async fn start(&mut self) -> Result<BTreeSet<String>, String> {
        fs::write(self.cluster.log(1), "").unwrap();
        self.cluster.start(1);
        until("the node serves or refuses to", async || {
            if let Some(status) = self.cluster.exit_status(1) {
                assert_eq!(status.code(), Some(1), "the node crashed");
                return Some(Err(self.log()));
            }
            self.expected.assert_keys_rejected(&self.cluster, 1).await;
            let client = self.cluster.profile.connect(1).await?;
            match users(&client, Some(Mode::Strong(true))).await {
                Ok(users) => Some(Ok(users)),
                Err(status) if status.message().contains(UNTRUSTED) => {
                    Some(Err(status.message().to_owned()))
                }
                Err(_) => None,
            }
        })
        .await
    }

    /// Starts the node, checks its response to the damage of a file of this kind, and kills it.
    async fn check_start(&mut self, kind: &Kind) -> Outcome {
        let is_blamed = |text: &str| kind.blamed.iter().any(|name| text.contains(name));
        let outcome = match self.start().await {
            Err(message) => {
                assert!(is_blamed(&message), "the refusal does not name the file: {message}");
                Outcome::Refused
            }
            Ok(users) => {
                assert!(users.is_superset(&self.expected.users), "users are missing: {users:?}");
                self.check_audit_log(kind).await
            }
        };
        self.expected.assert_keys_rejected(&self.cluster, 1).await;
        self.cluster.kill_nine(1);
        outcome
    }

    async fn check_audit_log(&self, kind: &Kind) -> Outcome {
        let is_alarm = |line: &str| line.contains("RecordsLost") && line.contains("trail.sqlite");
        let is_reported = until("the audit log is verified", async || {
            let log = self.log();
            let is_reported = log.lines().any(is_alarm);
            (is_reported || log.contains(AUDIT_LOG_VERIFIED)).then_some(is_reported)
        })
        .await;
        if is_reported {
            assert!(kind.is_audit_log(), "an intact audit log was reported");
            return Outcome::Reported;
        }
        self.expected.wait_for_records(&self.cluster, 1).await;
        Outcome::Intact
    }

    /// Runs one case on a fresh copy of `image`.
    async fn check(&mut self, image: &Path, name: &str, damage: &Damage) -> Outcome {
        let data = data_dir(&self.cluster, 1);
        copy_dir(&image.to_owned(), &data);
        let (path, kind) = (data.join(name), Kind::of(name));
        damage.apply(&path);
        let damaged = fs::read(&path).ok();
        let outcome = self.check_start(kind).await;
        if outcome == Outcome::Refused {
            assert_eq!(self.check_start(kind).await, outcome, "a restart accepted the damage");
            if kind.is_kept_unchanged && damaged.is_some() {
                assert!(fs::read(&path).ok() == damaged, "the damaged file was changed");
            }
        }
        assert_eq!(set_aside_count(&self.cluster, 1), 0, "a sole voter gave up its store");
        outcome
    }

    /// Damages every file of `image` in every way, at `samples` random offsets.
    async fn run(&mut self, image: &Path, samples: usize) {
        let mut random = StdRng::seed_from_u64(seed_or(rand::random()));
        let mut counts = BTreeMap::<Outcome, usize>::new();
        for name in files(image) {
            for damage in Damage::all(&image.join(&name), &self.older, samples, &mut random) {
                print!("{name}: {damage:?}: ");
                let outcome = self.check(image, &name, &damage).await;
                println!("{outcome:?}");
                *counts.entry(outcome).or_default() += 1;
            }
        }
        println!("{counts:?}");
        assert_eq!(counts.len(), 3, "one of the outcomes never occurred: {counts:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn sole_voter_keeps_its_data_or_names_the_file() {
    let mut sweep = Sweep::new().await;
    let image = sweep.killed.clone();
    let found: BTreeSet<_> = files(&image).iter().map(|name| Kind::of(name).name).collect();
    assert_eq!(found, KINDS.iter().map(|kind| kind.name).collect());
    sweep.run(&image, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn one_of_three_voters_heals() {
    let mut cluster = Cluster::running().await;
    let mut expected = Expected::default();
    let cases = [
        ("db", Damage::Truncate(0)),
        ("journal-", Damage::FlipBit { offset: 100, bit: 0 }),
        ("MANIFEST", Damage::Delete),
    ];
    // A start flushes the journal to sled.
    expected.users = create_users(&cluster, 1, "flushed").await;
    cluster.wait_converged(&[1, 3]).await;
    cluster.stop(3).await;
    cluster.start(3);
    for (healed, (kind, damage)) in cases.iter().enumerate() {
        let prefix = format!("round{healed}-");
        let key = expected.create(&cluster, &prefix).await;
        expected.delete(&cluster, &prefix, key).await;
        cluster.wait_converged(&[1, 2, 3]).await;
        cluster.stop(3).await;
        let data = data_dir(&cluster, 3);
        let name = files(&data).into_iter().find(|name| name.starts_with(kind)).unwrap();
        damage.apply(&data.join(name));
        cluster.start(3);
        eventually("n3 has healed", async || {
            expected.assert_keys_rejected(&cluster, 3).await;
            has_users(&cluster, 3, &expected.users).await
        })
        .await;
        assert_eq!(set_aside_count(&cluster, 3), healed + 1, "{kind}");
        wait_until_voting(&cluster, 3).await;
        expected.assert_keys_rejected(&cluster, 3).await;
        expected.wait_for_records(&cluster, 3).await;
    }

    // The other nodes also have the audit records that n3 loses.
    cluster.stop(3).await;
    Damage::Delete.apply(&data_dir(&cluster, 3).join("trail.sqlite"));
    cluster.start(3);
    expected.wait_for_records(&cluster, 3).await;
    assert_eq!(cluster.logged(3, "trail.sqlite` was deleted"), 1);
    // Without n2, a quorum requires n3.
    cluster.kill_nine(2);
    create_users(&cluster, 1, "healed").await;
}

mod release {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "release check"]
    async fn no_damage_to_a_sole_voter_passes_silently() {
        let mut sweep = Sweep::new().await;
        for image in [sweep.killed.clone(), sweep.stopped.clone()] {
            sweep.run(&image, 12).await;
        }
    }
}
