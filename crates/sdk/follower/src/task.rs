//! The background task: keeps a stream open to some node, and publishes its checkpoints.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use tidegate_client::{CallError, Client};
use tidegate_decision_protocol::{duration, parse_duration};
use tidegate_model::version::APPLY_VERSION;
use tidegate_proto::follower::v1::{
    self as pb, FollowRequest, FollowResponse, follow_response::Event,
};
use tidegate_service::{
    NotServing, Reason, ServiceError,
    follower::{Entry, Fold, FoldError},
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::{
    decision::Source,
    state::{Checkpoint, Freshness, Shared},
    stream::{Exchange, TokenQuery},
    tokens::CoveredTokens,
};

/// The time between pings, unless the staleness limit requires less.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between pings, and between streams.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// How long a node may take to accept a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node may be silent before its first checkpoint, while it prepares a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node may be silent after its first checkpoint.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// The age at which a stream resets the backoff, and can be abandoned because its node lags.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(10);
/// The staleness at which a node counts as lagging, unless the staleness limit requires less.
const LAG_MAX: Duration = Duration::from_secs(10);
/// How long the follower keeps reporting uses after it has been shut down or dropped.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The failures since the last checkpoint. Its receivers are also notified of every checkpoint.
#[derive(Debug, Default)]
pub(crate) struct Link {
    /// The number of streams that have failed since the last checkpoint.
    pub(crate) failures: u32,
    pub(crate) last_error: Option<Status>,
    /// The generation of the credentials that those streams used.
    pub(crate) generation: u64,
}

/// The progress of the current stream.
#[derive(Debug)]
struct Progress {
    /// The address of the stream's node.
    address: String,
    exchange: Exchange,
    opened: Instant,
    has_checkpoint: bool,
    /// True if the update in progress replaces the state.
    is_snapshot: bool,
    is_revoked: bool,
}

#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) shared: Arc<Shared>,
    /// Identifies the follower on all its streams.
    pub(crate) id: String,
    pub(crate) name: String,
    /// The number of streams that it has opened.
    pub(crate) streams: u64,
    /// Counts changes of the credentials. It also signals a shutdown, and closes when the last
    /// handle is dropped.
    pub(crate) control: watch::Receiver<u64>,
    pub(crate) queries: mpsc::Receiver<TokenQuery>,
    pub(crate) link: watch::Sender<Link>,
    pub(crate) fold: Fold,
    pub(crate) cursor: Bytes,
    /// The generation of the credentials of the current stream.
    pub(crate) generation: u64,
    /// The generation of the credentials of the latest checkpoint.
    pub(crate) accepted_generation: Option<u64>,
}

fn invalid_update(error: &FoldError) -> Status {
    Status::data_loss(error.to_string())
}

/// Returns the reason if a status means that the caller has no access.
pub(crate) fn denial(status: &Status) -> Option<Reason> {
    let reason = Reason::from_number(CallError::from_status(status.clone()).kind().into())?;
    let is_denial = matches!(
        reason,
        Reason::AccessDenied
            | Reason::Quarantined
            | Reason::SessionRevoked
            | Reason::ExpiredToken
            | Reason::InvalidClientTokenId
            | Reason::SignatureDoesNotMatch
    );
    is_denial.then_some(reason)
}

impl Task {
    pub(crate) async fn run(mut self) {
        let mut attempts = 0_u32;
        loop {
            let generation = *self.control.borrow_and_update();
            if self.is_closed() {
                break;
            }
            if core::mem::replace(&mut self.generation, generation) != generation {
                attempts = 0;
                self.link.send_replace(Link::default());
            }
            let client = self.shared.client.load_full();
            let (node, started) = (client.current(), self.shared.now());
            let mut progress = Progress {
                address: client.address(node).to_owned(),
                exchange: Exchange::new(started),
                opened: Instant::now(),
                has_checkpoint: false,
                is_snapshot: false,
                is_revoked: false,
            };
            let result = self.follow(&client, node, &mut progress).await;
            self.shared.is_connected.store(false, Ordering::Release);
            progress.exchange.return_uses(&mut self.shared.uses.lock());
            if let Err(status) = result {
                self.record_failure(&client, node, status, &progress);
                let was_established =
                    progress.has_checkpoint && progress.opened.elapsed() >= ESTABLISHED_AFTER;
                attempts = if was_established { 1 } else { attempts.saturating_add(1) };
                drop(progress);
                tokio::select! {
                    biased;
                    _ = self.control.changed() => {}
                    () = sleep(client.backoff(attempts).max(INTERVAL_MIN)) => {}
                }
            }
        }
        self.link.send_replace(Link::default());
    }

