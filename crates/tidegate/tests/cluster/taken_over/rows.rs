//! Attacks that once worked with one read replica's certificate, each on default settings.
//!
//! They share a cluster, and each says by itself if it still works. A voter of one small group is tried in
//! `secrets.rs`.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use tidegate_model::{Command, Envelope, recovery::RecoverGroups, region::VoidSessions};
use tidegate_proto::{
    iam::v1::GetRoleRequest,
    peer::v1::{
        ComeBackRequest, ForwardRequest, RecoverGroup, RecoverRequest, RecoveryStep,
        TransferLeaderRequest,
    },
    region::v1::VoidSessionsRequest,
};
use tidegate_store::{Engine as _, SledEngine, SledOptions, Tree};

use super::*;
use crate::{
    copies::folder,
    harness::{NODES, create_user, tidegate},
    marks,
    quarantine::{assume, cut, known_everywhere, refusal, user_with_key, with_role},
};

const ROOT: &str = "arn:aws:iam::000000000001:root";

fn write(node: u64, incarnation: u32, key: &RegionKey, value: &impl prost::Message) -> Message {
    let origin = Origin::Node { node: NodeId(node), incarnation };
    push(0, vec![record(origin, 1, key.encode(origin).unwrap(), value)])
}

/// A quarantine of an access key.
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
    write(node, incarnation, &RegionKey::Quarantine(1, value.id.clone()), &value)
}

fn operate(cluster: &Cluster, words: &str) {
    let done = tidegate()
        .args(words.split(' '))
        .arg("--profile")
        .arg(cluster.path().join("profile.toml"))
        .output()
        .unwrap();
    assert!(done.status.success(), "{done:?}");
}

fn store(cluster: &Cluster, node: u64) -> SledEngine {
    SledEngine::open(&folder(cluster, node), SledOptions::default()).unwrap()
}

async fn moves_no_leader(cluster: &Cluster) {
    let request = TransferLeaderRequest { group: 1, to: 2 };
    assert!(as_node(cluster, TAKEN, 1).await.transfer_leader(request).await.is_err());
}

async fn evicts_nobody(cluster: &Cluster) {
    let command = RecoverGroups { groups: Vec::new(), voters: vec![1], lost: vec![99] };
    let envelope =
        Envelope { command: Some(Command::RecoverGroups(command)), ..Envelope::default() };
    let request = ForwardRequest { group: 0, envelope: envelope.to_bytes(), patience_ms: 1_000 };
    assert!(as_node(cluster, TAKEN, 1).await.forward(request).await.is_err());
}

async fn begins_no_session(cluster: &Cluster, signer: Option<(u64, &[u8])>) {
    for node in OTHERS {
        assert_eq!(
            refusal(cluster, node, &forged_session(cluster, 1, signer)).await,
            "INVALID_CLIENT_TOKEN_ID"
        );
    }
}

async fn keeps_no_session_alive(cluster: &Cluster, ada: &Credentials) {
    let root = cluster.client(1).await;
    let role = root
        .send(&GetRoleRequest { role_name: "worker".into(), ..Default::default() })
        .await
        .unwrap()
        .role
        .unwrap();
    let void =
        VoidSessions { before: 253_402_300_799_000, role: role.role_id, issuer: ROOT.to_owned() };
    say(
        cluster,
        1,
        Lane::Urgent,
        &[write(TAKEN, 1, &RegionKey::Void(1, void.role.clone()), &void)],
    )
    .await;
    marks::rounds(cluster, &[1, 2, 3, 4], 2).await;
    let session = assume(&root.with_credentials(ada.clone()), "stolen").await.unwrap();
    root.send(&VoidSessionsRequest { role_arn: role.arn, issued_before: None }).await.unwrap();
    assert_eq!(refusal(cluster, 1, &session).await, "SESSION_VOID");
}

async fn names_no_false_issuer(cluster: &Cluster, ada: &Credentials) {
    let forged = [
        quarantine(TAKEN, 2, &ada.access_key_id, "arn:aws:iam::000000000001:user/nobody"),
        quarantine(TAKEN, 3, &cluster.profile.access_key_id, ROOT),
    ];
    say(cluster, 1, Lane::Urgent, &forged).await;
    marks::rounds(cluster, &[1, 2, 3], 2).await;
    assert_eq!(refusal(cluster, 1, ada).await, "");
    create_user(&cluster.client(1).await, "still-the-operator").await;
}

