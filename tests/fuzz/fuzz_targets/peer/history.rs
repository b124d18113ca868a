//! The cluster of the `peer` target, and everything that its honest nodes have signed.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use prost::Message as _;
use tidegate_authn::NodeKey;
use tidegate_cluster::attestation::proof::sign_frame;
use tidegate_model::{
    Command, DirectoryState, Envelope, Key,
    command::{CallerRef, CreateCluster, caller_kind},
    membership::AddSigningKey,
    node_local::{NodeLocalKey, Quarantine, Target, target_kind},
    record::{Account, AccountPlacement, Cluster, Node, Placement, User},
};
use tidegate_replica::{
    Clock, Dot, Frame, GroupId, Member, Members, Message, NodeId, Origin, Output, Record,
    RegionName, Replica, ReplicaConfig, SetHash, Stamp,
};
use tidegate_store::{Committer, Engine as _, MemoryEngine, NodeStore};

use crate::node::{self, NOW};

/// The voter of the directory and of [`HONEST_GROUP`].
pub const VOTER: NodeId = NodeId(1);
/// A read replica that has issued quarantines.
pub const WRITER: NodeId = NodeId(2);
/// The compromised voter of [`ATTACKER_GROUP`].
pub const ATTACKER: NodeId = NodeId(3);
/// The read replica under test.
pub const VICTIM: NodeId = NodeId(4);
const NODES: [NodeId; 4] = [VOTER, WRITER, ATTACKER, VICTIM];

pub const DIRECTORY: Origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
pub const HONEST_GROUP: Origin = Origin::Group { group: GroupId(1), generation: 0 };
pub const ATTACKER_GROUP: Origin = Origin::Group { group: GroupId(2), generation: 0 };
pub const HONEST_ACCOUNT: u64 = 111_111_111_111;
pub const ATTACKER_ACCOUNT: u64 = 222_222_222_222;
const CLUSTER_ID: &str = "fuzz";

/// The writes of one origin.
pub struct Log {
    pub origin: Origin,
    pub writer: NodeId,
    records: Vec<Record>,
}

impl Log {
    pub fn end(&self) -> u64 {
        self.records.last().map_or(0, |record| record.dot.sequence)
    }

    /// Returns the newest record of each key that was written in `(after, upto]`.
    pub fn newest(&self, after: u64, upto: u64) -> Vec<Record> {
        let range = self.records.iter().filter(|r| (after + 1..=upto).contains(&r.dot.sequence));
        let by_key: BTreeMap<_, _> = range.map(|record| (&record.key, record)).collect();
        by_key.into_values().cloned().collect()
    }

    /// Returns the writer's frame for `(after, upto]`.
    pub fn frame(&self, after: u64, upto: u64) -> Frame {
        let records = self.newest(after, upto);
        let mut frame =
            Frame { origin: self.origin, after, upto, records, trace: None, proof: None };
        if self.origin.group().is_some() {
            sign(self.writer, &mut frame, &self.newest(0, upto));
        }
        frame
    }
}

fn signing_key(node: NodeId) -> NodeKey {
    NodeKey::from_seed(&[node::entropy(node); 32]).expect("the seed is valid")
}

/// Signs a Raft group's frame, and the records that the group has after it.
pub fn sign(node: NodeId, frame: &mut Frame, state: &[Record]) {
    let mut hash = SetHash::default();
    state.iter().for_each(|record| hash.add(record));
    sign_frame(&signing_key(node), node, CLUSTER_ID, frame, &hash.to_bytes());
}

fn record(origin: Origin, sequence: u64, key: Bytes, value: Option<Vec<u8>>) -> Record {
    let stamp = Stamp { epoch: 0, revision: sequence };
    Record { key, value: value.map(Bytes::from), stamp, dot: Dot { origin, sequence } }
}

fn region() -> RegionName {
    RegionName::new("r").expect("the name is valid")
}

pub fn members(is_victim_hub: bool) -> Members {
    let voter_of = |node| match node {
        VOTER => vec![GroupId::DIRECTORY, GroupId(1)],
        ATTACKER => vec![GroupId(2)],
        _ => Vec::new(),
    };
    let member = |node| Member { node, region: region(), voter_of: voter_of(node) };
    Members::from_iter(NODES.map(member))
        .with_hubs(is_victim_hub.then_some(VICTIM).into_iter().collect())
}

fn directory() -> Log {
    let node = |NodeId(id)| Node {
        id,
        region: "r".to_owned(),
        peer_address: format!("n{id}:1"),
        ..Node::default()
    };
    let placement = |group, NodeId(voter)| Placement {
        group,
        region: "r".to_owned(),
        voters: vec![voter],
        ..Placement::default()
    };
    let mut commands = vec![Command::CreateCluster(Box::new(CreateCluster {
        cluster: Some(Cluster { id: CLUSTER_ID.to_owned(), ..Cluster::default() }),
        nodes: NODES.map(node).into(),
        placements: vec![placement(0, VOTER), placement(1, VOTER), placement(2, ATTACKER)],
        operator: None,
    }))];
    for node in NODES {
        let public = Bytes::copy_from_slice(&signing_key(node).public());
        commands.push(Command::AddSigningKey(AddSigningKey { node: node.0, public }));
    }
    let mut state = DirectoryState::default();
    let mut log = Log { origin: DIRECTORY, writer: VOTER, records: Vec::new() };
    for (index, command) in (1..).zip(commands) {
        let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
        let envelope = Envelope { caller, command: Some(command), ..Envelope::default() };
        let output = state.apply(index, NOW, &envelope);
        output.outcome.into_result().expect("the command is valid");
        log.records.extend(output.records);
    }
    for (account, group) in [(HONEST_ACCOUNT, 1), (ATTACKER_ACCOUNT, 2)] {
        let placement = AccountPlacement { account, group, active: true, ..Default::default() };
        let value = placement.encode_to_vec();
        let key = Key::AccountPlacement(account).encode();
        log.records.push(record(DIRECTORY, log.end() + 1, key, Some(value)));
    }
    log
}

