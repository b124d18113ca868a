//! Test harness and basic tests for `apply`. The main invariant is that replaying the written
//! records reproduces the state.

mod administrator;
mod change_sets;
mod controls;
mod declarations;
mod imported_keys;
mod inactivity;
mod large_accounts;
mod lifecycle;
mod node_local;
mod permissions;
mod policies;
mod principal_cache;
mod quotas;
mod relaxation;
mod root_recovery;
mod secrets;
mod sinks;
mod time_reset;
mod touched;
mod trusted;
mod user_status;
mod version;

use proptest::prelude::*;
use tidegate_base::AccountId;
use tidegate_replica::{GroupId, Record};

use super::{OutcomeResult, VersionedReply, *};
use crate::{
    EntityKind, ObjectKind, REQUEST_ID_BYTES_MAX, RejectionKind, Reply,
    record::{self, AccessKey, Tag, caller::caller_kind},
};

pub(crate) const ACCOUNT: u64 = 123_456_789_012;
const POLICY: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"iam:*","Resource":"*"}}"#;
pub(crate) const TRUST: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"123456789012"},"#,
    r#""Action":"sts:AssumeRole"}}"#,
);

pub(crate) struct World {
    pub(crate) state: GroupState,
    index: u64,
    /// Milliseconds added to the timestamp of each entry.
    pub(crate) time_offset: u64,
    records: Vec<Record>,
}

pub(crate) fn root() -> CallerRef {
    CallerRef {
        kind: caller_kind::ROOT,
        account: ACCOUNT,
        access_key: "ROOTKEY".into(),
        ..CallerRef::default()
    }
}

fn owned(name: &str) -> String {
    name.to_owned()
}

impl World {
    pub(crate) fn new() -> Self {
        let mut world = Self {
            state: GroupState::new(GroupId(1)),
            index: 0,
            time_offset: 0,
            records: Vec::new(),
        };
        let key = AccessKey { id: "ROOTKEY".into(), ..AccessKey::default() };
        let init = InitAccount {
            name: "test".into(),
            email: "a@b".into(),
            root_key: Some(key),
            ..InitAccount::default()
        };
        let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
        world.apply_as(system, "", Command::InitAccount(init)).unwrap();
        world
    }

    pub(crate) fn apply_as(
        &mut self,
        caller: CallerRef,
        request_id: &str,
        command: Command,
    ) -> Result<VersionedReply, Rejection> {
        self.index += 1;
        let envelope = Envelope {
            request_id: request_id.into(),
            account: ACCOUNT,
            caller: Some(caller),
            command: Some(command),
            ..Envelope::default()
        };
        let envelope = Envelope::from_bytes(&envelope.to_bytes()).unwrap();
        let before = self.state.clone();
        let applied =
            self.state.apply(self.index, self.time_offset + 1_000 + self.index, &envelope);
        if matches!(applied.outcome.result, Some(OutcomeResult::Rejection(_))) {
            assert!(applied.records.is_empty());
            assert_eq!(self.state, before, "a rejected command must not change the state");
        }
        self.records.extend(applied.records);
        applied.outcome.into_result()
    }

    pub(crate) fn root(&mut self, command: Command) -> Result<VersionedReply, Rejection> {
        self.apply_as(root(), "", command)
    }

    pub(crate) fn assert_replay_matches(&self) {
        // Voters apply an entry's records in write order, and read replicas in key order.
        let mut by_key = self.records.clone();
        by_key.sort_by_key(|record| (record.dot.sequence, record.key.clone()));
        for records in [&self.records, &by_key] {
            let mut replayed = GroupState::new(GroupId(1));
            for record in records {
                replayed.apply_record(record).unwrap();
            }
            replayed.requests = self.state.requests.clone();
            assert_eq!(replayed, self.state);
        }
    }
}

pub(crate) fn create_user(name: &str) -> Command {
    Command::CreateUser(CreateUser {
        name: name.into(),
        id: format!("AIDA{name}"),
        ..CreateUser::default()
    })
}

fn delete(kind: impl Into<ObjectKind>, name: &str) -> Command {
    Command::Delete(Delete::new(kind, name.into()))
}

fn attach(name: &str, arn: &str, attached: bool) -> Command {
    Command::Attach(Attach::new(EntityKind::User, name.into(), arn.into(), attached))
}

const READ_ONLY: &str = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess";

fn kind(result: Result<VersionedReply, Rejection>) -> RejectionKind {
    result.unwrap_err().kind()
}

#[test]
fn names_are_case_insensitive_and_case_preserving() {
    let mut world = World::new();
    world.root(create_user("Ada")).unwrap();
    let rejection = world.root(create_user("ADA")).unwrap_err();
    assert_eq!(rejection.message, "User with name Ada already exists.");
    assert_eq!(kind(world.root(create_user("a b"))), RejectionKind::ValidationError);
    assert_eq!(
        world
            .state
            .account(AccountId::from_u64(ACCOUNT).unwrap())
            .unwrap()
            .user("ada")
            .unwrap()
            .value
            .name,
        "Ada"
    );
}

