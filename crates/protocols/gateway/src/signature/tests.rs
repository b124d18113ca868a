//! Tests against AWS's examples and recorded requests, and tests of invalid requests.

use bytes::Bytes;
use http::Request;
use proptest::{collection::vec, prelude::*, sample::select};
use tidegate_authn::{HttpRequest, Secret, SigningKey, sigv4::LastSigningKey};

use super::*;
use crate::UpstreamBody;
use crate::signed_requests::{SECRET, Sample, head, is_valid, published_uploads, recorded};

/// 2013-05-24T00:00:00Z, the signing time of the examples in the S3 API reference.
const NOW: UnixMillis = UnixMillis(1_369_353_600_000);
const HEADER: &str = "GET /test.txt\nhost: examplebucket.s3.amazonaws.com\nrange: bytes=0-9\n\
    x-amz-content-sha256: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\n\
    x-amz-date: 20130524T000000Z\nauthorization: AWS4-HMAC-SHA256 \
    Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
    SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,\
    Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41";
const PRESIGNED: &str = "GET /test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256\
    &X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524%2Fus-east-1%2Fs3%2Faws4_request\
    &X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host\
    &X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404\n\
    host: examplebucket.s3.amazonaws.com";

fn signature(head: &Parts, body: &[u8], now: UnixMillis) -> Result<Signature, Error> {
    match parse(head, now)?.authentication {
        Authentication::Anonymous => panic!("the request is anonymous"),
        Authentication::S3(signature) => Ok(signature),
        Authentication::NeedsBody(pending) => Ok(pending.with_body(body)),
    }
}

fn verifies(text: &str) -> bool {
    is_valid(SECRET, &signature(&head(text), b"", NOW).unwrap().signed)
}

#[test]
fn verifies_published_and_recorded_requests() {
    assert!(verifies(HEADER) && verifies(PRESIGNED));
    for sample in recorded().into_iter().chain(published_uploads()) {
        let signature = signature(&head(&sample.head), &sample.body, sample.time()).unwrap();
        assert!(is_valid(SECRET, &signature.signed), "{}", sample.name);
        let token = signature.credential.session_token.as_deref();
        let is_recorded = !sample.name.starts_with("published");
        assert_eq!(token, is_recorded.then_some("session/token+1="), "{}", sample.name);
    }
}

#[test]
fn passes_aws_test_suite() {
    let suite = include_str!("../../../../iam/authn/testdata/aws-signing-test-suite.txt");
    let mut count = 0;
    for vector in suite.split("==== vector ").skip(1) {
        let (name, rest) = vector.split_once('\n').unwrap();
        // Folded headers and a raw space in the path are not valid HTTP.
        if name.contains("multiline") || name.contains("space") {
            continue;
        }
        let request = rest.split_once("\n==== canonical").unwrap().0;
        let (text, body) = request.split_once("\n\n").unwrap_or((request, ""));
        let now = UnixMillis(1_440_938_160_000);
        let signed = signature(&head(text), body.as_bytes(), now).unwrap().signed;
        assert!(is_valid("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY", &signed), "{name}");
        count += 1;
    }
    assert_eq!(count, 56);
}

#[test]
fn signature_covers_the_request() {
    for (from, to) in [("GET", "PUT"), ("/test", "//test"), ("/test", "/./test"), ("bucket.", "b.")]
    {
        assert!(!verifies(&HEADER.replace(from, to)), "{to}");
        assert!(!verifies(&PRESIGNED.replace(from, to)), "{to}");
    }
    assert!(!verifies(&HEADER.replace("0-9", "0-9\nrange: bytes=0-9")));
    assert!(!verifies(&PRESIGNED.replace('?', "?x-amz-copy-source=b/k&")));
    assert!(!verifies(&PRESIGNED.replace("86400", "86401")));
}

#[test]
fn uses_http2_authority_as_host() {
    let host = "examplebucket.s3.amazonaws.com";
    let text =
        HEADER.replace(&format!("/test.txt\nhost: {host}"), &format!("https://{host}/test.txt"));
    assert!(verifies(&text));
    assert_eq!(parse(&head(&text), NOW).unwrap().head.headers["host"], host);
}

