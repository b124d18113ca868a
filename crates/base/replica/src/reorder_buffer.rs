//! A bounded buffer for out-of-order frames, which wait until the gap before them is filled.

use std::collections::BTreeMap;

use crate::{Frame, NodeId, Origin};

/// Maximum frames per origin: what a busy Raft group commits within two round trips.
const FRAMES_MAX: usize = 256;
/// Maximum bytes across all origins. Dropped frames are pulled later.
const BYTES_MAX: usize = 64 << 20;
/// The fixed cost of a frame. Counting empty frames also bounds the number of origins.
const FRAME_OVERHEAD: usize = 256;

/// Out-of-order frames, by origin and start position.
#[derive(Debug, Default)]
pub(crate) struct ReorderBuffer {
    frames: BTreeMap<Origin, BTreeMap<u64, (NodeId, Frame)>>,
    bytes: usize,
}

fn cost(frame: &Frame) -> usize {
    frame.size() + frame.trace.as_ref().map_or(0, String::len) + FRAME_OVERHEAD
}

impl ReorderBuffer {
    /// Buffers a frame. If the buffer is full, drops it or the origin's farthest frame and returns
    /// false.
    pub(crate) fn insert(&mut self, from: NodeId, frame: Frame) -> bool {
        if self.bytes + cost(&frame) > BYTES_MAX {
            return false;
        }
        let buffered = self.frames.entry(frame.origin).or_default();
        if buffered.get(&frame.after).is_some_and(|(_, kept)| kept.upto >= frame.upto) {
            return true;
        }
        self.bytes += cost(&frame);
        let shorter = buffered.insert(frame.after, (from, frame));
        let farthest = if buffered.len() > FRAMES_MAX { buffered.pop_last() } else { None };
        let dropped = farthest.map(|(_, kept)| kept);
        let fits = dropped.is_none();
        for (_, frame) in shorter.into_iter().chain(dropped) {
            self.bytes -= cost(&frame);
        }
        fits
    }

    /// Removes the next frame that directly follows position `merged`, discarding obsolete ones.
    pub(crate) fn pop_ready(&mut self, origin: Origin, merged: u64) -> Option<(NodeId, Frame)> {
        let buffered = self.frames.get_mut(&origin)?;
        while let Some(first) = buffered.first_entry()
            && *first.key() <= merged
        {
            let (from, frame) = first.remove();
            self.bytes -= cost(&frame);
            if frame.upto > merged {
                return Some((from, frame));
            }
        }
        if buffered.is_empty() {
            self.frames.remove(&origin);
        }
        None
    }

    /// Returns true if frames of `origin` are waiting for a gap to be filled.
    pub(crate) fn has_gap(&self, origin: Origin) -> bool {
        self.frames.contains_key(&origin)
    }

    /// Drops the frames of origins for which `keep` returns false.
    pub(crate) fn retain(&mut self, insert: impl Fn(&Origin) -> bool) {
        self.frames.retain(|origin, _| insert(origin));
        let remaining = self.frames.values().flat_map(BTreeMap::values);
        self.bytes = remaining.map(|(_, frame)| cost(frame)).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GroupId;

    const ORIGIN: Origin = Origin::Group { group: GroupId(1), generation: 0 };

    fn frame(after: u64, upto: u64) -> Frame {
        Frame { origin: ORIGIN, after, upto, records: Vec::new(), trace: None, proof: None }
    }

    #[test]
    fn releases_frames_in_order() {
        let mut buffer = ReorderBuffer::default();
        for f in [frame(5, 6), frame(3, 4), frame(4, 5), frame(9, 10), frame(3, 4)] {
            assert!(buffer.insert(NodeId(1), f));
        }
        assert_eq!(buffer.pop_ready(ORIGIN, 2), None, "the gap is still open");
        assert!(buffer.has_gap(ORIGIN));
        let mut merged = 3;
        while let Some((_, f)) = buffer.pop_ready(ORIGIN, merged) {
            assert_eq!(f.after, merged);
            merged = f.upto;
        }
        assert_eq!(merged, 6);
        assert_eq!(buffer.pop_ready(ORIGIN, 10), None, "obsolete frames are dropped");
        assert!(!buffer.has_gap(ORIGIN));
        assert_eq!(buffer.bytes, 0);
    }

    #[test]
    fn drops_farthest_frame_when_full() {
        let mut buffer = ReorderBuffer::default();
        let kept = (0..2_000).filter(|n| buffer.insert(NodeId(1), frame(*n, *n + 1))).count();
        assert_eq!(kept, FRAMES_MAX);
        assert_eq!(
            buffer.pop_ready(ORIGIN, 0).map(|(_, f)| f.upto),
            Some(1),
            "the nearest frames are kept"
        );
        assert_eq!(buffer.bytes, (FRAMES_MAX - 1) * FRAME_OVERHEAD);
        buffer.retain(|_| false);
        assert_eq!(buffer.bytes, 0);
    }

    #[test]
    fn byte_limit_spans_all_origins() {
        let mut buffer = ReorderBuffer::default();
        let kept = |group| {
            let origin = Origin::Group { group: GroupId(group), generation: 0 };
            let trace = Some("x".repeat(BYTES_MAX / 4));
            buffer.insert(NodeId(1), Frame { origin, trace, ..frame(5, 6) })
        };
        assert_eq!((0..5).map(kept).collect::<Vec<_>>(), [true, true, true, false, false]);
    }
}
