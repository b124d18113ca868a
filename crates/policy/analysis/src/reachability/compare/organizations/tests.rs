//! Checks shared and simplified comparisons against the evaluator.

use std::collections::BTreeSet;

use serde_json::Value;
use tidegate_policy::{
    Action, Context, Organization, PolicyDocument, PolicyKind, PolicySource, Request, authorize,
};

use super::*;
use crate::{
    reachability::{AccessChange, Outcome},
    snapshot::AccountDetails,
};

const ACTIONS: [&str; 3] = ["s3:GetObject", "s3:PutObject", "sqs:SendMessage"];

fn document(effect: &str, action: &str, resource: &str, condition: &Value) -> Value {
    json!({"Version": "2012-10-17", "Statement":
        {"Effect": effect, "Action": action, "Resource": resource, "Condition": condition}})
}

/// Builds two accounts in `unit`, each with users that differ in one attribute or policy.
fn organization(unit: &str, level: &[&Value]) -> Snapshot {
    let compile = |text: &&Value| {
        let parsed = PolicyDocument::parse(&text.to_string(), PolicyKind::ServiceControl).unwrap();
        Arc::new(CompiledPolicy::compile(PolicySource::ServiceControl("p".into()), &parsed))
    };
    let accounts = ["111111111111", "222222222222"].map(|id| {
        let own = "arn:aws:s3:::b/${aws:username}";
        let users = [("ada", "s3:Get*", own), ("bob", "s3:Get*", own), ("eve", "sqs:*", "*")];
        let users = users.map(|(name, action, resource)| {
            let policy = document("Allow", action, resource, &json!({}));
            json!({"Arn": format!("arn:aws:iam::{id}:user/{name}"), "UserId": format!("AIDA{name}"),
                "Tags": [{"Key": "team", "Value": name}],
                "UserPolicyList": [{"PolicyName": "own", "PolicyDocument": policy}]})
        });
        let details = AccountDetails::parse(&json!({"UserDetailList": users}).to_string()).unwrap();
        let account = Account::new(&details, None).unwrap().in_organization(
            Some(Arc::new(Organization::new("o-1", unit))),
            vec![level.iter().map(compile).collect()],
            Vec::new(),
        );
        (account.id, account)
    });
    Snapshot { accounts: accounts.into(), unread: BTreeMap::new() }
}

/// Returns the principal, action and resource of each sample request that is allowed.
fn allowed(organization: &Snapshot) -> BTreeSet<(Arc<str>, &str, &str)> {
    let (mut all, context) = (BTreeSet::new(), Context::default());
    for account in organization.accounts.values() {
        for (member, name) in account.members.iter().flat_map(|m| ACTIONS.map(|a| (m, a))) {
            let action = Action::parse(name).unwrap();
            for resource in ["arn:aws:s3:::b/ada", "arn:aws:s3:::b/bob"] {
                let request = Request::new(&member.principal, &action, resource, &context);
                if authorize(&account.policy_set(member, None).unwrap(), &request).is_allowed() {
                    all.insert((Arc::clone(&member.arn), name, resource));
                }
            }
        }
    }
    all
}

#[test]
fn lists_exactly_the_principals_whose_decisions_change() {
    let all = document("Allow", "*", "*", &json!({}));
    let deny = |condition| document("Deny", "s3:GetObject", "*", &condition);
    let in_b = deny(json!({"ForAnyValue:StringEquals": {"aws:PrincipalOrgPaths": "b"}}));
    let but_bob = deny(json!({"StringNotEquals": {"aws:PrincipalTag/team": "bob"}}));
    let in_first = deny(json!({"ArnLike": {"aws:PrincipalArn": "arn:aws:iam::111111111111:*"}}));
    let on_ada = document("Deny", "s3:GetObject", "arn:aws:s3:::b/ada", &json!({}));
    let versions = [
        organization("a", &[&all, &in_b]),
        organization("b", &[&all, &in_b]),
        organization("a", &[&all, &but_bob]),
        organization("a", &[&all, &in_first]),
        organization("a", &[&all, &on_ada]),
        organization("a", &[&document("Allow", "s3:*", "*", &json!({}))]),
    ];
    for (n, old) in versions.iter().enumerate() {
        for (m, new) in versions.iter().enumerate().skip(n) {
            let result =
                compare_organizations([old, new], None, &ServiceDefinitions::default(), &|_, _| {});
            assert!(result.unknown.is_empty(), "{n} to {m}: {:?}", result.unknown);
            let (before, after) = (allowed(old), allowed(new));
            for (change, requests) in CHANGES.into_iter().zip([&after - &before, &before - &after])
            {
                let groups = result.groups.iter().filter(|g| g.kind == AccessKind::Identity);
                let found = groups.map(|g| &g.difference).filter(|d| d.change == change);
                assert_eq!(
                    found.flat_map(|d| &d.callers).collect::<BTreeSet<_>>(),
                    requests.iter().map(|request| &request.0).collect(),
                    "{n} to {m}, {change:?}"
                );
            }
        }
    }
}

