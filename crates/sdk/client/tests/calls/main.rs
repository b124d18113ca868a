//! Tests retries, failover, idempotency keys and session tokens against in-process TLS servers.

#![expect(clippy::unwrap_used, reason = "tests may panic")]

mod changes;
mod server;

use std::{sync::atomic::Ordering, time::Duration};

use server::{Reply, Server, test_ca};
use tidegate_client::{CallError, Client, ClientError, Credentials, Progress, Retries};
use tidegate_proto::{
    cluster::v1::{DescribeClusterRequest, RegisterNodeRequest, RemoveNodeRequest},
    common::v1::ErrorReason,
    sts::v1::GetCallerIdentityRequest,
};

fn retries() -> Retries {
    let ms = Duration::from_millis;
    Retries { initial_backoff: ms(1), max_backoff: ms(4), max_attempts: 4, ..Retries::default() }
}

fn credentials() -> Credentials {
    Credentials {
        access_key_id: "AKIAEXAMPLE".to_owned(),
        secret_access_key: "secret".to_owned(),
        session_token: None,
    }
}

fn client(servers: &[&Server]) -> Client {
    let addresses: Vec<String> = servers.iter().map(|s| s.address.clone()).collect();
    // A lazy client always starts with the first server, however long its handshake takes.
    let client = Client::connect_lazy(&addresses, &test_ca().certificate, credentials()).unwrap();
    client.with_retries(retries()).with_jitter(|| 0.0)
}

/// Returns a listener that behaves like a frozen node: only the kernel accepts connections.
fn frozen() -> (std::net::TcpListener, String) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("https://{}", listener.local_addr().unwrap());
    (listener, address)
}

#[tokio::test]
async fn connect_skips_frozen_node() {
    let ((_listener, address), server) = (frozen(), Server::start());
    let addresses = [address, server.address.clone()];
    let client = Client::connect(&addresses, &test_ca().certificate, credentials()).await.unwrap();
    let client = client.with_retries(Retries { max_attempts: 1, ..retries() });
    client.send(&GetCallerIdentityRequest {}).await.unwrap();
}

#[tokio::test]
async fn connect_respects_total_timeout() {
    let (_listener, address) = frozen();
    let retries = Retries { total_timeout: Duration::ZERO, ..retries() };
    let ca = &test_ca().certificate;
    let result = Client::connect_with_retries(&[address], ca, credentials(), retries).await;
    assert!(matches!(result, Err(ClientError::ConnectTimeout { .. })), "{result:?}");
}

#[tokio::test]
async fn concurrent_calls_leave_frozen_node_together() {
    let ((_listener, address), server) = (frozen(), Server::start());
    let addresses = [address, server.address.clone()];
    let client = Client::connect_lazy(&addresses, &test_ca().certificate, credentials()).unwrap();
    // If each call waited for a handshake of its own, most of them would run out of time.
    let retries = Retries { attempt_timeout: Retries::default().total_timeout, ..retries() };
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..50 {
        let client = client.with_retries(retries);
        calls.spawn(async move { client.send(&GetCallerIdentityRequest {}).await });
    }
    for result in calls.join_all().await {
        result.unwrap();
    }
}

#[tokio::test]
async fn retried_write_keeps_request_id() {
    let server = Server::start();
    let client = client(&[&server]);
    server.script_replies([
        Reply::Error("UNKNOWN_OUTCOME", true),
        Reply::Error("OVERLOADED", true),
        Reply::Ok,
    ]);
    client.send(&RemoveNodeRequest { id: 6, request_id: String::new() }).await.unwrap();
    let ids = server.request_ids();
    assert_eq!(ids.len(), 3);
    assert!(!ids[0].is_empty() && ids.iter().all(|n| *n == ids[0]), "{ids:?}");

    server.script_replies([Reply::Error("NO_QUORUM", true), Reply::Ok]);
    client.send(&RemoveNodeRequest { id: 6, request_id: "mine".to_owned() }).await.unwrap();
    assert_eq!(server.request_ids().split_off(3), ["mine", "mine"]);
}

#[tokio::test]
async fn retries_only_retryable_errors() {
    let server = Server::start();
    let client = client(&[&server]);
    server.script_replies([Reply::Error("ACCESS_DENIED", false)]);
    let error = client.send(&GetCallerIdentityRequest {}).await.unwrap_err();
    assert_eq!(error.kind(), ErrorReason::AccessDenied);
    assert!(!error.retryable() && !error.outcome_unknown());
    assert_eq!(server.calls.load(Ordering::Relaxed), 1);

    server.script_replies([Reply::Error("NO_QUORUM", true); 4]);
    let error = client.send(&GetCallerIdentityRequest {}).await.unwrap_err();
    let CallError::Rpc { attempts, ref details, .. } = error else { panic!("{error}") };
    assert_eq!(attempts, 4, "stops at the maximum number of attempts");
    assert_eq!(details.get("node").map(String::as_str), Some("n1"));
}

