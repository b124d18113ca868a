//! The decision API: each request in a batch or stream gets its own result, and a captured
//! signature cannot be reused for another payload or RPC.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use prost::Message;
use tidegate_client::{Client, into_result, reason};
use tidegate_proto::{
    FILE_DESCRIPTORS,
    cluster::v1::{FreezePropagationRequest, ThawPropagationRequest},
    common::v1::{AtLeastAsFresh, Consistency, ErrorReason, consistency::Mode},
    decision::v1::{AuthorizationRequest, AuthorizeStreamRequest, Effect},
    iam::v1::EnableOutboundWebIdentityFederationRequest,
    iam::v1::{CreateUserRequest, CreateUserResponse},
    peer::v1::{Endpoint, ForwardCallRequest, ForwardedCall, Header},
    sts::v1::GetWebIdentityTokenRequest,
};
use tonic::{Code, Request};

use crate::{
    harness::{
        CREATE_USER, Cluster, NODES, TIMEOUT, call, create, create_user, eventually, rejection,
        retry, send, setup, user,
    },
    partition::set_partitioned,
    peer_authorization::as_node,
};

const DECISIONS: &str = "/tidegate.decision.v1.DecisionService/";
/// RPCs that accept an unsigned payload.
const UNSIGNED: [&str; 5] =
    ["Authorize", "BatchAuthorize", "AuthorizeStream", "Explain", "PlanResources"];
const FOLLOW: &str = "/tidegate.follower.v1.FollowerService/Follow";
/// This service's requests include their own credentials and are not signed.
const UNAUTHENTICATED_SERVICE: &str = "/tidegate.workload.v1.WorkloadService/";
/// The recovery key authenticates this method, so an access key's signature is ignored.
const RECOVER_WITH_KEY: &str = "/tidegate.membership.v1.MembershipService/RecoverClusterWithKey";

fn request_for(principal: &str, action: &str) -> AuthorizationRequest {
    let resource = "arn:aws:s3:::photos/cat.jpg".to_owned();
    AuthorizationRequest {
        principal: principal.to_owned(),
        as_caller: principal.is_empty(),
        action: action.to_owned(),
        resource,
        ..AuthorizationRequest::default()
    }
}

fn user_arn(user: &str) -> String {
    format!("arn:aws:iam::000000000001:user/{user}")
}

async fn check_batches(client: &Client) {
    let requests = vec![
        request_for("", "s3:GetObject"),
        request_for(&user_arn("missing"), "s3:GetObject"),
        request_for("", "GetObject"),
        AuthorizationRequest {
            resource: "order/17".to_owned(),
            ..request_for("", "shop:GetOrder")
        },
        request_for("", "s3:PutObject"),
    ];
    let (responses, metadata) = client.authorize_all(requests.clone(), None).await.unwrap();
    assert!(!metadata.token.is_empty());
    let outcome: Vec<_> = responses
        .iter()
        .map(|response| match response {
            Ok(response) => Ok(response.effect()),
            Err(error) => Err((error.reason, error.retryable)),
        })
        .collect();
    assert_eq!(
        outcome,
        [
            Ok(Effect::Allow),
            Err((ErrorReason::NoSuchEntity, true)),
            Err((ErrorReason::ValidationError, false)),
            Err((ErrorReason::ValidationError, false)),
            Ok(Effect::Allow),
        ]
    );
    let hint = responses[3].as_ref().unwrap_err();
    assert!(hint.message.contains("arn:aws:shop::000000000001:order/17"), "{hint}");
    let strong = Some(Consistency { mode: Some(Mode::Strong(true)) });
    let (responses, _) = client.authorize_all(requests, strong).await.unwrap();
    assert!(
        !responses[1].as_ref().unwrap_err().retryable,
        "the home region knows that the user does not exist"
    );
}

/// While one request waits for a change on a frozen node, other requests are still served.
async fn check_streams(home: &Client, remote: &Client) {
    setup(remote, &FreezePropagationRequest {}).await;
    let token = create_user(home, "late").await.metadata.unwrap().token;
    let fresh = Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: vec![token] });
    let late = request_for(&user_arn("late"), "s3:GetObject");
    let stream_request =
        |correlation_id, stream_request: &AuthorizationRequest| AuthorizeStreamRequest {
            correlation_id,
            request: Some(stream_request.clone()),
            ..AuthorizeStreamRequest::default()
        };
    let waiting = AuthorizeStreamRequest {
        consistency: Some(Consistency { mode: Some(fresh) }),
        ..stream_request(1, &late)
    };
    let ordered = AuthorizeStreamRequest {
        in_order: true,
        ..stream_request(2, &request_for("", "s3:GetObject"))
    };
    let requests = [
        waiting,
        ordered,
        stream_request(3, &late),
        stream_request(4, &request_for("", "s3:GetObject")),
    ];
    let (sender, receiver) = tokio::sync::mpsc::channel(8);
    for stream_request in requests {
        sender.send(stream_request).await.unwrap();
    }
    let receiver = tokio_stream::wrappers::ReceiverStream::new(receiver);
    let mut responses = remote.authorize_stream(receiver).await.unwrap();
    let mut next = async || {
        let response = tokio::time::timeout(TIMEOUT, responses.message());
        let response = response.await.unwrap().unwrap()?;
        let outcome =
            into_result(response.decision.unwrap()).map(|a| a.effect()).map_err(|e| e.reason);
        Some((response.correlation_id, outcome))
    };
    assert_eq!(next().await, Some((3, Err(ErrorReason::NoSuchEntity))));
    assert_eq!(next().await, Some((4, Ok(Effect::Allow))));
    setup(remote, &ThawPropagationRequest {}).await;
    assert_eq!(next().await, Some((1, Ok(Effect::ImplicitDeny))));
    assert_eq!(
        next().await,
        Some((2, Ok(Effect::Allow))),
        "an in-order request waits for the first"
    );
    drop(sender);
    assert_eq!(next().await, None, "the response stream ends with the request stream");
}

