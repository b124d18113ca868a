//! Forwarded requests and responses survive encoding unchanged.

use bytes::Bytes;
use http::Request;
use tidegate_proto::peer::v1::Header;

use super::*;
use crate::{
    operation::{Operation, Service},
    request::{Protocol, Relayed, RequestHead, Source},
};

#[test]
fn a_request_round_trips() {
    let request = Request::post("http://node:1/a.B/C?x=%20y")
        .header("authorization", "AWS4-HMAC-SHA256 …".as_bytes())
        .header("x-twice", "a")
        .header("x-twice", "b");
    let (parts, ()) = request.body(()).unwrap().into_parts();
    let source = Source { address: "192.0.2.7".parse().unwrap(), ..Source::direct(None) };
    let operation = Operation::unsupported(Service::Iam, None);
    let head = RequestHead::new(Protocol::Grpc, operation, parts, source);
    let encoded = encode_request(&head, Bytes::from_static(b"\0body"), None);
    let ForwardedRequest { protocol, parts, body, source } =
        decode_request(encoded, "eu-west-1".to_owned()).unwrap();
    assert_eq!((parts.method, parts.uri), (head.parts.method, head.parts.uri));
    assert_eq!(parts.headers, head.parts.headers);
    assert_eq!((protocol, &body[..]), (Protocol::Grpc, &b"\0body"[..]));
    assert_eq!(source.address, head.source.address);
    assert_eq!(source.forwarded.unwrap().region, "eu-west-1");
}

#[test]
fn only_the_forwarding_node_can_mark_a_request_as_relayed_or_plaintext() {
    for (relayed, is_plaintext) in
        [(None, false), (None, true), (Some(Relayed), false), (Some(Relayed), true)]
    {
        let request = Request::post("/")
            .header("x-tidegate-relayed", "true")
            .header("x-tidegate-plaintext", "true");
        let (mut parts, ()) = request.body(()).unwrap().into_parts();
        if let Some(relayed) = relayed {
            parts.extensions.insert(relayed);
        }
        let operation = Operation::unsupported(Service::Iam, None);
        let source = Source { is_plaintext, ..Source::direct(None) };
        let head = RequestHead::new(Protocol::Aws, operation, parts, source);
        let decoded = decode_request(encode_request(&head, Bytes::new(), None), String::new());
        let ForwardedRequest { parts, source, .. } = decoded.unwrap();
        assert_eq!((parts.extensions.get().copied(), source.is_plaintext), (relayed, is_plaintext));
    }
}

#[test]
fn only_the_path_of_a_grpc_request_makes_it_a_gateway_call() {
    let path = "/tidegate.gateway.v1.GatewayService/VerifySignatures";
    for (endpoint, uri, expected) in [
        (Endpoint::Grpc, path.to_owned(), true),
        (Endpoint::Grpc, format!("https://node:1{path}"), true),
        (Endpoint::Grpc, format!("/tidegate.iam.v1.IamService/CreateUser?{path}"), false),
        (Endpoint::Aws, path.to_owned(), false),
    ] {
        let call = ForwardedCall { endpoint: endpoint.into(), uri, ..ForwardedCall::default() };
        assert_eq!(is_gateway_call(&call), expected, "{}", call.uri);
    }
}

#[test]
fn malformed_requests_are_rejected() {
    let (method, uri) = ("POST".to_owned(), "/".to_owned());
    let valid =
        ForwardedCall { endpoint: Endpoint::Aws.into(), method, uri, ..ForwardedCall::default() };
    assert!(decode_request(valid.clone(), String::new()).is_some());
    let header = Header { name: "a\nb".to_owned(), value: Bytes::new() };
    for request in [
        ForwardedCall { endpoint: Endpoint::Unspecified.into(), ..valid.clone() },
        ForwardedCall { method: "PO ST".to_owned(), ..valid.clone() },
        ForwardedCall { uri: "a b".to_owned(), ..valid.clone() },
        ForwardedCall { headers: vec![header], ..valid },
    ] {
        assert!(decode_request(request, String::new()).is_none());
    }
}

#[tokio::test]
async fn a_response_round_trips_with_its_trailers() {
    let encoded = ForwardCallResponse {
        group: None,
        status: 200,
        headers: vec![Header { name: "a".to_owned(), value: Bytes::from_static(b"1") }],
        body: Bytes::from_static(b"\0\0\0\0\0"),
        trailers: vec![Header { name: "grpc-status".to_owned(), value: Bytes::from_static(b"0") }],
    };
    let response = ForwardedResponse::decode(encoded.clone()).unwrap().into_grpc();
    assert!(encode_response(response).await.unwrap() == encoded);
    assert!(ForwardedResponse::decode(ForwardCallResponse { status: 70_000, ..encoded }).is_none());
}

#[tokio::test]
async fn only_errors_that_leave_an_earlier_attempt_in_doubt_are_marked() {
    for (kind, reason, is_marked, tries_next) in [
        (Kind::Write, Reason::DiskFull, true, true),
        (Kind::Write, Reason::NoQuorum, true, false),
        (Kind::Write, Reason::Overloaded, true, false),
        (Kind::Write, Reason::InvalidClientTokenId, true, false),
        (Kind::Write, Reason::AccessDenied, true, false),
        (Kind::Read, Reason::AccessDenied, false, false),
        (Kind::Write, Reason::EntityAlreadyExists, false, false),
    ] {
        let mut response = http::Response::new(String::new());
        mark_voter_failure(response.headers_mut(), kind, &ServiceError::new(reason, "").into());
        let encoded = encode_response(response).await.unwrap();
        assert_eq!(voter_failure(&encoded), is_marked.then_some(reason));
        let attempt = classify(encoded.clone(), false, false);
        assert_eq!(matches!(attempt, Attempt::Unavailable(_)), tries_next, "{reason:?}");
        assert_eq!(matches!(attempt, Attempt::Done(_)), !is_marked, "{reason:?}");
        assert!(ForwardedResponse::decode(encoded).unwrap().headers.is_empty());
    }
}

#[test]
fn a_voter_that_ran_out_of_time_is_followed_by_the_next() {
    let failure = |reason: Reason| {
        let value = (reason as i32).to_string().into();
        let headers = vec![Header { name: VOTER_FAILURE_HEADER.to_owned(), value }];
        ForwardCallResponse { headers, ..ForwardCallResponse::default() }
    };
    assert!(matches!(classify(failure(Reason::UnknownOutcome), false, true), Attempt::Unknown));
    assert!(matches!(classify(failure(Reason::NoQuorum), false, true), Attempt::Leaderless));
    for (is_sign_in, is_overdue) in [(false, false), (true, true)] {
        let attempt = classify(failure(Reason::UnknownOutcome), is_sign_in, is_overdue);
        assert!(matches!(attempt, Attempt::Refused(_)), "{is_sign_in}, {is_overdue}");
    }
}

#[test]
fn a_peer_can_limit_the_time_of_any_request_but_a_sign_in() {
    for (endpoint, millis, expected) in [
        (Endpoint::Aws, 7, Some(Duration::from_millis(7))),
        (Endpoint::Aws, 0, None),
        (Endpoint::SignIn, 7, None),
    ] {
        let call = ForwardedCall {
            endpoint: endpoint.into(),
            method: "POST".to_owned(),
            uri: "/".to_owned(),
            timeout_ms: millis,
            proposal_timeout_ms: millis,
            ..ForwardedCall::default()
        };
        let forwarded = decode_request(call, String::new()).unwrap().source.forwarded.unwrap();
        assert_eq!((forwarded.timeout, forwarded.proposal_timeout), (expected, expected));
    }
}
