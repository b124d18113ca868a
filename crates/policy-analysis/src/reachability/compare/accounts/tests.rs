//! Tests for comparing two versions of an account.

use super::*;
use crate::reachability::AccessChange;

fn account(policy: &str, trusted: &str) -> Account {
    let text = format!(
        r#"{{"UserDetailList": [{{"Arn": "arn:aws:iam::123456789012:user/ada", "UserId": "AIDAADA",
            "UserPolicyList":
            [{{"PolicyName": "p", "PolicyDocument": {{"Statement": {{"Effect": "Allow",
              "Action": "{policy}", "Resource": "*"}}}}}}]}}],
          "RoleDetailList": [{{"Arn": "arn:aws:iam::123456789012:role/deploy",
            "RoleId": "AROADEPLOY", "AssumeRolePolicyDocument":
            {{"Statement": {{"Effect": "Allow", "Principal": {{"AWS": "{trusted}"}},
              "Action": "sts:AssumeRole"}}}}}}]}}"#
    );
    Account::new(&serde_json::from_str(&text).unwrap(), None).unwrap()
}

#[test]
fn compares_members_and_trust_policies() {
    let old = account("s3:GetObject", "arn:aws:iam::123456789012:user/ada");
    let new = account("s3:GetObjectAcl", "arn:aws:iam::111122223333:root");
    assert!(compare_accounts(&old, &old, None).differences.is_empty());
    let found = compare_accounts(&old, &new, None);
    let summaries: Vec<String> = found
        .differences
        .iter()
        .map(|d| {
            let (callers, actions) = (d.callers.join(" "), d.actions.join(" "));
            format!("{:?} {callers} {actions} on {}", d.change, d.witness.resource)
        })
        .collect();
    assert_eq!(
        summaries,
        [
            "Widened arn:aws:iam::123456789012:user/ada s3:GetObjectAcl on arn:aws:s3:::x/x",
            "Widened arn:aws:iam::111122223333:root sts:AssumeRole on \
             arn:aws:iam::123456789012:role/deploy",
            "Narrowed arn:aws:iam::123456789012:user/ada s3:GetObject on arn:aws:s3:::x/x",
            "Narrowed arn:aws:iam::123456789012:user/ada sts:AssumeRole on \
             arn:aws:iam::123456789012:role/deploy",
        ]
    );
    let only = compare_accounts(&old, &new, Some("arn:aws:iam::123456789012:role/deploy"));
    assert!(only.has_change(AccessChange::Widened) && only.differences.len() == 2);
}

#[test]
fn removing_a_role_narrows_only_sts_actions() {
    let with = account("s3:GetObject", "arn:aws:iam::123456789012:root");
    let mut without = account("s3:GetObject", "arn:aws:iam::123456789012:root");
    without.trust.clear();
    let found = compare_accounts(&with, &without, None);
    assert!(!found.has_change(AccessChange::Widened), "{:?}", found.differences);
    let actions: BTreeSet<&str> =
        found.differences.iter().flat_map(|d| d.actions.iter().map(String::as_str)).collect();
    assert!(actions.iter().all(|action| action.starts_with("sts:")), "{actions:?}");
    assert!(!compare_accounts(&without, &with, None).has_change(AccessChange::Narrowed));
}
