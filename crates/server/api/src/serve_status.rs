//! The state of the store, the gateway and the scheduled backups of `tidegate serve`, which
//! `DescribeNode` reports.
//!
//! The store and the gateway are checked when a caller asks, so that a result is never stale and an
//! idle machine sends few requests to a store that may charge for them.

use std::time::Duration;

use parking_lot::Mutex;
use tidegate_base::UnixMillis;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

/// How long a caller waits for a check. It is well below the time that `doctor` waits for a node.
const CHECK_WAIT: Duration = Duration::from_secs(2);

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// The check has not finished.
    #[default]
    Unknown,
    /// The check passed.
    Passed,
    /// The check failed for this reason.
    Failed(String),
    /// The gateway could not start because of this error of the store.
    Blocked(String),
}

/// A check that runs on request, one at a time.
#[derive(Debug, Default)]
pub struct Check {
    requested: Notify,
    /// The start and the outcome of the last run that finished.
    latest: watch::Sender<Option<(Instant, Outcome)>>,
}

impl Check {
    /// Runs `probe` whenever a caller needs a newer result.
    pub async fn respond(&self, mut probe: impl AsyncFnMut() -> Outcome) -> ! {
        loop {
            self.requested.notified().await;
            let started = Instant::now();
            let outcome = probe().await;
            self.latest.send_replace(Some((started, outcome)));
        }
    }

    /// Starts a run, without waiting for it.
    pub fn request(&self) {
        self.requested.notify_one();
    }

    /// Returns the outcome of a run that started at most `age_max` ago. If there is none in time,
    /// an earlier failure still counts, but an earlier success does not.
    pub(crate) async fn outcome(&self, age_max: Duration) -> Outcome {
        let asked = Instant::now();
        let is_current = |latest: &Option<(Instant, Outcome)>| {
            latest.as_ref().is_some_and(|(started, _)| asked.duration_since(*started) <= age_max)
        };
        let mut changes = self.latest.subscribe();
        if !is_current(&changes.borrow()) {
            self.request();
        }
        let is_late = timeout(CHECK_WAIT, changes.wait_for(is_current)).await.is_err();
        match self.latest.borrow().clone() {
            None => Outcome::Unknown,
            Some((_, Outcome::Passed)) if is_late => Outcome::Unknown,
            Some((_, outcome)) => outcome,
        }
    }
}

/// The state that `tidegate serve` shares with its node.
#[derive(Debug, Default)]
pub struct ServeStatus {
    /// Whether the store responds and accepts its key.
    pub store: Check,
    /// Whether the gateway runs, and the cluster accepts its key.
    pub gateway: Check,
    /// The access key that the gateway has loaded.
    pub gateway_key_id: Mutex<String>,
    /// When that key reaches the maximum key age, if that is soon.
    pub gateway_key_expires: Mutex<Option<UnixMillis>>,
    /// The time between scheduled backups, or `None` if they have no destination.
    pub backup_interval: Option<Duration>,
    /// The result of the last scheduled backup.
    pub backup: Mutex<Outcome>,
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::sleep;

    use super::*;

    /// Returns what three callers see if the first two runs have these outcomes, and the next
    /// hangs.
    async fn observe(runs: [Outcome; 2]) -> Vec<Outcome> {
        let check = Check::default();
        let mut runs = runs.into_iter();
        let probe = async || match runs.next() {
            Some(outcome) => outcome,
            None => pending().await,
        };
        let callers = async {
            let mut seen = Vec::new();
            for _ in 0..3 {
                seen.push(check.outcome(Duration::ZERO).await);
                sleep(Duration::from_secs(1)).await;
            }
            seen
        };
        tokio::select! {
            seen = callers => seen,
            never = check.respond(probe) => match never {},
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_failure_outlasts_a_check_that_hangs() {
        let failed = || Outcome::Failed("down".to_owned());
        let seen = observe([failed(), Outcome::Passed]).await;
        assert_eq!(seen, [failed(), Outcome::Passed, Outcome::Unknown]);
        let seen = observe([Outcome::Passed, failed()]).await;
        assert_eq!(seen, [Outcome::Passed, failed(), failed()]);
    }
}
