//! Writing and draining the outbox, with an in-memory store and a fake audit log.

use core::{
    cell::{Cell, RefCell},
    ops::Bound,
};
use std::sync::Arc;

use tidegate_cluster::audit_outbox::ChangeEvents;
use tidegate_consensus::ENTRY_MAX;
use tidegate_model::Outcome;
use tidegate_replica::GroupId;
use tidegate_store::{Committer, Engine, MemoryEngine};

use super::*;

const GROUP: GroupId = GroupId(1);

/// An audit log that identifies events by name.
#[derive(Default)]
struct FakeLog {
    events: RefCell<Vec<String>>,
    is_failing: Cell<bool>,
    corrupt_rows: Cell<usize>,
}

impl Destination for FakeLog {
    fn missing(&self, events: Vec<OutboxEvent>) -> Result<Vec<(BlockKind, Event)>, ServiceError> {
        let events = events.iter().map(|entry| Event::decode_checked(&entry.event).unwrap());
        let missing = events.filter(|event| !self.events.borrow().contains(&event.name));
        Ok(missing.map(|event| (BlockKind::Recovered, event)).collect())
    }

    fn append(&self, events: Vec<(BlockKind, Event)>) -> Result<(), ServiceError> {
        if self.is_failing.get() {
            return Err(internal("disk full"));
        }
        self.events.borrow_mut().extend(events.into_iter().map(|(_, event)| event.name));
        Ok(())
    }

    fn report_corrupt_row(&self) {
        self.corrupt_rows.set(self.corrupt_rows.get() + 1);
    }
}

struct Fixture {
    engine: Arc<MemoryEngine>,
    store: NodeStore,
    log: FakeLog,
    drainer: Drainer,
    next_index: u64,
}

/// Returns the `audit` field of a log entry.
fn audit_field(event: Event) -> Bytes {
    OutboxEvent::to_entry(&Event { id: vec![7; 16].into(), ..event }, 2, ENTRY_MAX).unwrap()
}

fn named(name: &str) -> Event {
    Event { name: name.to_owned(), ..Event::default() }
}

/// Returns a pass of a node that started at time zero and is up to date.
fn at(seconds: u64) -> Pass {
    let uptime = Duration::from_secs(seconds);
    Pass { now: seconds * 1_000, uptime, grace_period: GRACE_PERIOD, is_behind: false }
}

impl Fixture {
    fn new() -> Self {
        let engine = Arc::new(MemoryEngine::default());
        let store = NodeStore::open(engine.clone(), Committer::inline(engine.clone())).unwrap();
        Self { engine, store, log: FakeLog::default(), drainer: Drainer::default(), next_index: 1 }
    }

    /// Durably writes the events of one batch of successful changes.
    fn write(&mut self, seconds: u64, events: impl IntoIterator<Item = Event>) {
        let (mut changes, mut batch) = (ChangeEvents::default(), Batch::default());
        for event in events {
            let entry =
                tidegate_model::Envelope { audit: audit_field(event), ..Default::default() };
            changes.add(GROUP, self.next_index, &entry, &Outcome::default());
            self.next_index += 1;
        }
        changes.write(&mut batch, seconds * 1_000);
        self.engine.apply(&batch).unwrap();
        self.engine.sync().unwrap();
    }

    /// Runs one pass and returns the number of rows left.
    fn drain(&mut self, pass: Pass) -> usize {
        self.drainer.drain(&self.store, &self.log, pass).unwrap();
        self.rows()
    }

    fn rows(&self) -> usize {
        self.engine.scan(Tree::Local, Bound::Unbounded, Bound::Unbounded, usize::MAX).unwrap().len()
    }

    fn logged(&self) -> Vec<String> {
        self.log.events.borrow().clone()
    }
}

