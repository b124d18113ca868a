//! Model of an account migration with concurrent client writes, in which any step can be repeated.
//!
//! The source writes a fence and accepts no more writes. The destination starts with a record that
//! names the fence and contains the source's idempotency records. The directory then switches the
//! placement. A node exposes the destination's writes only once its clock covers the fence. Clocks,
//! stamps and the record lattice are production code.

use std::collections::BTreeSet;

use stateright::{Model, Property};
use tidegate_replica::{
    Clock, Dot, GroupId, Origin, Stamp,
    lattice::{Lattice, LwwRecord},
};

use crate::check::{assert_holds, assert_violates};

const OLD: Origin = Origin::Group { group: GroupId(1), generation: 0 };
const NEW: Origin = Origin::Group { group: GroupId(2), generation: 0 };
/// Initial length of the source's log.
const BEGIN: u64 = 5;
/// Each client writes the same key once. One observing node suffices because nodes are independent.
const CLIENTS: usize = 3;
const NODES: usize = 1;
/// The only client whose responses can be lost. More would add no new behavior.
const LOSSY_CLIENT: usize = 0;
/// Maximum number of attempts per client.
const ATTEMPTS_MAX: u8 = 2;

/// Injected bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// The destination's writes are visible before the fence.
    NoFence,
    /// Stamps have no epoch.
    NoEpoch,
    /// Idempotency records are not migrated.
    RequestsStay,
    /// The source keeps accepting writes after the fence.
    NoEnd,
}

/// A Raft log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Entry {
    /// A client's write.
    Write(usize),
    /// A retry of a committed write, which has no effect.
    Duplicate,
    Fence,
    /// The account starts here. The value is the index of the source's fence.
    Begins(u64),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Client {
    tries: u8,
    /// Requests in flight to the source and the destination.
    sent: [bool; 2],
    /// The acknowledgment: `true` if from the destination, and the log index.
    done: Option<(bool, u64)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    old: Vec<Entry>,
    new: Vec<Entry>,
    /// Each Raft group's idempotency records.
    known: [BTreeSet<usize>; 2],
    /// Committed writes, in order.
    committed: Vec<usize>,
    clients: [Client; CLIENTS],
    /// `true` once the directory names the destination.
    moved: bool,
    /// Each node's position in each log.
    nodes: [[u64; 2]; NODES],
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    /// A client sends its write, to the destination if the flag is set.
    Send(usize, bool),
    /// The request and its response are delivered.
    Deliver(usize, bool),
    /// The request is delivered but the response is lost.
    Lose(usize, bool),
    Fence,
    Begin,
    Move,
    /// A node receives the next entry of a log.
    Replicate(usize, bool),
}

struct MigrationModel(Bug);

impl State {
    fn fence(&self) -> Option<u64> {
        let position = self.old.iter().position(|e| *e == Entry::Fence)?;
        Some(BEGIN + position as u64 + 1)
    }

    fn begun(&self) -> bool {
        self.new.iter().any(|e| matches!(e, Entry::Begins(_)))
    }

    fn clock(&self, node: usize) -> Clock {
        let [old, new] = self.nodes[node];
        Clock::from_iter([(OLD, BEGIN + old), (NEW, new)])
    }

    /// Returns the prefix of a log that a node has received.
    fn received(&self, node: usize, new: bool) -> &[Entry] {
        let log = if new { &self.new } else { &self.old };
        &log[..usize::try_from(self.nodes[node][usize::from(new)]).unwrap()]
    }
}

impl MigrationModel {
    /// Returns the writes visible on a node, with their stamps.
    fn visible_writes(&self, state: &State, node: usize) -> Vec<(usize, Stamp)> {
        let epoch = u64::from(self.0 != Bug::NoEpoch);
        let clock = state.clock(node);
        let written = |entries: &[Entry], from: u64, epoch: u64| {
            let at = |(position, entry): (usize, &Entry)| match entry {
                Entry::Write(client_id) => {
                    Some((*client_id, Stamp { epoch, revision: from + position as u64 + 1 }))
                }
                _ => None,
            };
            entries.iter().enumerate().filter_map(at).collect::<Vec<_>>()
        };
        let mut visible = written(state.received(node, false), BEGIN, 0);
        let new = state.received(node, true);
        let fence = new.iter().find_map(|e| match e {
            Entry::Begins(at) => Some(Dot { origin: OLD, sequence: *at }),
            _ => None,
        });
        if fence.is_some_and(|fence| clock.covers(fence) || self.0 == Bug::NoFence) {
            visible.extend(written(new, 0, epoch));
        }
        visible
    }

