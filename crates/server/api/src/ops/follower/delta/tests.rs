//! Tests deltas against a store that is ahead of the view.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use tidegate_base::AccountId;
use tidegate_model::{
    GroupState,
    record::{Account, User},
};
use tidegate_replica::{Clock, GroupId, Origin, Record, Stamp};
use tidegate_store::{Batch, Committer, Engine, MemoryEngine};

use super::*;

const OWN: u64 = 1;
const NEIGHBOR: u64 = 2;
const ORIGIN: Origin = Origin::Group { group: GroupId(1), generation: 0 };

struct Node {
    store: NodeStore,
    state: GroupState,
    position: u64,
}

impl Node {
    fn new() -> Self {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
        let mut node = Self { store, state: GroupState::new(GroupId(1)), position: 0 };
        node.write(&Key::Account(OWN), Some(Account::default().encode_to_vec()));
        node
    }

    fn write(&mut self, key: &Key, value: Option<Vec<u8>>) {
        self.position += 1;
        let (sequence, value) = (self.position, value.map(Bytes::from));
        let (stamp, dot) =
            (Stamp { epoch: 0, revision: sequence }, Dot { origin: ORIGIN, sequence });
        let record = Record { key: key.encode(), value, stamp, dot };
        self.state.apply_record(&record).unwrap();
        let clock = Clock::from_iter([(ORIGIN, sequence)]);
        self.store.engine().apply(&self.store.merge(&[record], &clock, None).unwrap().0).unwrap();
    }

    /// Sets a user's path, or deletes the user.
    fn set(&mut self, account: u64, name: &str, path: Option<&str>) {
        let user = path.map(|path| User { id: name.into(), path: path.into(), ..User::default() });
        self.write(&Key::User(account, name.into()), user.map(|user| user.encode_to_vec()));
    }

    /// Returns the delta from `after` to the current state.
    fn delta(&self, after: u64) -> Delta {
        let account = Arc::clone(self.state.account(AccountId::from_u64(OWN).unwrap()).unwrap());
        let after = Dot { origin: ORIGIN, sequence: after };
        Delta::new(self.store.clone(), account, after, self.position)
    }
}

/// Returns each remaining user as its name and path, or `None` if a snapshot is needed.
fn finish(mut delta: Delta) -> Option<Vec<String>> {
    let mut users = Vec::new();
    loop {
        let (entries, progress) = delta.next_chunk(1);
        for Entry { key, value } in entries {
            let Some(Key::User(_, name)) = Key::decode(&key) else { panic!("{key:?}") };
            let path = value.map_or("-".to_owned(), |value| User::decode(value).unwrap().path);
            users.push(name + &path);
        }
        match progress {
            Progress::More => {}
            Progress::Complete => return Some(users),
            Progress::NeedsSnapshot => return None,
        }
    }
}

#[test]
fn values_come_from_the_view() {
    let mut node = Node::new();
    for name in ["same", "changed", "deleted"] {
        node.set(OWN, name, Some("/old"));
    }
    let after = node.position;
    node.set(OWN, "changed", Some("/new"));
    node.set(OWN, "deleted", None);
    node.set(NEIGHBOR, "other", Some("/new"));
    let delta = node.delta(after);
    node.set(OWN, "deleted", Some("/later"));
    node.set(OWN, "changed", None);
    assert_eq!(finish(delta).unwrap(), ["deleted-", "changed/new"]);
}

#[test]
fn a_tombstone_that_is_collected_meanwhile_requires_a_snapshot() {
    let mut node = Node::new();
    node.set(OWN, "ada", Some("/"));
    let after = node.position;
    node.set(OWN, "bob", Some("/"));
    node.set(OWN, "ada", None);
    let (mut started, mut batch) = (node.delta(after), Batch::default());
    assert_eq!(started.next_chunk(1).1, Progress::More);
    node.store.collect(ORIGIN, node.position, 10, &BTreeSet::new(), &mut batch).unwrap();
    node.store.engine().apply(&batch).unwrap();
    assert_eq!((finish(started), finish(node.delta(after))), (None, None));
    assert_eq!(finish(node.delta(node.position)), Some(Vec::new()));
}

#[test]
fn a_small_account_does_not_read_all_writes_of_a_large_one() {
    let mut node = Node::new();
    for number in 0..=ROWS_MIN {
        node.set(NEIGHBOR, &number.to_string(), Some("/"));
    }
    assert_eq!((finish(node.delta(2)), finish(node.delta(1))), (Some(Vec::new()), None));
}
