//! Tests updates against a store and a view that are built from records.

use std::collections::BTreeSet;

use prost::Message;
use tidegate_base::UnixMillis;
use tidegate_model::{
    node_local::SessionRevocation,
    record::{AccessKey, Account, AccountPlacement, ApplyVersion, Placement, Role, User},
    version::APPLY_VERSION,
};
use tidegate_replica::{Clock, NodeId, Stamp};
use tidegate_store::{Batch, Committer, Engine, MemoryEngine};

use super::*;

const OWN: u64 = 1;
const NEIGHBOR: u64 = 2;

fn origin(group: u32) -> Origin {
    Origin::Group { group: GroupId(group), generation: 0 }
}

fn own() -> Scope {
    Scope::Account(AccountId::from_u64(OWN).unwrap())
}

fn encode(value: &impl Message) -> Bytes {
    value.encode_to_vec().into()
}

fn user(name: &str) -> Bytes {
    encode(&User { name: name.into(), path: "/a/".into(), id: name.into(), ..User::default() })
}

fn user_key(name: &str) -> Key {
    Key::User(OWN, name.to_ascii_lowercase())
}

fn touched(name: &str) -> Key {
    Key::Touched(OWN, format!("arn:aws:iam::{OWN:012}:user/a/{name}"))
}

struct Node {
    store: NodeStore,
    view: View,
}

impl Node {
    /// Returns a node with two accounts in Raft group 1, which is at position 3.
    fn new() -> Self {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
        let mut node = Self { store, view: View::default() };
        for group in 0..3 {
            node.put(
                0,
                &Key::Placement(group),
                encode(&Placement { group, ..Placement::default() }),
            );
            let version = ApplyVersion { version: APPLY_VERSION };
            node.put(group, &Key::ApplyVersion(group), encode(&version));
        }
        for id in [OWN, NEIGHBOR] {
            let placement = AccountPlacement { account: id, group: 1, ..Default::default() };
            node.put(0, &Key::AccountPlacement(id), encode(&placement));
            node.put(1, &Key::Account(id), encode(&Account { id, ..Account::default() }));
        }
        node
    }

    /// Writes at the next position of `origin`, which is also the default revision.
    fn write(&mut self, origin: Origin, key: Bytes, value: Option<Bytes>, stamp: Option<Stamp>) {
        let sequence = self.view.positions.get(origin) + 1;
        let stamp = stamp.unwrap_or(Stamp { epoch: 0, revision: sequence });
        let record = Record { key, value, stamp, dot: Dot { origin, sequence } };
        self.view.apply_record(&record).unwrap();
        self.view.positions.advance(origin, sequence);
        let clock = Clock::from_iter([(origin, sequence)]);
        self.store.engine().apply(&self.store.merge(&[record], &clock, None).unwrap().0).unwrap();
    }

    fn put(&mut self, group: u32, key: &Key, value: Bytes) {
        self.write(origin(group), key.encode(), Some(value), None);
    }

    fn delete(&mut self, key: &Key) {
        self.write(origin(1), key.encode(), None, None);
    }

    /// Writes to Raft group 2, in placement epoch 1.
    fn put_migrated(&mut self, key: &Key, value: Bytes, revision: u64) {
        self.write(origin(2), key.encode_at(1), Some(value), Some(Stamp { epoch: 1, revision }));
    }

    fn token(&self, scope: Scope) -> WatchToken {
        WatchToken::at(&self.view, scope, UnixMillis(0), UnixMillis(0)).unwrap()
    }

    /// Returns each change up to `view` as the ARN's resource, `@` or `-` if deleted, and revision.
    fn changes_in(&self, view: &View, token: &WatchToken) -> Result<Vec<String>, Obstacle> {
        let next = WatchToken::at(view, token.scope, UnixMillis(0), UnixMillis(0))?;
        let mut scan = Scan::new(self.store.clone(), view.clone().into(), (token, &next), false)?;
        while !scan.is_complete() {
            scan.advance()?;
        }
        let changes = scan.update.take().into_iter().map(|change| {
            let sign = if change.is_deleted { '-' } else { '@' };
            format!("{}{sign}{}", change.arn.rsplit(':').next().unwrap(), change.revision)
        });
        Ok(changes.collect())
    }

    fn changes(&self, token: &WatchToken) -> Vec<String> {
        self.changes_in(&self.view, token).unwrap()
    }
}

