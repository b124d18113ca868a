//! Model of issuing, lifting and garbage collecting quarantines on three nodes.
//!
//! The first node leads the account's Raft group. The other two each quarantine the same target,
//! and their records arrive in any order. The leader imports what it has received and lifts the
//! first quarantine by ID, possibly before receiving it. Time passes and every node collects
//! obsolete records, one of them with a slow clock. Merging, applying, evaluation and collection
//! are production code.

use core::hash::{Hash, Hasher};

use prost::Message as _;
use stateright::{Model, Property};
use tidegate_base::AccountId;
use tidegate_model::{
    CallerRef, Command, Envelope, GroupState,
    command::{ImportLocalRecords, InitAccount, LiftQuarantine, caller_kind},
    node_local::{
        ABSENCE_MILLIS_MAX, CLOCK_SKEW_MAX_MILLIS, NodeLocalKey, NodeLocalState, Quarantine,
        QuarantineSubject, Target, find_quarantine, target_kind,
    },
    record::AccessKey,
};
use tidegate_replica::{Dot, GroupId, NodeId, Origin, Record, Stamp};

use crate::check::{assert_holds, assert_violates};

const ACCOUNT: u64 = 123_456_789_012;
const TARGET: &str = "AIDAADA";
/// Number of nodes. The first is the home node.
const NODES: usize = 3;
/// The node with a slow clock and its lag, which is within the allowed skew.
const SLOW: (usize, u64) = (2, CLOCK_SKEW_MAX_MILLIS - 1_000);
const ISSUED: u64 = 1_000;
const UNTIL: u64 = 1_000_000;
/// Points in real time: both active; expired but within the skew; past the skew on every clock;
/// obsolete on every clock.
const TIMES: [u64; 4] = [
    ISSUED,
    UNTIL + 10_000,
    UNTIL + 2 * CLOCK_SKEW_MAX_MILLIS + 1,
    UNTIL + 2 * CLOCK_SKEW_MAX_MILLIS + ABSENCE_MILLIS_MAX + 1,
];

/// Injected bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// Expired records are collected without waiting for offline nodes.
    CollectsEarly,
    /// A lift applies to all quarantines of the target.
    LiftsAll,
    /// A lift deletes the import without leaving a lift record.
    LiftLeavesNothing,
}

#[derive(Clone, Debug, PartialEq)]
struct Node {
    region: NodeLocalState,
    group: GroupState,
    /// Stored node-local records, each with its writer's index.
    stored: Vec<(usize, Record)>,
    /// For each writer, `true` once its record has been merged.
    received: [bool; NODES],
    /// Number of log entries applied.
    applied: usize,
    /// The node has applied the lift at some point.
    saw_lift: bool,
}

#[derive(Clone, Debug, PartialEq)]
struct State {
    time: usize,
    nodes: Vec<Node>,
    /// The group's log: the records of each entry.
    log: Vec<Vec<Record>>,
    issued: [bool; NODES],
    lifted: bool,
    tidied: usize,
    /// A lifted quarantine became active again on a node that had seen the lift.
    resurrected: bool,
}

impl Hash for State {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // The rest of the state is derived from these fields.
        (self.time, self.issued, self.lifted, self.tidied, self.resurrected).hash(state);
        for node in &self.nodes {
            (node.received, node.applied, node.saw_lift).hash(state);
            format!("{:?}{:?}", node.region, node.stored).hash(state);
        }
        format!("{:?}", self.log).hash(state);
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    /// A node issues a quarantine.
    Issue(usize),
    /// The first node sends the third node's record to the second.
    Replicate(usize, usize, usize),
    Import,
    Lift,
    /// The Raft group applies an empty import, which deletes obsolete records.
    Tidy,
    /// A node applies the rest of the log.
    Apply(usize),
    Sweep(usize),
    AdvanceTime,
}

struct Revoking(Bug);

fn origin(node: usize) -> Origin {
    Origin::Node { node: NodeId(node as u64 + 1), incarnation: 1 }
}

