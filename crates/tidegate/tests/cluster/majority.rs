//! A voter's damaged state spreads to no backup and no other node, and a majority of the voters
//! decides which state is right.

use std::fs;

use tidegate_proto::{cluster::v1::ChangeVotersRequest, membership::v1::TransferLeaderRequest};

use crate::{
    doctor::{
        DENY_ALL, FENCED, account_findings, corrupt, create_member_account, error_reason,
        has_intact_user, wait_set_aside,
    },
    harness::{
        Cluster, NODES, Profile, create, create_user, eventually, set_policy, setup, tidegate,
        until, users,
    },
};

/// Takes a backup, from n1 if possible. Returns the number of users in it, or the error.
fn users_in_backup(cluster: &Cluster) -> Result<u64, String> {
    let backups = tempfile::tempdir().unwrap();
    let mut command = tidegate();
    command.args(["backup", "create", "--to"]).arg(backups.path());
    let created = command.arg("--profile").arg(cluster.path().join("profile.toml")).output();
    let created = created.unwrap();
    if !created.status.success() {
        return Err(String::from_utf8(created.stderr).unwrap());
    }
    let file = fs::read_dir(backups.path()).unwrap().next().unwrap().unwrap().path();
    let mut command = tidegate();
    command.args(["backup", "verify", "-o", "json"]).arg(file);
    let verified = command.arg("--cluster-key").arg(cluster.path().join("cluster.key")).output();
    let report: serde_json::Value = serde_json::from_slice(&verified.unwrap().stdout).unwrap();
    Ok(report["users"].as_u64().unwrap())
}

/// Restarts a node, which moves its rows from the journal to sled.
async fn flush_to_sled(cluster: &mut Cluster, node: u64) {
    cluster.stop(node).await;
    cluster.start(node);
    cluster.wait_ready(node).await;
}

