//! Determines from rounds of node reports whether a change has reached an account's followers.
//!
//! The reports of one round are not simultaneous, so a follower that moves can be in two of them or
//! in none. A follower that was seen behind therefore stays missing until it confirms, and nodes
//! keep reporting a stream for a moment after it closes.

use std::collections::BTreeMap;

use tidegate_proto::{peer::v1::ReadFollowersResponse, propagation::v1 as pb};
use tidegate_replica::NodeId;

/// The state of one stream. If a follower has several, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum StreamState {
    ClosedBehind,
    ClosedReached,
    Reached,
    /// Overrides the others, so that neither a node nor a follower can confirm for another.
    Behind,
}

/// The followers that a wait has seen connected or was asked to include, by ID.
#[derive(Debug)]
pub(super) struct Tracker(BTreeMap<String, pb::FollowerProgress>);

impl Tracker {
    pub(super) fn new(required: Vec<String>) -> Self {
        let unconfirmed = |follower_id: String| {
            (follower_id.clone(), pb::FollowerProgress { follower_id, ..Default::default() })
        };
        Self(required.into_iter().map(unconfirmed).collect())
    }

    /// Takes a report from each node, or `None` if it did not respond. Returns the followers whose
    /// progress changed, and the result if the wait were to end now.
    pub(super) fn update(
        &mut self,
        reports: &BTreeMap<NodeId, Option<ReadFollowersResponse>>,
    ) -> (Vec<pb::FollowerProgress>, pb::Finished) {
        for follower in self.0.values_mut() {
            follower.node.clear();
        }
        let (mut changed, mut followers) = (Vec::new(), Vec::new());
        for (id, (state, node, name)) in latest_states(reports) {
            let is_open = state >= StreamState::Reached;
            let was_reached = self.0.get(id).map(|follower| follower.reached);
            let progress = pb::FollowerProgress {
                follower_id: id.to_owned(),
                name: name.to_owned(),
                node: if is_open { node.to_string() } else { String::new() },
                reached: match state {
                    StreamState::Reached | StreamState::ClosedReached => true,
                    StreamState::Behind => false,
                    StreamState::ClosedBehind => was_reached == Some(true),
                },
            };
            if is_open || was_reached.is_some() {
                if was_reached != Some(progress.reached) {
                    changed.push(progress.clone());
                }
                self.0.insert(id.to_owned(), progress);
            } else if !progress.reached {
                // It is either moving or gone, so it counts only while a node reports it.
                followers.push(progress);
            }
        }
        followers.extend(self.0.values().cloned());
        followers.sort_by(|a, b| a.follower_id.cmp(&b.follower_id));
        let missing = reports.iter().filter(|(_, r)| !r.as_ref().is_some_and(|r| r.published));
        let missing: Vec<String> = missing.map(|(node, _)| node.to_string()).collect();
        let covered = missing.is_empty() && followers.iter().all(|follower| follower.reached);
        (changed, pb::Finished { covered, reached: Vec::new(), missing, followers })
    }
}

/// Returns each follower's state, node and name, by ID.
fn latest_states(
    reports: &BTreeMap<NodeId, Option<ReadFollowersResponse>>,
) -> BTreeMap<&str, (StreamState, NodeId, &str)> {
    let mut states = BTreeMap::new();
    for (node, report) in reports {
        for stream in report.iter().flat_map(|report| &report.streams) {
            let Some(follower) = &stream.follower else { continue };
            let state = match (stream.closed, stream.reached) {
                (true, false) => StreamState::ClosedBehind,
                (true, true) => StreamState::ClosedReached,
                (false, true) => StreamState::Reached,
                (false, false) => StreamState::Behind,
            };
            let seen = (state, *node, follower.name.as_str());
            let greatest = states.entry(follower.follower_id.as_str()).or_insert(seen);
            *greatest = seen.max(*greatest);
        }
    }
    states
}

#[cfg(test)]
mod tests;
