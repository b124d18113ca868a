//! Tests of the custom policy checks.

use serde_json::{Value, json};
use tidegate_policy::catalog::Catalog;

use super::*;

fn policy(statements: &[Value]) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

fn allow(resource: &str) -> Value {
    let arn = format!("arn:aws:s3:::{resource}");
    json!({"Effect": "Allow", "Action": "s3:GetObject", "Resource": arn})
}

fn with(mut statement: Value, element: &str, value: Value) -> Value {
    statement[element] = value;
    statement
}

fn deny(resource: &str) -> Value {
    with(allow(resource), "Effect", json!("Deny"))
}

fn when(operator: &str, key: &str, values: &[&str]) -> Value {
    with(allow("b/*"), "Condition", json!({operator: {key: values}}))
}

fn by(principal: &str, statement: Value) -> Value {
    with(statement, "Principal", json!({"AWS": principal}))
}

/// Returns the offending statements. Panics if the result is unknown.
fn offenders(result: Result<CheckResult, CheckError>) -> Vec<usize> {
    match result.unwrap() {
        CheckResult::Pass => Vec::new(),
        CheckResult::Fail(reasons) => {
            assert!(!reasons.is_empty());
            reasons.iter().map(|reason| reason.statement_index).collect()
        }
        CheckResult::Unknown(reason) => panic!("unknown: {reason}"),
    }
}

/// Checks that the change from `wide` to `narrow` is proved, and that the reverse is refuted.
#[track_caller]
fn check_narrows(wide: &[Value], narrow: &[Value]) {
    let has_principal = wide[0].get("Principal").is_some();
    let policy_type = if has_principal { PolicyType::Resource } else { PolicyType::Identity };
    let (wide, narrow) = (policy(wide), policy(narrow));
    assert_eq!(no_new_access(&wide, &narrow, policy_type, &|| true), Ok(CheckResult::Pass));
    assert_eq!(no_new_access(&narrow, &narrow, policy_type, &|| true), Ok(CheckResult::Pass));
    let reverse = no_new_access(&narrow, &wide, policy_type, &|| true);
    assert!(matches!(reverse, Ok(CheckResult::Fail(_))), "{reverse:?}");
}

#[test]
fn decides_changes_to_resources() {
    let home = "home/${aws:username}/*";
    check_narrows(&[allow("home/*")], &[allow(home)]);
    check_narrows(&[allow(home)], &[allow("home/${aws:username}/docs/*")]);
    check_narrows(&[allow(home)], &[allow(home), deny("home/payroll/*")]);
    check_narrows(&[allow(home), allow("${aws:PrincipalTag/team}/*")], &[allow(home)]);
    check_narrows(
        &[allow("*"), deny("home/${aws:userid}/k")],
        &[allow("*"), deny("home/${aws:userid}/*")],
    );
    check_narrows(&[allow("logs-*")], &[allow("logs-????/*")]);
    check_narrows(&[allow("*"), deny("a?")], &[allow("*"), deny("a*")]);
}

#[test]
fn decides_changes_to_conditions() {
    let prefix = |operator, values: &[&str]| [when(operator, "s3:prefix", values)];
    let home = "home/${aws:username}/*";
    check_narrows(&prefix("StringLike", &["", home]), &prefix("StringLike", &[home]));
    check_narrows(&prefix("StringLike", &["home/*"]), &prefix("StringLike", &[home]));
    check_narrows(&prefix("StringLikeIfExists", &[home]), &prefix("StringLike", &[home]));
    check_narrows(&prefix("StringNotLike", &[home]), &prefix("StringNotLike", &["home/*"]));
    check_narrows(&prefix("Null", &["false"]), &prefix("StringEquals", &["${aws:userid}"]));
    check_narrows(&prefix("StringEqualsIgnoreCase", &["k"]), &prefix("StringEquals", &["k", "K"]));
    let own = when("StringEquals", "aws:ResourceAccount", &["${aws:PrincipalAccount}"]);
    check_narrows(&[allow("b/*")], &[own]);
    check_narrows(
        &[allow("b/*")],
        &[when("StringNotEquals", "aws:PrincipalType", &["FederatedUser"])],
    );
    let tags = |keys: &[&str]| [when("ForAllValues:StringEquals", "aws:TagKeys", keys)];
    check_narrows(&tags(&["a", "b", "c", "d", "e", "f", "g"]), &tags(&["a", "b"]));
    let at_most = |operator, bound| [when(operator, "s3:max-keys", &[bound])];
    check_narrows(&at_most("NumericLessThan", "2"), &at_most("NumericLessThanEquals", "1"));
    let network = |block| [when("IpAddress", "aws:SourceIp", &[block])];
    check_narrows(&network("10.0.0.0/8"), &network("10.1.0.0/16"));
}

