//! Tests of `who_can` on a small account.

use super::*;
use crate::snapshot::AccountDetails;

fn policy(text: &str, kind: PolicyKind, source: PolicySource) -> Arc<CompiledPolicy> {
    Arc::new(CompiledPolicy::compile(source, &PolicyDocument::parse(text, kind).unwrap()))
}

fn account() -> Account {
    let user = |name: &str, policy: &str| {
        format!(
            r#"{{"Arn": "arn:aws:iam::123456789012:user/{name}", "UserId": "AIDA{name}",
                "UserPolicyList": [{{"PolicyName": "p", "PolicyDocument": {policy}}}]}}"#
        )
    };
    let role = |name: &str, policy: &str| {
        format!(
            r#"{{"Arn": "arn:aws:iam::123456789012:role/{name}", "RoleId": "AROA{name}",
            "AssumeRolePolicyDocument": {{"Statement": {{"Effect": "Allow", "Principal":
              {{"AWS": "arn:aws:iam::210987654321:root", "Service": "ec2.amazonaws.com"}},
              "Action": "sts:AssumeRole"}}}},
            "RolePolicyList": [{{"PolicyName": "p", "PolicyDocument": {policy}}}]}}"#
        )
    };
    let reads = r#"{"Statement": {"Effect": "Allow", "Action": "s3:Get*", "Resource": "*"}}"#;
    let mfa = r#"{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*",
        "Condition": {"Bool": {"aws:MultiFactorAuthPresent": "true"}}}}"#;
    let none = r#"{"Statement": {"Effect": "Allow", "Action": "ec2:*", "Resource": "*"}}"#;
    let text = format!(
        r#"{{"UserDetailList": [{}, {}, {}], "RoleDetailList": [{}]}}"#,
        user("ada", reads),
        user("bob", mfa),
        user("cy", none),
        role("deploy", reads)
    );
    let details: AccountDetails = serde_json::from_str(&text).unwrap();
    Account::new(&details, None).unwrap()
}

fn describe_access(account: &Account, target: &Target<'_>) -> Vec<String> {
    let describe = |access: &PrincipalAccess| {
        let own = if access.requires_caller_account_allow { ", if its account allows" } else { "" };
        format!("{} {}: {}{own}", access.caller.kind.name(), access.caller.name, access.verdict)
    };
    who_can(account, target).iter().map(describe).collect()
}

#[test]
fn lists_all_account_principals() {
    assert_eq!(
        describe_access(&account(), &Target::new("s3:GetObject", "arn:aws:s3:::b/k")),
        [
            "root arn:aws:iam::123456789012:root: always",
            "user arn:aws:iam::123456789012:user/ada: always",
            "user arn:aws:iam::123456789012:user/bob: when Bool aws:MultiFactorAuthPresent `true`",
            "user arn:aws:iam::123456789012:user/cy: never",
            "role arn:aws:iam::123456789012:role/deploy: always",
        ]
    );
}

#[test]
fn includes_principals_from_resource_policy() {
    let text = r#"{"Statement": [
        {"Effect": "Allow", "Principal": {"AWS": ["arn:aws:iam::123456789012:user/cy",
          "arn:aws:sts::123456789012:assumed-role/deploy/s1",
            "210987654321", "arn:aws:iam::210987654321:role/x/theirs"],
              "Service": "logs.amazonaws.com"}, "Action": "s3:PutObject", "Resource": "*"},
        {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "*",
          "Condition": {"StringEquals": {"aws:PrincipalOrgID": "o-1"}}},
        {"Effect": "Deny", "Principal": {"AWS": "arn:aws:iam::123456789012:root"}, "Action": "*",
          "Resource": "*", "Condition": {"Bool": {"aws:SecureTransport": "false"}}}]}"#;
    let bucket = policy(text, PolicyKind::Resource, PolicySource::Resource("b".into()));
    let target =
        Target { policy: Some(&bucket), ..Target::new("s3:PutObject", "arn:aws:s3:::b/k") };
    let https = "not Bool aws:SecureTransport `false`";
    let org = "StringEquals aws:PrincipalOrgID `o-1`";
    assert_eq!(
        describe_access(&account(), &target),
        [
            format!("root arn:aws:iam::123456789012:root: when {https}"),
            "user arn:aws:iam::123456789012:user/ada: never".to_owned(),
            format!(
                "user arn:aws:iam::123456789012:user/bob: when Bool aws:MultiFactorAuthPresent \
                 `true` and {https}"
            ),
            format!("user arn:aws:iam::123456789012:user/cy: when {https}"),
            "role arn:aws:iam::123456789012:role/deploy: never".to_owned(),
            format!("role-session arn:aws:sts::123456789012:assumed-role/deploy/s1: when {https}"),
            format!("any-account *: when {org}, if its account allows"),
            "anonymous anonymous: never".to_owned(),
            "account 210987654321: always, if its account allows".to_owned(),
            "role arn:aws:iam::210987654321:role/x/theirs: always, if its account allows"
                .to_owned(),
            "service logs.amazonaws.com: always".to_owned(),
        ]
    );
}

#[test]
fn only_trusted_principals_can_assume_role() {
    let role = "arn:aws:iam::123456789012:role/deploy";
    let allowed = |action, resource| {
        let mut lines = describe_access(&account(), &Target::new(action, resource));
        lines.retain(|line| !line.ends_with("never"));
        lines
    };
    for resource in [role, "arn:aws:iam::123456789012:role/*", "arn:aws:iam::*:role/d*", "*"] {
        assert_eq!(
            allowed("sts:AssumeRole", resource),
            [
                "account arn:aws:iam::210987654321:root: always, if its account allows",
                "service ec2.amazonaws.com: always",
            ]
        );
    }
    // The root user has other actions on the role, and its trust policy still applies.
    let any_action = allowed("*", role).join("\n");
    assert!(any_action.starts_with("root") && any_action.contains("210987654321"), "{any_action}");
}

