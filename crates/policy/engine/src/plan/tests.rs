//! Holds plans against the evaluator's decisions on individual resources.

mod supplied;

use core::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use proptest::{
    collection::{btree_map, vec},
    option,
    prelude::*,
    sample::select,
    test_runner::{Config, TestRunner},
};
use serde_json::{Value as Json, json};
use tidegate_base::parse_date;

use super::*;
use crate::{
    AccountId, Action, ComposedPolicies, Context, PolicyDocument, PolicyKind, PolicySource,
    Principal, WorkLimit, authorize,
};

const ACCOUNT: &str = "123456789012";
const PREFIX: &str = "arn:aws:docs::123456789012:doc/";

type Tags = BTreeMap<&'static str, &'static str>;

fn like(pattern: &[char], text: &[char]) -> bool {
    match (pattern, text) {
        (['*', rest @ ..], _) => (0..=text.len()).any(|skip| like(rest, &text[skip..])),
        (['?', rest @ ..], [_, text @ ..]) => like(rest, text),
        (['\\', c, rest @ ..] | [c, rest @ ..], [first, text @ ..]) => {
            c == first && like(rest, text)
        }
        _ => pattern.is_empty() && text.is_empty(),
    }
}

/// Evaluates a filter as the API's documentation specifies, without the evaluator's code.
fn matches(filter: &Filter, name: &str, tags: &Tags) -> bool {
    match filter {
        Filter::Constant(value) => *value,
        Filter::All(operands) => operands.iter().all(|f| matches(f, name, tags)),
        Filter::Any(operands) => operands.iter().any(|f| matches(f, name, tags)),
        Filter::Not(operand) => !matches(operand, name, tags),
        Filter::Comparison(Comparison { attribute, test }) => {
            let value = match attribute {
                Attribute::Name => Some(name),
                Attribute::Tag(key) => tags.get(key.as_str()).copied(),
            };
            let chars = |text: &str| text.chars().collect::<Vec<_>>();
            let number = value.and_then(crate::condition::number);
            let order = |bound: &str| number?.partial_cmp(&bound.parse().unwrap());
            value.is_some_and(|value| match test {
                Test::NumberLessThan(bound) => order(bound).is_some_and(Ordering::is_lt),
                Test::NumberLessThanEquals(bound) => order(bound).is_some_and(Ordering::is_le),
                Test::NumberGreaterThan(bound) => order(bound).is_some_and(Ordering::is_gt),
                Test::NumberGreaterThanEquals(bound) => order(bound).is_some_and(Ordering::is_ge),
                Test::DateLessThan(bound) => parse_date(value).is_some_and(|date| date < *bound),
                Test::DateGreaterThanEquals(bound) => parse_date(value) >= Some(*bound),
                Test::Exists => true,
                Test::Equals(expected) => value == expected,
                Test::EqualsIgnoreAsciiCase(expected) => value.to_ascii_lowercase() == *expected,
                Test::Like(pattern) => like(&chars(pattern), &chars(value)),
            })
        }
    }
}

/// Returns the filter's depth, and checks the promises about its shape.
fn depth(filter: &Filter) -> usize {
    let operands = match filter {
        Filter::Constant(_) | Filter::Comparison(_) => return 1,
        Filter::Not(operand) => core::slice::from_ref(&**operand),
        Filter::All(operands) | Filter::Any(operands) => {
            assert!(operands.len() >= 2, "{filter:?}");
            operands.as_slice()
        }
    };
    assert!(!operands.iter().any(|operand| matches!(operand, Filter::Constant(_))), "{filter:?}");
    1 + operands.iter().map(depth).max().unwrap()
}

fn compile(kind: PolicyKind, statements: &[Json]) -> Arc<CompiledPolicy> {
    let text = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    let document = PolicyDocument::parse(&text, kind).unwrap_or_else(|e| panic!("{e}: {text}"));
    Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document))
}

fn principal(number: usize) -> Principal {
    let account: AccountId = ACCOUNT.parse().unwrap();
    let principal = match number {
        0 => Principal::root(account),
        1 => Principal::anonymous(),
        2 => Principal::federated_user(account, "/", "a", "AIDA1", "guest"),
        3 => Principal::role_session(account, "/aws-service-role/", "r", "AROA1", "s"),
        4..=7 => Principal::role_session(account, "/", "r", "AROA1", "s"),
        _ => Principal::user(account, "/", "a", "AIDA1"),
    };
    // A policy's own text cannot contain characters after U+00FF.
    principal.with_tags([("team", "a*"), ("empty", ""), ("emoji", "😀"), ("dotted", "İ")])
}

