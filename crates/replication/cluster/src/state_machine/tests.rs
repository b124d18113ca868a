//! Tests of the state machine: emitted frames, snapshots, and taking over a group from gossip.

mod idempotency;
mod outbox;

use tidegate_base::AccountId;
use tidegate_model::{
    CallerRef, Command,
    command::{CreateUser, InitAccount, caller_kind},
    record::AccessKey,
};
use tidegate_replica::NodeId;
use tidegate_service::View;
use tidegate_store::{Committer, Engine, MemoryEngine, RecordChange};

use tidegate_model::GroupState;

use super::*;
use tidegate_net::platform::TokioPlatform;

const GROUP: GroupId = GroupId(1);
const ACCOUNT: u64 = 123_456_789_012;

/// Returns the origin of the group's first generation.
fn origin(group: GroupId) -> Origin {
    Origin::Group { group, generation: 0 }
}

/// A machine with its store and views.
struct Fixture {
    store: NodeStore,
    views: Arc<Views>,
    machine: GroupMachine,
}

fn store() -> NodeStore {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap()
}

/// Opens a state machine on `store`, with a view loaded from it.
fn fixture(store: NodeStore, applied: u64) -> Fixture {
    recovered(store, applied, &[])
}

/// Like `fixture`, for a group with ended generations.
fn recovered(store: NodeStore, applied: u64, ended: &[u64]) -> Fixture {
    try_open(store, applied, ended).unwrap()
}

fn try_open(store: NodeStore, applied: u64, ended: &[u64]) -> io::Result<Fixture> {
    let platform: Arc<dyn Platform> = Arc::new(TokioPlatform::new());
    let mut view = View { positions: store.clock().unwrap(), ..View::default() };
    let (mut state, digests) = (GroupState::new(GROUP), Arc::new(StateHashes::default()));
    store
        .for_each_record(|record| {
            state.apply_record(&record).unwrap();
            digests.apply_changes(&[RecordChange { old: None, new: record }]);
        })
        .unwrap();
    view.groups.insert(GROUP.0, state);
    let views = Arc::new(Views::new(view, Arc::clone(&platform)));
    let (gossip, _queues) = Gossip::new();
    let metrics = Arc::new(Metrics::new());
    let attestation =
        Arc::new(Attestation::unregistered(Arc::clone(&views), Arc::clone(&platform)));
    let context = MachineContext {
        store: store.clone(),
        views: Arc::clone(&views),
        digests,
        gossip,
        metrics,
        platform,
        ended: ended.to_vec(),
        apply_version_max: tidegate_model::version::APPLY_VERSION,
        attestation,
    };
    let machine = GroupMachine::open(GROUP, applied, context)?;
    Ok(Fixture { store, views, machine })
}

impl Fixture {
    fn apply(&self, index: u64, envelope: &Envelope) -> tidegate_model::Outcome {
        let at = EntryPosition { index, term: 1, time: 1_000 + index };
        let entry = CommittedEntry { position: at, payload: Some(envelope.to_bytes()) };
        let applied = self.machine.apply(&[entry]).unwrap();
        self.store.engine().apply(&applied.batch).unwrap();
        self.machine.on_persisted(at, true);
        tidegate_model::Outcome::decode(applied.responses[0].clone()).unwrap()
    }

    fn digest(&self) -> [u8; 32] {
        self.machine.context.digests.current([GROUP])[0].1
    }

    fn users(&self) -> Vec<String> {
        let view = self.views.load();
        let account = view
            .groups
            .get(&GROUP.0)
            .and_then(|g| g.account(AccountId::from_u64(ACCOUNT).unwrap()));
        account.map_or_default(|a| a.users().map(|u| u.value.name.clone()).collect())
    }
}

