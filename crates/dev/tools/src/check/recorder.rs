//! Records a run's history on the checker's own clock. End times are taken under the log's lock, so
//! the log is sorted by end time.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant, SystemTime},
};

use parking_lot::Mutex;
use tidegate_history::{
    catch_up::Lag,
    log::{Event, EventKind, Log, WriteId},
};

use super::requests::{Outcome, RequestCounts};

/// A duration that the HTML report plots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    Propagation,
    Staleness,
    ReadLatency,
    WriteLatency,
}

/// One measurement on a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) metric: Metric,
    pub(crate) node: u64,
    /// Time of the measurement.
    pub(crate) at: Duration,
    pub(crate) value: Duration,
}

/// Everything that was recorded during a run.
#[derive(Debug)]
pub(crate) struct Recording {
    /// The wall-clock time that all other times count from.
    pub(crate) started_at: SystemTime,
    pub(crate) log: Log,
    /// Request counts by label.
    pub(crate) calls: BTreeMap<&'static str, RequestCounts>,
    pub(crate) samples: Vec<Sample>,
}

/// Thread-safe recorder of a run's events.
#[derive(Debug)]
pub(crate) struct Recorder {
    started_at: Instant,
    log: Mutex<Log>,
    calls: Mutex<BTreeMap<&'static str, RequestCounts>>,
    samples: Mutex<Vec<Sample>>,
    last_write_id: AtomicU64,
}

impl Recorder {
    /// Creates an empty recorder and starts its clock.
    pub(crate) fn new() -> Self {
        Self {
            started_at: Instant::now(),
            log: Mutex::default(),
            calls: Mutex::default(),
            samples: Mutex::default(),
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
    pub(crate) fn count_request(&self, label: &'static str, outcome: Outcome) {
        self.calls.lock().entry(label).or_default().count(outcome);
    }

    /// Returns the counts of all requests so far.
    pub(crate) fn request_totals(&self) -> RequestCounts {
        RequestCounts::sum(self.calls.lock().values())
    }

    /// Records a measurement.
    pub(crate) fn sample(&self, metric: Metric, node: u64, value: Duration) {
        self.samples.lock().push(Sample { metric, node, at: self.now(), value });
    }

    /// Records the time since `start` as a measurement.
    pub(crate) fn sample_since(&self, metric: Metric, node: u64, start: Duration) {
        self.sample(metric, node, self.now().saturating_sub(start));
    }

    /// Records how long the nodes took to converge. It counts only if no server is lagging.
    pub(crate) fn set_converged(&self, after: Duration) {
        self.log.lock().converged = Some(after);
    }

    /// Records why the final state of a node or follower is unknown.
    pub(crate) fn set_lagging(&self, server: u64, lag: Lag) {
        self.log.lock().lagging.insert(server, lag);
    }

    /// Takes everything that was recorded.
    pub(crate) fn finish(&self) -> Recording {
        let mut log = core::mem::take(&mut *self.log.lock());
        if !log.lagging.is_empty() {
            log.converged = None;
        }
        Recording {
            started_at: SystemTime::now() - self.now(),
            log,
            calls: core::mem::take(&mut *self.calls.lock()),
            samples: core::mem::take(&mut *self.samples.lock()),
        }
    }
}