    fn is_closed(&self) -> bool {
        self.shared.is_shut_down.load(Ordering::Acquire) || self.control.has_changed().is_err()
    }

    fn record_failure(&self, client: &Client, node: usize, status: Status, progress: &Progress) {
        let denial = denial(&status);
        // A new key may not have reached this node yet.
        let is_unknown_key = denial == Some(Reason::InvalidClientTokenId);
        let was_accepted = self.accepted_generation == Some(self.generation);
        if let Some(reason) = denial.filter(|_| was_accepted || !is_unknown_key) {
            self.revoke(reason, status.message());
        }
        // Another node may not have seen the cause of a denial.
        if denial.is_none() || (is_unknown_key && !progress.is_revoked) {
            client.fail_over(node);
        }
        self.link.send_modify(|link| {
            if link.failures == 0 {
                tracing::warn!(error = status.message(), "follower disconnected; retrying");
            }
            let failures = link.failures.saturating_add(1);
            *link = Link { failures, last_error: Some(status), generation: self.generation };
        });
    }

    fn revoke(&self, reason: Reason, message: &str) {
        self.shared.revocation.store(Some(Arc::new(ServiceError::new(reason, message))));
    }

    /// Runs one stream until it fails, the credentials change or the follower closes.
    async fn follow(
        &mut self,
        client: &Client,
        node: usize,
        progress: &mut Progress,
    ) -> Result<(), Status> {
        self.fold.restart();
        let (sender, receiver) = mpsc::channel(4);
        let (id, name, cursor) = (self.id.clone(), self.name.clone(), self.cursor.clone());
        self.streams += 1;
        let max_staleness = Some(duration(self.shared.max_staleness));
        let start = Some(pb::Start {
            name,
            cursor,
            id,
            stream: self.streams,
            max_staleness,
            apply_version_max: APPLY_VERSION,
        });
        let _ = sender.try_send(FollowRequest { start, ..FollowRequest::default() });
        let open = timeout(OPEN_TIMEOUT, client.follow(node, ReceiverStream::new(receiver)));
        let mut responses = tokio::select! {
            biased;
            _ = self.control.changed() => return Ok(()),
            opened = open => opened.map_err(|_| silent(OPEN_TIMEOUT))??,
        };
        self.exchange(&sender, &mut responses, progress, false).await?;
        if self.is_closed() && progress.has_checkpoint {
            progress.exchange.is_ping_due = true;
            let flush = self.exchange(&sender, &mut responses, progress, true);
            let _ = timeout(CLOSE_TIMEOUT, flush).await;
        }
        Ok(())
    }

    /// Exchanges messages until `control` changes or, with `flush`, until all uses are reported.
    async fn exchange(
        &mut self,
        sender: &mpsc::Sender<FollowRequest>,
        responses: &mut Streaming<FollowResponse>,
        progress: &mut Progress,
        flush: bool,
    ) -> Result<(), Status> {
        let interval = (self.shared.max_staleness / 4).clamp(INTERVAL_MIN, PING_INTERVAL);
        let (mut last_received, mut next_ping) = (Instant::now(), Instant::now() + interval);
        loop {
            let timeout = if progress.has_checkpoint { SILENCE_TIMEOUT } else { SNAPSHOT_TIMEOUT };
            let exchange = &mut progress.exchange;
            if exchange.is_finished() {
                return Ok(());
            }
            tokio::select! {
                biased;
                _ = self.control.changed(), if !flush => return Ok(()),
                // If the channel has closed, `responses` reports why.
                Ok(permit) = sender.reserve(), if exchange.has_message() => {
                    let now = self.shared.now();
                    permit.send(exchange.next_message(&mut self.shared.uses.lock(), flush, now));
                }
                () = sleep_until(next_ping) => {
                    (exchange.is_ping_due, next_ping) = (true, Instant::now() + interval);
                    exchange.prune();
                }
                response = responses.message() => {
                    let ended = || Status::unavailable("the node ended the stream");
                    self.receive(response?.ok_or_else(ended)?, progress)?;
                    last_received = Instant::now();
                    // Buffered messages are always ready, and would monopolize the thread.
                    tokio::task::yield_now().await;
                }
                () = sleep_until(last_received + timeout) => return Err(silent(timeout)),
                Some(query) = self.queries.recv(), if exchange.can_ask() => exchange.ask(query),
            }
        }
    }

