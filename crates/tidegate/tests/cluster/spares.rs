//! A spare replaces a dead voter, but only if it has the sealing key, and never at its own request.

use std::fs;

use prost::Message as _;
use tidegate_model::{
    CallerRef, Envelope,
    command::caller_kind,
    membership::{BeginSwap, MembershipChange},
};
use tidegate_proto::{cluster::v1::DescribeClusterRequest, peer::v1::ForwardRequest};
use tonic::Code;

use crate::{
    harness::{Cluster, create_user, eventually, seed_or, setup, tidegate, users_strong},
    peer_authorization::as_node,
};

const SPARE: u64 = 6;

/// Runs a command, and returns all of its output.
fn cli(cluster: &Cluster, args: &str) -> String {
    let mut command = tidegate();
    command.args(args.split(' ')).arg("--profile").arg(cluster.path().join("profile.toml"));
    let output = command.output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

async fn wait_for_output(cluster: &Cluster, args: &str, expected: &str) {
    eventually(expected, async || cli(cluster, args).contains(expected)).await;
}

fn give_sealing_key(cluster: &Cluster, node: u64) {
    let file = cluster.path().join("sealing.key");
    fs::write(&file, "ab".repeat(32)).unwrap();
    cluster.configure(node, |settings| {
        settings.insert("sealing_key".to_owned(), file.to_str().unwrap().into());
    });
}

/// Checks that the waits, audit searches and backups at the voter `at` report `node` as missing.
pub(crate) async fn check_still_counted(cluster: &Cluster, at: u64, node: u64) {
    let backups = cluster.path().join("backups");
    let quarantine = "quarantine add user/before --reason test --timeout 2s";
    for (command, expected) in [
        ("wait --timeout 2s".to_owned(), format!("`tidegate cluster decommission {node}`")),
        (quarantine.to_owned(), format!("not yet propagated to: n{node}")),
        ("audit search --event DeleteRole".to_owned(), format!("n{node}")),
        (format!("backup create --to {}", backups.display()), format!("of n{node} may be missing")),
    ] {
        wait_for_output(cluster, &format!("--at n{at} {command}"), &expected).await;
    }
}

async fn check_that_the_spare_cannot_start_a_swap(cluster: &Cluster) {
    let mut spare = as_node(cluster, SPARE, 1).await;
    for kind in [caller_kind::SYSTEM, caller_kind::NODE, caller_kind::ROOT] {
        let envelope = Envelope {
            caller: Some(CallerRef { kind, ..CallerRef::default() }),
            command: Some(MembershipChange::BeginSwap(BeginSwap { spare: SPARE, voter: 3 }).into()),
            ..Envelope::default()
        };
        let envelope = envelope.encode_to_vec().into();
        let request = ForwardRequest { envelope, timeout_ms: 5_000, ..ForwardRequest::default() };
        let error = spare.forward(request).await.unwrap_err();
        assert_eq!(error.code(), Code::PermissionDenied, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn spare_replaces_a_dead_voter() {
    let mut cluster = Cluster::configured().await;
    for voter in 1..=3 {
        give_sealing_key(&cluster, voter);
    }
    cluster.start_all().await;
    let address = cluster.join(SPARE, "eu-central-1").await;
    let home = cluster.client(1).await;
    create_user(&home, "before").await;

    wait_for_output(&cluster, "cluster set-spare 2", "it is already a voter").await;
    wait_for_output(&cluster, "cluster set-spare 6 --after 1s", "must be between").await;
    eventually("n6 is a spare", async || {
        cli(&cluster, "cluster set-spare 6 --after 5s");
        cli(&cluster, "cluster members").contains("spare")
    })
    .await;
    wait_for_output(&cluster, "doctor", "it lacks a sealing key").await;
    cluster.kill_nine(SPARE);
    give_sealing_key(&cluster, SPARE);
    cluster.start(SPARE);
    wait_for_output(&cluster, "doctor -o json", "replaces a voter in its region").await;
    check_that_the_spare_cannot_start_a_swap(&cluster).await;

    // A crash of another voter, which may be the leader, only delays the swap.
    cluster.kill_nine(3);
    eventually("the swap begins", async || {
        let described = setup(&home, &DescribeClusterRequest {}).await;
        described.groups.iter().any(|group| group.voters.contains(&SPARE))
    })
    .await;
    let crashed = 1 + seed_or(1) % 2;
    cluster.kill_nine(crashed);
    cluster.start(crashed);
    cluster.wait_ready(crashed).await;
    eventually("the swap ends", async || {
        setup(&home, &DescribeClusterRequest {}).await.spares.is_empty()
    })
    .await;
    wait_for_output(&cluster, "audit search --event VoterReplaced -o json", "n6 is replacing")
        .await;

    // The others cannot tell n3 from a node that is cut off, and still serves its clients.
    check_still_counted(&cluster, 1, 3).await;

    cluster.start(3);
    wait_for_output(&cluster, "--at n1 wait", "propagated to: n1 n2 n3").await;
    let described = setup(&home, &DescribeClusterRequest {}).await;
    assert_eq!(described.spares, []);
    for group in described.groups {
        assert_eq!((group.voters, group.changing), (vec![1, 2, SPARE], false));
    }
    cluster.kill_nine(2);
    let promoted = cluster.client_at(&address).await;
    create_user(&promoted, "after").await;
    assert!(users_strong(&promoted).await.contains("before"));
}
