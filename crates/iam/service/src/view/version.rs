//! Withholds accounts whose data a newer apply version may have written.
//!
//! Such data can contain restrictions that this build would ignore. A Raft group's apply version
//! is replicated in order with its other records, so a view that has newer data also has the newer
//! version. The directory is raised first, but its record can arrive later.

#[cfg(test)]
mod tests;

use tidegate_base::AccountId;
use tidegate_model::{
    GroupState,
    node_local::NodeLocalKey,
    version::{APPLY_VERSION, TEST_VERSION},
};
use tidegate_replica::{GroupId, Record};

use super::View;
use crate::{NotServing, Reason, ServiceError};

impl View {
    /// Returns a Raft group's apply version.
    pub fn apply_version(&self, group: GroupId) -> u32 {
        if group == GroupId::DIRECTORY {
            return self.directory.version();
        }
        self.groups.get(&group.0).map_or(1, GroupState::version)
    }

    /// Returns the highest apply version among the Raft groups that an account depends on.
    pub fn apply_version_of(&self, account: AccountId) -> u32 {
        self.dependencies(account).map(|group| self.apply_version(group)).max().unwrap_or(1)
    }

    /// Returns true if a Raft group's apply version is newer than this build.
    pub fn is_unsupported(&self, group: GroupId) -> bool {
        let supported = if self.supports_test_version { TEST_VERSION } else { APPLY_VERSION };
        self.apply_version(group) > supported
    }

    /// Returns true if this build may be unable to decode `record` although it is valid.
    pub fn may_be_newer(&self, record: &Record) -> bool {
        match record.dot.origin.group() {
            Some(group) => self.is_unsupported(group),
            None => NodeLocalKey::decode(&record.key).is_none(),
        }
    }

    /// Rejects an account that depends on an [unsupported](Self::is_unsupported) Raft group.
    ///
    /// # Errors
    ///
    /// [`Reason::AccountFenced`], which clients retry at another node.
    pub fn check_supported(&self, account: AccountId) -> Result<(), ServiceError> {
        let Some(group) = self.dependencies(account).find(|g| self.is_unsupported(*g)) else {
            return Ok(());
        };
        let cause = NotServing::UnsupportedVersion;
        let message = format!(
            "this node {cause} of Raft group {group}, which account {account} \
             depends on: use another node, or upgrade this one"
        );
        let error = ServiceError::new(Reason::AccountFenced, message);
        Err(error.with_detail("group", group).with_cause(cause))
    }

    /// Returns the directory, and the Raft groups of `account` and of the operator's account, which
    /// stores the quarantines of tenants. A group can occur more than once.
    fn dependencies(&self, account: AccountId) -> impl Iterator<Item = GroupId> {
        let operator = self.directory.cluster().and_then(|c| AccountId::from_u64(c.operator).ok());
        let placements = operator.into_iter().chain([account]);
        let placements = placements.filter_map(|id| self.directory.account(id));
        let groups = placements.flat_map(|p| [p.group, p.previous]).map(GroupId);
        core::iter::once(GroupId::DIRECTORY).chain(groups)
    }
}
