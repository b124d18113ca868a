//! The follower's side of one `Follow` stream, without I/O.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use tidegate_proto::follower::v1::{self as pb, FollowRequest};
use tidegate_service::follower::{TOKENS_PER_MESSAGE_MAX, USES_PER_MESSAGE_MAX};
use tokio::sync::oneshot;

use crate::uses::{Use, Uses};

/// Maximum number of unanswered pings whose send times are kept.
const PINGS_MAX: usize = 64;
/// Maximum number of tokens that callers can wait for at once.
pub(crate) const AWAITED_TOKENS_MAX: usize = 1_024;
/// How long uses are collected before they are reported, unless they fill a message.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// A caller's question whether the follower's state covers a token.
#[derive(Debug)]
pub(crate) struct TokenQuery {
    pub(crate) token: String,
    /// Receives true once a checkpoint covers the token, or false if the node rejects it.
    pub(crate) reply: oneshot::Sender<bool>,
}

/// The messages that a follower has yet to send, and those that the node has yet to answer.
#[derive(Debug)]
pub(crate) struct Exchange {
    /// Send times, starting with the latest ping that a checkpoint has named.
    pings: VecDeque<(u64, Duration)>,
    last_ping: u64,
    pub(crate) is_ping_due: bool,
    /// The checkpoint to acknowledge, or 0.
    acknowledgment: u64,
    waiters: BTreeMap<String, Vec<oneshot::Sender<bool>>>,
    unsent_tokens: Vec<String>,
    /// The rest of a report that takes several messages.
    unsent_uses: Uses,
    /// Reported uses. The node has received them once a checkpoint names `uses_ping`.
    unconfirmed_uses: Vec<Use>,
    uses_ping: Option<u64>,
    last_report: Option<Duration>,
    has_sent_final_report: bool,
}

impl Exchange {
    /// `now` must precede the stream's first message, which counts as ping 0.
    pub(crate) fn new(now: Duration) -> Self {
        Self {
            pings: VecDeque::from([(0, now)]),
            last_ping: 0,
            is_ping_due: false,
            acknowledgment: 0,
            waiters: BTreeMap::new(),
            unsent_tokens: Vec::new(),
            unconfirmed_uses: Vec::new(),
            unsent_uses: Uses::default(),
            uses_ping: None,
            last_report: None,
            has_sent_final_report: false,
        }
    }

    pub(crate) fn has_message(&self) -> bool {
        self.is_ping_due || self.acknowledgment != 0 || !self.unsent_tokens.is_empty()
    }

    /// Returns the next message. With `flush`, `uses` has stopped growing and the report is final.
    pub(crate) fn next_message(
        &mut self,
        uses: &mut Uses,
        flush: bool,
        now: Duration,
    ) -> FollowRequest {
        let count = self.unsent_tokens.len().min(TOKENS_PER_MESSAGE_MAX);
        let mut message = FollowRequest {
            acknowledged: core::mem::take(&mut self.acknowledgment),
            tokens: self.unsent_tokens.drain(..count).collect(),
            ..FollowRequest::default()
        };
        if self.uses_ping.is_none() && !self.has_sent_final_report {
            self.add_uses(&mut message, uses, flush, now);
        }
        let needs_confirmation = !message.uses.is_empty() || message.closing;
        if needs_confirmation {
            self.uses_ping = Some(self.last_ping + 1);
        }
        if core::mem::take(&mut self.is_ping_due) || needs_confirmation {
            self.last_ping += 1;
            message.ping = self.last_ping;
            if self.pings.len() < PINGS_MAX {
                self.pings.push_back((self.last_ping, now));
            }
        }
        message
    }

    /// Continues the current report, or starts one if it is due.
    fn add_uses(
        &mut self,
        message: &mut FollowRequest,
        uses: &mut Uses,
        flush: bool,
        now: Duration,
    ) {
        if self.unsent_uses.is_empty() {
            let is_due = flush
                || uses.len() >= USES_PER_MESSAGE_MAX
                || self.last_report.is_none_or(|last| now >= last + REPORT_INTERVAL);
            if !is_due {
                return;
            }
            (self.unsent_uses, self.last_report) = (core::mem::take(uses), Some(now));
        }
        self.unconfirmed_uses = self.unsent_uses.take();
        let to_wire = |(entity, service): &Use| pb::Use {
            entity_id: entity.to_string(),
            service: (*service).to_owned(),
        };
        message.uses = self.unconfirmed_uses.iter().map(to_wire).collect();
        message.uses_complete = self.unsent_uses.is_empty();
        message.closing = flush && message.uses_complete && uses.is_empty();
        self.has_sent_final_report = message.closing;
    }

    /// Returns true once the node has received the final report.
    pub(crate) fn is_finished(&self) -> bool {
        self.has_sent_final_report && self.uses_ping.is_none()
    }

    /// Puts back the uses that the node may not have received, for the next stream.
    pub(crate) fn return_uses(&mut self, uses: &mut Uses) {
        while !self.unconfirmed_uses.is_empty() || !self.unsent_uses.is_empty() {
            for used in core::mem::replace(&mut self.unconfirmed_uses, self.unsent_uses.take()) {
                uses.insert(used);
            }
        }
    }

