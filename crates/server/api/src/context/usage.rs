//! A handler's access to last-used data.

use std::time::Duration;

use tidegate_authn::Session;
use tidegate_model::AccountState;
use tidegate_replica::NodeId;
use tidegate_service::{
    View,
    inactivity::{AccountActivity, Coverage},
};

use super::Context;

/// The silence after which a node's uses count as missing. Its checkpoint can take an hour to
/// become overdue.
const SILENCE_MAX: Duration = Duration::from_secs(10);

impl Context {
    /// Returns how complete the last-used data in `view` is. Unreachable nodes count as missing.
    pub fn coverage(&self, view: &View) -> Coverage {
        let (cluster, mut coverage) = (&self.api.cluster, Coverage::of(view, self.now().0));
        for node in view.directory.nodes().map(|node| NodeId(node.id)) {
            // A revoked node has no row in the peer table.
            let is_silent = node != cluster.me
                && (view.directory.is_revoked(node.0)
                    || cluster.peers().contact(node).silence > SILENCE_MAX);
            if is_silent && !coverage.missing_nodes.contains(&node) {
                coverage.missing_nodes.push(node);
            }
        }
        coverage
    }

    /// Returns what is known about the activity in `account`.
    pub(crate) fn activity<'a>(
        &self,
        view: &'a View,
        account: &'a AccountState,
    ) -> AccountActivity<'a> {
        AccountActivity::with_coverage(view, account, self.coverage(view), self.now().0)
    }

    /// Returns the time of a use that this node has served but not written yet.
    pub(crate) fn buffered_use(&self, account: &AccountState, id: &str) -> Option<u64> {
        self.api.usage.buffered(account.id().as_u64(), id)
    }

    /// Records that a session was issued.
    pub(crate) fn record_session(&self, session: &Session) {
        if !self.is_probe() {
            self.api.usage.record_session(session, self.now());
        }
    }
}
