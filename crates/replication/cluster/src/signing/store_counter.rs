//! A node's signatures over its store counters, runs and log histories.

use bytes::Bytes;
use tidegate_authn::verify_signature;
use tidegate_proto::peer::v1::{
    ProveRunRequest, ProveRunResponse, SignedHistory, SignedStoreCounter,
};
use tidegate_replica::GroupId;

use super::{Attestation, key_id, proof::KEY_ID_BYTES};

/// The domain separation label for store counters.
const COUNTER_PURPOSE: &str = "tidegate store v1";
/// The domain separation label for proofs that a process is running.
const RUN_PURPOSE: &str = "tidegate run v1";
/// The domain separation label for log histories.
const HISTORY_PURPOSE: &str = "tidegate history v1";

fn counter_bytes(counter: &SignedStoreCounter) -> Vec<u8> {
    let fields = [
        counter.node,
        counter.count,
        counter.run,
        counter.time,
        u64::from(counter.is_final),
        counter.initial_count,
    ];
    fields.iter().flat_map(|field| field.to_be_bytes()).collect()
}

fn run_bytes(run: u64, challenge: u64) -> Vec<u8> {
    [run.to_be_bytes(), challenge.to_be_bytes()].concat()
}

fn history_bytes(signed: &SignedHistory) -> Vec<u8> {
    [&signed.group.to_be_bytes(), &signed.generation.to_be_bytes(), &signed.history[..]].concat()
}

impl Attestation {
    /// Returns the key ID and the signature, or `None` if this node's key is not registered yet.
    pub(crate) fn sign_bytes(&self, purpose: &str, bytes: &[u8]) -> Option<(Bytes, Bytes)> {
        let view = self.views.load();
        let signature = self
            .is_registered(&view)
            .then(|| self.key.sign(purpose, &[view.cluster_id().as_bytes(), bytes]))?;
        Some((key_id(&self.key.public()), Bytes::copy_from_slice(&signature)))
    }

    pub(crate) fn verify_bytes(
        &self,
        node: u64,
        id: &[u8],
        purpose: &str,
        bytes: &[u8],
        signature: &[u8],
    ) -> bool {
        let view = self.views.load();
        let mut keys = view.directory.signing_keys_of(node);
        let key = keys.find(|key| id.len() == KEY_ID_BYTES && key.public.starts_with(id));
        key.is_some_and(|key| {
            verify_signature(
                &key.public,
                purpose,
                &[view.cluster_id().as_bytes(), bytes],
                signature,
            )
        })
    }

    /// Signs this node's store counter. Returns `None` if its key is not registered yet.
    pub fn sign_counter(&self, counter: &SignedStoreCounter) -> Option<SignedStoreCounter> {
        let (key, signature) = self.sign_bytes(COUNTER_PURPOSE, &counter_bytes(counter))?;
        Some(SignedStoreCounter { key, signature, ..*counter })
    }

    /// Returns true if the counter is signed by the node that it names.
    pub fn verify_counter(&self, counter: &SignedStoreCounter) -> bool {
        self.verify_bytes(
            counter.node,
            &counter.key,
            COUNTER_PURPOSE,
            &counter_bytes(counter),
            &counter.signature,
        )
    }

    /// Signs that this node's `run` has seen a challenge. Returns `None` if its key is not
    /// registered yet.
    pub fn sign_run(&self, run: u64, challenge: u64) -> Option<ProveRunResponse> {
        let (key, signature) = self.sign_bytes(RUN_PURPOSE, &run_bytes(run, challenge))?;
        Some(ProveRunResponse { run, key, signature })
    }

    /// Returns true if the node that `request` names has signed its challenge.
    pub fn verify_run(&self, request: &ProveRunRequest, proof: &ProveRunResponse) -> bool {
        let bytes = run_bytes(proof.run, request.challenge);
        self.verify_bytes(request.node, &proof.key, RUN_PURPOSE, &bytes, &proof.signature)
    }

    /// Signs this node's history. Returns `None` if its key is not registered yet.
    pub(crate) fn sign_history(&self, history: SignedHistory) -> Option<SignedHistory> {
        let (key, signature) = self.sign_bytes(HISTORY_PURPOSE, &history_bytes(&history))?;
        Some(SignedHistory { key, signature, ..history })
    }

    /// Returns true if the history is signed by a voter of its Raft group.
    pub(crate) fn verify_history(&self, signed: &SignedHistory) -> bool {
        let SignedHistory { node, group, key, signature, .. } = signed;
        self.may_sign(&self.views.load(), GroupId(*group), *node)
            && self.verify_bytes(*node, key, HISTORY_PURPOSE, &history_bytes(signed), signature)
    }
}
