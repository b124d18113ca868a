//! Tests of the result and the summary of a run.

use serde_json::{Value, json};

use super::*;

const ROOT: &str = "arn:aws:iam::111122223333:root";
const ROLE: &str = "arn:aws:iam::111122223333:role/app";
const SESSION: &str = "arn:aws:sts::111122223333:assumed-role/app/one";
const GATEWAY: &str = "arn:aws:sts::111122223333:federated-user/tidegate-gateway";

/// Returns the record of a role's request with one permission, after applying `changes`.
fn record(outcome: &str, effect: &str, changes: &Value) -> Record {
    let has_statement = ["allow", "explicit_deny"].contains(&effect);
    let statements = Vec::from_iter(has_statement.then(|| json!({"policy": "p", "index": 0})));
    let mut record = json!({
        "time": "", "request_id": "1", "source_ip": "", "duration_ms": 1.0,
        "principal": SESSION, "access_key_id": "ASIA", "service": "s3", "operation": "GetObject",
        "outcome": outcome, "status": if outcome == "forwarded" { 200 } else { 403 },
        "permissions": [{
            "action": "s3:GetObject", "resource": "arn:aws:s3:::b/k", "effect": effect,
            "needed": true, "statements": statements,
        }],
    });
    record.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    serde_json::from_value(record).unwrap()
}

fn plain(outcome: &str, effect: &str) -> Record {
    record(outcome, effect, &json!({}))
}

fn allowed(changes: &Value) -> Record {
    record("forwarded", "allow", changes)
}

fn dummy_key() -> Record {
    let changes = json!({"principal": null, "permissions": [], "error_code": "InvalidAccessKeyId"});
    record("rejected", "error", &changes)
}

fn cover(expected: &[&str], records: &[Record]) -> Coverage {
    let mut coverage = Coverage::new(expected.iter().map(|text| text.parse().unwrap()).collect());
    for record in records {
        coverage.add(record);
    }
    coverage
}

fn exit_code(coverage: &Coverage) -> u8 {
    match (coverage.failures().len(), coverage.gaps().len()) {
        (0, 0) => 0,
        (0, _) => 6,
        _ => 5,
    }
}

#[test]
fn only_a_statement_for_a_user_or_role_exercises_a_policy() {
    let mut optional = plain("forwarded", "allow");
    optional.permissions[0].needed = false;
    let mut without_statement = plain("forwarded", "allow");
    without_statement.permissions[0].statements.clear();
    let mut built_in = plain("forwarded", "allow");
    built_in.permissions[0].statements[0].policy = format!("role/app/{AUDIT_POLICY_NAME}");
    assert_eq!(exit_code(&cover(&[], &[])), 6);
    for (record, expected) in [
        (plain("forwarded", "allow"), true),
        (plain("denied", "explicit_deny"), true),
        (built_in, false),
        (plain("denied", "implicit_deny"), false),
        (plain("audit_only", "implicit_deny"), false),
        (plain("rejected", "allow"), false),
        (plain("rejected", "no_such_resource"), false),
        (plain("failed", "allow"), false),
        (allowed(&json!({"principal": ROOT})), false),
        (allowed(&json!({"principal": GATEWAY})), false),
        (allowed(&json!({"principal": null})), false),
        (allowed(&json!({"permissions": []})), false),
        (allowed(&json!({"service": "lambda", "access_key_id": null})), false),
        (optional, false),
        (without_statement, false),
        (dummy_key(), false),
    ] {
        let coverage = cover(&[], std::slice::from_ref(&record));
        assert_eq!(!coverage.gaps().contains(&"no policy was exercised"), expected, "{record:?}");
    }
}

#[test]
fn one_request_can_fail_a_run() {
    let denied = || plain("denied", "implicit_deny");
    let unsupported = json!({"error": "The gateway cannot determine the required permissions: x"});
    let control = json!({"operation": S3_CONTROL_TAGS, "permissions": []});
    let cases: [(&[&str], Record, u8); 16] = [
        (&[], denied(), 5),
        (&[], plain("audit_only", "implicit_deny"), 5),
        (&[], plain("failed", "implicit_deny"), 5),
        (&[], record("denied", "implicit_deny", &json!({"principal": null})), 5),
        (&["S3:get*"], denied(), 0),
        (&["s3:GetObject=arn:aws:s3:::b/*"], denied(), 0),
        (&["s3:GetObject=arn:aws:s3:::c/*"], denied(), 5),
        (&["s3:GetObject", "s3:PutObject"], denied(), 5),
        (&[], dummy_key(), 6),
        (&["s3:GetObject"], dummy_key(), 0),
        (&[], record("rejected", "allow", &unsupported), 6),
        (&[], plain("failed", "error"), 6),
        (&[], record("rejected", "error", &json!({"principal": ROOT})), 0),
        (&[], plain("rejected", "no_such_resource"), 0),
        (&[], plain("failed", "allow"), 0),
        (&[], record("rejected", "error", &control), 0),
    ];
    for (expected, record, code) in cases {
        let coverage = cover(expected, &[plain("forwarded", "allow"), record.clone()]);
        assert_eq!(exit_code(&coverage), code, "{expected:?} {record:?}");
    }
}

#[test]
fn rejects_malformed_expectations() {
    for text in ["", "*", "GetObject", "s3:", "s3:GetObject=", "arn:aws:s3:::b"] {
        assert!(text.parse::<Expectation>().is_err(), "{text}");
    }
}

#[test]
fn full_lists_do_not_hide_a_denial() {
    let mut coverage = cover(&["s3:GetObject=*/expected/*"], &[plain("forwarded", "allow")]);
    let mut deny = |key: String| {
        let mut denied = plain("denied", "implicit_deny");
        denied.permissions[0].resource = format!("arn:aws:s3:::b/{key}");
        coverage.add(&denied);
        exit_code(&coverage)
    };
    assert!((0..=ENTRIES_MAX).all(|number| deny(format!("expected/{number}")) == 0));
    assert_eq!(deny("other".to_owned()), 5);
    assert_eq!(coverage.denials.len(), ENTRIES_MAX);
    assert!(coverage.describe(&[]).contains("incomplete"));
}

#[test]
fn notices_are_distinct_and_bounded() {
    let mut coverage = Coverage::default();
    let mut count = 0;
    for number in 0..2 * NOTICES_MAX {
        let rejected = Record { operation: number.to_string(), ..dummy_key() };
        count += coverage.add(&rejected).len();
        assert!(coverage.add(&rejected).is_empty());
    }
    assert_eq!(count, NOTICES_MAX + 1);
}

#[test]
fn summary_groups_sessions_and_names_unused_roles() {
    let other_session = allowed(&json!({"principal": SESSION.replace("one", "two")}));
    let hostile = Record { error: Some("a\nb".to_owned()), ..dummy_key() };
    let coverage = cover(&[], &[plain("forwarded", "allow"), other_session, hostile]);
    let roles = ["team/app", "idle"].map(|name| ROLE.replace("app", name));
    let summary = coverage.describe(&roles);
    assert!(summary.contains(&format!("2  {ROLE}\n")), "{summary}");
    assert!(summary.contains(&format!("never used:\n  {}\n2 requests", roles[1])), "{summary}");
    assert!(summary.contains("--as PRINCIPAL") && !summary.contains("a\nb"), "{summary}");
}
