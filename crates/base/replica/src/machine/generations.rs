//! Generations of recovered Raft groups. Each ends at a sequence, and later writes are discarded.

use std::collections::BTreeMap;

use super::Replica;
use crate::{Clock, GroupId, Origin};

impl Replica {
    /// Sets the last sequence of each ended generation.
    ///
    /// From now on, writes past a generation's end are rejected. A generation is accepted only once
    /// all earlier ones are complete, because its frames do not cover them.
    pub fn set_ended(&mut self, ended: BTreeMap<GroupId, Vec<u64>>) {
        self.ended = ended;
        let ended = &self.ended;
        let is_open = |origin: &Origin| match origin {
            Origin::Group { group, generation } => {
                ended.get(group).is_none_or(|ends| ends.len() <= generation_index(*generation))
            }
            Origin::Node { .. } => true,
        };
        // Pulls and buffered frames may extend past the end.
        self.pulls.retain(is_open);
        self.reorder_buffer.retain(is_open);
    }

    /// Returns the last valid sequence of an origin, or `u64::MAX` if it has not ended.
    pub(super) fn end_of(&self, origin: Origin) -> u64 {
        let Origin::Group { group, generation } = origin else { return u64::MAX };
        let end = self.ended.get(&group).and_then(|ends| ends.get(generation_index(generation)));
        end.copied().unwrap_or(u64::MAX)
    }

    /// Returns true if all earlier generations of the origin's group are complete.
    pub(super) fn has_earlier_generations(&self, origin: Origin) -> bool {
        let Origin::Group { group, generation } = origin else { return true };
        let ends = self.ended.get(&group).map_or_default(Vec::as_slice);
        (0..generation)
            .zip(ends)
            .all(|(generation, end)| self.merged.get(Origin::Group { group, generation }) >= *end)
    }

    /// Returns true if a peer has more of an earlier generation than this node. A new node sees
    /// that before it learns from the directory where generations ended.
    pub(super) fn lacks_previous_generation(&self, origin: Origin, theirs: &Clock) -> bool {
        let Origin::Group { group, generation } = origin else { return false };
        (0..generation)
            .map(|generation| Origin::Group { group, generation })
            .any(|earlier| self.merged.get(earlier) < theirs.get(earlier).min(self.end_of(earlier)))
    }

    /// Returns true if this node has writes of the origin's group that a state at `origin` cannot
    /// contain, because a recovery discarded them or they belong to a later generation.
    pub(super) fn has_writes_outside(&self, origin: Origin) -> bool {
        let Origin::Group { group, generation } = origin else { return false };
        self.merged.iter().any(|(other, position)| {
            matches!(other, Origin::Group { group: same, generation: merged }
                if same == group && (merged > generation || position > self.end_of(other)))
        })
    }

    /// Returns true if a frame of `origin` that ends at `upto` may be merged.
    pub(super) fn accepts(&self, origin: Origin, upto: u64) -> bool {
        upto <= self.end_of(origin)
            && self.has_earlier_generations(origin)
            && self.can_track(origin)
    }
}

fn generation_index(generation: u32) -> usize {
    usize::try_from(generation).unwrap_or(usize::MAX)
}