#[test]
fn decides_changes_to_principals() {
    let role = "arn:aws:iam::111122223333:role/ci";
    let to = |principal| [by(principal, allow("b/*"))];
    let anyone_if = |key, value| [by("*", when("StringLike", key, &[value]))];
    check_narrows(&to("111122223333"), &to(role));
    check_narrows(
        &to(role),
        &to("arn:aws:iam::111122223333:role/ci")
            .map(|s| with(s, "Condition", json!({"StringLike": {"aws:userid": "*:eve"}}))),
    );
    check_narrows(&to("111122223333"), &anyone_if("aws:PrincipalArn", role));
    check_narrows(&anyone_if("aws:PrincipalAccount", "1111*"), &to("111122223333"));
    // `NotPrincipal` does not exempt a principal that has a permissions boundary.
    let except = json!({"AWS": ["111122223333", "arn:aws:iam::111122223333:user/ada"]});
    let [ada] = to("arn:aws:iam::111122223333:user/ada");
    let ada = with(ada, "Condition", json!({"StringEquals": {"aws:PrincipalType": "User"}}));
    check_narrows(
        core::slice::from_ref(&ada),
        &[ada.clone(), with(deny("*"), "NotPrincipal", except)],
    );
}

#[test]
fn lists_every_offending_statement() {
    let new = [
        allow("a/k"),
        with(allow("b/*"), "Sid", json!("B")),
        deny("c/*"),
        allow("c/k"),
        allow("d"),
    ];
    let result =
        no_new_access(&policy(&[allow("a/*")]), &policy(&new), PolicyType::Identity, &|| true);
    let reason = |statement_index, id: Option<&str>| Reason {
        statement_index,
        statement_id: id.map(str::to_owned),
    };
    assert_eq!(result, Ok(CheckResult::Fail(vec![reason(1, Some("B")), reason(4, None)])));
}

#[test]
fn checks_listed_actions_and_resources() {
    let document =
        policy(&[allow("home/${aws:username}/*"), allow("logs/*"), deny("logs/secret*")]);
    let check = |actions: &[&str], resources: &[&str]| {
        let owned = |texts: &[&str]| texts.iter().map(ToString::to_string).collect::<Vec<_>>();
        access_not_granted(
            &document,
            PolicyType::Identity,
            &owned(actions),
            &owned(resources),
            NameValidator::new(Catalog::built_in(), false),
            &|| true,
        )
    };
    assert_eq!(offenders(check(&["S3:Get*"], &[])), [0, 1]);
    assert_eq!(offenders(check(&[], &["arn:aws:s3:::home/payroll/*"])), [0]);
    assert_eq!(check(&["s3:PutObject"], &[]), Ok(CheckResult::Pass));
    assert_eq!(check(&["s3:GetObject"], &["arn:aws:s3:::logs/secret/*"]), Ok(CheckResult::Pass));
    for result in [check(&[], &[]), check(&["GetObject"], &[]), check(&[], &["bucket"])] {
        assert!(matches!(result, Err(CheckError::InvalidParameter(_))), "{result:?}");
    }
}

#[test]
fn rejects_misspelled_actions() {
    let actions = ["sts:PassRole".to_owned()];
    let error = access_not_granted(
        &policy(&[allow("*")]),
        PolicyType::Identity,
        &actions,
        &[],
        NameValidator::new(Catalog::built_in(), false),
        &|| true,
    );
    assert!(error.unwrap_err().to_string().contains("did you mean `iam:PassRole`"));
}

#[test]
fn recognizes_public_access() {
    let is_public = |statements: &[Value]| {
        !offenders(no_public_access(&policy(statements), "AWS::S3::Bucket", &|| true)).is_empty()
    };
    for (operator, key, value, expected) in [
        ("Bool", "aws:SecureTransport", "true", true),
        ("StringEquals", "aws:PrincipalOrgID", "o-1", false),
        ("StringEqualsIfExists", "aws:PrincipalOrgID", "o-1", true),
        ("StringNotEquals", "aws:PrincipalAccount", "111122223333", true),
        ("StringEquals", "aws:PrincipalAccount", "${aws:ResourceAccount}", false),
        ("StringEquals", "aws:ResourceAccount", "111122223333", true),
        ("ArnLike", "aws:PrincipalArn", "arn:aws:iam::*:role/ci-*", true),
        ("ArnLike", "aws:PrincipalArn", "arn:aws:iam::111122223333:role/ci-*", false),
        ("ArnLike", "aws:SourceArn", "arn:aws:sns:*:111122223333:*", false),
        ("ForAllValues:StringLike", "aws:PrincipalOrgPaths", "o-1/*", true),
        ("ForAnyValue:StringLike", "aws:PrincipalOrgPaths", "o-1/*", false),
        ("StringLike", "aws:SourceVpc", "vpc-*", true),
        ("ArnLike", "aws:PrincipalArn", "arn:aws:iam", true),
        ("ArnLike", "aws:SourceArn", "arn:aws:sns:us-east-1", true),
        ("ArnLike", "aws:SourceArn", "arn:aws:s3:::photos", false),
        ("StringLike", "aws:PrincipalArn", "arn:*:*:*:role/ci", true),
        ("StringLike", "aws:PrincipalArn", "arn:aws:iam::111122223333:role/*", false),
        ("StringLike", "aws:SourceArn", "arn:aws:lambda:*:function:f", true),
        // Matches the aliases of a function named `111122223333` in any account.
        ("StringLike", "aws:SourceArn", "arn:aws:lambda:*:111122223333:*", true),
        ("StringEqualsIgnoreCase", "aws:userid", "Anonymous", true),
        ("StringLike", "aws:userid", "AROAEXAMPLE000000001:*", false),
        ("IpAddress", "aws:VpcSourceIp", "10.0.0.0/24", true),
        ("IpAddress", "aws:SourceIp", "0.0.0.0/1", true),
        ("IpAddress", "aws:SourceIp", "203.0.113.0/24", false),
    ] {
        let statement = by("*", when(operator, key, &[value]));
        assert_eq!(is_public(&[statement]), expected, "{operator} {key} {value}");
    }
    let blocks: Vec<String> = (1..64).map(|n| format!("{n}.0.0.0/8")).collect();
    let blocks: Vec<&str> = blocks.iter().map(String::as_str).collect();
    assert!(is_public(&[by("*", when("IpAddress", "aws:SourceIp", &blocks))]));
    assert!(!is_public(&[by("111122223333", allow("b/*"))]));
    let outside =
        with(when("StringNotEquals", "aws:SourceVpc", &["vpc-1"]), "Effect", json!("Deny"));
    assert!(!is_public(&[by("*", allow("b/*")), by("*", outside)]));
}

