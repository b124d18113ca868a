//! Table tests of the policy evaluation rules.

use super::*;
use crate::{AccountId, Action, Arn, Context, PolicyDocument, PolicyKind, PolicySource, Principal};
use Effect::{Allow, ExplicitDeny, ImplicitDeny};

const ACCOUNT: &str = "123456789012";
const OTHER: &str = "210987654321";
const BUCKET: &str = "arn:aws:s3:::b/k";
const GET: &str = r#"{"Effect":"Allow","Action":"s3:Get*","Resource":"arn:aws:s3:::b/*"}"#;
const DENY: &str = r#"{"Effect":"Deny","Action":"S3:*","Resource":"arn:aws:s3:::b/secret/*"}"#;
const UNRELATED: &str = r#"{"Effect":"Allow","Action":"iam:GetUser","Resource":"*"}"#;

fn account(digits: &str) -> AccountId {
    digits.parse().unwrap()
}

fn ada() -> Principal {
    Principal::user(account(ACCOUNT), "/", "ada", "AIDAADA0000000000000")
}

fn deploy() -> Principal {
    Principal::role_session(account(ACCOUNT), "/", "deploy", "AROADEPLOY0000000000", "s1")
}

fn guest() -> Principal {
    Principal::federated_user(account(ACCOUNT), "/", "ada", "AIDAADA0000000000000", "guest")
}

