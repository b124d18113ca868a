//! Change sets, and the failover of a watch.

use std::time::Duration;

use serde_json::json;
use tidegate_client::ChangeSet;
use tidegate_proto::{
    change::v1::{Change, Changes, Checkpoint, WatchRequest, watch_response::Event},
    common::v1::ErrorReason,
    sts::v1::GetCallerIdentityRequest,
};

use super::{
    client,
    server::{Feed, Reply, Server},
};

fn new_user() -> ChangeSet {
    let mut set = ChangeSet::new();
    set.step("CreateUser", json!({"UserName": "ada"}))
        .step("CreateLoginProfile", json!({"Password": "hunter2"}));
    set
}

fn checkpoint(token: &str) -> Event {
    Event::Checkpoint(Checkpoint {
        token: token.to_owned(),
        consistency_token: format!("read-{token}"),
        staleness_bound: None,
    })
}

fn changed(arn: &str) -> Event {
    Event::Changes(Changes { changes: vec![Change { arn: arn.to_owned(), ..Change::default() }] })
}

#[tokio::test]
async fn set_is_retried_under_one_id_and_its_token_is_kept() {
    let server = Server::start();
    let client = client(&[&server]);
    server.script_replies([Reply::Error("UNKNOWN_OUTCOME", true), Reply::Ok]);
    let applied = client.apply_change_set(&new_user()).await.unwrap();
    assert_eq!(applied.outputs, [json!({"UserName": "ada"}), json!({"Password": "hunter2"})]);
    assert_eq!(server.request_ids(), [applied.metadata.request_id.as_str(); 2]);
    assert!(!format!("{:?} {applied:?}", new_user()).contains("hunter2"));

    client.apply_change_set(new_user().request_id("mine")).await.unwrap();
    assert_eq!(server.request_ids().pop().unwrap(), "mine");
    assert_eq!(server.tokens().pop().unwrap().as_deref(), Some("changed"));
}

#[tokio::test]
async fn rejection_names_the_step() {
    let server = Server::start();
    server.script_replies([Reply::Error("ACCESS_DENIED", false)]);
    let error = client(&[&server]).apply_change_set(&new_user()).await.unwrap_err();
    assert_eq!((error.step(), error.precondition()), (Some(1), None));
    assert_eq!(new_user().operation(1), Some("CreateLoginProfile"));
}

#[tokio::test]
async fn watch_resumes_at_another_node_from_its_last_checkpoint() {
    let (first, second) = (Server::start(), Server::start());
    let client = client(&[&first, &second]);
    first.script_feed(Feed { events: vec![checkpoint("a"), changed("ada")], closes: false });
    // An outage may last for more attempts than a call would make.
    second.script_replies([Reply::Error("NOT_READY", true); 6]);
    second.script_feed(Feed { events: vec![changed("ada"), checkpoint("b")], closes: false });
    let mut watch = client.watch(WatchRequest::default());
    assert_eq!(watch.next().await.unwrap(), checkpoint("a"));
    assert_eq!(watch.next().await.unwrap(), changed("ada"));
    first.stop();
    assert_eq!(watch.next().await.unwrap(), changed("ada"));
    assert!(watch.last_error().is_some());
    assert_eq!(watch.next().await.unwrap(), checkpoint("b"));
    assert_eq!((watch.token(), watch.last_error().is_some()), ("b", false));
    assert_eq!(second.watch_tokens(), ["a"; 7]);
    assert!(second.tokens().iter().all(Option::is_none), "a watch sends no session tokens");

    client.send(&GetCallerIdentityRequest {}).await.unwrap();
    assert!(second.tokens().pop().unwrap().unwrap().contains("read-b"));
}

#[tokio::test]
async fn watch_leaves_a_silent_node_although_its_caller_cancels() {
    let (first, second) = (Server::start(), Server::start());
    first.script_feed(Feed { events: vec![checkpoint("a")], closes: false });
    second.script_feed(Feed { events: vec![checkpoint("b")], closes: false });
    let mut watch = client(&[&first, &second]).watch(WatchRequest::default());
    watch.next().await.unwrap();
    tokio::time::timeout(Duration::ZERO, watch.next()).await.unwrap_err();
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(15)).await;
    tokio::time::resume();
    assert_eq!(watch.next().await.unwrap(), checkpoint("b"));
    assert_eq!(second.watch_tokens(), ["a"]);
}

#[tokio::test]
async fn watch_ends_with_its_permission_or_its_key() {
    let server = Server::start();
    server.script_feed(Feed { events: vec![checkpoint("a")], closes: true });
    server.script_replies([Reply::Ok, Reply::Error("ACCESS_DENIED", false)]);
    let mut watch = client(&[&server]).watch(WatchRequest::default());
    watch.next().await.unwrap();
    assert_eq!(watch.next().await.unwrap_err().kind(), ErrorReason::AccessDenied);
    assert_eq!(server.watch_tokens(), ["", "a"]);

    server.script_replies([Reply::Error("INVALID_CLIENT_TOKEN_ID", true); 4]);
    assert_eq!(watch.next().await.unwrap_err().kind(), ErrorReason::InvalidClientTokenId);
    assert_eq!(server.watch_tokens().len(), 6);
}
