//! Signs replicated data, and verifies it before it reaches the gossip driver.
//!
//! A voter signs all frames of a commit step at once, together with the state hash that each
//! produces. The source of a catch-up supplies the signature for the final state. A node signs its
//! local records individually, inside each record. See
//! `docs/adr/0009-sign-replicated-data.md`.

pub mod proof;
mod source;
mod store_counter;
mod verify;

use core::time::Duration;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use tidegate_authn::{
    NodeKey, VerifiedSignatures,
    merkle::{self, Hash},
};
use tidegate_replica::{Frame, GroupId, NodeId, Origin, Proof, Record, SetHash};
use tidegate_service::View;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use crate::{
    freshness::{Freshness, max_staleness},
    recovery::{Recoveries, is_revoked_voter, phase},
    views::Views,
};
use tidegate_net::platform::Platform;

pub use proof::BatchProof;
use proof::{
    BATCH_PURPOSE, RECORD_PURPOSE, RecordProof, frame_leaf, key_id, leaf_for_frame, path_bytes,
    record_leaf, records_hash,
};
pub(crate) use source::{AttestedStore, put_state_proof};
pub use verify::RejectedFrame;
use verify::SuspectFrame;

/// The number of recent state hashes kept per group for signing. Catch-ups end at one of the latest
/// positions.
const STATES_MAX: usize = 1_024;
/// While the directory is at most this stale, a signer that it does not list is suspect.
const DIRECTORY_MAX_STALENESS: Duration = Duration::from_secs(2);
/// How long unknown nodes may sign the directory before an error is logged. A returning node sees
/// their signatures before it learns who they are.
const UNKNOWN_SIGNER_GRACE: Duration = Duration::from_secs(30);

/// The start position in a proof that covers only the live records of one ended generation.
const ENDED_GENERATION: u64 = u64::MAX;

/// The store key of the seed of this node's signing key.
const SEED_KEY: &str = "signing";

/// Loads the node's signing key from the store, generating one for a new store.
pub async fn signing_key(
    store: &NodeStore,
    platform: &dyn Platform,
) -> Result<NodeKey, StoreError> {
    let corrupt = |_| StoreError::Corrupt("invalid signing key seed".to_owned());
    if let Some(seed) = store.metadata(SEED_KEY)? {
        return NodeKey::from_seed(&seed).map_err(corrupt);
    }
    let mut seed = [0; 32];
    platform.entropy(&mut seed);
    store.committer().commit(&Batch::of(Tree::Store, SEED_KEY, seed.to_vec())).await?;
    NodeKey::from_seed(&seed).map_err(corrupt)
}

/// Signs this node's data and verifies data from peers.
#[derive(Debug)]
pub struct Attestation {
    me: NodeId,
    key: Arc<NodeKey>,
    views: Arc<Views>,
    platform: Arc<dyn Platform>,
    freshness: Arc<Freshness>,
    /// Recent state hashes of the groups in which this node votes, by position.
    states: Mutex<BTreeMap<GroupId, BTreeMap<u64, Hash>>>,
    verified: VerifiedSignatures,
    /// Configured peers that are trusted to send the directory without a verifiable signature. Only
    /// set while the node has no directory or was started with `--resync`.
    bootstrap_peers: Mutex<BTreeSet<u64>>,
    /// When an unknown signer of the directory was first seen, and whether that was logged. Cleared
    /// once the directory is fresh.
    unknown_signer: Mutex<Option<(Duration, bool)>>,
    /// The oldest suspect frame of each sender and Raft group.
    suspects: Mutex<BTreeMap<(NodeId, GroupId), SuspectFrame>>,
    /// Identifies the seeds of Raft groups that are in recovery.
    recoveries: Arc<Recoveries>,
}

impl Attestation {
    pub(crate) fn new(
        me: NodeId,
        key: Arc<NodeKey>,
        views: Arc<Views>,
        platform: Arc<dyn Platform>,
        freshness: Arc<Freshness>,
        recoveries: Arc<Recoveries>,
    ) -> Self {
        Self {
            me,
            key,
            views,
            platform,
            freshness,
            states: Mutex::default(),
            verified: VerifiedSignatures::default(),
            bootstrap_peers: Mutex::default(),
            unknown_signer: Mutex::default(),
            suspects: Mutex::default(),
            recoveries,
        }
    }

    /// Returns this node's signing key.
    pub fn key(&self) -> &Arc<NodeKey> {
        &self.key
    }

    /// Waits until the directory lists this node's signing key.
    pub async fn wait_until_registered(&self) {
        self.views.wait_until(|view| self.is_registered(view)).await;
    }

    /// Trusts these peers to send the directory until it is fresh.
    pub fn trust_bootstrap_peers(&self, bootstrap_peers: impl IntoIterator<Item = u64>) {
        self.bootstrap_peers.lock().extend(bootstrap_peers);
    }

