//! Tests who can quarantine whom, and that a quarantine blocks every kind of access.

use prost::Message;
use tidegate_authn::{RequestSignature, RequestSigner, Secret, amz_date, sigv4::Query};
use tidegate_model::{
    CallerRef, GroupState, Key,
    command::caller_kind,
    ids,
    node_local::{CLOCK_SKEW_MAX_MILLIS, Lift, NodeLocalKey},
    record::{
        AccessKey, Account, AccountPlacement, Cluster, InlinePolicy, Placement, Role,
        TrustedPrincipal, User,
    },
};
use tidegate_policy::{Context, Effect};
use tidegate_replica::{Dot, GroupId, Origin, Record, Stamp};

mod administration;
mod cached;
mod lifetime;

use super::*;
use crate::{
    AssumeRole, AuthorizationRequest, CredentialCache, DetailLevel, assume_role, authenticate,
    check_caller_status, decide, sts::tests::key as cluster_key,
};

pub(crate) const ACCOUNT: u64 = 123_456_789_012;
const OPERATOR: u64 = 1;
pub(crate) const NOW: UnixMillis = UnixMillis(1_795_467_600_000);
const VOTER: NodeId = NodeId(1);
const NODE: NodeId = NodeId(4);
pub(crate) const ADA: &str = "arn:aws:iam::123456789012:user/ada";
pub(crate) const BOB: &str = "arn:aws:iam::123456789012:user/bob";
const ROLE: &str = "arn:aws:iam::123456789012:role/worker";
const ALLOW_ALL: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;
const TRUST: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"123456789012"},"#,
    r#""Action":"sts:AssumeRole"}}"#,
);

/// Returns a user's access key id. An empty name means the root user.
fn key_id(account: u64, user: &str) -> String {
    let mut entropy = [0; 16];
    for (slot, byte) in entropy.iter_mut().zip(user.bytes()) {
        *slot = byte;
    }
    ids::access_key_id(account, &entropy)
}

pub(crate) struct Fixture {
    pub(crate) view: View,
    sequence: u64,
}

impl Fixture {
    /// Creates an operator account and an account with the users `ada` (an administrator) and `bob`
    /// and the role `worker`.
    pub(crate) fn new() -> Self {
        let mut fixture = Self { view: View::default(), sequence: 0 };
        let cluster = Cluster { operator: OPERATOR, ..Cluster::default() };
        fixture.put_directory(&Key::Cluster, &cluster);
        fixture.put_directory(
            &Key::Placement(0),
            &Placement { voters: vec![VOTER.0], ..Placement::default() },
        );
        for account in [OPERATOR, ACCOUNT] {
            let placement =
                AccountPlacement { account, group: 1, active: true, ..AccountPlacement::default() };
            fixture.put_directory(&Key::AccountPlacement(account), &placement);
            fixture
                .put_group(&Key::Account(account), &Account { id: account, ..Account::default() });
            fixture.add_access_key(account, "");
        }
        for name in ["ada", "bob"] {
            let user = User {
                name: name.into(),
                path: "/".into(),
                id: format!("AIDA{name}"),
                ..User::default()
            };
            fixture.put_group(&Key::User(ACCOUNT, name.into()), &user);
            fixture.add_access_key(ACCOUNT, name);
        }
        let policy = InlinePolicy { name: "all".into(), document: ALLOW_ALL.into() };
        fixture.put_group(
            &Key::Inline(ACCOUNT, EntityKind::User, "ada".into(), "all".into()),
            &policy,
        );
        let role = Role {
            name: "worker".into(),
            path: "/".into(),
            id: "AROAworker".into(),
            trust_policy: TRUST.into(),
            session_seconds_max: 3_600,
            ..Role::default()
        };
        fixture.put_group(&Key::Role(ACCOUNT, "worker".into()), &role);
        fixture.put_group(
            &Key::Inline(ACCOUNT, EntityKind::Role, "worker".into(), "all".into()),
            &policy,
        );
        fixture
    }

    fn record(&mut self, key: bytes::Bytes, value: &impl Message, origin: Origin) -> Record {
        self.sequence += 1;
        let (sequence, value) = (self.sequence, Some(value.encode_to_vec().into()));
        let stamp = Stamp { epoch: 0, revision: sequence };
        Record { key, value, stamp, dot: Dot { origin, sequence } }
    }

    fn put_directory(&mut self, key: &Key, value: &impl Message) {
        let origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
        let record = self.record(key.encode(), value, origin);
        self.view.directory.apply_record(&record).unwrap();
    }

