//! The losses that a new `Deny` causes.

use serde_json::{Value, json};
use tidegate_policy::{
    CompiledPolicy, Organization, PolicyDocument, PolicyKind, PolicySet, PolicySource, Principal,
};

use super::*;
use crate::reachability::{CompareScope, compare};

const SEND: &str = "sqs:SendMessage";
const QUEUE: &str = "arn:aws:sqs:eu-west-1:111111111111:q";

/// Returns the conditions of the losses. `test` is the operator, key and value of the `Deny`.
fn lost(action: &str, resource: &str, test: &str) -> String {
    let [operator, key, value] = test.split(' ').collect::<Vec<_>>().try_into().unwrap();
    let allow = json!({"Effect": "Allow", "Action": action, "Resource": resource});
    let deny = json!({"Effect": "Deny", "Action": "*", "Resource": "*",
        "Condition": {operator: {key: value}}});
    let [old, new] = [json!([allow]), json!([allow, deny])].map(|statements: Value| {
        let text = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
        let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
        let policy = CompiledPolicy::compile(PolicySource::Session(0), &document);
        PolicySet { identity: vec![policy.into()], ..PolicySet::default() }
    });
    let scope = CompareScope::for_principal(Principal {
        organization: Some(Organization::new("o-1", "o-1/r-1/").into()),
        ..Principal::user("111111111111".parse().unwrap(), "/", "ada", "AIDAADA")
    });
    let found = compare(&old, &new, &scope);
    assert!(!found.has_unknown(), "{resource}, {test}");
    assert!(!found.differences.is_empty() || !found.assumptions.is_empty());
    // New access never depends on a location.
    assert!(compare(&new, &old, &scope).has_change(AccessChange::Widened), "{resource}, {test}");
    let conditions = found.losses().into_iter().map(|l| l.condition.unwrap_or("certain".into()));
    conditions.collect::<Vec<_>>().join("; ")
}

#[test]
fn only_a_regional_resource_determines_the_region() {
    let possible = "when aws:RequestedRegion is not eu-west-1";
    for (action, resource, expected) in [
        (SEND, QUEUE, ""),
        ("*", QUEUE, ""),
        (SEND, "arn:aws:sqs:eu-west-1:*:${aws:username}-*", ""),
        (SEND, "arn:aws:sqs:us-east-1:111111111111:q", "certain"),
        (SEND, "arn:aws:sqs:*:111111111111:q", possible),
        (SEND, "*", possible),
        ("s3:GetObject", "arn:aws:s3:::b/*", possible),
        ("bedrock:InvokeModel", "arn:aws:bedrock:eu-west-1::foundation-model/*", possible),
        ("kms:Decrypt", "arn:aws:kms:eu-west-1:111111111111:key/k", ""),
        ("kms:ReplicateKey", "arn:aws:kms:eu-west-1:111111111111:key/k", possible),
        ("ec2:StopInstances", "arn:aws:ec2:eu-west-1:111111111111:instance/*", ""),
        ("ebs:GetSnapshotBlock", "arn:aws:ec2:eu-west-1::snapshot/*", possible),
        ("rds:*", "arn:aws:rds:us-east-1:111111111111:db:d", &format!("certain; {possible}")),
    ] {
        let found = lost(action, resource, "StringNotEquals aws:RequestedRegion eu-west-1");
        assert_eq!(found, expected, "{action} on {resource}");
    }
}

#[test]
fn an_arn_determines_the_owner() {
    let (account, organization) = ("aws:ResourceAccount 111111111111", "aws:ResourceOrgID o-1");
    let foreign = "arn:aws:sqs:*:222222222222:q";
    for (resource, test, expected) in [
        (QUEUE, account, ""),
        (QUEUE, organization, ""),
        (foreign, account, "certain"),
        (foreign, organization, "when aws:ResourceOrgID is not o-1"),
        ("*", account, "depending on the account that owns the resource"),
    ] {
        assert_eq!(lost(SEND, resource, &format!("StringNotEquals {test}")), expected, "{test}");
    }
}

#[test]
fn conditions_have_no_double_negatives() {
    for (test, expected) in [
        ("NotIpAddress aws:SourceIp 10.0.0.0/8", "aws:SourceIp is not in 10.0.0.0/8"),
        ("BoolIfExists aws:SecureTransport false", "aws:SecureTransport is false or missing"),
        ("Null aws:SourceVpc false", "aws:SourceVpc is set"),
        ("ForAllValues:StringNotLike aws:TagKeys a*", "no value of aws:TagKeys is like a*"),
        ("ForAnyValue:StringNotEquals aws:TagKeys a", "a value of aws:TagKeys is not a"),
    ] {
        assert_eq!(lost(SEND, QUEUE, test), format!("when {expected}"));
    }
}
