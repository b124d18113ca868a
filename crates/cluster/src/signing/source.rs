//! The store as a catch-up source that supplies the signature for the final state.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message as _;
use tidegate_model::record::Placement;
use tidegate_replica::{GroupId, Header, NodeId, Origin, Proof, RangePage, Records};
use tidegate_store::{Batch, NodeStore, Tree};

use super::{Attestation, BatchProof};

/// A store, and what is known of who vouches for what is in it.
pub(crate) struct Vouched<'a> {
    pub(crate) store: &'a NodeStore,
    pub(crate) attestation: &'a Attestation,
}

fn key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, b"head")
}

/// Notes in the batch that brings a group to a position what vouches for its state there.
pub(crate) fn put_head(batch: &mut Batch, origin: Origin, position: u64, proof: &Bytes) {
    let Some(group) = origin.group() else { return };
    let mut row = BytesMut::with_capacity(21 + proof.len());
    row.put_slice(&origin.to_bytes());
    row.put_u64(position);
    row.put_slice(proof);
    batch.put(Tree::Meta, key(group), row.to_vec());
}

/// What vouches for the stored state of an origin, if it stands at this position.
fn head(store: &NodeStore, origin: Origin, group: GroupId, position: u64) -> Option<Bytes> {
    let mut row = match store.engine().get(Tree::Meta, &key(group)) {
        Ok(row) => row?,
        Err(error) => {
            tracing::error!(%error, %origin, "what vouches for a state can't be read");
            return None;
        }
    };
    if row.len() < 21 || row.split_to(13)[..] != origin.to_bytes() {
        return None;
    }
    (row.get_u64() == position).then_some(row)
}

impl Vouched<'_> {
    /// Gives the signer and the signed hash of a group's stored position. `None`: the store has no proof for it, or a recovery runs.
    pub(crate) fn signed_state(&self, group: GroupId) -> Option<(NodeId, Bytes)> {
        let view = self.attestation.views.load();
        let beside = self.attestation.beside.get();
        if beside.is_some_and(|beside| beside.recoveries.under_way(&view, group).is_some()) {
            return None;
        }
        let generation = view.directory.placement(group)?.generation();
        let origin = Origin::Group { group, generation };
        let proof = head(self.store, origin, group, self.store.position(origin).ok()?)?;
        BatchProof::decode(proof).ok().map(|proof| (NodeId(proof.node), proof.state))
    }
}

impl Records for Vouched<'_> {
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
        // What a node writes has its proof in each record.
        let Some(group) = origin.group() else { return Proof::Unneeded };
        let view = self.attestation.views.load();
        let past = |p: &Placement| matches!(origin, Origin::Group { generation, .. } if generation < p.generation());
        if self.attestation.keeps(group) {
            if view.directory.placement(group).is_some_and(past) {
                return self.attestation.sign_past(self.store, origin, position);
            }
            return self.attestation.sign_state(group, origin, position);
        }
        let votes = |proof: &Bytes| {
            let signer = BatchProof::decode(proof.clone()).map(|p| p.node);
            signer.is_ok_and(|node| {
                self.attestation.speaks(&view, group, node)
                    || self.attestation.spoke_last(&view, group, node)
            })
        };
        // The word of who votes no more is believed by nobody.
        match head(self.store, origin, group, position).filter(votes) {
            Some(proof) => Proof::There(proof),
            None if Attestation::is_signed(&view, group) => Proof::Missing,
            None => Proof::Unneeded,
        }
    }
}