    /// Returns true while the directory is being fetched from the configured peers, which ends once
    /// it is fresh.
    pub fn is_learning_directory(&self) -> bool {
        let mut bootstrap_peers = self.bootstrap_peers.lock();
        if !bootstrap_peers.is_empty() && self.is_directory_fresh() {
            tracing::info!("directory is up to date");
            bootstrap_peers.clear();
        }
        !bootstrap_peers.is_empty()
    }

    /// Returns true while `from` is a configured peer that is trusted to send the directory.
    pub fn is_bootstrap_peer(&self, from: NodeId) -> bool {
        self.is_learning_directory() && self.bootstrap_peers.lock().contains(&from.0)
    }

    /// Records that the directory was signed by an unknown node, and logs a fix if that persists.
    pub(crate) fn report_unknown_signer(&self, from: NodeId, signer: u64) {
        let now = self.platform.monotonic();
        let mut unknown_signer = self.unknown_signer.lock();
        if self.is_directory_fresh() {
            *unknown_signer = None;
            return;
        }
        let (since, is_reported) = unknown_signer.get_or_insert((now, false));
        if !*is_reported && now.saturating_sub(*since) >= UNKNOWN_SIGNER_GRACE {
            *is_reported = true;
            tracing::error!(
                %from,
                signer,
                "the directory is signed by a node that is not a known voter, and no roster \
                 proves it; list current nodes in `peers` and start this node with --resync"
            );
        }
    }

    /// Returns true if `node` is a current or outgoing voter of the group, or the seed of its
    /// recovery.
    fn may_sign(&self, view: &View, group: GroupId, node: u64) -> bool {
        view.directory.is_trusted_voter(node, group)
            || self.recoveries.seed(view, group) == Some(NodeId(node))
    }

    /// Returns true for a revoked voter while a recovery has halted its group. Nodes stopped
    /// accepting its data at different positions, and only its signature can bring them to a common
    /// base.
    fn may_sign_during_recovery(&self, view: &View, group: GroupId, node: u64) -> bool {
        let row = self.recoveries.in_progress(view, group);
        row.is_some_and(|row| row.phase < phase::CLOSED) && is_revoked_voter(view, group, node)
    }

    /// Creates an instance whose key is not in the directory.
    #[cfg(test)]
    pub(crate) fn unregistered(views: Arc<Views>, platform: Arc<dyn Platform>) -> Self {
        let key = Arc::new(NodeKey::from_seed(&[7; 32]).expect("valid seed"));
        Self::new(NodeId(1), key, views, platform, Arc::default(), Arc::default())
    }

    /// Returns true if the directory lists this node's key, so that its signatures can be verified.
    pub fn is_registered(&self, view: &View) -> bool {
        view.directory.signing_keys_of(self.me.0).any(|k| k.public[..] == self.key.public())
    }

    /// Returns true if a group's data must be signed, which is once any of its voters has a key.
    fn requires_signatures(view: &View, group: GroupId) -> bool {
        view.directory.placement(group).is_some_and(|p| {
            p.members().any(|n| view.directory.signing_keys_of(n).next().is_some())
        })
    }

    fn is_directory_fresh(&self) -> bool {
        let age =
            max_staleness(&self.freshness.load(), self.platform.monotonic(), &[GroupId::DIRECTORY]);
        age.is_some_and(|age| age <= DIRECTORY_MAX_STALENESS)
    }

    /// Records a group's state hashes by position, in ascending order.
    pub fn record_state_hashes(
        &self,
        group: GroupId,
        states: impl IntoIterator<Item = (u64, Hash)>,
    ) {
        let mut all = self.states.lock();
        let hashes = all.entry(group).or_default();
        hashes.extend(states);
        while hashes.len() > STATES_MAX {
            hashes.pop_first();
        }
    }

    /// Returns a group's recent state hashes by position. Only a voter has any.
    pub fn state_hashes(&self, group: GroupId) -> BTreeMap<u64, Hash> {
        self.states.lock().get(&group).cloned().unwrap_or_default()
    }

    /// Discards a group's state hashes.
    pub fn clear_state_hashes(&self, group: GroupId) {
        self.states.lock().remove(&group);
    }

    /// Returns true if this node computes the group's state from its own log.
    fn has_state_hashes(&self, group: GroupId) -> bool {
        self.states.lock().contains_key(&group)
    }

    fn state(&self, group: GroupId, position: u64) -> Option<Hash> {
        self.states.lock().get(&group)?.get(&position).copied()
    }

    fn batch_proof(&self, view: &View, leaves: &[Hash]) -> BatchProof {
        let root = merkle::root(leaves);
        let signature = self.key.sign(BATCH_PURPOSE, &[view.cluster_id().as_bytes(), &root]);
        BatchProof {
            node: self.me.0,
            key: key_id(&self.key.public()),
            signature: Bytes::copy_from_slice(&signature),
            size: u32::try_from(leaves.len()).unwrap_or(u32::MAX),
            ..BatchProof::default()
        }
    }

