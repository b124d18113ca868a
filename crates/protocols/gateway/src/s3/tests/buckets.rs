//! The interpretation of upstream responses for buckets, local operations and CORS.

use http::{Response, StatusCode};

use super::*;
use crate::s3::local::{Action, Bucket};

fn response(status: u16, body: &str) -> Response<Bytes> {
    Response::builder().status(status).body(Bytes::from(body.to_owned())).unwrap()
}

fn code<T>(result: Result<T, Error>) -> &'static str {
    result.map_or_else(|error| encode_error(&error, "").code, |_| "ok")
}

#[test]
fn only_not_found_proves_that_a_name_is_unused() {
    let exists = |status| bucket::exists(StatusCode::from_u16(status).unwrap()).ok();
    assert_eq!([200, 404, 301, 403, 500].map(exists), [Some(true), Some(false), None, None, None]);
}

#[test]
fn only_a_duplicate_counts_as_created() {
    for (error, expected) in [
        ("BucketAlreadyOwnedByYou", true),
        ("BucketAlreadyExists", true),
        ("OperationAborted", false),
    ] {
        let body = format!("<Error><Code>{error}</Code></Error>");
        assert_eq!(bucket::was_created(&response(409, &body)), expected, "{error}");
    }
}

#[test]
fn a_bucket_must_be_known_to_be_empty() {
    for (status, entries, expected) in [
        (200, "<IsTruncated>false</IsTruncated>", "ok"),
        (404, "", "ok"),
        (200, "<DeleteMarker><Key>k</Key></DeleteMarker>", "BucketNotEmpty"),
        (200, "<IsTruncated>true</IsTruncated>", "BucketNotEmpty"),
        (200, "<", "InternalError"),
        (500, "", "InternalError"),
    ] {
        let body = format!("<ListVersionsResult>{entries}</ListVersionsResult>");
        assert_eq!(code(bucket::require_empty(&response(status, &body))), expected, "{entries}");
    }
}

#[test]
fn malformed_public_access_settings_do_not_turn_anything_off() {
    let bucket = Bucket {
        owner: "1",
        region: "",
        policy: None,
        is_public: false,
        public_access_block: None,
        cors: None,
    };
    for (fields, expected) in [
        ("<BlockPublicPolicy>TRUE</BlockPublicPolicy>", Some([false, false, true, false])),
        ("<BlockPublicPolicy>yes</BlockPublicPolicy>", None),
        ("<BlockPublicPolicies>true</BlockPublicPolicies>", None),
        ("", None),
    ] {
        let root = "PublicAccessBlockConfiguration";
        let text = format!("PUT /bucket?publicAccessBlock||<{root}>{fields}</{root}>");
        let outcome = parse(Profile::Moto, &text).unwrap().authorize(|_| true);
        let Outcome::Local { head, body } = outcome else { panic!("not local") };
        match local::execute(&head, &body, &bucket, Some("1")) {
            Ok(Action::SetPublicAccessBlock(block)) => assert_eq!(block, expected),
            other => assert_eq!((code(other), expected), ("MalformedXML", None)),
        }
    }
}

#[test]
fn preflight_matches_origins_with_a_wildcard() {
    for (pattern, origin, expected) in [
        ("*", "https://a.test", Some("*")),
        ("https://*.a.test", "https://b.A.test", Some("https://b.A.test")),
        ("https://*.a.test", "https://a.test", None),
        ("https://a*a.test", "https://a.test", None),
        ("https://a.test", "https://a.test.evil", None),
    ] {
        let head = parts(&format!(
            "OPTIONS /bucket/a/../b?website|origin: {origin}|access-control-request-method: PUT"
        ));
        let request = cors::CrossOrigin::parse(&head, &[]).unwrap();
        let configuration = format!(
            "<CORSConfiguration><CORSRule><AllowedOrigin>{pattern}</AllowedOrigin>\
            <AllowedMethod>PUT</AllowedMethod></CORSRule></CORSConfiguration>"
        );
        let headers = cors::Rules::parse(configuration.as_bytes()).unwrap().headers(&request);
        let allowed = headers.as_ref().map(|headers| &headers["access-control-allow-origin"]);
        assert_eq!(allowed.map(|value| value.to_str().unwrap()), expected, "{pattern}");
    }
}
