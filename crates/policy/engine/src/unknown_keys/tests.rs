//! Tests of decisions with unknown condition keys.

use super::*;
use crate::{
    Action, ComposedPolicies, Context, PolicyDocument, PolicyKind, PolicySource, Principal,
    authorize,
};

const ALLOW: &str = r#"{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}"#;

fn statement(effect: &str, operator: &str, key: &str, value: &str) -> String {
    format!(
        r#"{{"Effect": "{effect}", "Action": "s3:GetObject", "Resource": "*",
            "Condition": {{"{operator}": {{"{key}": "{value}"}}}}}}"#
    )
}

/// Returns whether `s3:GetObject` is allowed in the worst and the best case, and the missing keys.
fn check(statements: &[&str]) -> (bool, bool, String) {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{}]}}"#, statements.join(","));
    let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
    let policy = Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document));
    let set = PolicySet { identity: vec![policy], ..PolicySet::default() };
    let principal = Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDA1");
    let action = Action::parse("s3:GetObject").unwrap();
    let undetermined = ["s3:ExistingObjectTag/*", "aws:resourcetag/*", "s3:TlsVersion"];
    let patterns = Arc::new(UnknownKeys {
        undetermined: undetermined.map(String::from).into(),
        inherited: vec!["s3:x-amz-acl".to_owned()],
    });
    let [(worst, missing), (best, _)] = [Assumption::Worst, Assumption::Best].map(|assumption| {
        let mut context = Context::default();
        context.set_unknown_keys(Arc::clone(&patterns), assumption);
        let request = Request::new(&principal, &action, "arn:aws:s3:::photos/cat", &context);
        let decision = authorize(&set, &request);
        assert_eq!(ComposedPolicies::new(set.clone()).effect(&request), decision.effect);
        (decision.is_allowed(), set.missing_keys(None, &request))
    });
    (worst, best, missing.join(" "))
}

#[test]
fn conditions_on_unknown_keys_decide_nothing() {
    let expected = (false, true, "s3:existingobjecttag/a".to_owned());
    for (operator, key, value) in [
        ("StringEquals", "s3:ExistingObjectTag/A", "x"),
        ("StringNotEquals", "s3:ExistingObjectTag/A", "x"),
        ("StringEqualsIfExists", "s3:ExistingObjectTag/A", "x"),
        ("ForAllValues:StringEquals", "s3:ExistingObjectTag/A", "x"),
        ("Null", "s3:ExistingObjectTag/A", "true"),
        ("StringEquals", "aws:username", "${s3:ExistingObjectTag/A, 'ada'}"),
    ] {
        assert_eq!(check(&[&statement("Allow", operator, key, value)]), expected, "{operator}");
        assert_eq!(check(&[ALLOW, &statement("Deny", operator, key, value)]), expected);
    }
}

#[test]
fn variables_in_resources_decide_nothing() {
    let expected = (false, true, "aws:resourcetag/a".to_owned());
    for element in ["Resource", "NotResource"] {
        let pattern = "arn:aws:s3:::photos/${aws:ResourceTag/a}";
        let with = |effect| {
            format!(r#"{{"Effect": "{effect}", "Action": "s3:*", "{element}": "{pattern}"}}"#)
        };
        assert_eq!(check(&[&with("Allow")]), expected, "{element}");
        assert_eq!(check(&[ALLOW, &with("Deny")]), expected, "{element}");
    }
}

#[test]
fn irrelevant_unknown_keys_do_not_change_the_result() {
    let deny = statement("Deny", "NumericLessThan", "s3:TlsVersion", "1.2");
    let allow = statement("Allow", "NumericLessThan", "s3:TlsVersion", "1.2");
    assert_eq!(check(&[&allow, ALLOW]), (true, true, "s3:tlsversion".to_owned()));
    assert_eq!(check(&[&deny]), (false, false, "s3:tlsversion".to_owned()));
    for other in [
        deny.replace("GetObject", "PutObject"),
        deny.replace(r#""*""#, r#""arn:aws:s3:::videos/*""#),
        statement("Deny", "StringEquals", "s3:prefix", "x"),
    ] {
        assert_eq!(check(&[ALLOW, &other]), (true, true, String::new()), "{other}");
    }
}

#[test]
fn conditions_on_inherited_keys_permit_the_request() {
    let with = |effect, operator, value| statement(effect, operator, "s3:x-amz-acl", value);
    let permitted = (true, true, String::new());
    assert_eq!(check(&[&with("Allow", "StringEquals", "private")]), permitted);
    assert_eq!(check(&[ALLOW, &with("Deny", "Null", "true")]), permitted);
    let (worst, ..) = check(&[&with("Allow", "StringEquals", "${s3:TlsVersion}")]);
    assert!(!worst);
}