    fn put_group(&mut self, key: &Key, value: &impl Message) {
        let origin = Origin::Group { group: GroupId(1), generation: 0 };
        let record = self.record(key.encode(), value, origin);
        let mut state = self.view.groups.remove(&1).unwrap_or_else(|| GroupState::new(GroupId(1)));
        state.apply_record(&record).unwrap();
        self.view.groups.insert(1, state);
    }

    pub(crate) fn put_inline_policy(&mut self, user: &str, document: &str) {
        let policy = InlinePolicy { name: "own".into(), document: document.into() };
        self.put_group(&Key::Inline(ACCOUNT, EntityKind::User, user.into(), "own".into()), &policy);
    }

    fn add_access_key(&mut self, account: u64, user: &str) {
        let id = key_id(account, user);
        let sealed_secret = cluster_key().seal(&id, b"secret", [1; 12]).unwrap();
        let key = AccessKey {
            id: id.clone(),
            user: user.into(),
            active: true,
            sealed_secret,
            created: 1,
            ..Default::default()
        };
        self.put_group(&Key::AccessKey(account, id), &key);
    }

    fn put_local(&mut self, key: &NodeLocalKey, value: &impl Message) {
        let origin = Origin::Node { node: NODE, incarnation: 1 };
        let record = self.record(key.encode(origin).unwrap(), value, origin);
        self.view.region.apply_record(&record).unwrap();
    }

    pub(crate) fn caller(&self, account: u64, user: &str) -> Caller {
        let kind = if user.is_empty() { caller_kind::ROOT } else { caller_kind::USER };
        self.resolve(CallerRef {
            kind,
            account,
            access_key: key_id(account, user),
            ..CallerRef::default()
        })
    }

    fn resolve(&self, reference: CallerRef) -> Caller {
        let account = AccountId::from_u64(reference.account).unwrap();
        let state = Arc::clone(self.view.account(account).unwrap());
        let resolved = state.resolve(&reference, NOW.0).unwrap();
        let (group, context) = (GroupId(1), Context::default());
        Caller {
            reference,
            account,
            group,
            state,
            resolved,
            context,
            membership: None,
            checks: None,
            bearer: None,
        }
    }

    fn request_quarantine(
        &self,
        caller: &Caller,
        target: QuarantineTarget,
    ) -> Result<Quarantine, ServiceError> {
        quarantine(&self.view, caller, &quarantine_request(target), NODE, NOW)
    }

    /// Quarantines `target` as the operator.
    fn quarantine(&mut self, target: QuarantineTarget) -> Quarantine {
        let created = self.request_quarantine(&self.caller(OPERATOR, ""), target).unwrap();
        self.put_local(&NodeLocalKey::Quarantine(ACCOUNT, created.id.clone()), &created);
        created
    }

    fn assume(&self, caller: &Caller) -> Result<crate::AssumedRole, ServiceError> {
        let request = AssumeRole {
            role_arn: ROLE.into(),
            session_name: "session".into(),
            ..AssumeRole::default()
        };
        let mut counter = 0;
        let mut entropy = |bytes: &mut [u8]| {
            counter += 1;
            bytes.fill(counter);
        };
        assume_role(&self.view, caller, &request, NOW, &mut entropy, &cluster_key())
    }
}

fn quarantine_request(target: QuarantineTarget) -> QuarantineRequest {
    QuarantineRequest {
        id: "q1".into(),
        target,
        reason: " leaked ".into(),
        duration_ms: Some(3_600_000),
    }
}

fn arn(text: &str) -> QuarantineTarget {
    QuarantineTarget::Principal(text.into())
}

fn error_reason<T: core::fmt::Debug>(result: Result<T, ServiceError>) -> Reason {
    result.unwrap_err().reason
}