#[test]
fn root_user_cannot_assume_role() {
    let text = r#"{"Statement": {"Effect": "Allow", "Principal": {"AWS": "123456789012"},
        "Action": "sts:AssumeRole"}}"#;
    let (mut account, role) = (account(), "arn:aws:iam::123456789012:role/deploy");
    let trust = policy(text, PolicyKind::Trust, PolicySource::Trust("deploy".into()));
    account.resource_policies.insert(role.to_owned(), trust.into());
    let rows = who_can(&account, &Target::new("sts:AssumeRole", role));
    assert!(rows.iter().all(|row| row.outcome == Outcome::Proved), "{rows:?}");
}

#[test]
fn omits_grants_that_allow_no_request() {
    let text = r#"{"Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "*",
          "Condition": {"StringEquals": {"s3:prefix": "a"}, "StringLike": {"s3:prefix": "b*"}}},
        {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "*",
          "Condition": {"StringEquals": {"s3:prefix": "c"}}},
        {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "*",
          "Condition": {"StringEquals": {"s3:prefix": "d"}}}]}"#;
    let bucket = policy(text, PolicyKind::Resource, PolicySource::Resource("b".into()));
    let target =
        Target { policy: Some(&bucket), ..Target::new("s3:PutObject", "arn:aws:s3:::b/k") };
    for row in who_can(&account(), &target) {
        let grants = row.grants.iter().filter(|part| part.policy_type == PolicyType::Resource);
        let indexes: Vec<usize> = grants.map(|part| part.statement.index).collect();
        assert_eq!(indexes, [1, 2], "{}", row.caller.name);
    }
}

#[test]
fn stopped_analysis_reports_every_member_as_unknown() {
    let (account, target) = (account(), Target::new("s3:GetObject", "arn:aws:s3:::photos/*"));
    let rows = who_can_while(&account, &target, &|| false);
    assert_eq!(rows.len(), account.members.len());
    assert!(rows.iter().all(|row| row.outcome == Outcome::Unknown && row.grants.is_empty()));
}

/// Checks the access of a user who is allowed everything under `condition`.
#[track_caller]
fn check_condition(target: &Target<'_>, condition: &str, expected: &str) {
    let words: Vec<&str> = condition.split(' ').collect();
    let document = json!({"Version": "2012-10-17", "Statement": {
        "Effect": "Allow", "Action": "*", "Resource": "*",
        "Condition": {words[0]: {words[1]: words[2]}},
    }});
    let mut account = account();
    let organization = tidegate_policy::Organization::new("o-1", "o-1/r-1/ou-1/");
    account.organization = Some(Arc::new(organization));
    account.members[1].policies[0].policy =
        policy(&document.to_string(), PolicyKind::Identity, PolicySource::Session(0)).into();
    account.members[4].principal = account.members[4].principal.clone().with_tags([("Team", "a")]);
    let rows = who_can(&account, target);
    assert!(rows[1].verdict.to_string().starts_with(expected), "{condition}: {}", rows[1].verdict);
    assert_ne!(rows[1].outcome, Outcome::Unknown, "{condition}");
}

#[test]
fn uses_the_owner_only_if_it_is_known() {
    let unknown = Target::new("s3:Get*", "arn:aws:s3:::b/*");
    let own = Target { owner: "123456789012".parse().ok(), ..unknown };
    let foreign = Target { owner: "210987654321".parse().ok(), is_policy_unknown: true, ..unknown };
    for (condition, if_own, if_foreign) in [
        ("StringNotEquals s3:ResourceAccount 123456789012", "never", "always"),
        ("StringEquals s3:ResourceAccount ${aws:PrincipalAccount}", "always", "never"),
        ("StringEquals aws:ResourceOrgID o-1", "always", "when"),
        ("ForAnyValue:StringLike aws:ResourceOrgPaths o-1/*/ou-1/*", "always", "when"),
        ("ForAnyValue:StringLike aws:ResourceOrgPaths o-1/*/ou-2/*", "never", "when"),
        ("StringEquals aws:ResourceTag/team a", "when", "when"),
    ] {
        check_condition(&own, condition, if_own);
        check_condition(&foreign, condition, if_foreign);
        check_condition(&unknown, condition, "when");
        check_condition(&Target { is_owner_assumed: true, ..own }, condition, "when");
    }
    // The requests of other services do not have the key.
    check_condition(&Target { action: "*", ..own }, "Null s3:ResourceAccount true", "when");
}

#[test]
fn uses_the_tags_of_users_and_roles() {
    for (action, entity, condition, expected) in [
        ("iam:DeleteRole", "role/deploy", "StringEquals aws:ResourceTag/team a", "always"),
        ("iam:DeleteRole", "role/deploy", "StringEquals iam:ResourceTag/team a", "always"),
        ("iam:DeleteRole", "role/deploy", "StringEquals iam:ResourceTag/team b", "never"),
        ("iam:DeleteRole", "role/deploy", "StringLike aws:Referer ${aws:ResourceTag/team}", "when"),
        ("iam:DeleteUser", "user/bob", "Null aws:ResourceTag/team false", "never"),
        ("iam:DeleteRole", "role/*", "StringEquals aws:ResourceTag/team b", "when"),
        ("iam:CreateRole", "role/deploy", "StringEquals aws:ResourceTag/team b", "when"),
        ("iam:PassRole", "role/deploy", "StringEquals aws:ResourceTag/team b", "when"),
    ] {
        let arn = format!("arn:aws:iam::123456789012:{entity}");
        check_condition(&Target::new(action, &arn), condition, expected);
    }
}
