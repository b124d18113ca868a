//! `cluster migrate-account` checks its destination, can be canceled, killed and repeated, and does
//! not block backups.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::Value;
use tidegate_proto::membership::v1::AddGroupRequest;

use crate::{
    doctor::create_member_account,
    harness::{
        Cluster, Profile, create, eventually, seed_or, setup, tidegate, until, users, users_strong,
    },
};

fn command(cluster: &Cluster, args: &str) -> Command {
    let mut command = tidegate();
    command.args(args.split(' ')).arg("--profile").arg(cluster.path().join("profile.toml"));
    command
}

/// Runs a command as the operator. Returns its exit code, and its stdout followed by its stderr.
pub(crate) async fn run(cluster: &Cluster, args: &str) -> (i32, String) {
    let output = tokio::process::Command::from(command(cluster, args)).output().await.unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    println!("$ tidegate {args}\n{text}");
    (output.status.code().unwrap(), text)
}

/// Repeats a command until it succeeds, and returns its output.
pub(crate) async fn succeed(cluster: &Cluster, args: &str) -> String {
    until(args, async || {
        let (code, text) = run(cluster, args).await;
        (code == 0).then_some(text)
    })
    .await
}

/// Returns the JSON output of a command, whatever its exit code.
pub(crate) async fn json(cluster: &Cluster, args: &str) -> Value {
    let mut command = tokio::process::Command::from(command(cluster, args));
    let output = command.args(["-o", "json"]).output().await.unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// Takes a complete backup, and returns its file.
pub(crate) async fn back_up(cluster: &Cluster) -> PathBuf {
    let args = format!("backup create --to {}", cluster.path().join("backups").display());
    until("a backup is complete", async || {
        let backup = json(cluster, &args).await;
        (backup["complete"] == true).then(|| backup["file"].as_str().unwrap().into())
    })
    .await
}

async fn write(member: &Profile, name: &str) {
    eventually("the account accepts a write", async || {
        let Some(client) = member.connect(1).await else { return false };
        create(&client, name).await.is_ok()
    })
    .await;
}

async fn group_of(cluster: &Cluster, account: &str) -> u64 {
    let args = format!("--at n1 account get {account}");
    until(&args, async || json(cluster, &args).await["account"]["group"].as_u64()).await
}

/// Starts a cluster with an account that has a user, and a Raft group whose only voter is n4.
async fn start() -> (Cluster, String, Profile, u32) {
    let cluster = Cluster::running().await;
    let (account, member) = create_member_account(&cluster).await;
    write(&member, "ada").await;
    let request = AddGroupRequest { voters: vec![4], ..AddGroupRequest::default() };
    let remote = setup(&cluster.client(1).await, &request).await.group;
    (cluster, format!("{account:012}"), member, remote)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn rejects_a_dead_destination_and_cancels_a_request() {
    let (mut cluster, account, member, remote) = start().await;
    let home = group_of(&cluster, &account).await;
    let migrate = |group: u64| format!("--at n1 cluster migrate-account {account} {group}");
    let (to_remote, to_home) = (migrate(remote.into()), migrate(home));

    cluster.kill_nine(4);
    eventually("the destination is rejected", async || {
        let (code, text) = run(&cluster, &format!("{to_remote} --timeout 8s")).await;
        assert_eq!(code, 1, "{text}");
        text.contains("has no quorum among its voters (n4)")
    })
    .await;
    write(&member, "bob").await;

    cluster.start(4);
    let text = succeed(&cluster, &to_remote).await;
    assert!(text.contains(&format!("is in g{remote}.")), "{text}");
    eventually("the cleanup has finished", async || {
        json(&cluster, "--at n1 cluster migrations").await["migrations"] == Value::Array(Vec::new())
    })
    .await;

    // Without the source's leader, the migration cannot start.
    cluster.kill_nine(4);
    eventually("the command shows what it waits for", async || {
        let (code, text) = run(&cluster, &format!("{to_home} --timeout 3s")).await;
        code == 3
            && text.contains(&format!("has not started: waiting for a quorum in g{remote}"))
            && text.contains(&format!("migrate-account {account} {remote}"))
    })
    .await;
    succeed(&cluster, &to_remote).await;
    cluster.start(4);
    write(&member, "cleo").await;
    assert_eq!(group_of(&cluster, &account).await, u64::from(remote));
    assert_eq!(users_strong(&member.connect(1).await.unwrap()).await.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn offline_replica_delays_only_the_cleanup() {
    const DRILL: u64 = 9;
    let (mut cluster, account, member, remote) = start().await;
    cluster.kill_nine(5);
    succeed(&cluster, &format!("--at n1 cluster migrate-account {account} {remote}")).await;
    write(&member, "bob").await;
    for args in ["--at n1 cluster migrations", "doctor"] {
        eventually(args, async || run(&cluster, args).await.1.contains("n5 to return")).await;
    }

    let file = back_up(&cluster).await;
    cluster.clone_config(1, DRILL);
    let mut address = String::new();
    cluster.configure(DRILL, |settings| {
        settings["data"] = cluster.path().join("drill").to_str().unwrap().into();
        address = format!("https://{}", settings["listen"]["grpc"].as_str().unwrap());
    });
    let mut restore = tidegate();
    restore.arg("restore").arg(file).arg("--config").arg(cluster.config(DRILL));
    assert!(restore.status().unwrap().success());
    cluster.start(DRILL);
    eventually("the restored account accepts writes", async || {
        let Some(drill) = member.connect_to(&address).await else { return false };
        create(&drill, "cleo").await.is_ok()
            && users(&drill, None).await.is_ok_and(|users| users.len() == 3)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn killed_command_finishes_when_repeated() {
    const ROUNDS: usize = 6;
    let mut random = StdRng::seed_from_u64(seed_or(1));
    let (mut cluster, account, member, remote) = start().await;
    let groups = [remote.into(), group_of(&cluster, &account).await];
    let migrate = |group: u64| format!("--at n1 cluster migrate-account {account} {group}");
    for round in 0..ROUNDS {
        let mut killed = command(&cluster, &migrate(groups[round % 2]));
        let mut child = killed.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        tokio::time::sleep(Duration::from_millis(random.random_range(0..400))).await;
        child.kill().unwrap();
        child.wait().unwrap();
        if round % 3 == 0 {
            cluster.kill_nine(4);
            // Depending on how far the migration has come, this cancels it or is rejected.
            run(&cluster, &format!("{} --timeout 1s", migrate(groups[(round + 1) % 2]))).await;
            cluster.start(4);
        }
        succeed(&cluster, &migrate(groups[round % 2])).await;
        assert_eq!(group_of(&cluster, &account).await, groups[round % 2]);
        write(&member, &format!("user-{round}")).await;
    }
    assert_eq!(users_strong(&member.connect(1).await.unwrap()).await.len(), ROUNDS + 1);
}
