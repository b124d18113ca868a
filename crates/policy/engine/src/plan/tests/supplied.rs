//! Decisions, explanations and plans on an application's lists and subjects.

use std::sync::Arc;

use super::{Tags, matches};
use crate::{
    Action, CompiledPolicy, ComposedPolicies, Context, PolicyDocument, PolicyKind, PolicySet,
    PolicySource, Principal, Request, SessionContext, Value, authorize, explain, plan::plan,
};

const PREFIX: &str = "arn:aws:shop::123456789012:";
const NAME: &str = "order/ada/17/invoice";
/// The resource's tags.
const TAGS: [(&str, &str); 2] = [("country", "KP"), ("path", "ada/17/invoice")];
const EVERYTHING: &str = r#"{"Effect": "Allow", "Action": "*", "Resource": "*"}"#;

/// Whether a statement applies as an `Allow`, and as a `Deny`.
type Applies = (bool, bool);
const BOTH: Applies = (true, true);
const NEITHER: Applies = (false, false);
const ONLY_DENY: Applies = (false, true);

fn policies(statements: &str) -> PolicySet {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#);
    let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
    let policy = Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document));
    PolicySet { identity: vec![policy], ..PolicySet::default() }
}

fn session(subject: &str) -> Principal {
    let keys = SessionContext::default().with_claim(SessionContext::SUBJECT_KEY, subject);
    let account = "123456789012".parse().unwrap();
    Principal::role_session(account, "/", "r", "AROA1", "s").with_session(keys)
}

fn is_allowed(statements: &str, subject: &str, context: &Context) -> bool {
    let (set, principal) = (policies(statements), session(subject));
    let action = Action::parse("shop:Get").unwrap();
    let mut tagged = context.clone();
    for (key, value) in TAGS {
        tagged.insert(&format!("aws:ResourceTag/{key}"), value);
    }
    let resource = format!("{PREFIX}{NAME}");
    let request = Request::new(&principal, &action, &resource, &tagged);
    let decision = authorize(&set, &request);
    assert_eq!(ComposedPolicies::new(set.clone()).effect(&request), decision.effect);
    assert_eq!(explain(&set, &request).decision.effect, decision.effect);
    match plan(&set, &Request::new(&principal, &action, PREFIX, context), &|_| true) {
        Ok(filter) => {
            let is_selected = matches(&filter, NAME, &Tags::from(TAGS));
            assert_eq!(is_selected, decision.is_allowed(), "{statements}");
        }
        Err(error) => assert!(statements.contains("/${shop:"), "{error}"),
    }
    decision.is_allowed()
}

