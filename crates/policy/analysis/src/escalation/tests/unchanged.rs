//! Checks which edits need a search.

use super::{
    edit,
    scenario::{NOW, Scenario},
};
use crate::escalation::{UnchangedPaths, unchanged_paths};

const ACCOUNT: &str = "\
role/app: trust lambda.amazonaws.com; allow s3:GetObject on arn:aws:s3:::a; deny kms:Sign
role/admin: allow *; trust root
role/careful: allow * if aws:SourceVpc StringEquals vpc-1; allow sns:Publish; trust root
user/eve: in staff; allow iam:AddUserToGroup,sqs:SendMessage; attach policy/own
user/power: in readers; allow !glacier:*
group/staff: allow ecr:GetAuthorizationToken
group/readers: allow rds:Describe*
policy/own: allow logs:PutLogEvents
scp: allow *; deny s3:DeleteBucket";

fn compare(account: &str, edits: &str) -> Option<UnchangedPaths> {
    let old = Scenario::parse(account).snapshot();
    let new = Scenario::parse(&edits.split(" & ").fold(account.to_owned(), edit)).snapshot();
    unchanged_paths(&old, &new, NOW, &|| true)
}

#[test]
fn actions_that_no_path_uses_need_no_search() {
    for edits in [
        "~ s3:GetObject -> s3:*",
        "~ s3:GetObject -> s3:GetObject,lambda:GetFunction",
        "~ :::a; -> :::a,arn:aws:s3:::b;",
        "~ sqs:SendMessage -> sqs:*",
        "~ ecr:GetAuthorizationToken -> ecr:*",
        "~ logs:PutLogEvents -> logs:*",
    ] {
        let administrators = compare(ACCOUNT, edits).expect(edits).administrators;
        assert_eq!(Vec::from_iter(administrators), ["arn:aws:iam::111111111111:role/admin"]);
    }
}

#[test]
fn every_other_edit_needs_a_search() {
    for edits in [
        "~ s3:GetObject -> *",
        "~ s3:GetObject -> s*:Get*",
        "~ s3:GetObject -> !s3:GetObject",
        "~ s3:GetObject -> IAM:putrolepolicy",
        "~ s3:GetObject -> sso:*",
        "~ s3:GetObject -> ecs:Describe*",
        "~ s3:GetObject -> lambda:PublishVersion",
        "~ s3:GetObject -> glacier:*",
        "~ kms:Sign -> kms:Verify",
        "~ sns:Publish -> sns:*",
        "~ rds:Describe* -> rds:*",
        "~ logs:PutLogEvents -> iam:*",
        "~ iam:AddUserToGroup,sqs:SendMessage -> iam:AddUserToGroup on group/staff",
        "~ trust root -> trust b:root",
        "~ s3:DeleteBucket -> s3:DeleteObject",
        "+ role/app: tag team red",
        "+ role/app: attach policy/own",
        "+ role/new: trust root",
        "+ function:worker: runs lambda.amazonaws.com as role/admin",
    ] {
        assert!(compare(ACCOUNT, edits).is_none(), "{edits}");
    }
}

#[test]
fn any_action_matters_if_the_scps_allow_only_some_services() {
    let account = "user/eve: allow s3:GetObject\nscp: allow s3:*";
    assert!(compare(account, "~ s3:GetObject -> s3:*").is_none());
}
