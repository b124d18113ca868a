//! Model of a read replica that becomes a voter and then stops voting. Its view is fed by gossip,
//! then by the Raft log, then by gossip again.
//!
//! There are two nodes: the leader and the one that changes role. Replicas and stores are
//! production code, and the driver mirrors what `node` does when it opens and leaves a Raft group.

use stateright::{Model, Property};

use crate::{
    check::{assert_holds, assert_violates},
    machines::{Entry, Input, LOG, Node, Nodes, fold},
};

const LEADER: u64 = 1;
const CHANGING_NODE: u64 = 2;

const WRITES: [Entry; 3] = [
    Entry { index: 1, key: "a", value: Some("1") },
    Entry { index: 2, key: "a", value: None },
    Entry { index: 3, key: "b", value: Some("2") },
];

/// Injected bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// A new voter publishes its log before it has caught up with its gossiped view.
    PublishesLogEarly,
    /// A voter also accepts the group's records from gossip.
    FedTwice,
    /// A voter that leaves before catching up acts as if it had.
    LeavesWithoutResync,
    /// A voter that left early publishes refetched records as they arrive.
    PublishesResyncEarly,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct State {
    nodes: Nodes,
    written: u64,
    votes: bool,
    began: bool,
    /// The gossiped position when the node became a voter.
    gossiped: u64,
    applied: u64,
    regressed: bool,
    /// The node left before its log reached that position.
    left_early: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Write,
    Deliver((u64, u64, bytes::Bytes)),
    Pull(u64, u64),
    Begin,
    Apply,
    Leave,
}

struct Roles(Bug);

fn members(votes: bool) -> Input {
    Input::Members(vec![(LEADER, true), (CHANGING_NODE, votes)])
}

impl State {
    fn log(&self) -> &'static [Entry] {
        WRITES.split_at(usize::try_from(self.written).unwrap()).0
    }

    fn broadcast_members(&mut self) {
        for id in [LEADER, CHANGING_NODE] {
            self.nodes.send_input(id, members(self.votes));
        }
    }

    fn begin(&mut self, bug: Bug) {
        (self.votes, self.began, self.applied) = (true, true, 0);
        self.gossiped = self.nodes.node(CHANGING_NODE).durable(LOG);
        self.broadcast_members();
        if bug != Bug::FedTwice {
            self.nodes.send_input(CHANGING_NODE, Input::SetVoter(true));
        }
        self.nodes.send_input(CHANGING_NODE, Input::Forget);
    }

    fn apply(&mut self, bug: Bug) {
        self.applied += 1;
        let entry = WRITES[usize::try_from(self.applied).unwrap() - 1];
        let publishes = self.applied >= self.gossiped || bug == Bug::PublishesLogEarly;
        self.nodes.send_input(CHANGING_NODE, Input::Follow(entry, publishes));
    }

    fn leave(&mut self, bug: Bug) {
        self.left_early |= self.applied < self.gossiped;
        self.votes = false;
        self.broadcast_members();
        let input = match bug {
            Bug::LeavesWithoutResync => Input::SetVoter(false),
            bug => Input::Leave(bug == Bug::PublishesResyncEarly),
        };
        self.nodes.send_input(CHANGING_NODE, input);
    }
}

impl Model for Roles {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let nodes = [LEADER, CHANGING_NODE].map(|id| Node::new(id, 0, true));
        let mut state = State {
            nodes: Nodes::new(nodes.into()),
            written: 0,
            votes: false,
            began: false,
            gossiped: 0,
            applied: 0,
            regressed: false,
            left_early: false,
        };
        state.broadcast_members();
        state.nodes.send_input(LEADER, Input::SetVoter(true));
        vec![state]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.written < WRITES.len() as u64 {
            steps.push(Step::Write);
        }
        steps.extend(state.nodes.deliverable().cloned().map(Step::Deliver));
        // Allow several pulls when nothing is in flight, and otherwise one.
        let times = if state.nodes.net.is_empty() { 5 } else { 1 };
        if !state.votes && state.nodes.can_pull(CHANGING_NODE, LEADER, LOG, times) {
            steps.push(Step::Pull(CHANGING_NODE, LEADER));
        }
        if !state.began {
            steps.push(Step::Begin);
        }
        if state.votes && state.applied < state.written {
            steps.push(Step::Apply);
        }
        if state.votes {
            steps.push(Step::Leave);
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Write => {
                let entry = WRITES[usize::try_from(state.written).unwrap()];
                state.written += 1;
                state.nodes.send_input(LEADER, Input::Lead(entry));
            }
            Step::Deliver(message) => state.nodes.deliver(&message),
            Step::Pull(puller, source) => state.nodes.pull(puller, source),
            Step::Begin => state.begin(self.0),
            Step::Apply => state.apply(self.0),
            Step::Leave => state.leave(self.0),
        }
        state.regressed |= last.nodes.all.iter().zip(&state.nodes.all).any(|(before, after)| {
            let (pb, pa) = (before.published(LOG), after.published(LOG));
            pa < pb || (pa == pb && before.observed.view != after.observed.view)
        });
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a view is the log up to its position", |_, s: &State| {
                s.nodes.all.iter().all(|n| n.observed.view == fold(s.log(), n.published(LOG)))
            }),
            Property::always("a view never goes back", |_, s: &State| !s.regressed),
            Property::always("a restart shows the log up to the stored clock", |_, s: &State| {
                s.nodes.all.iter().all(|n| n.stored() == fold(s.log(), n.durable(LOG)))
            }),
            Property::always("all nodes converge when idle", |m: &Self, s: &State| {
                let mut steps = Vec::new();
                m.actions(s, &mut steps);
                let done = |n: &Node| n.published(LOG) == s.written && n.durable(LOG) == s.written;
                !steps.is_empty() || s.nodes.all.iter().all(done)
            }),
            Property::sometimes("the log is behind the gossiped position", |_, s: &State| {
                s.votes && s.applied < s.gossiped
            }),
            Property::sometimes("the node leaves before its log catches up", |_, s: &State| {
                s.left_early
            }),
            Property::sometimes(
                "a pull reply arrives after the node became a voter",
                |_, s: &State| s.votes && s.nodes.net.iter().any(|(_, to, _)| *to == CHANGING_NODE),
            ),
        ]
    }
}

#[test]
fn role_change_never_regresses_view() {
    assert_holds("roles", Roles(Bug::None));
}

#[test]
fn detects_injected_bugs() {
    assert_violates(
        "roles, log published early",
        Roles(Bug::PublishesLogEarly),
        "a view never goes back",
    );
    assert_violates(
        "roles, fed twice",
        Roles(Bug::FedTwice),
        "a restart shows the log up to the stored clock",
    );
    assert_violates(
        "roles, resync published early",
        Roles(Bug::PublishesResyncEarly),
        "a view is the log up to its position",
    );
    assert_violates(
        "roles, left without resync",
        Roles(Bug::LeavesWithoutResync),
        "a restart shows the log up to the stored clock",
    );
}
