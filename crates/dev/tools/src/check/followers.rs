//! Followers that run inside the checker, and whose decisions are checked like a node's.

use std::time::Duration;

use tidegate_cli::{
    BoxError,
    profile::{self, Profile},
};
use tidegate_follower::Follower;
use tidegate_history::servers;

use super::fleet::ATTEMPT_TIMEOUT;

/// The followers' staleness limit. Long faults exceed it.
const MAX_STALENESS: Duration = Duration::from_secs(10);

/// A follower under test.
#[derive(Clone, Debug)]
pub(crate) struct FleetFollower {
    /// The follower's number in the log.
    pub(crate) number: u64,
    /// The name that nodes list it under, which is unique to the run.
    pub(crate) name: String,
    pub(crate) follower: Follower,
}

impl FleetFollower {
    /// Returns true if the follower catches up with `tokens` within one attempt's timeout.
    pub(crate) async fn catch_up(&self, tokens: &[String]) -> bool {
        let waited = tokio::time::timeout(ATTEMPT_TIMEOUT, self.follower.wait_for(tokens)).await;
        matches!(waited, Ok(Ok(())))
    }
}

/// Starts `count` followers that use the nodes that match `at`. They start at different nodes,
/// beginning with the last, which is usually a read replica.
pub(crate) async fn start(
    profile: &Profile,
    at: &str,
    prefix: &str,
    count: u64,
) -> Result<Vec<FleetFollower>, BoxError> {
    let (mut profile, mut followers) = (profile.clone(), Vec::new());
    for number in (1..=count).map(servers::follower) {
        let step = profile.endpoints.len().min(1);
        profile.endpoints.rotate_right(step);
        let name = format!("{prefix}-{}", servers::name(number));
        let client = profile::connect(&profile, at).await?;
        let builder = Follower::builder(client).name(name.clone()).max_staleness(MAX_STALENESS);
        let follower = builder.connect().await.map_err(|error| {
            format!("failed to start a follower (use --followers 0 to check only nodes): {error}")
        })?;
        followers.push(FleetFollower { number, name, follower });
    }
    Ok(followers)
}
