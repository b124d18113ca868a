//! Tests that account migration loses and repeats nothing, even if chunks are resent.

mod recovery;

use tidegate_replica::GroupId;

use super::*;
use crate::{
    CallerRef,
    command::{
        InitAccount, OutcomeResult, UpdateUser,
        group::version::RaiseVersion,
        tests::{ACCOUNT, create_user},
    },
    record::{AccessKey, caller::caller_kind, version::SAFE_DEFAULTS_VERSION},
};

/// A Raft group's state and every record that it has written.
#[derive(Clone)]
struct TestGroup {
    state: GroupState,
    index: u64,
    written: Vec<Record>,
}

fn system() -> CallerRef {
    CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }
}

fn id() -> AccountId {
    AccountId::from_u64(ACCOUNT).unwrap()
}

impl TestGroup {
    fn new(group: u32, index: u64) -> Self {
        Self { state: GroupState::new(GroupId(group)), index, written: Vec::new() }
    }

    fn apply(
        &mut self,
        caller: CallerRef,
        request_id: &str,
        command: impl Into<Command>,
    ) -> Result<VersionedReply, Rejection> {
        self.index += 1;
        let envelope = Envelope {
            request_id: request_id.into(),
            account: ACCOUNT,
            caller: Some(caller),
            command: Some(command.into()),
            ..Envelope::default()
        };
        let before = self.state.clone();
        let applied = self.state.apply(self.index, 5, &envelope);
        if matches!(applied.outcome.result, Some(OutcomeResult::Rejection(_))) {
            assert_eq!(self.state, before, "a rejected command must not change the state");
        }
        self.written.extend(applied.records);
        let mut folded = GroupState::new(self.state.group);
        for record in &self.written {
            folded.apply_record(record).unwrap();
        }
        folded.requests = self.state.requests.clone();
        assert_eq!(folded, self.state, "replaying the records must reproduce the state");
        applied.outcome.into_result()
    }

    fn root(&mut self, request_id: &str, command: Command) -> Result<VersionedReply, Rejection> {
        let root = CallerRef {
            kind: caller_kind::ROOT,
            account: ACCOUNT,
            access_key: "ROOTKEY".into(),
            ..CallerRef::default()
        };
        self.apply(root, request_id, command)
    }

    fn step(&mut self, step: MigrationStep) -> Result<bool, Rejection> {
        let reply = self.apply(system(), "", step)?.reply;
        Ok(reply == Some(Reply::Done(true)))
    }

    fn users(&self) -> Vec<(String, u64)> {
        let account = self.state.account(id());
        let users = account.into_iter().flat_map(|a| a.users());
        users.map(|u| (u.value.name.clone(), u.revision)).collect()
    }

    /// Returns the account's latest live rows in `epoch`, ordered by epoch-free key, as the leader
    /// would read them from its store.
    fn rows(&self, epoch: u64) -> Vec<MigratedRow> {
        let mut rows = std::collections::BTreeMap::new();
        for record in &self.written {
            let (row_epoch, key) = Key::decode_at(&record.key).unwrap();
            if row_epoch != epoch || matches!(key, Key::MigrationSource(..) | Key::Fence(..)) {
                continue;
            }
            let value = record.value.as_ref().map(|v| v.to_vec());
            rows.insert(key.encode().to_vec(), (value, record.stamp.revision));
        }
        let row = |(key, (value, revision)): (_, (Option<Vec<u8>>, u64))| {
            value.map(|value| MigratedRow { key, value, revision })
        };
        rows.into_iter().filter_map(row).collect()
    }
}

fn source_group() -> TestGroup {
    let mut old = TestGroup::new(1, 100);
    let key = AccessKey { id: "ROOTKEY".into(), ..AccessKey::default() };
    let init = InitAccount {
        name: "test".into(),
        email: "a@b".into(),
        root_key: Some(key),
        ..InitAccount::default()
    };
    old.apply(system(), "", Command::InitAccount(init)).unwrap();
    for name in ["ada", "bob", "cleo"] {
        old.root(name, create_user(name)).unwrap();
    }
    old
}

