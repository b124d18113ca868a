//! Tests of the names that a query may use.

use super::*;

fn check(actions: &str, resources: &str, allow_unknown: bool) -> Result<(), NameError> {
    let actions: Vec<_> = actions.split_whitespace().collect();
    let resources: Vec<_> = resources.split_whitespace().collect();
    NameValidator::new(Catalog::built_in(), allow_unknown).access(&actions, &resources)
}

#[test]
fn accepts_names_that_can_match() {
    for (actions, resources) in [
        ("* *:* s3:Get* S3:getobject s?:*Object *:PassRole tidegate:CreateBackup", "*"),
        ("iam:GetAccountProperties", ""),
        ("", "arn:aws:kms:*:key/* arn:* *photos* arn:aws:*:::x arn:aws:iam::111122223333:root"),
        ("s3:GetObject", "arn:aws:s3:::b arn:aws:s3:::b/*"),
        ("s3:GetObject s3:ListBucket", "arn:aws:s3:::b"),
        ("s3:GetObject", "arn:aws:s3:::b*"),
        ("s3:ListBucket", "arn:aws:s3:us-east-1:111122223333:accesspoint/a"),
    ] {
        assert_eq!(check(actions, resources, false), Ok(()));
    }
}

#[test]
fn rejects_unknown_names_unless_they_are_allowed() {
    for (actions, resources, hint) in [
        ("secretmanager:GetSecretValue", "", "`secretsmanager:GetSecretValue`?"),
        ("secretmanager:*", "", "`secretsmanager:*`?"),
        ("s3:GetObject sts:PassRole", "", "`iam:PassRole`?"),
        ("iam:PassRolee", "", "`iam:PassRole`?"),
        ("s3:HeadObject", "", "`s3:GetObject`?"),
        ("s3:Gte*", "", "matches nothing"),
        ("*:NotInTheCatalogYet", "", "matches nothing"),
        ("shop:Refund", "", "matches nothing"),
        ("", "arn:aws:secretmanager:*:*:secret:*", "`secretsmanager`?"),
    ] {
        let error = check(actions, resources, false).unwrap_err().to_string();
        assert!(error.contains(hint) && error.contains("allow_unknown_actions"), "{error}");
        assert_eq!(check(actions, resources, true), Ok(()));
    }
}

#[test]
fn always_rejects_impossible_requests() {
    for (actions, resources, hint) in [
        ("GetObject", "", "expected `service:Name`"),
        ("", "photos/*", "not an ARN"),
        ("", "arn:aws:s3::photos", "not an ARN"),
        ("s3:GetObject s3:PutObject", "arn:aws:s3:::b", "`arn:aws:s3:::b/*`?"),
        ("s3:DeleteBucket", "arn:aws:s3:::b/*", "`arn:aws:s3:::b`?"),
    ] {
        let error = check(actions, resources, true).unwrap_err().to_string();
        assert!(error.contains(hint), "{error}");
    }
}
