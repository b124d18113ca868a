//! Tests with valid and malicious Raft messages.

use std::{io, sync::Arc, time::Duration};

use proptest::prelude::*;
use tidegate_replica::{GroupId, NodeId, RaftId};
use tidegate_store::{Batch, Committer, Engine, MemoryEngine};

use super::*;
use crate::{
    ApplyResult, CommittedEntry, EntryPosition, FrozenState, Group, GroupConfig, LogIdentity,
    RaftMessage, StateMachine, Timings, Transport, TransportError,
    wire::{EntryProto, LogIdProto, VoteProto},
};

struct Idle;

impl FrozenState for Idle {
    fn chunks(&self) -> Vec<Bytes> {
        Vec::new()
    }
}

impl StateMachine for Idle {
    fn apply(&self, _entries: &[CommittedEntry]) -> io::Result<ApplyResult> {
        Ok(ApplyResult::default())
    }

    fn on_persisted(&self, _at: EntryPosition, _leading: bool) {}

    fn freeze(&self) -> io::Result<Arc<dyn FrozenState>> {
        Ok(Arc::new(Self))
    }

    fn restore(&self, _chunks: Vec<Bytes>, _index: u64) -> io::Result<Batch> {
        Ok(Batch::default())
    }
}

impl Transport for Idle {
    fn call(
        &self,
        _to: NodeId,
        _message: RaftMessage,
        _deadline: Duration,
    ) -> core::pin::Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send>> {
        Box::pin(async { Err(TransportError::Timeout) })
    }
}

fn empty_store() -> NodeStore {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap()
}

async fn follower() -> Group {
    start(empty_store()).await
}

const ME: RaftId = RaftId::new(NodeId(1), 7);

async fn send(group: &Group, kind: u32, body: Bytes) -> Result<Bytes, String> {
    group.handle(RaftMessage { group: GroupId(1), recipient: ME, generation: 0, kind, body }).await
}

async fn start(store: NodeStore) -> Group {
    let mut batch = Batch::default();
    LogIdentity::new(ME, 0).write(GroupId(1), &mut batch);
    store.engine().apply(&batch).unwrap();
    let timings = Timings {
        heartbeat: Duration::from_secs(1),
        election_min: Duration::from_secs(30),
        election_max: Duration::from_mins(1),
        snapshot_every: 100,
    };
    let config = GroupConfig { group: GroupId(1), timings, now: Arc::new(|_| Some(0)) };
    Group::start(config, store, Arc::new(Idle), Arc::new(Idle)).await.unwrap()
}

fn append(prev: Option<u64>, indexes: &[u64]) -> Bytes {
    let id = |index| LogIdProto { term: 1, node: 2, index };
    let entry = |index: &u64| EntryProto {
        log_id: Some(id(*index)),
        commands: vec!["x".into()],
        ..EntryProto::default()
    };
    let vote = VoteProto { term: 1, node: 2, committed: true };
    let w = AppendProto {
        vote: Some(vote),
        prev: prev.map(id),
        entries: indexes.iter().map(entry).collect(),
        ..AppendProto::default()
    };
    w.encode_to_vec().into()
}

#[tokio::test]
async fn stops_only_if_it_lacks_an_acknowledged_entry() {
    let group = follower().await;
    send(&group, wire::APPEND, append(None, &[0, 1])).await.unwrap();
    for (prev, is_prev_acked, stops) in [(1, true, false), (2, false, false), (2, true, true)] {
        let heartbeat = AppendProto::decode(append(Some(prev), &[])).unwrap();
        let heartbeat = AppendProto { is_prev_acked, ..heartbeat };
        send(&group, wire::APPEND, heartbeat.encode_to_vec().into()).await.unwrap();
        assert_eq!(group.is_rolled_back(), stops, "{heartbeat:?}");
    }
    assert_eq!(group.stopped().await, None);
}