#[test]
fn a_move_is_unknown_if_a_policy_tests_the_path_of_the_resource() {
    let condition = json!({"ForAnyValue:StringEquals": {"aws:ResourceOrgPaths": "b"}});
    let policy = document("Allow", "*", "*", &condition);
    let versions = ["a", "b"].map(|unit| organization(unit, &[&policy]));
    let result = compare_organizations(
        versions.each_ref(),
        None,
        &ServiceDefinitions::default(),
        &|_, _| {},
    );
    assert_eq!(result.outcome(AccessChange::Widened), Outcome::Unknown);
}

const BOB: &str = "arn:aws:iam::111111111111:user/bob";

/// Builds two accounts. Bob may do everything to a resource that is not tagged as locked. `role`
/// has the account of the only role, the principal that it trusts, and its tag.
fn with_role(role: Option<[&str; 3]>) -> Snapshot {
    let unlocked = json!({"StringNotEquals": {"aws:ResourceTag/state": "locked"}});
    let own = json!({"PolicyName": "p", "PolicyDocument": document("Allow", "*", "*", &unlocked)});
    let accounts = ["111111111111", "222222222222"].map(|id| {
        let bob = json!({"Arn": BOB, "UserId": "AIDABOB", "UserPolicyList": [own]});
        let role = role.filter(|[owner, ..]| *owner == id).map(|[_, trusted, tag]| {
            json!({"Arn": format!("arn:aws:iam::{id}:role/r"), "RoleId": "AROAR",
                "Tags": [{"Key": "state", "Value": tag}],
                "AssumeRolePolicyDocument": {"Statement": {"Effect": "Allow",
                    "Action": "sts:AssumeRole", "Principal": {"AWS": trusted}}}})
        });
        let users = BOB.contains(id).then_some(bob);
        let details =
            json!({"UserDetailList": users.as_slice(), "RoleDetailList": role.as_slice()});
        let details = AccountDetails::parse(&details.to_string()).unwrap();
        let account = Account::new(&details, id.parse().ok()).unwrap();
        (account.id, account)
    });
    Snapshot { accounts: accounts.into(), ..Snapshot::default() }
}

#[test]
fn one_principal_is_affected_by_roles_in_every_account() {
    for owner in ["111111111111", "222222222222"] {
        let trusts = |trusted| Some([owner, trusted, "open"]);
        for (old, new, expected) in [
            (trusts("999999999999"), trusts("111111111111"), Outcome::Refuted),
            (trusts("999999999999"), trusts("*"), Outcome::Refuted),
            (None, trusts(BOB), Outcome::Refuted),
            (Some([owner, "111111111111", "locked"]), trusts("111111111111"), Outcome::Unknown),
            (trusts("999999999999"), trusts("888888888888"), Outcome::Proved),
            (trusts(BOB), None, Outcome::Proved),
        ] {
            let (versions, services) = ([old, new].map(with_role), ServiceDefinitions::default());
            let [one, all] = [Some(BOB), None].map(|only| {
                compare_organizations(versions.each_ref(), only, &services, &|_, _| {})
                    .outcome(AccessChange::Widened)
            });
            assert!(one == expected && all >= one, "{old:?} to {new:?}: {one:?}, {all:?}");
        }
    }
}
