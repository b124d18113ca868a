//! Seals secrets under the newest sealing key that every voter holds.

use std::collections::BTreeSet;

use tidegate_service::{Reason, ServiceError, View};

use crate::cluster::Cluster;

/// Returns the first key in `local` that all `others` also have.
pub fn first_common_key(local: &[u32], others: &[&[u32]]) -> Option<u32> {
    local.iter().copied().find(|key| others.iter().all(|keys| keys.contains(key)))
}

/// Returns the current and outgoing voters of all groups, except revoked nodes.
pub fn voters(view: &View) -> BTreeSet<u64> {
    view.directory
        .placements()
        .flat_map(|p| p.members().filter(|n| !view.directory.is_revoked(*n)))
        .collect()
}

impl Cluster {
    /// Returns the id of the key that seals new secrets, or `None` if the voters share none.
    pub fn key_in_use(&self, view: &View) -> Option<u32> {
        let local: Vec<u32> = self.cluster_key.sealing_keys().collect();
        let keys =
            |n: &u64| view.directory.node(*n).map(|node| &*node.sealing_keys).unwrap_or_default();
        first_common_key(&local, &voters(view).iter().map(keys).collect::<Vec<_>>())
    }

    /// Seals a secret for `owner` under the key in use.
    pub fn seal_secret(&self, owner: &str, plain: &[u8]) -> Result<Vec<u8>, ServiceError> {
        self.seal_under(owner, plain, self.key_in_use(&self.views.load()))
    }

    /// Seals a secret for `owner` under a specific key.
    pub fn seal_under(
        &self,
        owner: &str,
        plain: &[u8],
        key: Option<u32>,
    ) -> Result<Vec<u8>, ServiceError> {
        let mut nonce = [0; 12];
        self.platform.entropy(&mut nonce);
        let sealed = self.cluster_key.seal_secret(owner, plain, nonce, key);
        sealed.map_err(|e| ServiceError::new(Reason::Internal, e.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn picks_newest_key_shared_by_all_voters() {
        assert_eq!(first_common_key(&[2, 1], &[&[2, 1], &[1, 2]]), Some(2));
        assert_eq!(
            first_common_key(&[2, 1], &[&[2, 1], &[1]]),
            Some(1),
            "not until every voter has it"
        );
        assert_eq!(
            first_common_key(&[2, 1], &[&[2, 1], &[]]),
            None,
            "a voter has not announced any key"
        );
        assert_eq!(first_common_key(&[2], &[&[1]]), None);
        assert_eq!(first_common_key(&[], &[&[]]), None);
    }
}
