//! An attacker has a read replica's certificate, cluster key and data, and impersonates it. No
//! other node's state changes.

mod regressions;

use std::{fs, sync::Arc};

use prost::bytes::Bytes;
use tidegate_authn::{ClusterKey, NodeKey, Secret, Session, SessionAttributes, SessionKind};
use tidegate_client::{Client, Credentials};
use tidegate_cluster::attestation::proof::sign_frame;
use tidegate_model::{
    Key,
    node_local::{NodeLocalKey, Quarantine, Target, target_kind},
    record::User,
};
use tidegate_net::platform::{Platform as _, TokioPlatform};
use tidegate_proto::peer::v1::LinkChannel;
use tidegate_replica::{Dot, Frame, GroupId, Message, NodeId, Origin, Record, Stamp};
use tonic::Code;

use crate::{
    harness::{Cluster, any_authorize_request, authorize, create_user, eventually, status, users},
    raw_link::RawLink,
};

/// The compromised node, and its targets: another read replica and a voter.
const COMPROMISED: u64 = 5;
const OTHERS: [u64; 2] = [4, 1];
const ALARMS: &str = "tidegate_alarms_total";

fn now() -> u64 {
    TokioPlatform::new().wall().0
}

fn record(origin: Origin, sequence: u64, key: Bytes, value: &impl prost::Message) -> Record {
    Record {
        key,
        value: Some(value.encode_to_vec().into()),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin, sequence },
    }
}

fn push(after: u64, records: Vec<Record>) -> Message {
    let Dot { origin, sequence } = records[0].dot;
    let (trace, proof) = (None, None);
    Message::Push { frame: Frame { origin, after, upto: sequence, records, trace, proof }, hops: 0 }
}

/// Forges a user record.
fn forged_user(account: u64, group: u32, after: u64) -> Message {
    let origin = Origin::Group { group: GroupId(group), generation: 0 };
    let user = User { name: "eve".to_owned(), id: "AIDAEVE".to_owned(), ..User::default() };
    push(
        after,
        vec![record(origin, after + 1, Key::User(account, "eve".to_owned()).encode(), &user)],
    )
}

/// Adds a proof that names the compromised node as the signer.
fn self_signed(mut message: Message) -> Message {
    if let Message::Push { frame, .. } = &mut message {
        let key = NodeKey::from_seed(&[7; 32]).unwrap();
        sign_frame(&key, NodeId(COMPROMISED), "", frame, &[0; 32]);
    }
    message
}

/// Forges a quarantine of the operator's root user in n2's name.
fn forged_quarantine(account: u64) -> Message {
    let origin = Origin::Node { node: NodeId(2), incarnation: 77 };
    let quarantine = Quarantine {
        id: "q".to_owned(),
        account,
        until: u64::MAX / 2,
        reason: "a forgery".to_owned(),
        node: 2,
        target: Some(Target { kind: target_kind::ROOT_IN_LINEAGE, ..Target::default() }),
        ..Quarantine::default()
    };
    let key = NodeLocalKey::Quarantine(account, "q".to_owned()).encode(origin).unwrap();
    push(0, vec![record(origin, 1, key, &quarantine)])
}

/// Forges an empty frame from n2 that covers all future sequence numbers. A node that accepted it
/// would ignore n2 from then on.
fn forged_empty_range(incarnation: u32) -> Message {
    let origin = Origin::Node { node: NodeId(2), incarnation };
    let frame =
        Frame { origin, after: 0, upto: u64::MAX / 2, records: vec![], trace: None, proof: None };
    Message::Push { frame, hops: 1 }
}

/// Sends gossip to a node as the compromised node, which must be stopped.
async fn send_gossip(cluster: &Cluster, to: u64, channel: LinkChannel, messages: &[Message]) {
    // The certificate prevents it from claiming another node's ID.
    let error = RawLink::claiming(cluster, COMPROMISED, 2, to).await.map(drop).unwrap_err();
    assert_eq!(error.code(), Code::PermissionDenied);
    let mut link = RawLink::open(cluster, COMPROMISED, to).await;
    for message in messages {
        link.gossip(channel, message).await;
    }
}

