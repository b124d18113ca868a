//! Tests that appends are durable and published before they are sent, and survive a restart.

use prost::Message as _;
use tidegate_model::node_local::{
    ABSENCE_MILLIS_MAX, CLOCK_SKEW_MAX_MILLIS, LastUsed, QUARANTINE_MILLIS_MAX, Quarantine, Target,
    is_quarantine_obsolete, target_kind,
};
use tidegate_model::{
    Key,
    record::{AccountPlacement, SigningKey},
};
use tidegate_replica::GroupId;
use tidegate_service::View;
use tidegate_store::{Committer, Engine, Faults, FaultyEngine, MemoryEngine};

use super::*;
use tidegate_net::platform::TokioPlatform;

const ME: NodeId = NodeId(7);
const ACCOUNT: u64 = 123_456_789_012;

fn store(engine: &Arc<dyn Engine>) -> NodeStore {
    NodeStore::open(Arc::clone(engine), Committer::inline(Arc::clone(engine))).unwrap()
}

struct Fixture {
    log: Arc<LocalLog>,
    views: Arc<Views>,
    gossip: Gossip,
    queues: crate::gossip::Queues,
    store: NodeStore,
}

/// Starts a local log on `engine`.
async fn start(engine: &Arc<dyn Engine>) -> Fixture {
    let platform: Arc<dyn Platform> = Arc::new(TokioPlatform::new());
    let store = store(engine);
    let views = Arc::new(Views::new(View::default(), Arc::clone(&platform)));
    let (gossip, queues) = Gossip::new();
    let log =
        LocalLog::open(ME, store.clone(), Arc::clone(&views), gossip.clone(), platform, 1 << 28)
            .await;
    Fixture { log: Arc::new(log.unwrap()), views, gossip, queues, store }
}

fn quarantine(id: &str, until: u64) -> (NodeLocalKey, Bytes) {
    let target = Target { kind: target_kind::ROOT_IN_LINEAGE, ..Target::default() };
    let value = Quarantine {
        id: id.to_owned(),
        account: ACCOUNT,
        until,
        issued: until,
        reason: "test".to_owned(),
        target: Some(target),
        ..Quarantine::default()
    };
    (NodeLocalKey::Quarantine(ACCOUNT, id.to_owned()), value.encode_to_vec().into())
}

fn ids(view: &View) -> Vec<String> {
    view.region.quarantines().map(|q| q.id.clone()).collect()
}

#[tokio::test]
async fn append_is_published_and_survives_restart() {
    let memory = Arc::new(MemoryEngine::default());
    let engine: Arc<dyn Engine> = memory;
    let mut fixture = start(&engine).await;
    let first = fixture.log.append(vec![quarantine("a", 5)]).await.unwrap();
    assert_eq!(ids(&fixture.views.load()), ["a"]);
    assert!(fixture.views.load().positions.covers(first));
    let incarnation = fixture.log.incarnation().await;
    assert_eq!(first.origin, Origin::Node { node: ME, incarnation });
    assert_eq!(fixture.queues.drain_appended(), [(0, 1)]);
    drop(fixture);

    let restarted = start(&engine).await;
    assert_eq!(
        restarted.log.incarnation().await,
        incarnation,
        "reopening a store must keep its incarnation"
    );
    let second = restarted.log.append(vec![quarantine("b", 5)]).await.unwrap();
    assert_eq!((second.origin, second.sequence), (first.origin, first.sequence + 1));
    let page = restarted.store.page(first.origin, 0, usize::MAX).unwrap();
    assert_eq!((page.records.len(), page.upto), (2, 2));

    let other = start(&(Arc::new(MemoryEngine::default()) as Arc<dyn Engine>)).await;
    assert_ne!(other.log.incarnation().await, incarnation, "a new store gets a new incarnation");
}

#[tokio::test]
async fn new_incarnation_restarts_sequence_and_persists() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let fixture = start(&engine).await;
    let first = fixture.log.append(vec![quarantine("a", 5)]).await.unwrap();
    let mut writer = fixture.log.try_pause().unwrap();
    let fresh = fixture.log.reincarnate(&mut writer, 0).await.unwrap();
    drop(writer);
    let next = fixture.log.append(vec![quarantine("b", 5)]).await.unwrap();
    assert_eq!(next, Dot { origin: Origin::Node { node: ME, incarnation: fresh }, sequence: 1 });
    assert_ne!(next.origin, first.origin);
    assert_eq!(start(&engine).await.log.incarnation().await, fresh);
}

#[tokio::test]
async fn publishes_and_sends_only_durable_records() {
    let faulty = Arc::new(FaultyEngine::new(MemoryEngine::default()));
    let engine: Arc<dyn Engine> = Arc::clone(&faulty) as Arc<dyn Engine>;
    let mut fixture = start(&engine).await;
    faulty.set(Faults { full: true, ..Faults::default() });
    let error = fixture.log.append(vec![quarantine("a", 5)]).await.unwrap_err();
    assert_eq!(error.reason, Reason::DiskFull);
    faulty.set(Faults::default());
    let first = fixture.log.append(vec![quarantine("b", 5)]).await.unwrap();
    assert_eq!((first.sequence, ids(&fixture.views.load())), (1, vec!["b".to_owned()]));
    assert_eq!(fixture.queues.drain_appended(), [(0, 1)]);
    // The record may still be in the store, and so appear after a restart.
    faulty.set(Faults { sync_fails: true, ..Faults::default() });
    let error = fixture.log.append(vec![quarantine("c", 5)]).await.unwrap_err();
    assert_eq!(error.reason, Reason::UnknownOutcome);
    assert_eq!(ids(&fixture.views.load()), ["b"]);
    assert_eq!(fixture.queues.drain_appended(), []);
}