    /// Signs all frames of one commit step with a single signature. Does nothing until this node's
    /// key is registered.
    pub(crate) fn sign_frames(&self, group: GroupId, frames: &mut [Frame]) {
        let view = self.views.load();
        if !self.is_registered(&view) {
            return;
        }
        let states: Option<Vec<Hash>> =
            frames.iter().map(|frame| self.state(group, frame.upto)).collect();
        // Without the hashes, leave the frames unsigned. Peers then pull, and get a signature over
        // the state.
        let Some(states) = states else { return };
        let leaves: Vec<Hash> =
            frames.iter().zip(&states).map(|(frame, state)| leaf_for_frame(frame, state)).collect();
        let proof = self.batch_proof(&view, &leaves);
        for (n, (frame, state)) in frames.iter_mut().zip(&states).enumerate() {
            let mut proof = proof.clone();
            proof.index = u32::try_from(n).unwrap_or(u32::MAX);
            proof.path = path_bytes(&merkle::path(&leaves, n));
            proof.state = Bytes::copy_from_slice(state);
            frame.proof = Some(proof.encode_to_vec().into());
        }
    }

    /// Signs, as a voter, the group's state at `position`.
    fn sign_state(&self, group: GroupId, origin: Origin, position: u64) -> Proof {
        self.sign_hash(group, origin, (position, position), || self.state(group, position))
    }

    /// Signs the hash that `state` computes, as that of `origin` at `position`.
    fn sign_hash(
        &self,
        group: GroupId,
        origin: Origin,
        (after, position): (u64, u64),
        state: impl FnOnce() -> Option<Hash>,
    ) -> Proof {
        let view = self.views.load();
        if !self.is_registered(&view) {
            return if Self::requires_signatures(&view, group) {
                Proof::Missing
            } else {
                Proof::NotRequired
            };
        }
        let Some(state) = state() else { return Proof::Missing };
        let records = records_hash(&[]);
        let leaf = frame_leaf(origin, after, position, &records, &state);
        let mut proof = self.batch_proof(&view, &[leaf]);
        proof.state = Bytes::copy_from_slice(&state);
        proof.after = after;
        proof.records = Bytes::copy_from_slice(&records);
        Proof::Present(proof.encode_to_vec().into())
    }

    /// Signs, as a voter, the live records of an ended generation. They are hashed separately,
    /// because they form a complete state only together with later generations.
    fn sign_ended_generation(
        &self,
        store: &NodeStore,
        group: GroupId,
        origin: Origin,
        end: u64,
    ) -> Proof {
        self.sign_hash(group, origin, (ENDED_GENERATION, end), || {
            let page = store.page(origin, 0, usize::MAX);
            let page = page.inspect_err(|error| tracing::error!(%error, "failed to read records"));
            let mut live_hash = SetHash::default();
            page.ok()?.records.iter().for_each(|record| live_hash.add(record));
            Some(live_hash.to_bytes())
        })
    }

    /// Signs node-local records with a single signature. The key need not be registered yet,
    /// because peers can verify the records later. Does nothing while the cluster ID is unknown.
    pub(crate) fn sign_local_records(&self, records: &mut [Record]) {
        let view = self.views.load();
        if records.is_empty() || view.directory.cluster().is_none() {
            return;
        }
        let leaf = |r: &Record| record_leaf(r, r.value.as_deref().unwrap_or_default());
        let leaves: Vec<Hash> = records.iter().map(leaf).collect();
        let signature =
            self.key.sign(RECORD_PURPOSE, &[view.cluster_id().as_bytes(), &merkle::root(&leaves)]);
        for (n, record) in records.iter_mut().enumerate() {
            let Some(payload) = &record.value else { continue };
            let proof = RecordProof {
                key: key_id(&self.key.public()),
                signature: Bytes::copy_from_slice(&signature),
                index: u32::try_from(n).unwrap_or(u32::MAX),
                size: u32::try_from(leaves.len()).unwrap_or(u32::MAX),
                path: path_bytes(&merkle::path(&leaves, n)),
            };
            record.value = Some(proof::append_proof(payload, &proof));
        }
    }
}

/// Returns true if a proof covers only one ended generation, and not the whole state.
pub(crate) fn is_ended_generation(proof: &Bytes) -> bool {
    BatchProof::decode(proof.clone()).is_ok_and(|proof| proof.after == ENDED_GENERATION)
}

/// Returns the state hash that a proof attests.
pub(crate) fn signed_state_hash(proof: &Bytes) -> Option<Bytes> {
    BatchProof::decode(proof.clone()).ok().map(|proof| proof.state)
}

#[cfg(test)]
pub(crate) mod tests;