fn applies(elements: &str, subject: &str, context: &Context) -> Applies {
    let statement = |effect| format!(r#"{{"Effect": "{effect}", "Action": "*", {elements}}}"#);
    let with_deny = format!("{EVERYTHING}, {}", statement("Deny"));
    (is_allowed(&statement("Allow"), subject, context), !is_allowed(&with_deny, subject, context))
}

fn condition(operator: &str, key: &str, value: &str) -> String {
    format!(r#""Resource": "*", "Condition": {{"{operator}": {{"{key}": "{value}"}}}}"#)
}

fn list(values: &[&str]) -> Value {
    Value::Many(values.iter().map(|&value| value.to_owned()).collect())
}

#[test]
fn a_supplied_list_lifts_no_deny_and_satisfies_only_set_operators() {
    let on_aws = Context::default()
        .with("shop:Country", list(&["DE", "KP"]))
        .with("shop:Amount", list(&["5", "500"]))
        .with("shop:Empty", list(&[]));
    let mut context = on_aws.clone();
    context.mark_supplied_lists(|_| true);
    context.add_principal_tag("roles", list(&["staff", "banned"]));
    context.add_possible_tag_value("aws:PrincipalTag/Tier", "gold");
    for (operator, key, value, expected) in [
        ("StringEquals", "shop:Country", "KP", ONLY_DENY),
        ("StringEquals", "shop:Country", "FR", NEITHER),
        ("StringEqualsIfExists", "shop:Country", "KP", ONLY_DENY),
        ("StringNotEquals", "shop:Country", "DE", ONLY_DENY),
        ("StringNotLike", "shop:Country", "??", NEITHER),
        ("NumericGreaterThan", "shop:Amount", "100", ONLY_DENY),
        ("NumericGreaterThan", "shop:Amount", "1000", NEITHER),
        ("ForAnyValue:StringEquals", "shop:Country", "KP", BOTH),
        ("ForAllValues:StringEquals", "shop:Country", "KP", NEITHER),
        ("Null", "shop:Country", "false", BOTH),
        ("StringEquals", "shop:Empty", "KP", NEITHER),
        ("StringEqualsIfExists", "shop:Empty", "KP", ONLY_DENY),
        ("StringNotEquals", "shop:Empty", "KP", ONLY_DENY),
        ("StringEquals", "shop:Country", "${aws:ResourceTag/country}", ONLY_DENY),
        ("StringEquals", "shop:Country", "${aws:ResourceTag/path}", NEITHER),
        ("StringEquals", "aws:ResourceTag/country", "${shop:Country}", ONLY_DENY),
        ("StringNotEquals", "aws:ResourceTag/country", "${shop:Country}", ONLY_DENY),
        ("StringEquals", "aws:PrincipalTag/Roles", "banned", ONLY_DENY),
        ("ForAnyValue:StringEquals", "aws:PrincipalTag/roles", "staff", BOTH),
        ("StringEquals", "aws:PrincipalTag/tier", "gold", ONLY_DENY),
        ("StringNotEquals", "aws:PrincipalTag/tier", "gold", ONLY_DENY),
        ("StringEquals", "aws:PrincipalTag/tier", "iron", NEITHER),
    ] {
        let elements = condition(operator, key, value);
        assert_eq!(applies(&elements, "ada", &context), expected, "{elements}");
    }
    for element in ["Resource", "NotResource"] {
        let elements = format!(r#""{element}": "{PREFIX}order/${{shop:Country}}/*""#);
        assert_eq!(applies(&elements, "ada", &context), ONLY_DENY, "{elements}");
    }
    assert_eq!(applies(&condition("StringEquals", "shop:Country", "KP"), "ada", &on_aws), NEITHER);
}

#[test]
fn a_subject_with_the_delimiter_satisfies_no_allow_and_lifts_no_deny() {
    let context = Context::default().with("shop:Path", "ada/17/invoice").with("shop:Key", "a:b:c");
    let resources = |element: &str, patterns: &[&str]| {
        let arns: Vec<_> = patterns.iter().map(|pattern| format!("{PREFIX}{pattern}")).collect();
        format!(r#""{element}": {arns:?}"#)
    };
    let (own, folder) = ("order/${S}/*", "${S}/*");
    for (elements, subject, expected) in [
        (resources("Resource", &[own]), "ada", BOTH),
        (resources("Resource", &[own]), "ada/17", ONLY_DENY),
        (resources("Resource", &[own]), "bob/17", NEITHER),
        (resources("Resource", &[own, "order/*"]), "ada/17", BOTH),
        (resources("Resource", &["order/${S}/invoice"]), "ada/17", ONLY_DENY),
        (resources("Resource", &["order/${S}"]), "ada/17/invoice", BOTH),
        (resources("Resource", &["order/${S}", own]), "ada/17/invoice", ONLY_DENY),
        (resources("NotResource", &[own]), "ada", NEITHER),
        (resources("NotResource", &[own]), "ada/17", ONLY_DENY),
        (resources("NotResource", &[own]), "bob/17", ONLY_DENY),
        (condition("StringLike", "shop:Path", folder), "ada", BOTH),
        (condition("StringLike", "shop:Path", folder), "ada/17", ONLY_DENY),
        (condition("StringLike", "shop:Path", folder), "bob/17", NEITHER),
        (condition("StringNotLike", "shop:Path", folder), "ada/17", ONLY_DENY),
        (condition("StringEquals", "shop:Path", "${S}/invoice"), "ada/17", ONLY_DENY),
        (condition("StringLike", "shop:Key", "${S}:*"), "a", BOTH),
        (condition("StringLike", "shop:Key", "${S}:*"), "a:b", ONLY_DENY),
        (condition("StringLike", "aws:ResourceTag/path", folder), "ada", BOTH),
        (condition("StringLike", "aws:ResourceTag/path", folder), "ada/17", ONLY_DENY),
        (condition("StringNotLike", "aws:ResourceTag/path", folder), "ada/17", ONLY_DENY),
        (condition("StringNotLike", "aws:ResourceTag/path", folder), "bob/17", ONLY_DENY),
        (condition("StringEquals", "aws:ResourceTag/path", "${S}"), "ada/17/invoice", BOTH),
    ] {
        let elements = elements.replace("${S}", "${Tidegate:subject}");
        assert_eq!(applies(&elements, subject, &context), expected, "{subject}: {elements}");
    }
}

#[test]
fn an_explanation_names_the_delimiter() {
    let pattern = format!("{PREFIX}order/${{tidegate:Subject}}/*");
    let set =
        policies(&format!(r#"{{"Effect": "Allow", "Action": "*", "Resource": "{pattern}"}}"#));
    let (principal, context) = (session("ada/17"), Context::default());
    let (action, resource) = (Action::parse("shop:Get").unwrap(), format!("{PREFIX}{NAME}"));
    let text = explain(&set, &Request::new(&principal, &action, &resource, &context)).to_string();
    assert!(text.contains("The subject contains `/`"), "{text}");
}
