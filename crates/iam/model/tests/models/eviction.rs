//! Model of eviction: a node is offline long enough to be evicted, tombstones that it never saw are
//! garbage collected, and it rejoins.
//!
//! There are three nodes: the home node, a replica, and the offline node, which accepts a local
//! write while partitioned. When it returns, it uploads the records that only it has, wipes its
//! store and starts a new incarnation. The replicas, stores, stable clock and garbage collection
//! are production code.

use stateright::{Model, Property};

use crate::{
    check::{assert_holds, assert_violates},
    machines::{Entry, Input, LOG, Node, Nodes, fold, node_origin},
};

const HOME: u64 = 1;
const REPLICA: u64 = 2;
const AWAY: u64 = 3;

const WRITES: [Entry; 2] =
    [Entry { index: 1, key: "a", value: Some("1") }, Entry { index: 2, key: "a", value: None }];
/// Key of the offline node's local write, such as a quarantine.
const LOCAL_KEY: &str = "quarantine";

/// Maximum number of pulls per pair of nodes while messages are in flight.
const PULLS_MAX: u8 = 1;

/// Injected bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// The node wipes its store before uploading its local records.
    WipesFirst,
    /// The node keeps its old state, and peers do not report which tombstones were collected.
    KeepsOld,
    /// Tombstones are collected before every member has acknowledged them.
    CollectsEarly,
}

/// The status of the offline node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum NodeStatus {
    Member,
    Partitioned,
    Evicted,
    /// Reachable again, but still using its old store.
    Reconnected,
    Resynced,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct State {
    nodes: Nodes,
    written: u64,
    status: NodeStatus,
    appended: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Write,
    Append,
    Deliver((u64, u64, bytes::Bytes)),
    Pull(u64, u64),
    Partition,
    Evict,
    Return,
    Wipe,
    Collect(u64, u64),
}

struct Eviction(Bug);

fn all_members() -> Input {
    Input::Members(vec![(HOME, true), (REPLICA, false), (AWAY, false)])
}

impl State {
    fn log(&self) -> &'static [Entry] {
        WRITES.split_at(usize::try_from(self.written).unwrap()).0
    }
}

impl Eviction {
    fn pull_steps(&self, state: &State, steps: &mut Vec<Step>) {
        let nodes = &state.nodes;
        // Real nodes send digests forever, so allow unlimited pulls when nothing is in flight.
        // Otherwise the last pull could go to a lagging peer because the up-to-date one had been
        // silent.
        let max_pulls = if nodes.net.is_empty() { u8::MAX } else { PULLS_MAX };
        let mut try_pull = |puller, source, origin| {
            if nodes.can_pull(puller, source, origin, max_pulls) {
                steps.push(Step::Pull(puller, source));
            }
        };
        if nodes.net.is_empty() {
            try_pull(REPLICA, HOME, LOG);
            try_pull(REPLICA, HOME, node_origin(AWAY, 1));
        }
        if matches!(state.status, NodeStatus::Reconnected | NodeStatus::Resynced) {
            try_pull(HOME, AWAY, node_origin(AWAY, 1));
        }
        // The returning node's state may predate collected tombstones, so it only uploads and does
        // not pull.
        if state.status == NodeStatus::Resynced
            || (state.status == NodeStatus::Reconnected && self.0 == Bug::KeepsOld)
        {
            try_pull(AWAY, HOME, LOG);
            try_pull(AWAY, REPLICA, LOG);
            try_pull(AWAY, HOME, node_origin(AWAY, 1));
        }
    }

    /// Adds the step in which the home node collects a tombstone.
    fn collect_steps(&self, state: &State, steps: &mut Vec<Step>) {
        let node = state.nodes.node(HOME);
        let up_to = match self.0 {
            Bug::CollectsEarly => node.published(LOG),
            _ => node.stable(),
        };
        // Only if there is a tombstone to collect.
        if up_to >= 2 && node.observed.collected < 2 && node.durable(LOG) >= 2 {
            steps.push(Step::Collect(HOME, up_to));
        }
    }
}