#[test]
fn resolves_targets_to_unique_ids() {
    let fixture = Fixture::new();
    let operator = fixture.caller(OPERATOR, "");
    let (key, session) = (key_id(ACCOUNT, "ada"), ids::session_key_id(ACCOUNT, &[3; 16]));
    let session_key_arn = format!("arn:aws:iam::123456789012:access-key/{session}");
    let root = "arn:aws:iam::123456789012:root";
    for (requested, kind, id, text) in [
        (arn(ADA), target_kind::PRINCIPAL, "AIDAada", ADA),
        (arn(ROLE), target_kind::PRINCIPAL, "AROAworker", ROLE),
        (arn(root), target_kind::ROOT_IN_LINEAGE, "", root),
        (QuarantineTarget::AccessKey(key.clone()), target_kind::ACCESS_KEY, &key, ADA),
        (
            QuarantineTarget::AccessKey(session.clone()),
            target_kind::ACCESS_KEY,
            &session,
            &session_key_arn,
        ),
        (QuarantineTarget::Account("123456789012".into()), target_kind::ACCOUNT, "", root),
    ] {
        let created = fixture.request_quarantine(&operator, requested.clone()).unwrap();
        let target = Target { kind, id: id.into(), arn: text.into() };
        assert_eq!(created.target, Some(target), "{requested:?}");
        assert_eq!((created.account, created.until), (ACCOUNT, NOW.0 + 3_600_000));
        assert_eq!((created.reason.as_str(), created.node), ("leaked", NODE.0));
    }
    for (requested, reason) in [
        (arn("arn:aws:iam::123456789012:user/missing"), Reason::NoSuchEntity),
        (arn("arn:aws:iam::123456789012:user/other/ada"), Reason::NoSuchEntity),
        (arn("arn:aws:iam::000000000009:user/ada"), Reason::AccountNotFound),
        (arn("arn:aws:sts::123456789012:assumed-role/worker/s"), Reason::ValidationError),
        (arn("ada"), Reason::ValidationError),
        (QuarantineTarget::AccessKey("AKIA".into()), Reason::ValidationError),
        (QuarantineTarget::AccessKey("AKIAAAAAAAAAAAAAAAAA".into()), Reason::NoSuchEntity),
        (QuarantineTarget::Account("1".into()), Reason::ValidationError),
        (QuarantineTarget::Account("000000000009".into()), Reason::AccountNotFound),
    ] {
        assert_eq!(
            error_reason(fixture.request_quarantine(&operator, requested.clone())),
            reason,
            "{requested:?}"
        );
    }
}

#[test]
fn requires_permission_and_sufficient_privilege() {
    let fixture = Fixture::new();
    let (root, ada, bob) = (
        fixture.caller(ACCOUNT, ""),
        fixture.caller(ACCOUNT, "ada"),
        fixture.caller(ACCOUNT, "bob"),
    );
    assert!(fixture.request_quarantine(&root, arn(BOB)).is_ok());
    assert!(fixture.request_quarantine(&ada, arn(BOB)).is_ok());
    assert!(fixture.request_quarantine(&ada, arn(ADA)).is_ok(), "a user can quarantine itself");
    assert_eq!(error_reason(fixture.request_quarantine(&bob, arn(ADA))), Reason::AccessDenied);
    let operator_root = "arn:aws:iam::000000000001:root";
    for requested in [
        arn("arn:aws:iam::123456789012:root"),
        QuarantineTarget::AccessKey(key_id(ACCOUNT, "")),
        QuarantineTarget::Account("123456789012".into()),
        arn(operator_root),
    ] {
        assert_eq!(
            error_reason(fixture.request_quarantine(&ada, requested.clone())),
            Reason::AccessDenied,
            "{requested:?}"
        );
    }
    let operator = fixture.caller(OPERATOR, "");
    assert_eq!(
        error_reason(fixture.request_quarantine(&operator, arn(operator_root))),
        Reason::ValidationError,
        "requires a voter"
    );
    assert!(
        quarantine(&fixture.view, &operator, &quarantine_request(arn(operator_root)), VOTER, NOW)
            .is_ok()
    );
    assert_eq!(
        error_reason(
            fixture.request_quarantine(&operator, QuarantineTarget::Account("000000000001".into()))
        ),
        Reason::ValidationError
    );
    for bad in [
        QuarantineRequest { reason: " ".into(), ..quarantine_request(arn(BOB)) },
        QuarantineRequest { reason: "x".repeat(513), ..quarantine_request(arn(BOB)) },
        QuarantineRequest { duration_ms: Some(59_999), ..quarantine_request(arn(BOB)) },
        QuarantineRequest {
            duration_ms: Some(QUARANTINE_MILLIS_MAX + 1),
            ..quarantine_request(arn(BOB))
        },
    ] {
        let rejected = quarantine(&fixture.view, &root, &bad, NODE, NOW);
        assert_eq!(error_reason(rejected), Reason::ValidationError);
    }
}

#[test]
fn request_id_is_idempotent() {
    let mut fixture = Fixture::new();
    let operator = fixture.caller(OPERATOR, "");
    let created = fixture.quarantine(arn(ADA));
    let later = UnixMillis(NOW.0 + 5_000);
    let again =
        quarantine(&fixture.view, &operator, &quarantine_request(arn(ADA)), NodeId(9), later);
    assert_eq!(again.unwrap(), created, "a retry keeps the original expiration");
    assert_eq!(
        error_reason(fixture.request_quarantine(&operator, arn(BOB))),
        Reason::IdempotencyMismatch
    );
    fixture.put_group(&Key::Lift(ACCOUNT, created.id), &Lift::default());
    assert_eq!(
        error_reason(fixture.request_quarantine(&operator, arn(ADA))),
        Reason::IdempotencyMismatch,
        "it was lifted"
    );
}