#[test]
fn reports_merged_changes_in_order_and_only_in_scope() {
    let mut node = Node::new();
    node.put(1, &user_key("Old"), user("Old"));
    let (token, all) = (node.token(own()), node.token(Scope::All));
    node.put(1, &user_key("Bob"), user("Bob"));
    node.put(1, &user_key("Zoe"), user("Zoe"));
    node.delete(&user_key("Old"));
    node.delete(&touched("Old"));
    let key = AccessKey { user: "bob".into(), ..AccessKey::default() };
    node.put(1, &Key::AccessKey(OWN, "AKIA".into()), encode(&key));
    node.put(1, &Key::User(NEIGHBOR, "eve".into()), user("Eve"));
    assert_eq!(node.changes(&token), ["user/a/Zoe@6", "user/a/Old-8", "user/a/Bob@9"]);
    assert_eq!(node.changes(&all).last().unwrap(), "user/a/Eve@10");
}

#[test]
fn a_write_after_the_view_neither_hides_nor_adds_a_change() {
    let mut node = Node::new();
    node.put(1, &user_key("Same"), user("Same"));
    let token = node.token(own());
    node.put(1, &user_key("Ada"), user("Ada"));
    let view = node.view.clone();
    for name in ["Ada", "Same", "New"] {
        node.put(1, &user_key(name), user(name));
    }
    assert_eq!(node.changes_in(&view, &token).unwrap(), ["user/a/Ada@5"]);
}

#[test]
fn reports_a_node_local_revocation_without_a_revision() {
    let mut node = Node::new();
    let role = Role { name: "Job".into(), path: "/".into(), id: "AROA".into(), ..Role::default() };
    node.put(1, &Key::Role(OWN, "job".into()), encode(&role));
    let token = node.token(own());
    let writer = Origin::Node { node: NodeId(1), incarnation: 1 };
    let key = NodeLocalKey::SessionRevocation(OWN, "AROA".into()).encode(writer).unwrap();
    let revocation = SessionRevocation { role: "AROA".into(), ..SessionRevocation::default() };
    node.write(writer, key, Some(encode(&revocation)), None);
    assert_eq!(node.changes(&token), ["role/Job@0"]);
}

#[test]
fn collected_tombstones_and_recoveries_are_obstacles() {
    let mut node = Node::new();
    let token = node.token(own());
    node.delete(&touched("Old"));
    let mut batch = Batch::default();
    node.store.collect(origin(1), 4, 10, &BTreeSet::new(), &mut batch).unwrap();
    node.store.engine().apply(&batch).unwrap();
    assert!(matches!(node.changes_in(&node.view, &token), Err(Obstacle::Collected(GroupId(1)))));

    let recovered = Placement { group: 1, generation_ends: vec![4], ..Placement::default() };
    node.put(0, &Key::Placement(1), encode(&recovered));
    assert!(matches!(node.changes_in(&node.view, &token), Err(Obstacle::Reset(_))));
}

#[test]
fn a_migration_keeps_earlier_changes_and_repeats_none() {
    let mut node = Node::new();
    node.put(1, &user_key("Same"), user("Same"));
    let tokens = [node.token(own()), node.token(Scope::All)];
    node.put(1, &user_key("Ada"), user("Ada"));
    node.delete(&touched("Old"));
    let before_fence = node.view.positions.clone();
    node.put(1, &Key::Fence(OWN, 0), encode(&Fence { to: 2, index: 7, base: 7, epoch: 1 }));

    node.put_migrated(&Key::Account(OWN), encode(&Account { id: OWN, ..Account::default() }), 2);
    node.put_migrated(&user_key("Same"), user("Same"), 4);
    node.put_migrated(&user_key("Ada"), user("Ada"), 5);
    let source = MigrationSource { from: 1, fence: 7, base: 7, up_to: Vec::new(), installed: true };
    node.put_migrated(&Key::MigrationSource(OWN, 1), encode(&source), 12);
    node.put_migrated(&user_key("New"), user("New"), 13);
    let placement = AccountPlacement { account: OWN, group: 2, epoch: 1, ..Default::default() };
    node.put(0, &Key::AccountPlacement(OWN), encode(&placement));
    for key in [Key::Account(OWN), user_key("Same"), user_key("Ada")] {
        node.delete(&key);
    }

    let mut lacks_fence = node.view.clone();
    lacks_fence.positions.retain(|other| other != origin(1));
    lacks_fence.positions.join(&before_fence);
    for token in &tokens {
        let expected = ["root@0", "user/a/Ada@5", "user/a/Old-6", "user/a/New@13"];
        assert_eq!(node.changes(token), expected);
        assert!(matches!(node.changes_in(&lacks_fence, token), Err(Obstacle::Lagging(_))));
    }
}
