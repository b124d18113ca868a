//! Regression tests for attacks that use a read replica's certificate, with default settings.
//!
//! They share one cluster and report their results separately. `secrets.rs` covers a compromised
//! voter of one Raft group.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use tidegate_model::{Command, Envelope, node_local::SessionRevocation, recovery::RecoverGroups};
use tidegate_proto::{
    iam::v1::GetRoleRequest,
    peer::v1::{
        ForwardRequest, RecoverGroup, RecoverRequest, RecoveryStep, RejoinRequest,
        TransferLeaderRequest,
    },
    region::v1::RevokeSessionsBeforeRequest,
};
use tidegate_store::{Engine as _, SledEngine, SledOptions, Tree};

use super::*;
use crate::{
    harness::{NODES, create_user, tidegate},
    peer_authorization::as_node,
    quarantine::{
        assume, rejection_reason, set_partitioned, user_with_key, wait_until_accepted, with_role,
    },
    store_copies::data_dir,
    store_counters,
};

const ROOT: &str = "arn:aws:iam::000000000001:root";

fn write(node: u64, incarnation: u32, key: &NodeLocalKey, value: &impl prost::Message) -> Message {
    let origin = Origin::Node { node: NodeId(node), incarnation };
    push(0, vec![record(origin, 1, key.encode(origin).unwrap(), value)])
}

/// Forges a quarantine of an access key.
fn quarantine(node: u64, incarnation: u32, key: &str, issuer: &str) -> Message {
    let value = Quarantine {
        id: incarnation.to_string(),
        account: 1,
        issued: now(),
        until: now() + 3_600_000,
        reason: "a forgery".to_owned(),
        issuer_principal: issuer.to_owned(),
        target: Some(Target {
            kind: target_kind::ACCESS_KEY,
            id: key.to_owned(),
            arn: String::new(),
        }),
        ..Quarantine::default()
    };
    write(node, incarnation, &NodeLocalKey::Quarantine(1, value.id.clone()), &value)
}

