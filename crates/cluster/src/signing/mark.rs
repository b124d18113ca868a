//! A node's signatures over its store counters and log histories.

use bytes::Bytes;
use tidegate_authn::verify_signature;
use tidegate_proto::peer::v1::{SignedHistory, StoreMark};
use tidegate_replica::GroupId;

use super::{Attestation, cluster, key_id, proof::KEY_ID_BYTES};

/// The purpose of a mark's signature.
const STORE: &str = "tidegate store v1";
/// The purpose of a history's signature.
const HISTORY: &str = "tidegate history v1";

fn mark_bytes(mark: &StoreMark) -> Vec<u8> {
    let words = [mark.node, mark.count, mark.run, mark.time, u64::from(mark.ends), mark.began];
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}

fn history_bytes(signed: &SignedHistory) -> Vec<u8> {
    [&signed.group.to_be_bytes(), &signed.generation.to_be_bytes(), &signed.history[..]].concat()
}

impl Attestation {
    /// Gives the key's id and the signature. `None`: the directory does not name the key yet.
    fn sign_bytes(&self, purpose: &str, bytes: &[u8]) -> Option<(Bytes, Bytes)> {
        let view = self.views.load();
        let signature =
            self.is_known(&view).then(|| self.key.sign(purpose, &[&cluster(&view), bytes]))?;
        Some((key_id(&self.key.public()), Bytes::copy_from_slice(&signature)))
    }

    fn verifies(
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
            verify_signature(&key.public, purpose, &[&cluster(&view), bytes], signature)
        })
    }

    /// Signs what this node says of its store. `None`: the directory does not name its key yet.
    pub fn sign_mark(&self, mark: &StoreMark) -> Option<StoreMark> {
        let (key, signature) = self.sign_bytes(STORE, &mark_bytes(mark))?;
        Some(StoreMark { key, signature, ..*mark })
    }

    /// True if the node that a mark names has signed it.
    pub fn has_signed(&self, mark: &StoreMark) -> bool {
        self.verifies(mark.node, &mark.key, STORE, &mark_bytes(mark), &mark.signature)
    }

    /// Signs a history of this node. `None`: the directory does not name its key yet.
    pub(crate) fn sign_history(&self, history: SignedHistory) -> Option<SignedHistory> {
        let (key, signature) = self.sign_bytes(HISTORY, &history_bytes(&history))?;
        Some(SignedHistory { key, signature, ..history })
    }

    /// True if a voter of its group has signed a history.
    pub(crate) fn is_voters_history(&self, signed: &SignedHistory) -> bool {
        let SignedHistory { node, group, key, signature, .. } = signed;
        self.speaks(&self.views.load(), GroupId(*group), *node)
            && self.verifies(*node, key, HISTORY, &history_bytes(signed), signature)
    }
}