#[test]
fn rejects_deleting_user_with_dependents() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    world.root(attach("ada", READ_ONLY, true)).unwrap();
    assert_eq!(kind(world.root(delete(EntityKind::User, "ada"))), RejectionKind::DeleteConflict);
    world.root(attach("ada", READ_ONLY, false)).unwrap();
    let key = CreateAccessKey { user: owned("ada"), id: owned("AKIA1"), sealed_secret: vec![1] };
    world.root(Command::CreateAccessKey(key)).unwrap();
    assert_eq!(kind(world.root(delete(EntityKind::User, "ada"))), RejectionKind::DeleteConflict);
    assert_eq!(
        kind(world.root(attach("ada", "arn:aws:iam::aws:policy/Nothing", true))),
        RejectionKind::NoSuchEntity
    );
    assert_eq!(kind(world.root(delete(EntityKind::User, "bob"))), RejectionKind::NoSuchEntity);
    world.assert_replay_matches();
}

#[test]
fn limits_policy_versions_and_protects_default() {
    let mut world = World::new();
    let policy =
        CreatePolicy { name: owned("p"), document: owned(POLICY), ..CreatePolicy::default() };
    world.root(Command::CreatePolicy(policy)).unwrap();
    let arn = format!("arn:aws:iam::{ACCOUNT}:policy/p");
    let version = |d: &str| {
        Command::CreatePolicyVersion(CreatePolicyVersion {
            arn: arn.clone(),
            document: owned(d),
            set_default: true,
        })
    };
    for _ in 0..4 {
        world.root(version(POLICY)).unwrap();
    }
    assert_eq!(kind(world.root(version(POLICY))), RejectionKind::LimitExceeded);
    let change = |version, delete| {
        Command::PolicyVersion(PolicyVersion { arn: arn.clone(), version, delete })
    };
    assert_eq!(kind(world.root(change(5, true))), RejectionKind::DeleteConflict);
    world.root(change(1, true)).unwrap();
    let added = world.root(version(POLICY)).unwrap();
    assert!(
        matches!(added.reply, Some(Reply::PolicyVersion(v)) if v.number == 6),
        "numbers are never reused"
    );
    let bad = world.root(version("{\"Statement\":[}")).unwrap_err();
    assert_eq!(bad.kind(), RejectionKind::MalformedPolicyDocument);
    assert_eq!(bad.message, "Syntax errors in policy.");
    assert!(bad.hint.starts_with("Line 1, column 15"), "{bad}");
    world.assert_replay_matches();
}

#[test]
fn enforces_user_policies_and_rejects_deleted_key() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    let key = CreateAccessKey { user: owned("ada"), id: owned("AKIA1"), sealed_secret: vec![1] };
    world.root(Command::CreateAccessKey(key)).unwrap();
    let ada = CallerRef {
        kind: caller_kind::USER,
        account: ACCOUNT,
        access_key: owned("AKIA1"),
        ..CallerRef::default()
    };
    let rejection = world.apply_as(ada.clone(), "", create_user("bob")).unwrap_err();
    assert_eq!(
        rejection.message,
        "User: arn:aws:iam::123456789012:user/ada is not authorized to perform: iam:CreateUser \
         on resource: arn:aws:iam::123456789012:user/bob because no identity-based policy allows \
         the iam:CreateUser action"
    );
    let put = PutInline::new(EntityKind::User, owned("ada"), owned("all"), owned(POLICY));
    world.root(Command::PutInline(put)).unwrap();
    world.apply_as(ada.clone(), "", create_user("bob")).unwrap();
    let delete_key =
        UpdateAccessKey { user: owned("ada"), id: owned("AKIA1"), active: false, delete: true };
    world.root(Command::UpdateAccessKey(delete_key)).unwrap();
    assert_eq!(
        kind(world.apply_as(ada, "", create_user("eve"))),
        RejectionKind::InvalidClientTokenId
    );
    world.assert_replay_matches();
}

#[test]
fn replays_retry_and_rejects_reused_request_id() {
    let mut world = World::new();
    let first = world.apply_as(root(), "r1", create_user("ada")).unwrap();
    let mut retry =
        CreateUser { name: owned("ada"), id: owned("AIDAother"), ..CreateUser::default() };
    assert_eq!(world.apply_as(root(), "r1", Command::CreateUser(retry.clone())).unwrap(), first);
    retry.name = owned("bob");
    assert_eq!(
        kind(world.apply_as(root(), "r1", Command::CreateUser(retry))),
        RejectionKind::IdempotencyMismatch
    );
    world.assert_replay_matches();
}

#[test]
fn rejects_other_account_and_unknown_key() {
    let mut world = World::new();
    let other = CallerRef { account: 1, ..root() };
    assert_eq!(kind(world.apply_as(other, "", create_user("ada"))), RejectionKind::AccessDenied);
    let unknown = CallerRef { access_key: owned("NOKEY"), ..root() };
    assert_eq!(
        kind(world.apply_as(unknown, "", create_user("ada"))),
        RejectionKind::InvalidClientTokenId
    );
    let init = Command::InitAccount(InitAccount::default());
    assert_eq!(kind(world.root(init)), RejectionKind::AccessDenied);
}

