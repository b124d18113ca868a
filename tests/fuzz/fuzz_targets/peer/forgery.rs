//! The changes that the attacker makes to a genuine frame.

use arbitrary::Arbitrary;
use bytes::Bytes;
use prost::{Message as _, encoding};
use tidegate_cluster::attestation::proof::split_proof;
use tidegate_replica::{Frame, Record, Stamp};

use crate::history::{self, ATTACKER, History};

/// The Protobuf field of a node-local record that has its signature.
const PROOF_FIELD: u32 = 1_000;

/// Replaces a range of bytes.
#[derive(Arbitrary, Debug)]
pub struct Splice {
    offset: u16,
    removed: u8,
    inserted: Vec<u8>,
}

impl Splice {
    pub fn apply(&self, bytes: &[u8]) -> Bytes {
        let (head, tail) = bytes.split_at(usize::from(self.offset) % (bytes.len() + 1));
        let tail = tail.get(self.removed.into()..).unwrap_or_default();
        [head, &self.inserted, tail].concat().into()
    }
}

/// Returns a small position or one of the highest, which are the ones that matter.
fn position(number: i8) -> u64 {
    i64::from(number % 10).cast_unsigned()
}

#[derive(Arbitrary, Debug)]
pub enum Edit {
    Record(u8, RecordEdit),
    RemoveRecord(u8),
    /// Adds any record of the history.
    AddRecord(u8),
    Range(i8, i8),
    Origin(u8),
    Proof(Splice),
    RemoveProof,
    /// Signs the frame, as the group's whole state, with the attacker's own key.
    Sign,
}

#[derive(Arbitrary, Debug)]
pub enum RecordEdit {
    Delete,
    /// Moves the record to another write, with a matching stamp.
    Move(i8),
    Stamp(i8, i8),
    Key(Splice),
    Value(Splice),
    /// Changes the signature inside a node-local record, and corrects that field's length.
    Proof(Splice),
}

impl Edit {
    /// Changes a frame. Returns `None` if the frame has nothing that this edit applies to.
    pub fn apply(&self, frame: &mut Frame, history: &History) -> Option<()> {
        let count = frame.records.len();
        let index = |number: &u8| usize::from(*number).checked_rem(count);
        match self {
            Self::Record(number, edit) => edit.apply(&mut frame.records[index(number)?])?,
            Self::RemoveRecord(number) => drop(frame.records.remove(index(number)?)),
            Self::AddRecord(number) => frame.records.push(history.record(*number)),
            Self::Range(after, upto) => {
                frame.after = position(*after);
                frame.upto = position(*upto);
            }
            Self::Origin(log) => frame.origin = history.log(*log).origin,
            Self::Proof(splice) => frame.proof = Some(splice.apply(frame.proof.as_ref()?)),
            Self::RemoveProof => frame.proof = None,
            Self::Sign => {
                let state = frame.records.clone();
                history::sign(ATTACKER, frame, &state);
            }
        }
        Some(())
    }
}

impl RecordEdit {
    fn apply(&self, record: &mut Record) -> Option<()> {
        match self {
            Self::Delete => record.value = None,
            Self::Move(sequence) => {
                record.dot.sequence = position(*sequence);
                record.stamp.revision = position(*sequence);
            }
            Self::Stamp(epoch, revision) => {
                record.stamp = Stamp { epoch: position(*epoch), revision: position(*revision) };
            }
            Self::Key(splice) => record.key = splice.apply(&record.key),
            Self::Value(splice) => record.value = Some(splice.apply(record.value.as_ref()?)),
            Self::Proof(splice) => {
                let (payload, proof) = split_proof(record.value.as_ref()?);
                let proof = splice.apply(&proof?.encode_to_vec());
                let mut value = payload.to_vec();
                encoding::bytes::encode(PROOF_FIELD, &proof, &mut value);
                record.value = Some(value.into());
            }
        }
        Some(())
    }
}
