//! Tests of unknown condition keys and their look-ups.

use http::StatusCode;

use super::*;
use crate::s3::Profile;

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
    let all = ConditionKeys::new(&Services::default(), Profile::Moto);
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

#[test]
fn tags_and_inventory_fields_are_the_only_unknown_keys_of_s3() {
    let unknown = |profile| {
        let all = ConditionKeys::new(&Services::default(), profile);
        let mut keys = std::collections::BTreeSet::new();
        for action in include_str!("../../testdata/s3/actions.txt").split_whitespace() {
            // Inventories are forwarded only to moto.
            let is_forwarded = profile == Profile::Moto || action != "s3:PutInventoryConfiguration";
            if action.starts_with("s3:") && is_forwarded {
                keys.extend(all.of(&permission(action, "*"), &request("")).unknown);
            }
        }
        Vec::from_iter(keys)
    };
    let tags = ["aws:resourcetag/*", "s3:buckettag/*", "s3:existingobjecttag/*"];
    assert_eq!(unknown(Profile::Minio), tags);
    assert_eq!(unknown(Profile::Conservative), tags);
    assert_eq!(unknown(Profile::Garage), [""; 0]);
    assert_eq!(unknown(Profile::Moto)[3..], ["s3:inventoryaccessibleoptionalfields"]);
}

#[test]
fn object_tags_are_read_from_the_requested_version() {
    let target = |permission: &Permission, pattern, profile| {
        let lookup = KeyLookup::new(permission, pattern, profile)?;
        Some(lookup.request()?.unwrap().uri().to_string())
    };
    let (tag, moto) = ("s3:existingobjecttag/*", Profile::Moto);
    let mut get = permission("s3:GetObjectVersion", "arn:aws:s3:::photos/a b?");
    assert_eq!(target(&get, tag, moto), None);
    get.context.insert("s3:versionid".into(), vec!["v1".into()]);
    let object = target(&get, tag, moto).unwrap();
    assert!(object.starts_with("/photos/a%20b%3F?tagging") && object.ends_with("&versionId=v1"));
    assert!(target(&get, "s3:buckettag/*", moto).unwrap().starts_with("/photos?tagging"));
    assert_eq!(target(&get, tag, Profile::Conservative), None);
    let escape = permission("s3:GetObject", "arn:aws:s3:::photos/../other/a");
    assert_eq!(target(&escape, tag, Profile::SeaweedFs), None);
}

/// Returns the tags that the responses give a resource, or `None` if they remain unknown.
fn tags(resource: &str, responses: &[(u16, &str)]) -> Option<String> {
    let permission = permission("any:Action", &format!("arn:aws:{resource}"));
    let mut lookup = KeyLookup::new(&permission, "aws:resourcetag/*", Profile::Moto)?;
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
    let (bucket, table, parameter) = ("s3:::photos", "dynamodb:r:1:table/t", "ssm:r:1:parameter/p");
    let xml = "<Tagging><TagSet><Tag><Key>a&amp;</Key><Value/></Tag></TagSet></Tagging>";
    let first = r#"{"Tags": [{"Key": "a", "Value": "1"}], "NextToken": "x"}"#;
    let last = (200, r#"{"Tags": [{"Key": "b", "Value": "2"}]}"#);
    let missing = (400, r#"{"__type": "com.amazonaws#InvalidResourceId"}"#);
    for (resource, responses, expected) in [
        (bucket, &[(200, xml)][..], Some("a&=")),
        (bucket, &[(404, "<Error><Code>NoSuchTagSet</Code></Error>")], Some("")),
        (bucket, &[(404, "no route")], None),
        (bucket, &[(403, "<Error><Code>AccessDenied</Code></Error>")], None),
        (bucket, &[(200, "<ListBucketResult/>")], None),
        (table, &[(200, first), last], Some("a=1 b=2")),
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
