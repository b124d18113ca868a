//! Checks that results depend on what a policy means, and not on how its JSON is spelled.

use serde_json::{Value, json};
use tidegate_policy::{PolicyKind, PolicySource, catalog::ServiceDefinitions};

use super::*;
use crate::{
    reachability::{
        AccessChange, CompareScope, Outcome, caller::unmentioned_account, compare,
        compare_accounts, compare_organizations, isolate_policy,
    },
    snapshot::{Account, AccountDetails, Snapshot},
};

const ADA: &str = "arn:aws:iam::123456789012:user/ada";
const ADA_ID: &str = "AIDAEXAMPLE0000000OLD";

/// Returns the JSON of a policy, in which each `~` is replaced by a backslash.
fn policy_text(statements: &Value) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string().replace('~', "\\")
}

fn trusts(principal: &str) -> Value {
    json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": principal}})
}

fn allows_if(condition: &Value) -> Value {
    json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Resource": "*", "Condition": condition})
}

fn user(id: &str, statements: &Value) -> Value {
    json!({"Arn": ADA, "UserId": id,
        "UserPolicyList": [{"PolicyName": "p", "PolicyDocument": policy_text(statements)}]})
}

fn role(account: &str, team: &str, trust: &Value) -> Value {
    json!({"Arn": format!("arn:aws:iam::{account}:role/deploy"), "RoleId": "AROADEPLOY",
        "Tags": [{"Key": "Team", "Value": team}], "AssumeRolePolicyDocument": policy_text(trust)})
}

fn account(users: &[Value], roles: &[Value]) -> Account {
    let details = json!({"UserDetailList": users, "RoleDetailList": roles});
    Account::new(&AccountDetails::parse(&details.to_string()).unwrap(), None).unwrap()
}

#[test]
fn a_changed_tag_matters_only_to_a_policy_that_reads_it() {
    for (key, value, expected) in [
        ("aws:ResourceTag/team", "red", Outcome::Unknown),
        ("IAM:resourcetag/TEAM", "red", Outcome::Unknown),
        ("aws:ResourceTag/t~u0065am", "red", Outcome::Unknown),
        ("sts:ExternalId", "${aws:ResourceTag/team}", Outcome::Unknown),
        ("aws:ResourceTag/teamwork", "red", Outcome::Proved),
        ("sts:ExternalId", "aws:ResourceTag/team", Outcome::Proved),
        ("sts:ExternalId", "r~u0065d", Outcome::Proved),
    ] {
        let ada = [user(ADA_ID, &allows_if(&json!({"StringEquals": {key: value}})))];
        let version = |team| account(&ada, &[role("123456789012", team, &trusts("123456789012"))]);
        let found = compare_accounts(&version("blue"), &version("red"), Some(ADA));
        assert_eq!(found.outcome(AccessChange::Widened), expected, "{key} {value}");
    }
}

#[test]
fn a_new_id_matters_to_a_trust_policy_in_another_account() {
    let mut by_condition = trusts("123456789012");
    by_condition["Condition"] = json!({"StringLike": {"aws:userid": "AIDA*NEW"}});
    for (trust, expected) in [
        (trusts("AIDAEXAMPLE0000000NEW"), Outcome::Unknown),
        (trusts("AIDAEXAMPLE0000000N~u0045W"), Outcome::Unknown),
        (by_condition, Outcome::Unknown),
        (trusts("AIDAEXAMPLE0000000BOB"), Outcome::Proved),
    ] {
        let version = |id| {
            let home = account(&[user(id, &allows_if(&json!({})))], &[]);
            Snapshot::from_iter([home, account(&[], &[role("222222222222", "red", &trust)])])
        };
        let versions = [&version(ADA_ID), &version("AIDAEXAMPLE0000000NEW")];
        let services = ServiceDefinitions::default();
        let found = compare_organizations(versions, None, &services, &|_, _| {});
        assert_eq!(found.outcome(AccessChange::Widened), expected, "{trust}");
    }
}

#[test]
fn an_escaped_account_is_mentioned() {
    for spelling in ["999999999999", "arn:aws:iam::99999999999~u0039:root"] {
        let text = policy_text(&trusts(spelling));
        let document = PolicyDocument::parse(&text, PolicyKind::Trust).unwrap();
        assert_eq!(unmentioned_account([&document], &[]).unwrap().as_str(), "999999999998");
    }
}

#[test]
fn a_value_that_looks_like_a_key_does_not_affect_a_loss() {
    let isolated = |condition: Value| {
        let text = policy_text(&allows_if(&condition));
        let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
        let policy = CompiledPolicy::compile(PolicySource::Session(0), &document);
        isolate_policy(&Arc::new(policy), PolicyKind::Identity)
    };
    let ada = Principal::user("123456789012".parse().unwrap(), "/", "ada", ADA_ID);
    let scope = CompareScope::for_principal(ada);

    for value in ["red", "aws:ResourceOrgID"] {
        let test = json!({"sts:ExternalId": value});
        let never = isolated(json!({"StringEquals": test, "StringNotEquals": test}));
        let losses = compare(&isolated(json!({})), &never, &scope).losses();
        assert!(!losses.is_empty() && losses.iter().all(|loss| loss.is_certain), "{value}");
    }
}
