//! Decides which nodes have caught up after a run. The final state of any other node is no evidence
//! for or against a guarantee.

use std::{collections::BTreeMap, fmt};

/// The reason why the final state of a node or follower is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lag {
    /// It has not responded since the run ended.
    NoResponse,
    /// Its last request failed, for this reason.
    Unavailable(String),
    /// It knows of a membership change that is incomplete.
    ChangingVoters,
    /// Another node had a later position in a Raft group.
    Behind {
        /// Raft group ID.
        group: u32,
        /// The node's position.
        position: u64,
        /// The position that it had to reach.
        target: u64,
    },
    /// It does not serve the token of the last acknowledged write.
    LacksLastWrite,
}

impl fmt::Display for Lag {
    /// Writes the predicate of a sentence about the node, such as "did not respond".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoResponse => f.write_str("did not respond"),
            Self::Unavailable(reason) => write!(f, "is unavailable ({reason})"),
            Self::ChangingVoters => f.write_str("has not completed a membership change"),
            Self::Behind { group, position, target } => {
                write!(f, "is behind (at position {position} of {target} in Raft group {group})")
            }
            Self::LacksLastWrite => f.write_str("is behind (it lacks the last acknowledged write)"),
        }
    }
}

/// A node's position by Raft group.
pub type Positions = BTreeMap<u32, u64>;

/// The progress of the nodes toward the highest positions that any of them reported first.
///
/// Later reports do not raise the target, because other clients may keep writing.
#[derive(Debug)]
pub struct CatchUp {
    first: BTreeMap<u64, Positions>,
    latest: BTreeMap<u64, Result<Positions, Lag>>,
}

impl CatchUp {
    /// Starts to track `nodes`, none of which has responded yet.
    pub fn new(nodes: impl IntoIterator<Item = u64>) -> Self {
        let latest = nodes.into_iter().map(|node| (node, Err(Lag::NoResponse))).collect();
        Self { first: BTreeMap::new(), latest }
    }

    /// Records a node's positions, or the reason why it has none.
    pub fn update(&mut self, node: u64, status: Result<Positions, Lag>) {
        if let Ok(positions) = &status {
            self.first.entry(node).or_insert_with(|| positions.clone());
        }
        self.latest.insert(node, status);
    }

    /// Returns the nodes that have not caught up.
    pub fn lagging(&self) -> BTreeMap<u64, Lag> {
        let mut targets = Positions::new();
        for (group, position) in self.first.values().flatten() {
            let target = targets.entry(*group).or_default();
            *target = (*position).max(*target);
        }
        let lag = |status: &Result<Positions, Lag>| match status {
            Ok(positions) => targets.iter().find_map(|(&group, &target)| {
                let position = positions.get(&group).copied().unwrap_or(0);
                (position < target).then_some(Lag::Behind { group, position, target })
            }),
            Err(lag) => Some(lag.clone()),
        };
        self.latest.iter().filter_map(|(node, status)| Some((*node, lag(status)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_node_does_not_hold_up_the_others() {
        let mut catch_up = CatchUp::new([1, 2, 3]);
        catch_up.update(2, Ok(Positions::from([(1, 4)])));
        catch_up.update(1, Ok(Positions::from([(1, 9)])));
        let behind = Lag::Behind { group: 1, position: 4, target: 9 };
        assert_eq!(catch_up.lagging(), BTreeMap::from([(2, behind), (3, Lag::NoResponse)]));

        // The target stays, although n1 has moved on.
        catch_up.update(1, Ok(Positions::from([(1, 20)])));
        catch_up.update(2, Ok(Positions::from([(1, 9)])));
        assert_eq!(catch_up.lagging(), BTreeMap::from([(3, Lag::NoResponse)]));
    }
}
