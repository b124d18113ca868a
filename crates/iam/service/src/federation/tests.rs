//! Tests trust policy evaluation, duration and attributes of federated sessions.

use prost::Message;
use tidegate_authn::{Claims, Session};
use tidegate_model::{
    GroupState, Key,
    record::{Account, AccountPlacement, Role},
};
use tidegate_replica::{Dot, GroupId, Origin, Record, Stamp};

use super::*;
use crate::Reason;

const ACCOUNT: u64 = 123_456_789_012;
const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
const ROLE: &str = "arn:aws:iam::123456789012:role/team/deploy";
const PROVIDER: &str = "arn:aws:iam::123456789012:oidc-provider/idp.example.com";

fn record(key: &Key, value: &impl Message, group: GroupId) -> Record {
    let dot = Dot { origin: Origin::Group { group, generation: 0 }, sequence: 1 };
    let stamp = Stamp { epoch: 0, revision: 1 };
    Record { key: key.encode(), value: Some(value.encode_to_vec().into()), stamp, dot }
}

/// Returns a view with one role, whose maximum session duration is two hours.
fn view(trust: &str) -> View {
    let mut view = crate::sts::tests::view_with_voter();
    let placement = AccountPlacement {
        account: ACCOUNT,
        group: 1,
        active: true,
        ..AccountPlacement::default()
    };
    let placement_record = record(&Key::AccountPlacement(ACCOUNT), &placement, GroupId::DIRECTORY);
    view.directory.apply_record(&placement_record).unwrap();
    let mut state = GroupState::new(GroupId(1));
    let account = Account { id: ACCOUNT, ..Account::default() };
    state.apply_record(&record(&Key::Account(ACCOUNT), &account, GroupId(1))).unwrap();
    let role = Role {
        name: "deploy".into(),
        path: "/team/".into(),
        id: "AROAdeploy".into(),
        trust_policy: trust.into(),
        session_seconds_max: 7_200,
        ..Role::default()
    };
    state.apply_record(&record(&Key::Role(ACCOUNT, "deploy".into()), &role, GroupId(1))).unwrap();
    view.groups.insert(1, state);
    view
}

/// Returns a trust policy that allows one subject to assume the role and tag its session.
fn trust() -> String {
    trust_with(r#""sts:AssumeRoleWithWebIdentity","sts:TagSession""#)
}

fn trust_with(actions: &str) -> String {
    format!(
        concat!(
            r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","#,
            r#""Principal":{{"Federated":"{PROVIDER}"}},"Action":[{actions}],"#,
            r#""Condition":{{"StringEquals":{{"idp.example.com:aud":"tide","#,
            r#""idp.example.com:sub":"repo:a/b"}}}}}}}}"#,
        ),
        PROVIDER = PROVIDER,
        actions = actions,
    )
}

fn identity() -> FederatedIdentity {
    identity_of("repo:a/b")
}

fn identity_of(subject: &str) -> FederatedIdentity {
    let key = |name: &str, value: &str| (name.to_owned(), vec![value.to_owned()]);
    let verified = [key("idp.example.com:aud", "tide"), key("idp.example.com:sub", subject)];
    let mut claims = Claims::verified(verified);
    claims.add("idp.example.com:other".into(), Some(vec!["x".into()]));
    FederatedIdentity {
        subject: subject.into(),
        issuer: "https://idp.example.com".into(),
        audience: "tide".into(),
        claims,
        ..FederatedIdentity::default()
    }
}

fn assertion(identity: &FederatedIdentity) -> ProviderAssertion<'_> {
    ProviderAssertion {
        action: "sts:AssumeRoleWithWebIdentity",
        provider: PROVIDER,
        identity,
        seconds_max: None,
        not_after: None,
        requester: None,
    }
}