fn context() -> Context {
    let groups = ["a", "", "K"].map(str::to_owned).to_vec();
    Context::default().with("docs:One", "a").with("docs:Many", groups).with("docs:None", Vec::new())
}

fn text(pieces: &'static [&'static str], max: usize) -> impl Strategy<Value = String> {
    vec(select(pieces), 0..=max).prop_map(|pieces| pieces.concat())
}

fn resource() -> impl Strategy<Value = String> {
    const STARTS: &[&str] = &[
        PREFIX,
        PREFIX,
        "arn:aws:docs:*:*:doc/",
        "arn:aws:docs::${aws:PrincipalAccount}:*",
        "arn:*:docs::12345678901?:d?c/",
        "arn:aws:docs::123456789012:doc/??",
        "arn:aws:docs::123456789012:other/",
    ];
    const PIECES: &[&str] = &[
        "*",
        "*",
        "*",
        "*",
        "a",
        "a",
        "a",
        "b",
        "b",
        "/",
        ":",
        "\\",
        "${aws:PrincipalTag/emoji}",
        "?",
        "?*",
        "${*}",
        "${aws:username}",
        "${aws:PrincipalTag/team}",
        "${docs:Missing}",
        "${docs:Missing, 'b'}",
        "${docs:Missing, '}'}",
        "${aws:ResourceTag/x}",
    ];
    prop_oneof![
        2 => Just("*".to_owned()),
        5 => (select(STARTS), text(PIECES, 3)).prop_map(|(start, rest)| format!("{start}{rest}")),
    ]
}

const NUMERIC_OPERATORS: &[&str] = &[
    "NumericEquals",
    "NumericNotEquals",
    "NumericLessThan",
    "NumericLessThanEquals",
    "NumericGreaterThan",
    "NumericGreaterThanEquals",
];
const DATE_OPERATORS: &[&str] = &[
    "DateEquals",
    "DateNotEquals",
    "DateLessThan",
    "DateLessThanEquals",
    "DateGreaterThan",
    "DateGreaterThanEquals",
];

fn condition() -> impl Strategy<Value = (String, &'static str, Vec<&'static str>)> {
    const STRINGS: &[&str] = &[
        "a",
        "a",
        "b",
        "",
        "*",
        "a*",
        "?*",
        "?",
        "??",
        "*\\",
        "k",
        "É",
        "${aws:PrincipalTag/dotted}",
        "${*}*",
        "${aws:PrincipalTag/team}",
        "${aws:PrincipalTag/empty}",
        "${docs:Missing}",
        "${docs:Missing, '}'}",
    ];
    const VARIABLES: &[&str] =
        &["a", "${aws:ResourceTag/x}", "${aws:ResourceTag/Y, 'a'}", "${aws:ResourceTag/x}*"];
    const STRING_OPERATORS: &[&str] = &[
        "StringEquals",
        "StringNotEquals",
        "StringLike",
        "StringNotLike",
        "StringEqualsIgnoreCase",
        "StringNotEqualsIgnoreCase",
    ];
    const ARNS: &[&str] =
        &["arn:aws:s3:::a", "arn:aws:s3:::*", "arn:aws:*:::a", "arn:aws", "${docs:Missing}"];
    const TAG: &str = "aws:ResourceTag/x";
    const TAGS: &[&str] = &[TAG, "aws:resourcetag/Y"];
    const KNOWN: &[&str] = &["docs:One", "docs:Many", "docs:None", "docs:Missing"];
    let of = |operators: &'static [&'static str],
              keys: &'static [&'static str],
              values: &'static [&'static str]| {
        (select(operators), select(keys), vec(select(values), 1..=2))
    };
    let comparison = prop_oneof![
        12 => of(STRING_OPERATORS, TAGS, STRINGS),
        4 => of(STRING_OPERATORS, KNOWN, VARIABLES),
        2 => of(STRING_OPERATORS, KNOWN, STRINGS),
        4 => of(&["Bool", "Null"], TAGS, &["true", "false", "${docs:One}"]),
        4 => of(&["ArnLike", "ArnNotEquals"], TAGS, ARNS),
        5 => of(NUMERIC_OPERATORS, TAGS, &["0", "1.5", "2026", "many"]),
        5 => of(DATE_OPERATORS, TAGS, &["2026", "2026-01-01T00:00:00.001Z", "soon"]),
        1 => of(&["NumericLessThan", "StringEquals"], &[TAG, "aws:ResourceTag/"], &["1"]),
    ];
    let qualifier = select(&["", "", "ForAllValues:", "ForAnyValue:"][..]);
    (qualifier, comparison, prop::bool::weighted(0.3)).prop_map(
        |(qualifier, (operator, key, values), if_exists)| {
            let suffix = if if_exists && operator != "Null" { "IfExists" } else { "" };
            (format!("{qualifier}{operator}{suffix}"), key, values)
        },
    )
}