#[test]
fn rejects_malformed_and_ambiguous_requests() {
    let many = format!("?{}", "a&".repeat(FIELDS_MAX));
    for (base, from, to, expected) in [
        (HEADER, "\nrange", "\nx-amz-acl: private\nrange", "not signed: x-amz-acl"),
        (HEADER, "=host;", "=", "must include `host`"),
        (HEADER, "host;range", "range;host", "sorted"),
        (HEADER, "host;range", "host;host", "duplicates"),
        (HEADER, "\nrange: bytes=0-9", "", "`range` is missing"),
        (HEADER, "\nrange", "\nhost: other\nrange", "`host` header is repeated"),
        (HEADER, "\nrange", "\nauthorization: x\nrange", "is repeated"),
        (HEADER, "\nrange", "\nx-amz-content-sha256: x\nrange", "is repeated"),
        (HEADER, "/test", "http://other/test", "differs"),
        (HEADER, ".txt", "?X-Amz-Signature=1", "not both"),
        (HEADER, ".txt", "?x-amz-content-sha256=UNSIGNED-PAYLOAD", "more than once"),
        (HEADER, ".txt", "%zz", "percent-encoding"),
        (HEADER, "AWS4-HMAC-SHA256", "AWS", "Version 2"),
        (HEADER, "HMAC", "ECDSA-P256", "Version 4A"),
        (HEADER, "AWS4-HMAC-SHA256", "Bearer", "algorithm must be"),
        (HEADER, ",Signature", ",Signature=1,Signature", "once each"),
        (HEADER, "=f0e8", "=0xf0e8", "hexadecimal"),
        (HEADER, "us-east-1", "us:*", "KEY/DATE"),
        (HEADER, "/20130524", "/20130523", "must match"),
        (HEADER, "T000000Z", "T000000.0Z", "must have the form"),
        (PRESIGNED, "\nhost", "\nx-amz-copy-source: b/k\nhost", "not signed"),
        (PRESIGNED, "86400", "604801", "at most 604800"),
        (PRESIGNED, "HMAC", "ECDSA-P256", "Version 4A"),
        (PRESIGNED, "X-Amz-Algorithm", "a", "`X-Amz-Algorithm` is missing"),
        (PRESIGNED, "?", "?X-Amz-%45xpires=1&", "is repeated"),
        (PRESIGNED, "?", "?x-amz-security-token=1&", "wrong case"),
        (PRESIGNED, "?", "?x-amz-acl=a&X-Amz-Acl=a&", "more than once"),
        (PRESIGNED, "?", "?x-amz-meta-a=%0D%0Ab:c&", "not valid as a header"),
        (PRESIGNED, "?", &many, "too many"),
        ("GET /\nhost: h", "/", "/?AWSAccessKeyId=a&Signature=b", "Version 2"),
        ("GET /\nhost: h", "\n", "\nx-amz-security-token: t\n", "no signature"),
        ("GET /\nhost: h", "host", "a", "no `host`"),
    ] {
        let error = parse(&head(&base.replacen(from, to, 1)), NOW).expect_err(to);
        assert!(error.message.contains(expected), "{to}: {error}");
    }
}

#[test]
fn checks_time_and_expiry() {
    use ErrorKind::{RequestExpired, RequestTimeTooSkewed};
    for (text, offset, expected) in [
        (HEADER, 900_000, None),
        (HEADER, 900_001, Some(RequestTimeTooSkewed)),
        (HEADER, -900_000, None),
        (HEADER, -900_001, Some(RequestTimeTooSkewed)),
        (PRESIGNED, 86_400_000, None),
        (PRESIGNED, 86_400_001, Some(RequestExpired)),
        (PRESIGNED, -900_001, Some(RequestTimeTooSkewed)),
    ] {
        let now = UnixMillis(NOW.0.saturating_add_signed(offset));
        assert_eq!(parse(&head(text), now).err().map(|e| e.kind), expected, "{offset}");
    }
}

