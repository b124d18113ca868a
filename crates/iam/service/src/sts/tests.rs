//! Tests who can create a session, its attributes and its permissions.

use tidegate_authn::{ClusterKey, NodeKey};
use tidegate_base::AccountId;
use tidegate_model::{
    CallerRef, Command, EntityKind, Envelope, GroupState, Key,
    command::{CreateAccessKey, CreateRole, CreateUser, InitAccount, PutInline},
    record::{AccessKey, AccountPlacement, Placement},
};
use tidegate_policy::Value;
use tidegate_replica::{Dot, GroupId, Origin, Record, Stamp};

mod decisions;
mod denied;
mod guardrails;
mod lineage;
mod predecessor;
mod residual_access;
mod trusted;

use super::*;
use crate::{authenticate::caller_ref_from_session, check};

const ACCOUNT: u64 = 123_456_789_012;
const OTHER: u64 = 210_987_654_321;
const NOW: UnixMillis = UnixMillis(1_795_467_600_000);
const ROLE: &str = "arn:aws:iam::123456789012:role/team/worker";
const TRUSTED: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"123456789012"},"#,
    r#""Action":["sts:AssumeRole","sts:TagSession","sts:SetSourceIdentity"]}}"#,
);

/// The cluster key as held by node 1, whose signing key is registered.
pub(crate) fn key() -> ClusterKey {
    let node_key = NodeKey::from_seed(&[7; 32]).unwrap();
    node_key.mark_registered();
    ClusterKey::new(&[7; 32]).unwrap().with_issuer(1, Arc::new(node_key))
}

/// Returns a view in which node 1 is the voter of the directory and of Raft group 1.
pub(crate) fn view_with_voter() -> View {
    let mut view = View::default();
    for (sequence, id) in [(1, 0), (2, 1)] {
        let placement = Placement { group: id, voters: vec![1], ..Placement::default() };
        let origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
        let record = Record {
            key: Key::Placement(id).encode(),
            value: Some(prost::Message::encode_to_vec(&placement).into()),
            stamp: Stamp { epoch: 0, revision: sequence },
            dot: Dot { origin, sequence },
        };
        view.directory.apply_record(&record).unwrap();
    }
    view
}

fn tag(key: &str, value: &str) -> Tag {
    Tag { key: key.into(), value: value.into() }
}

fn tags(all: &[(&str, &str)]) -> Vec<Tag> {
    all.iter().map(|(key, value)| tag(key, value)).collect()
}

fn allow(actions: &str) -> String {
    format!(
        concat!(
            r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Action":{actions},"#,
            r#""Resource":"*"}}}}"#,
        ),
        actions = actions,
    )
}

struct Fixture {
    view: View,
    index: u64,
}