fn signed_request(id: &str) -> RequestSignature {
    let date = amz_date(NOW);
    let headers = [("host", "h"), ("x-amz-content-sha256", "x"), ("x-amz-date", &*date)];
    let secret = &Secret::new("secret".into());
    let signer = RequestSigner { access_key_id: id, secret, region: "r", service: "tidegate" };
    let authorization = signer.authorization("POST", "/p", &Query::default(), &headers, "x", NOW);
    let header = |name: &str| match name {
        "authorization" => Some(&*authorization),
        name => headers.iter().find(|(n, _)| *n == name).map(|(_, v)| *v),
    };
    RequestSignature::parse(&header).unwrap()
}

#[test]
fn rejects_quarantined_caller_on_authentication_and_revalidation() {
    let mut fixture = Fixture::new();
    let authenticate_as = |view: &View, user: &str| {
        let (key, cache) = (cluster_key(), CredentialCache::default());
        let signature = signed_request(&key_id(ACCOUNT, user));
        let result =
            authenticate(view, &key, &cache, &signature, NOW, Context::default(), |_| Ok(()));
        result.map_err(|error| match error {
            crate::AuthenticationError::Credentials(error) => error,
            crate::AuthenticationError::Signature(error) => error.into(),
        })
    };
    let mut authenticated = authenticate_as(&fixture.view, "ada").unwrap();
    let created = fixture.quarantine(arn(ADA));
    let rejected = authenticate_as(&fixture.view, "ada").unwrap_err();
    assert_eq!(rejected.reason, Reason::Quarantined);
    assert!(rejected.message.contains("q1") && rejected.message.contains("leaked"));
    assert!(rejected.details.contains(&("quarantine", "q1".to_owned())));
    assert!(rejected.details.contains(&("until", UnixMillis(created.until).to_string())));
    assert!(authenticate_as(&fixture.view, "bob").is_ok());
    assert!(authenticate_as(&fixture.view, "").is_ok());
    assert_eq!(
        error_reason(authenticated.revalidate(&fixture.view, NOW)),
        Reason::Quarantined,
        "open streams end too"
    );
    let after_expiry = UnixMillis(created.until + CLOCK_SKEW_MAX_MILLIS + 1);
    assert!(authenticated.revalidate(&fixture.view, after_expiry).is_ok());
    fixture.quarantine_with_id("q2", QuarantineTarget::Account("123456789012".into()));
    for user in ["", "ada", "bob"] {
        assert_eq!(
            error_reason(authenticate_as(&fixture.view, user)),
            Reason::Quarantined,
            "{user}"
        );
    }
}

impl Fixture {
    fn quarantine_with_id(&mut self, id: &str, target: QuarantineTarget) {
        let operator = self.caller(OPERATOR, "");
        let request = QuarantineRequest { id: id.into(), ..quarantine_request(target) };
        let created = quarantine(&self.view, &operator, &request, NODE, NOW).unwrap();
        self.put_local(&NodeLocalKey::Quarantine(ACCOUNT, created.id.clone()), &created);
    }

    fn session(&self, assumed: &crate::AssumedRole) -> Caller {
        let session = assumed.session.clone();
        self.resolve(CallerRef {
            kind: caller_kind::SESSION,
            account: session.account,
            id: session.role_id,
            access_key: session.access_key_id,
            session: session.name,
            expires: session.expires,
            lineage: session.lineage,
            issued: session.issued,
            ..CallerRef::default()
        })
    }

    fn check_status(&self, caller: &Caller) -> Result<(), ServiceError> {
        check_caller_status(&self.view, &caller.state, &caller.reference, &caller.resolved, NOW)
    }
}

#[test]
fn quarantine_covers_sessions_and_blocks_new_ones() {
    let assumed = Fixture::new().assume(&Fixture::new().caller(ACCOUNT, "ada")).unwrap();
    for target in [
        arn(ADA),
        arn(ROLE),
        QuarantineTarget::AccessKey(key_id(ACCOUNT, "ada")),
        QuarantineTarget::AccessKey(assumed.session.access_key_id.clone()),
        QuarantineTarget::Account("123456789012".into()),
    ] {
        let mut fixture = Fixture::new();
        let (ada, session) = (fixture.caller(ACCOUNT, "ada"), fixture.session(&assumed));
        assert!(fixture.check_status(&session).is_ok());
        fixture.quarantine(target.clone());
        assert_eq!(error_reason(fixture.check_status(&session)), Reason::Quarantined, "{target:?}");
        let only_this_session =
            target == QuarantineTarget::AccessKey(assumed.session.access_key_id.clone());
        assert_eq!(fixture.assume(&ada).is_ok(), only_this_session, "{target:?}");
    }
    let mut fixture = Fixture::new();
    fixture.quarantine(arn(BOB));
    assert!(fixture.check_status(&fixture.session(&assumed)).is_ok());
}