/// Returns the paths of all public RPCs.
fn methods() -> Vec<&'static str> {
    let files = prost_types::FileDescriptorSet::decode(FILE_DESCRIPTORS).unwrap().file;
    let mut paths = Vec::new();
    for file in files.iter().filter(|f| f.package() != "tidegate.peer.v1") {
        for service in &file.service {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                paths.push(&*path.leak());
            }
        }
    }
    paths
}

/// Wraps a request as a read replica would forward it.
fn forward_request(
    address: &str,
    path: &str,
    request: &Request<AuthorizationRequest>,
) -> ForwardCallRequest {
    let headers = request.metadata().clone().into_headers();
    let header = |(name, value): (&http::HeaderName, &http::HeaderValue)| Header {
        name: name.as_str().to_owned(),
        value: value.as_bytes().to_vec().into(),
    };
    let message = request.get_ref().encode_to_vec();
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    let call = ForwardedCall {
        ingress: None,
        endpoint: Endpoint::Grpc.into(),
        method: "POST".to_owned(),
        uri: format!("{address}{path}"),
        headers: headers.iter().map(header).collect(),
        body: [&[0], &length[..], &message].concat().into(),
        ..ForwardedCall::default()
    };
    ForwardCallRequest { call: Some(call), ..ForwardCallRequest::default() }
}

/// A voter that missed a recovery would commit the request to a log that has ended.
async fn check_later_generation_is_declined(cluster: &Cluster, client: &Client) {
    let (mut voter, path) = (as_node(cluster, 5, 1).await, format!("{DECISIONS}Authorize"));
    let signed = client.sign(&path, request_for("", "s3:GetObject")).unwrap();
    let request = forward_request(cluster.profile.address(1), &path, &signed);
    voter.forward_call(request.clone()).await.unwrap();
    let later = ForwardCallRequest { generation: 1, ..request };
    let declined = voter.forward_call(later).await.map(drop).unwrap_err();
    assert_eq!(declined.code(), Code::FailedPrecondition);
}

/// A voter accepts no bearer token in a forwarded request, not even for a decision.
async fn check_forwarded_bearer_token(cluster: &Cluster, client: &Client) {
    client.send(&EnableOutboundWebIdentityFederationRequest::default()).await.unwrap();
    let get_token = GetWebIdentityTokenRequest {
        audience: vec!["tidegate-authzen".to_owned()],
        signing_algorithm: "ES384".to_owned(),
        duration_seconds: 900,
    };
    let token = client.send(&get_token).await.unwrap().web_identity_token;
    let mut request = Request::new(AuthorizationRequest::default());
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    let mut voter = as_node(cluster, 5, 1).await;
    for path in methods() {
        if path == RECOVER_WITH_KEY || path.starts_with(UNAUTHENTICATED_SERVICE) {
            continue;
        }
        let forwarded = forward_request(cluster.profile.address(1), path, &request);
        let response = voter.forward_call(forwarded).await.unwrap().into_inner();
        let status = response.headers.iter().find(|header| header.name == "grpc-status");
        assert_eq!(status.unwrap().value, "16", "a voter authenticated {path}");
    }
}