/// Returns the quarantine that a node writes. All have the same target.
fn quarantine(node: usize) -> Quarantine {
    let target = Target { kind: target_kind::PRINCIPAL, id: TARGET.into(), arn: "*".into() };
    Quarantine {
        until: UNTIL,
        id: format!("q{node}"),
        account: ACCOUNT,
        target: Some(target),
        reason: "leaked".into(),
        issued: ISSUED,
        node: node as u64 + 1,
        ..Quarantine::default()
    }
}

fn record(node: usize) -> Record {
    let quarantine = quarantine(node);
    let key = NodeLocalKey::Quarantine(ACCOUNT, quarantine.id.clone());
    Record {
        key: key.encode(origin(node)).unwrap(),
        value: Some(quarantine.encode_to_vec().into()),
        stamp: Stamp { epoch: 0, revision: 1 },
        dot: Dot { origin: origin(node), sequence: 1 },
    }
}

fn account() -> AccountId {
    AccountId::from_u64(ACCOUNT).unwrap()
}

fn caller(kind: u32) -> CallerRef {
    CallerRef { kind, account: ACCOUNT, access_key: "ROOTKEY".into(), ..CallerRef::default() }
}

fn system() -> CallerRef {
    CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }
}

impl State {
    fn clock(&self, node: usize) -> u64 {
        TIMES[self.time] - if node == SLOW.0 { SLOW.1.min(TIMES[self.time]) } else { 0 }
    }

    /// Returns `true` if a node denies the target because of the given writer's quarantine, or of
    /// any if `None`.
    fn denies(&self, node: usize, because_of: Option<usize>) -> bool {
        let Node { region, group, .. } = &self.nodes[node];
        let Some(account) = group.account(account()) else { return false };
        let subject = QuarantineSubject {
            account: ACCOUNT,
            is_root: false,
            entity: TARGET,
            access_key: "",
            lineage: &[],
        };
        let active_quarantines = tidegate_model::node_local::active_quarantines(
            Some(region),
            account,
            self.clock(node),
            &|_| true,
        );
        let named =
            |writer: usize| active_quarantines.iter().any(|q| q.id == quarantine(writer).id);
        let any =
            find_quarantine(Some(region), account, &subject, self.clock(node), &|_| true).is_some();
        because_of.map_or(any, |writer| any && named(writer))
    }

    /// Applies a command on the home node and appends its records to the log.
    fn apply(&mut self, by: CallerRef, command: Command) {
        let envelope = Envelope {
            account: ACCOUNT,
            caller: Some(by),
            command: Some(command),
            ..Envelope::default()
        };
        let index = self.log.len() as u64 + 1;
        let time = self.clock(0);
        let home = &mut self.nodes[0];
        let applied = home.group.apply(index, time, &envelope);
        applied.outcome.into_result().unwrap();
        self.log.push(applied.records);
        self.nodes[0].applied = self.log.len();
    }

    /// Returns the outstanding import, if any.
    fn to_import(&self) -> Option<ImportLocalRecords> {
        let home = &self.nodes[0];
        let state = home.group.account(account())?;
        ImportLocalRecords::pending(state, &home.region, self.clock(0), 50, &|_| true)
    }

    /// Returns `true` if the node's prefix of the log contains the lift.
    fn has_lift(&self, node: usize) -> bool {
        let lifted = quarantine(1).id;
        let entries = self.log.iter().take(self.nodes[node].applied).flatten();
        let lift = tidegate_model::Key::Lift(ACCOUNT, lifted).encode();
        entries.filter(|r| r.key == lift).any(|r| r.value.is_some())
    }

    /// Returns `true` if every node has every record.
    fn is_converged(&self) -> bool {
        self.nodes.iter().all(|n| n.received == self.issued && n.applied == self.log.len())
    }
}

impl Revoking {
    /// Returns the time that garbage collection uses.
    fn collection_time(&self, state: &State, node: usize) -> u64 {
        state.clock(node) + if self.0 == Bug::CollectsEarly { ABSENCE_MILLIS_MAX } else { 0 }
    }