#[test]
fn session_lineage_is_recorded_and_bounded() {
    let fixture = Fixture::new();
    let ada = fixture.caller(ACCOUNT, "ada");
    let assumed = fixture.assume(&ada).unwrap();
    assert_eq!(assumed.session.lineage, ["AIDAada", &*key_id(ACCOUNT, "ada")]);
    let mut reference = fixture.session(&assumed).reference;
    reference.lineage = (0..40).map(|n| format!("AROA{n}")).collect();
    assert_eq!(error_reason(fixture.assume(&fixture.resolve(reference))), Reason::LimitExceeded);
}

#[test]
fn revocation_covers_sessions_dated_after_a_revocation_from_a_faster_clock() {
    let mut fixture = Fixture::new();
    let ada = fixture.caller(ACCOUNT, "ada");
    let revoke = |fixture: &mut Fixture, now| {
        let (_, revocation) =
            revoke_sessions_before(&fixture.view, &ada, ROLE, None, NODE, now).unwrap();
        let key = NodeLocalKey::SessionRevocation(ACCOUNT, revocation.role.clone());
        fixture.put_local(&key, &revocation);
    };
    revoke(&mut fixture, UnixMillis(NOW.0 + 9_000));
    let session = fixture.session(&fixture.assume(&ada).unwrap());
    assert!(fixture.check_status(&session).is_ok());
    revoke(&mut fixture, NOW);
    assert_eq!(error_reason(fixture.check_status(&session)), Reason::SessionRevoked);
}

#[test]
fn revocation_ends_old_sessions_but_not_new_ones() {
    let mut fixture = Fixture::new();
    let ada = fixture.caller(ACCOUNT, "ada");
    let old = fixture.session(&fixture.assume(&ada).unwrap());
    let (account, revocation) =
        revoke_sessions_before(&fixture.view, &ada, ROLE, None, NODE, NOW).unwrap();
    fixture.put_local(
        &NodeLocalKey::SessionRevocation(account.as_u64(), revocation.role.clone()),
        &revocation,
    );
    assert_eq!(error_reason(fixture.check_status(&old)), Reason::SessionRevoked);
    let fresh = fixture.assume(&ada).unwrap();
    assert_eq!(fresh.session.issued, NOW.0 + CLOCK_SKEW_MAX_MILLIS);
    assert!(fixture.check_status(&fixture.session(&fresh)).is_ok());
    let future = Some(UnixMillis(NOW.0 + 1));
    let revoke = |caller: &Caller, role: &str, before| {
        revoke_sessions_before(&fixture.view, caller, role, before, NODE, NOW)
    };
    assert_eq!(error_reason(revoke(&ada, ROLE, future)), Reason::ValidationError);
    assert_eq!(error_reason(revoke(&ada, ADA, None)), Reason::ValidationError);
    assert_eq!(
        error_reason(revoke(&fixture.caller(ACCOUNT, "bob"), ROLE, None)),
        Reason::AccessDenied
    );
    assert!(revoke(&fixture.caller(OPERATOR, ""), ROLE, None).is_ok());
}

#[test]
fn decision_denies_and_reports_quarantine() {
    let mut fixture = Fixture::new();
    let root = fixture.caller(ACCOUNT, "");
    let submit = |view: &View, principal: &str| {
        let (action, resource) = ("s3:GetObject", "arn:aws:s3:::bucket/key");
        let request = AuthorizationRequest {
            principal,
            action,
            resource,
            context: Context::default(),
            ..AuthorizationRequest::default()
        };
        decide(view, &root, DetailLevel::Reasons, &request, NOW, tidegate_policy::Budget::UNLIMITED)
            .unwrap()
    };
    assert_eq!(submit(&fixture.view, ADA).decision.effect, Effect::Allow);
    fixture.quarantine(arn(ADA));
    let response = submit(&fixture.view, ADA);
    assert_eq!(response.decision.effect, Effect::ExplicitDeny);
    assert!(response.decision.statements.is_empty());
    assert_eq!(response.quarantine.unwrap().id, "q1");
    assert!(response.message.unwrap().contains("is quarantined by q1"));
    assert_eq!(submit(&fixture.view, BOB).quarantine, None);
}
