//! Tests that evaluate generated policies with the policy engine.

use std::sync::Arc;

use proptest::prelude::*;
use serde_json::{Value, json};
use tidegate_base::Arn;
use tidegate_policy::{
    CompiledPolicy, Context, Effect, PolicyDocument, PolicyKind, PolicySet, PolicySource,
    Principal, Request, authorize,
};

use super::*;

const GET: &str = "s3:GetObject";
const PUT: &str = "s3:PutObject";
const ACTIONS: [&str; 3] = [GET, PUT, "s3:DeleteObject"];

type Pair = (&'static str, String);

fn object(path: &str) -> String {
    format!("arn:aws:s3:::{path}")
}

fn observe<'a>(pairs: impl IntoIterator<Item = &'a Pair>) -> Observations {
    let mut observations = Observations::default();
    for (action, resource) in pairs {
        let (action, resource) = ((*action).to_owned(), resource.clone());
        observations.record(&Permission { action, resource, context: BTreeMap::new() });
    }
    observations
}

fn evaluator(text: &str) -> impl Fn(&Pair) -> bool + use<> {
    let document = PolicyDocument::parse(text, PolicyKind::Identity).unwrap();
    let source = PolicySource::Managed(Arn::parse("arn:aws:iam::123456789012:policy/p").unwrap());
    let identity = vec![Arc::new(CompiledPolicy::compile(source, &document))];
    let set = PolicySet { identity, ..PolicySet::default() };
    let user = Principal::user("123456789012".parse().unwrap(), "/", "a", "AIDA1234567890EXAMPLE");
    move |(action, resource)| {
        let (action, context) = (Action::parse(action).unwrap(), Context::default());
        authorize(&set, &Request::new(&user, &action, resource, &context)).effect == Effect::Allow
    }
}

#[test]
fn groups_actions_and_escapes_names() {
    assert_eq!(Observations::default().policy(), None);
    let odd = object("b/*?${aws:username}");
    let pairs = [
        (PUT, odd.clone()),
        (GET, odd),
        ("kms:ListKeys", "*".into()),
        ("kms:ListKeys", object("b")),
        ("s3:*", object("b")),
        (GET, "arn:aws:*:::b".into()),
        (GET, "arn:aws:s3".into()),
    ];
    let policy = observe(&pairs).policy().unwrap();
    let escaped = object("b/${*}${?}${$}{aws:username}");
    let expected = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": ["kms:ListKeys"], "Resource": ["*"]},
        {"Effect": "Allow", "Action": [GET, PUT], "Resource": [escaped]},
    ]});
    assert_eq!(serde_json::from_str::<Value>(&policy.document).unwrap(), expected);
    assert_eq!(policy.dropped, 3);
}

#[test]
fn allows_a_recreated_secret_and_reports_generated_ids() {
    let secret = |name: &str| {
        let arn = format!("arn:aws:secretsmanager:us-east-1:123456789012:secret:{name}");
        ("secretsmanager:GetSecretValue", arn)
    };
    let key = "arn:aws:kms:us-east-1:123456789012:key/1234".to_owned();
    let pairs = [secret("db-AbC123"), secret("missing-??????"), ("kms:Decrypt", key.clone())];
    let policy = observe(&pairs).policy().unwrap();
    let allows = evaluator(&policy.document);
    assert!(allows(&secret("db-xYz789")) && allows(&secret("missing-xYz789")));
    assert!(!allows(&secret("db-admin-xYz789")));
    assert_eq!(policy.generated_ids, BTreeSet::from([key]));
}

#[test]
fn generalizes_only_as_far_as_needed() {
    // The second count also exceeds the memory limit.
    for count in [600, PAIRS_MAX + 100] {
        let logs = (0..count).map(|n| (PUT, object(&format!("b/logs/*/{}/{n}/x", n % 2))));
        let few = ["b/config/a/b/1", "b/config/a/b/2", "b/top"].map(|path| (GET, object(path)));
        let pairs: Vec<Pair> = logs.chain(few).collect();
        let observations = observe(&pairs);
        assert!(observations.pairs.groups.len() <= PAIRS_MAX);
        let policy = observations.policy().unwrap();
        assert_eq!(observe(pairs.iter().rev()).policy().unwrap(), policy);

        let expected = [object("b/logs/${*}/0/*"), object("b/logs/${*}/1/*")];
        assert_eq!((policy.exceeds_size_limit, policy.dropped), (false, 0));
        assert_eq!(policy.generalized, expected.into());
        let allows = evaluator(&policy.document);
        assert!(pairs.iter().all(&allows));
        assert!(
            !allows(&(GET, object("b/logs/*/0/0/x"))) && !allows(&(PUT, object("b/logs/a/0/x")))
        );
    }
}

