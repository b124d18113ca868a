//! A quarantine takes effect immediately on a partitioned node, and everywhere after healing. It
//! survives `kill -9` right after its acknowledgment, and its target can neither write nor lift it.

use std::time::{Duration, Instant};

use tidegate_client::{
    Client, Credentials, PropagationEvent, PropagationResult, QuarantineEvent, QuarantineStream,
    reason,
};
use tidegate_proto::{
    cluster::v1::{Link, SetLinkRequest},
    decision::v1::Effect,
    iam::v1::{CreateAccessKeyRequest, CreateRoleRequest, ListAccessKeysRequest},
    region::v1::{
        LiftQuarantineRequest, LiftQuarantineResponse, ListQuarantinesRequest, Quarantine,
        QuarantineRequest, RevokeSessionsBeforeRequest, Target, target::Target as Whom,
    },
    sts::v1::{
        AssumeRoleRequest, AssumeRoleResponse, GetCallerIdentityRequest, GetCallerIdentityResponse,
    },
};
use tonic::{Code, Status};

use crate::{
    harness::{
        Cluster, NODES, TIMEOUT, any_authorize_request, authorize, call, create, create_user,
        eventually, retry, set_policy, setup, users,
    },
    store_copies::copy_dir,
};

const ALLOW_ALL: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;
const GET_CALLER_IDENTITY: &str = "/tidegate.sts.v1.StsService/GetCallerIdentity";
const ASSUME: &str = "/tidegate.sts.v1.StsService/AssumeRole";
const LIFT: &str = "/tidegate.region.v1.QuarantineService/LiftQuarantine";
const ADA: &str = "arn:aws:iam::000000000001:user/ada";
const ROLE: &str = "arn:aws:iam::000000000001:role/worker";
const REGIONS: [&str; 3] = ["eu-central-1", "us-east-1", "ap-southeast-2"];
/// The only node of the last region.
const ISOLATED_NODE: u64 = 5;

/// Partitions the last region from the others, or heals it.
pub(crate) async fn set_partitioned(cluster: &Cluster, partitioned: bool) {
    for node in NODES {
        let client = cluster.client(node).await;
        for other in &REGIONS[..2] {
            for (from, to) in [(other, &REGIONS[2]), (&REGIONS[2], other)] {
                let link = Link {
                    from_region: (*from).to_owned(),
                    to_region: (*to).to_owned(),
                    partitioned,
                    ..Link::default()
                };
                let message = SetLinkRequest { link: Some(link) };
                setup(&client, &message).await;
            }
        }
    }
}

/// Creates a user with full access and returns its access key.
pub(crate) async fn user_with_key(root: &Client, name: &str) -> Credentials {
    create_user(root, name).await;
    set_policy(root, name, ALLOW_ALL).await;
    let message = CreateAccessKeyRequest {
        user_name: name.to_owned(),
        request_id: format!("key-{name}"),
        ..CreateAccessKeyRequest::default()
    };
    let created = setup(root, &message).await;
    let key = created.access_key.unwrap();
    let access_key_id = key.access_key.unwrap().access_key_id;
    Credentials { access_key_id, secret_access_key: key.secret_access_key, session_token: None }
}

pub(crate) fn quarantine_request(target: Whom) -> QuarantineRequest {
    QuarantineRequest {
        target: Some(Target { target: Some(target) }),
        reason: "its laptop was stolen".to_owned(),
        duration: Some(prost_types::Duration { seconds: 3_600, nanos: 0 }),
        ..QuarantineRequest::default()
    }
}

/// Adds a quarantine without waiting for it to propagate.
pub(crate) async fn add_quarantine(client: &Client, target: Whom) -> Quarantine {
    let mut receipts =
        client.quarantine(quarantine_request(target), Duration::from_secs(1)).await.unwrap();
    expect_accepted(&mut receipts).await
}

/// Reads the first receipt, which must be the acceptance.
pub(crate) async fn expect_accepted(receipts: &mut QuarantineStream) -> Quarantine {
    let first = receipts.next().await.unwrap();
    assert!(matches!(first, Some(QuarantineEvent::Accepted(_))), "not accepted first: {first:?}");
    let Some(QuarantineEvent::Accepted(quarantine)) = first else { unreachable!() };
    *quarantine
}

/// Reads the remaining receipts: the acknowledgments and the final result.
pub(crate) async fn drain_receipts(
    receipts: &mut QuarantineStream,
) -> (Vec<PropagationEvent>, PropagationResult) {
    let mut acknowledged = Vec::new();
    while let Some(received) = receipts.next().await.unwrap() {
        match received {
            QuarantineEvent::Accepted(_) => {}
            QuarantineEvent::Acknowledged(arrival) => acknowledged.push(arrival),
            QuarantineEvent::Finished(end) => return (acknowledged, end),
        }
    }
    unreachable!("receipts end with a final result")
}

