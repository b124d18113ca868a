//! Tests for external access to buckets and roles.

use super::*;
use crate::snapshot::AccountDetails;
use tidegate_policy::{PolicyDocument, PolicyKind, PolicySource};

const BUCKET: &str = "arn:aws:s3:::b";

fn analyze(resource: &str, statement: &str) -> ExternalAccessReport {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{statement}]}}"#);
    let trust = resource.contains(":role/");
    let kind = if trust { PolicyKind::Trust } else { PolicyKind::Resource };
    let source = if trust {
        PolicySource::Trust("r".into())
    } else {
        PolicySource::Resource(resource.into())
    };
    let document = PolicyDocument::parse(&text, kind).unwrap();
    let policy = Arc::new(CompiledPolicy::compile(source, &document));
    let id = "123456789012".parse().unwrap();
    let account = Account::new(&AccountDetails::default(), Some(id)).unwrap();
    let zone = TrustZone {
        accounts: [id, "123456789013".parse().unwrap()].into(),
        organization: Some("o-own".to_owned()),
        networks: ["vpc-own".to_owned()].into(),
    };
    let report = external_access(&account, &zone, resource, &policy, false);
    let [callers, stopped] =
        [true, false].map(|more| external_callers(&account, &zone, resource, &policy, &|| more));
    for exposure in [Exposure::Public, Exposure::Account, Exposure::Any] {
        assert_eq!(callers.outcome(exposure), report.outcome(exposure), "{statement}");
        if report.outcome(exposure) != Outcome::Proved {
            assert_eq!(stopped.outcome(exposure), Outcome::Unknown, "{statement}");
        }
    }
    report
}

fn summarize(resource: &str, statement: &str) -> Vec<String> {
    let external = analyze(resource, statement);
    assert_eq!(external.limits, BTreeSet::new(), "{statement}");
    let describe = |access: &ExternalAccess| {
        let public = if access.public { "public " } else { "" };
        format!("{public}{} {}", access.caller.kind.name(), access.caller.name)
    };
    external.findings.iter().map(describe).collect()
}

fn allow_get_object(principal: &str, condition: &str) -> String {
    format!(
        r#"{{"Effect": "Allow", "Principal": {principal}, "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::b/*", "Condition": {{{condition}}}}}"#
    )
}