fn assume(
    trust: &str,
    asserted: &ProviderAssertion<'_>,
    change: impl FnOnce(&mut AssumeFederated<'_>),
) -> Result<AssumedRole, ServiceError> {
    let mut request = AssumeFederated {
        role_arn: ROLE,
        session_name: "ci-1",
        duration_seconds: 0,
        policies: Vec::new(),
        context: Context::default(),
    };
    change(&mut request);
    let key = crate::sts::tests::key();
    let mut entropy = |bytes: &mut [u8]| bytes.fill(3);
    assume_federated(&view(trust), asserted, &request, NOW, &mut entropy, &key)
}

fn seconds(assumed: &AssumedRole) -> u64 {
    (assumed.session.expires - NOW.0) / 1000
}

#[test]
fn session_records_provider() {
    let identity = identity();
    let assumed = assume(&trust(), &assertion(&identity), |_| {}).unwrap();
    assert_eq!(assumed.arn, "arn:aws:sts::123456789012:assumed-role/deploy/ci-1");
    assert_eq!(seconds(&assumed), 3_600);
    let federation = assumed.session.federation.clone().unwrap();
    assert_eq!(federation.provider, PROVIDER);
    // The session retains only the identifying claims, and the names of the others.
    let retained: Vec<&str> = federation.keys.iter().map(|k| &*k.key).collect();
    assert_eq!(retained, ["idp.example.com:aud", "idp.example.com:sub", "tidegate:UnknownClaims"]);
    let key = crate::sts::tests::key();
    assert_eq!(Session::open(&key, &assumed.token, NOW.0).unwrap(), assumed.session);
}

#[test]
fn denials_are_indistinguishable() {
    let good = identity();
    let untrusted = identity_of("repo:evil/b");
    let other_provider = ProviderAssertion {
        provider: "arn:aws:iam::123456789012:oidc-provider/evil.example.com",
        ..assertion(&good)
    };
    let foreign = ProviderAssertion {
        provider: "arn:aws:iam::999999999999:oidc-provider/idp.example.com",
        ..assertion(&good)
    };
    let by_saml = ProviderAssertion { action: "sts:AssumeRoleWithSAML", ..assertion(&good) };
    let text = |result: Result<AssumedRole, ServiceError>| {
        let error = result.unwrap_err();
        assert_eq!(error.reason, Reason::AccessDenied);
        error.message
    };
    let expected = "Not authorized to perform sts:AssumeRoleWithWebIdentity";
    assert_eq!(text(assume(&trust(), &assertion(&untrusted), |_| {})), expected);
    assert_eq!(text(assume(&trust(), &other_provider, |_| {})), expected);
    assert_eq!(text(assume(&trust(), &foreign, |_| {})), expected);
    assert_eq!(
        text(assume(&trust(), &by_saml, |_| {})),
        "Not authorized to perform sts:AssumeRoleWithSAML"
    );
    for role in [
        "arn:aws:iam::123456789012:role/missing",
        "arn:aws:iam::123456789012:role/deploy",
        "arn:aws:iam::123456789012:user/team/deploy",
        "arn:aws:iam::999999999999:role/team/deploy",
    ] {
        assert_eq!(
            text(assume(&trust(), &assertion(&good), |r| r.role_arn = role)),
            expected,
            "{role}"
        );
    }
    // Trusting an account does not imply trusting its identity providers.
    let users = concat!(
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","#,
        r#""Principal":{"AWS":"123456789012"},"Action":"sts:*"}}"#,
    );
    assert_eq!(text(assume(users, &assertion(&good), |_| {})), expected);
}

/// An issuer can have any name, including `https://aws`.
#[test]
fn claims_cannot_override_request_context() {
    let trust = trust().replace("idp.example.com:aud", "aws:SourceIp").replace("tide", "10.0.0.1");
    let mut forger = identity();
    forger.claims.add("aws:SourceIp".into(), Some(vec!["10.0.0.1".into()]));
    let from = |address: Option<&str>| {
        let context = address.map(|a| Context::default().with("aws:SourceIp", a));
        assume(&trust, &assertion(&forger), |r| r.context = context.unwrap_or_default()).is_ok()
    };
    assert_eq!([from(Some("10.0.0.1")), from(Some("10.0.0.2")), from(None)], [true, false, false]);
}

#[test]
fn tags_and_source_identity_need_permission() {
    let mut tagged = identity();
    tagged.tags = vec![("Team".into(), "blue".into())];
    let assumed = assume(&trust(), &assertion(&tagged), |_| {}).unwrap();
    assert_eq!(assumed.session.attributes.tags[0].key, "Team");
    let bare = trust_with(r#""sts:AssumeRoleWithWebIdentity""#);
    let error = assume(&bare, &assertion(&tagged), |_| {}).unwrap_err();
    assert_eq!(error.message, "Not authorized to perform sts:TagSession");
    let mut named = identity();
    named.source_identity = Some("ada".into());
    let error = assume(&trust(), &assertion(&named), |_| {}).unwrap_err();
    assert_eq!(error.message, "Not authorized to perform sts:SetSourceIdentity");
    let all = trust_with(r#""sts:*""#);
    assert!(assume(&all, &assertion(&named), |_| {}).is_ok());
}

#[test]
fn duration_respects_every_limit() {
    let identity = identity();
    let duration = |requested: u32, allowed: Option<u32>, until: Option<u64>| {
        let asserted = ProviderAssertion {
            seconds_max: allowed,
            not_after: until.map(|s| UnixMillis(NOW.0 + s * 1000)),
            ..assertion(&identity)
        };
        assume(&trust(), &asserted, |r| r.duration_seconds = requested).map(|a| seconds(&a))
    };
    assert_eq!(duration(900, None, None).unwrap(), 900);
    assert_eq!(duration(7_200, None, None).unwrap(), 7_200);
    assert_eq!(duration(0, Some(1_800), None).unwrap(), 1_800);
    assert_eq!(duration(7_200, Some(1_800), None).unwrap(), 1_800);
    assert_eq!(duration(900, Some(1_800), None).unwrap(), 900);
    assert_eq!(duration(7_200, None, Some(60)).unwrap(), 60);
    let error = duration(7_201, None, None).unwrap_err();
    assert_eq!(
        error.message,
        "The requested DurationSeconds exceeds the MaxSessionDuration set for this role."
    );
    assert_eq!(duration(0, Some(43_200), None).unwrap_err().reason, Reason::ValidationError);
    assert_eq!(duration(899, None, None).unwrap_err().reason, Reason::ValidationError);
}

#[test]
fn rejects_invalid_names_and_policies() {
    let identity = identity();
    let error = |change: &dyn Fn(&mut AssumeFederated<'_>)| {
        assume(&trust(), &assertion(&identity), |r| change(r)).unwrap_err().reason
    };
    assert_eq!(error(&|r| r.session_name = "a b"), Reason::ValidationError);
    assert_eq!(error(&|r| r.role_arn = "deploy"), Reason::ValidationError);
    assert_eq!(error(&|r| r.policies = vec!["{}".into()]), Reason::MalformedPolicyDocument);
}

#[test]
fn distinct_subjects_get_distinct_session_names() {
    let (long, derived) = ("a".repeat(200), derived_session_name(PROVIDER, "staff|ann"));
    let (first, second) = (format!("{long}1"), format!("{long}2"));
    let subjects =
        ["staff|ann", "staff:ann", "staff-ann", "Staff-Ann", "a", "a_", "é", "è", &first, &second];
    let mut names = std::collections::BTreeSet::new();
    for provider in [PROVIDER, &format!("{PROVIDER}/other")] {
        for subject in subjects.into_iter().chain([&*derived]) {
            let name = derived_session_name(provider, subject);
            assert!(check_session_name(&name).is_ok(), "{name}");
            assert!(names.insert(name.to_ascii_lowercase()), "{name}");
        }
    }
}

#[test]
fn derived_session_name_is_reserved_for_its_subject() {
    let identity = identity();
    let can_use = |name: String| {
        let name: &'static str = name.leak();
        assume(&trust(), &assertion(&identity), |request| request.session_name = name).is_ok()
    };
    let other = derived_session_name(PROVIDER, "repo:a:b");
    assert!(can_use(derived_session_name(PROVIDER, "repo:a/b")) && can_use("ci.sso.1".into()));
    assert!(!can_use(other.to_ascii_uppercase()) && !can_use(other));
}
