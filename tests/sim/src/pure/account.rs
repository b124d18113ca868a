//! An account that migrates between Raft groups while clients write to it.
//!
//! Its commands, records and views use the real model. Only the controller that drives the
//! migration is simulated.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use tidegate_base::AccountId;
use tidegate_model::{
    CallerRef, Command, DirectoryState, Envelope, GroupState, Key,
    command::{CreateUser, InitAccount, OutcomeResult, UpdateUser, caller_kind},
    membership::MigratedRow,
    record::{AccessKey, AccountPlacement, Placement},
};
use tidegate_replica::{Dot, GroupId, Record, Stamp};
use tidegate_service::View;

use super::{group_log::origin, state::ModelStore};

/// Follows the Raft group ID and precedes the model's key in a store key.
const KEY_PREFIX: &[u8] = b"acct";
const ACCOUNT_NUMBER: u64 = 7;
/// The root user's access key ID.
const ROOT: &str = "ROOTKEY";
/// Number of registers that clients write. Each is the path of one user.
pub(crate) const REGISTERS: u32 = 3;
pub(crate) const INITIAL_GROUP: GroupId = GroupId(1);

/// A write that a Raft group committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommittedWrite {
    /// The client's ID for the write.
    pub(crate) write: u64,
    pub(crate) register: u32,
    /// The revision returned to the client, which orders all writes to the account.
    pub(crate) revision: u64,
}

/// The last write to each register, as one node sees it.
pub(crate) type RegisterValues = BTreeMap<u32, u64>;

/// The authoritative state of the account in its Raft groups and the directory.
#[derive(Debug)]
pub(crate) struct MigratingAccount {
    pub(crate) directory: DirectoryState,
    pub(crate) groups: BTreeMap<GroupId, GroupState>,
    /// Writes in commit order.
    pub(crate) committed: Vec<CommittedWrite>,
    pub(crate) writes_started: u64,
}

/// Returns the account ID.
pub(crate) fn id() -> AccountId {
    AccountId::from_u64(ACCOUNT_NUMBER).unwrap_or_else(|_| unreachable!("it has at most 12 digits"))
}

fn register(number: u32) -> String {
    format!("register-{number}")
}

/// Maps a model key to its store key in `group`.
fn store_key(group: GroupId, key: &[u8]) -> Bytes {
    [&[u8::try_from(group.0).unwrap_or(u8::MAX)], KEY_PREFIX, key].concat().into()
}

/// Rekeys a model record for the simulated stores.
pub(crate) fn to_store_record(group: GroupId, record: Record) -> Record {
    Record { key: store_key(group, &record.key), ..record }
}

/// Returns the account's live records in `group`, with model keys.
fn records(state: &ModelStore, group: GroupId) -> impl Iterator<Item = Record> {
    let prefix = store_key(group, &[]);
    let rows = state.groups.get(&group).map(|rows| &rows.records);
    rows.into_iter()
        .flat_map(move |rows| rows.range(prefix.clone()..))
        .map_while(move |(key, record)| {
            let model_key = key.slice(1..);
            let model_key = model_key.strip_prefix(KEY_PREFIX).map(Bytes::copy_from_slice)?;
            Some(Record { key: model_key, ..record.clone() })
        })
        .filter(|record| record.value.is_some())
}

/// Builds a node's view of the account.
pub(crate) fn view(state: &ModelStore) -> View {
    let mut view = View::default();
    for group in state.groups.keys().copied().filter(|g| *g != super::state::LOCAL_LOGS) {
        for record in records(state, group) {
            // Only an injected bug produces undecodable rows. Leave them out of the view.
            let _read = if group == GroupId::DIRECTORY {
                view.directory.apply_record(&record)
            } else {
                view.groups
                    .entry(group.0)
                    .or_insert_with(|| GroupState::new(group))
                    .apply_record(&record)
            };
        }
    }
    view
}

/// Returns the register values in a view, or `None` if the account is missing.
pub(crate) fn register_values(view: &View) -> Option<RegisterValues> {
    let account = view.account(id()).ok()?;
    let value_of = |number: u32| {
        let path = &account.user(&register(number))?.value.path;
        Some((number, path.trim_matches('/').strip_prefix('w')?.parse().ok()?))
    };
    Some((0..REGISTERS).filter_map(value_of).collect())
}

/// Returns the account's live rows in `group` for one placement epoch, ordered by epoch-less key.
pub(crate) fn rows(
    state: &ModelStore,
    group: GroupId,
    epoch: u64,
) -> BTreeMap<Vec<u8>, MigratedRow> {
    let row = |record: Record| {
        let (key_epoch, key) = Key::decode_at(&record.key)?;
        let is_migration_marker = matches!(key, Key::MigrationSource(..) | Key::Fence(..));
        let value = record.value.filter(|_| key_epoch == epoch && !is_migration_marker)?.to_vec();
        let key = key.encode().to_vec();
        Some((key.clone(), MigratedRow { key, value, revision: record.stamp.revision }))
    };
    records(state, group).filter_map(row).collect()
}

