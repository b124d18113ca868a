//! The mapping, and attempts to escape it.

use serde_json::json;

use super::*;
use crate::Route;

const DOCS: &str = "/authzen/docs";

fn parse(base: &str, body: &[u8]) -> Result<Request, ServiceError> {
    let route = Route::parse(&format!("{base}/access/v1/evaluations")).unwrap();
    let account = Account { id: "000000000001".parse().unwrap(), partition: "aws" };
    Request::parse(body, route.endpoint, &route.scope, account)
}

/// Returns a valid request, with the members of `changes` replacing its own.
fn body(base: &str, changes: &Value) -> Vec<u8> {
    let (action, id) = match base {
        "" => ("docs:read", "arn:aws:docs::000000000001:record/1"),
        _ => ("read", "1"),
    };
    let mut request = json!({
        "subject": { "type": "user", "id": "alice" },
        "action": { "name": action },
        "resource": { "type": "record", "id": id },
    });
    request.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    request.to_string().into_bytes()
}

fn map(base: &str, changes: &Value) -> Result<Evaluation, ServiceError> {
    parse(base, &body(base, changes))?.evaluations.remove(0)
}

#[test]
fn names_and_arns_map_to_the_same_request() {
    let evaluation = map(DOCS, &json!({})).unwrap();
    assert_eq!(evaluation.action, "docs:read");
    assert_eq!(evaluation.resource, "arn:aws:docs::000000000001:record/1");
    assert_eq!(map("", &json!({})).unwrap(), evaluation);
}

#[test]
fn the_subject_type_selects_the_principal() {
    let check = |base: &str, kind: &str, id: &str| {
        let evaluation = map(base, &json!({ "subject": { "type": kind, "id": id } })).ok()?;
        Some((evaluation.principal, evaluation.subject_id))
    };
    let arn = "arn:aws:iam::000000000001:user/staff/alice";
    let external = |id: &str| Some((Principal::Role("customer".into()), Some(id.to_owned())));
    assert_eq!(check(DOCS, "user", "alice"), Some((Principal::User("alice".into()), None)));
    assert_eq!(check(DOCS, "role", "clerk"), Some((Principal::Role("clerk".into()), None)));
    assert_eq!(check("", "user", arn), Some((Principal::Identifier(arn.into()), None)));
    assert_eq!(check(DOCS, "customer", arn), external(arn));
    assert_eq!(check("/authzen/docs/role/customer", "user", "alice"), external("alice"));
    for (base, kind, id) in [
        (DOCS, "user", ""),
        (DOCS, "user", arn),
        (DOCS, "user", "staff/alice"),
        (DOCS, "user", "caller:AAAA"),
        (DOCS, "session", arn),
        (DOCS, "staff/customer", "17"),
        ("", "role", arn),
        ("", "user", "arn:aws:iam::000000000001:root"),
    ] {
        assert_eq!(check(base, kind, id), None, "{kind} {id}");
    }
}

#[test]
fn properties_become_tags_and_condition_keys() {
    let changes = json!({
        "subject": { "type": "user", "id": "alice", "properties": { "roles": ["a", "b", "a"] } },
        "action": { "name": "read", "properties": { "soft": true } },
        "resource": {
            "type": "record",
            "id": "1",
            "properties": { "editors": ["bob", 7], "owner": { "id": 5.0 }, "parent": null },
        },
        "context": { "amount": 1e-7, "aws:SourceIp": "::1", "docs:Tier": "gold" },
    });
    let evaluation = map(DOCS, &changes).unwrap();
    assert_eq!(json!(evaluation.attributes), json!([["roles.a", "true"], ["roles.b", "true"]]));
    let expected = json!([
        ["docs:resource/editors", ["bob", "7"]],
        ["aws:ResourceTag/editors", ["bob", "7"]],
        ["docs:resource/owner.id", ["5"]],
        ["aws:ResourceTag/owner.id", ["5"]],
        ["docs:action/soft", ["true"]],
        ["docs:amount", ["0.0000001"]],
        ["aws:SourceIp", ["::1"]],
        ["docs:Tier", ["gold"]],
        ["aws:PrincipalTag/roles", ["a", "b"]],
    ]);
    assert_eq!(json!(evaluation.context), expected);
}

#[test]
fn no_member_reaches_another_resource_or_key() {
    for changes in [
        json!({ "resource": { "type": "record", "id": "arn:aws:docs::000000000001:folder/1" } }),
        json!({ "resource": { "type": "record", "id": "x:folder/1" } }),
        json!({ "resource": { "type": "record", "id": "public/../1" } }),
        json!({ "resource": { "type": "folder/1", "id": "2" } }),
        json!({ "action": { "name": "iam:CreateUser" } }),
        json!({ "action": { "name": "*" } }),
        json!({ "context": { "aws:PrincipalTag/role": "admin" } }),
        json!({ "context": { "aws:MultiFactorAuthPresent": true } }),
        json!({ "context": { "AWS:ResourceTag/owner": "alice" } }),
        json!({ "context": { "aws:CurrentTime": "2000-01-01" } }),
        json!({ "context": { "tidegate:Subject": "bob" } }),
        json!({ "context": { "docs:Action/soft": true } }),
        json!({ "context": { "amount": 1, "docs:Amount": 1000 } }),
        json!({ "context": { "a.b": 1, "a": { "b": 2 } } }),
        json!({ "context": { "amount": 1e30 } }),
        json!({ "context": { "list": [{}] } }),
    ] {
        assert_eq!(map(DOCS, &changes).unwrap_err().reason, Reason::ValidationError, "{changes}");
    }
    for (action, key) in [("tidegate:Authorize", "Subject"), ("AWS:x", "PrincipalTag/role")] {
        assert!(
            map("", &json!({ "action": { "name": action }, "context": { key: "x" } })).is_err()
        );
    }
}

#[test]
fn duplicate_members_are_rejected() {
    let valid = String::from_utf8(body(DOCS, &json!({}))).unwrap();
    let twice = valid.replace(r#""id":"alice""#, r#""id":"alice","id":"bob""#);
    assert!(parse(DOCS, twice.as_bytes()).unwrap_err().message.contains("duplicate member `id`"));
}

#[test]
fn defaults_cannot_amplify_a_batch() {
    let check = |items: usize, bytes: usize| {
        let changes =
            json!({ "context": { "a": "x".repeat(bytes) }, "evaluations": vec![json!({}); items] });
        let request = parse(DOCS, &body(DOCS, &changes));
        request.map(|request| request.evaluations.len()).map_err(|error| error.reason)
    };
    assert_eq!(check(BATCH_REQUESTS_MAX, 1_000), Ok(BATCH_REQUESTS_MAX));
    assert_eq!(check(BATCH_REQUESTS_MAX, 10_000), Err(Reason::TooLarge));
    assert_eq!(check(BATCH_REQUESTS_MAX + 1, 1), Err(Reason::TooLarge));
}