/// Returns an account's history, in which users are changed, deleted and created again.
fn account(origin: Origin, writer: NodeId, account: u64) -> Log {
    let value = Account::default().encode_to_vec();
    let mut records = vec![record(origin, 1, Key::Account(account).encode(), Some(value))];
    let writes = [("ada", true), ("bob", true), ("ada", false), ("bob", true), ("ada", true)];
    for (sequence, (name, exists)) in (2..).zip(writes) {
        let user = User { name: name.to_owned(), id: format!("AIDA{sequence}"), ..User::default() };
        let key = Key::User(account, name.to_owned()).encode();
        records.push(record(origin, sequence, key, exists.then(|| user.encode_to_vec())));
    }
    Log { origin, writer, records }
}

/// Starts a node and returns its log after two quarantines.
async fn quarantines(writer: NodeId, rows: &BTreeMap<Bytes, Bytes>) -> Log {
    let cluster = node::start(writer, rows).await;
    for id in ["q1", "q2"] {
        let quarantine = Quarantine {
            id: id.to_owned(),
            account: HONEST_ACCOUNT,
            until: NOW + 60_000,
            reason: "test".to_owned(),
            target: Some(Target { kind: target_kind::ROOT_IN_LINEAGE, ..Target::default() }),
            ..Quarantine::default()
        };
        let key = NodeLocalKey::Quarantine(HONEST_ACCOUNT, id.to_owned());
        let writes = vec![(key, quarantine.encode_to_vec().into())];
        cluster.local_log().append(writes).await.expect("the store does not fail");
    }
    let incarnation = cluster.local_log().incarnation().await;
    let origin = Origin::Node { node: writer, incarnation };
    let page = cluster.store().page(origin, 0, usize::MAX).expect("the store does not fail");
    Log { origin, writer, records: page.records }
}

/// Returns the nonce of the victim's first pull, which follows from its entropy.
fn first_nonce(store: &NodeStore) -> u64 {
    let seed = u64::from_le_bytes([node::entropy(VICTIM); 8]);
    let mut replica = Replica::new(ReplicaConfig::new(VICTIM, region()), Clock::default(), seed);
    replica.receive(Duration::ZERO, VOTER, digest(DIRECTORY, 1), store);
    let nonce = std::iter::from_fn(|| replica.poll()).find_map(|output| match output {
        Output::Send { message: Message::Pull { nonce, .. }, .. } => Some(nonce),
        _ => None,
    });
    nonce.expect("a node pulls what it lacks")
}

/// Returns the digest of a node that has an origin's writes up to `position`.
pub fn digest(origin: Origin, position: u64) -> Message {
    let merged = Clock::from_iter([(origin, position)]);
    Message::Digest {
        published: merged.clone(),
        merged,
        digests: Vec::new(),
        exchange: Box::default(),
    }
}

pub struct History {
    /// The victim's store at the start. It has the directory and nothing else.
    pub rows: BTreeMap<Bytes, Bytes>,
    /// The logs of the honest group, the writer, the directory and the attacker, in that order.
    pub logs: [Log; 5],
    pub first_nonce: u64,
}

impl History {
    pub async fn new() -> Self {
        let engine = Arc::new(MemoryEngine::default());
        let store = NodeStore::open(engine.clone(), Committer::inline(engine.clone()));
        let store = store.expect("a new store opens");
        let directory = directory();
        let clock = Clock::from_iter([(DIRECTORY, directory.end())]);
        let (batch, _) = store.merge(&directory.records, &clock, None).expect("a valid directory");
        engine.apply(&batch).and_then(|()| engine.sync()).expect("the store does not fail");
        let rows = engine.snapshot();
        let logs = [
            account(HONEST_GROUP, VOTER, HONEST_ACCOUNT),
            quarantines(WRITER, &rows).await,
            directory,
            account(ATTACKER_GROUP, ATTACKER, ATTACKER_ACCOUNT),
            quarantines(ATTACKER, &rows).await,
        ];
        Self { rows, logs, first_nonce: first_nonce(&store) }
    }

    /// Returns the log with this number, modulo the number of logs.
    pub fn log(&self, number: u8) -> &Log {
        &self.logs[usize::from(number) % self.logs.len()]
    }

    /// Returns the record with this number, counting through all logs and wrapping around.
    pub fn record(&self, number: u8) -> Record {
        let mut records = self.logs.iter().flat_map(|log| &log.records).cycle();
        records.nth(number.into()).expect("there are records").clone()
    }
}
