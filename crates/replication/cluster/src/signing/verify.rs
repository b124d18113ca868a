//! Verifies the signatures of a gossip message, on the task of the peer's stream.

use core::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tidegate_authn::{
    merkle::{self, Hash},
    verify_signature,
};
use tidegate_base::AccountId;
use tidegate_model::Key;
use tidegate_replica::{Continuation, Dot, Frame, GroupId, Message, NodeId, Origin, Record};
use tidegate_service::View;

use super::{
    Attestation, BatchProof,
    proof::{
        self, BATCH_PURPOSE, RECORD_PURPOSE, frame_leaf, merkle_root, record_leaf, records_hash,
    },
};

/// A frame that failed verification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedFrame {
    /// The position that the frame claims to reach.
    pub dot: Dot,
    /// Why the frame is a forgery, or `None` if its sender may be honest.
    pub reason: Option<String>,
}

/// A frame that was rejected because its signer is not a voter. It is not a forgery if the signer
/// became one in a change that has not arrived yet.
#[derive(Debug)]
pub(super) struct SuspectFrame {
    dot: Dot,
    signer: u64,
    /// The monotonic time of its arrival.
    received: Duration,
}

/// The reason for a forgery, or `None` if verification is not possible yet.
type VerifyError = Option<String>;

fn forged<T>(reason: impl Into<String>) -> Result<T, VerifyError> {
    Err(Some(reason.into()))
}

/// A signature and its claimed signer.
struct ClaimedSignature<'a> {
    node: u64,
    key: &'a Bytes,
    signature: &'a Bytes,
}

/// Validates a tombstone's stamp.
///
/// State hashes do not cover tombstones, so the stamp must match the tombstone's own write or it
/// could suppress later ones. A migrated account's revisions continue from their old value and can
/// only be bounded; a forgery within those bounds shows up in the next digest comparison.
fn check_stamp(view: &View, record: &Record) -> Result<(), VerifyError> {
    let Record { stamp, dot, value: None, key } = record else { return Ok(()) };
    let account = Key::account(key).and_then(|account| AccountId::from_u64(account).ok());
    let epoch =
        account.and_then(|a| view.directory.account(a)).map_or(0, |placement| placement.epoch);
    // A tombstone under a later epoch's key would evict the account from its current group.
    if Key::decode_at(key).is_some_and(|(key_epoch, _)| key_epoch != stamp.epoch) {
        return forged(format!("{dot} has a key from another epoch"));
    }
    let placement = account.and_then(|a| view.account(a).ok()).map(|state| state.placement());
    let base = placement
        .filter(|placement| placement.epoch == epoch && epoch == stamp.epoch)
        .and_then(|placement| placement.source.as_ref());
    if base.is_some_and(|home| stamp.revision > home.base.saturating_add(dot.sequence)) {
        return Err(None);
    }
    match stamp.epoch {
        0 if stamp.revision == dot.sequence => Ok(()),
        1.. if stamp.epoch > epoch => Err(None),
        1.. if stamp.revision >= dot.sequence => Ok(()),
        _ => forged(format!("{dot} has the stamp of another write")),
    }
}

/// Adds what the signer left out of a pushed frame's proof, so that it attests the state without
/// the frame.
fn complete_proof(proof: &mut BatchProof, frame: &Frame) {
    proof.after = frame.after;
    proof.records = Bytes::copy_from_slice(&records_hash(&frame.records));
}

/// Prepares a push that is accepted before this node knows a key of the group's voters. Peers may
/// know one already, and report a forgery if this node passes on data that they cannot verify.
fn prepare_unverified_push(frame: &mut Frame, hops: &mut u32) {
    match frame.proof.take().and_then(|bytes| BatchProof::decode(bytes).ok()) {
        Some(mut proof) => {
            complete_proof(&mut proof, frame);
            frame.proof = Some(proof.encode_to_vec().into());
        }
        // Only the first hop is relayed.
        None => *hops = 1,
    }
}

