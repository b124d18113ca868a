//! Takes backups on a schedule, with a session that the node issues to itself.
//!
//! A file system can block forever, so the destination is accessed on a separate thread. There is
//! never more than one, and neither serving nor a shutdown waits for it.

use std::{
    future::pending,
    num::NonZeroUsize,
    pin::pin,
    time::{Duration, SystemTime},
};

use tidegate_base::{text::escape, units};
use tidegate_cli::{
    BoxError,
    commands::{
        output,
        report::UsageError,
        scheduled_backup::{Series, Stored, check_destination},
    },
    profile::Profile,
    standalone::Standalone,
};
use tidegate_cluster::config::ProxyConfig;
use tidegate_node::{
    Node,
    serve_status::{Outcome, ServeStatus},
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

/// The time between two looks at the clock, which can jump.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a failed backup is retried. It doubles up to the maximum.
const RETRY: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_mins(15);
/// A backup is reported as stalled after this time, or after its interval if that is shorter.
const STALL_TIME: Duration = Duration::from_hours(1);
/// The lifetime of a backup's session. The upload does not need it, but recording its time does.
const SESSION_LIFETIME: Duration = Duration::from_hours(12);
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_hours(30 * 24);

/// The arguments of scheduled backups.
#[derive(Debug, clap::Args)]
pub(super) struct BackupArgs {
    /// Take backups, and store them in this directory or in `s3://BUCKET/PREFIX`
    ///
    /// A bucket's endpoint and key come from `AWS_ENDPOINT_URL`, `AWS_ACCESS_KEY_ID` and the other
    /// standard variables.
    #[arg(long = "backup-to", value_name = "LOCATION", env = "TIDEGATE_SERVE_BACKUP_TO")]
    destination: Option<String>,
    /// Time between backups
    #[arg(
        long = "backup-interval",
        value_name = "DURATION",
        env = "TIDEGATE_SERVE_BACKUP_INTERVAL",
        default_value = "12h"
    )]
    interval: tidegate_base::HumanDuration,
    /// Number of scheduled backups to keep
    #[arg(
        long = "backup-keep",
        value_name = "NUMBER",
        env = "TIDEGATE_SERVE_BACKUP_KEEP",
        default_value = "14"
    )]
    keep: NonZeroUsize,
}

impl BackupArgs {
    /// An empty value counts as none, so that a variable can turn backups off.
    fn destination(&self) -> Option<&str> {
        self.destination.as_deref().filter(|text| !text.is_empty())
    }

    /// Returns the time between backups, or `None` if they have no destination.
    pub(super) fn interval(&self) -> Option<Duration> {
        self.destination().map(|_| *self.interval)
    }

    pub(super) fn check(&self) -> Result<(), UsageError> {
        if !(INTERVAL_MIN..=INTERVAL_MAX).contains(&*self.interval) {
            let message = "--backup-interval must be between one second and 30 days";
            return Err(UsageError(message.to_owned()));
        }
        let checked = self.destination().map_or(Ok(()), check_destination);
        checked.map_err(|error| UsageError(format!("invalid --backup-to: {error}")))
    }
}

/// Returns whether `interval` has passed since `last`. A time in the future comes from a wrong
/// clock, and must not postpone backups.
fn is_due(last: Option<SystemTime>, interval: Duration, now: SystemTime) -> bool {
    last.is_none_or(|last| now.duration_since(last).unwrap_or_else(|e| e.duration()) >= interval)
}

/// Takes a backup whenever one is due.
pub(super) async fn run(
    node: &Node,
    dir: &Standalone,
    args: &BackupArgs,
    proxy: ProxyConfig,
    status: &ServeStatus,
) -> ! {
    let Some(destination) = args.destination() else { pending::<!>().await };
    // A backup from the middle of the first start would lack credentials.
    let cluster_id = loop {
        match node.cluster() {
            Some((id, _)) if !dir.is_new() && node.readiness().is_empty() => break id,
            _ => sleep(POLL_INTERVAL).await,
        }
    };
    let series = Series::new(destination, proxy, &cluster_id, args.keep);
    let schedule = Schedule { node, dir, status, series, interval: *args.interval };
    schedule.run().await
}

