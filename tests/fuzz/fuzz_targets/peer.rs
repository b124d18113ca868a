//! Fuzzes the gossip that a read replica decodes, verifies and merges (ADRs 9 and 15).
//!
//! The attacker is the voter of one Raft group. It has every frame that the honest nodes have
//! signed, and sends them with any changes, between the honest nodes' own messages. Outside the
//! attacker's own group and log, the victim must have only what the writers wrote, and everything
//! that its clock covers. Afterward, it must still accept the writers' remaining frames.

#![no_main]

#[path = "peer/forgery.rs"]
mod forgery;
#[path = "peer/history.rs"]
mod history;
#[path = "peer/node.rs"]
mod node;

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
    time::Duration,
};

use arbitrary::Arbitrary;
use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use prost::Message as _;
use tidegate_base::AccountId;
use tidegate_cluster::{Cluster, gossip::GossipInput};
use tidegate_model::{Key, record::User};
use tidegate_replica::{Clock, Continuation, Frame, Message, NodeId, Origin, Record, Stamp};

use self::{
    forgery::{Edit, Splice},
    history::{ATTACKER, ATTACKER_GROUP, HONEST_ACCOUNT, HONEST_GROUP, History, Log, VICTIM},
};

/// Later steps are ignored, because long inputs would make the target slow.
const STEPS_MAX: usize = 12;

static HISTORY: LazyLock<History> = LazyLock::new(|| node::block_on(History::new()));

#[derive(Arbitrary, Debug)]
struct Input {
    is_hub: bool,
    steps: Vec<Step>,
}

#[derive(Arbitrary, Debug)]
enum Step {
    /// The attacker offers a log, and responds to the victim's pull.
    CatchUp(Range, Page, Vec<Edit>),
    /// The attacker sends another page.
    Page(Range, Page, Vec<Edit>),
    /// The attacker pushes a frame, and can also change the encoded message.
    Push(Range, Vec<Edit>, Option<Splice>),
    /// A log's writer pushes a frame.
    HonestPush(Range),
    /// The attacker sends these bytes.
    Raw(Vec<u8>),
    /// Time passes, in units of 10 ms.
    Wait(u8),
}

/// Selects a genuine frame.
#[derive(Arbitrary, Debug)]
struct Range {
    log: u8,
    after: u8,
    /// The number of the log's last writes that the frame omits.
    omitted: u8,
}

impl Range {
    fn frame(&self, edits: &[Edit]) -> Frame {
        let log = HISTORY.log(self.log);
        let upto = log.end() - u64::from(self.omitted) % log.end();
        let mut frame = log.frame(u64::from(self.after) % upto, upto);
        for edit in edits {
            edit.apply(&mut frame, &HISTORY);
        }
        frame
    }
}

#[derive(Arbitrary, Debug, Default)]
struct Page {
    /// The target does not see the victim's requests, so the fuzzer guesses their nonces, which
    /// count up.
    nonce: u8,
    next: u8,
    replaces: bool,
}

impl Page {
    fn with(&self, frame: Frame) -> Message {
        let next = [Continuation::Done, Continuation::Follows, Continuation::OnRequest];
        Message::PullReply {
            nonce: HISTORY.first_nonce + u64::from(self.nonce % 8),
            response_id: 1,
            cut: frame.upto,
            frame,
            next: next[usize::from(self.next) % next.len()],
            replaces: self.replaces,
        }
    }
}

fn is_honest(origin: Origin) -> bool {
    origin != ATTACKER_GROUP && origin.node() != Some(ATTACKER)
}

fn honest_logs() -> impl Iterator<Item = &'static Log> {
    HISTORY.logs.iter().filter(|log| is_honest(log.origin))
}

/// Returns what a Raft group's state hash covers.
fn live(records: Vec<Record>) -> BTreeMap<Bytes, (Bytes, Stamp)> {
    records.into_iter().filter_map(|r| Some((r.key, (r.value?, r.stamp)))).collect()
}

struct Victim {
    cluster: Arc<Cluster>,
    /// The published positions of the honest logs at the last check.
    positions: Clock,
}

impl Victim {
    async fn start(is_hub: bool) -> Self {
        let cluster = node::start(VICTIM, &HISTORY.rows).await;
        cluster.gossip().send(GossipInput::Members(history::members(is_hub))).await;
        Self { cluster, positions: Clock::default() }
    }

    async fn receive(&mut self, from: NodeId, bytes: Bytes) {
        if let Ok(message) = Message::decode(bytes.clone()) {
            assert_eq!(Message::decode(message.encode()), Ok(message), "a relay would change it");
        }
        node::deliver(&self.cluster, from, bytes).await;
        assert!(self.cluster.gossip().status().await.is_some(), "the gossip driver has stopped");
        self.check_positions();
        self.check_store();
        self.check_view();
    }