impl Attestation {
    /// Verifies a message from a peer. Completes the proof of an accepted frame, and prevents an
    /// unsigned one from being relayed.
    pub fn check(&self, from: NodeId, message: &mut Message) -> Result<(), RejectedFrame> {
        let (frame, page) = match message {
            Message::Push { frame, .. } => (frame, None),
            Message::PullReply { frame, next, .. } => (frame, Some(*next)),
            _ => return Ok(()),
        };
        let view = self.views.load();
        let dot = Dot { origin: frame.origin, sequence: frame.upto };
        // A Raft group's data cannot be verified until one of its voters has registered a key.
        let keyless_group = frame.origin.group().filter(|group| {
            view.directory.placement(*group).is_some() && !Self::requires_signatures(&view, *group)
        });
        let is_trusted = |group| {
            self.may_sign(&view, group, from.0)
                || (group == GroupId::DIRECTORY && self.is_bootstrap_peer(from))
        };
        if !keyless_group.is_none_or(is_trusted) {
            return Err(RejectedFrame { dot, reason: None });
        }
        if keyless_group.is_some() || !view.directory.has_signing_keys() {
            if let Message::Push { frame, hops } = message {
                prepare_unverified_push(frame, hops);
            }
            return Ok(());
        }
        let checked = match frame.origin {
            Origin::Group { group, .. } => self.check_group(&view, from, group, frame, page),
            Origin::Node { node, .. } => {
                self.check_local_records(&view, from, node, frame, page.is_none())
            }
        };
        checked.map_err(|reason| RejectedFrame { dot, reason })
    }

    /// Returns the suspect frames that a newer directory shows to be forgeries, with their senders.
    pub(crate) fn take_confirmed_forgeries(&self) -> Vec<(NodeId, RejectedFrame)> {
        // Load the view second, so that it is at least this fresh.
        let fresh_since = self.freshness.load().get(&GroupId::DIRECTORY).copied();
        let view = self.views.load();
        let mut forgeries = Vec::new();
        self.suspects.lock().retain(
            |&(from, group), &mut SuspectFrame { dot, signer, received }| {
                if fresh_since.is_none_or(|since| since <= received) {
                    return true;
                }
                // A voter's frames can still be in flight when it leaves or is revoked.
                let has_voted = view.directory.placement(group).is_some_and(|p| {
                    p.members().chain(p.former_voters.iter().map(|f| f.node)).any(|n| n == signer)
                });
                if !has_voted
                    && !self.may_sign(&view, group, signer)
                    && !view.is_unsupported(GroupId::DIRECTORY)
                {
                    let reason = format!("signed by n{signer}, which is not a voter of {group}");
                    forgeries.push((from, RejectedFrame { dot, reason: Some(reason) }));
                }
                false
            },
        );
        forgeries
    }

    /// Returns true if a rejoining node may upload this frame. Its own frames are accepted whole;
    /// those of other writers are truncated to their signed records.
    pub fn check_transferred(&self, from: NodeId, frame: &mut Frame) -> bool {
        let Origin::Node { node: writer, .. } = frame.origin else { return false };
        let view = self.views.load();
        if from != writer {
            // A gap could hide a denial. A writer that is still a member fills it in itself.
            let mut sequences: Vec<u64> = frame.records.iter().map(|r| r.dot.sequence).collect();
            sequences.sort_unstable();
            let has_left = view.directory.node(writer.0).is_none();
            let follow =
                |upto: u64, next: u64| if has_left || next - 1 <= upto { next } else { upto };
            frame.upto = sequences.into_iter().fold(frame.after, follow);
            frame.records.retain(|record| record.dot.sequence <= frame.upto);
        }
        frame.upto > frame.after
            && self.check_local_records(&view, from, writer, frame, false).is_ok()
    }

