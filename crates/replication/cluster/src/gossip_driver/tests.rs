//! Tests that node-local records wait for at most one step of group traffic.

mod change_sets;
mod forgeries;
mod resync;

use tidegate_model::{
    Key,
    node_local::{NodeLocalKey, Quarantine, Target, target_kind},
    record::{ApplyVersion, User},
    version::TEST_VERSION,
};
use tidegate_replica::{Dot, Record, RegionName, ReplicaConfig, Stamp};
use tidegate_service::View;
use tidegate_store::{Committer, Engine, MemoryEngine};

use super::*;
use crate::{
    clock::ClusterClock,
    histories::GroupHistories,
    peers::{Peers, dial::Dialer},
};
use tidegate_net::{fault_injection::LinkModel, platform::TokioPlatform};

const ACCOUNT: u64 = 123_456_789_012;
const HOME: NodeId = NodeId(1);
const ME: NodeId = NodeId(2);

fn member(node: NodeId, voter_of: Vec<GroupId>) -> Member {
    Member { node, region: RegionName::new("r").unwrap(), voter_of }
}

/// Creates a driver with an in-memory store and unreachable peers.
async fn driver() -> (GossipDriver, Gossip, Queues) {
    let platform: Arc<dyn Platform> = Arc::new(TokioPlatform::new());
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
    let views = Arc::new(Views::new(View::default(), Arc::clone(&platform)));
    let (gossip, queues) = Gossip::new();
    let region = RegionName::new("r").unwrap();
    let dialer = Dialer {
        platform: Arc::clone(&platform),
        tls: None,
        configured: Arc::default(),
        key_ids: Arc::new([0]),
        views: Arc::clone(&views),
    };
    let clock = Arc::new(ClusterClock::new(Arc::clone(&platform), ME));
    let peers =
        Arc::new(Peers::new("c", ME, &region, dialer, &clock, &Arc::new(LinkModel::new(1))));
    let mut replica = Replica::new(ReplicaConfig::new(ME, region), Clock::default(), 1);
    replica.set_members([member(HOME, vec![GroupId(1)]), member(ME, Vec::new())]);
    let local_log = LocalLog::open(
        ME,
        store.clone(),
        Arc::clone(&views),
        gossip.clone(),
        Arc::clone(&platform),
        1 << 28,
    );
    let local_log = Arc::new(local_log.await.unwrap());
    let attestation =
        Arc::new(Attestation::unregistered(Arc::clone(&views), Arc::clone(&platform)));
    let driver = GossipDriver {
        replica,
        gossip: gossip.clone(),
        store,
        views,
        digests: Arc::new(StateHashes::default()),
        forks: Arc::default(),
        propagation_delay: Arc::new(PropagationDelay::new(ME)),
        peers,
        platform,
        metrics: Arc::new(Metrics::new()),
        confirm: Arc::new(|_| Box::pin(async { Vec::new() })),
        me: ME,
        started: Duration::ZERO,
        home_region: "r".to_owned(),
        pending: PendingMerges::default(),
        freshness_persisted_at: None,
        tombstone_gc: TombstoneGc::new(Duration::from_secs(60)),
        collecting: Clock::default(),
        local_log,
        attestation,
        has_lost_writes: false,
        pull_responses: VecDeque::new(),
        last_maintenance: Duration::ZERO,
        last_self_check: Duration::ZERO,
        last_sweep: Duration::ZERO,
    };
    (driver, gossip, queues)
}

fn push(origin: Origin, sequence: u64, key: Bytes, value: &impl prost::Message) -> Message {
    let record = Record {
        key,
        value: Some(value.encode_to_vec().into()),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin, sequence },
    };
    let (after, records) = (sequence - 1, vec![record]);
    let frame = Frame { origin, after, upto: sequence, records, trace: None, proof: None };
    Message::Push { frame, hops: 1 }
}

#[tokio::test]
async fn quarantine_overtakes_queued_changes() {
    let (mut driver, gossip, mut queues) = driver().await;
    let views = Arc::clone(&driver.views);
    let group = Origin::Group { group: GroupId(1), generation: 0 };
    for sequence in 1..=10_000 {
        let name = format!("u{sequence}");
        let user = User { name: name.clone(), id: format!("AIDA{name}"), ..User::default() };
        let key = Key::User(ACCOUNT, name).encode();
        let message = push(group, sequence, key, &user);
        gossip.send(GossipInput::Verified { from: HOME, message }).await;
    }
    let theirs = Origin::Node { node: HOME, incarnation: 1 };
    let key = NodeLocalKey::Quarantine(ACCOUNT, "q".to_owned()).encode(theirs).unwrap();
    let quarantine = Quarantine {
        id: "q".to_owned(),
        account: ACCOUNT,
        until: 1,
        reason: "test".to_owned(),
        target: Some(Target { kind: target_kind::ROOT_IN_LINEAGE, ..Target::default() }),
        ..Quarantine::default()
    };
    let message = push(theirs, 1, key, &quarantine);
    assert!(message.is_urgent());
    gossip.send_urgent(GossipInput::Verified { from: HOME, message }).await;
    let mut ticks = tokio::time::interval(Duration::from_secs(60));
    while views.load().region.quarantines().next().is_none() {
        assert!(driver.step(&mut queues, &mut ticks).await);
    }
    let before = views.load().positions.get(group);
    assert!(before <= 129, "{before} changes were published first");
    // The overtaken changes still arrive.
    while views.load().positions.get(group) < 10_000 {
        assert!(driver.step(&mut queues, &mut ticks).await);
    }
}

