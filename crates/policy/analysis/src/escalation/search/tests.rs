//! Tests that sharing work between principals saves work, and changes no result.

use core::cell::Cell;

use serde_json::{Value, json};
use tidegate_base::UnixMillis;

use super::*;
use crate::snapshot::{Account, AccountDetails};

fn arn(resource: &str) -> String {
    format!("arn:aws:iam::111111111111:{resource}")
}

/// Searches an account whose users and roles can all take over each other's roles, within a
/// boundary. Only the role `exempt` may remove it. Also returns a measure of the work.
fn search_delegation(size: usize, exempt: &str) -> (Report, usize) {
    let limit = json!({"Version": "2012-10-17", "Statement": [
        {
            "Effect": "Allow",
            "Action": ["iam:PutRolePolicy", "iam:PassRole", "lambda:*"],
            "Resource": "*",
        },
        {
            "Effect": "Allow",
            "Action": "iam:DeleteRolePermissionsBoundary",
            "Resource": "*",
            "Condition": {"ArnEquals": {"aws:PrincipalArn": arn(exempt)}},
        },
    ]});
    let principals = |kind: &str| -> Vec<Value> {
        let principal = |number| {
            json!({
                "Arn": arn(&format!("{kind}/{number}")),
                "AttachedManagedPolicies": [{"PolicyArn": arn("policy/limit")}],
                "PermissionsBoundary": {"PermissionsBoundaryArn": arn("policy/limit")},
                "AssumeRolePolicyDocument": {"Statement": {
                    "Effect": "Allow",
                    "Principal": {"Service": "lambda.amazonaws.com"},
                    "Action": "sts:AssumeRole",
                }},
            })
        };
        (0..size).map(principal).collect()
    };
    let details = json!({
        "UserDetailList": principals("user"),
        "RoleDetailList": principals("role"),
        "Policies": [{
            "Arn": arn("policy/limit"),
            "PolicyVersionList": [{"IsDefaultVersion": true, "Document": limit}],
        }],
    });
    let details = AccountDetails::parse(&details.to_string()).unwrap();
    let input = Account::new(&details, None).unwrap().into();
    let polls = Cell::new(0);
    let report = search(&input, &Options::new(Goal::Administrator, UnixMillis(0)), &|| {
        polls.set(polls.get() + 1);
        true
    });
    (report, polls.get())
}

#[test]
fn work_grows_slowly_when_all_principals_reach_all_roles() {
    let [small, large] = [20, 40].map(|size| {
        let (report, work) = search_delegation(size, "role/absent");
        assert_eq!(report.findings.len(), 2 * size);
        assert!(report.findings.iter().all(|finding| finding.outcome == Outcome::NoPath));
        work
    });
    // Without sharing, twice the principals take eight times the work.
    assert!(large < 4 * small, "{small}, then {large}");
}

#[test]
fn a_caller_that_a_condition_singles_out_has_its_own_class() {
    for (exempt, has_path) in [("role/3", 8), ("user/3", 1)] {
        let (report, _) = search_delegation(4, exempt);
        let paths = report.findings.iter().filter_map(|finding| finding.outcome.path());
        assert_eq!(paths.count(), has_path, "{exempt}");
    }
}

#[test]
fn expanding_long_patterns_can_be_stopped_between_phases() {
    let resource = format!("arn:aws:iam::*:role/{}", "${aws:PrincipalTag/a}".repeat(200));
    let own = json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Resource": resource});
    let document = json!({"Version": "2012-10-17", "Statement": vec![own; 20]});
    let details = json!({"UserDetailList": [{
        "Arn": arn("user/eve"),
        "Tags": [{"Key": "a", "Value": "a".repeat(250)}],
        "UserPolicyList": [{"PolicyName": "own", "PolicyDocument": document}],
    }]});
    let details = AccountDetails::parse(&details.to_string()).unwrap();
    let input = Account::new(&details, None).unwrap().into();
    let (options, is_running) = (Options::new(Goal::Administrator, UnixMillis(0)), Cell::new(true));
    let should_continue = || is_running.get();
    let engine = Engine::new(&input, &options, &should_continue);
    let eve = start(&engine, engine.accounts.entities().next().unwrap()).unwrap();
    assert_eq!(engine.allowed_patterns(&eve, "sts:AssumeRole").len(), 20);
    is_running.set(false);
    assert!(engine.allowed_patterns(&eve, "sts:AssumeRole").len() < 10);
    assert!(engine.meter.is_stopped());
}
