//! Table tests of condition evaluation.

use super::*;
use crate::truth::Truth::Unknown;
use crate::{Action, Context, Principal, SessionContext, UnixMillis, Value};

/// `actual` is the request's values for the key `k`, or `None` if the key is absent.
fn check(
    operator: &str,
    policy_value: &[&str],
    actual: Option<&[&str]>,
    expected: impl Into<Truth>,
) {
    let expected = expected.into();
    let entry = ConditionEntry {
        operator: Operator::parse(operator).unwrap(),
        key: "K".into(),
        values: policy_value.iter().map(|w| (*w).into()).collect(),
    };
    let mut context = Context::default()
        .with("aws:TokenIssueTime", "2020-01-01T00:00:00Z")
        .with("aws:TagKeys", "one")
        .with("multi", vec!["a".to_owned()]);
    match actual {
        Some([check_one]) => context.insert("k", *check_one),
        Some(many) => {
            context.insert("k", Value::Many(many.iter().map(|v| (*v).to_owned()).collect()));
        }
        None => {}
    }
    let principal =
        Principal::user("123456789012".parse().unwrap(), "/", "a*a", "AIDA1234567890EXAMPLE")
            .with_session(SessionContext::new(UnixMillis(1_767_225_600_000)));
    let action = Action::parse("s3:GetObject").unwrap();
    let request = Request::new(&principal, &action, "*", &context);
    let found = Condition::new(&entry, true).evaluate(&request);
    assert_eq!(found, expected, "{operator} {policy_value:?} {actual:?}");
}

#[test]
fn a_long_list_matches_like_a_short_one() {
    let texts: Vec<String> = (0..3 * LINEAR_SCAN_MAX).rev().map(|n| format!("v{n}")).collect();
    let mut listed: Vec<&str> = texts.iter().map(String::as_str).collect();
    for text in &texts {
        check("StringEquals", &listed, Some(&[text.as_str()]), true);
    }
    check("StringEquals", &listed, Some(&["V1"]), false);
    check("StringNotEquals", &listed, Some(&["v"]), true);
    check("ForAllValues:StringEquals", &listed, Some(&["v1", "w"]), false);
    listed.push("${aws:username}");
    check("ForAllValues:StringEquals", &listed, Some(&["v1", "a*a"]), true);
}

fn check_one(operator: &str, policy_value: &str, actual: &str, expected: impl Into<Truth>) {
    check(operator, &[policy_value], Some(&[actual]), expected);
}

#[test]
fn strings() {
    check_one("StringEquals", "a", "a", true);
    check_one("StringEquals", "a", "A", false);
    check_one("StringEquals", "a*", "ab", false);
    check_one("StringNotEquals", "a", "b", true);
    check_one("StringEqualsIgnoreCase", "straße", "STRAßE", true);
    check_one("StringEqualsIgnoreCase", "É", "é", true);
    check_one("StringNotEqualsIgnoreCase", "a", "A", false);
    check_one("StringLike", "a*", "abc", true);
    check_one("StringLike", "a?c", "abc", true);
    check_one("StringLike", "A*", "abc", false);
    check_one("StringNotLike", "a*", "abc", false);
    check_one("BinaryEquals", "QmluYXJ5", "QmluYXJ5", true);
    check_one("BinaryEquals", "QQ==", "QQ", true);
    check_one("BinaryEquals", "QmluYXJ5", "qmluyxj5", false);
}

#[test]
fn numbers_dates_and_booleans() {
    check_one("NumericEquals", "10", "10.0", true);
    check_one("NumericEquals", "10", "ten", Unknown);
    check_one("NumericEquals", "nan", "nan", Unknown);
    check_one("NumericNotEquals", "10", "11", true);
    check_one("NumericLessThan", "10", "9", true);
    check_one("NumericLessThan", "10", "10", false);
    check_one("NumericLessThanEquals", "10", "10", true);
    check_one("NumericGreaterThan", "10", "10", false);
    check_one("NumericGreaterThanEquals", "10", "-3", false);
    check_one("DateGreaterThan", "2020-01-01T00:00:00Z", "2021-01-01T00:00:00Z", true);
    check_one("DateLessThan", "2020-01-01T00:00:00Z", "1577836799", true);
    check_one("DateEquals", "2020-01-01T01:00:00+01:00", "2020-01-01T00:00:00Z", true);
    check_one("DateNotEquals", "2020-01-01", "2020-01-01T00:00:00Z", false);
    check_one("DateEquals", "2020-*", "2020-01-01", Unknown);
    check_one("Bool", "true", "TRUE", true);
    check_one("Bool", "true", "yes", Unknown);
    check_one("Bool", "false", "true", false);
}

