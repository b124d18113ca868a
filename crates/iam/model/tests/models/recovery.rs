//! Model of recovering a Raft group whose voters are lost. A new generation records where the old
//! one ends.
//!
//! The home node writes, and two replicas receive part of its log. The home node fails, and
//! recovery collects records from the reachable nodes. A node that returns with records after the
//! new base discards them. Clocks, origins, stamps and the record lattice are production code.

use std::collections::BTreeMap;

use stateright::{Model, Property};
use tidegate_replica::{
    Clock, GroupId, Origin, Stamp,
    lattice::{Lattice, LwwRecord},
};

use crate::check::{assert_holds, assert_violates};

const GROUP: GroupId = GroupId(1);
const FIRST: Origin = Origin::Group { group: GROUP, generation: 0 };
const SECOND: Origin = Origin::Group { group: GROUP, generation: 1 };

/// The lost home node, the recovering node, and one other replica.
const HOME: usize = 0;
const RECOVERS: usize = 1;
const OTHER: usize = 2;
const NODES: usize = 3;
/// Writes per generation, all to one key. The second generation starts with an entry that names the
/// base.
const WRITES: u64 = 3;
const WRITES_AFTER_RECOVERY: u64 = 2;

/// Injected bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// Recovery uses only the recovering node's own records.
    NoHarvest,
    /// A node keeps records after the base.
    KeepsAbove,
    /// Tokens are compared by index, ignoring the generation.
    TokensByNumber,
}

#[derive(Clone, Debug, PartialEq)]
struct Node {
    clock: Clock,
    /// The stored value of the single key.
    record: Option<LwwRecord>,
}

#[derive(Clone, Debug, PartialEq)]
struct State {
    nodes: Vec<Node>,
    written: u64,
    lost: bool,
    /// The other replica is unreachable.
    partitioned: bool,
    /// The end of the old generation.
    base: Option<u64>,
    /// The highest position among the nodes reachable during recovery.
    reached: u64,
    again: u64,
    back: bool,
    /// A node's position decreased for a reason other than recovery.
    regressed: bool,
}

impl core::hash::Hash for State {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        for node in &self.nodes {
            (node.clock.get(FIRST), node.clock.get(SECOND)).hash(state);
            node.record.as_ref().map(|r| (r.value().cloned(), r.stamp())).hash(state);
        }
        let facts = (self.lost, self.partitioned, self.back, self.regressed);
        (self.written, facts, self.base, self.reached, self.again).hash(state);
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Write,
    /// Replicates from the first node to the second.
    Replicate(usize, usize),
    Partition,
    Lose,
    Recover,
    WriteAgain,
    Heal,
    Return,
}

struct Recovery(Bug);

/// The result of checking a consistency token.
#[derive(Debug, PartialEq, Eq)]
enum TokenStatus {
    Covered,
    NotYet,
    /// The token's write was discarded by recovery.
    Dropped,
}

/// Returns the write at a position of a generation.
fn record(generation: u64, at: u64, base: u64) -> LwwRecord {
    let value = format!("{generation}:{at}");
    // Revisions continue after the base.
    let revision = if generation == 0 { at } else { base + at };
    LwwRecord::new(Some(value.into()), Stamp { epoch: 0, revision })
}

/// Returns the newest write up to these positions. The first generation ends at the base.
fn newest(first: u64, second: u64, base: u64) -> Option<LwwRecord> {
    match (first, second) {
        (0, 0 | 1) => None,
        (at, 0 | 1) => Some(record(0, at, base)),
        (_, at) => Some(record(1, at - 1, base)),
    }
}

impl State {
    fn up(&self, node: usize) -> bool {
        node != HOME || !self.lost || self.back
    }

    fn can_reach(&self, a: usize, b: usize) -> bool {
        let partitioned = self.partitioned && (a == OTHER || b == OTHER);
        self.up(a) && self.up(b) && !partitioned
    }

    fn base(&self) -> u64 {
        self.base.unwrap_or(u64::MAX)
    }

