//! Records a run's history on the checker's own clock. End times are taken under the log's lock, so
//! the log is sorted by end time.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tidegate_history::log::{Event, EventKind, Log, WriteId};

/// Request counts by outcome.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RequestCounts {
    pub(crate) succeeded: u64,
    /// Rejected or timed out. These requests make no claim about state.
    pub(crate) failed: u64,
}

/// Thread-safe recorder of a run's events.
#[derive(Debug)]
pub(crate) struct Recorder {
    started_at: Instant,
    log: Mutex<Log>,
    calls: Mutex<std::collections::BTreeMap<&'static str, RequestCounts>>,
    last_write_id: AtomicU64,
}

impl Recorder {
    /// Creates an empty recorder and starts its clock.
    pub(crate) fn new() -> Self {
        Self {
            started_at: Instant::now(),
            log: Mutex::default(),
            calls: Mutex::default(),
            last_write_id: AtomicU64::new(0),
        }
    }

    /// Returns the time since the run started.
    pub(crate) fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    /// Returns a write ID that is unique within the run.
    pub(crate) fn next_write_id(&self) -> WriteId {
        self.last_write_id.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Records an operation that started at `start` and ends now. Returns its index in the log.
    pub(crate) fn record(
        &self,
        session: u32,
        node: u64,
        start: Duration,
        action: EventKind,
    ) -> usize {
        let mut log = self.log.lock();
        // Read the clock under the lock so that the log stays sorted by end time.
        let end = self.started_at.elapsed();
        log.events.push(Event { session, node, start, end, kind: action });
        log.events.len() - 1
    }

    /// Adds a register with a display name and returns its number.
    pub(crate) fn add_register(&self, name: String) -> u32 {
        let mut log = self.log.lock();
        log.registers.push(name);
        u32::try_from(log.registers.len() - 1).unwrap_or(u32::MAX)
    }

    /// Counts one request.
    pub(crate) fn count_request(&self, label: &'static str, succeeded: bool) {
        let mut calls = self.calls.lock();
        let calls = calls.entry(label).or_default();
        if succeeded { calls.succeeded += 1 } else { calls.failed += 1 }
    }

    /// Records how long the nodes took to converge, or `None` if they did not.
    pub(crate) fn set_converged(&self, after: Option<Duration>) {
        self.log.lock().converged = after;
    }

    /// Takes the log and returns it with the request counts.
    pub(crate) fn finish(&self) -> (Log, std::collections::BTreeMap<&'static str, RequestCounts>) {
        (core::mem::take(&mut *self.log.lock()), self.calls.lock().clone())
    }
}