fn any_statement(kind: PolicyKind) -> impl Strategy<Value = Json> {
    const PRINCIPALS: &[&str] = &[
        "*",
        ACCOUNT,
        "arn:aws:iam::123456789012:user/a",
        "arn:aws:iam::123456789012:role/r",
        "arn:aws:sts::123456789012:assumed-role/r/s",
    ];
    let statement = (
        (prop::bool::weighted(0.25), prop::bool::weighted(0.2)),
        select(&["docs:Read", "docs:*", "*", "docs:R*", "docs:Write"][..]),
        (select(PRINCIPALS), prop::bool::weighted(0.2)),
        vec(resource(), 1..=2),
        vec(condition(), 0..=2),
    );
    statement.prop_map(
        move |((is_deny, is_negated), action, (named, is_exempt), resources, conditions)| {
            let mut json =
                json!({"Effect": if is_deny { "Deny" } else { "Allow" }, "Action": action});
            json[if is_negated { "NotResource" } else { "Resource" }] = json!(resources);
            if kind == PolicyKind::Resource {
                let element = if is_exempt && is_deny { "NotPrincipal" } else { "Principal" };
                json[element] = json!({"AWS": named});
            }
            for (operator, key, values) in conditions {
                json["Condition"][operator][key] = json!(values);
            }
            json
        },
    )
}

fn policy(kind: PolicyKind) -> impl Strategy<Value = Arc<CompiledPolicy>> {
    vec(any_statement(kind), 1..=3).prop_map(move |statements| compile(kind, &statements))
}

/// Generates sets in which one statement decides, so that no other can hide a mistake in it.
fn one_statement() -> impl Strategy<Value = PolicySet> {
    any_statement(PolicyKind::Identity).prop_map(|json| {
        let is_deny = json["Effect"] == "Deny";
        let mut statements = vec![json];
        if is_deny {
            statements.push(json!({"Effect": "Allow", "Action": "*", "Resource": "*"}));
        }
        let identity = vec![compile(PolicyKind::Identity, &statements)];
        PolicySet { identity, ..PolicySet::default() }
    })
}

fn policy_set() -> impl Strategy<Value = PolicySet> {
    let own = || policy(PolicyKind::Identity).boxed();
    let attached = || policy(PolicyKind::Resource).boxed();
    (
        vec(own(), 1..=2),
        option::weighted(0.2, own()),
        option::weighted(0.2, vec(own(), 0..=2)),
        option::weighted(0.4, attached()),
        option::weighted(0.08, vec(vec(own(), 1..=2), 1..=2)),
        option::weighted(0.05, vec(vec(attached(), 1..=2), 1..=2)),
        option::weighted(0.05, attached()),
    )
        .prop_map(|(identity, boundary, session, resource, scps, rcps, endpoint)| PolicySet {
            identity,
            boundary,
            session,
            resource,
            service_control: scps.unwrap_or_default(),
            resource_control: rcps.unwrap_or_default(),
            endpoint,
        })
}

fn rows() -> impl Strategy<Value = Vec<(String, Tags)>> {
    const NAMES: &[&str] =
        &["a", "a", "a", "b", "b", "/", ":", ":doc/", "*", "\\", "😀", "\n", "}"];
    const VALUES: &[&str] = &[
        "a",
        "a",
        "A",
        "b",
        "",
        "a*",
        "ab",
        "*",
        "a\\",
        "😀",
        "K",
        "\u{212A}",
        "é",
        "É",
        "İ",
        "}",
        "I\u{307}",
        "true",
        "FALSE",
        "0",
        "-0",
        "15e-1",
        "1e999",
        "2026",
        "2025-12-31",
        "2026-01-01T00:00:00.0019Z",
        "1767225601",
        "arn:aws:s3:::a",
        "arn:aws:s3:::b:c",
        "arn:aws:a:b:::a",
    ];
    vec((text(NAMES, 3), btree_map(select(&["x", "y"][..]), select(VALUES), 0..=2)), 40)
}

