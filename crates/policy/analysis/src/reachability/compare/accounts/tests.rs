//! Tests for comparing two versions of an account.

use serde_json::{Value, json};
use tidegate_policy::{CompiledPolicy, PolicyKind, PolicySource};

use super::*;
use crate::{
    reachability::{AccessChange, Outcome, Target, compare_organizations, what_can, who_can},
    snapshot::Snapshot,
};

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
    without.resource_policies.clear();
    without.members.retain(|member| !member.is_any_session());
    let found = compare_accounts(&with, &without, None);
    assert!(!found.has_change(AccessChange::Widened), "{:?}", found.differences);
    let actions: BTreeSet<&str> =
        found.differences.iter().flat_map(|d| d.actions.iter().map(String::as_str)).collect();
    assert!(actions.iter().all(|action| action.starts_with("sts:")), "{actions:?}");
    assert!(!compare_accounts(&without, &with, None).has_change(AccessChange::Narrowed));
}

const ADA: &str = "arn:aws:iam::123456789012:user/ada";

/// Returns an account with a user and a role that both have the policy `own`. Their `team` tags
/// have the given values.
fn tagged_account(own: &Value, trust: &Value, [user_tag, role_tag]: [&str; 2]) -> Account {
    let policies = json!([{"PolicyName": "p", "PolicyDocument": {"Statement": own}}]);
    let details = json!({
        "UserDetailList": [{"Arn": ADA, "UserId": "AIDAADA", "UserPolicyList": policies,
            "Tags": [{"Key": "team", "Value": user_tag}]}],
        "RoleDetailList": [{"Arn": "arn:aws:iam::123456789012:role/deploy", "RoleId": "AROADEPLOY",
            "RolePolicyList": policies, "AssumeRolePolicyDocument": {"Statement": trust},
            "Tags": [{"Key": "team", "Value": role_tag}]}],
    });
    Account::new(&serde_json::from_str(&details.to_string()).unwrap(), None).unwrap()
}

fn statement(effect: &str, action: &str) -> Value {
    json!({"Effect": effect, "Action": action, "Resource": "*"})
}

fn trusts(principal: &str) -> Value {
    json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": principal}})
}

fn widened(old: &Account, new: &Account, only: Option<&str>) -> Outcome {
    compare_accounts(old, new, only).outcome(AccessChange::Widened)
}

#[test]
fn changed_tag_is_unknown_if_any_policy_can_test_it() {
    let if_red = |statement: &Value, key: &str| {
        let mut statement = statement.clone();
        statement["Condition"] = json!({"StringEquals": {format!("aws:{key}/team"): "red"}});
        statement
    };
    let (all, trust) = (statement("Allow", "*"), trusts(ADA));
    let (by_caller, by_resource) = (if_red(&all, "PrincipalTag"), if_red(&all, "ResourceTag"));
    let trusts_red = if_red(&trust, "PrincipalTag");
    for (old, new, trust, tags, expected) in [
        (&by_caller, &all, &trust, ["red", "blue"], Outcome::Unknown),
        (&all, &all, &trusts_red, ["red", "blue"], Outcome::Unknown),
        (&by_resource, &by_resource, &trust, ["blue", "red"], Outcome::Unknown),
        (&all, &all, &trust, ["red", "blue"], Outcome::Unknown),
        (&all, &all, &trust, ["blue", "red"], Outcome::Proved),
    ] {
        let (old, new) =
            (tagged_account(old, trust, ["blue"; 2]), tagged_account(new, trust, tags));
        assert_eq!(widened(&old, &new, Some(ADA)), expected, "{tags:?}");
        assert!(widened(&old, &new, None) >= expected);
    }
}

#[test]
fn removing_a_deny_lets_a_trusted_member_assume_a_role() {
    let account = |denied| tagged_account(&statement("Deny", denied), &trusts(ADA), ["red"; 2]);
    let (old, new) = (account("*"), account("s3:*"));
    assert_eq!(widened(&old, &new, None), Outcome::Refuted);
    assert_eq!(widened(&new, &old, None), Outcome::Proved);
}