    /// Records that the node has received `ping`. Returns a moment no later than its send time.
    pub(crate) fn confirm(&mut self, ping: u64) -> Option<Duration> {
        if self.uses_ping.take_if(|needed| ping >= *needed).is_some() {
            self.unconfirmed_uses.clear();
        }
        while self.pings.get(1).is_some_and(|(number, _)| *number <= ping) {
            self.pings.pop_front();
        }
        self.pings.front().filter(|(number, _)| *number <= ping).map(|(_, sent)| *sent)
    }

    /// Acknowledges a published checkpoint, and answers the callers that wait for it.
    pub(crate) fn acknowledge(&mut self, checkpoint: &pb::Checkpoint) {
        self.acknowledgment = checkpoint.sequence;
        let covered = checkpoint.covered_tokens.iter().map(|token| (token, true));
        let rejected = checkpoint.rejected_tokens.iter().map(|token| (token, false));
        for (token, is_covered) in covered.chain(rejected) {
            for waiter in self.waiters.remove(token).unwrap_or_default() {
                let _ = waiter.send(is_covered);
            }
        }
    }

    pub(crate) fn can_ask(&self) -> bool {
        self.waiters.len() < AWAITED_TOKENS_MAX && self.unsent_tokens.len() < AWAITED_TOKENS_MAX
    }

    pub(crate) fn ask(&mut self, TokenQuery { token, reply }: TokenQuery) {
        if !self.waiters.contains_key(&token) {
            self.unsent_tokens.push(token.clone());
        }
        self.waiters.entry(token).or_default().push(reply);
    }

    /// Forgets the callers that have stopped waiting.
    pub(crate) fn prune(&mut self) {
        self.waiters.retain(|_, waiters| {
            waiters.retain(|waiter| !waiter.is_closed());
            !waiters.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_ping_is_never_dated_later_than_it_was_sent() {
        let mut exchange = Exchange::new(at(0));
        for second in 1..=100 {
            exchange.is_ping_due = true;
            assert_eq!(exchange.next_message(&mut Uses::default(), false, at(second)).ping, second);
        }
        let mut sent = |ping| exchange.confirm(ping).map(|sent| sent.as_secs());
        assert_eq!([0, 7, 7, 90, 6].map(&mut sent), [Some(0), Some(7), Some(7), Some(63), None]);
    }

    #[test]
    fn uses_are_kept_until_the_node_has_received_them() {
        let mut uses = Uses::default();
        let mut exchange = Exchange::new(at(0));
        uses.insert(("AIDA1".into(), "s3"));
        let report = exchange.next_message(&mut uses, false, at(10));
        assert_eq!((report.uses.len(), report.ping), (1, 1));
        uses.insert(("AIDA2".into(), "s3"));
        exchange.confirm(0);
        assert!(exchange.next_message(&mut uses, true, at(11)).uses.is_empty());
        exchange.confirm(1);
        let last = exchange.next_message(&mut uses, true, at(11));
        assert_eq!((last.uses[0].entity_id.as_str(), last.closing), ("AIDA2", true));
        assert!(!exchange.is_finished());
        exchange.confirm(last.ping);
        assert!(exchange.is_finished());
    }

    #[test]
    fn a_report_is_complete_only_with_its_last_message() {
        let mut uses = Uses::default();
        let mut exchange = Exchange::new(at(0));
        for number in 0..=USES_PER_MESSAGE_MAX {
            uses.insert((format!("AIDA{number}").into(), "s3"));
        }
        assert!(!exchange.next_message(&mut uses, false, at(0)).uses_complete);
        exchange.return_uses(&mut uses);
        assert_eq!(uses.len(), USES_PER_MESSAGE_MAX + 1);
        let mut exchange = Exchange::new(at(0));
        let first = exchange.next_message(&mut uses, false, at(0));
        exchange.confirm(first.ping);
        let last = exchange.next_message(&mut uses, false, at(0));
        assert_eq!((last.uses.len(), last.uses_complete, last.closing), (1, true, false));
    }

    #[test]
    fn callers_share_one_question_about_a_token() {
        let mut exchange = Exchange::new(at(0));
        let answers = ["a", "a", "b", "c"].map(|token| {
            let (reply, answer) = oneshot::channel();
            exchange.ask(TokenQuery { token: token.to_owned(), reply });
            answer
        });
        let message = exchange.next_message(&mut Uses::default(), false, at(0));
        assert_eq!(message.tokens, ["a", "b", "c"]);
        exchange.acknowledge(&pb::Checkpoint {
            covered_tokens: vec!["a".to_owned()],
            rejected_tokens: vec!["b".to_owned()],
            ..pb::Checkpoint::default()
        });
        let answers = answers.map(|mut answer| answer.try_recv().ok());
        assert_eq!(answers, [Some(true), Some(true), Some(false), None]);
        exchange.prune();
        assert!(exchange.waiters.is_empty());
    }
}
