//! Checks that new voters can decrypt the stored secrets.

use std::collections::BTreeSet;

use tidegate_cluster::sealing::announced_keys;
use tidegate_service::View;

use crate::key_rotation::count_secrets_by_key;

/// Returns true if `node` has announced the sealing keys that a voter needs.
pub fn can_decrypt_secrets(view: &View, node: u64) -> bool {
    RequiredKeys::of(view).are_met_by(announced_keys(view, node))
}

/// The sealing keys that a voter needs.
#[derive(Debug)]
pub(crate) struct RequiredKeys {
    /// The keys that secrets name. `None` stands for secrets that name no key.
    used: Vec<Option<u32>>,
    /// The keys that the old voters and standbys had. Any other key was already lost.
    held: BTreeSet<u32>,
}

impl RequiredKeys {
    pub(crate) fn of(view: &View) -> Self {
        // The keys of a node that has only been named as a voter do not count.
        let directory = &view.directory;
        let voters = directory.placements().flat_map(|p| p.settled_voters.iter().copied());
        let holders = voters.filter(|n| !directory.is_revoked(*n)).chain(directory.standbys());
        let held = holders.flat_map(|node| announced_keys(view, node));
        Self {
            used: count_secrets_by_key(view).into_keys().collect(),
            held: held.copied().collect(),
        }
    }

    /// Returns true if a node with these keys can decrypt all that the old voters could.
    pub(crate) fn are_met_by(&self, keys: &[u32]) -> bool {
        self.used.iter().all(|used| match used {
            Some(key) => keys.contains(key) || !self.held.contains(key),
            None => self.held.is_empty() || keys.iter().any(|key| self.held.contains(key)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requires_the_keys_that_are_in_use_and_not_already_lost() {
        let is_met = |used: &[Option<u32>], held: &[u32], keys: &[u32]| {
            RequiredKeys { used: used.to_vec(), held: held.iter().copied().collect() }
                .are_met_by(keys)
        };
        assert!(is_met(&[Some(1)], &[1, 2], &[1]));
        assert!(!is_met(&[Some(1)], &[1], &[]));
        assert!(!is_met(&[Some(1), Some(2)], &[1, 2], &[2]), "a rotation is in progress");
        assert!(is_met(&[Some(1), Some(9)], &[1], &[1]), "no old voter had that key either");
        assert!(is_met(&[None], &[], &[]), "the cluster has no sealing key");
        assert!(is_met(&[None], &[1], &[1]));
        assert!(!is_met(&[None], &[1], &[2]));
    }
}
