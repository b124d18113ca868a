//! Whoever asks for decisions: each question has an answer of its own, and a signature that covers
//! no payload is worth no more than that.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use prost::Message;
use tidegate_client::{Client, answered, reason};
use tidegate_proto::{
    FILE_DESCRIPTORS,
    cluster::v1::{FreezePropagationRequest, ThawPropagationRequest},
    common::v1::{AtLeastAsFresh, Consistency, ErrorReason, consistency::Mode},
    decision::v1::{AuthorizeStreamRequest, Effect, Question},
    iam::v1::{CreateUserRequest, CreateUserResponse},
    peer::v1::{CarriedCall, CarryRequest, Door, Header},
};
use tonic::{Code, Request};

use crate::{
    cut_off::cut,
    harness::{
        CREATE_USER, Cluster, NODES, TIMEOUT, call, create, create_user, eventually, rejection,
        retry, send, setup, user,
    },
    strangers::as_node,
};

const DECISIONS: &str = "/tidegate.decision.v1.DecisionService/";
/// Calls that need no signed payload.
const UNSIGNED: [&str; 4] = ["Authorize", "BatchAuthorize", "AuthorizeStream", "Explain"];
/// Its requests hold the proof of who asks, so nobody signs them.
const OPEN: &str = "/tidegate.workload.v1.WorkloadService/";

fn ask(principal: &str, action: &str) -> Question {
    let resource = "arn:aws:s3:::photos/cat.jpg".to_owned();
    Question {
        principal: principal.to_owned(),
        action: action.to_owned(),
        resource,
        context: vec![],
    }
}

fn named(user: &str) -> String {
    format!("arn:aws:iam::000000000001:user/{user}")
}

async fn batches(client: &Client) {
    let questions = vec![
        ask("", "s3:GetObject"),
        ask(&named("nobody"), "s3:GetObject"),
        ask("", "GetObject"),
        Question { resource: "order/17".to_owned(), ..ask("", "shop:GetOrder") },
        ask("", "s3:PutObject"),
    ];
    let (answers, evidence) = client.authorize_all(questions.clone(), None).await.unwrap();
    assert!(!evidence.token.is_empty());
    let said: Vec<_> = answers
        .iter()
        .map(|answer| match answer {
            Ok(answer) => Ok(answer.effect()),
            Err(none) => Err((none.reason, none.retryable)),
        })
        .collect();
    assert_eq!(
        said,
        [
            Ok(Effect::Allow),
            Err((ErrorReason::NoSuchEntity, true)),
            Err((ErrorReason::ValidationError, false)),
            Err((ErrorReason::ValidationError, false)),
            Ok(Effect::Allow),
        ]
    );
    let hint = answers[3].as_ref().unwrap_err();
    assert!(hint.message.contains("arn:aws:shop::000000000001:order/17"), "{hint}");
    let strong = Some(Consistency { mode: Some(Mode::Strong(true)) });
    let (answers, _) = client.authorize_all(questions, strong).await.unwrap();
    assert!(!answers[1].as_ref().unwrap_err().retryable, "the home knows nobody of that name");
}

/// A view stands still while a question waits for a change: others are answered meanwhile.
async fn streams(home: &Client, far: &Client) {
    setup(far, &FreezePropagationRequest {}).await;
    let token = create_user(home, "late").await.metadata.unwrap().token;
    let fresh = Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: vec![token] });
    let late = ask(&named("late"), "s3:GetObject");
    let question = |correlation_id, question: &Question| AuthorizeStreamRequest {
        correlation_id,
        question: Some(question.clone()),
        ..AuthorizeStreamRequest::default()
    };
    let waits = AuthorizeStreamRequest {
        consistency: Some(Consistency { mode: Some(fresh) }),
        ..question(1, &late)
    };
    let ordered =
        AuthorizeStreamRequest { in_order: true, ..question(2, &ask("", "s3:GetObject")) };
    let questions = [waits, ordered, question(3, &late), question(4, &ask("", "s3:GetObject"))];
    let (asks, asked) = tokio::sync::mpsc::channel(8);
    for question in questions {
        asks.send(question).await.unwrap();
    }
    let asked = tokio_stream::wrappers::ReceiverStream::new(asked);
    let mut answers = far.authorize_stream(asked).await.unwrap();
    let mut next = async || {
        let answer = tokio::time::timeout(TIMEOUT, answers.message());
        let answer = answer.await.unwrap().unwrap()?;
        let said = answered(answer.answer.unwrap()).map(|a| a.effect()).map_err(|e| e.reason);
        Some((answer.correlation_id, said))
    };
    assert_eq!(next().await, Some((3, Err(ErrorReason::NoSuchEntity))));
    assert_eq!(next().await, Some((4, Ok(Effect::Allow))));
    setup(far, &ThawPropagationRequest {}).await;
    assert_eq!(next().await, Some((1, Ok(Effect::ImplicitDeny))));
    assert_eq!(next().await, Some((2, Ok(Effect::Allow))), "its place is behind the first");
    drop(asks);
    assert_eq!(next().await, None, "the stream ends with its questions");
}

/// Every call that anybody may make.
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