#[test]
fn normalizes_the_head() {
    let is_hoisted = |sample: &Sample| sample.head.contains("&x-amz-meta-a");
    let sample = recorded().into_iter().find(is_hoisted).unwrap();
    let normalized = parse(&head(&sample.head), sample.time()).unwrap().head;
    assert_eq!(normalized.uri.query(), Some("x-id=PutObject"));
    assert_eq!(normalized.headers["x-amz-meta-a"], "b c");
    assert_eq!(normalized.headers["x-amz-storage-class"], "GLACIER");
    assert!(!normalized.headers.contains_key("x-amz-checksum-crc32"));

    let parsed = parse(&head("GET /b//k?prefix=a+b/&acl=\nhost: h"), NOW).unwrap();
    assert!(matches!(parsed.authentication, Authentication::Anonymous));
    assert_eq!(parsed.head.uri, "/b//k?prefix=a%20b%2F&acl");

    let text = HEADER.replace("/s3/", "/lambda/").replace("/test", "/a/..//test");
    let normalized = parse(&head(&format!("{text}\nrange: x")), NOW).unwrap().head;
    assert_eq!(normalized.uri, "/test.txt");
    assert_eq!(normalized.headers["range"], "bytes=0-9,x");
}

#[test]
fn debug_output_has_no_secrets() {
    for sample in recorded() {
        let (head, now) = (head(&sample.head), sample.time());
        let signature = signature(&head, &sample.body, now).unwrap();
        let debug = format!("{:?} {signature:?}", parse(&head, now).unwrap());
        let bytes = &signature.signed.signature;
        for secret in
            ["session/".into(), "session%".into(), hex::encode(bytes), format!("{bytes:?}")]
        {
            assert!(!debug.contains(&secret), "{debug}");
        }
    }
}

fn upstream_key() -> UpstreamKey {
    let (secret, token) = (Secret::new(SECRET.into()), Secret::new("token".into()));
    UpstreamKey { access_key_id: "AKIAIOSFODNN7EXAMPLE".into(), secret, session_token: Some(token) }
}

#[test]
fn signs_the_published_example() {
    let key = UpstreamKey { session_token: None, ..upstream_key() };
    let host = "examplebucket.s3.amazonaws.com";
    let sign = |body: UpstreamBody| {
        let request = Request::from_parts(head("GET /?max-keys=2&prefix=J\nhost: client"), body);
        key.sign(
            request,
            Destination { host, region: "us-east-1", service: "s3" },
            NOW,
            &LastSigningKey::default(),
        )
    };
    assert!(sign(UpstreamBody::Stream).is_err());
    let (head, _) = sign(Bytes::new().into()).unwrap().into_parts();
    let expected = "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7";
    assert!(head.headers["authorization"].to_str().unwrap().ends_with(expected));
}

#[test]
fn derives_a_new_key_when_the_scope_changes() {
    let (shared, tomorrow) = (LastSigningKey::default(), UnixMillis(NOW.0 + 86_400_000));
    for (region, service, now) in [
        ("a", "s3", NOW),
        ("a", "s3", NOW),
        ("a", "s3", tomorrow),
        ("b", "s3", tomorrow),
        ("b", "sqs", tomorrow),
    ] {
        let sign = |last_key: &LastSigningKey| {
            let destination = Destination { host: "store", region, service };
            upstream_key().sign(Request::new(Bytes::new()), destination, now, last_key).unwrap()
        };
        assert_eq!(sign(&shared).headers(), sign(&LastSigningKey::default()).headers());
    }
}

proptest! {
    #[test]
    fn upstream_signature_agrees_with_authn(
        path in vec(select(vec!["/", ".", "a", "%20", ":"]), 0..8),
        query in vec(select(vec!["&", "=", "a", "+", "%2f"]), 0..8),
    ) {
        let (path, query) = (format!("/{}", path.concat()), query.concat());
        let head = head(&format!("POST {path}?{query}\nx-amz-target: a  b"));
        let request = Request::from_parts(head, Bytes::from("body"));
        let destination = Destination { host: "h", region: "r", service: "sqs" };
        let signed = upstream_key().sign(request, destination, NOW, &LastSigningKey::default());
        let (head, _) = signed.unwrap().into_parts();
        prop_assert!(is_valid(SECRET, &signature(&head, b"body", NOW).unwrap().signed));

        let header = |name: &str| head.headers.get(name).map(|v| v.to_str().unwrap().to_owned());
        let (path, query) = (path.as_str(), query.as_str());
        let request = HttpRequest { method: "POST", path, query, header: &header, body: b"body" };
        let parsed = RequestSignature::parse_http(&request).unwrap();
        let key = SigningKey::derive(&upstream_key().secret, &parsed);
        prop_assert_eq!(parsed.verify_http(&key, &request, NOW), Ok(()));
    }
}
