//! Starts the access reviews that accounts have scheduled.

use std::time::Duration;

use prost::Message as _;
use tidegate_base::Timeout;
use tidegate_cluster::Cluster;
use tidegate_model::{Outcome, compliance::reviews::ReviewChange};
use tidegate_replica::GroupId;

use crate::{
    bootstrap::system_envelope,
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The time between passes.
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

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let mut due = due_accounts(cluster);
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

fn due_accounts(cluster: &Cluster) -> Vec<(u64, GroupId)> {
    let (view, now) = (cluster.views.load(), cluster.platform.wall().0);
    let due = |number: u64| {
        let (group, state) = cluster.led_account(&view, number)?;
        state.due_review_schedule(now).map(|_| (number, group))
    };
    view.directory.accounts().filter_map(|placement| due(placement.account)).collect()
}
