//! Table tests of organization, endpoint and mandatory resource policies.

use std::sync::Arc;

use crate::{
    AccountId, Action, ComposedPolicies, Context, Decision, PolicyDocument, PolicyKind, PolicySet,
    PolicySource, Principal, Request, ResourceFacts, SessionContext, UnixMillis, authorize,
    explain,
};

use super::*;

const RESOURCE: &str = "arn:aws:s3:::b/k";
const OTHER: &str = "210987654321";

fn account() -> AccountId {
    "123456789012".parse().unwrap()
}

fn ada() -> Principal {
    Principal::user(account(), "/", "ada", "AIDAADA0000000000000")
}

fn linked() -> Principal {
    let path = "/aws-service-role/x.amazonaws.com/";
    Principal::role_session(account(), path, "AWSServiceRoleForX", "AROALINKED0000000000", "x")
}

/// A policy of one statement: `+` allows, `-` denies `s3:*`, `.` allows something else.
fn policy_for(symbol: char, kind: PolicyKind) -> Arc<CompiledPolicy> {
    let (effect, action) = match symbol {
        '+' => ("Allow", "*"),
        '-' => ("Deny", "s3:*"),
        _ => ("Allow", "iam:GetUser"),
    };
    let principal = if kind.has_principals() { r#""Principal":"*","# } else { "" };
    let text = format!(
        r#"{{"Statement":{{"Effect":"{effect}",{principal}"Action":"{action}","Resource":"*"}}}}"#
    );
    let source = match kind {
        PolicyKind::ServiceControl => PolicySource::ServiceControl("p-1".into()),
        PolicyKind::ResourceControl => PolicySource::ResourceControl("p-2".into()),
        _ => PolicySource::Session(0),
    };
    let document = PolicyDocument::parse(&text, kind).unwrap();
    Arc::new(CompiledPolicy::compile(source, &document))
}

/// Parses a spec such as `"+ ++-"`: two levels, with one and three policies.
fn levels(spec: &str, kind: PolicyKind) -> Vec<Vec<Arc<CompiledPolicy>>> {
    if spec.is_empty() {
        return Vec::new();
    }
    let level =
        |spec: &str| spec.chars().filter(|w| *w != '0').map(|w| policy_for(w, kind)).collect();
    spec.split(' ').map(level).collect()
}

fn service_control(spec: &str) -> PolicySet {
    PolicySet {
        identity: vec![policy_for('+', PolicyKind::Identity)],
        service_control: levels(spec, PolicyKind::ServiceControl),
        ..PolicySet::default()
    }
}

fn resource_control(spec: &str) -> PolicySet {
    PolicySet {
        identity: vec![policy_for('+', PolicyKind::Identity)],
        resource: Some(policy_for('+', PolicyKind::Resource)),
        resource_control: levels(spec, PolicyKind::ResourceControl),
        ..PolicySet::default()
    }
}

/// Checks that all evaluation paths agree, and returns the decision.
fn decide(set: &PolicySet, caller: &Principal, facts: Option<&ResourceFacts>) -> Decision {
    let (action, context) = (Action::parse("s3:GetObject").unwrap(), Context::default());
    let request =
        Request { resource_facts: facts, ..Request::new(caller, &action, RESOURCE, &context) };
    let decision = authorize(set, &request);
    let composed = ComposedPolicies::new(set.clone()).authorize(&request);
    let explained = explain(set, &request).decision;
    for other in [composed, explained] {
        assert_eq!((other.effect, other.policy_type), (decision.effect, decision.policy_type));
    }
    decision
}

/// `expected` is the end of the access denied message, or empty if allowed.
fn check(set: &PolicySet, caller: &Principal, expected: &str) {
    let (action, context) = (Action::parse("s3:GetObject").unwrap(), Context::default());
    let request = Request::new(caller, &action, RESOURCE, &context);
    let message = decide(set, caller, None).access_denied_message(&request).unwrap_or_default();
    let reason = message.split_once(&format!("{RESOURCE} ")).map_or("", |(_, reason)| reason);
    assert_eq!(reason, expected, "{}", caller.arn);
}

const SCP_IMPLICIT_DENY: &str = "because no service control policy allows the s3:GetObject action";
const SCP_DENIES: &str = "with an explicit deny in a service control policy";
const RCP_IMPLICIT_DENY: &str = "because no resource control policy allows the s3:GetObject action";
const RCP_DENIES: &str = "with an explicit deny in a resource control policy";

#[test]
fn every_level_of_service_control_must_allow() {
    for (spec, expected) in [
        ("", ""),
        ("+", ""),
        ("+ + +", ""),
        (". + +", SCP_IMPLICIT_DENY),
        ("+ . +", SCP_IMPLICIT_DENY),
        ("+ + .", SCP_IMPLICIT_DENY),
        ("+ .+ +", ""),
        ("+ 0 +", SCP_IMPLICIT_DENY),
        ("+ + -+", SCP_DENIES),
        ("-+ + .", SCP_DENIES),
    ] {
        check(&service_control(spec), &ada(), expected);
    }
}

#[test]
fn scps_apply_to_root_but_not_services() {
    for spec in [".", "-", "+ ."] {
        let expected = if spec == "-" { SCP_DENIES } else { SCP_IMPLICIT_DENY };
        check(&service_control(spec), &Principal::root(account()), expected);
        check(&service_control(spec), &linked(), "");
        let mut open = service_control(spec);
        open.resource = Some(policy_for('+', PolicyKind::Resource));
        check(&open, &Principal::service("ec2.amazonaws.com"), "");
        check(&open, &Principal::anonymous(), "");
        check(&open, &Principal::federated("accounts.google.com"), "");
    }
}

#[test]
fn scps_cannot_be_waived() {
    for spec in ["+ .", "-"] {
        let expected = if spec == "-" { SCP_DENIES } else { SCP_IMPLICIT_DENY };
        let mut open = service_control(spec);
        open.resource = Some(policy_for('+', PolicyKind::Resource));
        check(&open, &ada(), expected);
    }
}

#[test]
fn rcps_exempt_only_service_linked_roles() {
    let callers = [
        ada(),
        Principal::root(account()),
        Principal::service("ec2.amazonaws.com"),
        Principal::anonymous(),
    ];
    for (spec, expected) in [
        ("", ""),
        ("+ +", ""),
        ("+ +-", RCP_DENIES),
        ("-+ +", RCP_DENIES),
        ("+ 0", RCP_IMPLICIT_DENY),
        ("0 +", RCP_IMPLICIT_DENY),
    ] {
        for caller in &callers {
            check(&resource_control(spec), caller, expected);
        }
        check(&resource_control(spec), &linked(), "");
    }
}

#[test]
fn endpoint_policy_must_allow() {
    let silent = "because no VPC endpoint policy allows the s3:GetObject action";
    for (symbol, expected) in
        [('+', ""), ('.', silent), ('-', "with an explicit deny in a VPC endpoint policy")]
    {
        let set = PolicySet {
            endpoint: Some(policy_for(symbol, PolicyKind::Resource)),
            ..resource_control("")
        };
        for caller in [ada(), Principal::root(account()), Principal::anonymous(), linked()] {
            check(&set, &caller, expected);
        }
    }
}

#[test]
fn reports_first_denying_type() {
    let all = PolicySet {
        identity: vec![policy_for('-', PolicyKind::Identity)],
        boundary: Some(policy_for('-', PolicyKind::Boundary)),
        session: Some(vec![policy_for('-', PolicyKind::Session)]),
        resource: Some(policy_for('-', PolicyKind::Resource)),
        service_control: levels("+ -", PolicyKind::ServiceControl),
        resource_control: levels("-", PolicyKind::ResourceControl),
        endpoint: Some(policy_for('-', PolicyKind::Resource)),
    };
    check(&all, &ada(), RCP_DENIES);
    let all = PolicySet { resource_control: Vec::new(), ..all };
    check(&all, &ada(), SCP_DENIES);
    let all = PolicySet { service_control: Vec::new(), ..all };
    check(&all, &ada(), "with an explicit deny in a VPC endpoint policy");
    let all = PolicySet { endpoint: None, ..all };
    check(&all, &ada(), "with an explicit deny in a resource-based policy");
    let all = PolicySet { resource: None, ..all };
    check(&all, &ada(), "with an explicit deny in an identity-based policy");
    let all = PolicySet { identity: Vec::new(), ..all };
    check(&all, &ada(), "with an explicit deny in a permissions boundary");
    let all = PolicySet { boundary: None, ..all };
    check(&all, &ada(), "with an explicit deny in a session policy");
}

#[test]
fn more_levels_than_any_organization_has_deny() {
    let set = |n: usize| service_control(&vec!["+"; n].join(" "));
    check(&set(LEVELS_MAX), &ada(), "");
    check(&set(LEVELS_MAX + 1), &ada(), SCP_IMPLICIT_DENY);
}

#[test]
fn mandatory_resource_policy_applies_to_root() {
    let facts = ResourceFacts { policy_must_allow: true, ..ResourceFacts::default() };
    for caller in [ada(), Principal::root(account())] {
        for (resource, allowed) in [(None, false), (Some('.'), false), (Some('+'), true)] {
            let set = PolicySet {
                identity: vec![policy_for('+', PolicyKind::Identity)],
                resource: resource.map(|symbol| policy_for(symbol, PolicyKind::Resource)),
                ..PolicySet::default()
            };
            assert!(decide(&set, &caller, None).is_allowed());
            let decision = decide(&set, &caller, Some(&facts));
            assert_eq!(decision.is_allowed(), allowed, "{} {resource:?}", caller.arn);
            let by = (!allowed).then_some(PolicyType::Resource);
            assert_eq!(decision.policy_type, by);
        }
    }
}

#[test]
fn across_accounts_each_side_has_its_own_limits() {
    let (action, context) = (Action::parse("s3:GetObject").unwrap(), Context::default());
    let allowed = |set: &PolicySet, caller: &Principal| {
        let mut request = Request::new(caller, &action, RESOURCE, &context);
        request.resource_account = Some(OTHER.parse().unwrap());
        authorize(set, &request).policy_type
    };
    let root = Principal::root(account());
    let both = PolicySet {
        service_control: levels("+", PolicyKind::ServiceControl),
        ..resource_control("+")
    };
    for caller in [&ada(), &root, &linked()] {
        assert_eq!(allowed(&both, caller), None);
        let closed = PolicySet { resource: None, ..both.clone() };
        assert_eq!(allowed(&closed, caller), Some(PolicyType::Resource));
    }
    let limited =
        PolicySet { service_control: levels("+ .", PolicyKind::ServiceControl), ..both.clone() };
    assert_eq!(allowed(&limited, &ada()), Some(PolicyType::ServiceControl));
    assert_eq!(allowed(&limited, &root), Some(PolicyType::ServiceControl));
    let limited =
        PolicySet { resource_control: levels("+ 0", PolicyKind::ResourceControl), ..both.clone() };
    assert_eq!(allowed(&limited, &ada()), Some(PolicyType::ResourceControl));
    let nothing = PolicySet { identity: Vec::new(), ..both };
    assert_eq!(allowed(&nothing, &ada()), Some(PolicyType::Identity));
    assert_eq!(allowed(&nothing, &root), None);
}

#[test]
fn a_session_token_acts_as_its_user_and_an_assumed_root_within_its_task() {
    let session = SessionContext::new(UnixMillis(0));
    let set = service_control("");
    check(&set, &ada().with_session(session.clone()), "");
    let root = Principal::root(account()).with_session(session.with_assumed_root());
    check(&PolicySet::default(), &root, "");
    for (symbol, expected) in
        [('+', ""), ('.', "because no session policy allows the s3:GetObject action")]
    {
        let task = Some(vec![policy_for(symbol, PolicyKind::Session)]);
        check(&PolicySet { session: task, ..PolicySet::default() }, &root, expected);
    }
}

#[test]
fn explanation_shows_denying_level() {
    let (action, context) = (Action::parse("s3:GetObject").unwrap(), Context::default());
    let ada = ada();
    let request = Request::new(&ada, &action, RESOURCE, &context);
    let output = explain(&service_control("+ . +"), &request).to_string();
    let expected = "  FAIL  service control policy: implicit deny\n        level 1 of 3: \
         allowed\n          statement 1 in p-1 (line 1, column 14) allows the request\n        \
         level 2 of 3: implicit deny\n          the only statement in p-1 does not apply to this \
         action\n        level 3 of 3: allowed\n          statement 1 in p-1 (line 1, column 14) \
         allows the request\n  PASS  identity-based policy: allowed\n";
    assert!(output.contains(expected), "{output}");
}