impl Model for Eviction {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let floors = !matches!(self.0, Bug::KeepsOld | Bug::CollectsEarly);
        let nodes = [HOME, REPLICA, AWAY].map(|id| Node::new(id, 0, floors));
        let nodes = Nodes::new(nodes.into());
        let mut state = State { nodes, written: 0, status: NodeStatus::Member, appended: false };
        for id in [HOME, REPLICA, AWAY] {
            state.nodes.send_input(id, all_members());
            state.nodes.send_input(id, Input::WriteAs(1));
        }
        state.nodes.send_input(HOME, Input::SetVoter(true));
        vec![state]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.written < WRITES.len() as u64 {
            steps.push(Step::Write);
        }
        if !state.appended && state.status == NodeStatus::Partitioned {
            steps.push(Step::Append);
        }
        steps.extend(state.nodes.deliverable().cloned().map(Step::Deliver));
        self.pull_steps(state, steps);
        self.collect_steps(state, steps);
        match state.status {
            NodeStatus::Member if state.written == 1 => steps.push(Step::Partition),
            NodeStatus::Partitioned if state.written >= 2 => steps.push(Step::Evict),
            NodeStatus::Evicted => steps.push(Step::Return),
            NodeStatus::Reconnected => {
                let local_position = state.nodes.node(AWAY).merged(node_origin(AWAY, 1));
                let is_uploaded =
                    state.nodes.node(HOME).merged(node_origin(AWAY, 1)) >= local_position;
                if (is_uploaded && self.0 != Bug::KeepsOld) || self.0 == Bug::WipesFirst {
                    steps.push(Step::Wipe);
                }
            }
            _ => {}
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Write => {
                let entry = WRITES[usize::try_from(state.written).unwrap()];
                state.written += 1;
                state.nodes.send_input(HOME, Input::Lead(entry));
            }
            Step::Append => {
                state.appended = true;
                state.nodes.send_input(AWAY, Input::Append(LOCAL_KEY, 1));
            }
            Step::Deliver(message) => state.nodes.deliver(&message),
            Step::Pull(puller, source) => state.nodes.pull(puller, source),
            Step::Partition => {
                state.status = NodeStatus::Partitioned;
                state.nodes.partitioned = Some(AWAY);
                // Messages in flight do not survive such a long partition.
                state.nodes.net.retain(|(from, to, _)| *from != AWAY && *to != AWAY);
            }
            Step::Evict => {
                state.status = NodeStatus::Evicted;
                for id in [HOME, REPLICA] {
                    let remaining = Input::Members(vec![(HOME, true), (REPLICA, false)]);
                    state.nodes.send_input(id, remaining);
                }
            }
            Step::Return => {
                state.status = NodeStatus::Reconnected;
                state.nodes.partitioned = None;
                state.nodes.net.retain(|(from, to, _)| *from != AWAY && *to != AWAY);
                for id in [HOME, REPLICA] {
                    state.nodes.send_input(id, all_members());
                }
            }
            Step::Wipe => {
                state.status = NodeStatus::Resynced;
                state.nodes.net.retain(|(_, to, _)| *to != AWAY);
                let position = state.nodes.all.iter().position(|n| n.id == AWAY)?;
                state.nodes.all[position] = Node::new(AWAY, 1, true);
                state.nodes.send_input(AWAY, all_members());
                state.nodes.send_input(AWAY, Input::WriteAs(2));
            }
            Step::Collect(id, up_to) => state.nodes.send_input(id, Input::Collect(up_to)),
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("each view matches the log up to its position", |_, s: &State| {
                s.nodes.all.iter().all(|n| {
                    let mut view = n.observed.view.clone();
                    view.remove(LOCAL_KEY.as_bytes());
                    view == fold(s.log(), n.published(LOG))
                })
            }),
            Property::always("all nodes converge when idle", |m: &Self, s: &State| {
                let mut steps = Vec::new();
                m.actions(s, &mut steps);
                let has_log = |n: &Node| n.published(LOG) == s.written;
                let has_local_write =
                    |n: &Node| !s.appended || n.observed.view.contains_key(LOCAL_KEY.as_bytes());
                !steps.is_empty() || s.nodes.all.iter().all(|n| has_log(n) && has_local_write(n))
            }),
            Property::sometimes(
                "a tombstone that the offline node never saw is collected",
                |_, s: &State| {
                    let away = s.nodes.node(AWAY);
                    away.published(LOG) == 1 && s.nodes.node(HOME).observed.collected >= 2
                },
            ),
            Property::sometimes(
                "the write made while partitioned reaches every node",
                |_, s: &State| {
                    s.status == NodeStatus::Resynced
                        && s.nodes
                            .all
                            .iter()
                            .all(|n| n.observed.view.contains_key(LOCAL_KEY.as_bytes()))
                },
            ),
        ]
    }
}

#[test]
fn evicted_node_rejoins_without_resurrecting_deletes() {
    assert_holds("eviction", Eviction(Bug::None));
}

#[test]
fn detects_injected_bugs() {
    let (view, convergence) =
        ("each view matches the log up to its position", "all nodes converge when idle");
    assert_violates("eviction, wiped first", Eviction(Bug::WipesFirst), convergence);
    assert_violates("eviction, old state kept", Eviction(Bug::KeepsOld), view);
    assert_violates("eviction, collected early", Eviction(Bug::CollectsEarly), view);
}