struct Schedule<'a> {
    node: &'a Node,
    dir: &'a Standalone,
    status: &'a ServeStatus,
    series: Series,
    interval: Duration,
}

impl Schedule<'_> {
    async fn run(&self) -> ! {
        let mut last = self.last_backup().await;
        if !is_due(last, self.interval, SystemTime::now()) {
            *self.status.backup.lock() = Outcome::Passed;
        }
        loop {
            while !is_due(last, self.interval, SystemTime::now()) {
                sleep(POLL_INTERVAL).await;
            }
            let Stored { address, problem } = self.back_up_with_retries().await;
            last = Some(SystemTime::now());
            output::eprint(&format!("Backed up to {}.\n", escape(&address)));
            match problem {
                Some(problem) => self.report(problem),
                None => *self.status.backup.lock() = Outcome::Passed,
            }
        }
    }

    /// Returns the time of the last backup that is both in the destination and recorded. A new
    /// destination thus gets a backup at once, and a backup that was interrupted is repeated.
    async fn last_backup(&self) -> Option<SystemTime> {
        let recorded = SystemTime::UNIX_EPOCH + Duration::from_millis(self.node.last_backup()?.0);
        let series = self.series.clone();
        // If the destination is broken, the backup that follows reports it.
        let stored = self.on_thread(async move || series.newest().await).await.ok()??;
        Some(recorded.min(stored))
    }

    async fn back_up_with_retries(&self) -> Stored {
        let mut delay = RETRY;
        loop {
            match self.back_up().await {
                Ok(stored) => return stored,
                Err(error) => self.report(describe(&*error)),
            }
            sleep(delay.min(self.interval)).await;
            delay = RETRY_MAX.min(delay * 2);
        }
    }

    async fn back_up(&self) -> Result<Stored, BoxError> {
        let session = self.node.backup_session(SESSION_LIFETIME)?;
        let profile = Profile {
            access_key_id: session.access_key_id,
            secret_access_key: session.secret_access_key,
            session_token: Some(session.session_token),
            ..self.dir.anonymous_profile()?
        };
        let series = self.series.clone();
        self.on_thread(async move || series.extend(&profile).await).await
    }

    /// Runs `work` on a new thread, and reports if it stalls.
    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce() -> Result<T, BoxError> + Send + 'static,
    ) -> Result<T, BoxError> {
        let (sender, receiver) = oneshot::channel();
        std::thread::Builder::new().name("tidegate-backup".to_owned()).spawn(move || {
            let _sent = sender.send(block_on(work));
        })?;
        let mut receiver = pin!(receiver);
        let stall_time = STALL_TIME.min(self.interval);
        if let Ok(result) = timeout(stall_time, &mut receiver).await {
            return result?;
        }
        self.report(format!("it has not finished after {}", units::duration(stall_time)));
        receiver.await?
    }

    fn report(&self, problem: String) {
        output::eprint(&format!("warning: scheduled backup: {}\n", escape(&problem)));
        *self.status.backup.lock() = Outcome::Failed(problem);
    }
}

fn block_on<T>(work: impl AsyncFnOnce() -> Result<T, BoxError>) -> Result<T, BoxError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(work())
}

/// Formats an error with its causes.
fn describe(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", describe(source)),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_due_unless_the_last_one_is_recent() {
        let at = |hours| SystemTime::UNIX_EPOCH + Duration::from_hours(hours);
        let is_due = |last: Option<u64>| is_due(last.map(at), Duration::from_hours(12), at(100));
        assert!(is_due(None) && is_due(Some(88)) && is_due(Some(112)));
        assert!(!is_due(Some(89)) && !is_due(Some(101)));
    }
}
