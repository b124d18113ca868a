//! Tests of unknown condition keys and their look-ups.

use std::collections::BTreeMap;

use tidegate_base::UnixMillis;
use tidegate_gateway_protocol::{
    condition_keys::{ConditionKeys, RequestFacts},
    s3::Profile,
};

use super::*;
use crate::services::Services;

fn permission(action: &str, resource: &str) -> Permission {
    Permission { action: action.into(), resource: resource.into(), context: BTreeMap::new() }
}

fn request(operation: &str) -> RequestFacts<'_> {
    RequestFacts {
        operation,
        signature: None,
        is_secure: false,
        tls_version: None,
        now: UnixMillis(0),
    }
}

#[test]
fn only_keys_that_aws_sets_for_the_action_are_unknown() {
    let all = ConditionKeys::new(Services::default().determined_keys(), Profile::Moto);
    for (operation, action, key, is_unknown) in [
        ("GetObject", "s3:GetObject", "S3:existingObjectTag/team", true),
        ("GetObject", "s3:GetObject", "s3:BucketTag/team", true),
        ("GetObject", "s3:GetObject", "aws:ResourceTag/team", true),
        ("GetObject", "s3:GetObject", "s3:prefix", false),
        ("GetObject", "s3:GetObject", "s3:signatureAge", false),
        ("GetObject", "s3:GetObject", "aws:SourceArn", false),
        ("PutObject", "s3:PutObject", "s3:ExistingObjectTag/team", false),
        ("PutObject", "s3:PutObject", "s3:RequestObjectTag/team", false),
        ("PutObject", "s3:PutObject", "s3:x-amz-grant-read", false),
        ("SendMessage", "sqs:SendMessage", "aws:ResourceTag/team", true),
        ("ListQueues", "sqs:ListQueues", "aws:ResourceTag/team", false),
        ("Decrypt", "kms:Decrypt", "kms:ResourceAliases", true),
        ("Decrypt", "kms:Decrypt", "kms:ViaService", false),
        ("Decrypt", "kms:Decrypt", "kms:EncryptionContext:team", false),
        ("CreateGrant", "kms:CreateGrant", "kms:EncryptionContext:team", true),
        ("CreateKey", "kms:TagResource", "kms:KeySpec", false),
        ("TagResource", "kms:TagResource", "kms:KeySpec", true),
        ("GetParameter", "ssm:GetParameter", "ssm:resourceTag/team", true),
        ("GetSecretValue", "secretsmanager:GetSecretValue", "aws:TagKeys", false),
        ("GetItem", "dynamodb:GetItem", "dynamodb:LeadingKeys", false),
        ("GetItem", "dynamodb:GetItem", "dynamodb:FirstPartitionKeyValues", true),
        ("CreateFunction", "lambda:CreateFunction", "lambda:VpcIds", true),
        ("CreateFunction", "iam:PassRole", "iam:PassedToService", false),
        ("CreateFunction", "iam:PassRole", "iam:AssociatedResourceArn", true),
        ("New", "sqs:New", "sqs:NewKey", true),
    ] {
        let keys = all.of(&permission(action, "*"), &request(operation));
        assert_eq!(keys.pattern_of(key).is_some(), is_unknown, "{operation} {key}");
    }
}

/// Returns the tags that the responses give a resource, or `None` if they remain unknown.
fn tags(resource: &str, responses: &[(u16, &str)]) -> Option<String> {
    let permission = permission("any:Action", &format!("arn:aws:{resource}"));
    let mut lookup = KeyLookup::new(&permission, "aws:resourcetag/*")?;
    let mut progress = Progress::More;
    for (status, body) in responses {
        assert_eq!(progress, Progress::More);
        progress = lookup.resume(StatusCode::from_u16(*status).unwrap(), body.as_bytes());
    }
    assert_ne!(progress, Progress::More);
    let tags = lookup.into_values().into_iter().map(|(key, all)| format!("{key}={}", all.concat()));
    (progress == Progress::Done).then(|| tags.collect::<Vec<_>>().join(" "))
}

#[test]
fn only_a_clear_response_determines_tags() {
    let (table, parameter) = ("dynamodb:r:1:table/t", "ssm:r:1:parameter/p");
    let first = r#"{"Tags": [{"Key": "a", "Value": "1"}], "NextToken": "x"}"#;
    let last = (200, r#"{"Tags": [{"Key": "b", "Value": "2"}]}"#);
    let missing = (400, r#"{"__type": "com.amazonaws#InvalidResourceId"}"#);
    for (resource, responses, expected) in [
        (table, &[(200, first), last][..], Some("a=1 b=2")),
        (table, &[(200, first), missing], None),
        (table, &[(200, first); 8], None),
        (table, &[(200, "")], None),
        (parameter, &[missing, last], Some("b=2")),
        (parameter, &[last, missing], Some("b=2")),
        (parameter, &[last, (200, r#"{"TagList": []}"#)], None),
    ] {
        assert_eq!(tags(resource, responses).as_deref(), expected, "{responses:?}");
    }
}

#[test]
fn a_name_cannot_add_form_parameters_to_a_look_up() {
    let alarm = permission("any:Action", "arn:aws:cloudwatch:r:1:alarm:a&ResourceARN=other&");
    let lookup = KeyLookup::new(&alarm, "aws:resourcetag/*").unwrap();
    let body = lookup.request().unwrap().unwrap().into_body();
    assert!(!body.contains(&b'&'));
    let sent: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(sent, json!({ "ResourceARN": alarm.resource }));
}
