//! Comparison tests on small policies.

use std::sync::Arc;

use super::*;
use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, Principal};

fn set(text: &str, kind: PolicyKind) -> PolicySet {
    let document = PolicyDocument::parse(text, kind).unwrap();
    let source = PolicySource::Resource("p".into());
    isolate_policy(&Arc::new(CompiledPolicy::compile(source, &document)), kind)
}

fn statement(text: &str) -> String {
    format!(r#"{{"Version": "2012-10-17", "Statement": [{text}]}}"#)
}

fn ada() -> CompareScope {
    let account = "123456789012".parse().unwrap();
    CompareScope::for_principal(Principal::user(account, "/", "ada", "AIDAADA"))
}

fn differences(old: &str, new: &str) -> Vec<String> {
    let set = |text| set(&statement(text), PolicyKind::Identity);
    let found = compare(&set(old), &set(new), &ada());
    assert_eq!(found.limits, BTreeSet::new());
    let describe =
        |difference: &Difference| format!("{:?}: {}", difference.change, difference.witness);
    found.differences.iter().map(describe).collect()
}

const READS: &str =
    r#"{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}"#;
const BY_ADA: &str = " by arn:aws:iam::123456789012:user/ada";

#[test]
fn equivalent_policies_have_no_differences() {
    assert!(differences(READS, READS).is_empty());
    let other =
        r#"{"Effect": "Allow", "Resource": ["arn:aws:s3:::photos/*"], "Action": ["S3:getobject"]}"#;
    assert!(differences(READS, other).is_empty());
    let split = r#"{"Effect": "Allow", "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::photos/a*"},
        {"Effect": "Allow", "Action": "s3:GetObject", "NotResource": "arn:aws:s3:::photos/a*"},
        {"Effect": "Deny", "Action": "*", "NotResource": "arn:aws:s3:::photos/*"}"#;
    assert!(differences(READS, split).is_empty());
}

#[test]
fn each_difference_has_a_witness() {
    let narrower = READS.replace("photos/*", "photos/2026/*");
    assert_eq!(
        differences(READS, &narrower),
        [format!("Narrowed: s3:GetObject on arn:aws:s3:::photos/x{BY_ADA}")]
    );
    assert_eq!(
        differences(&narrower, READS),
        [format!("Widened: s3:GetObject on arn:aws:s3:::photos/x{BY_ADA}")]
    );
    let both = READS.replace("photos/*", "films/*");
    assert_eq!(
        differences(READS, &both),
        [
            format!("Widened: s3:GetObject on arn:aws:s3:::films/x{BY_ADA}"),
            format!("Narrowed: s3:GetObject on arn:aws:s3:::photos/x{BY_ADA}")
        ]
    );
}

#[test]
fn handles_not_action_and_not_resource() {
    let allow = |element: &str| format!(r#"{{"Effect": "Allow", {element}}}"#);
    let all = allow(r#""Action": "*", "Resource": "*""#);
    assert_eq!(
        differences(&all, &allow(r#""NotAction": "sts:Assume*", "Resource": "*""#)).len(),
        1,
        "one action differs"
    );
    let found = differences(
        &allow(r#""NotAction": "s3:*", "Resource": "*""#),
        &allow(r#""NotAction": "s3:Get*", "Resource": "*""#),
    );
    assert!(found.len() == 1 && found[0].starts_with("Widened: s3:"), "{found:?}");
    let found = differences(&all, &allow(r#""Action": "*", "NotResource": "arn:aws:s3:::b/*""#));
    assert!(found.len() == 1 && found[0].starts_with("Narrowed: s3:"), "{found:?}");
}

#[test]
fn distinguishes_condition_values() {
    let when = |condition: &str| {
        READS.replace(
            r#""Effect": "Allow""#,
            &format!(r#""Effect": "Allow", "Condition": {{{condition}}}"#),
        )
    };
    for (old, new, expected) in [
        (
            r#""IpAddress": {"aws:SourceIp": "10.0.0.0/8"}"#,
            r#""IpAddress": {"aws:SourceIp": "10.0.0.0/9"}"#,
            "Narrowed aws:SourceIp = `10.128.0.0`",
        ),
        (
            r#""NumericLessThan": {"s3:max-keys": "10"}"#,
            r#""NumericLessThanEquals": {"s3:max-keys": "10"}"#,
            "Widened s3:max-keys = `10`",
        ),
        (
            r#""Bool": {"aws:MultiFactorAuthPresent": "true"}"#,
            r#""BoolIfExists": {"aws:MultiFactorAuthPresent": "true"}"#,
            "Widened",
        ),
        (
            r#""StringLike": {"s3:prefix": "a*"}"#,
            r#""StringLike": {"s3:prefix": "a*b"}"#,
            "Narrowed s3:prefix = `ax`",
        ),
        (
            r#""StringEquals": {"s3:prefix": "a"}"#,
            r#""StringEqualsIgnoreCase": {"s3:prefix": "a"}"#,
            "Widened s3:prefix = `A`",
        ),
        (
            r#""DateLessThan": {"aws:CurrentTime": "2026-01-01T00:00:00Z"}"#,
            r#""DateLessThan": {"aws:CurrentTime": "2027-01-01T00:00:00Z"}"#,
            "Widened aws:CurrentTime = `2026-01-01T00:00:00Z`",
        ),
        (
            r#""ForAllValues:StringEquals": {"aws:TagKeys": ["a", "b"]}"#,
            r#""ForAnyValue:StringEquals": {"aws:TagKeys": ["a", "b"]}"#,
            "Widened aws:TagKeys = [`a`, `x`] Narrowed",
        ),
        (
            r#""ArnLike": {"aws:SourceArn": "arn:aws:s3:*:1:f/*"}"#,
            r#""StringLike": {"aws:SourceArn": "arn:aws:s3:*:1:f/*"}"#,
            "Widened",
        ),
    ] {
        let found = differences(&when(old), &when(new));
        let summary = found.iter().map(|line| {
            let change = line.split(':').next().unwrap();
            let with = line.split_once(" with ").map(|(_, with)| format!(" {with}"));
            change.to_owned() + &with.unwrap_or_default()
        });
        let summary = summary.collect::<Vec<_>>().join(" ");
        assert!(summary.starts_with(expected), "{old} {new}: {summary}");
    }
}

#[test]
fn distinguishes_principals() {
    let bucket = |principal: &str| {
        set(
            &statement(&format!(
                r#"{{"Effect": "Allow", "Principal": {principal}, "Action": "s3:GetObject",
                    "Resource": "arn:aws:s3:::b/*"}}"#
            )),
            PolicyKind::Resource,
        )
    };
    let (old, new) = (bucket(r#"{"AWS": "111122223333"}"#), bucket(r#""*""#));
    let owner = "123456789012".parse().ok();
    let found = compare(&old, &new, &CompareScope::all_callers(&old, &new, owner));
    let names: Vec<&str> =
        found.differences.iter().flat_map(|d| d.callers.iter().map(|name| &**name)).collect();
    assert!(names.contains(&"*") && names.contains(&"anonymous"), "{names:?}");
    assert!(!names.contains(&"111122223333"), "{names:?}");
    assert!(found.has_change(AccessChange::Widened) && !found.has_change(AccessChange::Narrowed));
    assert!(found.limits.contains(&SearchLimit::Callers));
}

#[test]
fn open_variables_make_list_incomplete() {
    let with_variable = |variable: &str| {
        let text = READS.replace("photos/*", &format!("photos/${{{variable}}}/*"));
        set(&statement(&text), PolicyKind::Identity)
    };
    let (old, new) = (with_variable("aws:username"), with_variable("s3:prefix"));
    let found = compare(&old, &new, &ada());
    assert!(found.limits.contains(&SearchLimit::OpenVariables));
    assert!(
        found.has_change(AccessChange::Widened) && found.has_change(AccessChange::Narrowed),
        "{found:#?}"
    );
}

#[test]
fn witness_shows_tags_that_differ_only_in_case() {
    let when = |values: &str| {
        let condition = format!(r#"{{"StringEquals": {{"aws:ResourceTag/env": [{values}]}}}}"#);
        READS.replace('}', &format!(r#", "Condition": {condition}}}"#))
    };
    let found = differences(&[when(r#""a""#), when(r#""b""#)].join(","), &when(r#""a", "b""#));
    let tags = "with aws:ResourceTag/env = `a`, aws:ResourceTag/Env = `b`";
    assert!(found.len() == 1 && found[0].ends_with(tags), "{found:?}");
}

#[test]
fn session_arn_covers_every_role_path() {
    let role = "arn:aws:iam::123456789012:role/ops/ci";
    let account = "123456789012".parse().unwrap();
    let session = Principal::role_session(account, "/", "ci", "AROACI", "s1");
    let by_condition =
        format!(r#", "Condition": {{"ArnLike": {{"aws:PrincipalArn": "{role}"}}}}}}"#);
    for (kind, end) in [
        (PolicyKind::Identity, by_condition),
        (PolicyKind::Resource, format!(r#", "Principal": {{"AWS": "{role}"}}}}"#)),
    ] {
        let new = READS.replace('}', &end);
        let [old, new] = [new.replace("/ci", "/cd"), new].map(|text| set(&statement(&text), kind));
        let scope = CompareScope {
            policy_must_allow: new.resource.is_some(),
            ..CompareScope::for_arn(session.clone())
        };
        let found = compare(&old, &new, &scope);
        assert_eq!(CHANGES.map(|c| found.outcome(c)), [Outcome::Refuted, Outcome::Proved]);
    }
}

#[test]
fn an_example_is_in_a_region_that_has_the_change() {
    let anywhere = r#"{"Effect": "Allow", "Action": "sqs:SendMessage", "Resource": "*"}"#;
    let only = |regions: &str| {
        format!(
            r#"{anywhere}, {{"Effect": "Deny", "Action": "*", "Resource": "*",
            "Condition": {{"StringNotEquals": {{"aws:RequestedRegion": [{regions}]}}}}}}"#
        )
    };
    let (both, new) = (only(r#""eu-west-1", "us-west-2""#), only(r#""eu-west-1""#));
    for (old, region) in [(both.as_str(), "us-west-2"), (anywhere, "us-east-1")] {
        let set = |text| set(&statement(text), PolicyKind::Identity);
        let found = compare(&set(old), &set(&new), &ada()).differences.remove(0);
        assert_eq!(found.resources, [format!("arn:aws:sqs:{region}:123456789012:x")]);
        assert_eq!(found.witness.resource, found.resources[0]);
        assert!(found.witness.to_string().ends_with(&format!("Region = `{region}`")));
    }
}