/// The call as a read replica would bring it.
fn carried(address: &str, path: &str, request: &Request<Question>) -> CarryRequest {
    let headers = request.metadata().clone().into_headers();
    let header = |(name, value): (&http::HeaderName, &http::HeaderValue)| Header {
        name: name.as_str().to_owned(),
        value: value.as_bytes().to_vec().into(),
    };
    let message = request.get_ref().encode_to_vec();
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    let call = CarriedCall {
        arrival: None,
        door: Door::Grpc.into(),
        method: "POST".to_owned(),
        uri: format!("{address}{path}"),
        headers: headers.iter().map(header).collect(),
        body: [&[0], &length[..], &message].concat().into(),
        source: String::new(),
    };
    CarryRequest { call: Some(call) }
}

/// A header that was captured is tried with another payload on every call there is.
async fn captured_headers(cluster: &Cluster, client: &Client) {
    let mut voter = as_node(cluster, 5, 1).await;
    let address = cluster.profile.address(1);
    let other = ask("", "s3:DeleteBucket");
    let taken = client.sign_stream(&format!("{DECISIONS}Authorize"), other.clone()).unwrap();
    let methods = methods();
    assert!(methods.len() > 90, "{}", methods.len());
    for path in methods {
        let takes = path.strip_prefix(DECISIONS).is_some_and(|name| UNSIGNED.contains(&name));
        let mut swapped = client.sign(path, ask("", "s3:GetObject")).unwrap();
        other.clone_into(swapped.get_mut());
        let unsigned = client.sign_stream(path, other.clone()).unwrap();
        let again = |from: &Request<Question>| {
            Request::from_parts(from.metadata().clone(), tonic::Extensions::new(), other.clone())
        };
        for (what, request) in
            [("a swapped payload", again(&swapped)), ("no signed payload", again(&unsigned))]
        {
            let mut answer =
                voter.carry(carried(address, path, &request)).await.unwrap().into_inner();
            let mut said = std::mem::take(&mut answer.headers).into_iter().chain(answer.trailers);
            let status = said.find(|h| h.name == "grpc-status").unwrap().value;
            assert_ne!(status, "0", "a voter answered {path} with {what}");
            if !path.starts_with(OPEN) {
                assert_eq!(status, "16", "a voter took {path} with {what}");
            }
            let answer = send::<_, ()>(client, path, request).await;
            let refused = answer.as_ref().err().map(|status| (status.code(), reason(status).0));
            let unauthenticated = refused.is_some_and(|(code, _)| code == Code::Unauthenticated);
            let may = path.starts_with(OPEN) || takes && what == "no signed payload";
            assert_eq!(unauthenticated, !may, "{path} with {what}: {answer:?}");
        }
        if path != format!("{DECISIONS}Authorize") && !path.starts_with(OPEN) {
            let refused = send::<_, ()>(client, path, again(&taken)).await.unwrap_err();
            assert_eq!(refused.code(), Code::Unauthenticated, "{path} with another call's header");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn each_question_has_its_own_answer_and_no_header_is_worth_more_than_it_signs() {
    let cluster = Cluster::running().await;
    let (home, far) = (cluster.client(1).await, cluster.client(5).await);
    batches(&home).await;
    streams(&home, &far).await;
    captured_headers(&cluster, &home).await;

    // A read replica tells of arrivals as well.
    let mut watch = far.watch_propagation().await.unwrap();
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
async fn a_write_that_a_cut_link_caught_goes_on_and_is_made_once() {
    let cluster = Cluster::running().await;
    let mut clients = BTreeMap::new();
    for node in NODES {
        clients.insert(node, cluster.client(node).await);
    }
    let (home, far) = (&clients[&1], &clients[&5]);
    let unnamed = |name: &str| CreateUserRequest { request_id: String::new(), ..user(name) };
    eventually("the replica takes writes", async || create(far, "first").await.is_ok()).await;

    cut(&clients, true).await;
    let caught = tokio::spawn({
        let (far, request) = (far.clone(), unnamed("caught"));
        async move { call::<_, CreateUserResponse>(&far, CREATE_USER, request).await }
    });
    // A later write with a shorter deadline gives up, so the first attempt has timed out by now.
    rejection(far, &user("impatient")).await;
    assert!(!caught.is_finished());
    cut(&clients, false).await;
    caught.await.unwrap().expect("the write goes on when the link is back");

    // Byte for byte the same call: whoever carries it brings it once or twice, and it is made once.
    let request = far.sign(CREATE_USER, unnamed("once")).unwrap();
    let again = || {
        let metadata = request.metadata().clone();
        Request::from_parts(metadata, tonic::Extensions::new(), unnamed("once"))
    };
    let first: CreateUserResponse =
        retry(async || send(far, CREATE_USER, again()).await).await.unwrap();
    let second: CreateUserResponse =
        retry(async || send(far, CREATE_USER, again()).await).await.unwrap();
    assert_eq!(first.user.unwrap().user_id, second.user.unwrap().user_id);
    // With a later timestamp the signature differs, so it is another request.
    for client in [far, home] {
        let later = client.with_clock(|| SystemTime::now() + Duration::from_secs(2));
        let again =
            async || call::<_, CreateUserResponse>(&later, CREATE_USER, unnamed("once")).await;
        assert_eq!(retry(again).await.unwrap_err().code(), Code::AlreadyExists);
    }
}
