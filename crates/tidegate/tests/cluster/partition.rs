//! A partitioned read replica keeps serving, reports its staleness, rejects consistency modes that
//! it cannot satisfy, and catches up after healing. Also covers joining nodes, and streams whose
//! caller loses access.

use std::{collections::BTreeMap, time::Duration};

use tidegate_client::{Client, Credentials, reason};
use tidegate_proto::{
    cluster::v1::{Link, SetLinkRequest},
    common::v1::{AtLeastAsFresh, Consistency, consistency::Mode},
    decision::v1::{
        AuthorizeRequest, AuthorizeResponse, AuthorizeStreamRequest, BatchAuthorizeRequest,
        BatchAuthorizeResponse, Effect, decision_service_client::DecisionServiceClient,
    },
    iam::v1::{CreateAccessKeyRequest, DeleteUserPolicyRequest, UpdateAccessKeyRequest},
    propagation::v1::{
        WatchPropagationRequest, propagation_service_client::PropagationServiceClient,
    },
};
use tonic::Code;

use crate::harness::{
    Cluster, NODES, TIMEOUT, any_authorize_request, authorize, call, create_user, eventually,
    set_policy, setup,
};

const ALLOW: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":["s3:*",
    "tidegate:*"],"Resource":"*"}}"#;
const DENY: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"s3:*","Resource":"*"}}"#;
const BATCH: &str = "/tidegate.decision.v1.DecisionService/BatchAuthorize";
const STREAM: &str = "/tidegate.decision.v1.DecisionService/AuthorizeStream";
const WATCH: &str = "/tidegate.propagation.v1.PropagationService/WatchPropagation";
pub(crate) const REMOTE: &str = "ap-southeast-2";

fn request_for_user(user: &str, mode: Option<Mode>) -> AuthorizeRequest {
    let mut message = any_authorize_request();
    if let Some(inner) = &mut message.request {
        inner.as_caller = false;
        inner.principal = format!("arn:aws:iam::000000000001:user/{user}");
    }
    AuthorizeRequest { consistency: mode.map(|mode| Consistency { mode: Some(mode) }), ..message }
}

fn effect(response: &AuthorizeResponse) -> Effect {
    response.decision.as_ref().unwrap().effect()
}

fn staleness(response: &AuthorizeResponse) -> Duration {
    let bound = response.consistency_metadata.as_ref().unwrap().staleness_bound.unwrap();
    Duration::new(bound.seconds.unsigned_abs(), bound.nanos.unsigned_abs())
}

/// Sends large batches to a partitioned replica until its view is too stale for them. The view
/// often passes the bound while a batch is evaluated, and that response must still be within it.
async fn check_reported_staleness_is_within_the_bound(replica: &Client) {
    let requests = vec![request_for_user("ada", None).request.unwrap(); 1_000];
    for _ in 0..10 {
        let current = authorize(replica, request_for_user("ada", None)).await.unwrap();
        let bound = staleness(&current) + Duration::from_millis(200);
        let bounded = Consistency { mode: Some(Mode::Bounded(bound.try_into().unwrap())) };
        let batch =
            BatchAuthorizeRequest { requests: requests.clone(), consistency: Some(bounded) };
        let error = loop {
            match call::<_, BatchAuthorizeResponse>(replica, BATCH, batch.clone()).await {
                Ok(response) => {
                    let metadata = response.consistency_metadata.unwrap();
                    let reported = Duration::try_from(metadata.staleness_bound.unwrap()).unwrap();
                    assert!(reported <= bound, "{reported:?} exceeds {bound:?}");
                }
                Err(error) => break error,
            }
        };
        assert_eq!(reason(&error).0, "TOO_STALE");
    }
}