/// Flips a bit in each copy of `text` in a stopped node's sled file. Only one copy is current.
fn flip_bit(cluster: &Cluster, node: u64, text: &str) {
    let path = cluster.path().join(format!("n{node}/store/db"));
    let mut bytes = fs::read(&path).unwrap();
    let windows = bytes.windows(text.len()).enumerate();
    let offsets: Vec<usize> =
        windows.filter(|(_, window)| *window == text.as_bytes()).map(|(at, _)| at).collect();
    assert!(!offsets.is_empty(), "{text} has not reached sled");
    for offset in offsets {
        bytes[offset] ^= 1;
    }
    fs::write(path, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn flipped_bit_in_sled_reaches_no_backup_and_no_other_node() {
    let mut cluster = Cluster::configured().await;
    for node in 1..=3 {
        cluster.configure(node, |settings| {
            let raft = settings.entry("raft").or_insert(toml::Table::new().into());
            raft.as_table_mut().unwrap().insert("snapshot_every".into(), 100.into());
        });
    }
    cluster.start_all().await;
    cluster.wait_converged(&NODES).await;
    flush_to_sled(&mut cluster, 1).await;
    let home = cluster.client(2).await;
    for number in 0..91 {
        create_user(&home, &format!("user{number:02}")).await;
    }
    let all = until("a backup succeeds", async || users_in_backup(&cluster).ok()).await;
    assert!(all >= 91);
    flush_to_sled(&mut cluster, 1).await;
    // Purge the users from the Raft log. Everything that Raft needs is then in the journal, or
    // before the flipped bit.
    for _write in 0..150 {
        set_policy(&home, "user00", DENY_ALL).await;
    }
    cluster.wait_converged(&NODES).await;
    cluster.stop(1).await;
    flip_bit(&cluster, 1, "user61");

    cluster.start(1);
    let names = users(&home, None).await.unwrap();
    eventually("n1 has all users", async || {
        if let Ok(count) = users_in_backup(&cluster) {
            assert_eq!(count, all, "the backup lacks users");
        }
        let Some(client) = cluster.profile.connect(1).await else { return false };
        users(&client, None).await.is_ok_and(|listed| listed == names)
    })
    .await;
    wait_set_aside(&cluster, 1, "damaged").await;
    cluster.wait_converged(&NODES).await;
    assert_eq!(until("a backup succeeds", async || users_in_backup(&cluster).ok()).await, all);
    for node in 2..=5 {
        assert_eq!(cluster.logged(node, FENCED), 0, "n{node} is healthy");
    }
}

/// Returns a cluster in which n1 and n2 differ in one account and n3 is down, and that account's
/// profile. The leader is n1, whose copy is wrong but passes its checksums.
async fn cluster_without_majority() -> (Cluster, Profile) {
    let mut cluster = Cluster::running().await;
    let (account, profile) = create_member_account(&cluster).await;
    eventually("the account has a user", async || {
        let Some(client) = profile.connect(1).await else { return false };
        create(&client, "ada").await.is_ok()
    })
    .await;
    cluster.wait_converged(&NODES).await;
    for node in [5, 3, 1] {
        cluster.stop(node).await;
    }
    corrupt(&cluster.path().join("n1/store"), account, "ada");
    cluster.start(1);
    cluster.wait_ready(1).await;
    for node in [1, 2, 4] {
        wait_fenced(&cluster, &profile, node).await;
    }
    setup(&cluster.client(1).await, &TransferLeaderRequest { id: 1, groups: Vec::new() }).await;
    (cluster, profile)
}

async fn wait_fenced(cluster: &Cluster, profile: &Profile, node: u64) {
    eventually("the account is fenced", async || cluster.logged(node, FENCED) > 0).await;
    let client = profile.connect(node).await.unwrap();
    eventually("it is rejected", async || error_reason(&client).await == "ACCOUNT_FENCED").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn leader_is_fenced_without_a_majority_and_outvoted_with_one() {
    let (mut cluster, profile) = cluster_without_majority().await;
    assert_eq!(error_reason(&cluster.client(1).await).await, "", "other accounts are served");
    eventually("the backup is refused", async || {
        users_in_backup(&cluster).unwrap_err().contains("differs from a voter")
    })
    .await;
    let findings = account_findings(&cluster);
    assert!(findings.iter().any(|(_, _, message)| message.contains("no majority")), "{findings:?}");
    for node in [1, 2, 4] {
        assert!(!cluster.path().join(format!("n{node}/store/set-aside")).exists());
        assert_eq!(cluster.logged(node, "fetching the whole Raft group again"), 0);
    }

    cluster.start(3);
    wait_set_aside(&cluster, 1, "outvoted").await;
    cluster.start(5);
    for node in NODES {
        eventually("the account is intact", async || has_intact_user(&profile, node).await).await;
    }
    cluster.wait_converged(&NODES).await;
    until("a backup succeeds", async || users_in_backup(&cluster).ok()).await;
    assert_eq!(cluster.logged(3, FENCED), 0, "n3 is in the majority");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn fence_lasts_until_the_operator_chooses_a_copy() {
    let (mut cluster, profile) = cluster_without_majority().await;
    // With n2 down, n1 cannot find the difference again.
    cluster.stop(2).await;
    cluster.stop(1).await;
    cluster.start(1);
    cluster.wait_ready(1).await;
    assert_eq!(error_reason(&profile.connect(1).await.unwrap()).await, "ACCOUNT_FENCED");

    cluster.start(2);
    cluster.wait_ready(2).await;
    let request = ChangeVotersRequest { voters: vec![2], ..ChangeVotersRequest::default() };
    setup(&cluster.client(2).await, &request).await;
    for node in [2, 4, 1] {
        eventually("the account is intact", async || has_intact_user(&profile, node).await).await;
    }
}

/// The former voter is behind, and no catch-up produces the signed state from its copy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn former_voter_with_a_wrong_copy_is_repaired() {
    let mut cluster = Cluster::running().await;
    let (account, profile) = create_member_account(&cluster).await;
    let member = profile.connect(1).await.unwrap();
    create_user(&member, "ada").await;
    cluster.wait_converged(&NODES).await;
    cluster.stop(3).await;
    corrupt(&cluster.path().join("n3/store"), account, "ada");
    let request = ChangeVotersRequest { voters: vec![1], ..ChangeVotersRequest::default() };
    setup(&cluster.client(1).await, &request).await;
    create_user(&member, "bob").await;

    cluster.start(3);
    eventually("the account is intact", async || has_intact_user(&profile, 3).await).await;
    cluster.wait_converged(&NODES).await;
    assert_eq!(cluster.logged(3, "sent a forgery"), 0, "its peers are honest");
}
