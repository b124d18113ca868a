//! Tests of the selection of records and permissions.

use serde_json::{Value, json};

use super::*;

const ADA: &str = "arn:aws:iam::111122223333:user/team/Ada";
const SESSION: &str = "arn:aws:sts::111122223333:assumed-role/app/one";

fn record(principal: &str, outcome: &str, permissions: &[(&str, &str)]) -> Value {
    let permission = |(action, effect): &(&str, &str)| {
        let resource = "arn:aws:s3:::b/k";
        json!({"action": action, "resource": resource, "effect": effect, "needed": true})
    };
    json!({
        "time": "2026-01-02T00:00:00Z", "request_id": "1", "source_ip": "127.0.0.1",
        "principal": principal, "service": "s3", "operation": "CopyObject", "outcome": outcome,
        "status": 200, "duration_ms": 1.0,
        "permissions": permissions.iter().map(permission).collect::<Vec<_>>(),
    })
}

fn report(mut usage: Usage, lines: &[Value]) -> Report {
    for (index, line) in lines.iter().enumerate() {
        usage.add_line(line.to_string().as_bytes(), || format!("log:{}", index + 1));
    }
    usage.finish()
}

fn ada(include_denied: bool) -> Usage {
    Usage::new("user/ada".parse().unwrap(), None, Vec::new(), include_denied)
}

fn actions(report: &Report) -> Value {
    let policy: Value = serde_json::from_str(report.policy.as_ref().unwrap()).unwrap();
    policy["Statement"][0]["Action"].clone()
}

#[test]
fn matches_principals() {
    for (filter, arn, expected) in [
        ("user/ada", ADA, true),
        (ADA, ADA, true),
        ("ada", ADA, true),
        ("app", SESSION, true),
        ("user/ad", ADA, false),
        ("user/team", ADA, false),
        ("role/ada", ADA, false),
        ("arn:aws:iam::999999999999:user/ada", ADA, false),
        ("role/app", SESSION, true),
        ("arn:aws:iam::111122223333:role/service/app", SESSION, true),
        (SESSION, SESSION, true),
        ("arn:aws:sts::111122223333:assumed-role/app/two", SESSION, false),
        ("role/one", SESSION, false),
        ("root", "arn:aws:iam::111122223333:root", true),
    ] {
        let found = is_signer(Parts::parse(filter).unwrap(), Parts::parse(arn).unwrap());
        assert_eq!(found, expected, "{filter} {arn}");
    }
}

#[test]
fn includes_enforced_denials_only_on_request() {
    let mut optional = record(ADA, "forwarded", &[("s3:Optional", "allow")]);
    optional["permissions"][0]["needed"] = false.into();
    let mut batch = record(ADA, "denied", &[("s3:C", "allow"), ("s3:D", "implicit_deny")]);
    batch["operation"] = "DeleteObjects".into();
    let lines = [
        record(ADA, "forwarded", &[("s3:A", "allow")]),
        record(ADA, "audit_only", &[("s3:B", "explicit_deny")]),
        batch,
        record(ADA, "denied", &[("s3:E", "allow"), ("s3:F", "implicit_deny")]),
        record(ADA, "rejected", &[("s3:Rejected", "no_such_resource")]),
        record(SESSION, "forwarded", &[("s3:Other", "allow")]),
        optional,
    ];
    let default = report(ada(false), &lines);
    assert_eq!(actions(&default), json!(["s3:A", "s3:B", "s3:C"]));
    let expected = [
        "omitted denied requests for s3:D, s3:F; --include-denied allows them",
        "this policy cannot override the explicit deny of s3:B",
    ];
    assert_eq!(default.notes, expected);
    let all = json!(["s3:A", "s3:B", "s3:C", "s3:D", "s3:E", "s3:F"]);
    assert_eq!(actions(&report(ada(true), &lines)), all);
}

#[test]
fn ignores_earlier_requests_and_reports_gaps() {
    let mut early = record(ADA, "forwarded", &[("s3:A", "allow")]);
    early["time"] = "2026-01-01T23:59:59Z".into();
    let mut late = record(ADA, "forwarded", &[("s3:B", "allow")]);
    late["lost_records"] = 7.into();
    let since = crate::clock::parse_date("2026-01-02T00:00:00.5Z");
    let found = report(Usage { since, ..ada(false) }, &[early, json!("ready"), late, json!({})]);
    assert_eq!(actions(&found), json!(["s3:B"]));
    let expected = [
        "truncated or malformed lines skipped: 2, the first at log:2",
        "records lost from the log: 7; the policy may be incomplete",
    ];
    assert_eq!(found.notes, expected);
}

#[test]
fn reports_the_requests_that_it_cannot_see() {
    let undecided = |key: &str, service: &str, operation: &str, outcome| {
        let mut line = record(ADA, outcome, &[]);
        (line["principal"], line["access_key_id"]) = (Value::Null, key.into());
        (line["service"], line["operation"]) = (service.into(), operation.into());
        line
    };
    let mut stack = record(ADA, "forwarded", &[("cloudformation:CreateStack", "allow")]);
    (stack["service"], stack["operation"]) = ("cloudformation".into(), "CreateStack".into());
    stack["access_key_id"] = "ADA".into();
    let lines = [
        undecided("ADA", "iam", "CreateRole", "forwarded"),
        undecided("ADA", "s3", "GetObjectTorrent", "rejected"),
        undecided("BOB", "iam", "CreateUser", "forwarded"),
        stack,
    ];
    let notes = report(ada(false), &lines).notes;
    assert!(notes[0].ends_with("not in the log: iam CreateRole, s3 GetObjectTorrent"), "{notes:?}");
    assert!(notes[1].contains("CloudFormation"), "{notes:?}");
}

#[test]
fn explains_why_there_is_no_policy() {
    let allowed = |principal| record(principal, "forwarded", &[("s3:A", "allow")]);
    for (lines, expected) in [
        (vec![], "from any principal"),
        (vec![allowed(SESSION)], SESSION),
        (vec![record(ADA, "denied", &[("s3:A", "implicit_deny")])], "no allowed requests"),
        (vec![allowed(ADA), allowed("arn:aws:iam::999999999999:user/ada")], "is ambiguous"),
        (vec![allowed("arn:aws:iam::111122223333:user/adam")], "did you mean `user/adam`?"),
    ] {
        let error = report(ada(false), &lines).policy.unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
