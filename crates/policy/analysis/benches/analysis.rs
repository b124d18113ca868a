//! Cost of account-wide analysis and of linting: `cargo bench -p tidegate-policy-analysis`.

#![allow(clippy::unwrap_used, missing_docs, reason = "a benchmark should panic if its setup fails")]

use std::{fmt::Write as _, sync::Arc};

use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource, Principal, aws_managed,
};
use tidegate_policy_analysis::{
    lint,
    reachability::{CompareScope, Target, compare, isolate_policy, what_can, who_can},
    snapshot::Account,
};

fn main() {
    divan::main();
}

/// Number of principals in the account.
const MEMBERS: usize = 1_000;

/// Builds an account whose users each have one inline policy and two AWS managed policies.
fn account() -> Account {
    let mut text = r#"{"UserDetailList": ["#.to_owned();
    for n in 0..MEMBERS {
        let comma = if n == 0 { "" } else { "," };
        write!(
            text,
            r#"{comma}{{"Arn": "arn:aws:iam::123456789012:user/u{n}", "UserId": "AIDA{n}",
            "AttachedManagedPolicies":
              [{{"PolicyArn": "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"}},
              {{"PolicyArn": "arn:aws:iam::aws:policy/PowerUserAccess"}}],
            "UserPolicyList": [{{"PolicyName": "own", "PolicyDocument": {{"Version": "2012-10-17",
              "Statement": [
              {{"Effect": "Allow", "Action": ["s3:PutObject", "s3:DeleteObject"],
                "Resource": "arn:aws:s3:::home/${{aws:username}}/*"}},
              {{"Effect": "Deny", "Action": "s3:Delete*", "Resource": "*", "Condition":
                {{"BoolIfExists": {{"aws:MultiFactorAuthPresent": "false"}}}}}}]}}}}]}}"#
        )
        .unwrap();
    }
    text.push_str("]}");
    Account::new(&serde_json::from_str(&text).unwrap(), None).unwrap()
}

#[divan::bench]
fn who_can_1000_users(bencher: divan::Bencher<'_, '_>) {
    let account = account();
    let target = Target::new("s3:DeleteObject", "arn:aws:s3:::home/*");
    bencher.bench(|| who_can(&account, &target).len());
}

#[divan::bench]
fn what_can_power_user(bencher: divan::Bencher<'_, '_>) {
    let account = account();
    let member = account.members.last().unwrap();
    bencher.bench(|| what_can(&account, member).unwrap().grants.len());
}

#[divan::bench]
fn compare_two_versions(bencher: divan::Bencher<'_, '_>) {
    let set = |buckets: usize| -> PolicySet {
        let statement = |n: usize| {
            format!(
                r#"{{"Effect": "Allow",
                    "Action": ["s3:Get*", "s3:Put*"], "Resource": "arn:aws:s3:::b{n}/*",
                    "Condition": {{"IpAddress": {{"aws:SourceIp": "10.{n}.0.0/16"}}}}}}"#
            )
        };
        let statements: Vec<String> = (0..buckets).map(statement).collect();
        let text =
            format!(r#"{{"Version": "2012-10-17", "Statement": [{}]}}"#, statements.join(","));
        let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
        let policy = CompiledPolicy::compile(PolicySource::Resource("p".into()), &document);
        isolate_policy(&Arc::new(policy), PolicyKind::Identity)
    };
    let (old, new) = (set(30), set(31));
    let scope = CompareScope::for_principal(Principal::user(
        "123456789012".parse().unwrap(),
        "/",
        "ada",
        "AIDAADA",
    ));
    bencher.bench(|| compare(&old, &new, &scope).differences.len());
}

/// Lints every AWS managed policy. One item is one policy.
#[divan::bench(sample_count = 10)]
fn lint_all_managed_policies(bencher: divan::Bencher<'_, '_>) {
    let documents: Vec<PolicyDocument> = aws_managed::all()
        .iter()
        .filter_map(|policy| PolicyDocument::parse(&policy.document, PolicyKind::Identity).ok())
        .collect();
    bencher
        .counter(divan::counter::ItemsCount::new(documents.len()))
        .bench_local(|| documents.iter().map(|document| lint(document).len()).sum::<usize>());
}