#[tokio::test]
async fn sweep_removes_expired_records() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let fixture = start(&engine).await;
    let now = TokioPlatform::new().wall().0;
    let expired = now - CLOCK_SKEW_MAX_MILLIS - ABSENCE_MILLIS_MAX - 1_000;
    let used = |minute| LastUsed { minute, ..LastUsed::default() }.encode_to_vec().into();
    let cell = |name: &str| NodeLocalKey::LastUsed(ACCOUNT, name.to_owned());
    fixture
        .log
        .append(vec![
            quarantine("over", expired),
            quarantine("ended", now),
            (cell("AKIAOLD"), used(now / 60_000 - 401 * 24 * 60)),
            (cell("AKIANEW"), used(now / 60_000)),
        ])
        .await
        .unwrap();
    fixture
        .log
        .sweep(&fixture.log.try_pause().unwrap(), &BTreeSet::new(), SWEEP_INTERVAL, None)
        .unwrap();
    assert_eq!(ids(&fixture.views.load()), ["ended"]);
    assert!(fixture.views.load().region.usage(u64::MAX).last_used(ACCOUNT, "AKIAOLD").is_none());
    assert!(fixture.views.load().region.usage(u64::MAX).last_used(ACCOUNT, "AKIANEW").is_some());
    let incarnation = fixture.log.incarnation().await;
    let page = fixture.store.page(Origin::Node { node: ME, incarnation }, 0, usize::MAX).unwrap();
    assert_eq!((page.records.len(), page.upto), (2, 1), "the position is unchanged");
    drop(fixture.gossip);
}

#[tokio::test]
async fn revoked_nodes_quarantine_survives_sweeps_and_a_restart_until_it_is_imported() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let fixture = start(&engine).await;
    let record = |origin, key, value| {
        let (stamp, dot) = (Stamp { epoch: 0, revision: 1 }, Dot { origin, sequence: 1 });
        Record { key, value: Some(value), stamp, dot }
    };
    let directory = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
    let revoked = Origin::Node { node: NodeId(5), incarnation: 1 };
    let key = SigningKey { node: 5, revoked: true, ..SigningKey::default() };
    let account = AccountPlacement { account: ACCOUNT, group: 1, ..AccountPlacement::default() };
    let (name, value) = quarantine("pending", TokioPlatform::new().wall().0);
    let records = [
        record(directory, Key::SigningKey(5, 0).encode(), key.encode_to_vec().into()),
        record(directory, Key::AccountPlacement(ACCOUNT).encode(), account.encode_to_vec().into()),
        record(revoked, name.encode(revoked).unwrap(), value),
    ];
    let clock = Clock::from_iter([(directory, 1), (revoked, 1)]);
    engine.apply(&fixture.store.merge(&records, &clock, None).unwrap().0).unwrap();
    fixture.views.publish(|view| {
        for record in &records {
            view.apply_record(record).unwrap();
        }
    });
    for obsolete in [BTreeSet::from([revoked]), BTreeSet::new()] {
        fixture
            .log
            .sweep(&fixture.log.try_pause().unwrap(), &obsolete, SWEEP_INTERVAL, None)
            .unwrap();
        assert_eq!(ids(&fixture.views.load()), ["pending"]);
        assert!(fixture.log.obsolete_origins(|origin| origin != revoked).is_empty());
    }
    let (loaded, _) = crate::storage::load(&fixture.store, false).unwrap();
    assert_eq!(ids(&loaded), ["pending"]);
    assert_eq!(loaded.positions.get(revoked), 0);
}

#[tokio::test]
async fn sweep_does_not_follow_a_clock_that_jumps_ahead() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let fixture = start(&engine).await;
    // To the log, the wall clock has advanced by a year since the last sweep.
    let before_jump = TokioPlatform::new().wall().0 - 365 * 24 * 3_600_000;
    engine.apply(&write_sweep_time(before_jump)).unwrap();
    fixture.log.append(vec![quarantine("active", before_jump + 3_600_000)]).await.unwrap();
    fixture
        .log
        .sweep(&fixture.log.try_pause().unwrap(), &BTreeSet::new(), SWEEP_INTERVAL, None)
        .unwrap();
    assert_eq!(ids(&fixture.views.load()), ["active"]);
}

#[test]
fn wrong_clock_cannot_expire_the_longest_quarantine() {
    let sweeps = u128::from(QUARANTINE_MILLIS_MAX) / SWEEP_INTERVAL.as_millis();
    let sweep = |last, _| next_sweep_time(Some(last), u64::MAX, SWEEP_INTERVAL);
    let time = (0..=sweeps).fold(0, sweep);
    assert!(time > QUARANTINE_MILLIS_MAX && !is_quarantine_obsolete(QUARANTINE_MILLIS_MAX, time));
}
