//! Wire formats of signatures over frames, group states and node-local records.

use bytes::{Buf, Bytes};
use prost::{
    Message as _,
    encoding::{
        DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
    },
};
use tidegate_authn::{
    NodeKey,
    merkle::{self, Hash},
};
use tidegate_replica::{Frame, NodeId, Origin, Record};

/// The domain separation label for a Raft group's frames.
pub(super) const BATCH_PURPOSE: &str = "tidegate batch v1";
/// The domain separation label for node-local records.
pub(super) const RECORD_PURPOSE: &str = "tidegate own v1";

/// The protobuf tag of the proof in a record's value. It is the last field, and ordinary decoders
/// skip it.
const PROOF_FIELD: u32 = 1_000;

/// The length of the public key prefix that serves as the key ID.
pub(super) const KEY_ID_BYTES: usize = 8;

/// A signature over a Raft group's frame and its state at the end of that frame.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BatchProof {
    /// The signer.
    #[prost(uint64, tag = "1")]
    pub(super) node: u64,
    /// The signer's key ID.
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) key: Bytes,
    /// The signature over the root of a Merkle tree of frames.
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) signature: Bytes,
    /// The frame's leaf index.
    #[prost(uint32, tag = "4")]
    pub(super) index: u32,
    /// The number of leaves.
    #[prost(uint32, tag = "5")]
    pub(super) size: u32,
    /// The concatenated sibling hashes from the leaf to the root.
    #[prost(bytes = "bytes", tag = "6")]
    pub(super) path: Bytes,
    /// The hash of the group's state at the end of the frame.
    #[prost(bytes = "bytes", tag = "7")]
    pub state: Bytes,
    /// The frame's start position. Only set when the proof is used without its frame.
    #[prost(uint64, tag = "8")]
    pub(super) after: u64,
    /// The hash of the frame's records. Only set when the proof is used without its frame.
    #[prost(bytes = "bytes", tag = "9")]
    pub(super) records: Bytes,
}

/// A signature over one node-local record.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RecordProof {
    /// The signer's key ID.
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Bytes,
    /// The signature over the root of a Merkle tree of records.
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) signature: Bytes,
    /// The record's leaf index.
    #[prost(uint32, tag = "3")]
    pub(super) index: u32,
    /// The number of leaves.
    #[prost(uint32, tag = "4")]
    pub(super) size: u32,
    /// The concatenated sibling hashes from the leaf to the root.
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) path: Bytes,
}

/// Returns the ID of a public key.
pub(super) fn key_id(public: &[u8]) -> Bytes {
    Bytes::copy_from_slice(public.get(..KEY_ID_BYTES).unwrap_or(public))
}

pub(super) fn path_bytes(path: &[Hash]) -> Bytes {
    path.concat().into()
}

/// Computes the root from a leaf and its path. Returns `None` if the path is invalid.
pub(super) fn merkle_root(leaf: Hash, index: u32, size: u32, path: &Bytes) -> Option<Hash> {
    let hashes: Vec<Hash> =
        path.chunks(32).map(|hash| hash.try_into().ok()).collect::<Option<_>>()?;
    merkle::root_from_path(leaf, index.try_into().ok()?, size.try_into().ok()?, &hashes)
}

/// Encodes a record's metadata: its liveness, stamp and sequence number.
fn record_header(record: &Record) -> [u8; 25] {
    let mut record_header = [u8::from(record.value.is_some()); 25];
    let numbers = [record.stamp.epoch, record.stamp.revision, record.dot.sequence];
    let (_, slots) = record_header.split_at_mut(1);
    for (out, number) in slots.as_chunks_mut::<8>().0.iter_mut().zip(numbers) {
        *out = number.to_be_bytes();
    }
    record_header
}

/// Hashes the metadata, keys and values of a frame's records.
pub(super) fn records_hash(records: &[Record]) -> Hash {
    let headers: Vec<[u8; 25]> = records.iter().map(record_header).collect();
    let parts = headers.iter().zip(records).flat_map(|(record_header, record)| {
        [&record_header[..], &record.key[..], record.value.as_deref().unwrap_or_default()]
    });
    merkle::leaf(parts)
}

/// Returns a frame's Merkle leaf, which covers its range, its records and the resulting state.
pub(super) fn frame_leaf(
    origin: Origin,
    after: u64,
    upto: u64,
    records: &[u8],
    state: &[u8],
) -> Hash {
    merkle::leaf([
        &origin.to_bytes()[..],
        &after.to_be_bytes(),
        &upto.to_be_bytes(),
        records,
        state,
    ])
}

/// Computes [`frame_leaf`] from a whole frame.
pub(super) fn leaf_for_frame(frame: &Frame, state: &[u8]) -> Hash {
    let records = records_hash(&frame.records);
    frame_leaf(frame.origin, frame.after, frame.upto, &records, state)
}

/// Signs a single frame as `node` of the cluster with ID `cluster`. `state` is the group's state
/// hash after the frame. Used by simulated peers; real nodes sign whole commit steps.
pub fn sign_frame(key: &NodeKey, node: NodeId, cluster: &str, frame: &mut Frame, state: &Hash) {
    let root = merkle::root(&[leaf_for_frame(frame, state)]);
    let proof = BatchProof {
        node: node.0,
        key: key_id(&key.public()),
        signature: Bytes::copy_from_slice(&key.sign(BATCH_PURPOSE, &[cluster.as_bytes(), &root])),
        size: 1,
        state: Bytes::copy_from_slice(state),
        after: frame.after,
        records: Bytes::copy_from_slice(&records_hash(&frame.records)),
        ..BatchProof::default()
    };
    frame.proof = Some(proof.encode_to_vec().into());
}

/// Returns the Merkle leaf of a node-local record. `payload` is its value without the proof.
pub(super) fn record_leaf(record: &Record, payload: &[u8]) -> Hash {
    merkle::leaf([&record.dot.origin.to_bytes()[..], &record_header(record), &record.key, payload])
}

/// Appends a proof to a value.
pub(super) fn append_proof(payload: &[u8], proof: &RecordProof) -> Bytes {
    let proof = proof.encode_to_vec();
    let mut value = payload.to_vec();
    encode_key(PROOF_FIELD, WireType::LengthDelimited, &mut value);
    encode_varint(proof.len() as u64, &mut value);
    value.extend(proof);
    value.into()
}

/// Splits a value into its payload and its proof, if it has one.
pub fn split_proof(value: &Bytes) -> (Bytes, Option<RecordProof>) {
    let mut rest = value.clone();
    while rest.has_remaining() {
        let offset = value.len() - rest.remaining();
        let Ok((field, kind)) = decode_key(&mut rest) else { break };
        if field == PROOF_FIELD && kind == WireType::LengthDelimited {
            let is_last_field =
                decode_varint(&mut rest).is_ok_and(|len| len == rest.remaining() as u64);
            let proof = RecordProof::decode(rest).ok().filter(|_| is_last_field);
            let payload = if proof.is_some() { value.slice(..offset) } else { value.clone() };
            return (payload, proof);
        }
        if skip_field(kind, field, &mut rest, DecodeContext::default()).is_err() {
            break;
        }
    }
    (value.clone(), None)
}