fn fence(epoch: u64, to: u32) -> MigrationStep {
    MigrationStep::Fence(FenceAccount { epoch, to })
}

/// Splits the account into chunks of `chunk_size` rows. The last chunk includes the idempotency
/// records.
fn chunks(old: &TestGroup, epoch: u64, chunk_size: usize) -> Vec<AdoptAccount> {
    let fence = old.state.placement(id()).unwrap().fence.clone().unwrap();
    let rows = old.rows(old.state.placement(id()).unwrap().epoch);
    let source = old.state.requests();
    let row = |request_id| source.row(ACCOUNT, request_id).unwrap().to_vec();
    let requests: Vec<_> = source.ids_after(ACCOUNT, "").map(row).collect();
    let mut after = Vec::new();
    let mut chunks: Vec<_> = rows
        .chunks(chunk_size)
        .map(|rows| {
            let upto = rows.last().unwrap().key.clone();
            AdoptAccount {
                epoch,
                from: old.state.group.0,
                fence: fence.index,
                base: fence.base,
                after: core::mem::replace(&mut after, upto.clone()),
                up_to: upto,
                rows: rows.to_vec(),
                ..AdoptAccount::default()
            }
        })
        .collect();
    let last = chunks.last_mut().unwrap();
    (last.is_last, last.requests) = (true, requests);
    chunks
}

#[test]
fn a_write_without_a_change_follows_the_migrated_revisions() {
    let (mut old, mut new) = (source_group(), TestGroup::new(2, 0));
    old.step(fence(1, 2)).unwrap();
    for chunk in chunks(&old, 1, 2) {
        new.step(MigrationStep::Adopt(chunk)).unwrap();
    }
    for version in 2..=SAFE_DEFAULTS_VERSION {
        new.apply(system(), "", Command::RaiseVersion(RaiseVersion { version })).unwrap();
    }
    let changed = new.root("dora", create_user("dora")).unwrap();
    let unchanged =
        new.apply(system(), "", Command::RaiseVersion(RaiseVersion { version: 2 })).unwrap();
    assert_eq!(unchanged.revision, changed.revision + 1);
}

#[test]
fn migrates_account_atomically_with_idempotency_records() {
    let (mut old, mut new) = (source_group(), TestGroup::new(2, 0));
    assert!(old.step(fence(1, 2)).unwrap());
    assert!(!old.step(fence(1, 2)).unwrap(), "a repeated fence has no effect");
    let rejection = old.root("dora", create_user("dora")).unwrap_err();
    assert_eq!(rejection.kind(), RejectionKind::AccountMigrated);
    let rejection = old.root("ada", create_user("ada")).unwrap_err();
    assert_eq!(rejection.kind(), RejectionKind::AccountMigrated, "retries are rejected too");

    let before = old.users();
    for chunk in chunks(&old, 1, 2) {
        assert_eq!(new.users(), [], "a partial migration is not visible");
        let rejection = new.root("dora", create_user("dora")).unwrap_err();
        assert!(matches!(
            rejection.kind(),
            RejectionKind::AccountMigrated | RejectionKind::AccountNotFound
        ));
        let ahead = AdoptAccount { after: vec![9], up_to: vec![10], ..chunk.clone() };
        assert!(
            !new.step(MigrationStep::Adopt(ahead)).unwrap(),
            "an out-of-order chunk is ignored"
        );
        assert!(new.step(MigrationStep::Adopt(chunk.clone())).unwrap());
        assert!(!new.step(MigrationStep::Adopt(chunk)).unwrap(), "a duplicate chunk has no effect");
    }
    assert_eq!(new.users(), before, "revisions are preserved");

    let retry = new.root("ada", create_user("ada")).unwrap();
    assert_eq!(retry.revision, before[0].1, "a retry is not executed again after the migration");
    let dora = new.root("dora", create_user("dora")).unwrap();
    let fence = old.state.placement(id()).unwrap().fence.clone().unwrap();
    assert!(dora.revision > fence.base, "revisions keep increasing across Raft groups");
    let etag = before[1].1.to_string();
    let rename = |etag: &str| {
        let new_name = "bert".into();
        let etag = etag.to_owned();
        Command::UpdateUser(UpdateUser {
            name: "bob".into(),
            new_name,
            etag,
            ..UpdateUser::default()
        })
    };
    let rejection = new.root("", rename("7")).unwrap_err();
    assert_eq!(rejection.kind(), RejectionKind::ConcurrentModification);
    new.root("", rename(&etag)).unwrap();

    let keys: Vec<_> = old.rows(0).into_iter().map(|row| row.key).collect();
    let current_epoch = ReleaseAccount { epoch: 1, keys: keys.clone() };
    assert!(
        new.step(MigrationStep::Release(current_epoch)).is_err(),
        "an active account cannot be released"
    );
    let release = ReleaseAccount { epoch: 0, keys };
    assert!(old.step(MigrationStep::Release(release)).unwrap());
    assert_eq!((old.users(), old.rows(0)), (Vec::new(), Vec::new()));
    let rejection = old.root("late", create_user("late")).unwrap_err();
    assert_eq!(rejection.kind(), RejectionKind::AccountMigrated, "the source keeps the fence");
}