#[test]
fn row_is_deleted_without_signing_once_its_events_arrive() {
    let mut f = Fixture::new();
    f.write(100, [named("a"), named("b")]);
    f.log.events.borrow_mut().push("a".into());
    assert_eq!(f.drain(at(103)), 1, "one event is still missing");
    f.log.events.borrow_mut().push("b".into());
    assert_eq!(f.drain(at(104)), 0);
    assert_eq!(f.logged(), ["a", "b"]);
}

#[test]
fn only_missing_events_are_signed_after_the_grace_period() {
    let mut f = Fixture::new();
    f.write(100, [named("a"), named("b")]);
    f.write(101, [named("c")]);
    f.log.events.borrow_mut().push("a".into());
    assert_eq!(f.drain(at(107)), 2);
    assert_eq!(f.drain(at(108)), 1);
    assert_eq!(f.logged(), ["a", "b"]);
    assert_eq!(f.drain(at(109)), 0);
    assert_eq!(f.logged(), ["a", "b", "c"]);
}

#[test]
fn after_long_downtime_events_are_signed_once_the_node_has_caught_up() {
    let mut f = Fixture::new();
    f.write(100, [named("a")]);
    let restarted = |uptime| Pass { uptime: Duration::from_secs(uptime), ..at(86_400 + uptime) };
    assert_eq!(f.drain(restarted(7)), 1);
    assert_eq!(f.drain(Pass { is_behind: true, ..restarted(8) }), 1);
    assert_eq!(f.drain(restarted(9)), 0);
    assert_eq!(f.logged(), ["a"]);
}

#[test]
fn row_is_kept_until_the_audit_log_accepts_its_events() {
    let mut f = Fixture::new();
    f.write(100, [named("a")]);
    f.log.is_failing.set(true);
    assert!(f.drainer.drain(&f.store, &f.log, at(110)).is_err());
    assert_eq!(f.rows(), 1);
    f.log.is_failing.set(false);
    assert_eq!(f.drain(at(111)), 0);
    assert_eq!(f.logged(), ["a"]);
}

#[test]
fn power_cut_after_signing_does_not_duplicate_events() {
    let mut f = Fixture::new();
    f.write(100, [named("a")]);
    assert_eq!(f.drain(at(110)), 0);
    f.engine.lose_unsynced(0);
    f.drainer = Drainer::default();
    assert_eq!(f.rows(), 1, "the deletion was lost");
    assert_eq!(f.drain(at(120)), 0);
    assert_eq!(f.logged(), ["a"]);
}

#[test]
fn row_written_before_the_cursor_is_found_by_a_rescan() {
    let mut f = Fixture::new();
    f.write(100, [named("a")]);
    assert_eq!(f.drain(at(110)), 0);
    f.write(50, [named("clock was set back")]);
    assert_eq!(f.drain(at(110 + RESCAN_INTERVAL.as_secs())), 0);
    assert_eq!(f.logged(), ["a", "clock was set back"]);
}

#[test]
fn corrupt_row_raises_an_alarm_and_does_not_block_other_rows() {
    let mut f = Fixture::new();
    f.write(100, [named("lost")]);
    f.write(100, [named("kept")]);
    let mut batch = Batch::default();
    batch.put(Tree::Local, scan(&f.store, None).unwrap().remove(0).0, "bad");
    f.engine.apply(&batch).unwrap();
    assert_eq!(f.drain(at(110)), 0);
    assert_eq!(f.logged(), ["kept"]);
    assert_eq!(f.log.corrupt_rows.get(), 1);
}

#[test]
fn pass_is_bounded_by_rows_and_by_bytes() {
    let large = 50_000;
    for (padding, bound) in [(0, SCAN_ROWS * PASS_SCANS), (large, PASS_BYTES / large + 1)] {
        let mut f = Fixture::new();
        let total = bound + 10;
        for n in 0..total {
            f.write(100, [Event { region: "x".repeat(padding), ..named(&n.to_string()) }]);
        }
        assert!((10..total).contains(&f.drain(at(110))));
        assert_eq!(f.drain(at(111)), 0);
        assert_eq!(f.logged().len(), total);
    }
}
