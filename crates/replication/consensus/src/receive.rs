//! Reassembly of a snapshot from its parts.

use bytes::Bytes;

use crate::wire::SnapshotProto;

/// Maximum snapshot size. A Raft group's state has to fit in memory anyway.
const BYTES_MAX: usize = 4 << 30;

/// A partially received snapshot.
#[derive(Debug, Default)]
pub(crate) struct SnapshotReceiver {
    head: Option<SnapshotProto>,
    chunks: Vec<Bytes>,
    bytes: usize,
}

/// The reason a part was rejected. The sender restarts the transfer.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PartError {
    #[error("received snapshot chunk {got}, expected chunk {expected}")]
    OutOfOrder { got: u64, expected: u64 },
    #[error("snapshot exceeds {BYTES_MAX} bytes")]
    TooLarge,
}

impl SnapshotReceiver {
    /// Adds a part, and returns all chunks once the last part arrives. Skips known chunks, which
    /// are resent in parts of another size if a response was lost.
    pub(crate) fn push_part(
        &mut self,
        part: SnapshotProto,
    ) -> Result<Option<Vec<Bytes>>, PartError> {
        let (offset, is_last) = (part.offset, part.is_last);
        let (head, mut chunks) = split(part);
        let is_same_snapshot = self.head.as_ref() == Some(&head);
        if offset == 0 {
            *self = Self { head: Some(head), ..Self::default() };
        } else {
            let expected = if is_same_snapshot { self.chunks.len() as u64 } else { 0 };
            let known = expected.checked_sub(offset).and_then(|known| usize::try_from(known).ok());
            let known = known.ok_or(PartError::OutOfOrder { got: offset, expected })?;
            chunks.drain(..known.min(chunks.len()));
        }
        self.bytes += chunks.iter().map(Bytes::len).sum::<usize>();
        if self.bytes > BYTES_MAX {
            *self = Self::default();
            return Err(PartError::TooLarge);
        }
        self.chunks.extend(chunks);
        Ok(is_last.then(|| core::mem::take(self).chunks))
    }
}

/// Splits a part into the header shared by all parts and its own chunks.
fn split(mut part: SnapshotProto) -> (SnapshotProto, Vec<Bytes>) {
    let chunks = core::mem::take(&mut part.chunks);
    (SnapshotProto { offset: 0, is_last: false, ..part }, chunks)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(time: u64, offset: u64, is_last: bool, chunk: &'static str) -> SnapshotProto {
        SnapshotProto {
            time,
            offset,
            is_last,
            chunks: vec![chunk.into()],
            ..SnapshotProto::default()
        }
    }

    #[test]
    fn ignores_duplicate_parts() {
        let mut receiver = SnapshotReceiver::default();
        assert_eq!(receiver.push_part(part(1, 0, false, "a")), Ok(None));
        assert_eq!(receiver.push_part(part(1, 1, false, "b")), Ok(None));
        assert_eq!(
            receiver.push_part(part(1, 1, false, "b")),
            Ok(None),
            "duplicate parts are ignored"
        );
        assert_eq!(
            receiver.push_part(part(1, 2, true, "c")),
            Ok(Some(vec!["a".into(), "b".into(), "c".into()]))
        );
    }

    #[test]
    fn accepts_chunks_again_in_parts_of_another_size() {
        let mut receiver = SnapshotReceiver::default();
        let mut push = |offset, is_last, chunks: &[&'static str]| {
            let chunks = chunks.iter().copied().map(Bytes::from).collect();
            receiver.push_part(SnapshotProto { chunks, ..part(1, offset, is_last, "") }).unwrap()
        };
        assert_eq!(push(0, false, &["a"]), None);
        assert_eq!(push(1, false, &["b", "c"]), None);
        assert_eq!(push(1, false, &["b"]), None);
        assert_eq!(push(2, true, &["c", "d"]).unwrap().concat(), b"abcd");
    }

    #[test]
    fn rejects_parts_of_another_snapshot() {
        let mut receiver = SnapshotReceiver::default();
        assert_eq!(receiver.push_part(part(1, 0, false, "a")), Ok(None));
        assert_eq!(
            receiver.push_part(part(2, 1, true, "b")),
            Err(PartError::OutOfOrder { got: 1, expected: 0 })
        );
        assert_eq!(
            receiver.push_part(part(1, 2, true, "c")),
            Err(PartError::OutOfOrder { got: 2, expected: 1 })
        );
        assert_eq!(receiver.push_part(part(2, 0, true, "x")), Ok(Some(vec!["x".into()])));
    }
}
