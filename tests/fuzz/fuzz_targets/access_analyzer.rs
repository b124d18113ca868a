//! Fuzzes the REST-JSON protocol of IAM Access Analyzer. Parsing must not panic, an independent
//! parser must accept every error, and findings must point into their policy.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tidegate_aws_protocol::{AwsError, Code, RestError, RestOperation, Value};
use tidegate_policy::{PolicyKind, catalog::Catalog};
use tidegate_policy_analysis::validation::{Locator, Target, validate};
use tinyjson::JsonValue;

fn check_error(error: &AwsError) {
    for exception in [None, Some(RestError::VALIDATION)] {
        let encoded = RestError::new(error, exception, Some(&error.message));
        assert!((400..600).contains(&encoded.status));
        assert!(http::HeaderValue::from_str(encoded.name).is_ok());
        let json: JsonValue = encoded.body.parse().expect("the JSON is well-formed");
        assert_eq!(json["message"], JsonValue::String(error.message.clone()));
    }
}

fn check_findings(policy: &str) {
    let (locator, length) = (Locator::new(policy), policy.chars().count());
    for target in [Target::Kind(PolicyKind::Identity), Target::AnyResource] {
        let Ok(issues) = validate(policy, target, Catalog::built_in()) else { continue };
        for span in issues.iter().flat_map(|issue| &issue.spans) {
            let location = locator.locate(*span);
            assert!(location.start.offset <= location.end.offset, "{location:?}");
            assert!(location.end.offset <= length, "{location:?}");
        }
    }
}

fuzz_target!(|data: &[u8]| {
    // The first line is the path and query, and the rest is the body.
    let mut lines = data.splitn(2, |byte| *byte == b'\n');
    let target = String::from_utf8_lossy(lines.next().unwrap_or_default());
    let body = lines.next().unwrap_or_default();
    let (path, query) = target.split_once('?').unwrap_or((&*target, ""));

    check_error(&AwsError::new(Code::ValidationError, String::from_utf8_lossy(data)));
    for method in ["GET", "POST", "PUT", "DELETE"] {
        let Some(operation) = RestOperation::find(method, path) else { continue };
        match operation.input(query, body) {
            Ok(input) => check_findings(
                input.probe("policyDocument").and_then(Value::as_text).unwrap_or_default(),
            ),
            Err(error) => check_error(&error),
        }
    }
});