#[test]
fn one_principal_includes_sessions_and_trust_policies() {
    let account =
        |action, trusted| tagged_account(&statement("Allow", action), &trusts(trusted), ["red"; 2]);
    let old = account("s3:GetObject", "111122223333");
    let session = "arn:aws:sts::123456789012:assumed-role/deploy/s1";
    assert_eq!(widened(&old, &account("s3:*", "111122223333"), Some(session)), Outcome::Refuted);
    assert_eq!(widened(&old, &account("s3:GetObject", ADA), Some(ADA)), Outcome::Refuted);
    assert_eq!(widened(&old, &account("s3:GetObject", ADA), Some(session)), Outcome::Proved);
}

#[test]
fn rcps_govern_only_the_resources_of_their_account() {
    const SEND: &str = "sqs:SendMessage";
    let rcp = json!({"Version": "2012-10-17", "Statement":
        {"Effect": "Deny", "Principal": "*", "Action": "sqs:*", "Resource": "*"}});
    let rcp = PolicyDocument::parse(&rcp.to_string(), PolicyKind::ResourceControl).unwrap();
    let rcp = Arc::new(CompiledPolicy::compile(PolicySource::ResourceControl("p".into()), &rcp));
    let account = |own: &Value| {
        let rcps = vec![vec![Arc::clone(&rcp)]];
        tagged_account(own, &trusts(ADA), ["red"; 2]).in_organization(None, Vec::new(), rcps)
    };
    let old = account(&statement("Allow", "s3:GetObject"));
    for (resource, expected) in [
        ("*", Outcome::Refuted),
        ("arn:aws:sqs:eu-west-1:999999999999:q", Outcome::Refuted),
        ("arn:aws:sqs:eu-west-1:999999999999:q:123456789012:a", Outcome::Refuted),
        ("arn:aws:sqs:eu-west-1:999999999999:s3:123456789012:a", Outcome::Refuted),
        ("arn:aws:sqs:eu-west-1:123456789012:q", Outcome::Proved),
        ("arn:aws:sqs:*:123456789012:*", Outcome::Proved),
    ] {
        let new = account(&json!({"Effect": "Allow", "Action": SEND, "Resource": resource}));
        assert_eq!(widened(&old, &new, None), expected, "{resource}");
        let grants = what_can(&new, &new.member(ADA).unwrap()).unwrap().grants;
        assert_eq!(grants.is_empty(), expected == Outcome::Proved, "{resource}");
        let rows =
            who_can(&new, &Target { is_policy_unknown: true, ..Target::new(SEND, resource) });
        let ada = rows.iter().find(|row| &*row.caller.name == ADA).unwrap();
        assert_eq!(ada.outcome, expected, "{resource}");
    }
}

#[test]
fn one_principal_can_be_an_outsider() {
    const EVE: &str = "arn:aws:iam::999999999999:user/eve";
    const SESSION: &str = "arn:aws:sts::999999999999:assumed-role/ci/s1";
    let old = account("s3:GetObject", ADA);
    for (trusted, only, expected) in [
        ("999999999999", EVE, Outcome::Refuted),
        (EVE, EVE, Outcome::Refuted),
        ("*", EVE, Outcome::Refuted),
        ("arn:aws:iam::999999999999:role/path/ci", SESSION, Outcome::Refuted),
        (EVE, SESSION, Outcome::Proved),
        (EVE, "sns.amazonaws.com", Outcome::Proved),
        ("111122223333", EVE, Outcome::Proved),
    ] {
        let new = account("s3:*", trusted);
        assert_eq!(widened(&old, &new, Some(only)), expected, "{trusted} {only}");
        let all = [old.clone(), new].map(Snapshot::from);
        let found = compare_organizations(all.each_ref(), Some(only), &old.services, &|_, _| {});
        assert_eq!(found.outcome(AccessChange::Widened), expected, "{trusted} {only}");
    }
}

#[test]
fn a_list_that_one_version_omits_is_unknown() {
    let old = account("s3:GetObject", ADA);
    let users = old.select(|member| !member.is_any_session(), None);
    let new = Account { omitted: vec!["RoleDetailList"], ..users };
    assert_eq!(widened(&old, &new, None), Outcome::Unknown);
    assert_eq!(widened(&new, &new, None), Outcome::Proved);
}
