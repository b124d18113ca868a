//! Tests of decisions and plans for a session with an identity provider's claims.

use std::sync::Arc;

use super::*;
use crate::{
    Action, CompiledPolicy, ComposedPolicies, Context, PolicyDocument, PolicyKind, PolicySet,
    PolicySource, Principal, Request, SessionContext, authorize, explain,
    plan::{Filter, plan},
};

const ALLOW: &str = r#"{"Effect": "Allow", "Action": "*", "Resource": "*"}"#;

/// Returns whether `statements` allow a request of a session that did not store `unknown`.
fn is_allowed(statements: &str, unknown: &str) -> bool {
    let text = format!(r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#);
    let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
    let policy = Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document));
    let set = PolicySet { identity: vec![policy], ..PolicySet::default() };
    let provider = "arn:aws:iam::123456789012:oidc-provider/IdP.test";
    let mut claims = ProviderClaims::new(provider, &[unknown.to_owned()]);
    if unknown == SessionContext::SUBJECT_KEY {
        claims = claims.with_shared_subject();
    }
    let session = SessionContext::default()
        .with_claim(SessionContext::SUBJECT_KEY, "ada")
        .with_claim("idp.test:sub", "ada")
        .with_claim("idp.test:amr", vec!["pwd".to_owned(), "sms".to_owned()])
        .with_provider_claims(Some(claims));
    let account = "123456789012".parse().unwrap();
    let principal = Principal::role_session(account, "/", "r", "AROA1", "s").with_session(session);
    let action = Action::parse("docs:Get").unwrap();
    // The context cannot stand in for an unknown claim.
    let context = Context::default().with("idp.test:groups", "staff");
    let request = Request::new(&principal, &action, "arn:aws:docs:::a", &context);
    let decision = authorize(&set, &request);
    assert_eq!(ComposedPolicies::new(set.clone()).effect(&request), decision.effect);
    assert_eq!(explain(&set, &request).decision.effect, decision.effect);
    match plan(&set, &request, &|_| true) {
        Ok(filter) => assert_eq!(filter, Filter::Constant(decision.is_allowed())),
        Err(error) => assert!(statements.contains("${"), "{error}"),
    }
    decision.is_allowed()
}

/// Returns whether a statement with `elements` applies as an `Allow`, and as a `Deny`.
fn applies(elements: &str, unknown: &str) -> (bool, bool) {
    let statement = |effect| format!(r#"{{"Effect": "{effect}", "Action": "*", {elements}}}"#);
    let with_deny = format!("{ALLOW}, {}", statement("Deny"));
    (is_allowed(&statement("Allow"), unknown), !is_allowed(&with_deny, unknown))
}

#[test]
fn a_claim_satisfies_no_allow_and_lifts_no_deny_unless_it_is_tested_whole() {
    let (yes, no, unknown) = ((true, true), (false, false), (false, true));
    let cases = [
        ("Groups", "ForAnyValue:StringEquals", "idp.test:groups", "banned", unknown),
        ("groups", "StringEquals", "idp.test:groups", "staff", unknown),
        ("groups", "Null", "idp.test:groups", "true", unknown),
        ("groups", "StringEquals", "idp.test:sub", "${idp.test:groups}", unknown),
        ("groups", "StringEquals", "idp.test:sub", "${idp.test:amr}", unknown),
        ("groups", "ForAnyValue:StringEquals", "idp.test:roles", "banned", no),
        ("groups", "Null", "idp.test:roles", "true", yes),
        ("*", "ForAnyValue:StringEquals", "idp.test:roles", "banned", unknown),
        ("*", "StringEquals", "idp.test:sub", "ada", yes),
        ("*", "StringEquals", "tidegate:Subject", "ada", yes),
        ("tidegate:Subject", "StringEquals", "tidegate:Subject", "ada", unknown),
        ("tidegate:Subject", "StringNotEquals", "idp.test:sub", "${tidegate:Subject}", unknown),
        ("tidegate:Subject", "StringEquals", "idp.test:sub", "ada", yes),
        ("*", "StringEquals", "other.test:roles", "banned", no),
        ("groups", "StringEquals", "idp.test:amr", "sms", unknown),
        ("groups", "StringEquals", "idp.test:amr", "otp", no),
        ("groups", "StringNotEquals", "idp.test:amr", "pwd", unknown),
        ("groups", "StringNotLike", "idp.test:amr", "???", no),
    ];
    for (omitted, operator, key, value, expected) in cases {
        let condition = format!(r#""Condition": {{"{operator}": {{"{key}": "{value}"}}}}"#);
        let elements = format!(r#""Resource": "*", {condition}"#);
        assert_eq!(applies(&elements, omitted), expected, "{condition}");
    }
    for element in ["Resource", "NotResource"] {
        for claim in ["team", "amr"] {
            let elements = format!(r#""{element}": "arn:aws:docs:::${{idp.test:{claim}}}""#);
            assert_eq!(applies(&elements, "team"), unknown, "{elements}");
        }
    }
}