#[test]
fn addresses_and_arns() {
    check_one("IpAddress", "203.0.113.0/24", "203.0.113.7", true);
    check_one("IpAddress", "203.0.113.0/24", "not an address", Unknown);
    check_one("NotIpAddress", "203.0.113.0/24", "not an address", Unknown);
    check_one("IpAddress", "203.0.113.0/24", "::ffff:203.0.113.7", true);
    check_one("NotIpAddress", "203.0.113.0/24", "203.0.114.7", true);
    check("NotIpAddress", &["203.0.113.0/24", "198.51.100.0/24"], Some(&["198.51.100.1"]), false);
    let arn = "arn:aws:sns:eu-west-1:123456789012:topic";
    for operator in ["ArnLike", "ArnEquals"] {
        check_one(operator, "arn:aws:sns:*:123456789012:t*", arn, true);
        check_one(operator, "arn:aws:svc:*:1:f/*", "arn:aws:svc:a:b:1:f/d", false);
    }
    for operator in ["ArnNotLike", "ArnNotEquals"] {
        check_one(operator, "arn:aws:sns:*:123456789012:t*", arn, false);
    }
    check_one("StringLike", "arn:aws:svc:*:1:f/*", "arn:aws:svc:a:b:1:f/d", true);
}

#[test]
fn multiple_values_use_or_and_nor() {
    check("StringEquals", &["a", "b"], Some(&["b"]), true);
    check("StringEquals", &["a", "b"], Some(&["c"]), false);
    check("StringNotEquals", &["a", "b"], Some(&["b"]), false);
    check("StringNotEquals", &["a", "b"], Some(&["c"]), true);
    check("StringEquals", &[], Some(&["a"]), false);
    check("StringNotEquals", &[], Some(&["a"]), true);
}

#[test]
fn missing_keys() {
    for (operator, expected) in [
        ("StringEquals", false),
        ("StringNotEquals", true),
        ("StringEqualsIfExists", true),
        ("StringNotEqualsIfExists", true),
        ("ForAllValues:StringEquals", true),
        ("ForAllValues:StringNotEquals", true),
        ("ForAnyValue:StringEquals", false),
        ("ForAnyValue:StringNotEquals", false),
        ("ForAnyValue:StringEqualsIfExists", true),
        ("BoolIfExists", true),
        ("Bool", false),
        ("NotIpAddress", true),
    ] {
        check(operator, &["x"], None, expected);
    }
}

#[test]
fn null_tests_key_absence() {
    check("Null", &["true"], None, true);
    check("Null", &["false"], None, false);
    check("Null", &["true"], Some(&["a"]), false);
    check("Null", &["false"], Some(&["a"]), true);
    check("Null", &["true"], Some(&[]), true);
    check("Null", &["false"], Some(&[""]), true);
}

#[test]
fn sets() {
    check("ForAllValues:StringEquals", &["a", "b"], Some(&["a", "b"]), true);
    check("ForAllValues:StringEquals", &["a", "b"], Some(&["a", "c"]), false);
    check("ForAllValues:StringNotEquals", &["a"], Some(&["b", "c"]), true);
    check("ForAnyValue:StringEquals", &["a"], Some(&["b", "a"]), true);
    check("ForAnyValue:StringEquals", &["a"], Some(&["b", "c"]), false);
    check("ForAnyValue:StringNotEquals", &["a"], Some(&["a", "b"]), true);
    check("ForAllValues:StringLike", &["a*"], Some(&["ab", "ac"]), true);
}

#[test]
fn only_set_operators_ignore_empty_strings() {
    check("ForAllValues:StringEquals", &["a"], Some(&[""]), true);
    check("ForAnyValue:StringEquals", &[""], Some(&[""]), false);
    check("ForAllValues:StringEquals", &["a"], Some(&[]), true);
    check("StringEquals", &[""], Some(&[""]), true);
    check("StringEquals", &["a"], Some(&[""]), false);
}

#[test]
fn variable_values_are_literal() {
    check_one("StringEquals", "${aws:username}", "a*a", true);
    check_one("StringLike", "${aws:username}", "aXa", false);
    check_one("StringLike", "${aws:username}*", "a*a/b", true);
    check_one("StringLike", "${AWS:USERNAME}?", "a*ab", true);
    check_one("StringLike", "a${*}b", "a*b", true);
    check_one("StringLike", "a${*}b", "axb", false);
    check_one("StringLike", "a${?}${$}", "a?$", true);
    check_one(
        "ArnLike",
        "arn:aws:iam::123456789012:user/${aws:username}",
        "arn:aws:iam::123456789012:user/a*a",
        true,
    );
    check_one(
        "ArnLike",
        "arn:aws:iam::*:user/${aws:username}",
        "arn:aws:iam::123456789012:user/aXa",
        false,
    );
    check_one("ArnEquals", "${aws:PrincipalArn}", "arn:aws:iam::123456789012:user/a*a", true);
    check_one("StringEqualsIgnoreCase", "X-${aws:username}", "x-A*A", true);
}

