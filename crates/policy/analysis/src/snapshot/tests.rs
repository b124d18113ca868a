//! Tests for loading account details.

use super::*;
use crate::reachability::{
    AccessChange, Outcome, Target, compare_accounts, compare_organizations, who_can,
};

const DUMP: &str = concat!(
    r#"{
  "UserDetailList": [{"Path": "/team/", "UserName": "ada", "UserId": "AIDAADA",
    "Arn": "arn:aws:iam::123456789012:user/team/ada",
    "CreateDate": "2026-01-01T00:00:00+00:00", "GroupList": ["Ops"],
    "UserPolicyList": [{"PolicyName": "photos", "PolicyDocument":
      {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*",
        "Resource": "arn:aws:s3:::photos/*"}]}}],
    "AttachedManagedPolicies": [{"PolicyName": "ReadOnlyAccess",
      "PolicyArn": "arn:aws:iam::aws:policy/ReadOnlyAccess"}],
    "PermissionsBoundary": {"PermissionsBoundaryType": "Policy",
      "PermissionsBoundaryArn": "arn:aws:iam::123456789012:policy/own"},
    "Tags": [{"Key": "team", "Value": "red"}]}],
  "GroupDetailList": [{"Path": "/", "GroupName": "ops", "GroupId": "AGPAOPS",
    "Arn": "arn:aws:iam::123456789012:group/ops",
    "GroupPolicyList": [{"PolicyName": "logs", "PolicyDocument":
      "%7B%22Statement%22%3A%7B%22Effect%22%3A%22Allow%22%2C%22Action%22%3A"#,
    r#"%22logs%3A%2A%22%2C%22Resource%22%3A%22%2A%22%7D%7D"}],
    "AttachedManagedPolicies": []}],
  "RoleDetailList": [{"Path": "/ops/", "RoleName": "deploy", "RoleId": "AROADEPLOY",
    "Arn": "arn:aws:iam::123456789012:role/ops/deploy",
    "AssumeRolePolicyDocument": {"Statement": [{"Effect": "Allow",
      "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}]},
    "InstanceProfileList": [], "RolePolicyList": [],
    "AttachedManagedPolicies": [{"PolicyName": "own",
      "PolicyArn": "arn:aws:iam::123456789012:policy/own"}]}],
  "Policies": [{"PolicyName": "own", "Arn": "arn:aws:iam::123456789012:policy/own",
    "DefaultVersionId": "v2", "PolicyVersionList": [
    {"VersionId": "v1", "IsDefaultVersion": false,
      "Document": {"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}},
    {"VersionId": "v2", "IsDefaultVersion": true,
      "Document": {"Statement": {"Effect": "Allow", "Action": "s3:Get*", "Resource": "*"}}}]}]
}"#
);

fn read(text: &str) -> Result<Account, AccountError> {
    Account::new(&serde_json::from_str(text).unwrap(), None)
}

#[test]
fn compiles_members_and_policies() {
    let account = read(DUMP).unwrap();
    assert_eq!(account.id.to_string(), "123456789012");
    let found: Vec<(String, Vec<String>, Option<String>)> = account
        .members
        .iter()
        .map(|member| {
            let set = account.policy_set(member, None).unwrap();
            let names = set.identity.iter().map(|policy| policy.source().to_string());
            let boundary = set.boundary.as_ref().map(|policy| policy.text().to_owned());
            (member.arn.to_string(), names.collect(), boundary)
        })
        .collect();
    let own =
        r#"{"Statement": {"Effect": "Allow", "Action": "s3:Get*", "Resource": "*"}}"#.to_owned();
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    assert_eq!(
        found,
        [
            ("arn:aws:iam::123456789012:root".to_owned(), vec![], None),
            (
                "arn:aws:iam::123456789012:user/team/ada".to_owned(),
                names(&[
                    "user/ada/photos",
                    "arn:aws:iam::aws:policy/ReadOnlyAccess",
                    "group/ops/logs"
                ]),
                Some(own),
            ),
            (
                "arn:aws:iam::123456789012:role/ops/deploy".to_owned(),
                names(&["arn:aws:iam::123456789012:policy/own"]),
                None
            ),
        ]
    );
    assert_eq!(account.members[1].principal.tag("Team"), Some("red"));
    assert!(account.resource_policies.contains_key("arn:aws:iam::123456789012:role/ops/deploy"));
    let session = account.member("arn:aws:sts::123456789012:assumed-role/deploy/s1").unwrap();
    assert_eq!(&*session.principal.user_id, "AROADEPLOY:s1");
    assert_eq!(&*session.principal.principal_arn, "arn:aws:iam::123456789012:role/ops/deploy");
    assert!(account.member("arn:aws:iam::123456789012:user/ada").is_none());
}

#[test]
fn a_gap_makes_only_its_principal_unknown() {
    let complete = read(DUMP).unwrap();
    for (from, to, name) in [
        ("group/ops", "group/dev", "ada"),
        ("policy/ReadOnlyAccess", "policy/Deprecated", "ada"),
        (r#""Action": "s3:*""#, r#""Action": 1"#, "ada"),
        (r#""Action": "sts:AssumeRole""#, r#""Action": 1"#, "deploy"),
    ] {
        let account = read(&DUMP.replace(from, to)).unwrap();
        let rows = who_can(&account, &Target::new("sts:Get*", "*"));
        assert!(rows.iter().any(|row| row.unknown.is_some()), "{to}");
        for [old, new] in [[&complete, &account], [&account, &complete], [&account, &account]] {
            let found = compare_accounts(old, new, None);
            let names = found.unknown_principals.keys().filter_map(|arn| arn.rsplit('/').next());
            assert_eq!(names.collect::<Vec<_>>(), [name]);
            let versions = [old, new].map(|account| Snapshot::from(account.clone()));
            let all = compare_organizations(versions.each_ref(), None, &new.services, &|_, _| {});
            for change in [AccessChange::Widened, AccessChange::Narrowed] {
                assert_eq!([found.outcome(change), all.outcome(change)], [Outcome::Unknown; 2]);
            }
        }
    }
}

#[test]
fn rejects_ambiguous_details() {
    let twin = r#""UserDetailList": [{"Arn": "arn:aws:iam::123456789012:user/ADA"}, "#;
    for (from, to, expected) in [
        (r#""UserDetailList": ["#, twin, "the user `ada` is listed twice"),
        (r#""Tags": ["#, r#""Tags": [{"Key": "Team"}, "#, "the tag `team`"),
        ("false", "true", "the default version of the policy `own`"),
        (r#""Policies":"#, r#""NextToken": "a", "NextToken": null, "Policies":"#, "duplicate"),
        (r#""Action": "s3:*""#, r#""Action": "*", "Action": "s3:*""#, "duplicate"),
    ] {
        let error = AccountDetails::parse(&DUMP.replace(from, to)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(AccountDetails::parse(&format!("\u{feff}{DUMP}")).is_ok());
    let foreign = DUMP.replace("123456789012:role/ops", "210987654321:role/ops");
    assert!(matches!(read(&foreign), Err(AccountError::ForeignPrincipal(..))));
    assert!(matches!(read("{}"), Err(AccountError::UnknownAccount)));
}

#[test]
fn accepts_the_output_of_sdks() {
    let text = r#"{"IsTruncated": false, "Marker": null, "Policies": null, "RoleDetailList": [{
        "Arn": "arn:aws:iam::123456789012:role/web", "RoleId": "AROAWEB", "RoleName": "web",
        "CreateDate": 1.7e9, "Description": null, "Tags": null, "PermissionsBoundary": null,
        "RolePolicyList": null, "RoleLastUsed": {"LastUsedDate": null},
        "InstanceProfileList": [{"InstanceProfileId": "AIPAWEB", "CreateDate": {"seconds": 1},
            "Roles": [{"RoleId": "AROAWEB", "RoleName": "web"}]}]}]}"#;
    let details = AccountDetails::parse(text).unwrap();
    assert_eq!(details.role_detail_list[0].create_date, "1700000000");
    assert!(Account::new(&details, None).unwrap().members[1].has_instance_profile);
}
