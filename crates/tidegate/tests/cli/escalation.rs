//! `tidegate policy escalation` on edited copies of the examples.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{common::run, organization::edited};

const EXAMPLE: &str = include_str!("../../../../examples/escalation/account.json");
const USER: &str = "arn:aws:iam::111122223333:user";
const BOB: &str = r#""Sid": "ManageTeams","#;
const BOB_WITH_MFA: &str = r#""Condition": {"Bool": {"aws:MultiFactorAuthPresent": "true"}},"#;
const CHECK: &str = "--baseline baseline.json";
const UPDATE: &str = "--baseline baseline.json --update-baseline";

/// Runs the command on an account export. Returns the exit code, and stdout followed by stderr.
fn search(dir: &TempDir, account: &str, args: &str) -> (i32, String) {
    fs::write(dir.path().join("account.json"), account).unwrap();
    let command = format!("policy escalation --account account.json {args}");
    let (code, out, err) = run(dir.path(), command.trim_end());
    (code, out + &err)
}

#[track_caller]
fn check(dir: &TempDir, account: &str, args: &str, code: i32, expected: &str) {
    let (actual, text) = search(dir, account, args);
    assert!(actual == code && text.contains(expected), "{args}: exit code {actual}\n{text}");
}

fn example_with(from: &str, to: &str) -> String {
    assert!(EXAMPLE.contains(from), "{from}");
    EXAMPLE.replacen(from, to, 1)
}

#[test]
fn reports_each_principal_and_confirms_only_fully_replayed_paths() {
    let (code, text) = search(&TempDir::new().unwrap(), EXAMPLE, "--verify -o json");
    assert_eq!(code, 5, "{text}");
    let report: Value = serde_json::from_str(&text).unwrap();
    for (name, result, steps, confirmed) in [
        ("ada", "certain", 0, true),
        ("bob", "certain", 1, true),
        ("carol", "certain", 2, true),
        ("dave", "conditional", 1, false),
        ("erin", "no_path", 0, false),
    ] {
        let mut rows = report["findings"].as_array().unwrap().iter();
        let row = rows.find(|row| row["principal"] == format!("{USER}/{name}")).unwrap();
        let length = row["steps"].as_array().map_or(0, Vec::len);
        let actual = json!([row["result"], length, row["confirmed"]]);
        assert_eq!(actual, json!([result, steps, confirmed]), "{row:#}");
    }
    assert_eq!(report["ranking"][0]["paths"], 2);
    assert_eq!(report["ranking"][0]["statement"]["owner"], "arn:aws:iam::111122223333:role/deploy");
}