#[test]
fn unresolved_variable_uses_default_or_never_matches() {
    check_one("StringEquals", "${nope, 'all'}", "all", true);
    check_one("StringEquals", "${aws:username, 'all'}", "all", false);
    check_one("StringEquals", "${nope}", "", false);
    check_one("StringNotEquals", "${nope}", "x", true);
    check_one("StringEquals", "${multi}", "a", false);
    check_one("StringEquals", "${aws:TokenIssueTime}", "2026-01-01T00:00:00Z", true);
    // A multivalued key cannot be used as a variable, even if it has one value.
    check("StringEquals", &["${aws:TagKeys, 'none'}"], Some(&["none"]), true);
}

#[test]
fn variable_is_false_for_bool_and_null() {
    check_one("Bool", "${aws:username}", "true", Unknown);
    check_one("Bool", "${aws:username}", "false", true);
    check("Null", &["${aws:username}"], Some(&["a"]), true);
}

#[test]
fn multivalued_key_requires_set_operator() {
    for several in [&["a", "b"][..], &["b", "c"]] {
        for operator in
            ["StringEquals", "StringNotEquals", "StringEqualsIfExists", "StringNotLikeIfExists"]
        {
            check(operator, &["a"], Some(several), false);
        }
    }
    check("StringEquals", &["a"], Some(&[]), false);
    check("StringNotEquals", &["a"], Some(&[]), Unknown);
}

#[test]
fn not_ip_address_is_unknown_across_families() {
    check_one("IpAddress", "2001:db8::/32", "10.0.0.1", false);
    check_one("NotIpAddress", "2001:db8::/32", "10.0.0.1", Unknown);
    check("NotIpAddress", &["2001:db8::/32", "11.0.0.0/8"], Some(&["10.0.0.1"]), true);
    check("NotIpAddress", &["2001:db8::/32", "10.0.0.0/8"], Some(&["10.0.0.1"]), false);
}

#[test]
fn edge_cases_match_aws() {
    let tags = || Value::Many(vec!["a".to_owned()]);
    for (operator, policy_value, value, expected) in [
        ("StringEquals", "a", tags(), Truth::False),
        ("StringNotEquals", "a", tags(), Truth::False),
        ("ArnLike", "arn:aws:s3", "arn:aws:s3:::b".into(), Truth::True),
        ("ArnLike", "arn:aws:sns", "arn:aws:s3:::b".into(), Unknown),
        ("ArnNotLike", "*", "arn:aws:s3:::b".into(), Truth::True),
        ("IpAddress", "072.0.0.0/8", "72.1.1.1".into(), Truth::True),
        ("NotIpAddress", "::/0", "72.1.1.1".into(), Unknown),
        ("StringLike", "?", "😀".into(), Unknown),
        ("StringLike", "??", "😀".into(), Truth::True),
        ("StringEquals", "${nope, '}'}", "}".into(), Truth::True),
        ("StringEquals", "${*, 'x'}", "x".into(), Unknown),
        ("StringEquals", "${ * }", "*".into(), Truth::True),
        ("Bool", "${nope}", "false".into(), Truth::True),
    ] {
        let entry = ConditionEntry {
            operator: Operator::parse(operator).unwrap(),
            key: "k".into(),
            values: vec![policy_value.into()],
        };
        let context = Context::default().with("k", value);
        let principal =
            Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDA1234567890EXAMPLE");
        let action = Action::parse("s3:GetObject").unwrap();
        let request = Request::new(&principal, &action, "*", &context);
        let found = Condition::new(&entry, true).evaluate(&request);
        assert_eq!(found, expected, "{operator} {policy_value} {context:?}");
    }
}

#[test]
fn invalid_value_is_unknown() {
    for (operator, valid, matching) in [
        ("NumericLessThan", "10", "9"),
        ("DateGreaterThan", "2020-01-01", "2021-01-01"),
        ("Bool", "true", "true"),
        ("IpAddress", "10.0.0.0/8", "10.1.2.3"),
        ("BinaryEquals", "QQ==", "QQ"),
        ("ArnLike", "arn:aws:s3:::*", "arn:aws:s3:::b"),
    ] {
        // Invalid request value.
        check(operator, &[valid], Some(&["~"]), Unknown);
        check(&format!("{operator}IfExists"), &[valid], Some(&["~"]), Unknown);
        check(operator, &[], Some(&["~"]), false);
        // A value that is not an ARN makes the whole set unknown.
        let among = if operator == "ArnLike" { Unknown } else { true.into() };
        check(&format!("ForAnyValue:{operator}"), &[valid], Some(&["~", matching]), among);
        check(&format!("ForAllValues:{operator}"), &[valid], Some(&["~", matching]), Unknown);
        // Invalid policy value.
        check(operator, &["~"], Some(&[matching]), Unknown);
        check(operator, &["~", valid], Some(&[matching]), true);
        check(operator, &["~", valid], None, false);
    }
    for negated in ["NumericNotEquals", "DateNotEquals", "NotIpAddress", "ArnNotLike"] {
        check(negated, &["1"], Some(&["~"]), Unknown);
        check(negated, &["~"], None, true);
    }
    check("Null", &["~"], None, Unknown);
}
