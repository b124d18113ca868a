//! Seals secrets under the newest sealing key that every voter and standby holds.

use std::collections::BTreeSet;

use tidegate_authn::ClusterKey;
use tidegate_service::{ServiceError, View};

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

/// Returns the nodes that must be able to decrypt every secret: the voters and the standbys.
fn key_holders(view: &View) -> BTreeSet<u64> {
    voters(view).into_iter().chain(view.directory.standbys()).collect()
}

/// Returns the sealing keys that a node has announced, newest first.
pub fn announced_keys(view: &View, node: u64) -> &[u32] {
    view.directory.node(node).map_or_default(|node| &*node.sealing_keys)
}

/// Returns the first of `preferred` that every voter and standby has announced.
fn first_shared_key(view: &View, preferred: &[u32]) -> Option<u32> {
    let holders = key_holders(view).into_iter().map(|node| announced_keys(view, node));
    first_common_key(preferred, &holders.collect::<Vec<_>>())
}

/// Returns the key that a node needs to become a standby. An older one is not enough, because the
/// secrets would be re-encrypted with it.
fn standby_key(view: &View) -> Option<u32> {
    first_shared_key(view, announced_keys(view, voters(view).pop_first()?))
}

/// Returns the proof that makes `node` a standby, or `None` if `keys` lacks the key in use.
pub fn standby_proof(view: &View, keys: &ClusterKey, node: u64) -> Option<Vec<u8>> {
    keys.prove_possession(standby_key(view)?, node)
}

/// Returns true if `proof` shows that `node` has the key in use.
pub(crate) fn is_standby_proof(view: &View, keys: &ClusterKey, node: u64, proof: &[u8]) -> bool {
    standby_key(view).is_some_and(|key| keys.verify_possession(key, node, proof))
}

/// Returns true if `proof` shows that the spare `node` has the key in use, or if no voter has a
/// sealing key. The proof is the same as a standby's.
pub fn is_spare_proof(view: &View, keys: &ClusterKey, node: u64, proof: &[u8]) -> bool {
    voters(view).into_iter().all(|voter| announced_keys(view, voter).is_empty())
        || is_standby_proof(view, keys, node, proof)
}

impl Cluster {
    /// Returns the id of the key that seals new secrets, or `None` if the voters and standbys share
    /// none.
    pub fn key_in_use(&self, view: &View) -> Option<u32> {
        let local: Vec<u32> = self.cluster_key.sealing_keys().collect();
        first_shared_key(view, &local)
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
        sealed.map_err(ServiceError::internal)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use tidegate_model::{
        Key,
        record::{Node, Placement},
    };
    use tidegate_replica::{Dot, GroupId, Origin, Record, Stamp};

    use super::*;

    fn keys(digits: &[&str]) -> ClusterKey {
        let lines: Vec<String> = digits.iter().map(|digit| digit.repeat(64)).collect();
        ClusterKey::new(&[7; 32]).unwrap().with_sealing_keys(&lines.join("\n")).unwrap()
    }

    fn put(view: &mut View, key: &Key, value: &impl Message) {
        let origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
        let record = Record {
            key: key.encode(),
            value: Some(value.encode_to_vec().into()),
            stamp: Stamp { epoch: 0, revision: 1 },
            dot: Dot { origin, sequence: 1 },
        };
        view.directory.apply_record(&record).unwrap();
    }

    /// Returns a view in which n1 is the only voter and n4 is a read replica or a standby.
    fn view(voter: &ClusterKey, other: &ClusterKey, is_standby: bool) -> View {
        let mut view = View::default();
        put(&mut view, &Key::Placement(0), &Placement { voters: vec![1], ..Placement::default() });
        for (id, keys, standby) in [(1, voter, false), (4, other, is_standby)] {
            let sealing_keys = keys.sealing_keys().collect();
            put(&mut view, &Key::Node(id), &Node { id, sealing_keys, standby, ..Node::default() });
        }
        view
    }

    #[test]
    fn rotation_waits_for_standbys_but_not_for_replicas() {
        let (both, old) = (keys(&["b", "a"]), keys(&["a"]));
        let ids: Vec<u32> = both.sealing_keys().collect();
        assert_eq!(first_shared_key(&view(&both, &old, true), &ids), Some(ids[1]));
        assert_eq!(first_shared_key(&view(&both, &old, false), &ids), Some(ids[0]));
        assert_eq!(first_shared_key(&view(&both, &both, true), &ids), Some(ids[0]));
    }

    #[test]
    fn standby_must_prove_the_key_in_use() {
        let (both, old) = (keys(&["b", "a"]), keys(&["a"]));
        let view = view(&both, &old, false);
        let proof = standby_proof(&view, &keys(&["b"]), 4).unwrap();
        assert!(is_standby_proof(&view, &both, 4, &proof));
        assert!(!is_standby_proof(&view, &both, 5, &proof), "the proof is for another node");
        assert_eq!(standby_proof(&view, &old, 4), None);
        let outdated = old.prove_possession(old.sealing_keys().next().unwrap(), 4).unwrap();
        assert!(!is_standby_proof(&view, &both, 4, &outdated));
    }

    #[test]
    fn announcing_a_key_does_not_prove_that_a_spare_has_it() {
        let (key, none) = (keys(&["a"]), ClusterKey::new(&[7; 32]).unwrap());
        let sealed = view(&key, &key, false);
        assert!(is_spare_proof(&sealed, &key, 4, &standby_proof(&sealed, &key, 4).unwrap()));
        assert!(!is_spare_proof(&sealed, &key, 4, &[]));
        assert!(is_spare_proof(&view(&none, &none, false), &none, 4, &[]), "there is no key");
    }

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
