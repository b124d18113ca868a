//! Checks that the built-in policies are complete and survive a print and parse round trip.

use super::*;
use crate::{Action, Context, Effect, PolicySet, Principal, Request, authorize};

/// Actions from the most frequently referenced services, plus one from an unknown service.
const ACTIONS: [&str; 16] = [
    "s3:GetObject",
    "s3:PutObject",
    "s3:ListAllMyBuckets",
    "iam:PassRole",
    "iam:CreateServiceLinkedRole",
    "ec2:RunInstances",
    "ec2:DescribeInstances",
    "ec2:CreateTags",
    "logs:PutLogEvents",
    "kms:Decrypt",
    "sts:AssumeRole",
    "lambda:InvokeFunction",
    "cloudwatch:PutMetricData",
    "sns:Publish",
    "organizations:DescribeOrganization",
    "unknown:Action",
];
const RESOURCES: [&str; 4] = [
    "*",
    "arn:aws:s3:::aws-logs/b",
    "arn:aws:iam::123456789012:role/aws-service-role/x",
    "arn:aws:ec2:us-east-1:123456789012:instance/i-1",
];

fn effects(document: &PolicyDocument, context: &Context) -> Vec<Effect> {
    let arn = Arn::parse("arn:aws:iam::aws:policy/Any").unwrap();
    let policy = Arc::new(CompiledPolicy::compile(PolicySource::Managed(arn), document));
    let set = PolicySet { identity: vec![policy], ..PolicySet::default() };
    let principal =
        Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDA1234567890EXAMPLE");
    let actions = ACTIONS.map(|action| Action::parse(action).unwrap());
    let pairs = actions.iter().flat_map(|action| RESOURCES.map(|resource| (action, resource)));
    pairs
        .map(|(action, resource)| {
            authorize(&set, &Request::new(&principal, action, resource, context)).effect
        })
        .collect()
}

#[test]
fn round_trip_preserves_decisions() {
    assert_eq!(all().len(), 1582 + 4, "AWS managed policies plus Tidegate's");
    let context = Context::default()
        .with("aws:RequestedRegion", "us-east-1")
        .with("aws:ResourceTag/Owner", "x");
    let mut seen = std::collections::BTreeSet::new();
    for policy in all() {
        let parse = |text: &str| {
            PolicyDocument::parse(text, PolicyKind::Identity)
                .unwrap_or_else(|e| panic!("{}: {e}", policy.arn))
        };
        let document = parse(&policy.document);
        let reparsed = parse(&document.to_json());
        assert_eq!(document.statements().len(), reparsed.statements().len(), "{}", policy.arn);
        assert!(
            document
                .statements()
                .iter()
                .zip(reparsed.statements())
                .all(|(a, b)| a.eq_ignoring_span(b)),
            "{}",
            policy.arn
        );
        let effects = effects(&document, &context);
        assert_eq!(effects, self::effects(&reparsed, &context), "{}", policy.arn);
        seen.extend(effects);
    }
    assert_eq!(seen.len(), 3, "the test requests should produce every effect");
}

#[test]
fn finds_policy_by_arn() {
    let policy = find("arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess").unwrap();
    assert_eq!((&*policy.name, &*policy.path), ("AmazonS3ReadOnlyAccess", "/"));
    assert!(Arc::ptr_eq(&policy.compiled().unwrap(), &compiled(policy.arn.as_str()).unwrap()));
    assert!(find("arn:aws:iam::aws:policy/NoSuchPolicy").is_none());
    assert!(all().is_sorted_by(|a, b| a.arn < b.arn), "ARNs should be sorted and unique");
}

#[test]
fn read_only_policy_denies_writes() {
    let read_only = PolicyDocument::parse(
        &find("arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess").unwrap().document,
        PolicyKind::Identity,
    );
    let effects = effects(&read_only.unwrap(), &Context::default());
    assert_eq!(effects.first(), Some(&Effect::Allow), "{}", ACTIONS[0]);
    assert_eq!(effects.get(RESOURCES.len()), Some(&Effect::ImplicitDeny), "{}", ACTIONS[1]);
}

#[test]
fn decision_client_can_only_authorize() {
    let policy = find("arn:aws:iam::aws:policy/TidegateDecisionClient").unwrap();
    let set = PolicySet { identity: vec![policy.compiled().unwrap()], ..PolicySet::default() };
    let client =
        Principal::user("123456789012".parse().unwrap(), "/", "shop", "AIDA1234567890EXAMPLE");
    let is_allowed = |action: &str| {
        let (action, context) = (Action::parse(action).unwrap(), Context::default());
        let ada = "arn:aws:iam::123456789012:user/ada";
        authorize(&set, &Request::new(&client, &action, ada, &context)).effect == Effect::Allow
    };
    assert!(is_allowed("tidegate:Authorize") && is_allowed("iam:SimulatePrincipalPolicy"));
    assert!(!is_allowed("tidegate:AssertSubject"));
    for action in ["tidegate:Explain", "tidegate:Quarantine", "iam:GetUser", "sts:AssumeRole"] {
        assert!(!is_allowed(action), "{action}");
    }
}

#[test]
fn tidegate_actions_exclude_power_users_and_compromised_keys() {
    let service = catalog::service("tidegate").unwrap();
    let context = Context::default();
    let ada = Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDA1234567890EXAMPLE");
    let effect = |names: &[&str], action: &str| {
        let load = |name: &&str| compiled(&format!("arn:aws:iam::aws:policy/{name}")).unwrap();
        let set = PolicySet { identity: names.iter().map(load).collect(), ..PolicySet::default() };
        let action = Action::parse(&format!("tidegate:{action}")).unwrap();
        authorize(&set, &Request::new(&ada, &action, "*", &context)).effect
    };
    for action in service.actions() {
        let name = action.name;
        assert_eq!(effect(&["PowerUserAccess"], name), Effect::ImplicitDeny, "{name}");
        assert_eq!(effect(&["AdministratorAccess"], name), Effect::Allow, "{name}");
        let is_write = action.access_level == catalog::AccessLevel::Write;
        let is_denied = is_write || name == "CreateBackup";
        let expected = if is_denied { Effect::ExplicitDeny } else { Effect::Allow };
        for leaked in ["", "V2", "V3"].map(|version| format!("{COMPROMISED_KEY_PREFIX}{version}")) {
            assert_eq!(
                effect(&["AdministratorAccess", &leaked], name),
                expected,
                "{leaked} {name}"
            );
        }
    }
}