#[test]
fn every_plan_agrees_with_the_decision_on_each_resource() {
    const CASES: u32 = 2_000;
    let (action, context) = (Action::parse("docs:Read").unwrap(), context());
    let prefixes =
        [PREFIX, PREFIX, "arn:aws:docs::123456789012:", "arn:aws:docs::123456789012:doc/😀"];
    let owners = [None, None, None, Some(ACCOUNT), Some("210987654321")];
    let requests = prop_oneof![
        (policy_set(), 0..14usize, select(owners.to_vec())),
        (one_statement(), Just(8usize), Just(None::<&str>)),
    ];
    let cases = (requests, select(prefixes.to_vec()), rows());
    let outcomes = core::cell::RefCell::new(BTreeMap::<&str, u32>::new());
    let count = |outcome| *outcomes.borrow_mut().entry(outcome).or_default() += 1;
    let config = Config { cases: CASES, failure_persistence: None, ..Config::default() };
    let result = TestRunner::new(config).run(&cases, |((set, number, owner), prefix, rows)| {
        let principal = principal(number);
        let request = Request {
            resource_account: owner.map(|owner| owner.parse().unwrap()),
            ..Request::new(&principal, &action, prefix, &context)
        };
        // Unless the key is declared absent, a plan must be right for any value of it.
        let is_declared = rows[0].0.len() % 4 != 1;
        let Ok(filter) = plan(&set, &request, &|_| is_declared) else {
            count("unsupported");
            return Ok(());
        };
        prop_assert!(depth(&filter) <= 16);
        let composed = ComposedPolicies::new(set.clone());
        let mut results = BTreeSet::new();
        for (name, tags) in rows {
            let (resource, mut context) = (format!("{prefix}{name}"), context.clone());
            if let Some(value) = tags.get("y").filter(|_| !is_declared) {
                context.add("docs:Missing", *value);
            }
            for (key, value) in &tags {
                context.add(&format!("aws:ResourceTag/{key}"), *value);
            }
            let request = Request { resource: &resource, context: &context, ..request };
            let is_allowed = authorize(&set, &request).is_allowed();
            prop_assert_eq!(composed.authorize(&request).is_allowed(), is_allowed);
            let texts = || set.all().map(|policy| policy.text()).collect::<Vec<_>>().join("\n");
            let agrees = matches(&filter, &name, &tags) == is_allowed;
            prop_assert!(agrees, "{:?} {:?}\n{:?}\n{}", name, tags, filter, texts());
            results.insert(is_allowed);
        }
        count(match filter {
            Filter::Constant(true) => "always",
            Filter::Constant(false) => "never",
            _ if results.len() == 2 => "selective",
            _ => "conditional",
        });
        Ok(())
    });
    if let Err(proptest::test_runner::TestError::Fail(reason, _)) = &result {
        panic!("{reason}");
    }
    assert!(result.is_ok());
    // The test would also pass if planning usually failed, or if filters selected nothing.
    let outcomes = outcomes.into_inner();
    assert!(outcomes["unsupported"] < CASES * 2 / 5, "{outcomes:?}");
    assert!(outcomes["selective"] > CASES / 20, "{outcomes:?}");
    assert!(outcomes["always"].min(outcomes["never"]) > CASES / 50, "{outcomes:?}");
}

fn plan_within(steps: u64, statements: &[Json]) -> Result<Filter, PlanError> {
    let identity = vec![compile(PolicyKind::Identity, statements)];
    let (principal, action) = (principal(8), Action::parse("docs:Read").unwrap());
    let (context, limit) = (context(), WorkLimit::new(steps));
    let request = Request::new(&principal, &action, PREFIX, &context);
    plan(
        &PolicySet { identity, ..PolicySet::default() },
        &Request { budget: limit.budget(), ..request },
        &|key| key == "docs:absent",
    )
}

fn statement(effect: &str, name: &str) -> Json {
    json!({"Effect": effect, "Action": "docs:Read", "Resource": format!("{PREFIX}{name}")})
}

fn with(mut statement: Json, element: &str, value: Json) -> Json {
    statement[element] = value;
    statement
}

