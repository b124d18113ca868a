//! Tags whose keys differ only in case can neither lift a deny nor satisfy an allow.

use std::sync::Arc;

use super::*;
use crate::{
    Action, CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource, Principal,
    Request, authorize,
};

const RESOURCE: &str = "arn:aws:iam::123456789012:policy/prod";

/// Returns whether `elements` make an allow and a deny apply.
fn applies(elements: &str, context: &Context) -> (bool, bool) {
    let is_allowed = |statements: String| {
        let text = format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#);
        let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
        let policy = Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document));
        let policies = PolicySet { identity: [policy].into(), ..PolicySet::default() };
        let principal = Principal::user("123456789012".parse().unwrap(), "/", "prod", "AIDA1");
        let action = Action::parse("iam:TagPolicy").unwrap();
        authorize(&policies, &Request::new(&principal, &action, RESOURCE, context)).is_allowed()
    };
    let statement = |effect, rest| format!(r#"{{"Effect":"{effect}","Action":"*",{rest}}}"#);
    let everything = statement("Allow", r#""Resource":"*""#);
    let denied = !is_allowed(format!("{everything},{}", statement("Deny", elements)));
    (is_allowed(statement("Allow", elements)), denied)
}

fn condition(operator: &str, key: &str, value: &str) -> String {
    format!(r#""Resource":"*","Condition":{{"{operator}":{{"{key}":"{value}"}}}}"#)
}

#[test]
fn an_allow_needs_every_variant_and_a_deny_needs_one() {
    const VALUES: [&str; 3] = ["prod", "dev", ""];
    for prefix in TAG_PREFIXES {
        let (key, variable) = (format!("{prefix}/env"), format!("${{{prefix}/env}}"));
        let in_arn = format!(r#""arn:aws:iam::123456789012:policy/{variable}""#);
        let operators = ["StringEquals", "StringNotEquals", "StringLikeIfExists"];
        let operators = operators.into_iter().chain(["ForAllValues:StringEquals"]);
        let on_key = operators.map(|operator| condition(operator, &key, "prod"));
        let on_key = on_key.chain([condition("Null", &key, "false")]).map(|text| (text, true));
        let on_variable = [
            condition("StringEquals", "aws:username", &variable),
            condition("StringNotEquals", "aws:username", &variable),
            format!(r#""Resource":{in_arn}"#),
            format!(r#""NotResource":{in_arn}"#),
        ];
        for (elements, is_exact) in on_key.chain(on_variable.map(|text| (text, false))) {
            for (first, second) in VALUES.into_iter().flat_map(|a| VALUES.map(|b| (a, b))) {
                let alone = |value| applies(&elements, &Context::default().with(&key, value));
                let (a, b) = (alone(first), alone(second));
                let mut context = Context::default();
                context.add(&format!("{prefix}/Env"), first);
                context.add(&format!("{prefix}/eNV"), second);
                // A variable with two values fails closed even if both give the same result.
                let is_exact = is_exact || first == second;
                let expected = if is_exact { (a.0 && b.0, a.1 || b.1) } else { (false, true) };
                assert_eq!(applies(&elements, &context), expected, "{elements} {first} {second}");
            }
        }
    }
}

#[test]
fn a_distinct_tag_key_in_another_case_only_triggers_denies() {
    for (operator, case, key, expected) in [
        ("ForAnyValue:StringEquals", TagKeyCase::Distinct, "env", (true, true)),
        ("ForAnyValue:StringEquals", TagKeyCase::Distinct, "other", (false, false)),
        ("ForAnyValue:StringEquals", TagKeyCase::Distinct, "ENV", (false, true)),
        ("ForAnyValue:StringNotEquals", TagKeyCase::Distinct, "ENV", (false, true)),
        ("ForAllValues:StringLike", TagKeyCase::Distinct, "ENV", (false, true)),
        ("ForAllValues:StringEqualsIgnoreCase", TagKeyCase::Distinct, "ENV", (true, true)),
        ("ForAnyValue:StringEquals", TagKeyCase::Ignored, "ENV", (true, true)),
        ("ForAnyValue:StringNotEquals", TagKeyCase::Ignored, "ENV", (false, false)),
    ] {
        let mut context = Context::default().with("aws:TagKeys", vec![key.to_owned()]);
        context.mark_iam_tag_keys(case);
        let actual = applies(&condition(operator, "aws:TagKeys", "env"), &context);
        assert_eq!(actual, expected, "{operator} {case:?} {key}");
    }
}

#[test]
fn replacing_or_removing_a_key_drops_its_variants() {
    let mut context = Context::default().with("aws:RequestTag/a", "1");
    context.add("aws:RequestTag/A", "2");
    assert!(context.has_tag_variants());
    assert!(!context.clone().with("aws:requesttag/a", "3").has_tag_variants());
    context.retain(|_| false);
    assert_eq!(context, Context::default());
}
