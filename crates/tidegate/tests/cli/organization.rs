//! The offline commands on edited copies of the export in `examples/organization`.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::run;

const BOB: &str = "arn:aws:iam::333333333333:user/bob";
const DEPLOY: &str = "arn:aws:iam::222222222222:role/deploy";
const REPORTS: &str = "arn:aws:iam::222222222222:role/reports";
const MOVE: Edit<'_> = ("parents.txt", "3 ou-ab12-research", "3 ou-ab12-workload");
const DENY_STS: &str = r#"{"Statement": {"Effect": "Deny", "Action": "sts:*", "Resource": "*"}}"#;
const PERIMETER: &str = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Resource": "*",
  "Action": "sts:AssumeRole",
  "Condition": {"StringNotEquals": {"aws:PrincipalOrgID": "o-a1b2c3d4e5"}}}}"#;

/// A file, a text in it and its replacement. The empty text is at the start of every file.
type Edit<'a> = (&'a str, &'a str, &'a str);

/// Copies the example to `old` and `new`, and edits `new`.
pub(crate) fn edited(edits: &[Edit<'_>]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/organization");
    for name in ["old", "new"] {
        let copy = Command::new("cp").arg("-R").arg(&example).arg(dir.path().join(name)).status();
        assert!(copy.unwrap().success());
    }
    for (file, from, to) in edits {
        let path = dir.path().join("new").join(file);
        let text = fs::read_to_string(&path).unwrap_or_default();
        assert!(text.contains(from), "{file} lacks {from}");
        fs::write(path, text.replacen(from, to, 1)).unwrap();
    }
    dir
}

/// Runs a `policy` command, and returns its exit code and JSON, which must say what is missing.
fn policy(dir: &TempDir, args: &str) -> (i32, Value) {
    let (code, out, err) = run(dir.path(), &format!("policy {args} -o json"));
    assert!(out.contains("the export has no resource policies"), "{args}: {out}{err}");
    (code, serde_json::from_str(&out).unwrap())
}

/// Returns one member of each object in a list.
fn column(list: &Value, member: &str) -> Value {
    list.as_array().unwrap().iter().filter_map(|item| item.get(member).cloned()).collect()
}

#[test]
fn a_move_changes_scps_and_trust_in_other_accounts() {
    let dir = edited(&[MOVE]);
    let (code, result) = policy(&dir, &format!("compare old new --principal {BOB}"));
    assert_eq!((code, &result["not_widened"]["result"]), (0, &json!("proved")));
    let actions = column(&result["differences"], "actions");
    assert_eq!(actions, json!([["s3:DeleteBucket"], ["sts:AssumeRole"]]));
    assert_eq!(policy(&dir, "compare new old --fail-on widened").0, 5);
    assert_eq!(policy(&dir, "compare old old --fail-on different").0, 0);
    let explain = format!("explain sts:AssumeRole {REPORTS} --principal {BOB} --export");
    assert_eq!(["old", "new"].map(|name| policy(&dir, &format!("{explain} {name}")).0), [0, 2]);
}

#[test]
fn an_rcp_locks_out_trusted_outsiders_but_not_service_linked_roles() {
    let dir = edited(&[("rcps/own.json", "", PERIMETER), ("attachments.txt", "", "own r-ab12\n")]);
    let (code, result) = policy(&dir, "compare old new --fail-on narrowed");
    assert_eq!(code, 5);
    let differences = result["differences"].to_string();
    assert!(differences.contains("role/monitoring") && differences.contains("any_caller"));
    assert!(!differences.contains("AutoScaling") && !differences.contains("111111111111"));
    // The vendor's users are locked out, but its service-linked roles are exempt.
    for (name, caller) in [("old", "999999999999:user/"), ("new", "999999999999:assumed-role/")] {
        let (_, result) = policy(&dir, &format!("external --export {name}"));
        let callers = column(&column(&result["access"], "witness"), "principal");
        assert_eq!(callers.as_array().unwrap().len(), 2);
        assert_eq!(callers[0], "autoscaling.amazonaws.com");
        assert!(callers[1].to_string().contains(caller), "{callers}");
    }
}

#[test]
fn callers_from_other_accounts_have_their_own_scps() {
    let dir = edited(&[("scps/sts.json", "", DENY_STS), ("attachments.txt", "", "sts r-ab12\n")]);
    let callers = |name, role| {
        let (_, result) = policy(&dir, &format!("who-can sts:AssumeRole {role} --export {name}"));
        column(&result["access"], "principal")
    };
    assert!(callers("old", REPORTS).to_string().contains(BOB));
    assert!(!callers("new", REPORTS).to_string().contains(BOB));
    // The management account is exempt.
    assert_eq!(callers("new", DEPLOY), json!(["arn:aws:iam::111111111111:user/ada"]));
}

#[test]
fn a_wildcard_lists_all_actions_with_an_example_from_each_group() {
    let dir = edited(&[("scps/p-protect1.json", "s3:DeleteBucket", "s3:Delete*")]);
    let (_, result) = policy(&dir, "compare old new");
    assert_eq!(column(&result["differences"], "access"), json!(["identity", "resource_policy"]));
    let (certain, possible) = (&result["differences"][0], &result["differences"][1]);
    for action in ["s3:DeleteObject", "s3:DeleteBucketPolicy"] {
        assert!(certain["actions"].as_array().unwrap().contains(&json!(action)), "{action}");
    }
    assert!(possible["witness"]["principal"].to_string().contains("/monitoring/"));
}

#[test]
fn changes_in_iam_are_compared_too() {
    let dir = edited(&[("accounts/222222222222.json", r#""ec2:*""#, r#""ec2:*", "sns:Publish""#)]);
    let (code, result) = policy(&dir, "compare old new --fail-on widened");
    assert_eq!((code, column(&result["differences"], "principals")), (5, json!([[DEPLOY]])));
}

#[test]
fn what_the_export_lacks_is_unknown() {
    let dir = edited(&[("unread.txt", "", "333333333333 AccessDenied")]);
    fs::remove_file(dir.path().join("new/accounts/333333333333.json")).unwrap();
    for command in [
        "compare old new --fail-on widened",
        "compare new new --fail-on narrowed",
        "who-can s3:GetObject --export new",
        "external --export new --fail-on public",
    ] {
        let (code, result) = policy(&dir, command);
        let unread = json!([{"account": "333333333333", "reason": "AccessDenied"}]);
        assert_eq!((code, &result["unread_accounts"]), (6, &unread), "{command}");
    }
    for command in [
        format!("what-can {BOB}"),
        format!("explain s3:GetObject --principal {BOB}"),
        format!("explain s3:GetObject --principal {DEPLOY} --resource-account 111111111111"),
    ] {
        let (code, _, err) = run(dir.path(), &format!("policy {command} --export new"));
        assert!(code == 6 && err.contains("is unknown because"), "{command}: {err}");
    }
}

#[test]
fn names_cannot_add_lines() {
    let dir = edited(&[MOVE, ("accounts.json", "sandbox", r"x\nforged\u001b")]);
    let (_, out, _) = run(dir.path(), "policy compare old new");
    assert!(out.contains("forged") && !out.contains("\nforged") && !out.contains('\u{1b}'));
}

#[test]
fn editing_mistakes_name_the_file() {
    for (file, from, to, problem) in [
        ("parents.txt", "", "333333333333 r-ab12\n", "line 7: `333333333333` already has a parent"),
        ("parents.txt", "3 ou-ab12-research", "3 Workloads", "not the ID of the root or of a unit"),
        ("parents.txt", "333333333333", "#", "has no parent"),
        ("parents.txt", "research r-ab12", "research ou-ab12-research", "cycle"),
        ("attachments.txt", "", "typo r-ab12\n", "no file scps/typo.json"),
        ("attachments.txt", "", "p-protect1 ou-typo\n", "`ou-typo` is not the ID"),
        ("attachments.txt", "", "p-protect1\n", "line 1: expected"),
        ("attachments.txt", "p-FullAWSAccess r-ab12", "", "at least one SCP"),
        ("roots.json", "ENABLED", "PENDING_DISABLE", "not enabled"),
        ("scps/p-protect1.json", "Deny", "deny", "Line 5"),
        ("accounts.json", "{", r#"{"NextToken": "x","#, "truncated"),
        ("accounts/222222222222.json", "{", r#"{"IsTruncated": true,"#, "truncated"),
        ("accounts/444444444444.json", "", "{}", "not in accounts.json"),
    ] {
        let (code, _, err) = run(edited(&[(file, from, to)]).path(), "policy compare old new");
        assert!(code == 1 && err.contains(file) && err.contains(problem), "{problem}: {err}");
    }
}

#[test]
fn compare_reports_misspelled_actions_and_unattached_policies() {
    let typo = ("scps/p-protect1.json", "s3:DeleteBucket", "iam:CreateAccesKey");
    let dir = edited(&[typo, ("scps/sts.json", "", DENY_STS)]);
    let (_, result) = policy(&dir, "compare old new");
    assert_eq!(column(&result["findings"], "code"), json!(["INVALID_ACTION"]));
    assert_eq!(result["unattached_policies"], json!(["sts"]));
    let (_, out, _) = run(dir.path(), "policy compare old new");
    assert!(out.contains("warning: `ProtectData` has INVALID_ACTION"), "{out}");
    assert!(out.contains("note: `sts` has no effect until"), "{out}");
    let (_, result) = policy(&dir, "compare new new");
    assert_eq!([&result["findings"], &result["unattached_policies"]], [&json!([]); 2]);
}

#[test]
fn compare_summarizes_actions_and_principals() {
    let text = |edit| run(edited(&[edit]).path(), "policy compare old new").1;
    let out = text(("scps/p-protect1.json", "s3:DeleteBucket", "*"));
    assert!(out.contains("newly denied: at least ") && out.contains(" services\n"), "{out}");
    assert!(out.find("role/deploy in").unwrap() < out.find("root in").unwrap(), "{out}");
    let out = text(("scps/p-protect1.json", "s3:DeleteBucket", "s3:Delete*"));
    assert!(out.contains("lose access: 2 principals; 2 more depending on"), "{out}");
}
