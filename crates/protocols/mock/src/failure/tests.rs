//! Tests of the conversion of moto's failures.

use super::*;

const MISSING: &str = "The mock, moto, does not implement";

#[track_caller]
fn check(service: &str, status: u16, kind: &str, body: &'static str, start: Option<&str>) {
    let response = Response::builder().status(status).header(CONTENT_TYPE, kind);
    let response = response.body(Bytes::from(body)).unwrap();
    let found = for_operation(service, "Get", &response).map(|error| error.message);
    assert_eq!(found.is_some(), start.is_some(), "{found:?}");
    if let Some((message, start)) = found.zip(start) {
        assert!(is_possible(response.status()));
        assert!(message.starts_with(start), "{message}");
        assert!(message.contains(&format!("{service}:Get")), "{message}");
    }
}

#[test]
fn converts_only_the_failures_of_moto() {
    check("sns", 500, "text/html", "<!doctype html>", Some(MISSING));
    check("s3", 500, "text/plain", "NotImplementedError: Get", Some(MISSING));
    check("s3", 501, "text/xml", "<Error/>", Some(MISSING));
    check("sqs", 500, "text/plain", "KeyError: 'a'", Some("The mock, moto, failed on"));
    check("lambda", 404, "text/html", "<!doctype html>", Some(MISSING));
    check("lambda", 404, "text/html", "", Some(MISSING));
    check("lambda", 404, "text/html", "{}", None);
    check("s3", 404, "text/html", "", None);
    check("sns", 503, "text/html", "<!doctype html>", None);
}
