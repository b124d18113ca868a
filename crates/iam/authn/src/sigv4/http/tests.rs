//! Tests against AWS's Signature Version 4 test suite, and tests of invalid requests.

use proptest::prelude::*;

use super::*;
use crate::{Secret, sigv4::canonical};

const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
/// 2015-08-30T12:36:00Z, the signing time of the test vectors.
const NOW: UnixMillis = UnixMillis(1_440_938_160_000);

/// An HTTP request parsed from text.
#[derive(Clone, Debug)]
struct TestRequest {
    method: String,
    path: String,
    query: String,
    headers: Vec<(String, String)>,
    body: String,
}

impl TestRequest {
    fn parse(text: &str) -> Self {
        let text = text.replace("\r\n", "\n");
        let (head, body) = text.split_once("\n\n").unwrap_or((&text, ""));
        let mut lines = head.lines();
        let first = lines.next().unwrap();
        let (method, rest) = first.split_once(' ').unwrap();
        let target = rest.rsplit_once(" HTTP").unwrap().0;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut headers: Vec<(String, String)> = Vec::new();
        for line in lines {
            if line.starts_with(' ') {
                headers.last_mut().unwrap().1.extend([" ", line.trim()]);
            } else {
                let (name, value) = line.split_once(':').unwrap();
                headers.push((name.to_ascii_lowercase(), value.to_owned()));
            }
        }
        let (path, query) = (path.to_owned(), query.to_owned());
        Self { method: method.to_owned(), path, query, headers, body: body.to_owned() }
    }

    fn with_request<T>(&self, f: impl FnOnce(&HttpRequest<'_>) -> T) -> T {
        let header = |name: &str| {
            let all = self.headers.iter().filter(|(n, _)| n == name);
            let all: Vec<&str> = all.map(|(_, v)| v.trim()).collect();
            (!all.is_empty()).then(|| all.join(","))
        };
        f(&HttpRequest {
            method: &self.method,
            path: &self.path,
            query: &self.query,
            header: &header,
            body: self.body.as_bytes(),
        })
    }

    fn check(&self, now: UnixMillis) -> Result<(), AuthnError> {
        self.with_request(|request| {
            let signature = RequestSignature::parse_http(request)?;
            let key = SigningKey::derive(&Secret::new(SECRET.to_owned()), &signature);
            signature.verify_http(&key, request, now)
        })
    }
}

/// Returns the name, request and canonical request of each test vector.
fn vectors() -> Vec<(&'static str, &'static str, &'static str)> {
    let text = include_str!("../../../testdata/aws-signing-test-suite.txt");
    let vector = |v: &'static str| {
        let (name, rest) = v.split_once('\n').unwrap();
        let (request, canonical) = rest.split_once("\n==== canonical\n").unwrap();
        (name, request, canonical.trim_end_matches('\n'))
    };
    text.split("==== vector ").skip(1).map(vector).collect()
}

#[test]
fn passes_aws_test_suite() {
    let all = vectors();
    assert_eq!(all.len(), 60);
    for (name, request, canonical) in all {
        let test_request = TestRequest::parse(request);
        let ours = test_request.with_request(|r| {
            let signature = RequestSignature::parse_http(r).unwrap();
            let text = signature.canonicalize(r).unwrap().text;
            String::from_utf8(text).unwrap() + &signature.content_sha256
        });
        assert_eq!(ours, canonical, "{name}");
        assert_eq!(test_request.check(NOW), Ok(()), "{name}");
    }
}

fn vector(name: &str) -> TestRequest {
    TestRequest::parse(vectors().into_iter().find(|v| v.0 == name).unwrap().1)
}

#[test]
fn rejects_modified_request() {
    for name in ["post-x-www-form-urlencoded header", "get-vanilla-query query"] {
        let good = vector(name);
        let check = |altered: TestRequest| {
            assert_eq!(altered.check(NOW), Err(AuthnError::SignatureDoesNotMatch), "{altered:?}");
        };
        check(TestRequest { method: "PUT".into(), ..good.clone() });
        check(TestRequest { path: "/other".into(), ..good.clone() });
        check(TestRequest { query: format!("{}&a=b", good.query), ..good.clone() });
        check(TestRequest { body: format!("{}x", good.body), ..good.clone() });
        let mut host = good.clone();
        host.headers.iter_mut().find(|(n, _)| n == "host").unwrap().1.push('x');
        check(host);
    }
}

#[test]
fn rejects_unsigned_payload() {
    let mut test_request = vector("post-x-www-form-urlencoded header");
    let hash = test_request.headers.iter_mut().find(|(n, _)| n == "x-amz-content-sha256").unwrap();
    hash.1 = super::super::UNSIGNED_PAYLOAD.into();
    assert_eq!(test_request.check(NOW), Err(AuthnError::SignatureDoesNotMatch));
}

