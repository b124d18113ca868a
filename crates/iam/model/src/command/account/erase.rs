//! Account erasure, which writes tombstones for all of an account's records in batches.

use super::{Apply, ApplyContext, ApplyResult};
use crate::{AccountState, Reply, RequiredPermission};

impl Apply for EraseAccount {
    fn permissions(&self, _: &AccountState) -> Vec<RequiredPermission> {
        Vec::new()
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let mut keys = cx.account.keys();
        for key in keys.by_ref().take(self.records_max.max(1) as usize) {
            cx.changes.delete(key);
        }
        Ok(Reply::Done(keys.next().is_none()))
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// Deletes some of an account's records from its Raft group, starting with the account record.
    /// The reply is `Done(true)` once none are left.
    EraseAccount {
        /// Maximum number of records to delete.
        records_max: u32 = (uint32, tag = "1");
    }
}