#[test]
fn rejects_stale_etag() {
    let mut world = World::new();
    let created = world.root(create_user("ada")).unwrap();
    let update = |etag: String| {
        Command::UpdateUser(UpdateUser {
            name: owned("ada"),
            new_path: owned("/team/"),
            etag,
            ..UpdateUser::default()
        })
    };
    world.root(update(created.revision.to_string())).unwrap();
    assert_eq!(
        kind(world.root(update(created.revision.to_string()))),
        RejectionKind::ConcurrentModification
    );
}

fn any_command() -> impl Strategy<Value = Command> {
    let name = prop::sample::select(vec!["a", "B", "b", "c", "no way"]).prop_map(str::to_owned);
    let arn = prop::sample::select(vec![
        READ_ONLY.to_owned(),
        format!("arn:aws:iam::{ACCOUNT}:policy/a"),
        owned("x"),
    ]);
    let document = prop::sample::select(vec![owned(POLICY), owned("{}"), String::new()]);
    let kind = prop::sample::select(vec![EntityKind::User, EntityKind::Group, EntityKind::Role]);
    (0..11u8, name.clone(), name, arn, document, kind, any::<bool>()).prop_map(
        |(n, name, other, arn, document, k, flag)| match n {
            0 => Command::CreateUser(CreateUser {
                id: format!("AIDA{name}"),
                name,
                ..CreateUser::default()
            }),
            1 => Command::CreateGroup(CreateGroup { name, ..CreateGroup::default() }),
            2 => Command::CreateRole(CreateRole {
                id: format!("AROA{name}"),
                name,
                trust_policy: owned(TRUST),
                ..CreateRole::default()
            }),
            3 => Command::CreatePolicy(CreatePolicy { name, document, ..CreatePolicy::default() }),
            4 => Command::CreatePolicyVersion(CreatePolicyVersion {
                arn,
                document,
                set_default: flag,
            }),
            5 => Command::Attach(Attach::new(k, name, arn, flag)),
            6 => Command::Membership(Membership { group: name, user: other, member: flag }),
            7 => Command::PutInline(PutInline::new(k, name, other, document)),
            8 => Command::Delete(Delete::new(k, name)),
            9 => Command::Delete(Delete::new(ObjectKind::Policy, arn)),
            _ => Command::UpdateUser(UpdateUser { name, new_name: other, ..UpdateUser::default() }),
        },
    )
}

proptest! {
    #[test]
    fn replaying_records_reproduces_state(commands in prop::collection::vec(any_command(), 0..60)) {
        let mut world = World::new();
        for command in commands {
            let _ = world.root(command);
        }
        world.assert_replay_matches();
    }
}

/// A committed record must fit in a row. Otherwise the Raft group would halt on every voter.
#[test]
fn rejects_entity_larger_than_row_limit() {
    let mut world = World::new();
    let tag = |n: usize| Tag { key: format!("k{n}"), value: "\u{1F600}".repeat(256) };
    let role = CreateRole {
        name: owned("wide"),
        id: "AROAWIDE".into(),
        trust_policy: TRUST.into(),
        tags: (0..50).map(tag).collect(),
        ..CreateRole::default()
    };
    world.root(Command::CreateRole(role)).unwrap();
    let padded = format!("{}{TRUST}", " ".repeat(38_000));
    let update = UpdateRole { name: owned("wide"), trust_policy: padded, ..UpdateRole::default() };
    let rejection = world.root(Command::UpdateRole(update)).unwrap_err();
    assert_eq!(rejection.kind, i32::from(RejectionKind::LimitExceeded));
    assert!(rejection.message.contains("EntityBytes"), "{rejection}");
}

#[test]
fn rejects_oversized_request_id() {
    let mut world = World::new();
    let user = CreateUser { name: owned("ada"), id: "AIDAX".into(), ..CreateUser::default() };
    let long = "x".repeat(REQUEST_ID_BYTES_MAX + 1);
    let rejection = world.apply_as(root(), &long, Command::CreateUser(user.clone())).unwrap_err();
    assert_eq!(rejection.kind, i32::from(RejectionKind::ValidationError));
    world.apply_as(root(), &long[1..], Command::CreateUser(user)).unwrap();
}

#[test]
fn delayed_attempt_of_a_no_op_does_not_undo_a_later_change() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    world.root(attach("ada", READ_ONLY, true)).unwrap();
    let first = world.apply_as(root(), "again", attach("ada", READ_ONLY, true));
    world.root(attach("ada", READ_ONLY, false)).unwrap();
    let detached = world.state.clone();
    assert_eq!(world.apply_as(root(), "again", attach("ada", READ_ONLY, true)), first);
    assert_eq!(world.state, detached);
}