#[tokio::test]
async fn rejects_entries_with_gap() {
    let group = follower().await;
    for (prev, indexes) in [
        (None, &[1][..]),
        (None, &[0, 2]),
        (Some(4), &[4]),
        (Some(4), &[5, 5]),
        (Some(u64::MAX), &[0]),
    ] {
        let error = send(&group, wire::APPEND, append(prev, indexes)).await.unwrap_err();
        assert!(error.contains("does not follow"), "{prev:?} {indexes:?}: {error}");
    }
    let accepted = send(&group, wire::APPEND, append(None, &[0, 1, 2])).await.unwrap();
    assert_eq!(AppendReplyProto::decode(accepted).unwrap(), AppendReplyProto::default());
    let conflict = send(&group, wire::APPEND, append(Some(9), &[10])).await.unwrap();
    assert_eq!(AppendReplyProto::decode(conflict).unwrap().kind, 2);
    let unknown = send(&group, 99, Bytes::new()).await.unwrap_err();
    assert!(unknown.contains("kind 99"), "{unknown}");
    group.shutdown().await;
}

#[tokio::test]
async fn rejects_overwrite_of_committed_entries() {
    let group = follower().await;
    let mut w = AppendProto::decode(append(None, &[0, 1, 2])).unwrap();
    w.commit = w.entries[2].log_id;
    send(&group, wire::APPEND, w.encode_to_vec().into()).await.unwrap();
    while group.status().applied < 2 {
        tokio::task::yield_now().await;
    }
    w.vote = Some(VoteProto { term: 2, node: 3, committed: true });
    w.entries[2].log_id = Some(LogIdProto { term: 2, node: 3, index: 2 });
    let error = send(&group, wire::APPEND, w.encode_to_vec().into()).await.unwrap_err();
    assert!(error.contains("different entry at index 2"), "{error}");
    group.shutdown().await;
}

#[tokio::test]
async fn answers_only_for_its_own_id_and_generation() {
    let group = follower().await;
    let earlier = RaftId::new(NodeId(1), 0);
    for (recipient, generation, is_accepted) in [(earlier, 0, false), (ME, 1, false), (ME, 0, true)]
    {
        let (kind, body) = (wire::APPEND, append(None, &[]));
        let message = RaftMessage { group: GroupId(1), recipient, generation, kind, body };
        assert_eq!(group.handle(message).await.is_ok(), is_accepted, "{recipient} {generation}");
    }
}

#[tokio::test(start_paused = true)]
async fn does_not_campaign_in_a_membership_of_its_earlier_log() {
    let group = follower().await;
    let mut w = AppendProto::decode(append(None, &[0])).unwrap();
    let membership = crate::types::Membership::new_with_defaults(vec![[1].into()], []);
    let log_id = wire::read_log_id(w.entries[0].log_id.unwrap());
    let first = Entry { log_id, payload: openraft::EntryPayload::Membership(membership) };
    w.entries = vec![wire::entry(&first)];
    send(&group, wire::APPEND, w.encode_to_vec().into()).await.unwrap();
    tokio::time::sleep(Duration::from_mins(5)).await;
    assert!(!group.is_leading());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn survives_arbitrary_messages(
        messages in prop::collection::vec(
            (1..7u32, prop::collection::vec(any::<u8>(), 0..48)),
            1..20,
        ),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let group = follower().await;
            for (kind, body) in messages {
                // Only check that it returns. Most inputs are rejected, but an empty message may be
                // valid.
                let _response = send(&group, kind, body.into()).await;
            }
            // It still responds at a term above any that the messages may have set.
            let vote = VoteProto { term: u64::MAX - 1, node: 2, committed: false };
            let request = VoteRequestProto { vote: Some(vote), ..VoteRequestProto::default() };
            assert!(send(&group, wire::VOTE, request.encode_to_vec().into()).await.is_ok());
            group.shutdown().await;
        });
    }
}
