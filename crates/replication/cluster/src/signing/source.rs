//! The store as a catch-up source that supplies the signature for the final state.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message as _;
use tidegate_replica::{GroupId, Header, NodeId, Origin, Proof, RangePage, Records};
use tidegate_service::View;
use tidegate_store::{Batch, NodeStore, Tree};

use super::{Attestation, BatchProof};

/// A store together with the signatures over its contents.
pub(crate) struct AttestedStore<'a> {
    pub(crate) store: &'a NodeStore,
    pub(crate) attestation: &'a Attestation,
}

fn key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, b"head")
}

/// Adds the proof of a group's state at `position` to the batch that advances it there.
pub(crate) fn put_state_proof(batch: &mut Batch, origin: Origin, position: u64, proof: &Bytes) {
    let Some(group) = origin.group() else { return };
    let mut row = BytesMut::with_capacity(21 + proof.len());
    row.put_slice(&origin.to_bytes());
    row.put_u64(position);
    row.put_slice(proof);
    batch.put(Tree::Meta, key(group), row.to_vec());
}

/// Returns the stored proof of an origin's state, if it is for `position`.
fn read_state_proof(
    store: &NodeStore,
    origin: Origin,
    group: GroupId,
    position: u64,
) -> Option<Bytes> {
    let mut row = match store.engine().get(Tree::Meta, &key(group)) {
        Ok(row) => row?,
        Err(error) => {
            tracing::error!(%error, %origin, "failed to read state proof");
            return None;
        }
    };
    if row.len() < 21 || row.split_to(13)[..] != origin.to_bytes() {
        return None;
    }
    (row.get_u64() == position).then_some(row)
}

impl Attestation {
    /// Returns true if this node takes part in an unfinished recovery of the group.
    pub(crate) fn is_recovering(&self, view: &View, group: GroupId) -> bool {
        self.recoveries.in_progress(view, group).is_some()
    }

    /// Returns true if this node may send its state of the group to a peer. A fenced copy may be
    /// damaged, so it is sent only during a recovery, which may have no other source.
    pub(crate) fn may_supply(&self, view: &View, group: GroupId) -> bool {
        !view.has_fences(group) || self.is_recovering(view, group)
    }
}

impl AttestedStore<'_> {
    /// Returns the signer and signed hash of a group's stored state, or `None` if there is no proof
    /// or a recovery is in progress.
    pub(crate) fn signed_state(&self, group: GroupId) -> Option<(NodeId, Bytes)> {
        let view = self.attestation.views.load();
        if self.attestation.is_recovering(&view, group) {
            return None;
        }
        let generation = view.directory.placement(group)?.generation();
        let origin = Origin::Group { group, generation };
        let proof = read_state_proof(self.store, origin, group, self.store.position(origin).ok()?)?;
        BatchProof::decode(proof).ok().map(|proof| (NodeId(proof.node), proof.state))
    }
}

impl Records for AttestedStore<'_> {
    fn header(&self, key: &[u8]) -> Option<Header> {
        self.store.header(key)
    }

    fn range(&self, origin: Origin, after: u64, limit_bytes: usize) -> RangePage {
        self.store.range(origin, after, limit_bytes)
    }

    fn floor(&self, origin: Origin) -> u64 {
        self.store.floor(origin)
    }

    fn proof(&self, origin: Origin, position: u64) -> Proof {
        // Node-local records contain their own proofs.
        let Some(group) = origin.group() else { return Proof::NotRequired };
        let view = self.attestation.views.load();
        if !self.attestation.may_supply(&view, group) {
            return Proof::Missing;
        }
        if self.attestation.has_state_hashes(group) {
            let Ok(stored) = self.store.group_clock(group) else { return Proof::Missing };
            if stored.latest_of_group(group).is_some_and(|(latest, _)| origin < latest) {
                return self.attestation.sign_ended_generation(self.store, group, origin, position);
            }
            return self.attestation.sign_state(group, origin, position);
        }
        let is_signer_valid = |proof: &Bytes| {
            let signer = BatchProof::decode(proof.clone()).map(|p| p.node);
            signer.is_ok_and(|node| {
                self.attestation.may_sign(&view, group, node)
                    || self.attestation.may_sign_during_recovery(&view, group, node)
            })
        };
        // No peer would accept the signature of a former voter. An unsigned state is not served
        // even while the cluster forms, because the peer may already know a voter's key.
        read_state_proof(self.store, origin, group, position)
            .filter(is_signer_valid)
            .map_or(Proof::Missing, Proof::Present)
    }
}
