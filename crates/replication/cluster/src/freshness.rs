//! Staleness bounds: how old this node's view of each Raft group can be.

use std::{collections::BTreeMap, time::Duration};

use arc_swap::ArcSwap;
use tidegate_replica::GroupId;

/// For each group, the monotonic time at which its published view was last known to be current.
pub(crate) type Freshness = ArcSwap<BTreeMap<GroupId, Duration>>;

/// Returns the greatest age among `groups` at `now`, or `None` if the age of one is unknown.
pub fn max_staleness(
    fresh: &BTreeMap<GroupId, Duration>,
    now: Duration,
    groups: &[GroupId],
) -> Option<Duration> {
    groups.iter().try_fold(Duration::ZERO, |max, group| {
        fresh.get(group).map(|since| max.max(now.saturating_sub(*since)))
    })
}