#[test]
fn options_select_the_principal_the_goal_and_the_format() {
    let dir = TempDir::new().unwrap();
    let scp = r#"{"Statement": {"Effect": "Allow", "NotAction": "iam:Add*", "Resource": "*"}}"#;
    fs::write(dir.path().join("scp.json"), scp).unwrap();
    for (args, code, expected) in [
        ("bob", 5, "allowed by statement 1 (ManageTeams) of the inline policy own of user/bob"),
        ("bob --scp scp.json", 0, "1 with no path"),
        ("carol --scp scp.json --verify", 5, "certain, confirmed on Tidegate"),
        ("carol --format mermaid", 5, r#"n1 -->|"sts#58;AssumeRole"| n2"#),
        ("dave --format mermaid", 5, "n0 -.->|"),
        ("erin", 0, "assumes: no SCPs or RCPs apply"),
        ("erin", 0, "none among the documented steps"),
        ("erin --action s3:GetObject --resource arn:aws:s3:::a/*", 5, "1. iam:PutUserPolicy"),
        ("erin --action s3:PutObject", 0, "the export has no resource policies"),
        ("erin --action s3:GetObjcet", 64, "did you mean"),
        ("erin --action s3:GetObject --resource photos", 64, "not an ARN"),
        ("erin --in-account 999999999999", 64, "not an active account"),
        ("nobody", 64, "was not found"),
    ] {
        check(&dir, EXAMPLE, &format!("--principal {USER}/{args}"), code, expected);
    }
    assert_eq!(run(dir.path(), "policy escalation --scp scp.json").0, 64);
}

#[test]
fn a_baseline_rejects_new_and_easier_paths() {
    let dir = TempDir::new().unwrap();
    check(&dir, EXAMPLE, CHECK, 1, "does not exist");
    check(&dir, &example_with(BOB, BOB_WITH_MFA), UPDATE, 0, "nothing new");
    check(&dir, EXAMPLE, CHECK, 5, "user/bob: certain");
    check(&dir, EXAMPLE, UPDATE, 0, "nothing new");
    check(&dir, EXAMPLE, &format!("{CHECK} --action s3:*"), 64, "is a baseline for administrator");
    let name = r#""UserName": "bob","#;
    for (from, to, code, expected) in [
        (BOB, BOB_WITH_MFA, 0, "nothing new"),
        ("iam:AddUserToGroup", "iam:GetGroup", 0, "has changed or is gone"),
        ("s3:Get*", "*", 5, "user/erin: certain"),
        (name, &format!(r#"{name} "GroupList": ["admins"],"#), 5, "111122223333  user/bob\n"),
        ("111122223333:root", "999999999999:root", 5, "999999999999"),
    ] {
        check(&dir, &example_with(from, to), CHECK, code, expected);
    }
}

#[test]
fn a_baseline_does_not_depend_on_the_order_of_the_input() {
    fn reverse(value: &mut Value) {
        match value {
            Value::Array(items) => {
                items.reverse();
                items.iter_mut().for_each(reverse);
            }
            Value::Object(members) => members.values_mut().for_each(reverse),
            _ => {}
        }
    }
    // `build` can assume either of two administrator roles.
    let build = r#""AWS": "arn:aws:iam::111122223333:role/build", "Service":"#;
    let mut account: Value = serde_json::from_str(&example_with(r#""Service":"#, build)).unwrap();
    // `bob` can call from either of two networks.
    let networks = ["10.0.0.0/8", "192.0.2.0/24"].map(|network| {
        let condition = json!({"IpAddress": {"aws:SourceIp": network}});
        json!({"Effect": "Allow", "Action": "iam:Add*", "Resource": "*", "Condition": condition})
    });
    account["UserDetailList"][1]["UserPolicyList"][0]["PolicyDocument"]["Statement"] =
        json!(networks);
    let dir = TempDir::new().unwrap();
    let [reversed, original] = [(); 2].map(|()| {
        reverse(&mut account);
        check(&dir, &account.to_string(), UPDATE, 0, "wrote");
        fs::read_to_string(dir.path().join("baseline.json")).unwrap()
    });
    assert_eq!(reversed, original);
}

#[test]
fn an_unknown_result_fails_unless_it_is_accepted() {
    let dir = TempDir::new().unwrap();
    let bob = format!("--work-limit 0 --principal {USER}/bob");
    check(&dir, EXAMPLE, &bob, 6, "unknown, because the search reached its work limit");
    check(&dir, EXAMPLE, &format!("{bob} --format mermaid"), 6, "work limit");
    check(&dir, EXAMPLE, &format!("--work-limit 0 {UPDATE}"), 6, "wrote");
    check(&dir, EXAMPLE, &format!("{bob} {CHECK}"), 6, "1 new result");
    check(&dir, EXAMPLE, &format!("--work-limit 0 {UPDATE} --accept-unknown"), 0, "wrote");
    check(&dir, EXAMPLE, &format!("{bob} {CHECK}"), 0, "1 unknown");
}

#[test]
fn follows_paths_across_accounts_and_fails_if_one_is_unread() {
    let dir = edited(&[]);
    fs::remove_file(dir.path().join("new/accounts/333333333333.json")).unwrap();
    for (args, code, expected) in [
        ("old --verify", 5, "user/ada: certain, on to another account, confirmed on Tidegate"),
        ("old --in-account 333333333333", 5, "1. sts:AssumeRole on arn:aws:iam::333333333333:"),
        ("old", 5, "999999999999:root may assume arn:aws:iam::222222222222:role/monitoring"),
        ("old", 5, "4 principals may also assume roles outside the organization"),
        (&format!("new {UPDATE}"), 6, "unknown: account 333333333333 was not read"),
    ] {
        let (actual, out, err) = run(dir.path(), &format!("policy escalation --export {args}"));
        assert!(actual == code && out.contains(expected), "{args}: {actual}\n{out}{err}");
    }
}