    fn lift(&self, state: &mut State) {
        state.lifted = true;
        let named = if self.0 == Bug::LiftsAll { vec![1, 2] } else { vec![1] };
        let known: Vec<_> =
            named.into_iter().filter(|n| state.issued[*n]).map(quarantine).collect();
        if self.0 == Bug::LiftLeavesNothing {
            // Only delete the import.
            let key = tidegate_model::Key::ImportedQuarantine(ACCOUNT, quarantine(1).id);
            let index = state.log.len() as u64 + 1;
            let tombstone = Record {
                key: key.encode(),
                value: None,
                stamp: Stamp { epoch: 0, revision: index },
                dot: Dot {
                    origin: Origin::Group { group: GroupId(1), generation: 0 },
                    sequence: index,
                },
            };
            state.nodes[0].group.apply_record(&tombstone).unwrap();
            state.log.push(vec![tombstone]);
            state.nodes[0].applied = state.log.len();
            state.nodes[0].saw_lift = true;
            return;
        }
        let lift = LiftQuarantine { quarantines: known, outranks_account: false };
        state.apply(caller(caller_kind::ROOT), Command::LiftQuarantine(lift));
    }

    fn sweep(&self, state: &mut State, node: usize) {
        let now = self.collection_time(state, node);
        let exists = |_: u64, _: &str| true;
        let node_state = &mut state.nodes[node];
        node_state.region.remove_obsolete(now, exists);
        node_state.stored.retain(|(_, record)| !NodeLocalState::is_obsolete(record, now, exists));
    }
}

