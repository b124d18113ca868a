//! Decides in which order holders are evicted.

use std::cmp::Reverse;

use super::holder::{Group, Owner};

/// This fraction (1/n) of a budget is never taken from the operator's account.
const OPERATOR_FRACTION: usize = 8;
/// This fraction (1/n) of a budget is never taken from another node.
const PEER_FRACTION: usize = 4;

/// All units that one holder has in a budget.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holding {
    /// Increases with the time of the holder's creation.
    pub(super) id: u64,
    pub(super) owner: Owner,
    /// True for a connection without a request.
    pub(super) is_idle: bool,
    pub(super) units: usize,
}

/// Orders the holdings of one owner, from the first to be evicted.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// Closing an idle connection interrupts nothing.
    Idle { id: u64 },
    /// The newest goes first, so that an overloaded principal still completes its transfers.
    Verified { size: Reverse<u32>, id: Reverse<u64> },
    /// The oldest goes first, so that a new client has time to show who it is.
    Unverified { size: Reverse<u32>, id: u64 },
}

impl Holding {
    fn rank(&self) -> Rank {
        // Sizes within a factor of two count as equal.
        let size = Reverse(self.units.max(1).ilog2());
        match self.owner.group {
            Group::Unverified => Rank::Unverified { size, id: self.id },
            _ if self.is_idle => Rank::Idle { id: self.id },
            _ => Rank::Verified { size, id: Reverse(self.id) },
        }
    }
}

/// A holding, and what its owner still has at one level when the holding's turn comes.
struct Candidate {
    holding: Holding,
    share: usize,
}

fn reserve(group: Group, capacity: usize) -> usize {
    match group {
        Group::Unverified | Group::Tenant(_) => 0,
        Group::Operator => capacity.div_ceil(OPERATOR_FRACTION),
        Group::Peer(_) => capacity.div_ceil(PEER_FRACTION),
        Group::Trusted => usize::MAX,
    }
}

/// Returns the holdings in the order in which repeatedly taking from the largest owner at each
/// level would evict them. Holdings within a reserve are left out.
///
/// An owner's share only shrinks as its holdings are taken. Sorting the holdings of siblings by
/// that share therefore merges their orders into their parent's.
pub(super) fn eviction_order(mut holdings: Vec<Holding>, capacity: usize) -> Vec<Holding> {
    holdings.retain(|holding| holding.units > 0);
    holdings.sort_by_key(|holding| (holding.owner, holding.rank()));
    let mut candidates: Vec<_> =
        holdings.into_iter().map(|holding| Candidate { holding, share: 0 }).collect();
    for level in (1..=Owner::LEVELS).rev() {
        for owned in by_owner(&mut candidates, level) {
            let mut share: usize = owned.iter().map(|candidate| candidate.holding.units).sum();
            for candidate in owned {
                let group = candidate.holding.owner.group;
                let reserved = if level == 1 { reserve(group, capacity) } else { 0 };
                candidate.share = share.saturating_sub(reserved);
                share -= candidate.holding.units;
            }
        }
        for siblings in by_owner(&mut candidates, level - 1) {
            siblings.sort_by_key(|candidate| (Reverse(candidate.share), candidate.holding.id));
        }
    }
    candidates.retain(|candidate| candidate.share > 0);
    candidates.into_iter().map(|candidate| candidate.holding).collect()
}

/// Splits candidates into the runs that have the same owner at the first `levels` levels.
fn by_owner(candidates: &mut [Candidate], levels: usize) -> impl Iterator<Item = &mut [Candidate]> {
    candidates.chunk_by_mut(move |a, b| a.holding.owner.shares(&b.holding.owner, levels))
}