    /// Returns `true` if the node has seen the new generation.
    fn knows(&self, node: usize) -> bool {
        self.nodes[node].clock.latest_of_group(GROUP).is_some_and(|(origin, _)| origin == SECOND)
    }
}

impl Recovery {
    /// Replicates the newest generation, with a full state transfer if records must be discarded.
    fn replicate(&self, state: &mut State, from: usize, to: usize) {
        let (base, knows) = (state.base(), state.knows(from));
        let source = state.nodes[from].clone();
        let node = &mut state.nodes[to];
        if knows && node.clock.get(FIRST) > base && self.0 != Bug::KeepsAbove {
            // A full state transfer replaces everything.
            *node = source;
            return;
        }
        if !knows && node.clock.get(SECOND) > 0 {
            // Ignore records from an ended generation.
            return;
        }
        node.clock.join(&source.clock);
        match (&mut node.record, source.record) {
            (Some(own), Some(other)) => own.merge(&other),
            (own @ None, other) => *own = other,
            _ => {}
        }
    }

    /// Checks a token for a write of the first generation on a node.
    fn token_status(&self, state: &State, node: usize, token: u64) -> TokenStatus {
        let clock = &state.nodes[node].clock;
        if state.knows(node) && token > state.base() && self.0 != Bug::TokensByNumber {
            return TokenStatus::Dropped;
        }
        let position = if self.0 == Bug::TokensByNumber {
            clock.get(FIRST) + clock.get(SECOND)
        } else {
            clock.get(FIRST)
        };
        if position >= token { TokenStatus::Covered } else { TokenStatus::NotYet }
    }
}