/// Creates an account and two users, then repeats the last request.
fn history() -> Vec<Envelope> {
    let envelope = |request_id: &str, caller, command| Envelope {
        request_id: request_id.to_owned(),
        account: ACCOUNT,
        caller: Some(caller),
        command: Some(command),
        ..Envelope::default()
    };
    let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    let root = CallerRef {
        kind: caller_kind::ROOT,
        account: ACCOUNT,
        access_key: "ROOT".to_owned(),
        ..CallerRef::default()
    };
    let key = AccessKey { id: "ROOT".to_owned(), active: true, ..AccessKey::default() };
    let init = InitAccount {
        name: "a".to_owned(),
        email: "a@b".to_owned(),
        root_key: Some(key),
        ..InitAccount::default()
    };
    let user = |name: &str| {
        Command::CreateUser(CreateUser {
            name: name.to_owned(),
            id: format!("AIDA{name}"),
            ..CreateUser::default()
        })
    };
    vec![
        envelope("init", system, Command::InitAccount(init)),
        envelope("first", root.clone(), user("ada")),
        envelope("second", root.clone(), user("bob")),
        envelope("second", root, user("bob")),
    ]
}

#[test]
fn resumes_after_restart() {
    let (store, history) = (store(), history());
    let before = fixture(store.clone(), 0);
    let outcomes: Vec<_> = (1..).zip(&history).take(3).map(|(n, e)| before.apply(n, e)).collect();
    let after = fixture(store.clone(), 3);
    assert_eq!(after.digest(), before.digest());
    assert_eq!(after.apply(4, &history[3]), replayed(&outcomes[2]), "idempotency records survive");

    // A store that is ahead of its applied log is corrupt.
    let error = try_open(store, 2, &[]).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
}

fn replayed(first: &tidegate_model::Outcome) -> tidegate_model::Outcome {
    tidegate_model::Outcome { is_replay: true, ..first.clone() }
}

#[test]
fn snapshot_includes_idempotency_records() {
    let history = history();
    let leader = fixture(store(), 0);
    let outcomes: Vec<_> = (1..).zip(&history).map(|(n, e)| leader.apply(n, e)).collect();
    assert!(!outcomes[2].is_replay);
    assert_eq!(replayed(&outcomes[2]), outcomes[3], "a retry gets the first outcome");
    let follower = fixture(store(), 0);
    let chunks = leader.machine.freeze().unwrap().chunks();
    let batch = follower.machine.restore(chunks, 4).unwrap();
    follower.store.engine().apply(&batch).unwrap();
    follower.machine.on_persisted(EntryPosition { index: 4, term: 1, time: 0 }, false);
    assert_eq!(follower.users(), ["ada", "bob"]);
    assert_eq!(follower.digest(), leader.digest());
    assert_eq!(follower.apply(5, &history[1]), replayed(&outcomes[1]), "replayed after a snapshot");
    assert_eq!(
        fixture(follower.store.clone(), 5).apply(6, &history[2]),
        replayed(&outcomes[2]),
        "replayed after a restart"
    );
}

#[test]
fn snapshot_replaces_stored_idempotency_records() {
    let (leader, follower) = (fixture(store(), 0), fixture(store(), 0));
    let init = history().remove(0);
    follower.apply(1, &Envelope { request_id: "evicted".to_owned(), ..init.clone() });
    leader.apply(1, &init);
    let batch = follower.machine.restore(leader.machine.freeze().unwrap().chunks(), 1).unwrap();
    follower.store.engine().apply(&batch).unwrap();
    let rows = |fixture: Fixture| local_rows::read(&fixture.store, GROUP).unwrap();
    let restarted = rows(fixture(follower.store, 1));
    assert_eq!(restarted.len(), 1);
    assert_eq!(restarted, rows(leader));
}

/// A new voter already has the records from gossip. A wrong one must not survive the snapshot.
#[test]
fn snapshot_replaces_gossiped_state() {
    let history = history();
    let leader = fixture(store(), 0);
    for (n, envelope) in (1..).zip(&history) {
        leader.apply(n, envelope);
    }
    let gossiped = store();
    let mut page = leader.store.page(origin(GROUP), 0, usize::MAX).unwrap();
    page.records[0].stamp.revision = 99;
    let clock: Clock = [(origin(GROUP), 4)].into_iter().collect();
    let (batch, _) = gossiped.merge(&page.records, &clock, None).unwrap();
    gossiped.engine().apply(&batch).unwrap();

    let late = fixture(gossiped, 0);
    assert_eq!(fixture(late.store.clone(), 0).users(), ["ada", "bob"], "a restart keeps the state");
    assert_eq!(late.machine.initial_position(), 4);
    assert_ne!(late.digest(), leader.digest());
    let batch = late.machine.restore(leader.machine.freeze().unwrap().chunks(), 4).unwrap();
    late.store.engine().apply(&batch).unwrap();
    assert_eq!(late.digest(), leader.digest());
    assert_eq!(fixture(late.store.clone(), 4).digest(), leader.digest());
    assert_eq!(late.store.clock().unwrap(), clock);
}

