//! Writes a server's standard error on its own thread, so that a full pipe blocks nothing else.
//!
//! `tracing-appender` does not fit. It limits lines instead of bytes, drops the newest lines, and
//! prints to standard output if its queue is full at exit, which can block on the same pipe.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    collections::VecDeque,
    io::{self, Write as _},
    sync::{LazyLock, OnceLock},
    time::Duration,
};

use parking_lot::{Condvar, Mutex};
use prometheus_client::{metrics::counter::Counter, registry::Registry};

/// Total size of the text that waits to be written.
const QUEUED_BYTES_MAX: usize = 1 << 20;
/// The time that [`flush`] waits for the reader of standard error.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

static QUEUE: LazyLock<Queue> = LazyLock::new(Queue::default);
/// Set by [`start_queue`]: true if the thread is running.
static IS_QUEUED: OnceLock<bool> = OnceLock::new();

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
    dropped: Counter,
}

#[derive(Default)]
struct State {
    lines: VecDeque<String>,
    bytes: usize,
    /// True while a line that has left `lines` is being written.
    is_writing: bool,
}

impl Queue {
    /// Adds a line. It displaces the oldest ones, because the last lines explain an exit.
    fn push(&self, line: String) {
        let mut state = self.state.lock();
        state.bytes += line.len();
        while state.bytes > QUEUED_BYTES_MAX
            && let Some(oldest) = state.lines.pop_front()
        {
            state.bytes -= oldest.len();
            self.dropped.inc();
        }
        state.lines.push_back(line);
        self.changed.notify_all();
    }

    /// Waits for a line, and writes it.
    fn write_next(&self, output: &mut impl io::Write) {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.lines.is_empty());
        let line = state.lines.pop_front().unwrap_or_default();
        state.bytes -= line.len();
        state.is_writing = true;
        drop(state);
        if output.write_all(line.as_bytes()).is_err() {
            self.dropped.inc();
        }
        self.state.lock().is_writing = false;
        self.changed.notify_all();
    }
}

/// Makes [`write()`] and the messages of panics use the queue. Call [`flush`] before exiting.
pub fn start_queue() {
    IS_QUEUED.get_or_init(|| {
        let thread = std::thread::Builder::new().name("stderr".into()).spawn(|| {
            loop {
                QUEUE.write_next(&mut io::stderr());
            }
        });
        std::panic::set_hook(Box::new(report_panic));
        thread.is_ok()
    });
}

fn report_panic(panic: &std::panic::PanicHookInfo<'_>) {
    let thread = std::thread::current();
    write(format!("thread '{}' {panic}\n", thread.name().unwrap_or("<unnamed>")));
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        write(format!("stack backtrace:\n{backtrace}"));
    }
    // The process may abort next.
    flush();
}

/// Writes whole lines to standard error. Never blocks after [`start_queue`].
pub fn write(text: String) {
    if IS_QUEUED.get() == Some(&true) {
        QUEUE.push(text);
    } else {
        let _nowhere_to_report = io::stderr().write_all(text.as_bytes());
    }
}

/// Waits until the queue has been written, for at most two seconds.
pub fn flush() {
    let is_pending = |state: &mut State| state.is_writing || !state.lines.is_empty();
    QUEUE.changed.wait_while_for(&mut QUEUE.state.lock(), is_pending, FLUSH_TIMEOUT);
}

/// Adds the number of lines that this process has dropped to `registry`.
pub fn register_metric(registry: &mut Registry) {
    let help = "Log lines that could not be written to standard error";
    registry.register("log_lines_dropped", help, QUEUE.dropped.clone());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_and_counts_the_oldest_lines() {
        let (queue, mut output) = (Queue::default(), Vec::new());
        for letter in ["a", "b", "c", "d"] {
            queue.push(letter.repeat(QUEUED_BYTES_MAX / 2));
        }
        queue.write_next(&mut output);
        queue.write_next(&mut output);
        output.dedup();
        assert_eq!(output, b"cd");
        assert_eq!(queue.dropped.get(), 2);
        assert_eq!(queue.state.lock().bytes, 0);
    }
}