#[test]
fn classifies_external_callers() {
    let public = ["public any-account *", "public anonymous anonymous"];
    let limited = ["any-account *", "anonymous anonymous"];
    let none: [&str; 0] = [];
    let wildcard = r#""*""#;
    for (principal, condition, expected) in [
        (wildcard, "", &public[..]),
        (r#"{"AWS": "123456789012"}"#, "", &none),
        (r#"{"AWS": "arn:aws:iam::123456789013:role/r"}"#, "", &none),
        (r#"{"AWS": "210987654321"}"#, "", &["account 210987654321"]),
        (
            r#"{"AWS": "arn:aws:iam::210987654321:user/u"}"#,
            "",
            &["user arn:aws:iam::210987654321:user/u"],
        ),
        (r#"{"Service": "logs.amazonaws.com"}"#, "", &["service logs.amazonaws.com"]),
        (
            r#"{"Service": "logs.amazonaws.com"}"#,
            r#""StringEquals": {"aws:SourceAccount": "123456789012"}"#,
            &none,
        ),
        (
            r#"{"Service": "logs.amazonaws.com"}"#,
            r#""StringEquals": {"aws:SourceAccount": "210987654321"}"#,
            &["service logs.amazonaws.com"],
        ),
        (
            r#"{"Service": "logs.amazonaws.com"}"#,
            r#""ArnLike": {"aws:SourceArn": "arn:aws:logs:*:123456789012:*"}"#,
            &none,
        ),
        (
            r#"{"Service": "logs.amazonaws.com"}"#,
            r#""StringEquals": {"kms:CallerAccount": "210987654321"}"#,
            &["service logs.amazonaws.com"],
        ),
        // A trusted value in a list must not hide the others.
        (
            r#"{"Service": "logs.amazonaws.com"}"#,
            r#""StringEquals": {"aws:SourceAccount": ["123456789012", "210987654321"]}"#,
            &["service logs.amazonaws.com"],
        ),
        (wildcard, r#""StringEquals": {"aws:SourceVpc": ["vpc-own", "vpc-1"]}"#, &limited),
        (wildcard, r#""StringEquals": {"aws:PrincipalOrgID": "o-own"}"#, &none),
        (wildcard, r#""StringEquals": {"aws:PrincipalOrgID": "o-other"}"#, &["any-account *"]),
        (wildcard, r#""ForAnyValue:StringLike": {"aws:PrincipalOrgPaths": "o-own/r-1/*"}"#, &none),
        (wildcard, r#""StringNotEquals": {"aws:PrincipalOrgID": "o-own"}"#, &public),
        (wildcard, r#""StringEquals": {"aws:SourceAccount": "123456789012"}"#, &none),
        (wildcard, r#""StringEquals": {"aws:SourceVpc": "vpc-own"}"#, &none),
        (wildcard, r#""StringEquals": {"aws:SourceVpc": "vpc-1"}"#, &limited),
        (wildcard, r#""StringLike": {"aws:SourceVpc": "*"}"#, &public),
        (wildcard, r#""IpAddress": {"aws:SourceIp": "203.0.113.0/24"}"#, &limited),
        (wildcard, r#""IpAddress": {"aws:SourceIp": "0.0.0.0/0"}"#, &public),
        (wildcard, r#""NotIpAddress": {"aws:SourceIp": "203.0.113.0/24"}"#, &public),
        (wildcard, r#""Bool": {"aws:SecureTransport": "true"}"#, &public),
        (
            wildcard,
            r#""ArnLike": {"aws:PrincipalArn": "arn:aws:iam::210987654321:role/ops-*"}"#,
            &["role arn:aws:iam::210987654321:role/ops-x", "account 210987654321"],
        ),
        (
            wildcard,
            r#""ArnLike": {"aws:PrincipalArn": "arn:aws:iam::123456789012:role/ops-*"}"#,
            &none,
        ),
        (
            wildcard,
            r#""StringEquals": {"aws:PrincipalAccount": "210987654321"}"#,
            &["account 210987654321"],
        ),
    ] {
        assert_eq!(
            summarize(BUCKET, &allow_get_object(principal, condition)),
            expected,
            "{principal} {condition}"
        );
    }
}

#[test]
fn handles_denies_and_trust_policies() {
    let deny = r#", {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "*",
        "Condition": {"StringNotEquals": {"aws:PrincipalOrgID": "o-own"}}}"#;
    assert!(summarize(BUCKET, &(allow_get_object(r#""*""#, "") + deny)).is_empty());
    let role = "arn:aws:iam::123456789012:role/r";
    let trust = |principal: &str, condition: &str| {
        format!(
            r#"{{"Effect": "Allow", "Principal": {principal}, "Action": "sts:AssumeRole",
                "Condition": {{{condition}}}}}"#
        )
    };
    let partner = r#"{"AWS": "210987654321"}"#;
    let report = analyze(role, &trust(partner, r#""StringEquals": {"sts:ExternalId": "s3cret"}"#));
    let access = &report.findings[0];
    assert_eq!(access.when.to_string(), "when StringEquals sts:ExternalId `s3cret`");
    assert_eq!(access.actions, ["sts:AssumeRole"]);
    assert_eq!(
        access.witness.to_string(),
        format!(
            "sts:AssumeRole on {role} by arn:aws:iam::210987654321:user/some-user with \
             sts:ExternalId = `s3cret`"
        )
    );
    assert_eq!(summarize(role, &trust(r#"{"AWS": "123456789013"}"#, "")), [""; 0]);
}

#[test]
fn an_rcp_leaves_only_service_linked_roles() {
    let compile = |statement: &str, kind| {
        let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{statement}]}}"#);
        let document = PolicyDocument::parse(&text, kind).unwrap();
        Arc::new(CompiledPolicy::compile(PolicySource::Resource("p".into()), &document))
    };
    for (denied, expected) in [("s3:*", Outcome::Proved), ("sqs:*", Outcome::Refuted)] {
        let deny = serde_json::json!({
            "Effect": "Deny", "Principal": "*", "Action": denied, "Resource": "*",
        });
        let rcps = vec![vec![compile(&deny.to_string(), PolicyKind::ResourceControl)]];
        let account = Account::empty("123456789012".parse().unwrap(), "aws").in_organization(
            None,
            Vec::new(),
            rcps,
        );
        for principal in ["*", "999999999999"] {
            let allow = serde_json::json!({
                "Effect": "Allow", "Principal": {"AWS": principal}, "Action": "s3:GetObject",
                "Resource": "*",
            });
            let policy = compile(&allow.to_string(), PolicyKind::Resource);
            let found =
                external_access(&account, &TrustZone::default(), "arn:aws:s3:::b", &policy, false);
            assert_eq!(found.outcome(Exposure::Account), expected, "{denied} {principal}");
            assert_eq!(found.outcome(Exposure::Any), Outcome::Refuted);
        }
    }
}
