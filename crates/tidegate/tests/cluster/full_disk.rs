//! A node with a full disk rejects writes with `DISK_FULL`, keeps serving reads and corrupts
//! nothing. It recovers without a restart once space is freed.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    time::{Duration, Instant},
};

use tidegate_client::reason;
use tidegate_proto::{
    common::v1::consistency::Mode,
    membership::v1::{TransferLeaderRequest, TransferLeaderResponse},
};
use toml::Value;

use crate::{
    bootstrap, disk,
    harness::{
        Cluster, NODES, any_authorize_request, authorize, call, create, create_user, eventually,
        status, users, users_strong,
    },
};

const TRANSFER: &str = "/tidegate.membership.v1.MembershipService/TransferLeader";

const MIB: u64 = 1 << 20;
/// Space left after filling the disk, which is less than the node's reserve.
const REMAINING_BYTES: u64 = 8 * MIB;

/// Fills the file system until `left` bytes are left.
pub(crate) fn fill(mount_point: &Path, left: u64) {
    let available = fs4::available_space(mount_point).unwrap();
    let file = fs::File::create(mount_point.join("ballast")).unwrap();
    fs4::FileExt::allocate(&file, available.saturating_sub(left)).unwrap();
    file.sync_all().unwrap();
}

#[expect(clippy::too_many_lines, reason = "one linear scenario")]
async fn fill_the_only_voters_disk() {
    let mut cluster = Cluster::configured().await;
    let image = cluster.path().join("small.img");
    let mounted = disk::create(&image, 256 * MIB, &cluster.path().join("small"), "noatime");
    // With a single voter, no other node can accept the writes.
    let data = mounted.path.join("store").to_str().unwrap().to_owned();
    for node in NODES {
        cluster.configure(node, |settings| {
            if node > 1 {
                settings.remove("bootstrap");
                return;
            }
            let bootstrap = settings["bootstrap"].as_table_mut().unwrap();
            bootstrap.insert("voters".to_owned(), Value::Array(vec![Value::Integer(1)]));
            bootstrap.insert("groups".to_owned(), Value::Integer(1));
            settings.insert("data".to_owned(), Value::String(data.clone()));
        });
    }
    bootstrap::permit(&cluster);
    cluster.start_all().await;
    let client = cluster.client(1).await;
    let mut acknowledged = BTreeSet::new();
    for n in 0..20 {
        create_user(&client, &format!("early{n}")).await;
        acknowledged.insert(format!("early{n}"));
    }
    cluster.wait_converged(&NODES).await;

    fill(&mounted.path, REMAINING_BYTES);
    let mut rejection = None;
    // Writes that were logged just before the disk filled may take effect once space is freed.
    let mut uncertain = BTreeSet::new();
    let mut n = 0;
    eventually("a write is rejected", async || {
        let name = format!("full{n}");
        n += 1;
        match create(&client, &name).await {
            Ok(_) => drop(acknowledged.insert(name)),
            Err(unsure) if reason(&unsure).0 == "UNKNOWN_OUTCOME" => drop(uncertain.insert(name)),
            Err(error) => rejection = Some(error),
        }
        rejection.is_some()
    })
    .await;
    let rejection = rejection.unwrap();
    assert_eq!(reason(&rejection), ("DISK_FULL".to_owned(), true), "{rejection:?}");
    assert!(rejection.message().contains("disk"), "{}", rejection.message());
    // Writes through other nodes fail too, because the leader's disk is full.
    let remote = cluster.client(4).await;
    let error = create(&remote, "far").await.unwrap_err();
    assert_eq!(reason(&error), ("DISK_FULL".to_owned(), true), "{error:?}");
    for _ in 0..20 {
        authorize(&client, any_authorize_request()).await.unwrap();
        assert!(acknowledged.is_subset(&users(&client, None).await.unwrap()));
    }
    // The node must survive its background jobs failing to write. They run once a second.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(status(&cluster.profile, 1).await.is_some(), "the node serves");

    fs::remove_file(mounted.path.join("ballast")).unwrap();
    eventually("writes succeed again", async || create(&client, "late").await.is_ok()).await;
    acknowledged.insert("late".to_owned());
    cluster.wait_converged(&NODES).await;
    let present = users_strong(&client).await;
    assert!(acknowledged.is_subset(&present), "{present:?}");
    acknowledged.extend(uncertain);
    assert!(present.is_subset(&acknowledged), "{present:?}");
    acknowledged = present;
    cluster.kill_nine(1);
    cluster.start(1);
    cluster.wait_ready(1).await;
    let client = cluster.client(1).await;
    eventually("the node leads and reads", async || {
        users(&client, Some(Mode::Strong(true))).await.is_ok_and(|present| present == acknowledged)
    })
    .await;
    cluster.wait_converged(&NODES).await;
    drop(cluster);
    drop(mounted);
}

/// Fills the disk of n1 while `leader` leads. Returns how long the next ten writes took.
async fn fill_one_voters_disk(leader: u64) -> Duration {
    let mut cluster = Cluster::configured().await;
    let image = cluster.path().join("small.img");
    let mounted = disk::create(&image, 256 * MIB, &cluster.path().join("small"), "noatime");
    let data = mounted.path.join("store").to_str().unwrap().to_owned();
    cluster.configure(1, |settings| drop(settings.insert("data".to_owned(), Value::String(data))));
    bootstrap::permit(&cluster);
    cluster.start_all().await;
    cluster.wait_converged(&NODES).await;
    let client = cluster.client(2).await;
    let message = TransferLeaderRequest { id: leader, groups: Vec::new() };
    eventually("the chosen node leads", async || {
        let result: Result<TransferLeaderResponse, _> =
            call(&client, TRANSFER, message.clone()).await;
        result.is_ok()
    })
    .await;
    create_user(&client, "before").await;

    fill(&mounted.path, REMAINING_BYTES);
    let full = Instant::now();
    for n in 0..10 {
        let name = format!("after{n}");
        eventually("a write succeeds", async || create(&client, &name).await.is_ok()).await;
    }
    let elapsed = full.elapsed();
    // n1 does not lead now, and must not pass on a write that it could not apply.
    // It checks its free space only periodically.
    let (near, mut attempts) = (cluster.client(1).await, 0);
    eventually("n1 rejects a write", async || {
        attempts += 1;
        let result = create(&near, &format!("near{attempts}")).await;
        result.is_err_and(|error| reason(&error).0 == "DISK_FULL")
    })
    .await;
    assert!(!users_strong(&client).await.contains(&format!("near{attempts}")));
    // A node that does not vote forwards to n1 first, and must then try another voter.
    let remote = cluster.client(4).await;
    eventually("a write through n4 succeeds", async || create(&remote, "far").await.is_ok()).await;
    // The queried node may apply the last write after the client receives its acknowledgment.
    assert!(users_strong(&client).await.contains("after9"));
    drop(cluster);
    elapsed
}

mod privileged {
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn full_disk_rejects_writes_serves_reads_and_recovers() {
        super::fill_the_only_voters_disk().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn leader_with_full_disk_transfers_leadership() {
        super::fill_one_voters_disk(1).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn follower_with_full_disk_leaves_writes_to_other_voters() {
        super::fill_one_voters_disk(2).await;
    }

    mod release {
        use std::time::Duration;

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        #[ignore = "release check"]
        async fn leader_with_full_disk_transfers_within_ten_seconds() {
            let elapsed = crate::full_disk::fill_one_voters_disk(1).await;
            assert!(elapsed < Duration::from_secs(10), "{elapsed:?}");
        }
    }
}
