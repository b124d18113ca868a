//! A node's view that is built from records, and a stream from it to a fold.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    CallerRef, GroupState, Key,
    command::caller_kind,
    node_local::{NodeLocalKey, Quarantine, Target, target_kind},
    record::{AccessKey, Account, AccountPlacement, Cluster, Placement, User},
};
use tidegate_policy::Context;
use tidegate_replica::{Dot, GroupId, NodeId, Origin, Record, Stamp};

use crate::{
    Caller, View, default_context_keys,
    follower::{Entry, Fold, NodeSettings, Projector, Replica, project, snapshot},
};

pub(super) const ACCOUNT: u64 = 123_456_789_012;
/// The operator's account.
pub(super) const OTHER: u64 = 210_987_654_321;
pub(super) const NOW: UnixMillis = UnixMillis(1_795_467_600_000);
const VOTER: Origin = Origin::Node { node: NodeId(1), incarnation: 1 };

pub(super) fn account() -> AccountId {
    AccountId::from_u64(ACCOUNT).unwrap()
}

pub(super) fn user(name: &str) -> User {
    User { name: name.into(), path: "/".into(), id: format!("AIDA{name}"), ..User::default() }
}

/// Two accounts in one Raft group. The follower is the user `app` of the first.
#[derive(Clone)]
pub(super) struct World {
    pub(super) view: View,
    /// The keys that the Raft group has written, in order.
    written: Vec<Key>,
}

impl World {
    pub(super) fn new() -> Self {
        let mut world = Self { view: View::default(), written: Vec::new() };
        world.view.groups.insert(1, GroupState::new(GroupId(1)));
        let cluster =
            Cluster { id: "0123456789abcdef".into(), operator: OTHER, ..Cluster::default() };
        world.put(Key::Cluster, &cluster);
        world.put(Key::Placement(0), &Placement { voters: vec![1], ..Placement::default() });
        for id in [ACCOUNT, OTHER] {
            let placement = AccountPlacement { account: id, group: 1, ..Default::default() };
            world.put(Key::AccountPlacement(id), &placement);
            world.put(Key::Account(id), &Account { id, ..Account::default() });
        }
        world.put(Key::User(ACCOUNT, "app".into()), &user("App"));
        let key =
            AccessKey { id: "K".into(), user: "app".into(), active: true, ..Default::default() };
        world.put(Key::AccessKey(ACCOUNT, "K".into()), &key);
        world
    }

    fn record(&mut self, origin: Origin, key: Bytes, value: Option<Bytes>) -> Record {
        let sequence = self.view.positions.get(origin) + 1;
        self.view.positions.advance(origin, sequence);
        let stamp = Stamp { epoch: 0, revision: sequence };
        Record { key, value, stamp, dot: Dot { origin, sequence } }
    }

    fn write(&mut self, key: Key, value: Option<Bytes>) {
        let group = GroupId(Key::account(&key.encode()).is_some().into());
        let record = self.record(Origin::Group { group, generation: 0 }, key.encode(), value);
        if group == GroupId::DIRECTORY {
            self.view.directory.apply_record(&record).unwrap();
        } else {
            self.view.groups.get_mut(&1).unwrap().apply_record(&record).unwrap();
            self.written.push(key);
        }
    }

    pub(super) fn put(&mut self, key: Key, value: &impl Message) {
        self.write(key, Some(value.encode_to_vec().into()));
    }

    pub(super) fn delete(&mut self, key: Key) {
        self.write(key, None);
    }

    /// Quarantines a user or role as the operator, in a voter's local log.
    pub(super) fn quarantine(&mut self, id: &str, entity: &str) {
        let issuer = format!("arn:aws:iam::{OTHER}:root");
        let target = Target { kind: target_kind::PRINCIPAL, id: entity.into(), arn: entity.into() };
        let quarantine = Quarantine {
            id: id.into(),
            account: ACCOUNT,
            target: Some(target),
            reason: "leaked".into(),
            issued: NOW.0,
            until: NOW.0 + 3_600_000,
            issuer_principal: issuer.clone(),
            issuer,
            ..Quarantine::default()
        };
        let key = NodeLocalKey::Quarantine(ACCOUNT, id.into()).encode(VOTER).unwrap();
        let record = self.record(VOTER, key, Some(quarantine.encode_to_vec().into()));
        self.view.region.apply_record(&record).unwrap();
    }

    pub(super) fn caller(&self) -> Caller {
        self.resolve(CallerRef {
            kind: caller_kind::USER,
            account: ACCOUNT,
            access_key: "K".into(),
            ..CallerRef::default()
        })
    }

    pub(super) fn resolve(&self, reference: CallerRef) -> Caller {
        let state = Arc::clone(self.view.account(account()).unwrap());
        let context = Context::default().with("aws:SourceIp", "10.0.0.1");
        Caller {
            resolved: state.resolve(&reference, NOW.0).unwrap(),
            reference,
            account: account(),
            group: GroupId(1),
            state,
            context: context.with_fallback(Arc::new(default_context_keys(NOW))),
            membership: self.view.membership(account()),
            checks: None,
            bearer: None,
        }
    }
}

/// A follower and the node's side of its stream.
pub(super) struct Stream {
    pub(super) fold: Fold,
    pub(super) projector: Projector,
    /// The number of writes that the follower has; `None` if it needs a snapshot.
    position: Option<usize>,
    /// All keys and values that have been sent.
    pub(super) sent: Vec<u8>,
}

impl Stream {
    pub(super) fn new(settings: NodeSettings) -> Self {
        let projector = Projector::new(settings);
        Self { fold: Fold::default(), projector, position: None, sent: Vec::new() }
    }

    /// Starts a new stream, after the old one failed in the middle of a snapshot.
    pub(super) fn reconnect(&mut self, needs_snapshot: bool) {
        self.fold.apply(true, []).unwrap();
        self.fold.restart();
        self.projector = Projector::new(NodeSettings::default());
        self.position = self.position.filter(|_| !needs_snapshot);
    }

    pub(super) fn update(&mut self, world: &World) -> Arc<Replica> {
        self.update_as(world, &world.caller())
    }

    pub(super) fn update_as(&mut self, world: &World, caller: &Caller) -> Arc<Replica> {
        let mut entries: Vec<Entry> = match self.position {
            None => snapshot(&caller.state).collect(),
            Some(position) => {
                let is_own = |key: &&Key| Key::account(&key.encode()) == Some(ACCOUNT);
                let keys = world.written[position..].iter().filter(is_own);
                keys.flat_map(|key| project(&caller.state, key)).collect()
            }
        };
        entries.extend(self.projector.update(&world.view, caller, NOW));
        assert!(self.is_current(world));
        for Entry { key, value } in &entries {
            self.sent.extend(key.iter().chain(value.iter().flatten()));
        }
        self.fold.apply(self.position.is_none(), entries).unwrap();
        self.position = Some(world.written.len());
        self.fold.checkpoint().unwrap()
    }

    pub(super) fn is_current(&self, world: &World) -> bool {
        self.projector.is_current(&world.view, world.view.account(account()).unwrap())
    }
}