#[test]
fn rejects_past_and_future_times() {
    let (header, query) = (vector("get-vanilla header"), vector("get-vanilla query"));
    let check_at = |test_request: &TestRequest, seconds: i64| {
        test_request.check(UnixMillis(NOW.0.checked_add_signed(seconds * 1000).unwrap()))
    };
    for seconds in [-900, 0, 900] {
        assert_eq!(check_at(&header, seconds), Ok(()));
    }
    assert_eq!(
        check_at(&header, 901).unwrap_err().to_string(),
        "Signature expired: 20150830T123600Z is now earlier than 20150830T123601Z \
         (20150830T125101Z - 15 min.)"
    );
    assert_eq!(
        check_at(&header, -901).unwrap_err().to_string(),
        "Signature not yet current: 20150830T123600Z is still later than 20150830T123559Z \
         (20150830T122059Z + 15 min.)"
    );
    // The request's `X-Amz-Expires` of one hour is ignored.
    assert_eq!(check_at(&query, 900), Ok(()));
    assert_eq!(check_at(&query, 901), Err(AuthnError::RequestExpired));
    assert!(matches!(check_at(&query, -901), Err(AuthnError::SignatureNotCurrent(_))));
}

#[test]
fn rejects_missing_and_duplicate_parameters() {
    let query = vector("get-vanilla query");
    for part in query.query.split('&') {
        let rest: Vec<&str> = query.query.split('&').filter(|p| *p != part).collect();
        let test_request = TestRequest { query: rest.join("&"), ..query.clone() };
        let missing = test_request.check(NOW).unwrap_err();
        let unsigned = part.starts_with("X-Amz-Algorithm");
        assert_eq!(missing == AuthnError::MissingAuthenticationToken, unsigned, "{part}");
        // `X-Amz-Expires` is optional, but removing it invalidates the signature.
        let altered =
            part.starts_with("X-Amz-Expires") && missing == AuthnError::SignatureDoesNotMatch;
        let incomplete = matches!(missing, AuthnError::IncompleteSignature(_));
        assert!(unsigned || altered || incomplete, "{part}");
        let duplicated = TestRequest { query: format!("{}&{part}", query.query), ..query.clone() };
        assert!(matches!(duplicated.check(NOW), Err(AuthnError::IncompleteSignature(_))), "{part}");
    }
    let header = vector("get-vanilla header");
    for part in ["Credential=", "SignedHeaders=", "Signature="] {
        let mut test_request = header.clone();
        let value = test_request.headers.iter_mut().find(|(n, _)| n == "authorization").unwrap();
        value.1 = value.1.replacen(part, "Other=", 1);
        assert!(
            matches!(test_request.check(NOW), Err(AuthnError::IncompleteSignature(_))),
            "{part}"
        );
    }
    let mut unsigned = header;
    unsigned.headers.retain(|(n, _)| n != "authorization");
    assert_eq!(unsigned.check(NOW), Err(AuthnError::MissingAuthenticationToken));
}

#[test]
fn only_a_presigned_query_omits_the_signature_parameter() {
    let altered = TestRequest { query: "X-Amz-Signature=1".into(), ..vector("get-vanilla header") };
    assert_eq!(altered.check(NOW), Err(AuthnError::SignatureDoesNotMatch));
}

#[test]
fn session_token_must_be_signed() {
    let mut test_request = vector("get-vanilla header");
    test_request.headers.push(("x-amz-security-token".into(), "t".into()));
    assert!(matches!(test_request.check(NOW), Err(AuthnError::IncompleteSignature(_))));
    assert_eq!(vector("get-vanilla-with-session-token header").check(NOW), Ok(()));
}

#[test]
fn scope_must_match_service_and_region() {
    let signature =
        vector("get-vanilla header").with_request(|r| RequestSignature::parse_http(r).unwrap());
    assert_eq!(signature.check_scope("service", &["eu-central-1", "us-east-1"]), Ok(()));
    let rejected =
        |service, region| signature.check_scope(service, &[region]).unwrap_err().to_string();
    assert_eq!(
        rejected("iam", "us-east-1"),
        "Credential should be scoped to correct service: 'iam'."
    );
    assert_eq!(
        rejected("service", "eu-west-1"),
        "Credential should be scoped to a valid region. Valid regions: eu-west-1."
    );
}

proptest! {
    #[test]
    fn hostile_requests_never_panic(query in ".{0,80}", path in ".{0,40}", text in ".{0,80}") {
        let date = "20150830T123600Z".to_owned();
        let test_request = TestRequest {
            method: "GET".into(),
            path,
            query: format!("X-Amz-Algorithm=AWS4-HMAC-SHA256&{query}"),
            headers: vec![("x-amz-date".into(), date), ("host".into(), text.clone())],
            body: text.clone(),
        };
        prop_assert!(test_request.check(NOW).is_err());
        let mut headers = test_request.headers.clone();
        headers.push(("authorization".into(), format!("AWS4-HMAC-SHA256 {text}")));
        let rejected = TestRequest { query, headers, ..test_request }.check(NOW).is_err();
        prop_assert!(rejected);
    }
}

#[test]
fn canonical_encoding_preserves_every_byte() {
    for (query, expected) in [
        ("a=-._~", "a=-._~"),
        ("a=%7e%2f*", "a=~%2F%2A"),
        ("a=b+c%2Bd%20e", "a=b%20c%2Bd%20e"),
        ("a=%ff&b=%fe&c=ü", "a=%FF&b=%FE&c=%C3%BC"),
        ("a=%&b=%4&c=%zz&d=%%41&e=%+1", "a=%25&b=%254&c=%25zz&d=%25A&e=%25%201"),
    ] {
        assert_eq!(Query::parse(query).canonical(false), expected);
    }
    assert_eq!(canonical::path("/a%20b/c+d/~ü", "iam"), "/a%2520b/c%2Bd/~%C3%BC");
}
