//! A disk that fills up: its node refuses writes by name, goes on deciding, and corrupts nothing; with room again it takes part as
//! before, without a restart.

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
    disk,
    harness::{
        Cluster, NODES, authorize, call, create, create_user, eventually, question, status, users,
        users_strong,
    },
    marks,
};

const TRANSFER: &str = "/tidegate.membership.v1.MembershipService/TransferLeader";

const MIB: u64 = 1 << 20;
/// Left for the node when the disk is filled: below its reserve.
const LEFT: u64 = 8 * MIB;

/// Fills the file system until `left` bytes are left.
pub(crate) fn fill(at: &Path, left: u64) {
    let room = fs4::available_space(at).unwrap();
    let file = fs::File::create(at.join("ballast")).unwrap();
    fs4::fs_std::FileExt::allocate(&file, room.saturating_sub(left)).unwrap();
    file.sync_all().unwrap();
}

#[expect(clippy::too_many_lines, reason = "one story of a disk that fills up and is emptied")]
async fn fill_the_only_voters_disk() {
    let mut cluster = Cluster::laid_out().await;
    let image = cluster.path().join("small.img");
    let mounted = disk::create(&image, 256 * MIB, &cluster.path().join("small"), "noatime");
    // The only voter: nobody else can take the writes in its place.
    let data = mounted.at.join("store").to_str().unwrap().to_owned();
    for node in NODES {
        cluster.configure(node, |settings| {
            if node > 1 {
                settings.remove("founding");
                return;
            }
            let founding = settings["founding"].as_table_mut().unwrap();
            founding.insert("voters".to_owned(), Value::Array(vec![Value::Integer(1)]));
            founding.insert("groups".to_owned(), Value::Integer(1));
            settings.insert("data".to_owned(), Value::String(data.clone()));
        });
    }
    cluster.start_all().await;
    let client = cluster.client(1).await;
    let mut acknowledged = BTreeSet::new();
    for n in 0..20 {
        create_user(&client, &format!("early{n}")).await;
        acknowledged.insert(format!("early{n}"));
    }
    cluster.agree(&NODES).await;

    fill(&mounted.at, LEFT);
    let mut refusal = None;
    // Those that the log took just before there was no room: they take effect when there is.
    let mut open = BTreeSet::new();
    let mut n = 0;
    eventually("a write is refused", async || {
        let name = format!("full{n}");
        n += 1;
        match create(&client, &name).await {
            Ok(_) => drop(acknowledged.insert(name)),
            Err(unsure) if reason(&unsure).0 == "UNKNOWN_OUTCOME" => drop(open.insert(name)),
            Err(refused) => refusal = Some(refused),
        }
        refusal.is_some()
    })
    .await;
    let refusal = refusal.unwrap();
    assert_eq!(reason(&refusal), ("DISK_FULL".to_owned(), true), "{refusal:?}");
    assert!(refusal.message().contains("disk"), "{}", refusal.message());
    // From elsewhere the same: the leader is the one that can't.
    let far = cluster.client(4).await;
    let refused = create(&far, "far").await.unwrap_err();
    assert_eq!(reason(&refused), ("DISK_FULL".to_owned(), true), "{refused:?}");
    for _ in 0..20 {
        authorize(&client, question()).await.unwrap();
        assert!(acknowledged.is_subset(&users(&client, None).await.unwrap()));
    }
    // The node must survive its background jobs failing to write.
    marks::rounds(&cluster, &[2, 3, 4, 5], 2).await;
    assert!(status(&cluster.profile, 1).await.is_some(), "the node serves");

    fs::remove_file(mounted.at.join("ballast")).unwrap();
    eventually("writes are taken again", async || create(&client, "late").await.is_ok()).await;
    acknowledged.insert("late".to_owned());
    cluster.agree(&NODES).await;
    let there = users_strong(&client).await;
    assert!(acknowledged.is_subset(&there), "{there:?}");
    acknowledged.extend(open);
    assert!(there.is_subset(&acknowledged), "{there:?}");
    acknowledged = there;
    cluster.kill_nine(1);
    cluster.start(1);
    cluster.serves(1).await;
    let client = cluster.client(1).await;
    eventually("the node leads and reads", async || {
        users(&client, Some(Mode::Strong(true))).await.is_ok_and(|there| there == acknowledged)
    })
    .await;
    cluster.agree(&NODES).await;
    drop(cluster);
    drop(mounted);
}

/// Returns how long ten writes took after the disk filled up.
async fn fill_the_leaders_disk() -> Duration {
    let mut cluster = Cluster::laid_out().await;
    let image = cluster.path().join("small.img");
    let mounted = disk::create(&image, 256 * MIB, &cluster.path().join("small"), "noatime");
    let data = mounted.at.join("store").to_str().unwrap().to_owned();
    cluster.configure(1, |settings| drop(settings.insert("data".to_owned(), Value::String(data))));
    cluster.start_all().await;
    cluster.agree(&NODES).await;
    let client = cluster.client(2).await;
    let message = TransferLeaderRequest { id: 1, groups: Vec::new() };
    eventually("n1 leads", async || {
        let led: Result<TransferLeaderResponse, _> = call(&client, TRANSFER, message.clone()).await;
        led.is_ok()
    })
    .await;
    create_user(&client, "before").await;

    fill(&mounted.at, LEFT);
    let full = Instant::now();
    for n in 0..10 {
        let name = format!("after{n}");
        eventually("a write is taken", async || create(&client, &name).await.is_ok()).await;
    }
    let took = full.elapsed();
    // The node that is asked may hear of the last write later than its client.
    assert!(users_strong(&client).await.contains("after9"));
    drop(cluster);
    took
}

mod privileged {
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn a_node_with_a_full_disk_refuses_writes_decides_on_and_recovers() {
        super::fill_the_only_voters_disk().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn a_leader_with_a_full_disk_hands_over_and_writes_go_on() {
        super::fill_the_leaders_disk().await;
    }

    mod release {
        use std::time::Duration;

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        #[ignore = "release check"]
        async fn a_leader_with_a_full_disk_hands_over_within_ten_seconds() {
            let took = crate::full_disk::fill_the_leaders_disk().await;
            assert!(took < Duration::from_secs(10), "{took:?}");
        }
    }
}
