//! The handle that an application holds.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidegate_client::{CallError, Client, Credentials};
use tidegate_model::AccountState;
use tidegate_proto::{common::v1::Consistency, decision::v1::AuthorizationRequest};
use tidegate_service::{Reason, ServiceError};
use tokio::sync::{mpsc, oneshot, watch};
use tonic::transport::Channel;

use crate::{
    decision::{DecideError, Decision, call_error},
    local::Decider,
    state::{Shared, shut_down},
    stream::TokenQuery,
    task::{Link, denial},
};

/// Maximum length of a consistency token. Those that nodes issue are much shorter.
const TOKEN_BYTES_MAX: usize = 1_024;

/// A local replica of one account that makes authorization decisions.
///
/// Clones share the replica and its stream. Dropping the last one closes the stream.
#[derive(Clone)]
pub struct Follower {
    pub(crate) shared: Arc<Shared>,
    pub(crate) control: watch::Sender<u64>,
    pub(crate) queries: mpsc::Sender<TokenQuery>,
    pub(crate) link: watch::Receiver<Link>,
}

impl core::fmt::Debug for Follower {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_tuple("Follower").field(&self.status()).finish()
    }
}

/// The health of a follower, for readiness checks and metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// True if the follower can decide locally.
    pub is_ready: bool,
    /// True if it is receiving changes from a node.
    pub is_connected: bool,
    /// The node that sent the latest state; empty until there is one.
    pub node: String,
    /// The consistency token of that state.
    pub token: String,
    /// The staleness bound, unless it is unknown.
    pub staleness: Option<Duration>,
    /// The reason that the follower is not connected.
    pub last_error: Option<String>,
    /// The number of streams over which it has received state.
    pub connections: u64,
    /// The number of requests that it has decided or rejected locally.
    pub local_decisions: u64,
    /// The number of requests that it has forwarded to nodes.
    pub forwarded_decisions: u64,
}

impl Follower {
    /// Decides a request in this process. It does no I/O, needs no async runtime, and gives up
    /// after about a millisecond of evaluation, plus 0.2 ms for each KB of a supplied policy.
    ///
    /// # Errors
    ///
    /// See [`DecideError`]. A deny is not an error.
    pub fn decide(&self, request: &AuthorizationRequest) -> Result<Decision, DecideError> {
        self.decide_with(request, &Consistency::default())
    }

    /// Like [`Self::decide`], with a consistency option. It accepts the follower's own recent
    /// tokens and those that [`Self::wait_for`] has confirmed.
    ///
    /// # Errors
    ///
    /// [`DecideError::NeedsNode`] also for any other token, and for a strong read.
    pub fn decide_with(
        &self,
        request: &AuthorizationRequest,
        consistency: &Consistency,
    ) -> Result<Decision, DecideError> {
        self.decide_one(&Decider::new(&self.shared, &[], consistency.mode.as_ref())?, request)
    }

    pub(crate) fn decide_one(
        &self,
        decider: &Decider<'_>,
        request: &AuthorizationRequest,
    ) -> Result<Decision, DecideError> {
        let result = decider.decide(request, &mut 0);
        if matches!(result, Ok(_) | Err(DecideError::Rejected(_))) {
            self.shared.local_decisions.fetch_add(1, Ordering::Relaxed);
        }
        let source = Arc::clone(&decider.checkpoint.source);
        Ok(Decision { outcome: result?, staleness: decider.staleness, source })
    }

    /// Waits until local decisions reflect the changes that `tokens` cover.
    ///
    /// # Errors
    ///
    /// `INVALID_TOKEN`, or `NOT_YET_PROPAGATED` after the client's total timeout.
    pub async fn wait_for(&self, tokens: &[String]) -> Result<(), CallError> {
        let timeout = self.shared.client.load().retries().total_timeout;
        self.cover(tokens, timeout).await.map_err(|error| call_error(&error))
    }

    /// Asks the node about each token that is not known to be covered, and waits for the answers.
    pub(crate) async fn cover(
        &self,
        tokens: &[String],
        timeout: Duration,
    ) -> Result<(), ServiceError> {
        let rejected = || ServiceError::new(Reason::InvalidToken, "a node rejected the token");
        let is_covered = |token: &str| {
            self.shared
                .checkpoint
                .load_full()
                .is_some_and(|latest| self.shared.covers(&latest, token))
        };
        let wait = async {
            for token in tokens {
                while !is_covered(token) {
                    if token.len() > TOKEN_BYTES_MAX {
                        return Err(rejected());
                    }
                    let (reply, answer) = oneshot::channel();
                    let query = TokenQuery { token: token.clone(), reply };
                    self.queries.send(query).await.map_err(|_| shut_down())?;
                    // There is no answer if the stream ends first.
                    if answer.await == Ok(false) {
                        return Err(rejected());
                    }
                }
            }
            Ok(())
        };
        tokio::time::timeout(timeout, wait).await.unwrap_or_else(|_| {
            let message = "the follower has not yet caught up to the requested position";
            Err(ServiceError::new(Reason::NotYetPropagated, message))
        })
    }