/// Replays a captured header with a different payload against every RPC.
async fn check_captured_headers(cluster: &Cluster, client: &Client) {
    let mut voter = as_node(cluster, 5, 1).await;
    let address = cluster.profile.address(1);
    let other = request_for("", "s3:DeleteBucket");
    let captured = client.sign_stream(&format!("{DECISIONS}Authorize"), other.clone()).unwrap();
    let methods = methods();
    assert!(methods.len() > 90, "{}", methods.len());
    for path in methods {
        if path == RECOVER_WITH_KEY {
            let request = client.sign(path, other.clone()).unwrap();
            let error = send::<_, ()>(client, path, request).await.unwrap_err();
            assert_eq!(error.code(), Code::PermissionDenied, "{path} with an access key");
            continue;
        }
        let accepts_unsigned = path == FOLLOW
            || path.ends_with(".ChangeService/Watch")
            || path.ends_with(".GatewayService/Multiplex")
            || path.strip_prefix(DECISIONS).is_some_and(|name| UNSIGNED.contains(&name));
        let mut swapped = client.sign(path, request_for("", "s3:GetObject")).unwrap();
        other.clone_into(swapped.get_mut());
        let unsigned = client.sign_stream(path, other.clone()).unwrap();
        let resend = |from: &Request<AuthorizationRequest>| {
            Request::from_parts(from.metadata().clone(), tonic::Extensions::new(), other.clone())
        };
        for (case, request) in
            [("a swapped payload", resend(&swapped)), ("no signed payload", resend(&unsigned))]
        {
            let mut response = voter
                .forward_call(forward_request(address, path, &request))
                .await
                .unwrap()
                .into_inner();
            let mut outcome =
                std::mem::take(&mut response.headers).into_iter().chain(response.trailers);
            let status = outcome.find(|h| h.name == "grpc-status").unwrap().value;
            assert_ne!(status, "0", "a voter served {path} with {case}");
            if !path.starts_with(UNAUTHENTICATED_SERVICE) {
                assert_eq!(status, "16", "a voter authenticated {path} with {case}");
            }
            let response = send::<_, ()>(client, path, request).await;
            let error = response.as_ref().err().map(|status| (status.code(), reason(status).0));
            let unauthenticated = error.is_some_and(|(code, _)| code == Code::Unauthenticated);
            let is_allowed = path.starts_with(UNAUTHENTICATED_SERVICE)
                || accepts_unsigned && case == "no signed payload";
            assert_eq!(unauthenticated, !is_allowed, "{path} with {case}: {response:?}");
        }
        if path != format!("{DECISIONS}Authorize") && !path.starts_with(UNAUTHENTICATED_SERVICE) {
            let error = send::<_, ()>(client, path, resend(&captured)).await.unwrap_err();
            assert_eq!(error.code(), Code::Unauthenticated, "{path} with another call's header");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn requests_are_independent_and_signatures_cannot_be_reused() {
    let cluster = Cluster::running().await;
    let (home, remote) = (cluster.client(1).await, cluster.client(5).await);
    check_batches(&home).await;
    check_streams(&home, &remote).await;
    check_captured_headers(&cluster, &home).await;
    check_later_generation_is_declined(&cluster, &home).await;
    check_forwarded_bearer_token(&cluster, &home).await;

    // A read replica also reports propagation events.
    let mut watch = remote.watch_propagation().await.unwrap();
    let revision = create_user(&home, "watched").await.metadata.unwrap().revision;
    let mut seen = BTreeMap::new();
    while seen.len() < NODES.len() {
        let event = tokio::time::timeout(TIMEOUT, watch.message()).await;
        let event = event.unwrap().unwrap().unwrap();
        if event.revision >= revision {
            seen.insert(event.arrival.unwrap().node, event.revision);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn write_interrupted_by_partition_applies_once() {
    let cluster = Cluster::running().await;
    let mut clients = BTreeMap::new();
    for node in NODES {
        clients.insert(node, cluster.client(node).await);
    }
    let (home, remote) = (&clients[&1], &clients[&5]);
    let without_request_id =
        |name: &str| CreateUserRequest { request_id: String::new(), ..user(name) };
    eventually("the replica accepts writes", async || create(remote, "first").await.is_ok()).await;

    set_partitioned(&clients, true).await;
    let in_flight = tokio::spawn({
        let (remote, request) = (remote.clone(), without_request_id("caught"));
        async move { call::<_, CreateUserResponse>(&remote, CREATE_USER, request).await }
    });
    // A later write with a shorter deadline gives up, so the first attempt has timed out by now.
    rejection(remote, &user("impatient")).await;
    assert!(!in_flight.is_finished());
    set_partitioned(&clients, false).await;
    in_flight.await.unwrap().expect("the write completes once the link heals");

    // A byte-identical request takes effect once, however often it is forwarded.
    let request = remote.sign(CREATE_USER, without_request_id("once")).unwrap();
    let resend = || {
        let metadata = request.metadata().clone();
        Request::from_parts(metadata, tonic::Extensions::new(), without_request_id("once"))
    };
    let first: CreateUserResponse =
        retry(async || send(remote, CREATE_USER, resend()).await).await.unwrap();
    let second: CreateUserResponse =
        retry(async || send(remote, CREATE_USER, resend()).await).await.unwrap();
    assert_eq!(first.user.unwrap().user_id, second.user.unwrap().user_id);
    // With a later timestamp the signature differs, so it is another request.
    for client in [remote, home] {
        let later = client.with_clock(|| SystemTime::now() + Duration::from_secs(2));
        let resend = async || {
            call::<_, CreateUserResponse>(&later, CREATE_USER, without_request_id("once")).await
        };
        assert_eq!(retry(resend).await.unwrap_err().code(), Code::AlreadyExists);
    }
}
