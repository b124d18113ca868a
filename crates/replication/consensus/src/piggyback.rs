//! Lets the next append announce a commit, while writes follow each other closely.
//!
//! openraft announces each commit in an append without entries. That doubles the messages of a lone
//! write, and the next write waits a round trip for the response. Holding the announcement back
//! avoids both, but delays the change on the member. It is therefore held only after a long run of
//! writes, and a client that waits for the member ends that run.

use core::time::Duration;

use futures::{
    Stream, StreamExt as _,
    stream::{self, BoxStream},
};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, timeout_at};

use crate::types::Types;

/// How long an announcement waits for the next entry. An entry within this time is *prompt*.
const DELAY_MAX: Duration = Duration::from_millis(2);
/// The number of prompt appends that justify holding an announcement, and the cost of a late one.
const RUN_MIN: u32 = 64;
/// A run counts up to this length, so that it outlasts one late append, but not two.
const RUN_MAX: u32 = 2 * RUN_MIN;

type Append = AppendEntriesRequest<Types>;

/// The appends to one member, in one term.
struct Appends<S> {
    input: S,
    /// The length of the current run of prompt appends.
    run: u32,
}

impl<S: Stream<Item = Append> + Unpin> Appends<S> {
    async fn next(&mut self) -> Option<Append> {
        let idle_since = Instant::now();
        let append = self.input.next().await?;
        if !append.entries.is_empty() {
            self.count(idle_since.elapsed() <= DELAY_MAX);
            return Some(append);
        }
        if self.run < RUN_MIN {
            return Some(append);
        }
        let append = self.hold(append).await;
        self.count(!append.entries.is_empty());
        Some(append)
    }

    /// Returns the next append with entries if it is prompt, or else the latest announcement. A
    /// later append replaces an announcement: it starts at the same entry, and commits as much.
    async fn hold(&mut self, mut append: Append) -> Append {
        let deadline = Instant::now() + DELAY_MAX;
        while append.entries.is_empty()
            && let Ok(Some(later)) = timeout_at(deadline, self.input.next()).await
        {
            append = later;
        }
        append
    }

    fn count(&mut self, is_prompt: bool) {
        self.run =
            if is_prompt { RUN_MAX.min(self.run + 1) } else { self.run.saturating_sub(RUN_MIN) };
    }
}

/// Returns `input` without the announcements that a prompt append repeats.
pub(crate) fn piggyback_commits(
    input: impl Stream<Item = Append> + Send + Unpin + 'static,
) -> BoxStream<'static, Append> {
    let appends = Appends { input: input.fuse(), run: 0 };
    stream::unfold(appends, |mut appends| async move {
        let append = appends.next().await?;
        Some((append, appends))
    })
    .boxed()
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Entry, LeaderId, LogId, Vote};

    /// Runs a script in which `e` is an append with an entry, `c` announces a commit, and a space
    /// is a pause. It follows `writes` prompt writes. Returns what is sent of the script, with a
    /// `.` before each announcement that was held.
    async fn check(writes: u32, script: &str) -> String {
        const PAUSE: Duration = Duration::from_secs(1);
        let mut steps = Vec::new();
        let mut is_after_pause = false;
        for step in (0..writes).map(|_| 'e').chain(script.chars()) {
            if step != ' ' {
                steps.push((is_after_pause, step == 'e'));
            }
            is_after_pause = step == ' ';
        }
        let (produced, produced_at) = tokio::sync::watch::channel(Instant::now());
        let input = stream::iter(steps).then(|(is_after_pause, has_entry)| async move {
            if is_after_pause {
                tokio::time::sleep(PAUSE).await;
            }
            let log_id = LogId::new(LeaderId { term: 1, node_id: 1 }, 0);
            let entry = has_entry.then_some(Entry { log_id, payload: EntryPayload::Blank });
            let (vote, entries) = (Vote::new_committed(1, 1), entry.into_iter().collect());
            Append { vote, prev_log_id: None, entries, leader_commit: None }
        });
        let input = input.inspect(move |_| {
            produced.send_replace(Instant::now());
        });
        let sent = piggyback_commits(input.boxed()).skip(writes as usize).map(|append| {
            let delay = produced_at.borrow().elapsed();
            assert!(delay <= 2 * DELAY_MAX, "held for {delay:?}");
            match (append.entries.is_empty(), delay.is_zero()) {
                (false, _) => "e",
                (true, true) => "c",
                (true, false) => ".c",
            }
        });
        sent.collect::<Vec<_>>().await.concat()
    }

    #[tokio::test(start_paused = true)]
    async fn holds_announcements_only_in_a_run_of_writes() {
        for (case, writes, script, expected) in [
            ("a heartbeat", 0, "c", "c"),
            ("a few writes", 0, "ececec ec", "ecececec"),
            ("a run", RUN_MIN, "cececec e", "eee.ce"),
            ("two commits in a row", RUN_MIN, "cce", "e"),
            ("the input ends", RUN_MIN, "c", "c"),
            ("a client that waits for the member", RUN_MIN, "c ecec", ".cecec"),
            ("a lone write after a long run", 9 * RUN_MIN, "c ec ec", ".cecec"),
        ] {
            assert_eq!(check(writes, script).await, expected, "{case}");
        }
    }
}