/// Wraps a command issued by the cluster itself.
pub(crate) fn system_command(command: impl Into<Command>) -> Envelope {
    let caller = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    Envelope {
        account: ACCOUNT_NUMBER,
        caller: Some(caller),
        command: Some(command.into()),
        ..Envelope::default()
    }
}

fn root_command(request: String, command: Command) -> Envelope {
    let caller = CallerRef {
        kind: caller_kind::ROOT,
        account: ACCOUNT_NUMBER,
        access_key: ROOT.to_owned(),
        ..CallerRef::default()
    };
    Envelope {
        request_id: request,
        account: ACCOUNT_NUMBER,
        caller: Some(caller),
        command: Some(command),
        ..Envelope::default()
    }
}

/// Builds the command for a client write. Retries share one request ID.
pub(crate) fn write(number: u64, to: u32) -> Envelope {
    let update = UpdateUser {
        name: register(to),
        new_path: format!("/w{number}/"),
        ..UpdateUser::default()
    };
    root_command(format!("write-{number}"), Command::UpdateUser(update))
}

/// Returns the commands that create the account in its initial Raft group.
pub(crate) fn bootstrap_commands() -> Vec<Envelope> {
    let key = AccessKey { id: ROOT.to_owned(), ..AccessKey::default() };
    let init = InitAccount {
        name: "moves".to_owned(),
        email: "moves@sim.tidegate".to_owned(),
        root_key: Some(key),
        ..InitAccount::default()
    };
    let users = (0..REGISTERS).map(|number| {
        let name = register(number);
        let user = CreateUser { id: format!("AIDA{number}"), name, ..CreateUser::default() };
        root_command(format!("create-{number}"), Command::CreateUser(user))
    });
    core::iter::once(system_command(Command::InitAccount(init))).chain(users).collect()
}

impl MigratingAccount {
    /// Creates the empty initial state.
    pub(crate) fn new(groups: impl Iterator<Item = GroupId>) -> Self {
        let groups = groups.filter(|g| *g != GroupId::DIRECTORY);
        let groups = groups.map(|g| (g, GroupState::new(g))).collect::<BTreeMap<_, _>>();
        let mut directory = DirectoryState::default();
        let homes = groups.keys().map(|g| {
            let placement = Placement { group: g.0, ..Placement::default() };
            (Key::Placement(g.0), placement.encode_to_vec())
        });
        for (key, value) in homes {
            let stamp = Stamp { epoch: 0, revision: 1 };
            let dot = Dot { origin: origin(GroupId::DIRECTORY), sequence: 1 };
            let record = Record { key: key.encode(), value: Some(value.into()), stamp, dot };
            let applied = directory.apply_record(&record);
            debug_assert!(applied.is_ok(), "the directory accepts placement records");
        }
        Self { directory, groups, committed: Vec::new(), writes_started: 0 }
    }

    /// Returns the directory record that places the account in its initial Raft group.
    pub(crate) fn placement_record(index: u64) -> Record {
        let placement = AccountPlacement {
            account: ACCOUNT_NUMBER,
            group: INITIAL_GROUP.0,
            active: true,
            ..AccountPlacement::default()
        };
        Record {
            key: Key::AccountPlacement(ACCOUNT_NUMBER).encode(),
            value: Some(placement.encode_to_vec().into()),
            stamp: Stamp { epoch: 0, revision: index },
            dot: Dot { origin: origin(GroupId::DIRECTORY), sequence: index },
        }
    }

    /// Returns the account's placement according to the directory.
    pub(crate) fn placement(&self) -> Option<&AccountPlacement> {
        self.directory.account(id())
    }

    pub(crate) fn is_migrating(&self) -> bool {
        self.directory.migrating().next().is_some()
    }

    /// Applies a command to a Raft group or the directory. Returns the records, with model keys,
    /// and the revision, which is `None` if the command was rejected.
    pub(crate) fn apply(
        &mut self,
        group: GroupId,
        index: u64,
        time: u64,
        envelope: &Envelope,
    ) -> (Vec<Record>, Option<u64>) {
        let applied = match self.groups.get_mut(&group) {
            Some(state) => state.apply(index, time, envelope),
            None => self.directory.apply(index, time, envelope),
        };
        let revision = match applied.outcome.result {
            Some(OutcomeResult::Reply(reply)) => Some(reply.revision),
            _ => None,
        };
        (applied.records, revision)
    }
}