/// Partitions the remote region from the other two, or heals it.
pub(crate) async fn set_partitioned(clients: &BTreeMap<u64, Client>, partitioned: bool) {
    for client in clients.values() {
        for other in ["eu-central-1", "us-east-1"] {
            for (from, to) in [(other, REMOTE), (REMOTE, other)] {
                let link = Link {
                    from_region: from.to_owned(),
                    to_region: to.to_owned(),
                    partitioned,
                    ..Link::default()
                };
                let message = SetLinkRequest { link: Some(link) };
                setup(client, &message).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn partitioned_replica_reports_staleness_and_catches_up() {
    let mut cluster = Cluster::configured().await;
    for node in NODES {
        cluster.configure(node, |settings| {
            let limits = settings["limits"].as_table_mut().unwrap();
            limits.insert("wait_ms_max".to_owned(), toml::Value::Integer(5_000));
        });
    }
    cluster.start_all().await;
    let mut clients = BTreeMap::new();
    for node in NODES {
        clients.insert(node, cluster.client(node).await);
    }
    let (home, replica) = (&clients[&1], &clients[&5]);
    create_user(home, "ada").await;
    set_policy(home, "ada", ALLOW).await;
    eventually("the grant has arrived and the replica has a staleness bound", async || {
        authorize(replica, request_for_user("ada", None)).await.is_ok_and(|a| {
            let bound = a.consistency_metadata.as_ref().and_then(|e| e.staleness_bound);
            effect(&a) == Effect::Allow && bound.is_some()
        })
    })
    .await;
    set_partitioned(&clients, true).await;
    let revoked = set_policy(home, "ada", DENY).await.metadata.unwrap().token;
    assert_eq!(
        effect(&authorize(home, request_for_user("ada", None)).await.unwrap()),
        Effect::ExplicitDeny
    );

    // The replica serves its stale view, and the bound grows.
    let first = authorize(replica, request_for_user("ada", None)).await.unwrap();
    assert_eq!(effect(&first), Effect::Allow);
    eventually("the bound passes a second", async || {
        let response = authorize(replica, request_for_user("ada", None)).await.unwrap();
        staleness(&response) > Duration::from_secs(1).max(staleness(&first))
    })
    .await;
    let half_a_second = prost_types::Duration { seconds: 0, nanos: 500_000_000 };
    let error = authorize(replica, request_for_user("ada", Some(Mode::Bounded(half_a_second))))
        .await
        .unwrap_err();
    assert_eq!(
        (error.code(), reason(&error)),
        (Code::FailedPrecondition, ("TOO_STALE".to_owned(), true))
    );
    check_reported_staleness_is_within_the_bound(replica).await;
    let fresh =
        |token: &str| Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: vec![token.to_owned()] });
    let error =
        authorize(replica, request_for_user("ada", Some(fresh(&revoked)))).await.unwrap_err();
    assert_eq!(reason(&error), ("NOT_YET_PROPAGATED".to_owned(), true));
    assert!(error.message().contains(" of "), "the message reports progress: {}", error.message());
    eventually("only the replica lacks the revocation", async || {
        let end =
            home.wait_for_propagation(&revoked, None, Duration::from_secs(1), drop).await.unwrap();
        assert!(!end.covered && end.missing.contains(&"n5".to_owned()), "{end:?}");
        end.missing == ["n5"]
    })
    .await;

    set_partitioned(&clients, false).await;
    eventually("the revocation has arrived", async || {
        authorize(replica, request_for_user("ada", Some(fresh(&revoked))))
            .await
            .is_ok_and(|a| effect(&a) == Effect::ExplicitDeny)
    })
    .await;
    cluster.wait_converged(&NODES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joined_node_replicates_and_counts_for_propagation() {
    let mut cluster = Cluster::running().await;
    let home = cluster.client(1).await;
    create_user(&home, "before").await;
    let address = cluster.join(6, "us-east-1").await;
    let token = create_user(&home, "after").await.metadata.unwrap().token;
    let end = home.wait_for_propagation(&token, None, TIMEOUT, drop).await.unwrap();
    assert!(end.covered && end.reached.contains(&"n6".to_owned()), "{end:?}");
    let joined = cluster.client_at(&address).await;
    let response = authorize(&joined, request_for_user("after", None)).await.unwrap();
    assert_eq!(effect(&response), Effect::ImplicitDeny);
    assert_eq!(response.consistency_metadata.unwrap().node, "n6");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn streams_end_when_key_or_permission_is_revoked() {
    let cluster = Cluster::running().await;
    let home = cluster.client(1).await;
    create_user(&home, "ada").await;
    set_policy(&home, "ada", ALLOW).await;
    let message = CreateAccessKeyRequest {
        user_name: "ada".to_owned(),
        request_id: "key".to_owned(),
        ..Default::default()
    };
    let created = setup(&home, &message).await;
    let key = created.access_key.unwrap();
    let access_key_id = key.access_key.unwrap().access_key_id;
    let ada = home.with_credentials(Credentials {
        access_key_id: access_key_id.clone(),
        secret_access_key: key.secret_access_key,
        session_token: None,
    });
    let (sender, receiver) = tokio::sync::mpsc::channel(1);
    let stream_request = |id| AuthorizeStreamRequest {
        correlation_id: id,
        request: any_authorize_request().request,
        ..AuthorizeStreamRequest::default()
    };
    let request =
        ada.sign_stream(STREAM, tokio_stream::wrappers::ReceiverStream::new(receiver)).unwrap();
    sender.send(stream_request(1)).await.unwrap();
    let mut responses = DecisionServiceClient::new(ada.channel())
        .authorize_stream(request)
        .await
        .unwrap()
        .into_inner();
    let first = responses.message().await.unwrap().unwrap();
    assert_eq!((first.correlation_id, first.decision.unwrap().effect()), (1, Effect::Allow));
    let request = ada.sign(WATCH, WatchPropagationRequest {}).unwrap();
    let mut watch = PropagationServiceClient::new(ada.channel())
        .watch_propagation(request)
        .await
        .unwrap()
        .into_inner();
    let message = DeleteUserPolicyRequest {
        user_name: "ada".to_owned(),
        policy_name: "inline".to_owned(),
        request_id: "gone".to_owned(),
        validate_only: false,
    };
    let deleted = setup(&home, &message).await;
    let token = deleted.metadata.unwrap().token;
    assert!(home.wait_for_propagation(&token, None, TIMEOUT, drop).await.unwrap().covered);
    // A caller without permissions can still check its own access, but gets no details.
    sender.send(stream_request(2)).await.unwrap();
    let second = responses.message().await.unwrap().unwrap().decision.unwrap();
    assert_eq!((second.effect(), second.policy_type.as_str()), (Effect::ImplicitDeny, ""));
    // An idle watch ends too.
    let ended = loop {
        match tokio::time::timeout(TIMEOUT, watch.message()).await.unwrap() {
            Ok(Some(_arrival)) => {}
            Ok(None) => panic!("the watch ended without a reason"),
            Err(status) => break status,
        }
    };
    assert_eq!(reason(&ended), ("ACCESS_DENIED".to_owned(), false));
    let message = UpdateAccessKeyRequest {
        user_name: "ada".to_owned(),
        access_key_id,
        status: "Inactive".to_owned(),
        request_id: "off".to_owned(),
        ..Default::default()
    };
    setup(&home, &message).await;
    let ended = responses.message().await.unwrap_err();
    assert_eq!(reason(&ended), ("INVALID_CLIENT_TOKEN_ID".to_owned(), true));
}
