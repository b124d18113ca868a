//! Fuzzes the gateway's parser for services other than S3. A rebuilt request must need the same
//! permissions as the original.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tidegate_gateway_protocol::Scope;
use tidegate_mock_protocol::services::{Plan, Services, Step};

const SCOPE: Scope<'static> =
    Scope { partition: "aws", region: "us-east-1", account: "123456789012" };

/// A response that satisfies every kind of look-up.
const LOOKUP: &[u8] = br#"{"Table":{"KeySchema":[{"AttributeName":"pk","KeyType":"HASH"}]},
    "KeyId":"k","KeyMetadata":{"Arn":"k"},
    "ARN":"arn:aws:secretsmanager:us-east-1:123456789012:secret:s-abcdef"}"#;

fn plan(service: &str, request: http::Request<Vec<u8>>) -> Option<Box<Plan>> {
    let (head, body) = request.into_parts();
    let request = Services::default().parse(service, &head, &body.into()).ok()?;
    let mut step = request.resolve(SCOPE).ok()?;
    loop {
        match step {
            Step::Failed(_) => return None,
            Step::Lookup(lookup) => step = lookup.resume(http::StatusCode::OK, LOOKUP).ok()?,
            Step::Ready(plan) => return Some(plan),
        }
    }
}

fuzz_target!(|text: &str| {
    // The first line is `SERVICE METHOD URI [TARGET]`, and the rest is the body.
    let (line, body) = text.split_once('\n').unwrap_or((text, ""));
    let words: Vec<&str> = line.split(' ').collect();
    let [service, method, uri, targets @ ..] = words.as_slice() else { return };
    let mut request = http::Request::builder().method(*method).uri(*uri);
    for target in targets {
        request = request.header("x-amz-target", *target);
    }
    let Ok(request) = request.body(body.as_bytes().to_vec()) else { return };
    let Some(first) = plan(service, request) else { return };
    assert!(!first.permissions.is_empty());
    let Plan { permissions, request, .. } = *first;
    let second = plan(service, request.map(|body| body.to_vec())).expect("the request is valid");
    // A KMS alias is replaced with its key, which removes `kms:RequestAlias`.
    if *service != "kms" {
        assert_eq!(permissions, second.permissions);
    }
});
