//! Offline policy analysis: `who-can`, `what-can`, `compare` and `external`.

use std::{fs, path::Path};

use serde_json::Value;

use crate::common::run;

const ACCOUNT: &str = r#"{"UserDetailList": [
  {"Arn": "arn:aws:iam::123456789012:user/ada", "UserId": "AIDAADA", "GroupList": ["ops"],
   "AttachedManagedPolicies": [{"PolicyName": "AmazonS3ReadOnlyAccess",
     "PolicyArn": "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"}]},
  {"Arn": "arn:aws:iam::123456789012:user/bob", "UserId": "AIDABOB"}],
 "GroupDetailList": [{"GroupName": "ops", "GroupPolicyList": [{"PolicyName": "own",
   "PolicyDocument": {"Version": "2012-10-17",
   "Statement": [{"Effect": "Allow", "Action": "s3:PutObject",
     "Resource": "arn:aws:s3:::photos/${aws:username}/*",
     "Condition": {"Bool": {"aws:SecureTransport": "true"}}}]}}]}],
 "RoleDetailList": [{"Arn": "arn:aws:iam::123456789012:role/deploy", "RoleId": "AROADEPLOY",
   "AssumeRolePolicyDocument":
   {"Version": "2012-10-17", "Statement": [{"Effect": "Allow",
     "Principal": {"AWS": "arn:aws:iam::210987654321:root"}, "Action": "sts:AssumeRole"}]}}]}"#;
const BUCKET: &str = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow",
  "Principal": "*",
  "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*",
  "Condition": {"StringEquals": {"aws:PrincipalOrgID": "o-own"}}}]}"#;
const ORG_CONDITION: &str = r#",
  "Condition": {"StringEquals": {"aws:PrincipalOrgID": "o-own"}}"#;
const READS: &str = r#"{"Version": "2012-10-17", "Statement": [
  {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}]}"#;

/// Creates a temporary directory of policy fixtures.
fn fixture_dir() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    write("account.json", ACCOUNT);
    write("bucket.json", BUCKET);
    write("open.json", &BUCKET.replace(ORG_CONDITION, ""));
    write("old.json", READS);
    write("new.json", &READS.replace("photos/*", "photos/2026/*"));
    write("same.json", &READS.replace("s3:GetObject", "S3:getobject"));
    write("tree/users/ada/reads.json", READS);
    write("tree/groups/ops/members", "ada\n");
    write("tree/groups/ops/all.json", &READS.replace("GetObject", "*"));
    write("tree/users/ada/boundary.json", &READS.replace("s3:GetObject", "s3:Get*"));
    write(
        "tree/roles/deploy/trust.json",
        &BUCKET
            .replace("s3:GetObject", "sts:AssumeRole")
            .replace(r#""Principal": "*""#, r#""Principal": {"AWS": "*"}"#)
            .replace(r#""Resource": "arn:aws:s3:::photos/*","#, ""),
    );
    dir
}

#[test]
fn who_can_lists_allowed_principals() {
    let dir = fixture_dir();
    let command = "policy who-can s3:PutObject arn:aws:s3:::photos/ada/k --account";
    let (code, out, err) = run(dir.path(), &format!("{command} account.json"));
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("when Bool aws:SecureTransport `true`") && out.contains(":root"), "{out}");
    assert!(!out.contains("user/bob"), "{out}");
    let (_, out, _) = run(dir.path(), &format!("{command} account.json --all -o json"));
    let json: Value = serde_json::from_str(&out).unwrap();
    let verdicts: Vec<(&str, &str)> = json["access"]
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| (entry["kind"].as_str().unwrap(), entry["verdict"].as_str().unwrap()))
        .collect();
    assert_eq!(
        verdicts,
        [("root", "always"), ("user", "when"), ("user", "never"), ("role", "never")]
    );
    assert_eq!(json["access"][1]["statements"][0]["policy"], "group/ops/own");
    let (code, out, _) = run(
        dir.path(),
        "policy who-can sts:AssumeRole arn:aws:iam::123456789012:role/deploy --account \
         account.json",
    );
    assert!(
        code == 0 && out.contains("210987654321:root") && out.contains("if its own account"),
        "{out}"
    );
    let (_, out, _) = run(dir.path(), "policy who-can sts:AssumeRole --account account.json");
    assert!(out.contains("on arn:aws:iam::123456789012:role/deploy"), "{out}");
    let (code, _, err) = run(dir.path(), "policy who-can GetObject --account account.json");
    assert!(code == 64 && err.contains("invalid action"), "{code} {err}");
    // A policy file for a role is its trust policy, which must allow even the root user.
    let (code, out, _) = run(
        dir.path(),
        "policy who-can sts:TagSession arn:aws:iam::123456789012:role/new --account account.json \
         --resource-policy tree/roles/deploy/trust.json",
    );
    assert!(code == 0 && out.starts_with("none of"), "{out}");
    fs::write(dir.path().join("empty.json"), r#"{"UserDetailList": []}"#).unwrap();
    let (code, _, err) = run(dir.path(), &format!("{command} empty.json"));
    assert!(code == 1 && err.contains("cannot determine the account ID"), "{code} {err}");
}