impl Model for Recovery {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let node = Node { clock: Clock::default(), record: None };
        vec![State {
            nodes: vec![node; NODES],
            written: 0,
            lost: false,
            partitioned: false,
            base: None,
            reached: 0,
            again: 0,
            back: false,
            regressed: false,
        }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if !state.lost && state.written < WRITES {
            steps.push(Step::Write);
        }
        for from in 0..NODES {
            for to in (0..NODES).filter(|to| *to != from && state.can_reach(from, *to)) {
                let mut updated = state.clone();
                self.replicate(&mut updated, from, to);
                if updated.nodes[to] != state.nodes[to] {
                    steps.push(Step::Replicate(from, to));
                }
            }
        }
        if !state.partitioned && state.base.is_none() {
            steps.push(Step::Partition);
        }
        if !state.lost && state.written > 0 {
            steps.push(Step::Lose);
        }
        if state.lost && state.base.is_none() {
            steps.push(Step::Recover);
        }
        if state.base.is_some() && state.again < WRITES_AFTER_RECOVERY {
            steps.push(Step::WriteAgain);
        }
        if state.partitioned && state.base.is_some() {
            steps.push(Step::Heal);
        }
        if state.lost && state.base.is_some() && !state.back {
            steps.push(Step::Return);
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Write => {
                state.written += 1;
                let node = &mut state.nodes[HOME];
                node.clock.advance(FIRST, state.written);
                node.record = Some(record(0, state.written, 0));
            }
            Step::Replicate(from, to) => self.replicate(&mut state, from, to),
            Step::Partition => state.partitioned = true,
            Step::Lose => state.lost = true,
            Step::Recover => {
                let reached =
                    (0..NODES).filter(|n| state.can_reach(RECOVERS, *n) || *n == RECOVERS);
                let reached: Vec<usize> = reached.collect();
                let position = |n: &usize| state.nodes[*n].clock.get(FIRST);
                state.reached = reached.iter().map(position).max()?;
                if self.0 != Bug::NoHarvest {
                    for from in reached.iter().filter(|n| **n != RECOVERS) {
                        self.replicate(&mut state, *from, RECOVERS);
                    }
                }
                state.base = Some(state.nodes[RECOVERS].clock.get(FIRST));
                state.nodes[RECOVERS].clock.advance(SECOND, 1);
            }
            Step::WriteAgain => {
                state.again += 1;
                let base = state.base();
                let node = &mut state.nodes[RECOVERS];
                node.clock.advance(SECOND, state.again + 1);
                let written = record(1, state.again, base);
                match &mut node.record {
                    Some(own) => own.merge(&written),
                    None => node.record = Some(written),
                }
            }
            Step::Heal => state.partitioned = false,
            Step::Return => state.back = true,
        }
        for (before, after) in last.nodes.iter().zip(&state.nodes) {
            let forgets = after.clock.get(SECOND) > 0 && before.clock.get(SECOND) == 0;
            let first = after.clock.get(FIRST) < before.clock.get(FIRST) && !forgets;
            state.regressed |= first || after.clock.get(SECOND) < before.clock.get(SECOND);
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a view is one generation after the other", |_, s: &State| {
                s.nodes.iter().all(|n| {
                    let (first, second) = (n.clock.get(FIRST), n.clock.get(SECOND));
                    let is_complete = second == 0 || first == s.base();
                    is_complete && n.record == newest(first, second, s.base.unwrap_or(0))
                })
            }),
            Property::always("reachable writes are not lost", |_, s: &State| {
                s.base.is_none_or(|base| base >= s.reached)
            }),
            Property::always(
                "a discarded write's token is never covered",
                |m: &Self, s: &State| {
                    let dropped =
                        (1..=s.written).filter(|at| s.base.is_some_and(|base| *at > base));
                    dropped.into_iter().all(|token| {
                        (0..NODES)
                            .filter(|n| s.knows(*n))
                            .all(|n| m.token_status(s, n, token) == TokenStatus::Dropped)
                    })
                },
            ),
            Property::always(
                "a retained write's token is covered after recovery",
                |m: &Self, s: &State| {
                    let retained =
                        (1..=s.written).filter(|at| s.base.is_none_or(|base| *at <= base));
                    retained.into_iter().all(|token| {
                        let knowing = (0..NODES).filter(|n| s.knows(*n));
                        knowing
                            .into_iter()
                            .all(|n| m.token_status(s, n, token) == TokenStatus::Covered)
                    })
                },
            ),
            Property::always("positions decrease only through recovery", |_, s: &State| {
                !s.regressed
            }),
            Property::always(
                "all nodes converge on the new generation when idle",
                |m: &Self, s: &State| {
                    let mut steps = Vec::new();
                    m.actions(s, &mut steps);
                    let same = |n: &Node| *n == s.nodes[RECOVERS];
                    !steps.is_empty() || (s.base.is_some() && s.nodes.iter().all(same))
                },
            ),
            Property::sometimes("a node returns with writes after the base", |_, s: &State| {
                s.back && s.nodes[HOME].clock.get(FIRST) > s.base() && s.again > 0
            }),
            Property::sometimes("recovery collects writes from another node", |_, s: &State| {
                let own = s.nodes[RECOVERS].clock.get(FIRST);
                let other_position = s.nodes[OTHER].clock.get(FIRST);
                s.lost && s.base.is_none() && !s.partitioned && other_position > own
            }),
        ]
    }
}

#[test]
fn recovery_drops_only_writes_after_base() {
    let values: BTreeMap<_, _> = [(0, record(0, 2, 1)), (1, record(1, 1, 1))].into();
    // A discarded write and its replacement share a revision, so only discarding keeps them apart.
    assert_eq!(values[&0].stamp(), values[&1].stamp());
    assert!(values[&0].conflicts(&values[&1]));
    assert_holds("recovery", Recovery(Bug::None));
}

#[test]
fn detects_injected_bugs() {
    let view = "a view is one generation after the other";
    assert_violates(
        "recovery, no harvest",
        Recovery(Bug::NoHarvest),
        "reachable writes are not lost",
    );
    assert_violates("recovery, writes after the base are kept", Recovery(Bug::KeepsAbove), view);
    let tokens = "a discarded write's token is never covered";
    assert_violates("recovery, tokens by number", Recovery(Bug::TokensByNumber), tokens);
}