impl Fixture {
    /// Creates an account with the administrator `ada` (tagged `team=red`) and the roles `worker`
    /// and `next` (tagged `team=blue`).
    fn new() -> Self {
        let mut fixture = Self { view: view_with_voter(), index: 2 };
        fixture.view.groups.insert(1, GroupState::new(GroupId(1)));
        fixture.create_account(ACCOUNT);
        fixture.apply_as_root(Command::CreateUser(CreateUser {
            name: "ada".into(),
            id: "AIDAADA".into(),
            tags: tags(&[("team", "red"), ("floor", "2")]),
            ..CreateUser::default()
        }));
        fixture.apply_as_root(Command::CreateAccessKey(CreateAccessKey {
            user: "ada".into(),
            id: "ADA".into(),
            ..CreateAccessKey::default()
        }));
        fixture.grant(EntityKind::User, "ada", &allow(r#""*""#));
        for name in ["worker", "next"] {
            fixture.create_role(name, TRUSTED);
            fixture.grant(EntityKind::Role, name, &allow(r#""*""#));
        }
        fixture
    }

    /// Creates an account with a root access key.
    fn create_account(&mut self, account: u64) {
        self.index += 1;
        let placement =
            AccountPlacement { account, group: 1, active: true, ..AccountPlacement::default() };
        let origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
        let record = Record {
            key: Key::AccountPlacement(account).encode(),
            value: Some(prost::Message::encode_to_vec(&placement).into()),
            stamp: Stamp { epoch: 0, revision: self.index },
            dot: Dot { origin, sequence: self.index },
        };
        self.view.directory.apply_record(&record).unwrap();
        let id = if account == ACCOUNT { "ROOT" } else { "ROOT2" };
        let root_key = Some(AccessKey { id: id.into(), ..AccessKey::default() });
        let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
        let init = InitAccount {
            name: "a".into(),
            email: "a@b".into(),
            root_key,
            ..InitAccount::default()
        };
        self.apply(account, system, Command::InitAccount(init));
    }

    fn apply(&mut self, account: u64, caller: CallerRef, command: Command) {
        self.index += 1;
        let envelope = Envelope {
            account,
            caller: Some(caller),
            command: Some(command),
            ..Envelope::default()
        };
        let mut group = self.view.groups.get(&1).cloned().unwrap();
        group.apply(self.index, NOW.0, &envelope).outcome.into_result().unwrap();
        self.view.groups.insert(1, group);
    }

    fn apply_as_root(&mut self, command: Command) {
        self.apply(ACCOUNT, Self::reference(ACCOUNT, caller_kind::ROOT, "ROOT"), command);
    }

    fn grant(&mut self, kind: EntityKind, name: &str, document: &str) {
        let (name, policy, document) = (name.into(), "own".into(), document.into());
        self.apply_as_root(Command::PutInline(PutInline::new(kind, name, policy, document)));
    }

    fn create_role(&mut self, name: &str, trust: &str) {
        self.apply_as_root(Command::CreateRole(CreateRole {
            name: name.into(),
            path: "/team/".into(),
            id: format!("AROA{}", name.to_uppercase()),
            trust_policy: trust.into(),
            session_seconds_max: 7_200,
            tags: tags(&[("team", "blue"), ("Kind", "worker")]),
            ..CreateRole::default()
        }));
    }

    fn reference(account: u64, kind: u32, access_key: &str) -> CallerRef {
        CallerRef { kind, account, access_key: access_key.into(), ..CallerRef::default() }
    }

    fn caller(&self, reference: CallerRef, now: UnixMillis) -> Caller {
        let account = AccountId::from_u64(reference.account).unwrap();
        let state = Arc::clone(self.view.account(account).unwrap());
        let resolved = state.resolve(&reference, now.0).unwrap();
        let context = Context::default();
        Caller {
            checks: None,
            bearer: None,
            reference,
            account,
            group: GroupId(1),
            state,
            resolved,
            context,
            membership: self.view.membership(account),
        }
    }

    fn ada(&self) -> Caller {
        self.caller(Self::reference(ACCOUNT, caller_kind::USER, "ADA"), NOW)
    }

    fn as_root(&self) -> Caller {
        self.caller(Self::reference(ACCOUNT, caller_kind::ROOT, "ROOT"), NOW)
    }

    fn caller_for_token(&self, token: &str, now: UnixMillis) -> Caller {
        let session = Session::open(&key(), token, now.0).unwrap();
        self.caller(caller_ref_from_session(session), now)
    }

    fn assume(&self, caller: &Caller, request: &AssumeRole) -> Result<Caller, ServiceError> {
        let mut entropy = |bytes: &mut [u8]| bytes.fill(9);
        let assumed = assume_role(&self.view, caller, request, NOW, &mut entropy, &key())?;
        Ok(self.caller_for_token(&assumed.token, NOW))
    }

    fn session_token(
        &self,
        caller: &Caller,
        seconds: u32,
        mfa_at: Option<u64>,
    ) -> Result<IssuedSession, ServiceError> {
        let mut entropy = |bytes: &mut [u8]| bytes.fill(9);
        get_session_token(&self.view, caller, seconds, mfa_at, NOW, &mut entropy, &key())
    }

    fn federate(
        &self,
        caller: &Caller,
        request: &GetFederationToken,
    ) -> Result<IssuedSession, ServiceError> {
        let mut entropy = |bytes: &mut [u8]| bytes.fill(9);
        get_federation_token(&self.view, caller, request, NOW, &mut entropy, &key())
    }
}

fn worker() -> AssumeRole {
    AssumeRole { role_arn: ROLE.into(), session_name: "work".into(), ..AssumeRole::default() }
}

fn next() -> AssumeRole {
    AssumeRole { role_arn: ROLE.replace("worker", "next"), ..worker() }
}

fn error_reason<T: core::fmt::Debug>(result: Result<T, ServiceError>) -> Reason {
    result.unwrap_err().reason
}

fn session_key(caller: &Caller, key: &str) -> Option<String> {
    let session = caller.resolved.principal.session.as_ref()?;
    session.get(key).map(|v| v.as_slice().join(","))
}

#[test]
fn issues_sessions_as_a_service_only_in_development_mode() {
    for (development, expected) in [(false, Err(Reason::DevelopmentOnly)), (true, Ok(()))] {
        let mut fixture = Fixture::new();
        let service = r#""Service":"lambda.amazonaws.com""#;
        fixture.create_role("function", &TRUSTED.replace(r#""AWS":"123456789012""#, service));
        let cluster = tidegate_model::record::Cluster {
            development,
            operator: ACCOUNT,
            ..Default::default()
        };
        let origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
        let record = Record {
            key: Key::Cluster.encode(),
            value: Some(prost::Message::encode_to_vec(&cluster).into()),
            stamp: Stamp { epoch: 0, revision: 100 },
            dot: Dot { origin, sequence: 100 },
        };
        fixture.view.directory.apply_record(&record).unwrap();
        let request = AssumeRoleAsService { role: "function", ..Default::default() };
        let result =
            assume_role_as_service(&fixture.view, request, NOW, &mut |bytes| bytes.fill(9), &key());
        assert_eq!(result.map(drop).map_err(|error| error.reason), expected);
        for resource in ["root", "role/team/function"] {
            let arn = format!("arn:aws:iam::{ACCOUNT:012}:{resource}");
            let result = impersonate(&fixture.view, &arn, NOW, &mut |bytes| bytes.fill(9), &key());
            assert_eq!(result.map(drop).map_err(|error| error.reason), expected);
        }
    }
}

#[test]
fn session_tags_override_role_tags() {
    let fixture = Fixture::new();
    let requested = tags(&[("TEAM", "green"), ("cost", "7")]);
    let session =
        fixture.assume(&fixture.ada(), &AssumeRole { tags: requested, ..worker() }).unwrap();
    let principal = &session.resolved.principal;
    let tag_value = |key| principal.tag(key);
    assert_eq!(
        (tag_value("team"), tag_value("cost"), tag_value("kind"), tag_value("floor")),
        (Some("green"), Some("7"), Some("worker"), None)
    );
    assert_eq!(&*principal.arn, "arn:aws:sts::123456789012:assumed-role/worker/work");
    assert_eq!(session_key(&session, "aws:MultiFactorAuthPresent").as_deref(), Some("false"));
    assert_eq!(session_key(&session, "aws:TokenIssueTime"), Some(NOW.to_string()));
}

#[test]
fn role_chain_inherits_transitive_tags_and_source_identity() {
    let fixture = Fixture::new();
    let request = AssumeRole {
        tags: tags(&[("cost", "7"), ("own", "x")]),
        transitive_tag_keys: vec!["COST".into()],
        source_identity: "ada".into(),
        ..worker()
    };
    let first = fixture.assume(&fixture.ada(), &request).unwrap();
    let second = fixture.assume(&first, &next()).unwrap();
    let third = fixture.assume(&second, &worker()).unwrap();
    for session in [&second, &third] {
        assert_eq!(session.resolved.principal.tag("cost"), Some("7"));
        assert_eq!(session.resolved.principal.tag("own"), None);
        assert_eq!(session_key(session, "aws:SourceIdentity").as_deref(), Some("ada"));
    }
    let other_value = AssumeRole { tags: tags(&[("Cost", "8")]), ..next() };
    assert_eq!(error_reason(fixture.assume(&first, &other_value)), Reason::ValidationError);
    let other_name = AssumeRole { source_identity: "eve".into(), ..next() };
    assert_eq!(error_reason(fixture.assume(&first, &other_name)), Reason::AccessDenied);
    let same_name = AssumeRole { source_identity: "ada".into(), ..next() };
    assert!(fixture.assume(&first, &same_name).is_ok());
    let unknown = AssumeRole { transitive_tag_keys: vec!["none".into()], ..worker() };
    assert_eq!(error_reason(fixture.assume(&fixture.ada(), &unknown)), Reason::ValidationError);
}

#[test]
fn each_chained_role_must_allow_tags_and_source_identity() {
    let mut fixture = Fixture::new();
    let only = |actions: &str| {
        TRUSTED.replace(r#"["sts:AssumeRole","sts:TagSession","sts:SetSourceIdentity"]"#, actions)
    };
    fixture.create_role("plain", &only(r#""sts:AssumeRole""#));
    let plain = || AssumeRole { role_arn: ROLE.replace("worker", "plain"), ..worker() };
    let (ada, cost_tags) = (fixture.ada(), tags(&[("cost", "7")]));
    assert!(fixture.assume(&ada, &plain()).is_ok());
    let tagged = AssumeRole { tags: cost_tags.clone(), ..plain() };
    let named = AssumeRole { source_identity: "ada".into(), ..plain() };
    for (request, action) in [(tagged, "sts:TagSession"), (named, "sts:SetSourceIdentity")] {
        let error = fixture.assume(&ada, &request).unwrap_err();
        assert_eq!(error.reason, Reason::AccessDenied);
        assert!(error.message.contains(&format!("not authorized to perform: {action} on")));
    }
    let transitive = AssumeRole {
        tags: cost_tags.clone(),
        transitive_tag_keys: vec!["cost".into()],
        ..worker()
    };
    let non_transitive = AssumeRole { tags: cost_tags, ..worker() };
    for (request, is_allowed) in [(transitive, false), (non_transitive, true)] {
        let first = fixture.assume(&ada, &request).unwrap();
        assert_eq!(fixture.assume(&first, &plain()).is_ok(), is_allowed);
    }
}

#[test]
#[expect(clippy::too_many_lines, reason = "one test scenario")]
fn evaluates_trust_policy_conditions() {
    for (condition, allowed, denied) in [
        (
            r#""Bool":{"aws:MultiFactorAuthPresent":"true"}"#,
            AssumeRole { mfa_at: Some(NOW.0), ..worker() },
            worker(),
        ),
        (
            r#""NumericLessThan":{"aws:MultiFactorAuthAge":"60"}"#,
            AssumeRole { mfa_at: Some(NOW.0 - 59_000), ..worker() },
            AssumeRole { mfa_at: Some(NOW.0 - 60_000), ..worker() },
        ),
        (
            r#""StringEquals":{"sts:ExternalId":"agreed"}"#,
            AssumeRole { external_id: "agreed".into(), ..worker() },
            AssumeRole { external_id: "guessed".into(), ..worker() },
        ),
        (
            r#""StringEquals":{"sts:RoleSessionName":"work"}"#,
            worker(),
            AssumeRole { session_name: "play".into(), ..worker() },
        ),
        (
            r#""StringEquals":{"aws:RequestTag/cost":"${aws:PrincipalTag/floor}"}"#,
            AssumeRole { tags: tags(&[("cost", "2")]), ..worker() },
            AssumeRole { tags: tags(&[("cost", "3")]), ..worker() },
        ),
        (
            r#""ForAllValues:StringEquals":{"aws:TagKeys":["cost"]}"#,
            AssumeRole { tags: tags(&[("cost", "3")]), ..worker() },
            AssumeRole { tags: tags(&[("cost", "3"), ("x", "")]), ..worker() },
        ),
        (
            r#""ForAnyValue:StringEquals":{"sts:TransitiveTagKeys":"cost"}"#,
            AssumeRole {
                tags: tags(&[("cost", "3")]),
                transitive_tag_keys: vec!["cost".into()],
                ..worker()
            },
            AssumeRole { tags: tags(&[("cost", "3")]), ..worker() },
        ),
        (
            r#""StringEquals":{"sts:SourceIdentity":"${aws:username}"}"#,
            AssumeRole { source_identity: "ada".into(), ..worker() },
            AssumeRole { source_identity: "eve".into(), ..worker() },
        ),
        (
            r#""StringEquals":{"aws:ResourceTag/kind":"worker","iam:ResourceTag/team":"blue"}"#,
            worker(),
            AssumeRole { role_arn: ROLE.replace("worker", "bare"), ..worker() },
        ),
    ] {
        let mut fixture = Fixture::new();
        let end = format!(r#"],"Condition":{{{condition}}}}}}}"#);
        let conditioned = TRUSTED.replace("]}}", &end);
        fixture.apply_as_root(Command::UpdateRole(tidegate_model::command::UpdateRole {
            name: "worker".into(),
            trust_policy: conditioned.clone(),
            ..Default::default()
        }));
        fixture.apply_as_root(Command::CreateRole(CreateRole {
            name: "bare".into(),
            path: "/team/".into(),
            id: "AROABARE".into(),
            trust_policy: conditioned,
            ..CreateRole::default()
        }));
        let ada = fixture.ada();
        assert!(fixture.assume(&ada, &allowed).is_ok(), "{condition}");
        assert_eq!(
            error_reason(fixture.assume(&ada, &denied)),
            Reason::AccessDenied,
            "{condition}"
        );
    }
}

#[test]
fn limits_duration_by_role_and_chaining() {
    let fixture = Fixture::new();
    let seconds = |duration_seconds| AssumeRole { duration_seconds, ..worker() };
    let ada = fixture.ada();
    for (requested, is_allowed) in [(899, false), (900, true), (7_200, true), (7_201, false)] {
        assert_eq!(fixture.assume(&ada, &seconds(requested)).is_ok(), is_allowed, "{requested}");
    }
    let session = fixture.assume(&ada, &worker()).unwrap();
    let own = [None, Some(NOW.0)].map(|mfa_at| {
        fixture.caller_for_token(&fixture.session_token(&ada, 0, mfa_at).unwrap().token, NOW)
    });
    for temporary in own.iter().chain([&session]) {
        assert!(fixture.assume(temporary, &seconds(3_600)).is_ok());
        let chained = fixture.assume(temporary, &seconds(3_601)).unwrap_err();
        assert!(chained.message.contains("1 hour session limit"), "{chained}");
    }
}

#[test]
fn enforces_aws_tag_limits() {
    let fixture = Fixture::new();
    let ada = fixture.ada();
    let many: Vec<Tag> = (0..51).map(|n| tag(&n.to_string(), "")).collect();
    for (bad, part) in [
        (tags(&[("a", "1"), ("A", "2")]), "Duplicate"),
        (tags(&[("AWS:x", "1")]), "reserved"),
        (tags(&[("", "1")]), "no key"),
        (vec![tag(&"k".repeat(129), "1")], "too long"),
        (vec![tag("k", &"v".repeat(257))], "too long"),
        (many, "at most 50"),
    ] {
        let error = fixture.assume(&ada, &AssumeRole { tags: bad, ..worker() }).unwrap_err();
        assert_eq!(error.reason, Reason::ValidationError);
        assert!(error.message.contains(part), "{error}");
    }
    for identity in ["x", "a b", &"i".repeat(65)] {
        let request = AssumeRole { source_identity: identity.into(), ..worker() };
        assert_eq!(error_reason(fixture.assume(&ada, &request)), Reason::ValidationError);
    }
}

#[test]
fn user_session_keeps_identity_and_mfa() {
    let fixture = Fixture::new();
    let issued = fixture.session_token(&fixture.ada(), 0, Some(NOW.0 - 1_000)).unwrap();
    assert_eq!(issued.session.expires - issued.session.issued, 43_200_000);
    let later = UnixMillis(NOW.0 + 9_000);
    let session = fixture.caller_for_token(&issued.token, later);
    assert_eq!(&*session.resolved.principal.arn, "arn:aws:iam::123456789012:user/ada");
    assert_eq!(session.resolved.principal.tag("team"), Some("red"));
    assert_eq!(session_key(&session, "aws:MultiFactorAuthPresent").as_deref(), Some("true"));
    assert_eq!(session_key(&session, "aws:MultiFactorAuthAge").as_deref(), Some("10"));
    assert!(check(&session, "s3:GetObject", "arn:aws:s3:::b/k").is_ok());
    // Long-term credentials have no session keys.
    assert_eq!(session_key(&fixture.ada(), "aws:MultiFactorAuthPresent"), None);
    for (seconds, is_allowed) in [(899, false), (900, true), (129_600, true), (129_601, false)] {
        assert_eq!(
            fixture.session_token(&fixture.ada(), seconds, None).is_ok(),
            is_allowed,
            "{seconds}"
        );
    }
    let root = fixture.session_token(&fixture.as_root(), 43_200, None).unwrap();
    assert_eq!(root.session.expires - root.session.issued, 3_600_000);
    let root = fixture.caller_for_token(&root.token, NOW);
    assert_eq!(&*root.resolved.principal.arn, "arn:aws:iam::123456789012:root");
    assert!(check(&root, "s3:GetObject", "arn:aws:s3:::b/k").is_ok());
    let role = fixture.assume(&fixture.ada(), &worker()).unwrap();
    for session in [&session, &role] {
        assert_eq!(error_reason(fixture.session_token(session, 0, None)), Reason::AccessDenied);
        let federation = GetFederationToken { name: "bob".into(), ..Default::default() };
        assert_eq!(error_reason(fixture.federate(session, &federation)), Reason::AccessDenied);
    }
}

#[test]
fn deleting_user_ends_its_session() {
    let mut fixture = Fixture::new();
    let issued = fixture.session_token(&fixture.ada(), 0, None).unwrap();
    let reference = caller_ref_from_session(issued.session);
    fixture.grant(EntityKind::User, "ada", "");
    let delete_key = tidegate_model::command::UpdateAccessKey {
        user: "ada".into(),
        id: "ADA".into(),
        delete: true,
        ..Default::default()
    };
    fixture.apply_as_root(Command::UpdateAccessKey(delete_key));
    let state = Arc::clone(fixture.view.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap());
    assert!(state.resolve(&reference, NOW.0).is_ok());
    let delete = tidegate_model::command::Delete::new(EntityKind::User, "ada".into());
    fixture.apply_as_root(Command::Delete(delete));
    let state = Arc::clone(fixture.view.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap());
    assert!(state.resolve(&reference, NOW.0).is_err());
}

#[test]
fn federated_user_gets_intersection_of_policies() {
    let mut fixture = Fixture::new();
    let reads = allow(r#"["s3:GetObject","ec2:RunInstances"]"#);
    let request = GetFederationToken {
        name: "Bob".into(),
        policies: vec![reads.clone()],
        tags: tags(&[("Team", "green")]),
        ..GetFederationToken::default()
    };
    for caller in [fixture.ada(), fixture.as_root()] {
        let issued = fixture.federate(&caller, &request).unwrap();
        let bob = fixture.caller_for_token(&issued.token, NOW);
        let principal = &bob.resolved.principal;
        assert_eq!(&*principal.arn, "arn:aws:sts::123456789012:federated-user/Bob");
        assert_eq!(&*principal.user_id, "123456789012:Bob");
        assert_eq!(principal.entity_arn, caller.resolved.principal.arn);
        assert_eq!((principal.tag("team"), principal.username.as_deref()), (Some("green"), None));
        assert!(check(&bob, "s3:GetObject", "arn:aws:s3:::b/k").is_ok());
        assert_eq!(
            error_reason(check(&bob, "s3:PutObject", "arn:aws:s3:::b/k")),
            Reason::AccessDenied
        );
        let bare = GetFederationToken { policies: Vec::new(), ..request.clone() };
        let without_policies =
            fixture.caller_for_token(&fixture.federate(&caller, &bare).unwrap().token, NOW);
        assert_eq!(
            error_reason(check(&without_policies, "s3:GetObject", "arn:aws:s3:::b/k")),
            Reason::AccessDenied
        );
    }
    let bad = GetFederationToken { policies: vec!["{".into()], ..request.clone() };
    assert_eq!(
        error_reason(fixture.federate(&fixture.ada(), &bad)),
        Reason::MalformedPolicyDocument
    );
    for name in ["x", "a b", &"n".repeat(33)] {
        let bad = GetFederationToken { name: name.into(), ..request.clone() };
        assert_eq!(error_reason(fixture.federate(&fixture.ada(), &bad)), Reason::ValidationError);
    }
    fixture.grant(EntityKind::User, "ada", &allow(r#"["sts:GetFederationToken","s3:*"]"#));
    let tagged = fixture.federate(&fixture.ada(), &request).unwrap_err();
    assert!(tagged.message.contains("sts:TagSession"), "{tagged}");
    let untagged = GetFederationToken { tags: Vec::new(), ..request };
    let bob =
        fixture.caller_for_token(&fixture.federate(&fixture.ada(), &untagged).unwrap().token, NOW);
    assert_eq!(error_reason(check(&bob, "ec2:RunInstances", "*")), Reason::AccessDenied);
    fixture.grant(EntityKind::User, "ada", &allow(r#""s3:*""#));
    assert_eq!(error_reason(fixture.federate(&fixture.ada(), &untagged)), Reason::AccessDenied);
}