    fn receive(&mut self, response: FollowResponse, progress: &mut Progress) -> Result<(), Status> {
        if !self.shared.client.load().has_node(&progress.address) {
            return Err(Status::unavailable("the node has left the cluster"));
        }
        match response.event {
            Some(Event::Changes(pb::Changes { starts_snapshot, entries })) => {
                progress.is_snapshot |= starts_snapshot;
                let entries = entries.into_iter().map(|e| Entry { key: e.key, value: e.value });
                self.fold.apply(starts_snapshot, entries).map_err(|error| invalid_update(&error))
            }
            Some(Event::Checkpoint(checkpoint)) if !progress.is_revoked => {
                let bound =
                    checkpoint.staleness_bound.and_then(|bound| parse_duration(&bound).ok());
                self.publish(&checkpoint, bound, progress)?;
                self.check_lag(bound, progress)
            }
            Some(Event::Revocation(revocation)) => {
                if revocation.apply_version == 0 {
                    self.revoke(
                        Reason::AccessDenied,
                        "the follower has lost access to its account",
                    );
                } else {
                    let cause = NotServing::UnsupportedVersion;
                    let message = format!("the follower {cause} of its account: upgrade it");
                    self.revoke(Reason::AccountFenced, &message);
                }
                (self.cursor, progress.is_revoked) = (revocation.cursor, true);
                Ok(())
            }
            // Skipping it could leave the state incomplete.
            _ => Err(Status::data_loss("the node sent an unexpected message")),
        }
    }

    fn publish(
        &mut self,
        checkpoint: &pb::Checkpoint,
        bound: Option<Duration>,
        progress: &mut Progress,
    ) -> Result<(), Status> {
        let replica = self.fold.checkpoint().map_err(|error| invalid_update(&error))?;
        let (shared, is_snapshot) = (&self.shared, core::mem::take(&mut progress.is_snapshot));
        let previous = shared.checkpoint.load_full();
        let number = previous.as_ref().map_or(0, |previous| previous.number + 1);
        let pinged = progress.exchange.confirm(checkpoint.ping);
        let reported = bound.zip(pinged).map(|(bound, pinged)| Freshness { bound, pinged });
        // A delta only adds to the state, so the earlier bound still holds.
        let earlier = previous.filter(|_| !is_snapshot).and_then(|previous| previous.freshness);
        let now = shared.now();
        let freshness = reported.into_iter().chain(earlier).min_by_key(|f| f.staleness(now));
        let source = Arc::new(Source {
            token: checkpoint.token.clone(),
            node: replica.node().to_owned(),
            region: replica.region().to_owned(),
        });
        {
            let mut tokens = shared.tokens.lock();
            if is_snapshot {
                *tokens = CoveredTokens::default();
            }
            for token in checkpoint.covered_tokens.iter().chain([&checkpoint.token]) {
                tokens.insert(token, number);
            }
        }
        let inputs = ArcSwapOption::empty();
        let published = Checkpoint { number, replica, source, freshness, inputs };
        shared.checkpoint.store(Some(Arc::new(published)));
        shared.revocation.store(None);
        self.cursor.clone_from(&checkpoint.cursor);
        shared.connections.fetch_add(u64::from(!progress.has_checkpoint), Ordering::Relaxed);
        (progress.has_checkpoint, self.accepted_generation) = (true, Some(self.generation));
        shared.is_connected.store(true, Ordering::Release);
        self.link.send_replace(Link::default());
        progress.exchange.acknowledge(checkpoint);
        Ok(())
    }

    /// Abandons a node that is cut off from the home region, if there is another to try.
    fn check_lag(&self, bound: Option<Duration>, progress: &Progress) -> Result<(), Status> {
        let is_lagging =
            bound.is_none_or(|bound| bound > LAG_MAX.min(self.shared.max_staleness / 2));
        let can_leave = progress.opened.elapsed() >= ESTABLISHED_AFTER
            && self.shared.client.load().node_count() > 1;
        if is_lagging && can_leave {
            return Err(Status::unavailable("the node is lagging behind the home region"));
        }
        Ok(())
    }
}

fn silent(timeout: Duration) -> Status {
    Status::unavailable(format!("the node sent nothing for {} s", timeout.as_secs()))
}
