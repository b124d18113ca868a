//! Repairs the directory's timestamps after its time was moved back.

use super::DirectoryState;
use crate::{
    Key, Reply,
    apply::Changes,
    apply::time_reset::RECORDS_MAX,
    command::ResetTime,
    record::{AccountPlacement, DepartedNode, FormerVoter, Placement},
};

impl DirectoryState {
    /// Moves back the times until which removed nodes and former voters can issue sessions.
    pub(super) fn reset_time(&self, reset: ResetTime, changes: &mut Changes) -> Reply {
        let limit = reset.limit();
        let is_ahead = |voters: &[FormerVoter]| voters.iter().any(|voter| voter.until > limit);
        let clamp = |voters: &[FormerVoter]| {
            voters.iter().map(|v| FormerVoter { node: v.node, until: v.until.min(limit) }).collect()
        };
        for (id, node) in self.departed.iter().filter(|(_, node)| node.removed_at > limit) {
            let node = DepartedNode { removed_at: limit, ..(**node).clone() };
            changes.put(Key::Departed(*id), &node);
        }
        for group in self.placements().filter(|group| is_ahead(&group.former_voters)) {
            let group = Placement { former_voters: clamp(&group.former_voters), ..group.clone() };
            changes.put(Key::Placement(group.group), &group);
        }
        for account in self.accounts().filter(|account| is_ahead(&account.former_voters)) {
            let former_voters = clamp(&account.former_voters);
            let account = AccountPlacement { former_voters, ..account.clone() };
            changes.put(Key::AccountPlacement(account.account), &account);
        }
        let is_complete = changes.writes.len() <= RECORDS_MAX;
        changes.writes.truncate(RECORDS_MAX);
        Reply::Done(is_complete)
    }
}