    async fn run(&mut self, step: &Step) {
        let push = |frame| Message::Push { frame, hops: 0 }.encode();
        match step {
            Step::CatchUp(range, page, edits) => {
                let frame = range.frame(edits);
                self.receive(ATTACKER, history::digest(frame.origin, frame.upto).encode()).await;
                self.receive(ATTACKER, page.with(frame).encode()).await;
            }
            Step::Page(range, page, edits) => {
                self.receive(ATTACKER, page.with(range.frame(edits)).encode()).await;
            }
            Step::Push(range, edits, splice) => {
                let bytes = push(range.frame(edits));
                self.receive(ATTACKER, splice.as_ref().map_or(bytes.clone(), |s| s.apply(&bytes)))
                    .await;
            }
            Step::HonestPush(range) => {
                self.receive(HISTORY.log(range.log).writer, push(range.frame(&[]))).await;
            }
            Step::Raw(bytes) => self.receive(ATTACKER, Bytes::copy_from_slice(bytes)).await,
            Step::Wait(time) => {
                tokio::time::sleep(Duration::from_millis(10) * (*time).into()).await
            }
        }
    }

    fn check_positions(&mut self) {
        let mut positions = self.cluster.views.load().positions.clone();
        positions.retain(is_honest);
        let written: Clock = honest_logs().map(|log| (log.origin, log.end())).collect();
        assert!(written.covers_clock(&positions), "never written: {positions:?}");
        assert!(positions.covers_clock(&self.positions), "moved backward: {positions:?}");
        self.positions = positions;
    }

    fn check_store(&self) {
        let mut stored = Vec::new();
        self.cluster.store().for_each_record(|r| stored.push(r)).expect("the store is readable");
        stored.retain(|record| is_honest(record.dot.origin));
        for log in honest_logs() {
            let found: Vec<_> = stored.extract_if(.., |r| r.dot.origin == log.origin).collect();
            let covered = log.newest(0, self.positions.get(log.origin));
            if log.origin.group().is_some() {
                assert_eq!(live(found), live(covered), "the state of {} is forged", log.origin);
            } else {
                // A relayed record takes effect before the clock covers it.
                let written = log.newest(0, log.end());
                assert!(found.iter().all(|record| written.contains(record)), "forged: {found:?}");
                assert!(covered.iter().all(|record| found.contains(record)), "a record is missing");
            }
        }
        assert_eq!(stored, [], "these records have no writer");
    }

    /// Checks that requests would see the honest account's users at the published position.
    fn check_view(&self) {
        let view = self.cluster.views.load();
        let id = AccountId::from_u64(HONEST_ACCOUNT).expect("the ID is valid");
        let users = view.account(id).into_iter().flat_map(|account| account.users());
        let found: Vec<String> = users.map(|user| user.value.id.clone()).collect();

        let mut expected = Vec::new();
        for (key, (value, _)) in live(HISTORY.log(0).newest(0, view.positions.get(HONEST_GROUP))) {
            if let Some(Key::User(..)) = Key::decode(&key) {
                expected.push(User::decode(value).expect("the user is valid").id);
            }
        }
        assert_eq!(found, expected);
    }

    /// Checks that nothing the attacker has left behind suppresses later writes.
    async fn finish(&mut self) {
        for log in honest_logs() {
            let position = self.positions.get(log.origin);
            if position < log.end() {
                let push = Message::Push { frame: log.frame(position, log.end()), hops: 1 };
                self.receive(log.writer, push.encode()).await;
            }
            assert_eq!(self.positions.get(log.origin), log.end(), "{} is stuck", log.origin);
        }
    }
}

/// Checks that the victim accepts unchanged catch-ups, without which the target would test little.
async fn check_setup() {
    for log in [0, 1] {
        let mut victim = Victim::start(false).await;
        let range = Range { log, after: 0, omitted: 0 };
        let records = range.frame(&[]).records;
        victim.run(&Step::CatchUp(range, Page::default(), Vec::new())).await;
        let stored = victim.cluster.store().record(&records[0].key);
        assert_eq!(stored, Ok(Some(records[0].clone())), "a genuine catch-up was rejected");
    }
}

fuzz_target!(
    init: {
        LazyLock::force(&HISTORY);
        node::block_on(check_setup());
    },
    |input: Input| {
        node::block_on(async {
            let mut victim = Victim::start(input.is_hub).await;
            for step in input.steps.iter().take(STEPS_MAX) {
                victim.run(step).await;
            }
            victim.finish().await;
        });
    }
);