#[test]
fn commit_is_timed_from_first_announcement() {
    let at = Duration::from_millis;
    let mut announcements = CommitAnnouncements::default();
    announcements.record(3, at(30));
    announcements.record(7, at(70));
    assert_eq!(announcements.first_announcement(2), Some(at(30)), "3 covers 2");
    assert_eq!(announcements.first_announcement(4), Some(at(70)));
    assert_eq!(announcements.first_announcement(8), None, "not announced");
    for n in 0..2 * ANNOUNCEMENTS_MAX as u64 {
        announcements.record(n, at(n));
    }
    assert!(announcements.0.len() <= ANNOUNCEMENTS_MAX);
}

#[test]
fn splits_frames_by_size_and_trace() {
    let origin = origin(GroupId(1));
    let record = |sequence| Record {
        key: Bytes::from_static(b"k"),
        value: Some(vec![0; FRAME_BYTES / 2].into()),
        stamp: Stamp::default(),
        dot: Dot { origin, sequence },
    };
    let mut builder = FrameBuilder::default();
    let traced = || Some("00-1-2-01".to_owned());
    for (index, trace) in
        [(5, None), (6, None), (7, None), (8, traced()), (9, traced()), (10, None)]
    {
        builder.push(origin, index, &[record(index)], trace);
    }
    let frames = builder.frames;
    let ranges: Vec<_> =
        frames.iter().map(|f| (f.after, f.upto, f.records.len(), f.trace.is_some())).collect();
    let expected = [(4, 6, 2, false), (6, 7, 1, false), (7, 9, 2, true), (9, 10, 1, false)];
    assert_eq!(ranges, expected);
}

#[test]
fn snapshot_of_recovered_group_has_both_generations() {
    let history = history();
    let old = fixture(store(), 0);
    for (n, envelope) in (1..).zip(&history[..2]) {
        old.apply(n, envelope);
    }
    // The resulting hash can be computed without applying the entry.
    let at = EntryPosition { index: 3, term: 1, time: 1_003 };
    let third = CommittedEntry { position: at, payload: Some(history[2].to_bytes()) };
    let before = old.digest();
    let after = old.machine.digest_after(&[third]).unwrap();
    assert_eq!((old.digest(), old.users()), (before, vec!["ada".to_owned()]));

    let next = Origin::Group { group: GROUP, generation: 1 };
    let restarted = recovered(old.store.clone(), 2, &[2]);
    assert!(restarted.apply(3, &history[2]).into_result().is_ok());
    assert_eq!(restarted.users(), ["ada", "bob"]);
    let positions = Clock::from_iter([(origin(GROUP), 2), (next, 3)]);
    assert_eq!(
        (restarted.store.clock().unwrap(), &restarted.views.load().positions),
        (positions.clone(), &positions)
    );
    let bob = restarted.store.page(next, 0, usize::MAX).unwrap().records;
    assert!(!bob.is_empty() && bob.iter().all(|r| r.dot.sequence == 3 && r.stamp.revision == 3));

    let follower = recovered(store(), 0, &[2]);
    let batch = follower.machine.restore(restarted.machine.freeze().unwrap().chunks(), 3).unwrap();
    follower.store.engine().apply(&batch).unwrap();
    follower.machine.on_persisted(EntryPosition { index: 3, term: 2, time: 0 }, false);
    assert_eq!(follower.users(), ["ada", "bob"]);
    assert_eq!(
        (follower.digest(), follower.store.clock().unwrap()),
        (restarted.digest(), positions)
    );
    assert_eq!(follower.digest(), digest_after_restart(&follower), "matches the stored rows");

    let same = fixture(store(), 0);
    for (n, envelope) in (1..).zip(&history[..3]) {
        same.apply(n, envelope);
    }
    assert_eq!(same.digest(), after);
}

/// Returns the hash that a restart computes from the stored rows.
fn digest_after_restart(source: &Fixture) -> [u8; 32] {
    recovered(source.store.clone(), 3, &[2]).digest()
}