#[tokio::test]
async fn fails_over_from_unreachable_or_lagging_node() {
    let (first, second) = (Server::start(), Server::start());
    let client = client(&[&first, &second]);
    first.script_replies([Reply::Error("NOT_YET_PROPAGATED", true)]);
    client.send(&GetCallerIdentityRequest {}).await.unwrap();
    assert_eq!(first.calls.load(Ordering::Relaxed), 1);
    assert_eq!(second.calls.load(Ordering::Relaxed), 1);
    client.send(&GetCallerIdentityRequest {}).await.unwrap();
    assert_eq!(second.calls.load(Ordering::Relaxed), 2, "stays on the node that responded");

    second.stop();
    client.send(&GetCallerIdentityRequest {}).await.unwrap();
    assert_eq!(first.calls.load(Ordering::Relaxed), 2);
    first.stop();
    let error = client.send(&GetCallerIdentityRequest {}).await.unwrap_err();
    assert!(error.retryable() && error.outcome_unknown());
    assert!(error.to_string().contains("failed to reach"), "{error}");
}

#[tokio::test]
async fn session_sends_tokens_and_keeps_join() {
    let server = Server::start();
    let client = client(&[&server]);
    let other = client.session();
    client.send(&RegisterNodeRequest::default()).await.unwrap();
    client.send(&DescribeClusterRequest {}).await.unwrap();
    client.send(&DescribeClusterRequest {}).await.unwrap();
    other.send(&DescribeClusterRequest {}).await.unwrap();
    // The write returns the token `changed`, and each read returns `described`.
    let expected = [None, Some("changed"), Some("changed,described"), None];
    assert_eq!(server.tokens(), expected.map(|t| t.map(str::to_owned)));
    client.send(&GetCallerIdentityRequest {}).await.unwrap();
    let last = server.tokens().pop().unwrap().unwrap();
    assert!(last.starts_with("join(changed+described)"), "{last}");
}

#[tokio::test]
async fn wait_reports_each_node_once_across_failover() {
    let (first, second) = (Server::start(), Server::start());
    let client = client(&[&first, &second]);
    // The first server reports n1 and then ends the stream. The second reports all nodes.
    first.arrivals(&["n1"], false);
    second.arrivals(&["n1", "n2"], true);
    let mut wait = client.propagation("token", None, Duration::from_secs(60));
    let mut reported = Vec::new();
    let end = loop {
        match wait.next().await.unwrap().unwrap() {
            Progress::Reached(arrival) => reported.push(arrival.node),
            Progress::Finished(end) => break end,
        }
    };
    assert_eq!(reported, ["n1", "n2"]);
    assert!(end.covered && end.missing.is_empty());
    assert_eq!(wait.next().await.unwrap(), None, "no updates follow the final one");
}

#[tokio::test]
async fn concurrent_waits_fail_over_to_the_same_node() {
    let (first, second) = (Server::start(), Server::start());
    first.stop();
    second.arrivals(&[], true);
    let client = client(&[&first, &second]).with_retries(Retries { max_attempts: 2, ..retries() });
    let wait = || client.wait_for_propagation("token", None, Duration::from_secs(60), drop);
    let (one, other) = tokio::join!(wait(), wait());
    assert!(one.unwrap().covered && other.unwrap().covered);
}

#[tokio::test]
async fn rejection_settles_outcome_only_if_no_attempt_is_in_doubt() {
    let (stopped, server) = (Server::start(), Server::start());
    stopped.stop();
    let client = client(&[&stopped, &server]);
    let remove = RemoveNodeRequest { id: 6, request_id: String::new() };
    let denied = Reply::Error("ACCESS_DENIED", false);
    server.script_replies([denied, Reply::Error("UNKNOWN_OUTCOME", true), denied]);
    for is_in_doubt in [false, true] {
        let error = client.send(&remove).await.unwrap_err();
        assert_eq!(error.kind(), ErrorReason::AccessDenied);
        assert_eq!(error.outcome_unknown(), is_in_doubt);
    }
}

#[tokio::test]
async fn unknown_outcome_outranks_later_errors() {
    let server = Server::start();
    let client = client(&[&server]);
    let remove = RemoveNodeRequest { id: 6, request_id: String::new() };
    let no_quorum = Reply::Error("NO_QUORUM", true);
    server.script_replies([no_quorum, Reply::Error("UNKNOWN_OUTCOME", true), no_quorum, no_quorum]);
    let error = client.send(&remove).await.unwrap_err();
    assert!(error.outcome_unknown(), "{error}");
    let CallError::Rpc { attempts, .. } = error else { panic!("{error}") };
    assert_eq!(attempts, 4);
}
