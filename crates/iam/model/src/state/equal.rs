//! Equality of account states.

use std::sync::Arc;

use imbl::OrdMap;

use super::{AccountState, InlinePolicyState, PolicyState};

impl PartialEq for AccountState {
    /// Compares the records, and the indexes that span several of them.
    fn eq(&self, other: &Self) -> bool {
        let policy = |p: &OrdMap<Arc<str>, Arc<PolicyState>>| -> Vec<_> {
            p.values().map(|p| (p.meta.clone(), p.revision, p.versions.clone())).collect()
        };
        let inline = |i: &OrdMap<_, Arc<InlinePolicyState>>| -> Vec<_> {
            i.values().map(|i| i.value.clone()).collect()
        };
        self.account == other.account
            && self.users == other.users
            && self.user_ids == other.user_ids
            && self.role_ids == other.role_ids
            && self.groups == other.groups
            && self.roles == other.roles
            && policy(&self.policies) == policy(&other.policies)
            && inline(&self.inline) == inline(&other.inline)
            && self.attachments == other.attachments
            && self.memberships == other.memberships
            && self.access_keys == other.access_keys
            && self.resources == other.resources
            && self.indexes == other.indexes
            && self.imported == other.imported
            && self.lifted == other.lifted
            && self.revocations == other.revocations
            && self.placement == other.placement
            && self.outbound == other.outbound
    }
}
