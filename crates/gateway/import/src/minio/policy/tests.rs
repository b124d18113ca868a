//! Tests of the translation of single statements.

use serde_json::{Value, json};
use tidegate_gateway_protocol::s3::Operation;

use super::{Actions, translate};

/// Asserts the translation of a statement. Both sides omit the prefix of S3's ARNs.
#[track_caller]
fn check(statement: &Value, expected: &Value, notes: usize) {
    let mut statement = statement.clone();
    for (name, value) in statement.as_object_mut().unwrap() {
        if name.ends_with("Resource") {
            *value = json!(format!("arn:aws:s3:::{}", value.as_str().unwrap()));
        }
    }
    let translation = translate(&json!({ "Statement": [statement] }), false).unwrap();
    let text = json!(translation.statements).to_string().replace("arn:aws:s3:::", "");
    assert_eq!(&serde_json::from_str::<Value>(&text).unwrap(), expected);
    assert_eq!(translation.notes.len(), notes, "{:?}", translation.notes);
}

#[test]
fn bucket_actions_match_the_name_with_a_slash() {
    let cases = [("a/*", Some("a")), ("a*", Some("a*")), ("a/b/*", None), ("*-logs", None)];
    for (pattern, bucket) in cases {
        let statement =
            |r| json!({ "Effect": "Allow", "Action": ["s3:DeleteBucket"], "Resource": r });
        let expected: Vec<Value> = bucket.iter().map(|name| statement(json!([name]))).collect();
        check(&statement(json!(pattern)), &json!(expected), 0);
    }
}

#[test]
fn a_bucket_pattern_is_not_applied_to_objects() {
    let actions = ["s3:DeleteBucket", "s3:PutObject"];
    let expected = json!([
        { "Effect": "Allow", "Action": ["s3:DeleteBucket"], "Resource": ["*-logs"] },
        { "Effect": "Allow", "Action": ["s3:PutObject"], "Resource": ["*-logs/*"] },
    ]);
    check(&json!({ "Effect": "Allow", "Action": actions, "Resource": "*-logs/*" }), &expected, 0);
}

#[test]
fn what_cannot_be_translated_never_allows_more() {
    let put = ["s3:PutObject"];
    let condition = json!({ "StringEquals": { "jwt:sub": "a" } });
    let conditional = |effect: &str| {
        let mut statement = json!({ "Effect": effect, "Action": put, "Resource": "a/*" });
        statement["Condition"] = condition.clone();
        statement
    };
    check(&conditional("Allow"), &json!([]), 1);
    check(
        &conditional("Deny"),
        &json!([{ "Effect": "Deny", "Action": put, "Resource": ["a/*"] }]),
        1,
    );
    for (effect, element, expected) in [
        ("Allow", "Resource", None),
        ("Allow", "NotResource", Some(("NotResource", "a/b/*"))),
        ("Deny", "Resource", Some(("Resource", "a/b/*"))),
        ("Deny", "NotResource", Some(("Resource", "*"))),
    ] {
        let translated =
            |(name, arn): (&str, &str)| json!({ "Effect": effect, "Action": put, name: [arn] });
        let expected: Vec<Value> = expected.into_iter().map(translated).collect();
        let statement = json!({ "Effect": effect, "Action": put, element: "a/b/${jwt:sub}/c" });
        check(&statement, &json!(expected), 1);
    }
}

#[test]
fn a_condition_is_kept_only_if_it_cannot_allow_more() {
    let (get, put, tag) = ("s3:GetObject", "s3:PutObject", "s3:ExistingObjectTag/Public");
    for (effect, action, operator, key, value, is_kept) in [
        ("Allow", get, "StringEquals", tag, "yes", false),
        ("Allow", get, "StringNotEquals", tag, "no", true),
        ("Deny", get, "StringEquals", tag, "no", true),
        ("Deny", get, "StringNotEquals", tag, "yes", false),
        ("Allow", get, "NumericLessThan", "s3:signatureAge", "9", true),
        ("Allow", put, "NumericLessThan", "s3:signatureAge", "9", false),
        ("Deny", put, "NumericGreaterThan", "s3:signatureAge", "9", true),
        ("Deny", put, "NumericGreaterThanIfExists", "s3:signatureAge", "9", false),
        ("Allow", get, "StringLike", "aws:Referer", "a?", false),
        ("Allow", get, "StringEquals", "aws:Referer", "a?", true),
        ("Deny", get, "StringEqualsIgnoreCase", "aws:Referer", "\u{e9}", false),
    ] {
        let statement = json!({
            "Effect": effect,
            "Action": action,
            "Resource": "arn:aws:s3:::a/*",
            "Condition": { operator: { key: value } },
        });
        let statements = translate(&json!({ "Statement": statement }), false).unwrap().statements;
        assert_eq!(statements.len(), usize::from(is_kept || effect == "Deny"), "{statement}");
        assert_eq!(statements.iter().any(|s| s.get("Condition").is_some()), is_kept, "{statement}");
    }
}

#[test]
fn a_question_mark_is_kept_only_in_a_bucket_name() {
    for (effect, pattern, expected, notes) in [
        ("Allow", "a?/b", Some("a?/b"), 0),
        ("Allow", "a/?", None, 1),
        ("Allow", "a*?", None, 1),
        ("Deny", "a/b??/c", Some("a/b*"), 1),
    ] {
        let statement = |r| json!({ "Effect": effect, "Action": ["s3:PutObject"], "Resource": r });
        let expected: Vec<Value> = expected.iter().map(|arn| statement(json!([arn]))).collect();
        check(&statement(json!(pattern)), &json!(expected), notes);
    }
}

#[test]
fn anonymous_requests_get_no_variables_and_no_retention() {
    for (action, key) in [("s3:PutObjectRetention", "*"), ("s3:GetObject", "${aws:username}/*")] {
        let resource = format!("arn:aws:s3:::a/{key}");
        let statement =
            json!({ "Effect": "Allow", "Principal": "*", "Action": action, "Resource": resource });
        let translation = translate(&json!({ "Statement": statement }), true).unwrap();
        assert!(translation.statements.is_empty(), "{statement}");
    }
}

#[test]
fn an_unknown_element_is_an_error() {
    let statement = json!({ "Effect": "Deny", "Action": "s3:*", "Resource": "*", "Unless": "a" });
    assert!(translate(&json!({ "Statement": statement }), false).is_err());
}

/// An imported `s3:*` allows every action, so a `Deny` of one that has no row would be lost.
#[test]
fn every_action_of_the_gateway_is_mapped() {
    let Actions { bucket, object } = Actions::new(&["s3:*".to_owned()], &[], true);
    let operations = Operation::ALL.iter().filter(|operation| !operation.is_simulated());
    for action in operations.map(|operation| format!("s3:{}", operation.action())) {
        assert!(bucket.contains(&action) || object.contains(&action), "{action}");
    }
}