#[tokio::test]
async fn a_known_fork_is_not_also_a_state_mismatch() {
    let (mut driver, gossip, mut queues) = driver().await;
    let group = GroupId(1);
    let origin = Origin::Group { group, generation: 0 };
    let user = User { name: "ada".to_owned(), id: "AIDAADA".to_owned(), ..User::default() };
    let message = push(origin, 1, Key::User(ACCOUNT, user.name.clone()).encode(), &user);
    gossip.send(GossipInput::Verified { from: HOME, message }).await;
    let mut ticks = tokio::time::interval(Duration::from_secs(60));
    while driver.replica.published_clock().get(origin) < 1 {
        assert!(driver.step(&mut queues, &mut ticks).await);
    }
    // Only a fork of the published generation explains a mismatch.
    for (fork, generation, mismatches) in [(1, 0, 0), (0, 0, 1), (1, 1, 2)] {
        let row = GroupHistories { fork, generation, ..GroupHistories::default() };
        driver.forks.rows.write().insert(group, row);
        driver.raise_alarm(&Alarm::DigestMismatch { peer: HOME, group });
        assert_eq!(driver.metrics.digest_mismatches.get(), mismatches);
    }
}

#[tokio::test]
async fn set_own_groups_waits_for_last_merge() {
    let (mut driver, gossip, mut queues) = driver().await;
    let (views, digests) = (Arc::clone(&driver.views), Arc::clone(&driver.digests));
    driver.propagation_delay.freeze(true);
    let group = Origin::Group { group: GroupId(1), generation: 0 };
    let user = User { name: "ada".to_owned(), id: "AIDAADA".to_owned(), ..User::default() };
    let message = push(group, 1, Key::User(ACCOUNT, user.name.clone()).encode(), &user);
    gossip.send(GossipInput::Verified { from: HOME, message }).await;
    let mut ticks = tokio::time::interval(Duration::from_secs(60));
    tokio::select! {
        biased;
        () = gossip.set_own_groups(vec![GroupId(1)]) => {}
        () = async { while driver.step(&mut queues, &mut ticks).await {} } => {}
    }
    assert_eq!(views.load().positions.get(group), 1);
    assert_eq!(digests.published(GroupId(1)), Some((1, digests.current([GroupId(1)])[0].1)));
}

#[test]
fn only_node_local_messages_are_urgent() {
    let pull = |origin| Message::Pull { origin, after: 0, base: 0, nonce: 1, page_bytes: 0 };
    let node = Origin::Node { node: HOME, incarnation: 1 };
    let group = Origin::Group { group: GroupId(1), generation: 0 };
    assert!(pull(node).is_urgent() && !pull(group).is_urgent());
    let ack = |origin| {
        let published = Clock::from_iter([(origin, 1)]);
        Message::Ack { published, digests: Vec::new() }
    };
    assert!(ack(node).is_urgent() && !ack(group).is_urgent());
    // A digest that overtook earlier pushes would trigger needless pulls.
    let (merged, published) = (Clock::default(), Clock::default());
    assert!(
        !Message::Digest { merged, published, digests: Vec::new(), exchange: Box::default() }
            .is_urgent()
    );
}

#[tokio::test]
async fn records_of_a_newer_version_are_stored_unchanged_and_not_reported() {
    let (mut driver, ..) = driver().await;
    let group = Origin::Group { group: GroupId(1), generation: 0 };
    let unknown_key = Bytes::from([&[63][..], &ACCOUNT.to_be_bytes()].concat());
    let version = ApplyVersion { version: TEST_VERSION };
    let messages = [
        push(group, 1, Key::ApplyVersion(1).encode(), &version),
        push(group, 2, unknown_key.clone(), &version),
    ];
    for message in messages {
        driver.handle_input(GossipInput::Verified { from: HOME, message });
        driver.process_outputs().await.unwrap();
        assert!(driver.views.load().is_unsupported(GroupId(1)));
        assert_eq!(driver.metrics.alarms.get(), 1, "only the version is reported");
    }
    let stored = driver.store.record(&unknown_key).unwrap().unwrap();
    assert_eq!(stored.value.unwrap(), prost::Message::encode_to_vec(&version));
    let (restarted, _) = crate::storage::load(&driver.store, false).unwrap();
    assert!(restarted.is_unsupported(GroupId(1)));
}