    /// Returns the key's value: the join of all visible writes.
    fn value(&self, state: &State, node: usize) -> Option<usize> {
        let record = |(client_id, stamp): &(usize, Stamp)| {
            LwwRecord::new(Some(vec![u8::try_from(*client_id).unwrap()].into()), *stamp)
        };
        let joined =
            self.visible_writes(state, node).iter().map(record).reduce(|mut all, one| {
                all.merge(&one);
                all
            })?;
        joined.value().map(|v| usize::from(v[0]))
    }

    /// Handles a write. Returns `None` if the Raft group does not own the account.
    fn handle_write(&self, state: &mut State, client_id: usize, new: bool) -> Option<(bool, u64)> {
        let ends = state.fence().is_some() && self.0 != Bug::NoEnd;
        if if new { !state.begun() } else { ends } {
            return None;
        }
        if !state.known[usize::from(new)].contains(&client_id) {
            state.known[usize::from(new)].insert(client_id);
            state.committed.push(client_id);
            if new { &mut state.new } else { &mut state.old }.push(Entry::Write(client_id));
        }
        let log = if new { &mut state.new } else { &mut state.old };
        let position =
            log.iter().position(|e| *e == Entry::Write(client_id)).unwrap_or_else(|| {
                // The destination replays the source's outcome at the index of the retry.
                log.push(Entry::Duplicate);
                log.len() - 1
            });
        Some((new, position as u64 + 1 + if new { 0 } else { BEGIN }))
    }
}

