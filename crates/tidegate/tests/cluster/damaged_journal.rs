//! A node whose journal is damaged never serves or votes with what is left. It heals if the other
//! voters have a quorum, and otherwise keeps its files and waits.

use std::{fs, path::PathBuf};

use tidegate_client::reason;
use tidegate_proto::{iam::v1::DeleteAccessKeyRequest, region::v1::target::Target as Whom};
use tonic::{Code, Status};

use crate::{
    audit,
    bootstrap::single_node,
    disk_replacement::{assert_writes_rejected, create_users, has_users, wait_until_voting},
    harness::{Cluster, NODES, create_user, eventually, rejection, setup, user, users},
    quarantine::{
        add_quarantine, rejection_reason, set_partitioned, user_with_key, wait_until_accepted,
    },
    store_copies::data_dir,
};

const REJOINED: &str = "has rejoined with a new store";
const NO_QUORUM: &str = "once the other voters have a quorum";

/// Returns the path and the contents of a stopped node's largest journal.
fn journal(cluster: &Cluster, node: u64) -> (PathBuf, Vec<u8>) {
    let paths = fs::read_dir(data_dir(cluster, node)).unwrap().map(|entry| entry.unwrap().path());
    let is_journal =
        |path: &PathBuf| path.file_name().unwrap().to_string_lossy().starts_with("journal-");
    let journals = paths.filter(is_journal).map(|path| (path.clone(), fs::read(path).unwrap()));
    journals.max_by_key(|(_, contents)| used_length(contents)).unwrap()
}

