//! Replays known paths, and paths that were tampered with.

use serde_json::{Value, json};
use tidegate_model::{
    Command,
    compliance::{ChangeUserStatus, StatusChange, StatusUpdate},
};
use tidegate_policy_analysis::{
    escalation::{Call, Goal, Options, Path, search},
    export::OrganizationExport,
};

use super::{
    NOW,
    generator::{ACCOUNTS, allow, document, export},
    options,
};
use crate::{Outcome, Replay, Sandbox};

const ADA: &str = "arn:aws:iam::222222222222:user/ada";
const BOB: &str = "arn:aws:iam::222222222222:user/bob";
const ROLE: &str = "arn:aws:iam::222222222222:role/deploy";

fn deny(action: &str) -> Value {
    json!({"Effect": "Deny", "Action": action, "Resource": "*"})
}

/// Returns an organization in which `ada` has `statements`. The user `bob` is an administrator, and
/// the role `deploy`, which only Lambda can assume, can become one.
fn organization(statements: &[Value], scp: &[Value]) -> OrganizationExport {
    let inline = |all: &[Value]| json!([{"PolicyName": "own", "PolicyDocument": document(all)}]);
    let lambda = json!({"Service": "lambda.amazonaws.com"});
    let trust = json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": lambda});
    let member = json!({
        "UserDetailList": [
            {"Arn": ADA, "UserPolicyList": inline(statements)},
            {"Arn": BOB, "UserPolicyList": inline(&[allow("*")])},
        ],
        "RoleDetailList": [{
            "Arn": ROLE,
            "AssumeRolePolicyDocument": document(&[trust]),
            "RolePolicyList": inline(&[allow("iam:AttachRolePolicy")]),
        }],
    });
    export(&[json!({"UserDetailList": []}), member], &[&[allow("*")], scp].concat())
}

fn find(statement: Value, options: &Options) -> (Sandbox, Path) {
    let export = organization(&[statement], &[]);
    let report = search(&export.snapshot(|_| true).unwrap(), options, &|| true);
    let path = report.finding(ADA).unwrap().outcome.path().unwrap().clone();
    (Sandbox::from_export(&export, NOW).unwrap(), path)
}

/// Returns one letter for the outcome of each step, and one for the goal.
fn letters(replay: &Replay) -> String {
    let letter = |outcome: &Outcome| match outcome {
        Outcome::Replayed => 'R',
        Outcome::Assumed(_) => 'A',
        Outcome::NotReplayed(_) => '-',
        Outcome::Failed(_) => 'F',
    };
    replay.steps.iter().chain([&replay.goal]).map(letter).collect()
}

#[test]
fn rejects_tampered_paths() {
    let (sandbox, path) = find(allow("iam:UpdateAssumeRolePolicy"), &options());
    let check = |expected: &str, tamper: fn(&mut Path)| {
        let mut path = path.clone();
        tamper(&mut path);
        let replay = sandbox.replay(ADA, &path, &options());
        assert_eq!(letters(&replay), expected, "{replay:?}");
        assert_eq!(replay.is_confirmed(), !replay.has_failed());
    };
    check("RRRR", |_| {});
    // These two also show that the first replay left nothing behind.
    check("F---", |path| path.steps.swap(0, 1));
    check("RRF", |path| path.steps.truncate(2));
    check("F---", |path| path.steps[0].actor = BOB.into());
    check("F---", |path| path.steps[0].action = "iam:GetRole".into());
    check("F---", |path| path.steps[0].resource = ROLE.replace('2', "1"));
    check("RRF-", |path| path.steps[2].credentials = None);
    check("RRRF", |path| path.account = ACCOUNTS[0].into());
    check("RRRF", |path| {
        let policy = "arn:aws:iam::aws:policy/PowerUserAccess".into();
        path.steps[2].call = Call::AttachPolicy { policy };
    });
}

#[test]
fn enforces_denies_and_scps_in_an_export_and_in_one_account() {
    let put = allow("iam:PutUserPolicy");
    let (_, path) = find(put.clone(), &options());
    for (own, scp, expected) in [
        (allow("s3:*"), deny("s3:*"), "RR"),
        (allow("s3:*"), deny("iam:Put*"), "F-"),
        (deny("iam:Put*"), deny("s3:*"), "F-"),
        (deny("ec2:Run*"), deny("s3:*"), "RF"),
        (deny("s3:Get*"), deny("s3:*"), "RR"),
    ] {
        let (export, id) =
            (organization(&[put.clone(), own], &[scp]), ACCOUNTS[1].parse().unwrap());
        let details = export.accounts[&id].details.as_ref().unwrap();
        let account = &export.snapshot(|_| true).unwrap().accounts[&id];
        for copy in
            [Sandbox::from_export(&export, NOW), Sandbox::from_details(details, account, NOW)]
        {
            let replay = copy.unwrap().replay(ADA, &path, &options());
            assert_eq!(letters(&replay), expected, "{replay:?}");
            assert!(!format!("{replay:?}").contains("guardrail"), "{replay:?}");
        }
    }
}