async fn quarantines(client: &Client) -> Vec<Quarantine> {
    let message = ListQuarantinesRequest::default();
    let listed = setup(client, &message).await;
    listed.quarantines
}

async fn lift(client: &Client, ids: &[&str]) -> Result<LiftQuarantineResponse, Status> {
    let message = LiftQuarantineRequest {
        request_id: ids.join("-"),
        quarantine_ids: ids.iter().map(|id| (*id).to_owned()).collect(),
        ..Default::default()
    };
    retry(async || call(client, LIFT, message.clone()).await).await
}

/// Waits until every node rejects each caller with this reason, or accepts it if the reason is
/// empty.
async fn wait_for_reason(cluster: &Cluster, callers: &[&Credentials], expected_reason: &str) {
    for node in NODES {
        for credentials in callers {
            eventually("every node returns the expected reason", async || {
                rejection_reason(cluster, node, credentials).await == expected_reason
            })
            .await;
        }
    }
}

/// Returns the reason that a node rejects a caller, or an empty string if it accepts it.
pub(crate) async fn rejection_reason(
    cluster: &Cluster,
    node: u64,
    credentials: &Credentials,
) -> String {
    let client = cluster.client(node).await.with_credentials(credentials.clone());
    let response: Result<GetCallerIdentityResponse, _> =
        call(&client, GET_CALLER_IDENTITY, GetCallerIdentityRequest {}).await;
    response.err().map_or_default(|status| reason(&status).0)
}

pub(crate) async fn wait_until_accepted(cluster: &Cluster, credentials: &Credentials) {
    for node in NODES {
        eventually("the key has arrived", async || {
            rejection_reason(cluster, node, credentials).await.is_empty()
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn quarantine_applies_on_partitioned_node_and_spreads_after_heal() {
    let mut cluster = Cluster::running().await;
    let root = cluster.client(1).await;
    let ada = user_with_key(&root, "ada").await;
    let bob = user_with_key(&root, "bob").await;
    wait_until_accepted(&cluster, &ada).await;
    wait_until_accepted(&cluster, &bob).await;
    set_partitioned(&cluster, true).await;

    let isolated = cluster.client(ISOLATED_NODE).await;
    let request = quarantine_request(Whom::PrincipalArn(ADA.to_owned()));
    let mut receipts = isolated.quarantine(request, Duration::from_secs(2)).await.unwrap();
    let issued = expect_accepted(&mut receipts).await;
    assert_eq!(
        (issued.target_arn.as_str(), issued.node.as_str(), issued.reason.as_str()),
        (ADA, "n5", "its laptop was stolen")
    );
    // The isolated node enforces it immediately. The other nodes cannot know about it yet.
    assert_eq!(rejection_reason(&cluster, ISOLATED_NODE, &ada).await, "QUARANTINED");
    assert_eq!(rejection_reason(&cluster, ISOLATED_NODE, &bob).await, "");
    assert_eq!(rejection_reason(&cluster, 1, &ada).await, "");
    let mut authorization = any_authorize_request();
    let request = authorization.request.as_mut().unwrap();
    request.as_caller = false;
    request.principal = ADA.to_owned();
    let response = authorize(&isolated, authorization.clone()).await.unwrap().decision.unwrap();
    assert_eq!(response.effect(), Effect::ExplicitDeny);
    assert_eq!(response.quarantine.unwrap().quarantine_id, issued.quarantine_id);
    assert!(response.message.contains(&issued.quarantine_id), "{}", response.message);
    let (_, end) = drain_receipts(&mut receipts).await;
    assert_eq!(
        (end.covered, end.missing),
        (false, ["n1", "n2", "n3", "n4"].map(String::from).to_vec())
    );

    // A quarantine is durable before it is acknowledged, so it survives an immediate `kill -9`.
    let second = add_quarantine(&isolated, Whom::AccessKeyId(bob.access_key_id.clone())).await;
    cluster.kill_nine(ISOLATED_NODE);
    cluster.start(ISOLATED_NODE);
    cluster.wait_ready(ISOLATED_NODE).await;
    for credentials in [&ada, &bob] {
        assert_eq!(rejection_reason(&cluster, ISOLATED_NODE, credentials).await, "QUARANTINED");
    }

    // The restart cleared the node's own link faults, but the others still drop messages to it.
    set_partitioned(&cluster, false).await;
    let healed = Instant::now();
    wait_for_reason(&cluster, &[&ada, &bob], "QUARANTINED").await;
    println!("everywhere {:?} after healing, all calls included", healed.elapsed());

    // The home region has committed it through Raft, and the target cannot lift it.
    eventually("the home region has imported both", async || {
        let all = quarantines(&root).await;
        all.len() == 2 && all.iter().all(|q| q.imported)
    })
    .await;
    let as_ada = root.with_credentials(ada.clone());
    let error = lift(&as_ada, &[&issued.quarantine_id]).await.unwrap_err();
    assert_eq!(reason(&error), ("QUARANTINED".to_owned(), false));
    let unknown = lift(&root, &["nothing"]).await.unwrap_err();
    assert_eq!(reason(&unknown).0, "NO_SUCH_ENTITY");
    let lifted = lift(&root, &[&issued.quarantine_id, &second.quarantine_id]).await.unwrap();
    assert!(lifted.metadata.unwrap().revision > 0);
    wait_for_reason(&cluster, &[&ada, &bob], "").await;
    assert_eq!(quarantines(&root).await, []);
    cluster.wait_converged(&NODES).await;
}

/// Creates `ada` with an access key, and a role that `ada` can assume.
pub(crate) async fn with_role(cluster: &Cluster, root: &Client) -> Credentials {
    let ada = user_with_key(root, "ada").await;
    let trust = format!(
        r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Principal":{{"AWS":"{ADA}"}},
            "Action":"sts:AssumeRole"}}}}"#
    );
    let message = CreateRoleRequest {
        role_name: "worker".to_owned(),
        assume_role_policy_document: trust,
        request_id: "role".to_owned(),
        ..CreateRoleRequest::default()
    };
    setup(root, &message).await;
    wait_until_accepted(cluster, &ada).await;
    cluster.wait_converged(&NODES).await;
    ada
}