#[test]
fn reads_account_from_directory() {
    let dir = fixture_dir();
    let command = "policy what-can arn:aws:iam::123456789012:user/ada --account tree";
    let (code, _, err) = run(dir.path(), command);
    assert!(code == 64 && err.contains("--account-id"), "{err}");
    let (code, out, err) = run(dir.path(), &format!("{command} --account-id 123456789012 -o json"));
    assert_eq!(code, 0, "{err}");
    let json: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(json["grants"][0]["action"], "s3:GetObject");
    assert_eq!(json["grants"][1]["when"], "action `s3:Get*`");
    assert_eq!(json["services"][0]["service"], "s3");
    let (code, out, _) = run(dir.path(), &format!("{command} --account-id 123456789012 --expand"));
    assert!(code == 0 && out.contains("s3:GetObjectAcl") && !out.contains("s3:PutObject"), "{out}");
}

#[test]
fn rejects_accounts_that_would_be_read_partially() {
    let truncated = ACCOUNT.replacen('{', r#"{"IsTruncated": true, "#, 1);
    let first_page = ACCOUNT.replacen('{', r#"{"NextToken": "a", "#, 1);
    for (account, file, text, expected) in [
        ("a", "a/user/ada/reads.json", READS, "unexpected `a/user`"),
        ("a", "a/users/ada.json", READS, "unexpected `a/users/ada.json`"),
        ("a", "a/users/ada/more/reads.json", READS, "unexpected `a/users/ada/more`"),
        ("a.json", "a.json", BUCKET, "expected `UserDetailList`"),
        ("a.json", "a.json", truncated.as_str(), "truncated"),
        ("a.json", "a.json", first_page.as_str(), "truncated"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        let command = format!("policy external --account {account} --account-id 123456789012");
        let (code, out, err) = run(dir.path(), &command);
        assert!(code == 1 && err.contains(expected), "{file}: {out}{err}");
    }
}

#[test]
fn account_directory_includes_every_user() {
    let dir = fixture_dir();
    let tree = dir.path().join("tree");
    fs::create_dir(tree.join(".git")).unwrap();
    fs::write(tree.join("README.md"), "").unwrap();
    fs::write(tree.join("groups/ops/members"), "ada\nbob\n").unwrap();
    fs::create_dir(tree.join("users/ada.king")).unwrap();
    fs::write(tree.join("users/ada.king/reads.json"), READS).unwrap();
    let command = "policy who-can s3:GetObject --account tree --account-id 123456789012";
    let (code, out, err) = run(dir.path(), command);
    assert_eq!(code, 0, "{err}");
    assert!(out.contains(":user/bob ") && out.contains(":user/ada.king "), "{out}");
}

#[test]
fn compare_honors_fail_on() {
    let dir = fixture_dir();
    let (code, out, err) = run(dir.path(), "policy compare old.json new.json --fail-on narrowed");
    assert_eq!(code, 5, "{err}");
    assert!(out.starts_with("newly denied: s3:GetObject\n") && out.contains("photos/x"), "{out}");
    let (code, _, _) = run(dir.path(), "policy compare old.json new.json --fail-on widened");
    assert_eq!(code, 0);
    let (code, _, _) = run(dir.path(), "policy compare new.json old.json --fail-on widened");
    assert_eq!(code, 5);
    let ada = "--principal arn:aws:iam::123456789012:user/ada";
    let (code, out, _) =
        run(dir.path(), &format!("policy compare old.json same.json --fail-on different {ada}"));
    assert!(code == 0 && out.starts_with("equal: no request is decided differently\nassumes: "));
    let (_, out, _) = run(dir.path(), &format!("policy compare old.json new.json {ada} -o json"));
    let json: Value = serde_json::from_str(&out).unwrap();
    let difference = &json["differences"][0];
    assert_eq!(difference["change"], "narrowed");
    assert_eq!(difference["witness"]["resource"], "arn:aws:s3:::photos/x");
    assert_eq!(json["limits"], serde_json::json!([]));
    let (code, out, _) = run(dir.path(), "policy compare account.json account.json");
    assert!(code == 0 && out.starts_with("equal: no request is decided differently\nassumes: "));
    let (code, _, err) = run(dir.path(), "policy compare account.json old.json");
    assert!(code == 64 && err.contains("cannot compare an account with a policy"), "{err}");
}

#[test]
fn external_distinguishes_public_from_trusted() {
    let dir = fixture_dir();
    let command = "policy external --account account.json --org o-own=o-own/r-1/ \
         --resource-policy arn:aws:s3:::photos=";
    let (code, out, err) = run(dir.path(), &format!("{command}bucket.json --fail-on public"));
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("role/deploy") && !out.contains("s3:::photos"), "{out}");
    let (code, out, _) = run(dir.path(), &format!("{command}open.json --fail-on public"));
    assert!(code == 5 && out.contains("public: anonymous"), "{out}");
    let (code, _, _) =
        run(dir.path(), &format!("{command}bucket.json --trust 210987654321 --fail-on any"));
    assert_eq!(code, 0);
    let (code, _, err) = run(dir.path(), "policy external");
    assert!(code == 64 && err.contains("--account or --resource-policy is required"), "{err}");
}

/// Writes a policy with the given statements.
fn write_policy(dir: &Path, name: &str, statements: &[&str]) {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{}]}}"#, statements.join(","));
    fs::write(dir.join(name), text).unwrap();
}