    fn check_group(
        &self,
        view: &View,
        from: NodeId,
        group: GroupId,
        frame: &mut Frame,
        page: Option<Continuation>,
    ) -> Result<(), VerifyError> {
        let is_bootstrap =
            group == GroupId::DIRECTORY && page.is_some() && self.is_bootstrap_peer(from);
        // The local directory does not list this group yet.
        if view.directory.placement(group).is_none() && !is_bootstrap {
            return Err(None);
        }
        if page.is_some() {
            for record in &frame.records {
                check_stamp(view, record)?;
            }
        }
        if page.is_some_and(|next| next != Continuation::Done) {
            // The records stay unpublished until the last page proves the resulting state.
            frame.proof = None;
            return Ok(());
        }
        let dot = Dot { origin: frame.origin, sequence: frame.upto };
        let Some(bytes) = &frame.proof else {
            // A voter signs only once it has seen its key registered.
            let is_old =
                (group == GroupId::DIRECTORY || page.is_some()) && view.positions.covers(dot);
            return if is_old || self.may_sign(view, group, from.0) {
                Err(None)
            } else {
                forged("missing signature")
            };
        };
        let Ok(mut proof) = BatchProof::decode(bytes.clone()) else {
            return forged("malformed signature");
        };
        if !is_bootstrap
            && !self.may_sign(view, group, proof.node)
            && !self.may_sign_during_recovery(view, group, proof.node)
        {
            if group == GroupId::DIRECTORY && page.is_some() {
                self.report_unknown_signer(from, proof.node);
            }
            if self.is_directory_fresh() {
                let (signer, received) = (proof.node, self.platform.monotonic());
                let suspect = SuspectFrame { dot, signer, received };
                self.suspects.lock().entry((from, group)).or_insert(suspect);
            }
            return Err(None);
        }
        if page.is_none() {
            complete_proof(&mut proof, frame);
        }
        let (upto, state) = (frame.upto, &proof.state);
        let leaf = frame_leaf(frame.origin, proof.after, upto, &proof.records, state);
        let root = merkle_root(leaf, proof.index, proof.size, &proof.path);
        let Some(root) = root else { return forged("invalid Merkle path") };
        let signed =
            ClaimedSignature { node: proof.node, key: &proof.key, signature: &proof.signature };
        if !is_bootstrap {
            self.check_signature(view, BATCH_PURPOSE, &root, &signed)?;
        }
        frame.proof = Some(proof.encode_to_vec().into());
        Ok(())
    }

    /// Verifies each node-local record. Only the writer and directory voters may push them, or send
    /// unsigned ones.
    fn check_local_records(
        &self,
        view: &View,
        from: NodeId,
        writer: NodeId,
        frame: &Frame,
        is_push: bool,
    ) -> Result<(), VerifyError> {
        let is_trusted =
            from == writer || view.directory.is_trusted_voter(from.0, GroupId::DIRECTORY);
        if is_push && !is_trusted {
            return forged(format!("{from} pushed records on behalf of {writer}"));
        }
        for record in &frame.records {
            let Some(value) = &record.value else {
                return forged(format!(
                    "{} is a deletion, which is not allowed in a node-local log",
                    record.dot
                ));
            };
            let (payload, proof) = proof::split_proof(value);
            let Some(proof) = proof else {
                if is_trusted {
                    continue;
                }
                // The sender may have received it like this from its writer.
                return Err(None);
            };
            let root =
                merkle_root(record_leaf(record, &payload), proof.index, proof.size, &proof.path);
            let Some(root) = root else {
                return forged(format!("{} has an invalid Merkle path", record.dot));
            };
            let signed =
                ClaimedSignature { node: writer.0, key: &proof.key, signature: &proof.signature };
            match self.check_signature(view, RECORD_PURPOSE, &root, &signed) {
                // The writer's key has not arrived yet.
                Err(None) if is_trusted => {}
                checked => checked?,
            }
            // The signature does not cover the proof's encoding, so a relay could pad it to use up
            // the writer's quota here. It is not accused, because the writer may have done that.
            if !is_trusted && *value != proof::append_proof(&payload, &proof) {
                return Err(None);
            }
        }
        Ok(())
    }

    /// Verifies a signature and caches the result, because one signature covers many items.
    fn check_signature(
        &self,
        view: &View,
        purpose: &str,
        root: &Hash,
        signed: &ClaimedSignature<'_>,
    ) -> Result<(), VerifyError> {
        let ClaimedSignature { node, key, signature } = signed;
        let mut keys = view.directory.signing_keys_of(*node);
        let signing_key =
            keys.find(|k| k.public.starts_with(key) && key.len() == proof::KEY_ID_BYTES);
        let Some(signing_key) = signing_key else { return Err(None) };
        // Signatures cover the cluster ID. A node that joins after a recovery gets the keys before
        // the cluster's record if that record was last written in a later generation.
        if view.directory.cluster().is_none() {
            return Err(None);
        }
        let cluster_bytes = view.cluster_id().as_bytes();
        let cache_key =
            merkle::leaf([purpose.as_bytes(), cluster_bytes, &signing_key.public, root, signature]);
        let verify =
            || verify_signature(&signing_key.public, purpose, &[cluster_bytes, root], signature);
        if !self.verified.is_valid(&cache_key, verify) {
            return forged(format!("invalid signature from n{node}"));
        }
        Ok(())
    }
}