#[test]
fn undoes_unnecessary_generalization() {
    let flat = (0..400).map(|n| (GET, object(&format!("flat/{n}"))));
    let pairs: Vec<Pair> = flat.chain(["b/a/1", "b/a/2"].map(|path| (GET, object(path)))).collect();
    assert_eq!(observe(&pairs).policy().unwrap().generalized, [object("flat/*")].into());
}

#[test]
fn reports_resources_that_cannot_be_generalized() {
    let table = |n| ("dynamodb:GetItem", format!("arn:aws:dynamodb:r:123456789012:table/{n}"));
    let policy = observe(&(0..PAIRS_MAX + 5).map(table).collect::<Vec<_>>()).policy().unwrap();
    assert_eq!((policy.exceeds_size_limit, policy.dropped, policy.generalized.len()), (true, 5, 0));
}

fn pair() -> impl Strategy<Value = Pair> {
    const PARTS: &[&str] = &["a", "A", "/", "*", "?", "$", "${*}", "${a}", ":", "\"", " ", "é𝄞"];
    let key = prop::collection::vec(prop::sample::select(PARTS), 0..4);
    (prop::sample::select(&ACTIONS[..]), key)
        .prop_map(|(action, key)| (action, object(&format!("b/{}", key.concat()))))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn allows_exactly_the_observations(
        observed in prop::collection::vec(pair(), 1..12),
        others in prop::collection::vec(pair(), 24),
    ) {
        let policy = observe(&observed).policy().unwrap();
        prop_assert_eq!(&observe(observed.iter().rev()).policy().unwrap(), &policy);
        let allows = evaluator(&policy.document);
        for (_, resource) in observed.iter().chain(&others) {
            for pair in ACTIONS.map(|action| (action, resource.clone())) {
                prop_assert_eq!(allows(&pair), observed.contains(&pair), "{:?}", pair);
            }
        }
        for action in ACTIONS.into_iter().filter(|action| policy.document.contains(action)) {
            prop_assert_eq!(policy.document.matches(action).count(), 1);
            let reduced = evaluator(&policy.document.replace(action, "s3:Unused"));
            prop_assert!(!observed.iter().all(reduced));
        }
    }
}

#[test]
fn wildcard_suffixes_widen_objects_and_log_streams() {
    let mut observations = Observations::with_key_prefixes(vec!["in/".to_owned()]);
    observations.wildcard_suffixes();
    let stream = |group: &str, name: &str| {
        format!("arn:aws:logs:us-east-1:123456789012:log-group:{group}:log-stream:{name}")
    };
    for resource in [object("b-1a2b3c4d/cat"), object("c/in/1"), stream("/app", "one")] {
        observations.record(&Permission::new(GET, &resource));
    }
    let allows = evaluator(&observations.policy().unwrap().document);
    for (resource, expected) in [
        (object("b-ffee0011/a/dog"), true),
        (object("c/in/2"), true),
        (object("c/out"), false),
        (object("d/cat"), false),
        (stream("/app", "two"), true),
        (stream("/app2", "one"), false),
    ] {
        assert_eq!(allows(&(GET, resource.clone())), expected, "{resource}");
    }
}

#[test]
fn key_prefixes_generalize_only_matching_object_keys() {
    let prefixes = ["in/", "in/tmp-", "a*"].map(str::to_owned);
    let mut observations = Observations::with_key_prefixes(prefixes.to_vec());
    let table = "arn:aws:dynamodb:eu-central-1:123456789012:table/in/x";
    let objects = ["b/in/1", "c/in/tmp-1", "b/a*1", "b/ab", "b/out/in/1", "in"].map(object);
    for resource in objects.into_iter().chain([table.to_owned()]) {
        observations.record(&Permission { action: GET.into(), resource, context: BTreeMap::new() });
    }
    let policy = observations.policy().unwrap();
    assert_eq!(policy.generalized, ["b/in/*", "c/in/tmp-*", "b/a${*}*"].map(object).into());
    let allows = evaluator(&policy.document);
    for (path, expected) in [("b/in/2", true), ("b/ab", true), ("b/ac", false), ("c/in/2", false)] {
        assert_eq!(allows(&(GET, object(path))), expected, "{path}");
    }
}