#[test]
fn compare_refutes_widening_for_any_caller_and_variable() {
    let reads =
        r#"{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::home/*"}"#;
    let when = |condition: &str| {
        format!(
            r#"{{"Effect": "Allow", "Action": "*", "Resource": "*", "Condition": {condition}}}"#
        )
    };
    let ci = when(r#"{"StringLike": {"aws:PrincipalArn": "*:role/ci-*"}}"#);
    let eve = when(
        r#"{"StringEquals": {"aws:username": "eve", "aws:PrincipalAccount": "210987654321"}}"#,
    );
    let session = when(r#"{"StringLike": {"aws:userid": "*:eve@example.com"}}"#);
    let payroll = reads.replace("Allow", "Deny").replace("home/*", "home/payroll/*");
    let home = reads.replace("home/*", "home/${aws:username}/*");
    let team = reads.replace("home/*", "home/${aws:PrincipalTag/team}/*");
    let trust =
        r#"{"Effect": "Allow", "Principal": {"AWS": "123456789012"}, "Action": "sts:AssumeRole"}"#;
    let others = r#"{"Effect": "Allow", "Principal": "*", "NotAction": "sts:AssumeRole"}"#;
    let partner = trust.replace("123456789012", "210987654321");
    let bucket = |arn| reads.replace('{', &format!(r#"{{"Principal": {{"AWS": "{arn}"}}, "#));
    let (reader, role) = (bucket("210987654321"), bucket("arn:aws:iam::123456789012:role/own"));
    let cases: [(&[&str], &[&str], &str); 8] = [
        (&[reads], &[reads, &ci], "assumed-role/ci-"),
        (&[reads], &[reads, &eve], "210987654321:user/eve"),
        (&[reads], &[reads, &session], "/eve@example.com"),
        (&[reads, &payroll], &[&home], "user/payroll"),
        (&[reads, &payroll], &[&team], r#"team":"payroll"#),
        (&[trust, others], &[&partner], "210987654321"),
        (&[&reader], &[&reader, &role], "assumed-role/own/"),
        (&[&payroll], &[&payroll.replace("payroll", "hr")], "home/payroll/"),
    ];
    let dir = tempfile::tempdir().unwrap();
    for (old, new, expected) in cases {
        write_policy(dir.path(), "old.json", old);
        write_policy(dir.path(), "new.json", new);
        let has_principal = new[0].contains(r#""Principal""#);
        let owner = if has_principal { " --resource-account 123456789012" } else { "" };
        let command = format!("policy compare old.json new.json{owner} --fail-on widened");
        let (code, out, err) = run(dir.path(), &format!("{command} -o json"));
        assert_eq!(code, 5, "{new:?}: {out}");
        let json: Value = serde_json::from_str(&out).expect(&err);
        assert_eq!(json["not_widened"]["result"], "refuted", "{new:?}");
        let witness = json["differences"][0]["witness"].to_string();
        assert!(witness.contains(expected), "{new:?}: {witness}");
    }
}

#[test]
fn unknown_fails_a_gate() {
    // No request meets both conditions, but the analysis cannot relate two types of operator.
    let statement = r#"{"Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket",
        "Resource": "arn:aws:s3:::photos", "Condition": {"StringEquals": {"s3:max-keys": "1"},
        "NumericEquals": {"s3:max-keys": "2"}}}"#;
    let dir = fixture_dir();
    write_policy(dir.path(), "old.json", &[&statement.replace("ListBucket", "GetBucketAcl")]);
    write_policy(dir.path(), "new.json", &[statement]);
    let (code, out, _) = run(dir.path(), "policy compare old.json new.json --fail-on widened");
    assert!(code == 6 && out.starts_with("unknown whether widened"), "{code} {out}");
    let command = "policy external --account-id 123456789012 --fail-on public \
         --resource-policy arn:aws:s3:::photos=new.json";
    let (code, out, _) = run(dir.path(), command);
    assert!(code == 6 && out.starts_with("unknown whether"), "{code} {out}");
    let command = "policy who-can s3:ListBucket arn:aws:s3:::photos --account account.json \
         --resource-account 210987654321 --resource-policy new.json";
    let (code, out, _) = run(dir.path(), command);
    assert!(out.contains("unknown; at most when") && code == 6, "{code} {out}");
}

#[test]
fn finds_outsiders_that_only_conditions_name() {
    let statement = r#"{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::photos/*", "Condition": {
        "StringEquals": {"aws:PrincipalAccount": "210987654321"},
        "ArnLike": {"aws:PrincipalArn": "arn:aws:iam::*:role/ci-*"}}}"#;
    let dir = fixture_dir();
    write_policy(dir.path(), "ci.json", &[statement]);
    for (command, expected_code) in [
        (
            "policy external --account-id 123456789012 --fail-on account \
             --resource-policy arn:aws:s3:::photos=ci.json",
            5,
        ),
        (
            "policy who-can s3:GetObject arn:aws:s3:::photos/k --account account.json \
             --resource-policy ci.json",
            0,
        ),
    ] {
        let (code, out, err) = run(dir.path(), &format!("{command} -o json"));
        assert_eq!(code, expected_code, "{command}: {err}");
        assert!(out.contains("arn:aws:sts::210987654321:assumed-role/ci-"), "{command}: {out}");
    }
}