pub(crate) async fn assume(client: &Client, name: &str) -> Result<Credentials, Status> {
    let message = AssumeRoleRequest {
        role_arn: ROLE.to_owned(),
        role_session_name: name.to_owned(),
        ..AssumeRoleRequest::default()
    };
    let response: AssumeRoleResponse = call(client, ASSUME, message).await?;
    let c = response.credentials.unwrap();
    Ok(Credentials {
        access_key_id: c.access_key_id,
        secret_access_key: c.secret_access_key,
        session_token: Some(c.session_token),
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn receipt_lists_all_nodes_and_quarantine_covers_sessions() {
    let cluster = Cluster::running().await;
    let root = cluster.client(1).await;
    let ada = with_role(&cluster, &root).await;
    let as_ada = root.with_credentials(ada.clone());
    let first = assume(&as_ada, "first").await.unwrap();
    let second = assume(&as_ada, "second").await.unwrap();
    for credentials in [&first, &second] {
        wait_until_accepted(&cluster, credentials).await;
    }

    // Quarantining one session by its access key leaves the other valid.
    let near = cluster.client(4).await;
    let session = quarantine_request(Whom::AccessKeyId(first.access_key_id.clone()));
    let mut receipts = near.quarantine(session, TIMEOUT).await.unwrap();
    let (acknowledged, end) = drain_receipts(&mut receipts).await;
    assert!(end.covered && end.missing.is_empty(), "{end:?}");
    let measured: Vec<_> = acknowledged.iter().filter(|a| a.node != "n4").collect();
    assert_eq!(measured.len(), 4, "{acknowledged:?}");
    assert!(measured.iter().all(|a| a.upper_bound.is_some()), "{measured:?}");
    for node in NODES {
        assert_eq!(rejection_reason(&cluster, node, &first).await, "QUARANTINED");
        assert_eq!(rejection_reason(&cluster, node, &second).await, "");
    }

    // Revoking sessions invalidates the second one, but not sessions issued afterward.
    let message = RevokeSessionsBeforeRequest { role_arn: ROLE.to_owned(), issued_before: None };
    setup(&root, &message).await;
    wait_for_reason(&cluster, &[&second], "SESSION_REVOKED").await;
    let third = assume(&as_ada, "third").await.unwrap();
    wait_until_accepted(&cluster, &third).await;

    // Quarantining the user covers its key, its existing sessions and new sessions.
    let _issued = add_quarantine(&near, Whom::PrincipalArn(ADA.to_owned())).await;
    assert_eq!(rejection_reason(&cluster, 4, &ada).await, "QUARANTINED");
    assert_eq!(rejection_reason(&cluster, 4, &third).await, "QUARANTINED");
    wait_for_reason(&cluster, &[&ada, &third], "QUARANTINED").await;
    let error = assume(&as_ada, "fourth").await.unwrap_err();
    let received = (error.code(), reason(&error).0);
    assert_eq!(received, (Code::PermissionDenied, "QUARANTINED".to_owned()));
    assert!(error.message().contains("stolen"), "{}", error.message());
    let before = users(&root, None).await.unwrap();
    assert!(create(&as_ada, "mallory").await.is_err());
    assert_eq!(users(&root, None).await.unwrap(), before);

    // Nodes exchange last-used information once a minute.
    eventually("the key's last use is known elsewhere", async || {
        let message = ListAccessKeysRequest {
            user_name: "ada".to_owned(),
            ..ListAccessKeysRequest::default()
        };
        let remote = cluster.client(ISOLATED_NODE).await;
        let keys = setup(&remote, &message).await;
        let used = keys.access_keys.into_iter().next().and_then(|k| k.last_used);
        used.is_some_and(|u| u.date.is_some() && !u.region.is_empty() && u.service == "sts")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn rejects_invalid_quarantines_and_deduplicates_retries() {
    let cluster = Cluster::running().await;
    let root = cluster.client(1).await;
    let bob = user_with_key(&root, "bob").await;
    wait_until_accepted(&cluster, &bob).await;
    let as_bob = root.with_credentials(bob);
    let error = async |client: &Client, request: QuarantineRequest| {
        client.quarantine(request, Duration::from_secs(1)).await.unwrap_err().to_string()
    };
    let user_target =
        |user: &str| Whom::PrincipalArn(format!("arn:aws:iam::000000000001:user/{user}"));
    let whole_account = quarantine_request(Whom::AccountId("000000000001".to_owned()));
    assert!(error(&as_bob, whole_account).await.contains("VALIDATION_ERROR"));
    let eight_days = prost_types::Duration { seconds: 8 * 24 * 3_600, nanos: 0 };
    let long =
        QuarantineRequest { duration: Some(eight_days), ..quarantine_request(user_target("bob")) };
    assert!(error(&root, long).await.contains("VALIDATION_ERROR"));
    let endless = QuarantineRequest { duration: None, ..quarantine_request(user_target("bob")) };
    assert!(error(&root, endless).await.contains("VALIDATION_ERROR"));
    assert!(
        error(&root, quarantine_request(user_target("missing"))).await.contains("NO_SUCH_ENTITY")
    );

    // Repeating a request yields the same quarantine, even on another node.
    let twice = QuarantineRequest {
        request_id: "twice".to_owned(),
        ..quarantine_request(user_target("bob"))
    };
    let mut issued = Vec::new();
    for node in [2, 5] {
        let client = cluster.client(node).await;
        let mut receipts = client.quarantine(twice.clone(), TIMEOUT).await.unwrap();
        issued.push(expect_accepted(&mut receipts).await);
        assert!(drain_receipts(&mut receipts).await.1.covered);
    }
    let names: Vec<_> = issued.iter().map(|q| (&q.quarantine_id, &q.node)).collect();
    assert_eq!(names[0], names[1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn rolled_back_node_uses_new_incarnation() {
    let mut cluster = Cluster::running().await;
    let root = cluster.client(1).await;
    let ada = user_with_key(&root, "ada").await;
    let bob = user_with_key(&root, "bob").await;
    wait_until_accepted(&cluster, &ada).await;
    wait_until_accepted(&cluster, &bob).await;
    let mut data = std::path::PathBuf::new();
    cluster.configure(ISOLATED_NODE, |settings| {
        data = std::path::PathBuf::from(settings["data"].as_str().unwrap());
    });
    let data = cluster.path().join(data);
    let old = cluster.path().join("old-copy");
    cluster.kill_nine(ISOLATED_NODE);
    copy_dir(&data, &old);
    cluster.start(ISOLATED_NODE);
    cluster.wait_ready(ISOLATED_NODE).await;
    let isolated = cluster.client(ISOLATED_NODE).await;
    let request = quarantine_request(Whom::PrincipalArn(ADA.to_owned()));
    let mut receipts = isolated.quarantine(request, TIMEOUT).await.unwrap();
    assert!(drain_receipts(&mut receipts).await.1.covered);
    cluster.kill_nine(ISOLATED_NODE);

    copy_dir(&old, &data);
    cluster.start(ISOLATED_NODE);
    cluster.wait_ready(ISOLATED_NODE).await;
    eventually("peers restore the lost quarantine", async || {
        rejection_reason(&cluster, ISOLATED_NODE, &ada).await == "QUARANTINED"
    })
    .await;
    eventually("the node logs the new incarnation", async || {
        let log = std::fs::read_to_string(cluster.log(ISOLATED_NODE)).unwrap();
        log.contains("continuing under a new incarnation")
    })
    .await;
    // New records use the new incarnation, so they reach every node.
    let isolated = cluster.client(ISOLATED_NODE).await;
    let _issued = add_quarantine(&isolated, Whom::AccessKeyId(bob.access_key_id.clone())).await;
    for node in NODES {
        eventually("every node enforces it", async || {
            rejection_reason(&cluster, node, &bob).await == "QUARANTINED"
        })
        .await;
    }
}