impl Model for MigrationModel {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            old: Vec::new(),
            new: Vec::new(),
            known: [BTreeSet::new(), BTreeSet::new()],
            committed: Vec::new(),
            clients: [Client::default(); CLIENTS],
            moved: false,
            nodes: [[0; 2]; NODES],
        }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        for (client_id, client) in state.clients.iter().enumerate() {
            // The client's view of the placement may be stale.
            for new in [false, true] {
                let is_available = !new || state.begun();
                if client.done.is_none()
                    && client.tries < ATTEMPTS_MAX
                    && is_available
                    && !client.sent[usize::from(new)]
                {
                    steps.push(Step::Send(client_id, new));
                }
                if client.sent[usize::from(new)] {
                    steps.push(Step::Deliver(client_id, new));
                    if client_id == LOSSY_CLIENT {
                        steps.push(Step::Lose(client_id, new));
                    }
                }
            }
        }
        if state.fence().is_none() {
            steps.push(Step::Fence);
        }
        if state.fence().is_some() && !state.moved {
            // A new leader that resumes the migration repeats a step.
            steps.push(Step::Begin);
            if state.begun() {
                steps.push(Step::Move);
            }
        }
        for node in 0..NODES {
            for new in [false, true] {
                let log = if new { &state.new } else { &state.old };
                if state.nodes[node][usize::from(new)] < log.len() as u64 {
                    steps.push(Step::Replicate(node, new));
                }
            }
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Send(client_id, new) => {
                state.clients[client_id].tries += 1;
                state.clients[client_id].sent[usize::from(new)] = true;
            }
            Step::Deliver(client_id, new) => {
                state.clients[client_id].sent[usize::from(new)] = false;
                let response = self.handle_write(&mut state, client_id, new);
                let client = &mut state.clients[client_id];
                client.done = client.done.or(response);
            }
            Step::Lose(client_id, new) => {
                state.clients[client_id].sent[usize::from(new)] = false;
                let _lost = self.handle_write(&mut state, client_id, new);
            }
            Step::Fence => state.old.push(Entry::Fence),
            Step::Begin => {
                let fence = state.fence()?;
                if state.begun() {
                    // A repeated step has no effect.
                    return None;
                }
                state.new.push(Entry::Begins(fence));
                if self.0 != Bug::RequestsStay {
                    let [old, new] = &mut state.known;
                    new.clone_from(old);
                }
            }
            Step::Move => state.moved = true,
            Step::Replicate(node, new) => state.nodes[node][usize::from(new)] += 1,
        }
        Some(state)
    }

    #[expect(clippy::too_many_lines, reason = "a flat list of properties")]
    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no write is committed twice", |_, s: &State| {
                s.committed.len() == s.committed.iter().collect::<BTreeSet<_>>().len()
            }),
            Property::always(
                "each node shows a prefix of the committed writes",
                |m: &Self, s: &State| {
                    (0..NODES).all(|n| {
                        let visible: Vec<usize> = m
                            .visible_writes(s, n)
                            .into_iter()
                            .map(|(client_id, _)| client_id)
                            .collect();
                        s.committed.starts_with(&visible)
                    })
                },
            ),
            Property::always("the newest visible write wins", |m: &Self, s: &State| {
                (0..NODES).all(|n| {
                    let visible = m.visible_writes(s, n);
                    m.value(s, n)
                        == s.committed[..visible.len().min(s.committed.len())].last().copied()
                })
            }),
            Property::always(
                "a node that covers a token shows its write",
                |m: &Self, s: &State| {
                    let acknowledged = s
                        .clients
                        .iter()
                        .enumerate()
                        .filter_map(|(client_id, c)| Some((client_id, c.done?)));
                    acknowledged.into_iter().all(|(client_id, (new, at))| {
                        (0..NODES).all(|n| {
                            let fence = s.fence().map(|f| Dot { origin: OLD, sequence: f });
                            let dot = Dot { origin: if new { NEW } else { OLD }, sequence: at };
                            // A token of the new epoch is covered only if the fence is.
                            let clock = s.clock(n);
                            let covers = clock.covers(dot)
                                && (!new || fence.is_some_and(|f| clock.covers(f)));
                            !covers
                                || m.visible_writes(s, n)
                                    .iter()
                                    .any(|(visible, _)| *visible == client_id)
                        })
                    })
                },
            ),
            Property::always(
                "all committed writes are visible when idle",
                |m: &Self, s: &State| {
                    let mut steps = Vec::new();
                    m.actions(s, &mut steps);
                    // Repeating `Begin` has no effect.
                    steps.retain(|step| *step != Step::Begin || !s.begun());
                    let all = |n| m.visible_writes(s, n).len() == s.committed.len();
                    let all_finished =
                        s.clients.iter().all(|c| c.done.is_some() || c.tries == ATTEMPTS_MAX);
                    !steps.is_empty() || ((0..NODES).all(all) && all_finished && s.moved)
                },
            ),
            Property::sometimes(
                "a node has destination writes but not the fence",
                |_, s: &State| {
                    s.new.len() > 1 && s.nodes[0][1] > 1 && s.nodes[0][0] < s.old.len() as u64
                },
            ),
            Property::sometimes(
                "a write is sent to both groups and committed once",
                |_, s: &State| {
                    s.moved
                        && s.clients.iter().any(|c| c.tries == 2 && c.done.is_some())
                        && s.committed.len() == CLIENTS
                },
            ),
        ]
    }
}

#[test]
fn migration_preserves_writes_exactly_once_in_order() {
    assert_holds("moving", MigrationModel(Bug::None));
}

#[test]
fn detects_injected_bugs() {
    let prefix = "each node shows a prefix of the committed writes";
    assert_violates("moving, no fence", MigrationModel(Bug::NoFence), prefix);
    assert_violates(
        "moving, no epoch",
        MigrationModel(Bug::NoEpoch),
        "the newest visible write wins",
    );
    assert_violates(
        "moving, requests stay",
        MigrationModel(Bug::RequestsStay),
        "no write is committed twice",
    );
    assert_violates("moving, source ignores the fence", MigrationModel(Bug::NoEnd), prefix);
}
