//! A voter's audit outbox is written with each change and outlives the Raft group's state.

use std::pin::Pin;

use tidegate_audit::{Event, OutboxEvent, OutboxRow};
use tidegate_consensus::{
    ENTRY_MAX, Group, GroupConfig, LogIdentity, RaftMessage, Timings, Transport, TransportError,
    delete_log, initialize_log, is_log_blank,
};
use tidegate_replica::RaftId;
use tidegate_store::Tree;

use super::*;
use crate::audit_outbox;

struct NoPeers;

impl Transport for NoPeers {
    fn call(
        &self,
        _: NodeId,
        _: RaftMessage,
        _: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send>> {
        Box::pin(async { Err(TransportError::Timeout) })
    }
}

async fn initialize(store: &NodeStore, base: u64) {
    let identity = LogIdentity::new(RaftId(1), 0);
    initialize_log(GROUP, store, identity, &[identity.id()], (base, 0)).await.unwrap();
}

/// Starts a Raft group with one voter that purges its log every few entries.
async fn start(store: &NodeStore) -> Group {
    if is_log_blank(GROUP, store).unwrap() {
        initialize(store, 0).await;
    }
    let millis = Duration::from_millis;
    let timings = Timings {
        heartbeat: millis(10),
        election_min: millis(50),
        election_max: millis(100),
        snapshot_every: 8,
    };
    let config = GroupConfig { group: GROUP, timings, now: Arc::new(|_| Some(1)) };
    let applied = tidegate_consensus::applied_index(GROUP, store).unwrap();
    let machine = Arc::new(fixture(store.clone(), applied).machine);
    let group = Group::start(config, store.clone(), Arc::new(NoPeers), machine).await.unwrap();
    group.campaign();
    group
}

/// Attaches an audit event called `name` to a command.
fn with_event(envelope: &Envelope, name: &str) -> Envelope {
    let event = Event { id: vec![7; 16].into(), name: name.to_owned(), ..Event::default() };
    Envelope { audit: OutboxEvent::to_entry(&event, 2, ENTRY_MAX).unwrap(), ..envelope.clone() }
}

/// Commits a command and returns its log index.
async fn propose(group: &Group, envelope: &Envelope) -> u64 {
    for _ in 0..500 {
        if let Ok(committed) = group.propose(envelope.to_bytes(), Duration::from_secs(30)).await {
            return committed.index;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("the group has no leader");
}

/// Commits commands without events until the entry at `index` is purged.
async fn purge(group: &Group, store: &NodeStore, index: u64) {
    let key = NodeStore::group_key(GROUP, &index.to_be_bytes());
    for _ in 0..500 {
        if store.engine().get(Tree::Log, &key).unwrap().is_none() {
            return;
        }
        propose(group, &history()[1]).await;
    }
    panic!("entry {index} was never purged");
}

/// An event's name, log position and error code.
type Summary = (String, String, String);

fn summary(name: &str, index: u64, error_code: &str) -> Summary {
    (name.to_owned(), format!("{GROUP}:{index}"), error_code.to_owned())
}

/// Returns the events in the outbox, sorted by name.
fn events(store: &NodeStore) -> Vec<Summary> {
    let rows = audit_outbox::scan(store, None).unwrap();
    let pending = rows.iter().flat_map(|(_, row)| OutboxRow::unpack(row).unwrap());
    let mut events: Vec<_> = pending
        .map(|entry| {
            (
                Event::decode_checked(&entry.event).unwrap().name,
                entry.log_position,
                entry.error_code,
            )
        })
        .collect();
    events.sort();
    events
}

#[test]
fn event_is_in_the_same_batch_as_its_change() {
    let voter = fixture(store(), 0);
    let at = EntryPosition { index: 1, term: 1, time: 1 };
    let payload = Some(with_event(&history()[0], "init").to_bytes());
    let applied = voter.machine.apply(&[CommittedEntry { position: at, payload }]).unwrap();
    assert_eq!((events(&voter.store), voter.store.position(origin(GROUP)).unwrap()), (vec![], 0));
    voter.store.engine().apply(&applied.batch).unwrap();
    assert_eq!(events(&voter.store), [summary("init", 1, "")]);
    assert_eq!(voter.store.position(origin(GROUP)).unwrap(), 1);
}

#[test]
fn events_survive_a_snapshot_install() {
    let (leader, follower) = (fixture(store(), 0), fixture(store(), 0));
    let mut history = history();
    history[0] = with_event(&history[0], "init");
    follower.apply(1, &history[0]);
    for (index, envelope) in (1..).zip(&history) {
        leader.apply(index, envelope);
    }
    let batch = follower.machine.restore(leader.machine.freeze().unwrap().chunks(), 4).unwrap();
    follower.store.engine().apply(&batch).unwrap();
    assert_eq!(follower.digest(), leader.digest());
    assert_eq!(events(&follower.store), [summary("init", 1, "")]);
}

#[tokio::test(start_paused = true)]
async fn events_survive_a_power_cut_purges_recovery_and_leaving_the_group() {
    let (engine, history) = (Arc::new(MemoryEngine::default()), history());
    let open = || NodeStore::open(engine.clone(), Committer::inline(engine.clone())).unwrap();
    let group = start(&open()).await;
    propose(&group, &history[0]).await;
    let created = propose(&group, &with_event(&history[1], "created")).await;
    let duplicate = Envelope { request_id: "duplicate".into(), ..history[1].clone() };
    let rejected = propose(&group, &with_event(&duplicate, "rejected")).await;
    let expected = [
        summary("created", created, ""),
        summary("rejected", rejected, "EntityAlreadyExistsException"),
    ];
    group.shutdown().await;
    engine.lose_unsynced(0);
    let store = open();
    assert_eq!(events(&store), expected, "after a power cut");

    let group = start(&store).await;
    purge(&group, &store, rejected).await;
    group.shutdown().await;
    assert_eq!(events(&store), expected, "after a restart and a purge");

    initialize(&store, 999).await;
    assert_eq!(events(&store), expected, "after recovery");

    delete_log(GROUP, &store).await.unwrap();
    assert_eq!(events(&store), expected, "after leaving the group");
}
