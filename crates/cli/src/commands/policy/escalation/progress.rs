//! Runs a search on this machine, with progress messages and an optional deadline.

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

/// Searches for at most `deadline`. The principals that are unfinished by then are unknown.
pub(super) fn search(input: &Snapshot, options: &Options, deadline: Option<Duration>) -> Report {
    let interval = if stderr().is_terminal() { INTERVAL } else { LOG_INTERVAL };
    let (started, next_message, counts) = (Instant::now(), Cell::new(INTERVAL), Cell::new(None));
    let should_continue = || {
        let elapsed = started.elapsed();
        let status = || match counts.get() {
            Some((done, total)) => format!("searched from {done} of {total} principals"),
            None => "compiling policies".to_owned(),
        };
        if deadline.is_some_and(|deadline| elapsed >= deadline) {
            notice!("reached the deadline ({}); unfinished results are unknown", status());
            return false;
        }
        if elapsed >= next_message.get() {
            next_message.set(elapsed + interval);
            let seconds = Duration::from_secs(elapsed.as_secs());
            notice!("{} after {}", status(), humantime::format_duration(seconds));
        }
        true
    };
    let on_progress = |done: usize, total: usize| counts.set(Some((done, total)));
    search_with_progress(input, options, &should_continue, &on_progress)
}
