//! Seals secrets under the newest sealing key that every voter holds.

use std::collections::BTreeSet;

use tidegate_service::{Reason, ServiceError, View};

use crate::cluster::Cluster;

/// Returns the first of `mine` that all `others` also hold.
pub fn common(mine: &[u32], others: &[&[u32]]) -> Option<u32> {
    mine.iter().copied().find(|key| others.iter().all(|held| held.contains(key)))
}

/// Returns the current and outgoing voters of all groups, except revoked nodes.
pub fn voters(view: &View) -> BTreeSet<u64> {
    view.directory
        .placements()
        .flat_map(|p| p.speakers().filter(|n| !view.directory.is_distrusted(*n)))
        .collect()
}

impl Cluster {
    /// Returns the id of the key that seals new secrets, or `None` if the voters share none.
    pub fn key_in_use(&self, view: &View) -> Option<u32> {
        let mine: Vec<u32> = self.cluster_key.sealing_keys().collect();
        let held =
            |n: &u64| view.directory.node(*n).map(|node| &*node.sealing_keys).unwrap_or_default();
        common(&mine, &voters(view).iter().map(held).collect::<Vec<_>>())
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
    fn the_newest_key_that_everybody_holds_is_used() {
        assert_eq!(common(&[2, 1], &[&[2, 1], &[1, 2]]), Some(2));
        assert_eq!(common(&[2, 1], &[&[2, 1], &[1]]), Some(1), "not before each holds it");
        assert_eq!(
            common(&[2, 1], &[&[2, 1], &[]]),
            None,
            "somebody holds none, or has not said so"
        );
        assert_eq!(common(&[2], &[&[1]]), None);
        assert_eq!(common(&[], &[&[]]), None);
    }
}
