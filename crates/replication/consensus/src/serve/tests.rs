//! Tests with valid and malicious Raft messages.

use std::{io, sync::Arc, time::Duration};

use proptest::prelude::*;
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::{Batch, Committer, Engine, MemoryEngine};

use super::*;
use crate::{
    ApplyResult, CommittedEntry, EntryPosition, FrozenState, Group, GroupConfig, RaftMessage,
    StateMachine, Timings, Transport, TransportError,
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

async fn start(store: NodeStore) -> Group {
    let timings = Timings {
        heartbeat: Duration::from_secs(1),
        election_min: Duration::from_secs(30),
        election_max: Duration::from_mins(1),
        snapshot_every: 100,
    };
    let config =
        GroupConfig { me: NodeId(1), group: GroupId(1), timings, now: Arc::new(|_| Some(0)) };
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
async fn rejects_entries_with_gap() {
    let group = follower().await;
    for (prev, indexes) in [
        (None, &[1][..]),
        (None, &[0, 2]),
        (Some(4), &[4]),
        (Some(4), &[5, 5]),
        (Some(u64::MAX), &[0]),
    ] {
        let error = group.handle(wire::APPEND, append(prev, indexes)).await.unwrap_err();
        assert!(error.contains("does not follow"), "{prev:?} {indexes:?}: {error}");
    }
    let accepted = group.handle(wire::APPEND, append(None, &[0, 1, 2])).await.unwrap();
    assert_eq!(AppendReplyProto::decode(accepted).unwrap(), AppendReplyProto::default());
    let conflict = group.handle(wire::APPEND, append(Some(9), &[10])).await.unwrap();
    assert_eq!(AppendReplyProto::decode(conflict).unwrap().kind, 2);
    let unknown = group.handle(99, Bytes::new()).await.unwrap_err();
    assert!(unknown.contains("kind 99"), "{unknown}");
    group.shutdown().await;
}

#[tokio::test]
async fn rejects_overwrite_of_committed_entries() {
    let group = follower().await;
    let mut w = AppendProto::decode(append(None, &[0, 1, 2])).unwrap();
    w.commit = w.entries[2].log_id;
    group.handle(wire::APPEND, w.encode_to_vec().into()).await.unwrap();
    while group.status().applied < 2 {
        tokio::task::yield_now().await;
    }
    w.vote = Some(VoteProto { term: 2, node: 3, committed: true });
    w.entries[2].log_id = Some(LogIdProto { term: 2, node: 3, index: 2 });
    let error = group.handle(wire::APPEND, w.encode_to_vec().into()).await.unwrap_err();
    assert!(error.contains("different entry at index 2"), "{error}");
    group.shutdown().await;
}

/// Returns an append with the first of three committed entries, which makes n1 the only voter.
fn old_membership() -> AppendProto {
    let mut w = AppendProto::decode(append(None, &[0, 1, 2])).unwrap();
    let membership = crate::types::Membership::new_with_defaults(vec![[1].into()], []);
    let log_id = wire::read_log_id(w.entries[0].log_id.unwrap());
    let first = Entry { log_id, payload: openraft::EntryPayload::Membership(membership) };
    (w.commit, w.entries) = (w.entries[2].log_id, vec![wire::entry(&first)]);
    w
}

async fn replaying_former_voter(store: &NodeStore) -> Group {
    let group = start(store.clone()).await;
    group.handle(wire::APPEND, old_membership().encode_to_vec().into()).await.unwrap();
    group
}

async fn leads_after_election_timeouts(group: &Group) -> bool {
    tokio::time::sleep(Duration::from_mins(5)).await;
    group.is_leading()
}

#[tokio::test(start_paused = true)]
async fn does_not_campaign_until_it_has_the_committed_entries() {
    let store = empty_store();
    let group = replaying_former_voter(&store).await;
    group.set_campaigning(true);
    assert!(!leads_after_election_timeouts(&group).await);
    group.shutdown().await;
    let group = start(store.clone()).await;
    assert!(!leads_after_election_timeouts(&group).await, "after a restart");
    group.handle(wire::APPEND, append(Some(0), &[1, 2])).await.unwrap();
    assert!(leads_after_election_timeouts(&group).await);
    group.shutdown().await;
    assert!(leads_after_election_timeouts(&start(store).await).await, "after a restart");
}

#[tokio::test(start_paused = true)]
async fn does_not_campaign_behind_a_leader_that_announces_no_commit() {
    let group = follower().await;
    let history = Some(History { index: 2, ..History::default() });
    let w = AppendProto { commit: None, history, ..old_membership() };
    group.handle(wire::APPEND, w.encode_to_vec().into()).await.unwrap();
    assert!(!leads_after_election_timeouts(&group).await);
}

#[tokio::test(start_paused = true)]
async fn votes_only_for_candidates_that_have_its_deleted_entries() {
    let store = empty_store();
    let group = start(store.clone()).await;
    let mut w = AppendProto::decode(append(None, &[0, 1, 2])).unwrap();
    group.handle(wire::APPEND, w.encode_to_vec().into()).await.unwrap();
    w.commit = w.entries[2].log_id;
    w.prev = w.entries.remove(0).log_id;
    group.handle(wire::APPEND, w.encode_to_vec().into()).await.unwrap();
    assert!(!leads_after_election_timeouts(&group).await);
    group.shutdown().await;
    crate::delete_group_state(GroupId(1), &store).await.unwrap();
    let group = start(store).await;
    assert!(!leads_after_election_timeouts(&group).await);
    for (index, is_granted) in [(1, false), (2, true)] {
        let request = VoteRequestProto {
            vote: Some(VoteProto { term: 9, node: 3, committed: false }),
            last: Some(LogIdProto { term: 1, node: 2, index }),
            ..VoteRequestProto::default()
        };
        let reply = group.handle(wire::VOTE, request.encode_to_vec().into()).await;
        assert_eq!(reply.is_ok_and(|r| VoteReplyProto::decode(r).unwrap().granted), is_granted);
    }
}

#[tokio::test(start_paused = true)]
async fn recovery_ends_the_wait_for_committed_entries() {
    let store = empty_store();
    replaying_former_voter(&store).await.shutdown().await;
    crate::reinitialize_at(GroupId(1), &store, NodeId(1), 1, 0).await.unwrap();
    assert!(leads_after_election_timeouts(&start(store).await).await);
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
                let _response = group.handle(kind, body.into()).await;
            }
            // It still responds at a term above any that the messages may have set.
            let vote = VoteProto { term: u64::MAX - 1, node: 2, committed: false };
            let request = VoteRequestProto { vote: Some(vote), ..VoteRequestProto::default() };
            assert!(group.handle(wire::VOTE, request.encode_to_vec().into()).await.is_ok());
            group.shutdown().await;
        });
    }
}