/// Forges a root user session sealed with the cluster key. `signer` is a node ID and a key seed.
fn forged_session(cluster: &Cluster, account: u64, signer: Option<(u64, &[u8])>) -> Credentials {
    let mut path = String::new();
    cluster.configure(COMPROMISED, |s| s["cluster_key"].as_str().unwrap().clone_into(&mut path));
    let text = fs::read_to_string(cluster.path().join(path)).unwrap();
    let mut key = ClusterKey::from_hex(&text).unwrap();
    if let Some((node, seed)) = signer {
        let node_key = Arc::new(NodeKey::from_seed(seed).unwrap());
        node_key.mark_registered();
        key = key.with_issuer(node, node_key);
    }
    let access_key_id = tidegate_model::ids::session_key_id(account, &[7; 16]);
    let secret = "x".repeat(40);
    let session = Session {
        kind: SessionKind::User,
        account,
        role_id: String::new(),
        name: "eve".to_owned(),
        access_key_id: access_key_id.clone(),
        secret: Secret::new(secret.clone()),
        issued: now(),
        expires: now() + 3_600_000,
        policies: None,
        lineage: Vec::new(),
        attributes: SessionAttributes::default(),
        federation: None,
    };
    let session_token = Some(session.seal(&key, [7; 12]).unwrap());
    Credentials { access_key_id, secret_access_key: secret, session_token }
}

/// Returns the operator's account ID, its Raft group and that group's position.
async fn operator_position(cluster: &Cluster) -> (u64, u32, u64) {
    let mut account = String::new();
    cluster.configure(1, |s| {
        s["bootstrap"]["operator_account"].as_str().unwrap().clone_into(&mut account);
    });
    let status = status(&cluster.profile, 4).await.unwrap();
    let group = status.groups.iter().find(|g| g.group == 1).unwrap();
    (account.parse().unwrap(), group.group, group.published)
}

async fn connect(cluster: &Cluster, node: u64, credentials: Credentials) -> Client {
    cluster.profile.connect_as(node, credentials).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn compromised_replica_cannot_forge_data() {
    let mut cluster = Cluster::configured().await;
    cluster.environment.push(("TIDEGATE_LOG".to_owned(), "info,openraft=off".to_owned()));
    cluster.start_all().await;
    let home = cluster.client(1).await;
    create_user(&home, "ada").await;
    eventually("every node has published its signing key", async || {
        let logs = [1, 2, 3, 4, 5].map(|n| fs::read_to_string(cluster.log(n)).unwrap_or_default());
        logs.iter().all(|log| log.contains("signing key is registered"))
    })
    .await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;
    cluster.kill_nine(COMPROMISED);

    let (account, group, published) = operator_position(&cluster).await;
    for node in OTHERS {
        let alarms = cluster.metric(node, ALARMS);
        let next = forged_user(account, group, published);
        let bulk = [next.clone(), forged_user(account, group, 0)];
        send_gossip(&cluster, node, LinkChannel::Bulk, &bulk).await;
        let urgent = [forged_quarantine(account), forged_empty_range(1), forged_empty_range(2)];
        send_gossip(&cluster, node, LinkChannel::Urgent, &urgent).await;
        eventually("each forgery raises an alarm", async || {
            cluster.metric(node, ALARMS) >= alarms + 5
        })
        .await;
        eventually("the log names the sender", async || {
            cluster.logged(node, "n5 sent a forgery of n2.77:1") > 0
        })
        .await;
        // This one is reported only while the node's directory is fresh.
        eventually("a signature of a non-voter raises an alarm", async || {
            send_gossip(&cluster, node, LinkChannel::Bulk, &[self_signed(next.clone())]).await;
            let log = fs::read_to_string(cluster.log(node)).unwrap();
            log.contains("signed by n5, which is not a voter of g1")
        })
        .await;
        let client = cluster.client(node).await;
        assert!(!users(&client, None).await.unwrap().contains("eve"));
        authorize(&client, any_authorize_request()).await.expect("the operator is not quarantined");
        let session =
            connect(&cluster, node, forged_session(&cluster, account, Some((1, &[7; 32])))).await;
        let error = authorize(&session, any_authorize_request()).await.unwrap_err();
        assert_eq!(error.code(), Code::Unauthenticated, "{error}");
        assert!(error.message().contains("node n1"), "{error}");
    }

    // Genuine changes still propagate, including through a node that received the forgeries.
    create_user(&home, "bob").await;
    cluster.start(COMPROMISED);
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;
    for node in [4, COMPROMISED] {
        let client = cluster.client(node).await;
        let present = users(&client, None).await.unwrap();
        assert!(present.contains("bob") && !present.contains("eve"));
        assert_eq!(cluster.metric(node, "tidegate_state_digest_mismatch_total"), 0);
    }
}