/// Returns a journal's length without the space that is allocated ahead.
fn used_length(journal: &[u8]) -> usize {
    journal.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// Flips a bit in the middle of a stopped node's journal.
fn flip_bit(cluster: &Cluster, node: u64) {
    let (path, mut contents) = journal(cluster, node);
    let middle = used_length(&contents) / 2;
    contents[middle] ^= 1;
    fs::write(path, contents).unwrap();
}

fn set_aside_stores(cluster: &Cluster, node: u64) -> Vec<PathBuf> {
    let entries = fs::read_dir(data_dir(cluster, node).join("set-aside"));
    entries.into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

/// Starts a node, and waits until it logs `text`.
async fn start_until_logged(cluster: &mut Cluster, node: u64, text: &str) {
    let before = cluster.logged(node, text);
    cluster.start(node);
    eventually(text, async || cluster.logged(node, text) > before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn sole_voter_with_a_damaged_journal_serves_nothing_and_keeps_the_file() {
    let mut cluster = single_node().await;
    let root = cluster.client(1).await;
    let ada = user_with_key(&root, "ada").await;
    for number in 0..90 {
        create_user(&root, &format!("user{number}")).await;
    }
    let (user_name, access_key_id) = ("ada".to_owned(), ada.access_key_id.clone());
    setup(&root, &DeleteAccessKeyRequest { user_name, access_key_id, ..Default::default() }).await;
    cluster.stop(1).await;

    let (path, intact) = journal(&cluster, 1);
    let middle = used_length(&intact) / 2;
    let mut flipped = intact.clone();
    flipped[middle] ^= 1;
    for damaged in [&flipped[..], &intact[..middle]] {
        fs::write(&path, damaged).unwrap();
        cluster.start(1);
        let client = cluster.client(1).await;
        eventually("the node names the way out", async || {
            assert_eq!(rejection_reason(&cluster, 1, &ada).await, "NOT_READY");
            let status = rejection(&client, &user("eve")).await;
            assert_eq!(reason(&status).0, "NOT_READY");
            let name = format!("`{}`", path.file_name().unwrap().display());
            status.message().contains(&name) && status.message().contains("Restore a backup")
        })
        .await;
        cluster.stop(1).await;
        assert!(fs::read(&path).unwrap() == damaged, "the journal was changed");
    }

    // Nothing else was touched, so the store opens again once the file is repaired.
    fs::write(&path, intact).unwrap();
    cluster.start(1);
    let last = ["user89".to_owned()].into();
    eventually("all users are there", async || has_users(&cluster, 1, &last).await).await;
    assert!(!["", "NOT_READY"].contains(&rejection_reason(&cluster, 1, &ada).await.as_str()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn voter_with_a_damaged_journal_waits_for_a_quorum_and_then_heals() {
    let mut cluster = Cluster::running().await;
    let ada = user_with_key(&cluster.client(1).await, "ada").await;
    wait_until_accepted(&cluster, &ada).await;
    // No peer remembers a later counter of n3 than the one in its store.
    for node in [2, 4, 5] {
        cluster.kill_nine(node);
    }
    let mut acknowledged = create_users(&cluster, 1, "first").await;
    for prefix in ["second", "third", "fourth"] {
        acknowledged.extend(create_users(&cluster, 1, prefix).await);
    }
    cluster.kill_nine(1);
    cluster.kill_nine(3);
    flip_bit(&cluster, 3);
    // The node must find the voters without its store and without `peers`.
    cluster.configure(3, |settings| {
        settings.remove("peers");
        settings.remove("bootstrap");
    });

    // Together, n2 and the rest of n3's log would elect a leader that lacks the writes.
    cluster.start(2);
    cluster.start(3);
    assert_writes_rejected(&cluster, &[2, 3]).await;
    eventually("n3 waits", async || cluster.logged(3, NO_QUORUM) > 0).await;
    assert_eq!(set_aside_stores(&cluster, 3), [] as [PathBuf; 0]);
    let (path, damaged) = journal(&cluster, 3);

    cluster.start(1);
    eventually("n3 serves a valid key, and never denies it", async || {
        let Some(client) = cluster.profile.connect_as(3, ada.clone()).await else { return false };
        let result = users(&client, None).await;
        let rejection = result.as_ref().err().map(Status::code);
        assert_ne!(rejection, Some(Code::Unauthenticated));
        result.is_ok()
    })
    .await;
    wait_until_voting(&cluster, 3).await;
    assert!(has_users(&cluster, 3, &acknowledged).await);
    let kept = set_aside_stores(&cluster, 3)[0].join(path.file_name().unwrap());
    assert!(fs::read(kept).unwrap() == damaged, "the journal was changed");

    // Without n1, a quorum requires n3.
    eventually("n3 has rejoined", async || cluster.logged(3, REJOINED) > 0).await;
    cluster.kill_nine(1);
    create_users(&cluster, 2, "later").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn healing_keeps_an_unsent_quarantine_and_stops_after_three_times() {
    let mut cluster = Cluster::running().await;
    let ada = user_with_key(&cluster.client(1).await, "ada").await;
    wait_until_accepted(&cluster, &ada).await;
    set_partitioned(&cluster, true).await;
    let target = Whom::PrincipalArn("arn:aws:iam::000000000001:user/ada".to_owned());
    add_quarantine(&cluster.client(5).await, target).await;
    cluster.kill_nine(5);
    for node in 1..=4 {
        // A restart ends the partition.
        cluster.stop(node).await;
        cluster.start(node);
        cluster.wait_ready(node).await;
    }
    assert_eq!(rejection_reason(&cluster, 1, &ada).await, "");

    flip_bit(&cluster, 5);
    start_until_logged(&mut cluster, 5, REJOINED).await;
    for node in NODES {
        eventually("the quarantine has spread", async || {
            rejection_reason(&cluster, node, &ada).await == "QUARANTINED"
        })
        .await;
    }
    eventually("the alarm is in the audit log", async || {
        let alarms = audit::records(&cluster, 1, "RecordsLost").await.unwrap_or_default();
        alarms.iter().any(|alarm| alarm.to_string().contains("n5 set its store aside"))
    })
    .await;

    for outcome in [REJOINED, REJOINED, "Replace the disk"] {
        cluster.stop(5).await;
        flip_bit(&cluster, 5);
        start_until_logged(&mut cluster, 5, outcome).await;
    }
    assert_eq!(set_aside_stores(&cluster, 5).len(), 3);
    assert_eq!(rejection_reason(&cluster, 5, &ada).await, "NOT_READY");
}