impl Model for Revoking {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let node = Node {
            region: NodeLocalState::default(),
            group: GroupState::new(GroupId(1)),
            stored: Vec::new(),
            received: [false; NODES],
            applied: 0,
            saw_lift: false,
        };
        let mut state = State {
            time: 0,
            nodes: vec![node; NODES],
            log: Vec::new(),
            issued: [false; NODES],
            lifted: false,
            tidied: 0,
            resurrected: false,
        };
        let key = AccessKey { id: "ROOTKEY".into(), ..AccessKey::default() };
        let init = InitAccount {
            name: "test".into(),
            email: "a@b".into(),
            root_key: Some(key),
            ..InitAccount::default()
        };
        state.apply(system(), Command::InitAccount(init));
        for node in 1..NODES {
            let entry = state.log[0].clone();
            for record in &entry {
                state.nodes[node].group.apply_record(record).unwrap();
            }
            state.nodes[node].applied = 1;
        }
        vec![state]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        // Issue in a fixed order, because the two cases are symmetric.
        if let Some(node) = [1, 2].into_iter().find(|n| state.time == 0 && !state.issued[*n]) {
            steps.push(Step::Issue(node));
        }
        for (from, to) in [(1, 0), (2, 0), (0, 1), (1, 2), (0, 2)] {
            for writer in [1, 2] {
                if state.nodes[from].received[writer] && !state.nodes[to].received[writer] {
                    steps.push(Step::Replicate(from, to, writer));
                }
            }
        }
        if state.to_import().is_some() {
            steps.push(Step::Import);
        }
        if !state.lifted && state.issued[1] && state.time < 2 {
            steps.push(Step::Lift);
        }
        let collects = state.time == 3 || (state.time == 1 && self.0 == Bug::CollectsEarly);
        if collects && state.tidied < state.time {
            steps.push(Step::Tidy);
        }
        let behind = (1..NODES).filter(|n| state.nodes[*n].applied < state.log.len());
        steps.extend(behind.map(Step::Apply));
        for node in 0..NODES {
            let now = self.collection_time(state, node);
            let over = |(_, r): &(usize, Record)| NodeLocalState::is_obsolete(r, now, |_, _| true);
            if state.nodes[node].stored.iter().any(over) {
                steps.push(Step::Sweep(node));
            }
        }
        // No node is offline for longer than the maximum absence, or it would be evicted.
        let last = state.time + 2 == TIMES.len();
        if state.time + 1 < TIMES.len() && (!last || state.is_converged()) {
            steps.push(Step::AdvanceTime);
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Issue(node) => {
                state.issued[node] = true;
                state.nodes[node].received[node] = true;
                state.nodes[node].region.apply_record(&record(node)).unwrap();
                state.nodes[node].stored.push((node, record(node)));
            }
            Step::Replicate(from, to, writer) => {
                state.nodes[to].received[writer] = true;
                let found = state.nodes[from].stored.iter().find(|(n, _)| *n == writer).cloned();
                if let Some((writer, record)) = found {
                    state.nodes[to].region.apply_record(&record).unwrap();
                    state.nodes[to].stored.push((writer, record));
                    state.nodes[to].stored.sort_by_key(|(writer, _)| *writer);
                }
            }
            Step::Import => {
                let import = state.to_import()?;
                state.apply(system(), Command::ImportLocalRecords(import));
            }
            Step::Lift => self.lift(&mut state),
            Step::Tidy => {
                state.tidied = state.time;
                let nothing = Command::ImportLocalRecords(ImportLocalRecords::default());
                if self.0 == Bug::CollectsEarly {
                    // Apply it with a clock that is ahead by the maximum absence.
                    let time = core::mem::replace(&mut state.time, TIMES.len() - 1);
                    state.apply(system(), nothing);
                    state.time = time;
                } else {
                    state.apply(system(), nothing);
                }
            }
            Step::Apply(node) => {
                let entries = state.log[state.nodes[node].applied..].to_vec();
                let node_state = &mut state.nodes[node];
                for record in entries.iter().flatten() {
                    node_state.group.apply_record(record).unwrap();
                }
                node_state.applied += entries.len();
            }
            Step::Sweep(node) => self.sweep(&mut state, node),
            Step::AdvanceTime => state.time += 1,
        }
        for node in 0..NODES {
            state.nodes[node].saw_lift |= state.has_lift(node);
            state.resurrected |= state.nodes[node].saw_lift && state.denies(node, Some(1));
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a known, unlifted quarantine denies", |_, s: &State| {
                let active = TIMES[s.time] <= UNTIL;
                let knows = |n: usize| s.nodes[n].received[2];
                !active || (0..NODES).all(|n| !knows(n) || s.denies(n, Some(2)))
            }),
            Property::always("a lifted quarantine never denies again", |_, s: &State| {
                !s.resurrected
            }),
            Property::always("nothing denies past its end and the skew", |_, s: &State| {
                s.time < 2 || (0..NODES).all(|n| !s.denies(n, None))
            }),
            Property::always("all nodes agree and retain nothing when idle", |m: &Self, s| {
                let mut steps = Vec::new();
                m.actions(s, &mut steps);
                let empty = |n: &Node| n.region == NodeLocalState::default() && n.stored.is_empty();
                let matches_home = |n: &Node| n.group == s.nodes[0].group;
                !steps.is_empty() || s.nodes.iter().all(|n| empty(n) && matches_home(n))
            }),
            Property::sometimes("a lift comes before its quarantine", |_, s: &State| {
                s.has_lift(0) && !s.nodes[0].received[1]
            }),
            Property::sometimes("only the unlifted quarantine denies", |_, s: &State| {
                s.denies(2, Some(2)) && !s.denies(2, Some(1)) && s.nodes[2].received[1]
            }),
            Property::sometimes("a slow clock extends a quarantine", |_, s: &State| {
                s.time == 1 && s.denies(SLOW.0, None)
            }),
        ]
    }
}

#[test]
fn revoke_lift_and_collect_in_any_order() {
    assert_holds("revoking", Revoking(Bug::None));
}

#[test]
fn detects_injected_bugs() {
    let back = "a lifted quarantine never denies again";
    assert_violates("revoking, collected early", Revoking(Bug::CollectsEarly), back);
    assert_violates("revoking, a lift that leaves nothing", Revoking(Bug::LiftLeavesNothing), back);
    let active = "a known, unlifted quarantine denies";
    assert_violates("revoking, all are lifted", Revoking(Bug::LiftsAll), active);
}