#[test]
fn does_not_confirm_conditional_paths() {
    for (actions, expected) in [
        (json!(["iam:PassRole", "lambda:CreateFunction", "lambda:InvokeFunction"]), "-RR"),
        (json!("iam:CreateAccessKey"), "AR"),
        (json!("iam:UpdateLoginProfile"), "AR"),
    ] {
        let (sandbox, path) = find(allow(actions), &options());
        let replay = sandbox.replay(ADA, &path, &options());
        assert_eq!(letters(&replay), expected, "{replay:?}");
        assert!(!replay.is_confirmed() && !replay.has_failed());
    }
}

#[test]
fn assumes_only_the_conditions_that_a_step_states() {
    for condition in [
        json!({"Bool": {"aws:MultiFactorAuthPresent": "true"}}),
        json!({"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}),
    ] {
        let mut statement = allow("iam:PutUserPolicy");
        statement["Condition"] = condition;
        let (sandbox, mut path) = find(statement, &options());
        assert_eq!(letters(&sandbox.replay(ADA, &path, &options())), "AR");
        path.steps[0].conditions.clear();
        assert_eq!(letters(&sandbox.replay(ADA, &path, &options())), "F-");
    }
}

#[test]
fn excuses_only_the_listed_exceptions() {
    let power = json!({"Effect": "Allow", "NotAction": ["iam:*", "lambda:*"], "Resource": "*"});
    let (sandbox, mut path) = find(power, &options());
    assert_eq!(letters(&sandbox.replay(ADA, &path, &options())), "R");
    path.exceptions.remove("lambda:*");
    assert_eq!(letters(&sandbox.replay(ADA, &path, &options())), "F");
}

#[test]
fn checks_access_to_a_resource() {
    let goal = Goal::Access { action: "s3:Get*".into(), resource: "arn:aws:s3:::cards/*".into() };
    let options = Options::new(goal, NOW);
    let (sandbox, mut path) = find(allow("iam:PutUserPolicy"), &options);
    assert_eq!(letters(&sandbox.replay(ADA, &path, &options)), "RR");
    path.steps.clear();
    assert_eq!(letters(&sandbox.replay(ADA, &path, &options)), "F");
}

#[test]
fn does_not_refute_a_role_chain_that_is_too_long_for_tidegate() {
    let arn = |n: usize| format!("{ROLE}{n}");
    let role = |n: usize| {
        let previous = json!({"AWS": arn(n.saturating_sub(1))});
        let trust = json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": previous});
        json!({"Arn": arn(n), "AssumeRolePolicyDocument": document(&[trust])})
    };
    let member = json!({"RoleDetailList": (0..=25).map(role).collect::<Vec<_>>()});
    let export = export(&[json!({"UserDetailList": []}), member], &[allow("*")]);
    let options = Options::new(Goal::Principals([arn(25)].into()), NOW);
    let report = search(&export.snapshot(|_| true).unwrap(), &options, &|| true);
    let path = report.finding(&arn(0)).unwrap().outcome.path().unwrap();
    let replay = Sandbox::from_export(&export, NOW).unwrap().replay(&arn(0), path, &options);
    assert_eq!(letters(&replay).replace('R', ""), "-", "{replay:?}");
}

#[test]
fn a_service_user_can_get_a_session_with_mfa() {
    let mut with_mfa = allow("iam:PutUserPolicy");
    with_mfa["Condition"] = json!({"Bool": {"aws:MultiFactorAuthPresent": "true"}});
    let enroll = allow(["iam:CreateVirtualMFADevice", "iam:EnableMFADevice"].as_slice());
    let export = organization(&[enroll, with_mfa], &[]);
    let report = search(&export.snapshot(|_| true).unwrap(), &options(), &|| true);
    let path = report.finding(ADA).unwrap().outcome.path().unwrap();
    let mut sandbox = Sandbox::from_export(&export, NOW).unwrap();
    let update = StatusUpdate { is_service: Some(true), ..StatusUpdate::default() };
    let change =
        ChangeUserStatus { user: "ada".into(), change: Some(StatusChange::Update(update)) };
    sandbox.arrange(222_222_222_222, Command::ChangeUserStatus(change)).unwrap();
    let replay = sandbox.replay(ADA, path, &options());
    assert_eq!(letters(&replay), "RRRR", "{replay:?}");
}

#[test]
fn passes_the_arguments_of_the_last_request() {
    let trust = json!({
        "Effect": "Allow",
        "Action": "sts:AssumeRole",
        "Principal": {"AWS": ADA},
        "Condition": {"StringEquals": {"sts:ExternalId": "secret"}},
    });
    let role = json!({"Arn": ROLE, "AssumeRolePolicyDocument": document(&[trust])});
    let member = json!({"UserDetailList": [{"Arn": ADA}], "RoleDetailList": [role]});
    let export = export(&[json!({"UserDetailList": []}), member], &[allow("*")]);
    let options =
        Options::new(Goal::Access { action: "sts:AssumeRole".into(), resource: ROLE.into() }, NOW);
    let report = search(&export.snapshot(|_| true).unwrap(), &options, &|| true);
    let path = report.finding(ADA).unwrap().outcome.path().unwrap();
    let replay = Sandbox::from_export(&export, NOW).unwrap().replay(ADA, path, &options);
    assert!(replay.is_confirmed(), "{replay:?}");
}