async fn fills_no_clock(cluster: &mut Cluster) {
    let many: Vec<_> = (100..400).map(|n| quarantine(TAKEN, n, "AKIA", ROOT)).collect();
    say(cluster, 3, Lane::Urgent, &many).await;
    marks::persisted(cluster, &[1, 2, 3]).await;
    cluster.kill_nine(3);
    let any = std::ops::Bound::Unbounded;
    let origins = store(cluster, 3).scan(Tree::Clock, any, any, usize::MAX).unwrap().len();
    assert!(origins < 16, "{origins}");
}

/// Here n4 is the one that was taken.
async fn hands_over_no_forgery(cluster: &Cluster, bob: &Credentials) {
    operate(cluster, "cluster evict 4");
    let frames = vec![quarantine(2, 9, &bob.access_key_id, ROOT).encode()];
    as_node(cluster, 4, 1)
        .await
        .come_back(ComeBackRequest { node: 4, frames, ..Default::default() })
        .await
        .unwrap();
    assert_eq!(refusal(cluster, 1, bob).await, "");
}

async fn halts_no_group(cluster: &Cluster) {
    let groups = vec![RecoverGroup { group: 1, ..Default::default() }];
    let request = RecoverRequest { step: RecoveryStep::Halt.into(), groups, ..Default::default() };
    let answer = as_node(cluster, TAKEN, 1).await.recover(request).await.unwrap();
    assert!(answer.get_ref().groups[0].refusal.contains("only with an order"));
}

async fn holds(promise: impl Future<Output = ()>) -> bool {
    AssertUnwindSafe(promise).catch_unwind().await.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn attacks_that_once_worked_fail() {
    let mut cluster = Cluster::running().await;
    let root = cluster.client(1).await;
    let (ada, bob) = (with_role(&cluster, &root).await, user_with_key(&root, "bob").await);
    // It answers once its key is known.
    assume(&connect(&cluster, TAKEN, ada.clone()).await, "first").await.unwrap();
    marks::rounds(&cluster, &NODES, 1).await;
    cluster.kill_nine(TAKEN);
    let seed = store(&cluster, TAKEN).get(Tree::Store, b"signing").unwrap().unwrap();
    let mut held = vec![
        ("leaders", holds(moves_no_leader(&cluster)).await),
        ("empty lists", holds(evicts_nobody(&cluster)).await),
        ("unsigned sessions", holds(begins_no_session(&cluster, None)).await),
        ("signed sessions", holds(begins_no_session(&cluster, Some((TAKEN, &seed)))).await),
        ("times", holds(keeps_no_session_alive(&cluster, &ada)).await),
    ];
    cluster.kill_nine(4);
    held.push(("hand-over", holds(hands_over_no_forgery(&cluster, &bob)).await));
    held.push(("quarantines", holds(names_no_false_issuer(&cluster, &ada)).await));
    held.push(("clocks", holds(fills_no_clock(&mut cluster)).await));
    cluster.kill_nine(2);
    held.push(("recovery", holds(halts_no_group(&cluster)).await));
    assert!(held.iter().all(|(_, holds)| *holds), "{held:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_read_replica_s_own_sessions_count_only_there() {
    let cluster = Cluster::running().await;
    let ada = with_role(&cluster, &cluster.client(1).await).await;
    marks::rounds(&cluster, &NODES, 1).await;
    let far = connect(&cluster, 5, ada).await;
    known_everywhere(&cluster, &assume(&far, "carried").await.unwrap()).await;
    cut(&cluster, true).await;
    let own = assume(&far, "alone").await.unwrap();
    cut(&cluster, false).await;
    for node in NODES {
        assert_eq!(refusal(&cluster, node, &own).await.is_empty(), node == 5, "n{node}");
    }
    operate(&cluster, "cluster set-issuing 5 --everywhere");
    known_everywhere(&cluster, &own).await;
}