    /// Waits until the follower can decide, however long the nodes are unreachable.
    ///
    /// # Errors
    ///
    /// A node rejects the follower, for example with `ACCESS_DENIED`, or it is shut down.
    pub async fn ready(&self) -> Result<(), CallError> {
        self.wait_until_ready(true).await
    }

    /// Like [`Self::ready`]. Unless `is_patient`, any error ends the wait once the client's
    /// attempts are used up.
    pub(crate) async fn wait_until_ready(&self, is_patient: bool) -> Result<(), CallError> {
        let client = self.shared.client.load_full();
        let nodes = u32::try_from(client.node_count()).unwrap_or(u32::MAX);
        let attempts = client.retries().max_attempts.max(nodes);
        let final_error = |link: &Link| {
            let is_current = link.generation == *self.control.borrow();
            let status = link.last_error.as_ref().filter(|_| is_current)?;
            let (error, is_exhausted) =
                (CallError::from_status(status.clone()), link.failures >= attempts);
            let is_final = if denial(status).is_some() {
                is_exhausted || !error.retryable()
            } else {
                is_exhausted && !(is_patient && error.retryable())
            };
            is_final.then_some(error)
        };
        let mut link = self.link.clone();
        loop {
            let error = final_error(&link.borrow_and_update());
            if self.is_ready() {
                return Ok(());
            }
            if let Some(error) = error {
                return Err(error);
            }
            link.changed().await.map_err(|_| call_error(&shut_down()))?;
        }
    }

    fn is_ready(&self) -> bool {
        let decider = Decider::new(&self.shared, &[], None);
        !matches!(decider, Err(DecideError::Unavailable(_) | DecideError::TooStale { .. }))
    }

    /// Returns the account's latest state, for example to resolve a name to an ARN. Returns `None`
    /// while the follower has no state or no access.
    pub fn account(&self) -> Option<Arc<AccountState>> {
        self.shared.current().ok().map(|checkpoint| Arc::clone(checkpoint.replica.account()))
    }

    /// Returns a client with the follower's current credentials and no tokens.
    pub fn client(&self) -> Client {
        self.shared.client.load().empty_session()
    }

    /// Replaces the credentials and reconnects. Until a node has accepted or rejected them, the
    /// follower decides as its previous principal. Call this before temporary credentials expire.
    pub fn set_credentials(&self, credentials: Credentials) {
        self.shared.client.rcu(move |client| client.with_credentials(credentials.clone()));
        self.control.send_modify(|generation| *generation += 1);
    }

    /// Replaces the nodes, as [`Client::with_nodes`] does. The stream continues unless its node is
    /// not among them.
    pub fn set_nodes(&self, addresses: &[&str], connect: impl Fn(&str) -> Option<Channel>) {
        self.shared.client.rcu(|client| {
            let changed = client.with_nodes(addresses.iter().copied(), &connect);
            changed.map_or_else(|| Arc::clone(client), Arc::new)
        });
    }

    /// Returns the follower's health and counters.
    pub fn status(&self) -> Status {
        let (shared, is_ready) = (&self.shared, self.is_ready());
        let is_running = self.link.has_changed().is_ok();
        let link = self.link.borrow();
        let mut status = Status {
            is_ready,
            is_connected: is_running && shared.is_connected(),
            last_error: link.last_error.as_ref().map(|status| status.message().to_owned()),
            connections: shared.connections.load(Ordering::Relaxed),
            local_decisions: shared.local_decisions.load(Ordering::Relaxed),
            forwarded_decisions: shared.forwarded_decisions.load(Ordering::Relaxed),
            ..Status::default()
        };
        if let Some(checkpoint) = shared.checkpoint.load_full() {
            status.node.clone_from(&checkpoint.source.node);
            status.token.clone_from(&checkpoint.source.token);
            status.staleness = checkpoint.freshness.map(|fresh| fresh.staleness(shared.now()));
        }
        status
    }

    /// Stops local decisions in all clones, reports the remaining last-used data for up to two
    /// seconds, and closes the stream. [`Self::authorize`] then forwards every request.
    pub async fn shutdown(&self) {
        self.shared.is_shut_down.store(true, Ordering::Release);
        self.control.send_modify(|_| ());
        self.control.closed().await;
    }
}
