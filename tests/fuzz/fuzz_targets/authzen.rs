//! Fuzzes AuthZEN requests. No request may leave the service and account of its URL or set a
//! condition key that describes the principal, and no error may be encoded as an allow.

#![no_main]

use std::collections::BTreeSet;

use libfuzzer_sys::fuzz_target;
use tidegate_authzen::{
    Account, Evaluation, Metadata, Mode, Outcome, Principal, Request, Route, encode_response,
    http_status,
};
use tidegate_policy::Effect;

const ACCOUNT: &str = "123456789012";
/// The lowercase global condition keys that a request may set, other than tags.
const GLOBAL_KEYS: [&str; 6] =
    ["referer", "requestedregion", "securetransport", "sourceip", "tagkeys", "useragent"];

fn check_evaluation(evaluation: &Evaluation, service: Option<&str>) {
    let (Principal::User(name) | Principal::Role(name) | Principal::Identifier(name)) =
        &evaluation.principal;
    assert!(!name.is_empty(), "an empty principal means the caller");
    let action = evaluation.action.to_ascii_lowercase();
    let (own, _) = action.split_once(':').expect("an action has a service prefix");
    if let Some(service) = service {
        assert_eq!(own, service);
        let (resource, prefix) = (&evaluation.resource, format!("arn:aws:{service}::{ACCOUNT}:"));
        let path = resource.strip_prefix(&prefix).expect("the resource is in the URL's scope");
        assert!(path.split('/').skip(1).all(|part| !matches!(part, "." | "..")), "{resource}");
    }
    let mut seen = BTreeSet::new();
    for (key, values) in &evaluation.context {
        if let Some(name) = key.strip_prefix("aws:PrincipalTag/") {
            let has = |key: &str, value: &str| {
                evaluation.attributes.iter().any(|(k, v)| k == key && v == value)
            };
            let is_asserted = |v: &String| has(name, v) || has(&format!("{name}.{v}"), "true");
            assert!(values.iter().all(is_asserted), "{key} does not repeat a property");
            continue;
        }
        let key = key.to_ascii_lowercase();
        let is_permitted = match key.split_once(':').expect("a key has a prefix") {
            ("aws", name) => {
                GLOBAL_KEYS.contains(&name)
                    || name.starts_with("requesttag/")
                    || name.starts_with("resourcetag/")
            }
            ("saml" | "tidegate", _) => false,
            (prefix, _) => prefix == own && !prefix.contains('.'),
        };
        assert!(is_permitted, "{key}");
        assert!(seen.insert(key), "a key is set twice: {evaluation:?}");
    }
}

/// Allows every valid evaluation, and checks that the response allows no others.
fn check_response(Request { mode, evaluations }: Request) {
    let mut expected: Vec<bool> = evaluations.iter().map(Result::is_ok).collect();
    let is_last = |is_allowed: &bool| match mode {
        Mode::Single => true,
        Mode::ExecuteAll => false,
        Mode::DenyOnFirstDeny => !*is_allowed,
        Mode::PermitOnFirstPermit => *is_allowed,
    };
    if let Some(last) = expected.iter().position(is_last) {
        expected.truncate(last + 1);
    }
    let allow = |_: Evaluation| Outcome {
        effect: Effect::Allow,
        is_quarantined: false,
        statements: Vec::new(),
        message: None,
    };
    let results: Vec<_> = evaluations.into_iter().map(|result| result.map(allow)).collect();
    let metadata = Metadata {
        decision_id: String::new(),
        node: String::new(),
        staleness: None,
        token: String::new(),
    };
    let response = encode_response(mode, results, metadata).expect("only a batch has item errors");
    let items = match mode {
        Mode::Single => std::slice::from_ref(&response),
        _ => response["evaluations"].as_array().expect("a batch has an array").as_slice(),
    };
    assert_eq!(items.len(), expected.len(), "{response}");
    for (item, is_allowed) in items.iter().zip(expected) {
        assert_eq!(item["decision"].as_bool(), Some(is_allowed), "{item}");
        assert_eq!(item["context"]["error"].is_null(), is_allowed, "{item}");
    }
}

fuzz_target!(|data: &[u8]| {
    // The first line is the path, and the rest is the body.
    let mut lines = data.splitn(2, |byte| *byte == b'\n');
    let path = String::from_utf8_lossy(lines.next().unwrap_or_default());
    let body = lines.next().unwrap_or_default();
    let Ok(route) = Route::parse(&path) else { return };
    assert!(Route::claims(&path), "{path}");
    let service = route.base.split_once("/authzen/").and_then(|(_, rest)| rest.split('/').next());

    let account = Account { id: ACCOUNT.parse().expect("the ID has 12 digits"), partition: "aws" };
    match Request::parse(body, route.endpoint, &route.scope, account) {
        Ok(request) => {
            assert!(!request.evaluations.is_empty());
            for evaluation in request.evaluations.iter().flatten() {
                check_evaluation(evaluation, service);
            }
            check_response(request);
        }
        Err(error) => assert!(matches!(http_status(&error), 400 | 413), "{error}"),
    }
});