#[test]
fn shared_identity_provider_is_public_without_a_tenant() {
    let github = "token.actions.githubusercontent.com";
    for (issuer, claim, value, expected) in [
        (github, "aud", "sts.amazonaws.com", true),
        (github, "sub", "repo:*", true),
        (github, "sub", "repo:acme*", true),
        (github, "sub", "repo:*/app:ref:refs/heads/main", true),
        (github, "sub", "repo:acme/*", false),
        (github, "repository_owner_id", "42", false),
        ("gitlab.com", "sub", "project_path:*", true),
        ("gitlab.com", "sub", "project_path:acme/*", false),
        ("accounts.google.com", "oaud", "app", true),
        ("accounts.google.com", "aud", "app", false),
        ("idp.acme.example", "aud", "app", false),
    ] {
        let statement = json!({
            "Effect": "Allow",
            "Principal": {"Federated": format!("arn:aws:iam::111122223333:oidc-provider/{issuer}")},
            "Action": "sts:AssumeRoleWithWebIdentity",
            "Condition": {"StringLike": {format!("{issuer}:{claim}"): value}},
        });
        let result =
            no_public_access(&policy(&[statement]), "AWS::IAM::AssumeRolePolicyDocument", &|| true);
        assert_eq!(!offenders(result).is_empty(), expected, "{issuer}:{claim} {value}");
    }
}

#[test]
fn tag_keys_can_differ_only_in_case() {
    for key in ["aws:ResourceTag/env", "aws:RequestTag/env"] {
        let equals = |values: &[&str]| when("StringEquals", key, values);
        // With `Env=a` and `env=b`, neither of the separate statements applies.
        check_narrows(&[equals(&["a", "b"])], &[equals(&["a"]), equals(&["b"])]);
        check_narrows(&[allow("b/*")], &[equals(&["a"]), when("StringNotEquals", key, &["a"])]);
        let variable = format!("${{{key}}}");
        let prefix = |operator| when(operator, "s3:prefix", &[&variable]);
        check_narrows(&[allow("b/*")], &[prefix("StringEquals"), prefix("StringNotEquals")]);
    }
    // On a managed policy, the tag key `ENV` satisfies neither statement.
    let keys = |operator| when(operator, "aws:TagKeys", &["env"]);
    let old = policy(&[keys("ForAnyValue:StringEquals"), keys("ForAllValues:StringNotEquals")]);
    let result = no_new_access(&old, &policy(&[allow("b/*")]), PolicyType::Identity, &|| true);
    assert!(matches!(result, Ok(CheckResult::Unknown(_))), "{result:?}");
}

#[test]
fn too_many_principals_is_unknown() {
    let accounts: Vec<String> = (0..3_000).map(|n| format!("{n:012}")).collect();
    let document = policy(&[with(allow("b/*"), "Principal", json!({"AWS": accounts}))]);
    let result = no_public_access(&document, "AWS::S3::Bucket", &|| true);
    assert!(matches!(result, Ok(CheckResult::Unknown(_))), "{result:?}");
}

#[test]
fn rejects_unusable_policies() {
    let check =
        |text: &str| no_new_access(&policy(&[allow("*")]), text, PolicyType::Identity, &|| true);
    assert_eq!(check(&policy(&[deny("*")])), Err(CheckError::NoAllowStatement));
    assert!(matches!(check("{"), Err(CheckError::InvalidPolicy(_))));
}