#[test]
fn an_inexpressible_statement_fails_only_if_it_matters() {
    let address = |effect| {
        let condition = json!({"IpAddress": {"aws:ResourceTag/host": "10.0.0.0/8"}});
        with(with(statement(effect, "*"), "Condition", condition), "Sid", json!("Host"))
    };
    let plan = |statements: &[Json]| plan_within(u64::MAX, statements);
    for effect in ["Allow", "Deny"] {
        let message = plan(&[statement("Allow", "a*"), address(effect)]).unwrap_err().to_string();
        assert!(message.starts_with("session/0 statement 2 `Host` (line 1, "), "{message}");
    }
    let all = statement("Allow", "*");
    for (statements, expected) in [
        (vec![address("Allow"), all.clone()], true),
        (vec![address("Allow"), statement("Deny", "*")], false),
        (vec![address("Deny")], false),
        (vec![with(address("Deny"), "Action", json!("docs:Write")), all.clone()], true),
        (vec![with(address("Deny"), "Resource", json!("arn:aws:s3:::*")), all], true),
    ] {
        assert_eq!(plan(&statements).unwrap(), Filter::Constant(expected), "{statements:?}");
    }
}

#[test]
fn an_application_key_must_be_sent_or_declared_absent() {
    let plan = |deny: Json| plan_within(u64::MAX, &[statement("Allow", "*"), deny]);
    let deny_if =
        |key: &str| with(statement("Deny", "*"), "Condition", json!({"StringEquals": {key: "b"}}));
    for deny in [deny_if("docs:Amount"), statement("Deny", "${docs:Amount}")] {
        let error = plan(deny).unwrap_err();
        assert!(matches!(&error, PlanError::UndeclaredKey { key, .. } if key == "docs:Amount"));
    }
    for key in ["docs:One", "docs:None", "docs:Absent", "aws:SourceVpc", "tidegate:Subject"] {
        assert_eq!(plan(deny_if(key)).unwrap(), Filter::Constant(true), "{key}");
    }
}

#[test]
fn a_question_mark_is_expressible_where_both_rules_agree() {
    let name_like = |pattern: &str| {
        Filter::Comparison(Comparison {
            attribute: Attribute::Name,
            test: Test::Like(pattern.to_owned()),
        })
    };
    let plan = |statements: &[Json]| plan_within(u64::MAX, statements).ok();
    assert_eq!(plan(&[statement("Allow", "a?")]), None);
    assert_eq!(plan(&[statement("Allow", "a?*")]), Some(name_like("a?*")));
    let denied = plan(&[statement("Allow", "*"), statement("Deny", "a?")]);
    assert_eq!(denied, Some(Filter::Not(Box::new(name_like("a?")))));
}

#[test]
fn a_waiver_of_several_policy_types_appears_once() {
    let own = |name| compile(PolicyKind::Identity, &[statement("Allow", name)]);
    let named = with(statement("Allow", "w*"), "Principal", json!("*"));
    let set = PolicySet {
        identity: vec![own("a*")],
        boundary: Some(own("*b")),
        session: Some(vec![own("*c*")]),
        resource: Some(compile(PolicyKind::Resource, &[named])),
        ..PolicySet::default()
    };
    let (principal, action) = (principal(4), Action::parse("docs:Read").unwrap());
    let filter =
        plan(&set, &Request::new(&principal, &action, PREFIX, &context()), &|_| false).unwrap();
    assert_eq!(filter.size().0, 4, "{filter:?}");
}

#[test]
fn work_and_size_are_limited() {
    let names = |count: usize| {
        let resources: Vec<_> = (0..count).map(|number| format!("{PREFIX}{number}")).collect();
        [statement("Allow", "*"), with(statement("Deny", ""), "Resource", json!(resources))]
    };
    assert!(plan_within(u64::MAX, &names(COMPARISONS_MAX)).is_ok());
    assert!(matches!(plan_within(u64::MAX, &names(COMPARISONS_MAX + 1)), Err(PlanError::TooLarge)));
    let complete = plan_within(u64::MAX, &names(3)).unwrap();
    let results: Vec<_> = (0..100).map(|n| plan_within(n * 2_000, &names(3))).collect();
    assert!(results[0].is_err() && results[99].is_ok());
    for result in results {
        match result {
            Ok(filter) => assert_eq!(filter, complete),
            Err(error) => assert!(matches!(error, PlanError::Exhausted(_)), "{error}"),
        }
    }
}

#[test]
fn assumptions_about_case_conversion_hold() {
    for c in '\0'..=char::MAX {
        if !c.to_lowercase().eq([c]) {
            assert!(c <= pattern::LAST_CASED && (c == 'İ' || c.to_lowercase().len() == 1), "{c}");
            assert!(c.to_lowercase().all(|lower| lower.to_lowercase().eq([lower])), "{c}");
        }
    }
}