fn run_cli(cluster: &Cluster, args: &str) {
    let output = tidegate()
        .args(args.split(' '))
        .arg("--profile")
        .arg(cluster.path().join("profile.toml"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn store(cluster: &Cluster, node: u64) -> SledEngine {
    SledEngine::open(&data_dir(cluster, node), SledOptions::default()).unwrap()
}

async fn cannot_transfer_leadership(cluster: &Cluster) {
    let request = TransferLeaderRequest { group: 1, to: 2 };
    assert!(as_node(cluster, COMPROMISED, 1).await.transfer_leader(request).await.is_err());
}

async fn cannot_evict_nodes(cluster: &Cluster) {
    let command = RecoverGroups { groups: Vec::new(), voters: vec![1], lost: vec![99] };
    let envelope =
        Envelope { command: Some(Command::RecoverGroups(command)), ..Envelope::default() };
    let request = ForwardRequest {
        group: 0,
        generation: 0,
        envelope: envelope.to_bytes(),
        timeout_ms: 1_000,
        ..ForwardRequest::default()
    };
    assert!(as_node(cluster, COMPROMISED, 1).await.forward(request).await.is_err());
}

async fn cannot_forge_sessions(cluster: &Cluster, signer: Option<(u64, &[u8])>) {
    for node in OTHERS {
        assert_eq!(
            rejection_reason(cluster, node, &forged_session(cluster, 1, signer)).await,
            "INVALID_CLIENT_TOKEN_ID"
        );
    }
}

async fn cannot_block_session_revocation(cluster: &Cluster, ada: &Credentials) {
    let root = cluster.client(1).await;
    let role = root
        .send(&GetRoleRequest { role_name: "worker".into(), ..Default::default() })
        .await
        .unwrap()
        .role
        .unwrap();
    let revocation = SessionRevocation {
        before: 253_402_300_799_000,
        role: role.role_id,
        issuer: ROOT.to_owned(),
    };
    send_gossip(
        cluster,
        1,
        LinkChannel::Urgent,
        &[write(
            COMPROMISED,
            1,
            &NodeLocalKey::SessionRevocation(1, revocation.role.clone()),
            &revocation,
        )],
    )
    .await;
    store_counters::rounds(cluster, &[1, 2, 3, 4], 2).await;
    let session = assume(&root.with_credentials(ada.clone()), "stolen").await.unwrap();
    root.send(&RevokeSessionsBeforeRequest { role_arn: role.arn, issued_before: None })
        .await
        .unwrap();
    assert_eq!(rejection_reason(cluster, 1, &session).await, "SESSION_REVOKED");
}

async fn cannot_forge_quarantine_issuer(cluster: &Cluster, ada: &Credentials) {
    let forged = [
        quarantine(COMPROMISED, 2, &ada.access_key_id, "arn:aws:iam::000000000009:root"),
        quarantine(COMPROMISED, 3, &cluster.profile.access_key_id, ROOT),
    ];
    send_gossip(cluster, 1, LinkChannel::Urgent, &forged).await;
    store_counters::rounds(cluster, &[1, 2, 3], 2).await;
    assert_eq!(rejection_reason(cluster, 1, ada).await, "");
    create_user(&cluster.client(1).await, "still-the-operator").await;
}

async fn cannot_bloat_version_vector(cluster: &mut Cluster) {
    let many: Vec<_> = (100..400).map(|n| quarantine(COMPROMISED, n, "AKIA", ROOT)).collect();
    send_gossip(cluster, 3, LinkChannel::Urgent, &many).await;
    store_counters::persisted(cluster, &[1, 2, 3]).await;
    cluster.kill_nine(3);
    let any = std::ops::Bound::Unbounded;
    let origins = store(cluster, 3).scan(Tree::Clock, any, any, usize::MAX).unwrap().len();
    assert!(origins < 16, "{origins}");
}

/// In this attack, n4 is the compromised node.
async fn cannot_forge_records_on_rejoin(cluster: &Cluster, bob: &Credentials) {
    run_cli(cluster, "cluster decommission 4 --timeout 2m");
    let frames = vec![quarantine(2, 9, &bob.access_key_id, ROOT).encode()];
    as_node(cluster, 4, 1)
        .await
        .rejoin(RejoinRequest { node: 4, frames, ..Default::default() })
        .await
        .unwrap();
    assert_eq!(rejection_reason(cluster, 1, bob).await, "");
}

async fn cannot_halt_group(cluster: &Cluster) {
    let groups = vec![RecoverGroup { group: 1, ..Default::default() }];
    let request = RecoverRequest { step: RecoveryStep::Halt.into(), groups, ..Default::default() };
    let response = as_node(cluster, COMPROMISED, 1).await.recover(request).await.unwrap();
    assert!(response.get_ref().groups[0].error.contains("requires a plan signed with"));
}

async fn passes(check: impl Future<Output = ()>) -> bool {
    AssertUnwindSafe(check).catch_unwind().await.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn known_attacks_fail() {
    let mut cluster = Cluster::running().await;
    let root = cluster.client(1).await;
    let (ada, bob) = (with_role(&cluster, &root).await, user_with_key(&root, "bob").await);
    // The node responds once its signing key has been published.
    assume(&connect(&cluster, COMPROMISED, ada.clone()).await, "first").await.unwrap();
    store_counters::rounds(&cluster, &NODES, 1).await;
    cluster.kill_nine(COMPROMISED);
    let seed = store(&cluster, COMPROMISED).get(Tree::Store, b"signing").unwrap().unwrap();
    let mut results = vec![
        ("leaders", passes(cannot_transfer_leadership(&cluster)).await),
        ("empty lists", passes(cannot_evict_nodes(&cluster)).await),
        ("unsigned sessions", passes(cannot_forge_sessions(&cluster, None)).await),
        (
            "signed sessions",
            passes(cannot_forge_sessions(&cluster, Some((COMPROMISED, &seed)))).await,
        ),
        ("times", passes(cannot_block_session_revocation(&cluster, &ada)).await),
    ];
    cluster.kill_nine(4);
    results.push(("hand-over", passes(cannot_forge_records_on_rejoin(&cluster, &bob)).await));
    results.push(("quarantines", passes(cannot_forge_quarantine_issuer(&cluster, &ada)).await));
    results.push(("clocks", passes(cannot_bloat_version_vector(&mut cluster)).await));
    cluster.kill_nine(2);
    results.push(("recovery", passes(cannot_halt_group(&cluster)).await));
    assert!(results.iter().all(|(_, passed)| *passed), "{results:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn replica_issued_sessions_are_valid_only_locally() {
    let cluster = Cluster::running().await;
    let ada = with_role(&cluster, &cluster.client(1).await).await;
    store_counters::rounds(&cluster, &NODES, 1).await;
    let remote = connect(&cluster, 5, ada).await;
    wait_until_accepted(&cluster, &assume(&remote, "forwarded").await.unwrap()).await;
    set_partitioned(&cluster, true).await;
    let local_session = assume(&remote, "alone").await.unwrap();
    set_partitioned(&cluster, false).await;
    for node in NODES {
        assert_eq!(
            rejection_reason(&cluster, node, &local_session).await.is_empty(),
            node == 5,
            "n{node}"
        );
    }
    run_cli(&cluster, "cluster set-issuing 5 --everywhere");
    wait_until_accepted(&cluster, &local_session).await;
}
