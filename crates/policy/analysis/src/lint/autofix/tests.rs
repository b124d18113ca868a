//! Tests for applying fixes.

use super::*;
use crate::lint::{lint_text, tests::triggering_policies};
use tidegate_policy::PolicyDocument;

fn check(text: &str, expected: &str, changed: &[(LintCode, bool)]) {
    let fixed = apply_fixes(text, PolicyKind::Identity);
    assert_eq!(fixed.text, expected);
    let found: Vec<_> =
        fixed.applied.iter().map(|a| (a.finding.code, a.preserves_meaning)).collect();
    assert_eq!(found, changed);
    assert_eq!(apply_fixes(&fixed.text, PolicyKind::Identity).applied, [], "fixing is idempotent");
}

#[test]
fn preserves_formatting() {
    check(
        "{\n\t\"Statement\" : {\n\t\t\"Action\":[ \"s3:Get*\" ,\n\
         \t\t\t\"s3:GetObject\",\"s3:GetObjectAcl\" ],\n\t\t\"Effect\":\"Allow\", \
         \"Resource\":\"*\"\n\t}\n}\n",
        "{\n\t\"Version\": \"2012-10-17\",\n\t\"Statement\" : {\n\t\t\"Action\":[ \"s3:Get*\" \
         ],\n\t\t\"Effect\":\"Allow\", \"Resource\":\"*\"\n\t}\n}\n",
        &[
            (LintCode::MissingVersion, true),
            (LintCode::RedundantAction, true),
            (LintCode::RedundantAction, true),
        ],
    );
}

#[test]
fn reports_fixes_that_change_meaning() {
    check(
        concat!(
            r#"{"Statement":{"Effect":"Allow","Action":"s3:GetObjct","#,
            r#""Resource":"arn:aws:s3:::${aws:username}/*"}}"#,
        ),
        concat!(
            r#"{"Version": "2012-10-17", "Statement":{"Effect":"Allow","Action":"s3:GetObject","#,
            r#""Resource":"arn:aws:s3:::${aws:username}/*"}}"#,
        ),
        &[(LintCode::MissingVersion, false), (LintCode::InvalidAction, false)],
    );
}

#[test]
fn applies_overlapping_fixes_in_rounds() {
    check(
        concat!(
            r#"{"Version":"2012-10-17","#,
            r#""Statement":{"Effect":"Allow","Action":"s3:ListBucket","Resource":"*","#,
            r#""Condition":{"ForAnyValue:StringEquals":{"s3:prefix":["a*","a*"]}}}}"#,
        ),
        concat!(
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:ListBucket","#,
            r#""Resource":"*","Condition":{"StringLike":{"s3:prefix":["a*"]}}}}"#,
        ),
        &[
            (LintCode::ForAnyValueWithSingleValuedKey, false),
            (LintCode::RedundantConditionValue, true),
            (LintCode::WildcardWithoutLikeOperator, false),
        ],
    );
}

#[test]
fn leaves_unparsable_text_unchanged() {
    for text in ["", "{", "[]", r#"{"Statement":{"Effect":"Alow"}}"#] {
        check(text, text, &[]);
    }
}

/// Fixing any lint example keeps it valid and leaves no fixable findings.
#[test]
fn fixed_policies_stay_valid() {
    let mut changed = 0;
    for (kind, text) in triggering_policies() {
        let fixed = apply_fixes(&text, kind);
        let is_valid = |text: &str| PolicyDocument::parse(text, kind).is_ok();
        assert!(!is_valid(&text) || is_valid(&fixed.text), "{}", fixed.text);
        assert!(lint_text(&fixed.text, kind).iter().all(|f| f.fix.is_none()));
        changed += usize::from(!fixed.applied.is_empty());
    }
    assert!(changed > 15, "{changed}");
}

#[test]
fn a_new_version_changes_the_meaning_of_variables_only() {
    let preserves_meaning = |members: &str| {
        let text =
            format!(r#"{{"Statement": {{"Effect": "Allow", "Action": "s3:*", {members}}}}}"#);
        let applied = apply_fixes(&text, PolicyKind::Identity).applied;
        assert_eq!(applied[0].finding.code, LintCode::MissingVersion);
        applied[0].preserves_meaning
    };
    assert!(preserves_meaning(r#""Resource": "arn:aws:s3:::home/ada""#));
    assert!(!preserves_meaning(r#""Resource": "arn:aws:s3:::home/${aws:username}""#));
    assert!(!preserves_meaning(r#""Resource": "arn:aws:s3:::home/\u0024{aws:username}""#));
}