fn policy(kind: PolicyKind, statements: &[&str]) -> Arc<CompiledPolicy> {
    let text = format!(r#"{{"Version":"2012-10-17","Statement":[{}]}}"#, statements.join(","));
    let document = PolicyDocument::parse(&text, kind).unwrap();
    let source = match kind {
        PolicyKind::Trust => PolicySource::Trust("r".into()),
        PolicyKind::Resource => PolicySource::Resource("b".into()),
        _ => PolicySource::Managed(Arn::parse("arn:aws:iam::123456789012:policy/p").unwrap()),
    };
    Arc::new(CompiledPolicy::compile(source, &document))
}

fn identity(statements: &[&str]) -> PolicySet {
    PolicySet { identity: vec![policy(PolicyKind::Identity, statements)], ..PolicySet::default() }
}

fn decide(set: &PolicySet, principal: &Principal, action: &str, resource: &str) -> Decision {
    let (action, context) = (Action::parse(action).unwrap(), Context::default());
    authorize(set, &Request::new(principal, &action, resource, &context))
}

fn check(statements: &[&str], action: &str, resource: &str, expected: Effect) {
    let found = decide(&identity(statements), &ada(), action, resource).effect;
    assert_eq!(found, expected, "{statements:?} {action} {resource}");
}

#[test]
fn actions_and_resources() {
    const NOT: &str = r#"{"Effect":"Allow","NotAction":"iam:*","NotResource":"arn:aws:s3:::b/*"}"#;
    check(&[GET], "s3:GetObject", BUCKET, Allow);
    check(&[GET], "S3:getobject", BUCKET, Allow);
    check(&[GET], "s3:PutObject", BUCKET, ImplicitDeny);
    check(&[GET], "s3:GetObject", "arn:aws:s3:::B/k", ImplicitDeny);
    check(&[GET, DENY], "s3:GetObject", "arn:aws:s3:::b/secret/k", ExplicitDeny);
    check(&[DENY, GET], "s3:GetObject", "arn:aws:s3:::b/secret/k", ExplicitDeny);
    check(&[NOT], "ec2:RunInstances", "*", Allow);
    check(&[NOT], "iam:CreateUser", "*", ImplicitDeny);
    check(&[NOT], "s3:GetObject", BUCKET, ImplicitDeny);
    check(
        &[r#"{"Effect":"Allow","Action":"*:Get*","Resource":"*"}"#],
        "s3:GetObject",
        BUCKET,
        Allow,
    );
    check(&[r#"{"Effect":"Allow","Action":"s?:*","Resource":"*"}"#], "s3:GetObject", BUCKET, Allow);
    check(
        &[r#"{"Effect":"Allow","Action":[],"Resource":"*"}"#],
        "s3:GetObject",
        BUCKET,
        ImplicitDeny,
    );
    check(&[r#"{"Effect":"Allow","NotAction":[],"Resource":"*"}"#], "s3:GetObject", BUCKET, Allow);
}

#[test]
fn trailing_wildcard_in_arn_field_crosses_colons() {
    let logs = r#"{"Effect":"Allow","Action":"logs:*",
        "Resource":"arn:aws:logs:*:123456789012:log-group:a"}"#;
    check(&[logs], "logs:PutLogEvents", "arn:aws:logs:eu-west-1:123456789012:log-group:a", Allow);
    check(
        &[logs],
        "logs:PutLogEvents",
        "arn:aws:logs:eu-west-1:1:2:123456789012:log-group:a",
        Allow,
    );
}

#[test]
fn variables_in_resources_are_literal_text() {
    const HOME: &str =
        r#"{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::b/${aws:username}/*"}"#;
    const TEAM: &str = r#"{"Effect":"Allow","Action":"s3:*",
        "Resource":"arn:aws:s3:::b/${aws:PrincipalTag/team, 'all'}/${*}"}"#;
    check(&[HOME], "s3:GetObject", "arn:aws:s3:::b/ada/k", Allow);
    check(&[HOME], "s3:GetObject", "arn:aws:s3:::b/bob/k", ImplicitDeny);
    check(&[TEAM], "s3:GetObject", "arn:aws:s3:::b/all/*", Allow);
    check(&[TEAM], "s3:GetObject", "arn:aws:s3:::b/all/k", ImplicitDeny);
    let tagged = ada().with_tags([("Team", "red*")]);
    let effect_for =
        |resource| decide(&identity(&[TEAM]), &tagged, "s3:GetObject", resource).effect;
    assert_eq!(
        (effect_for("arn:aws:s3:::b/red*/*"), effect_for("arn:aws:s3:::b/redder/*")),
        (Allow, ImplicitDeny)
    );
    // A role session has no user name, so the variable matches nothing.
    assert_eq!(
        decide(&identity(&[HOME]), &deploy(), "s3:GetObject", "arn:aws:s3:::b//k").effect,
        ImplicitDeny
    );
}

#[test]
fn variables_are_literal_without_version() {
    let text = r#"{"Statement":{"Effect":"Allow","Action":"s3:*",
        "Resource":"arn:aws:s3:::b/${aws:username}"}}"#;
    let document = PolicyDocument::parse(text, PolicyKind::Identity).unwrap();
    let source = PolicySource::Session(0);
    let set = PolicySet {
        identity: vec![Arc::new(CompiledPolicy::compile(source, &document))],
        ..PolicySet::default()
    };
    let effect_for = |resource| decide(&set, &ada(), "s3:GetObject", resource).effect;
    assert_eq!(effect_for("arn:aws:s3:::b/ada"), ImplicitDeny);
    assert_eq!(effect_for("arn:aws:s3:::b/${aws:username}"), Allow);
}

#[test]
fn context_cannot_override_principal_keys() {
    let condition = r#"{"Effect":"Allow","Action":"*","Resource":"*",
        "Condition":{"StringEquals":{"KEY":"VALUE"}}}"#;
    for (key, value, expected) in [
        ("aws:username", "ada", Allow),
        ("aws:username", "bob", ImplicitDeny),
        ("AWS:PrincipalArn", "arn:aws:iam::123456789012:user/ada", Allow),
        ("aws:PrincipalAccount", ACCOUNT, Allow),
        ("aws:ResourceAccount", ACCOUNT, Allow),
        ("aws:PrincipalTag/Team", "red", Allow),
        ("aws:principaltag/TEAM", "blue", ImplicitDeny),
        ("aws:PrincipalType", "User", Allow),
        ("aws:PrincipalIsAWSService", "false", Allow),
        ("aws:userid", "AIDAADA0000000000000", Allow),
        ("s3:prefix", "home", Allow),
    ] {
        let set = identity(&[&condition.replace("KEY", key).replace("VALUE", value)]);
        let mut context = Context::default().with("s3:prefix", "home");
        for key in ["aws:username", "aws:PrincipalTag/Team"] {
            context.insert(key, "bob");
        }
        let (principal, action) =
            (ada().with_tags([("team", "red")]), Action::parse("a:b").unwrap());
        let found = authorize(&set, &Request::new(&principal, &action, "*", &context)).effect;
        assert_eq!(found, expected, "{key} {value}");
    }
}

/// Checks a decision on `s3:GetObject`. `spec` has one character each for the identity, boundary
/// and session policy: `+` allows, `.` does not match, `-` denies, and a space means absent.
/// `named` is the principal in the bucket policy, if any.
fn check_types(
    caller: &Principal,
    spec: &str,
    named: Option<&str>,
    expected: Result<(), (Effect, PolicyType)>,
) {
    let to_policy = |item| {
        let statement = match item {
            '+' => GET,
            '.' => UNRELATED,
            '-' => r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#,
            _ => return None,
        };
        Some(policy(PolicyKind::Identity, &[statement]))
    };
    let mut item = spec.chars().map(to_policy);
    let mut next = || item.next().flatten();
    let bucket = named.map(|principal| {
        let statement = format!(
            r#"{{"Effect":"Allow","Principal":{principal},"Action":"s3:*","Resource":"*"}}"#
        );
        policy(PolicyKind::Resource, &[&statement])
    });
    let set = PolicySet {
        identity: next().into_iter().collect(),
        boundary: next(),
        session: next().map(|p| vec![p]),
        resource: bucket,
        ..PolicySet::default()
    };
    let found = decide(&set, caller, "s3:GetObject", BUCKET);
    let found_type =
        found.policy_type.map_or(Ok(()), |policy_type| Err((found.effect, policy_type)));
    assert_eq!(found_type, expected, "{} `{spec}` {named:?}", caller.arn);
}

const fn implicit_deny(policy_type: PolicyType) -> Result<(), (Effect, PolicyType)> {
    Err((ImplicitDeny, policy_type))
}

#[test]
fn all_types_must_allow_and_any_can_deny() {
    use PolicyType::{Boundary, Identity, Session};
    let ada = &ada();
    check_types(ada, "+  ", None, Ok(()));
    check_types(ada, ".  ", None, implicit_deny(Identity));
    check_types(ada, "   ", None, implicit_deny(Identity));
    check_types(ada, "++ ", None, Ok(()));
    check_types(ada, "+. ", None, implicit_deny(Boundary));
    check_types(ada, ".+ ", None, implicit_deny(Identity));
    check_types(ada, "+++", None, Ok(()));
    check_types(ada, "++.", None, implicit_deny(Session));
    check_types(ada, "-++", None, Err((ExplicitDeny, Identity)));
    check_types(ada, "+-+", None, Err((ExplicitDeny, Boundary)));
    check_types(ada, "++-", None, Err((ExplicitDeny, Session)));
    check_types(ada, "+ -", Some(r#""*""#), Err((ExplicitDeny, Session)));
}

/// Follows the table in AWS's permissions boundaries documentation.
#[test]
fn waivers_depend_on_named_principal() {
    use PolicyType::{Boundary, Identity, Session};
    let (ada, deploy, guest) = (&ada(), &deploy(), &guest());
    let user = Some(r#"{"AWS":"arn:aws:iam::123456789012:user/ada"}"#);
    check_types(ada, ".. ", user, Ok(()));
    let role = Some(r#"{"AWS":"arn:aws:iam::123456789012:role/deploy"}"#);
    check_types(deploy, ".++", role, Ok(()));
    check_types(deploy, "..+", role, implicit_deny(Boundary));
    check_types(deploy, ".+.", role, implicit_deny(Session));
    let session = Some(r#"{"AWS":"arn:aws:sts::123456789012:assumed-role/deploy/s1"}"#);
    check_types(deploy, "...", session, Ok(()));
    let federated = Some(r#"{"AWS":"arn:aws:sts::123456789012:federated-user/guest"}"#);
    check_types(guest, "...", federated, Ok(()));
    check_types(guest, ".. ", federated, Ok(()));
    check_types(guest, ".++", user, Ok(()));
    check_types(guest, "..+", user, implicit_deny(Boundary));
    check_types(guest, ".+.", user, implicit_deny(Session));
    for account in
        [Some(r#"{"AWS":"123456789012"}"#), Some(r#"{"AWS":"arn:aws:iam::123456789012:root"}"#)]
    {
        check_types(ada, ".  ", account, implicit_deny(Identity));
        check_types(ada, "+. ", account, implicit_deny(Boundary));
        check_types(deploy, "++.", account, implicit_deny(Session));
        check_types(deploy, "+++", account, Ok(()));
    }
    for caller in [ada, deploy, guest] {
        check_types(caller, "...", Some(r#""*""#), Ok(()));
    }
    check_types(
        ada,
        ".  ",
        Some(r#"{"AWS":"arn:aws:iam::123456789012:user/bob"}"#),
        implicit_deny(Identity),
    );
    check_types(ada, "+  ", Some(r#"{"AWS":"arn:aws:iam::123456789012:user/bob"}"#), Ok(()));
}

#[test]
fn only_federated_sessions_require_session_policy() {
    check_types(&guest(), "+  ", None, implicit_deny(PolicyType::Session));
    check_types(&guest(), "+ +", None, Ok(()));
    check_types(&deploy(), "+  ", None, Ok(()));
}

#[test]
fn services_and_anonymous_callers_have_only_the_resource_policy() {
    let service = &Principal::service("ec2.amazonaws.com");
    check_types(service, "   ", Some(r#"{"Service":"ec2.amazonaws.com"}"#), Ok(()));
    check_types(
        service,
        "   ",
        Some(r#"{"Service":"s3.amazonaws.com"}"#),
        implicit_deny(PolicyType::Resource),
    );
    check_types(service, "   ", None, implicit_deny(PolicyType::Resource));
    check_types(&Principal::anonymous(), "   ", Some(r#""*""#), Ok(()));
    check_types(
        &Principal::anonymous(),
        "   ",
        Some(r#"{"AWS":"123456789012"}"#),
        implicit_deny(PolicyType::Resource),
    );
}

#[test]
fn root_needs_no_allow_but_obeys_deny() {
    let root = &Principal::root(account(ACCOUNT));
    check_types(root, "   ", None, Ok(()));
    check_types(root, "-  ", None, Err((ExplicitDeny, PolicyType::Identity)));
}

#[test]
fn across_accounts_both_sides_must_allow() {
    let request_on = |identity_allows: bool, named: &str| {
        let mut set = identity(&[if identity_allows { GET } else { UNRELATED }]);
        let statement =
            format!(r#"{{"Effect":"Allow","Principal":{named},"Action":"s3:*","Resource":"*"}}"#);
        set.resource = Some(policy(PolicyKind::Resource, &[&statement]));
        let (principal, action, context) =
            (ada(), Action::parse("s3:GetObject").unwrap(), Context::default());
        let request = Request {
            resource_account: Some(account(OTHER)),
            ..Request::new(&principal, &action, BUCKET, &context)
        };
        let found = authorize(&set, &request);
        (found.effect, found.policy_type)
    };
    for named in
        [r#""*""#, r#"{"AWS":"123456789012"}"#, r#"{"AWS":"arn:aws:iam::123456789012:user/ada"}"#]
    {
        assert_eq!(request_on(true, named), (Allow, None), "{named}");
        assert_eq!(request_on(false, named), (ImplicitDeny, Some(PolicyType::Identity)), "{named}");
    }
    let other = r#"{"AWS":"210987654321"}"#;
    assert_eq!(request_on(true, other), (ImplicitDeny, Some(PolicyType::Resource)));
}

#[test]
fn trust_policy_must_always_allow() {
    let assume = |caller: &Principal, with_identity: bool, named: &str| {
        let allow = r#"{"Effect":"Allow","Action":"sts:AssumeRole","Resource":"*"}"#;
        let mut set = identity(&[if with_identity { allow } else { UNRELATED }]);
        let statement =
            format!(r#"{{"Effect":"Allow","Principal":{named},"Action":"sts:AssumeRole"}}"#);
        set.resource = Some(policy(PolicyKind::Trust, &[&statement]));
        let found = decide(&set, caller, "sts:AssumeRole", "arn:aws:iam::123456789012:role/r");
        found.policy_type.map_or_default(|t| t.to_string())
    };
    let trust = "role trust policy";
    assert_eq!(assume(&ada(), true, r#"{"AWS":"arn:aws:iam::123456789012:user/bob"}"#), trust);
    assert_eq!(assume(&ada(), true, r#"{"Service":"ec2.amazonaws.com"}"#), trust);
    assert_eq!(assume(&ada(), true, r#"{"AWS":"123456789012"}"#), "");
    assert_eq!(assume(&ada(), false, r#"{"AWS":"123456789012"}"#), "identity-based policy");
    assert_eq!(assume(&ada(), false, r#"{"AWS":"arn:aws:iam::123456789012:user/ada"}"#), "");
    assert_eq!(assume(&ada(), false, r#"{"AWS":"AIDAADA0000000000000"}"#), "");
    assert_eq!(assume(&ada(), true, r#"{"AWS":"AIDAOTHER00000000000"}"#), trust);
    assert_eq!(
        assume(
            &Principal::service("ec2.amazonaws.com"),
            false,
            r#"{"Service":"ec2.amazonaws.com"}"#
        ),
        ""
    );
    assert_eq!(
        assume(&Principal::root(account(ACCOUNT)), false, r#"{"AWS":"210987654321"}"#),
        trust
    );
}

#[test]
fn decision_lists_determining_statements() {
    let set = identity(&[
        GET,
        r#"{"Sid":"No","Effect":"Deny","Action":"s3:*","Resource":"arn:aws:s3:::b/x"}"#,
    ]);
    let denied = decide(&set, &ada(), "s3:GetObject", "arn:aws:s3:::b/x");
    assert_eq!(
        denied.statements.iter().map(|s| (s.index, s.sid())).collect::<Vec<_>>(),
        [(1, Some("No"))]
    );
    let allowed = decide(&set, &ada(), "s3:GetObject", BUCKET);
    assert_eq!(
        allowed.statements.iter().map(|s| (s.index, s.sid())).collect::<Vec<_>>(),
        [(0, None)]
    );
    let (start, end) = allowed.statements.first().unwrap().position();
    assert_eq!((start, end), ((1, 38), (1, 38 + GET.len())));
    assert!(decide(&set, &ada(), "s3:PutObject", BUCKET).statements.is_empty());
}

#[test]
fn unknown_condition_fails_closed() {
    let effect_for = |effect: &str, condition: &str, ip: &str| {
        let statement = format!(
            r#"{{"Effect":"{effect}","Action":"s3:*","Resource":"*","Condition":{condition}}}"#
        );
        let allow = if effect == "Deny" { GET } else { UNRELATED };
        let (action, context) =
            (Action::parse("s3:GetObject").unwrap(), Context::default().with("aws:SourceIp", ip));
        let ada = ada();
        authorize(&identity(&[allow, &statement]), &Request::new(&ada, &action, BUCKET, &context))
            .effect
    };
    let (inside, outside) = (
        r#"{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}"#,
        r#"{"NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"}}"#,
    );
    assert_eq!(effect_for("Allow", inside, "10.1.1.1"), Allow);
    assert_eq!(effect_for("Allow", outside, "11.1.1.1"), Allow);
    assert_eq!(effect_for("Deny", inside, "11.1.1.1"), Allow);
    for condition in [inside, outside] {
        assert_eq!(effect_for("Allow", condition, "nowhere"), ImplicitDeny, "{condition}");
        assert_eq!(effect_for("Deny", condition, "nowhere"), ExplicitDeny, "{condition}");
    }
    // The same applies to invalid policy values, unless another condition is definitely false.
    let invalid = r#"{"IpAddress":{"aws:SourceIp":"10.0.0.0/80"}}"#;
    assert_eq!(effect_for("Allow", invalid, "10.1.1.1"), ImplicitDeny);
    assert_eq!(effect_for("Deny", invalid, "10.1.1.1"), ExplicitDeny);
    let known = r#"{"IpAddress":{"aws:SourceIp":"10.0.0.0/80"},"Null":{"aws:SourceIp":"true"}}"#;
    assert_eq!(effect_for("Deny", known, "10.1.1.1"), Allow);
}

#[test]
fn not_resource_with_unresolved_variable_never_allows() {
    let effect_for = |effect: &str, caller: &Principal, resource: &str| {
        let statement = format!(
            r#"{{"Effect":"{effect}","Action":"s3:*",
                "NotResource":["arn:aws:s3:::b/${{aws:username}}/*","arn:aws:s3:::b/k"]}}"#
        );
        let allow = if effect == "Deny" { GET } else { UNRELATED };
        decide(&identity(&[allow, &statement]), caller, "s3:GetObject", resource).effect
    };
    let (ada, deploy) = (ada(), deploy());
    let (own, other) = ("arn:aws:s3:::b/ada/x", "arn:aws:s3:::b/other");
    assert_eq!(
        (effect_for("Allow", &ada, own), effect_for("Allow", &ada, other)),
        (ImplicitDeny, Allow)
    );
    assert_eq!(
        (effect_for("Deny", &ada, own), effect_for("Deny", &ada, other)),
        (Allow, ExplicitDeny)
    );
    // A role session has no user name, but entries without variables are still excluded.
    assert_eq!(
        (effect_for("Allow", &deploy, other), effect_for("Deny", &deploy, other)),
        (ImplicitDeny, ExplicitDeny)
    );
    assert_eq!(
        (effect_for("Allow", &deploy, BUCKET), effect_for("Deny", &deploy, BUCKET)),
        (ImplicitDeny, Allow)
    );
}

#[test]
fn not_principal_deny_applies_to_principal_with_boundary() {
    let ada = ada();
    let not_principal = r#"{"Effect":"Deny","NotPrincipal":{"AWS":["123456789012",
        "arn:aws:iam::123456789012:user/ada"]},"Action":"s3:*","Resource":"*"}"#;
    let mut set = identity(&[GET]);
    set.resource = Some(policy(PolicyKind::Resource, &[not_principal]));
    assert_eq!(decide(&set, &ada, "s3:GetObject", BUCKET).effect, Allow);
    set.boundary = Some(policy(PolicyKind::Boundary, &[GET]));
    assert_eq!(decide(&set, &ada, "s3:GetObject", BUCKET).effect, ExplicitDeny);
}

#[test]
fn trust_policy_allows_only_named_provider() {
    let caller = Principal::federated("arn:aws:iam::123456789012:saml-provider/idp");
    let effect_for = |principal: &str| {
        let statement = format!(
            r#"{{"Effect":"Allow","Principal":{principal},"Action":"sts:AssumeRoleWithSAML"}}"#
        );
        let set = PolicySet {
            resource: Some(policy(PolicyKind::Trust, &[&statement])),
            ..PolicySet::default()
        };
        decide(&set, &caller, "sts:AssumeRoleWithSAML", "arn:aws:iam::123456789012:role/r").effect
    };
    assert_eq!(effect_for(r#"{"Federated":"arn:aws:iam::123456789012:saml-provider/idp"}"#), Allow);
    assert_eq!(effect_for(r#"{"Federated":"accounts.google.com"}"#), ImplicitDeny);
    assert_eq!(effect_for(r#"{"AWS":"123456789012"}"#), ImplicitDeny);
}
