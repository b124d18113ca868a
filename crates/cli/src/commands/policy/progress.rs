//! Reports the progress of a long analysis on stderr.

use std::{
    cell::Cell,
    io::{IsTerminal as _, stderr},
    time::{Duration, Instant},
};

use tidegate_policy_analysis::{
    escalation::{Options, Report, search_with_progress},
    snapshot::Snapshot,
};

use crate::commands::output::notice;

/// The time before the first message, and between messages on a terminal.
const INTERVAL: Duration = Duration::from_secs(3);
/// The time between messages elsewhere, such as in the log of a CI job.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// A rate limit for progress messages. A short analysis prints none.
pub(super) struct Progress {
    started: Instant,
    interval: Duration,
    /// The time after `started` at which the next message is due.
    next_message: Cell<Duration>,
}

impl Progress {
    pub(super) fn start() -> Self {
        let interval = if stderr().is_terminal() { INTERVAL } else { LOG_INTERVAL };
        Self { started: Instant::now(), interval, next_message: Cell::new(INTERVAL) }
    }

    /// Prints `status` and the elapsed time, if a message is due.
    pub(super) fn report(&self, status: impl FnOnce() -> String) {
        let elapsed = self.started.elapsed();
        if elapsed >= self.next_message.get() {
            self.next_message.set(elapsed + self.interval);
            let seconds = Duration::from_secs(elapsed.as_secs());
            notice!("{} after {}", status(), tidegate_base::duration::format(seconds));
        }
    }
}

/// Searches for escalation paths for at most `deadline`. The principals that are unfinished by then
/// are unknown.
pub(super) fn search(input: &Snapshot, options: &Options, deadline: Option<Duration>) -> Report {
    let progress = Progress::start();
    let counts = Cell::new(None);
    let on_progress = |done: usize, total: usize| counts.set(Some((done, total)));
    let status = || match counts.get() {
        Some((done, total)) => format!("searched from {done} of {total} principals"),
        None => "compiling policies".to_owned(),
    };

    let should_continue = || {
        if deadline.is_some_and(|deadline| progress.started.elapsed() >= deadline) {
            notice!("reached the deadline ({}); unfinished results are unknown", status());
            return false;
        }
        progress.report(status);
        true
    };
    search_with_progress(input, options, &should_continue, &on_progress)
}
