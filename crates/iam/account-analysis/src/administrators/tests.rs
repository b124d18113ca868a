//! Tests of interrupted searches, of groups, and of the alarms' list of actions.

use std::cell::Cell;

use serde_json::json;
use tidegate_base::UnixMillis;
use tidegate_model::is_escalation_action;
use tidegate_policy_analysis::{escalation::STEP_ACTIONS, snapshot::Account};

use super::*;

const ACCOUNT: &str = "111111111111";
/// Each role's name, its only action and resource, and the expected result.
const ROLES: [(&str, &str, &str, Basis); 10] = [
    ("admin", "*", "*", Basis::FullAccess),
    ("deputy", "sts:AssumeRole", "arn:aws:iam::111111111111:role/admin", Basis::CertainPath),
    ("limited", "iam:PutGroupPolicy", "*", Basis::GrantingPolicy),
    ("helper", "sts:AssumeRole", "arn:aws:iam::111111111111:role/limited", Basis::GrantingRole),
    ("exit", "sts:AssumeRole", "arn:aws:iam::222222222222:role/far", Basis::OtherAccount),
    ("visitor", "sts:AssumeRole", "arn:aws:iam::111111111111:role/exit", Basis::OtherAccount),
    ("truster", "iam:UpdateAssumeRolePolicy", "arn:aws:iam::*:role/limited", Basis::CertainPath),
    ("assigner", "sso:CreateAccountAssignment", "*", Basis::Incomplete),
    ("group-renamer", "iam:UpdateGroup", "arn:aws:iam::*:group/*", Basis::NoPath),
    ("reader", "s3:GetObject", "*", Basis::NoPath),
];

fn arn(name: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:role/{name}")
}

fn input() -> Snapshot {
    trusting(ACCOUNT)
}

fn trusting(account: &str) -> Snapshot {
    let trust =
        json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": account}});
    let roles = ROLES.map(|(name, action, resource, _)| {
        let own = json!({"Effect": "Allow", "Action": action, "Resource": resource});
        json!({
            "RoleName": name,
            "RoleId": name,
            "Arn": arn(name),
            "AssumeRolePolicyDocument": {"Statement": trust},
            "RolePolicyList": [{"PolicyName": "own", "PolicyDocument": {"Statement": own}}],
        })
    });
    let details = serde_json::from_str(&json!({"RoleDetailList": roles}).to_string()).unwrap();
    Account::new(&details, None).unwrap().into()
}

#[test]
fn a_search_that_is_stopped_anywhere_is_unknown_and_can_be_resumed() {
    let (input, options) = (input(), Options::new(Goal::Administrator, UnixMillis(0)));
    let can_grant = |role: &str| role == arn("admin") || role == arn("limited");
    for limit in 0.. {
        let (mut found, polls) = (Administrators::default(), Cell::new(0));
        found.advance(&can_grant, &input, &options, &|| polls.replace(polls.get() + 1) < limit);
        let stopped = found.clone();
        found.advance(&can_grant, &input, &options, &|| true);
        for (name, _, _, expected) in ROLES {
            let (early, last) = (stopped.get(&arn(name)).status(), found.get(&arn(name)));
            assert_eq!(last.basis(), expected, "{name} after {limit} polls");
            assert!([AdministratorStatus::Unknown, last.status()].contains(&early), "{name}");
        }
        if stopped.is_finished() {
            assert!(limit > 0);
            break;
        }
    }
}

#[test]
fn alarms_cover_the_iam_actions_of_every_step() {
    // Alarms follow trust policies instead of STS actions. A new device belongs to nobody until
    // `iam:EnableMFADevice` is called, and a new group has no members or policies.
    let is_exempt = |action: &str| {
        action.starts_with("sts:")
            || ["iam:CreateVirtualMFADevice", "iam:CreateGroup"].contains(&action)
    };
    let missing: Vec<_> =
        STEP_ACTIONS.iter().filter(|a| !is_exempt(a) && !is_escalation_action(a)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn joining_a_group_of_limited_administrators_counts() {
    let group = |name: &str| format!("arn:aws:iam::{ACCOUNT}:group/{name}");
    let eve = format!("arn:aws:iam::{ACCOUNT}:user/eve");
    let policy =
        |name: &str, own| json!({"PolicyName": name, "PolicyDocument": {"Statement": own}});
    let all = policy("all", json!({"Effect": "Allow", "Action": "*", "Resource": "*"}));
    let deny = json!({"Effect": "Deny", "NotAction": "iam:AddUserToGroup", "Resource": "*"});
    let limited = vec![all, policy("deny", deny)];
    let join = |name| {
        let own =
            json!({"Effect": "Allow", "Action": "iam:AddUserToGroup", "Resource": group(name)});
        vec![policy("join", own)]
    };
    let rename = json!({"Effect": "Allow", "Action": "iam:UpdateGroup", "Resource": "*"});
    let power = json!({"Effect": "Allow", "NotAction": "iam:*", "Resource": "*"});
    for (own, expected) in [
        (join("admins"), Basis::CertainPath),
        (join("staff"), Basis::NoPath),
        ([join("team-*"), vec![policy("rename", rename)]].concat(), Basis::Incomplete),
        (vec![policy("power", power)], Basis::WithExceptions),
        // The membership adds no permission, but the search must not skip it.
        (limited.clone(), Basis::CertainPath),
    ] {
        let details = json!({
            "UserDetailList": [{"Arn": eve, "UserPolicyList": own}],
            "GroupDetailList": [
                {"GroupName": "admins", "Arn": group("admins"), "GroupPolicyList": limited},
                {"GroupName": "staff", "Arn": group("staff")},
            ],
        });
        let details = serde_json::from_str(&details.to_string()).unwrap();
        let input = Account::new(&details, None).unwrap().into();
        let options = Options::new(Goal::Administrator, UnixMillis(0));
        let mut found = Administrators::default();
        found.advance(&|arn| arn == group("admins"), &input, &options, &|| true);
        assert_eq!(found.get(&eve).basis(), expected, "{own:?}");
    }
}

#[test]
fn a_search_that_is_stopped_while_loading_still_examines_outside_principals() {
    let (input, options) =
        (trusting("222222222222"), Options::new(Goal::Administrator, UnixMillis(0)));
    let mut found = Administrators::default();
    found.advance(&|_| false, &input, &options, &|| false);
    found.advance(&|_| false, &input, &options, &|| true);
    assert!(found.has_outside_path);
}
