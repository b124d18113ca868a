//! Test helpers, and tests of recorded requests and of the rebuilding invariant.

mod buckets;
mod parsing;
mod permissions;
mod responses;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use http::request::Parts;
use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use tidegate_base::UnixMillis;

use super::*;
use crate::{Error, UpstreamBody, signature::normalized};

/// 2030-01-01T00:00:00Z.
const NOW: UnixMillis = UnixMillis(1_893_456_000_000);

/// Parses `METHOD TARGET|name: value|...`. The default host is `s3.test`.
fn parts(text: &str) -> Parts {
    let mut lines = text.split('|');
    let (method, target) = lines.next().unwrap().split_once(' ').unwrap();
    let mut request = http::Request::builder().method(method).uri(target);
    for (name, value) in lines.map(|line| line.split_once(": ").unwrap()) {
        request = request.header(name, value);
    }
    let mut parts = request.body(()).unwrap().into_parts().0;
    parts.headers.entry("host").or_insert("s3.test".parse().unwrap());
    parts
}

fn from_parts(profile: Profile, parts: &Parts, body: &Bytes) -> Result<Request, Error> {
    let domains = ["s3.test".into(), "eu.s3.test".into()];
    let head = Head::parse(&normalized(parts)?, &domains, profile)?;
    acl::check_headers(&head)?;
    let request = head.into_request(body, "aws", NOW)?;
    let keys = determined_keys(profile);
    for key in request.permissions().flat_map(|permission| permission.context.keys()) {
        let family = key.split_once('/').map_or(key.clone(), |(prefix, _)| format!("{prefix}/*"));
        assert!(keys.contains(&family), "{key}");
    }
    Ok(request)
}

/// Parses a request in the format of [`parts`], optionally followed by `||BODY`.
fn parse(profile: Profile, text: &str) -> Result<Request, Error> {
    let (head, body) = text.split_once("||").unwrap_or((text, ""));
    from_parts(profile, &parts(head), &Bytes::from(body.to_owned()))
}

/// Returns the name of the operation, or the error code.
fn classify(profile: Profile, text: &str) -> &'static str {
    match parse(profile, text) {
        Ok(request) if !request.invalid_objects.is_empty() => {
            // The only key of `DeleteObjects` fails, and is neither authorized nor forwarded.
            assert_eq!(request.permissions().count(), 0);
            let code = request.invalid_objects[0].field("Code").unwrap().to_owned();
            assert!(matches!(request.authorize(|_| true), Outcome::Respond(_)));
            code.leak()
        }
        Ok(request) => request.head().operation().name(),
        Err(error) => encode_error(&error, "").code,
    }
}

fn forward(outcome: Outcome) -> Forward {
    match outcome {
        Outcome::Forward(forward) => forward,
        other => panic!("not forwarded: {other:?}"),
    }
}

/// Asserts that the rebuilt request parses to the same values, except for those that the gateway
/// does not forward.
fn check_round_trip(mut request: Request) {
    let forward = match request.clone().authorize(|_| true) {
        Outcome::Local { .. } | Outcome::Respond(_) => return,
        Outcome::CheckUpload(check) => check.0,
        outcome => forward(outcome),
    };
    let (mut parts, body) = forward.upstream_request().unwrap().into_parts();
    parts.headers.insert("host", "upstream".parse().unwrap());
    let body = if let UpstreamBody::Full(body) = body { body } else { Bytes::new() };
    let mut rebuilt = from_parts(request.head.profile, &parts, &body).unwrap();
    request.head.retained.clear();
    rebuilt.head.retained.remove("content-md5");
    assert_eq!(rebuilt.head.headers, request.head.headers);
    assert_eq!(rebuilt.head, request.head);
    if request.head.operation != Operation::CreateBucket {
        assert_eq!(rebuilt.document, request.document);
    }
}

#[test]
fn recorded_requests_map_to_their_operation_and_actions() {
    #[derive(serde::Deserialize)]
    struct Recorded {
        operation: String,
        key: Option<String>,
        method: String,
        target: String,
        headers: Vec<(String, String)>,
        body: String,
    }
    let actions = include_str!("../../testdata/s3/actions.txt");
    let actions: BTreeMap<_, _> = actions.lines().filter_map(|l| l.split_once(' ')).collect();
    let mut covered = BTreeSet::new();
    for line in include_str!("../../testdata/s3/recorded.jsonl").lines() {
        let recorded: Recorded = serde_json::from_str(line).unwrap();
        let mut text = format!("{} {}", recorded.method, recorded.target);
        text.extend(recorded.headers.iter().flat_map(|(name, value)| ["|", name, ": ", value]));
        let operation = Operation::ALL.iter().find(|known| known.name() == recorded.operation);
        let supports = |profile: &Profile| profile.supports(*operation.unwrap());
        let profile = [Profile::SeaweedFs, Profile::Minio].into_iter().find(supports);
        let profile = profile.unwrap_or(Profile::Moto);
        let request = parse(profile, &format!("{text}||{}", recorded.body));
        let request = request.unwrap_or_else(|error| panic!("{error}: {line}"));
        let name = request.head().operation().name();
        assert_eq!((name, request.head().key()), (&*recorded.operation, recorded.key.as_deref()));
        let mut found: Vec<_> = request.permissions().map(|p| p.action.as_str()).collect();
        found.sort_unstable();
        assert_eq!(found.join(" "), actions[name], "{line}");
        covered.insert(name);
        check_round_trip(request);
    }
    assert_eq!(covered.len(), Operation::ALL.len());
}

fn encoded_key() -> impl Strategy<Value = String> {
    let pieces = "a b / / . %2e %2F %25 %252F %5C + %20 %3F %23 %26 ; = %C3%A9 %3C versionId";
    prop::collection::vec(select(pieces.split(' ').collect::<Vec<_>>()), 1..5)
        .prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 1000,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn rebuilt_requests_parse_to_the_same_values(
        profile in select(Profile::ALL.to_vec()),
        template in select(vec![
            "GET /bucket/KEY?response-content-type=OTHER&versionId=null",
            "DELETE /KEY|host: bucket.s3.test",
            "PUT /bucket/KEY|x-amz-copy-source: source/OTHER?versionId=null",
            "PUT /bucket/KEY?x-amz-meta-a=OTHER|x-amz-tagging: k=OTHER",
            "GET /bucket?list-type=2&prefix=KEY&start-after=OTHER",
            "POST /bucket?delete||<Delete><Object><Key>KEY &amp;</Key></Object></Delete>",
        ]),
        key in encoded_key(),
        other in encoded_key(),
    ) {
        let text = template.replace("KEY", &key).replace("OTHER", &other);
        if let Ok(request) = parse(profile, &text) {
            check_round_trip(request);
        }
    }
}