#[test]
fn migrates_account_back_to_source() {
    let (mut old, mut new) = (source_group(), TestGroup::new(2, 0));
    old.step(fence(1, 2)).unwrap();
    for chunk in chunks(&old, 1, 100) {
        new.step(MigrationStep::Adopt(chunk)).unwrap();
    }
    new.root("dora", create_user("dora")).unwrap();
    assert!(new.step(fence(1, 1)).is_err(), "that epoch has already started");
    new.step(fence(2, 1)).unwrap();
    let late = chunks(&old, 1, 100);
    for chunk in chunks(&new, 2, 3) {
        old.step(MigrationStep::Adopt(chunk)).unwrap();
    }
    let users: Vec<String> = old.users().into_iter().map(|(name, _)| name).collect();
    assert_eq!(users, ["ada", "bob", "cleo", "dora"]);
    assert!(
        old.step(MigrationStep::Adopt(late[0].clone())).is_err(),
        "the earlier migration is superseded"
    );
    // Releasing epoch 0 must not affect the rows of epoch 2.
    let keys = old.rows(0).into_iter().map(|row| row.key).collect();
    assert!(old.step(MigrationStep::Release(ReleaseAccount { epoch: 0, keys })).unwrap());
    assert_eq!(old.users().len(), 4);
    old.root("eve", create_user("eve")).unwrap();
}

#[test]
fn rejects_unauthorized_and_invalid_steps() {
    let mut old = source_group();
    let root = CallerRef { kind: caller_kind::ROOT, account: ACCOUNT, ..CallerRef::default() };
    let rejection = old.apply(root, "", fence(1, 2)).unwrap_err();
    assert_eq!(rejection.kind(), RejectionKind::AccessDenied);
    assert!(old.step(fence(0, 2)).is_err(), "the epoch must be new");
    old.step(fence(1, 2)).unwrap();
    assert!(old.step(fence(1, 3)).is_err(), "different destination");
    let chunk = chunks(&old, 1, 100).remove(0);
    let mut new = TestGroup::new(2, 0);
    for key in [
        Key::User(7, "ada".into()),
        Key::Node(7),
        Key::Fence(ACCOUNT, 0),
        Key::MigrationSource(ACCOUNT, 1),
    ] {
        let mut bad = chunk.clone();
        bad.rows[0].key = key.encode().to_vec();
        assert!(new.step(MigrationStep::Adopt(bad)).is_err(), "{key:?}");
    }
    let mut bad = chunk.clone();
    bad.rows[0].revision = bad.base + 1;
    assert!(new.step(MigrationStep::Adopt(bad)).is_err(), "row newer than the fence");
    let mut bad = chunk.clone();
    bad.requests = vec![vec![0xff; 9]];
    assert!(new.step(MigrationStep::Adopt(bad)).is_err(), "undecodable idempotency record");
    assert!(new.step(MigrationStep::Adopt(chunk)).unwrap());
}
