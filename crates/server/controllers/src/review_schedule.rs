//! Starts the access reviews that accounts have scheduled.

use std::time::Duration;

use prost::Message as _;
use tidegate_base::{Timeout, UnixMillis};
use tidegate_cluster::Cluster;
use tidegate_model::{Outcome, compliance::reviews::ReviewChange};
use tidegate_replica::GroupId;

use crate::{
    error::ControllerError,
    proposal::system_envelope,
    runner::{Controller, Requeue, delay_until},
};

/// The time between passes while reviews are due.
const INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of one proposal.
const STEP_TIMEOUT: Timeout = Timeout::from_secs(10);
/// Maximum number of reviews started per pass. Each one writes a record per identity.
const STARTS_MAX: usize = 8;

/// Starts due reviews in the Raft groups that this node leads. The state machine checks the
/// schedule again, so a repeated proposal changes nothing.
#[derive(Default)]
pub(crate) struct ReviewSchedule {
    /// The account tried last. Passes resume after it, so that failing accounts starve no others.
    cursor: u64,
}

impl Controller for ReviewSchedule {
    const NAME: &'static str = "review_schedule";
    const VOTERS_ONLY: bool = true;
    const DEBOUNCE: Duration = Duration::from_secs(2);

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let (mut due, next) = scan(cluster);
        if due.is_empty() {
            return Ok(Requeue::on_view(Some(delay_until(cluster, next))));
        }
        due.sort_by_key(|(account, _)| (*account <= self.cursor, *account));
        for (account, group) in due.into_iter().take(STARTS_MAX) {
            self.cursor = account;
            let envelope = system_envelope(account, ReviewChange::StartScheduled(true).command(""));
            let proposed =
                cluster.propose_locally(group, envelope.to_bytes(), STEP_TIMEOUT.get()).await;
            let outcome = proposed.ok().and_then(|(_, response)| Outcome::decode(response).ok());
            match outcome.map(Outcome::into_result) {
                Some(Ok(_)) => {}
                Some(Err(error)) => tracing::warn!(account, %error, "cannot start a review"),
                None => tracing::debug!(account, "failed to start an access review; will retry"),
            }
        }
        Ok(Requeue::After(INTERVAL))
    }
}

/// Returns the led accounts with a review that is due, and the next time at which one becomes due.
fn scan(cluster: &Cluster) -> (Vec<(u64, GroupId)>, Option<UnixMillis>) {
    let (view, now) = (cluster.views.load(), cluster.platform.wall().0);
    let mut due = Vec::new();
    let mut next = None;
    for placement in view.directory.accounts() {
        let Some((group, state)) = cluster.led_account(&view, placement.account) else { continue };
        if state.due_review_schedule(now).is_some() {
            due.push((placement.account, group));
        }
        let times = state.review_schedules().map(|schedule| state.next_review_time(schedule, now));
        next = times.filter(|time| *time > now).chain(next).min();
    }
    (due, next.map(UnixMillis))
}
