//! One connection per peer for all unary RPCs.
//!
//! A task of its own connects, so concurrent callers share one handshake, and a caller that times
//! out does not cancel it.

use std::{
    error::Error as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tidegate_replica::NodeId;
use tokio::sync::watch;
use tonic::{Code, Status, transport};

use super::{IDLE_TIMEOUT, PeerCallError, backoff::Backoff, dial::Dialer};

/// How long a failure to connect stays visible at least.
const FAILURE_NOTICE: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
enum State {
    #[default]
    Closed,
    /// A caller is waiting for the connection.
    Connecting,
    Open(transport::Channel),
    /// The last attempt failed, and the next one is not due yet.
    Failed(Arc<transport::Error>),
}

/// The handle to a peer's RPC connection.
#[derive(Debug, Default)]
pub(super) struct RpcChannel {
    state: watch::Sender<State>,
    /// True if the connection was used since the last check for idleness.
    is_used: AtomicBool,
}

impl RpcChannel {
    /// Returns the connection, and waits for it if necessary.
    pub(super) async fn get(&self, node: NodeId) -> Result<transport::Channel, PeerCallError> {
        self.is_used.store(true, Ordering::Relaxed);
        let mut states = self.state.subscribe();
        loop {
            self.state.send_if_modified(|state| {
                let is_closed = matches!(state, State::Closed);
                if is_closed {
                    *state = State::Connecting;
                }
                is_closed
            });
            match &*states.borrow_and_update() {
                State::Open(channel) => return Ok(channel.clone()),
                State::Failed(error) => {
                    return Err(PeerCallError::Connect(node, Arc::clone(error)));
                }
                State::Closed => continue,
                State::Connecting => {}
            }
            // The sender is a field of `self`, so waiting cannot fail.
            let _ = states.changed().await;
        }
    }

    /// Closes the connection if `status` reports its failure. An error that the peer returned has
    /// no source.
    pub(super) fn check(&self, status: &Status) {
        if status.code() == Code::Unavailable && status.source().is_some() {
            self.state.send_if_modified(|state| {
                let is_open = matches!(state, State::Open(_));
                if is_open {
                    *state = State::Closed;
                }
                is_open
            });
        }
    }

    /// Connects whenever a caller is waiting, and closes an idle connection. Never returns.
    pub(super) async fn run(
        self: Arc<Self>,
        dialer: Dialer,
        node: NodeId,
        address: String,
        mut backoff: Backoff,
    ) {
        let mut states = self.state.subscribe();
        while states.wait_for(|state| matches!(state, State::Connecting)).await.is_ok() {
            backoff.begin();
            match dialer.channel(node, &address).await {
                Ok(channel) => {
                    backoff.reset();
                    self.state.send_replace(State::Open(channel));
                    self.close_when_idle(&mut states).await;
                }
                Err(error) => {
                    self.state.send_replace(State::Failed(Arc::new(error)));
                    // The waiting callers must see the error, even if there is no delay.
                    tokio::time::sleep(FAILURE_NOTICE).await;
                    backoff.wait(false).await;
                    self.state.send_replace(State::Closed);
                }
            }
        }
    }

    /// Returns once the connection is closed, because it was idle or has failed.
    async fn close_when_idle(&self, states: &mut watch::Receiver<State>) {
        loop {
            let failed = states.wait_for(|state| !matches!(state, State::Open(_)));
            if tokio::time::timeout(IDLE_TIMEOUT, failed).await.is_ok() {
                return;
            }
            if !self.is_used.swap(false, Ordering::Relaxed) {
                self.state.send_replace(State::Closed);
                return;
            }
        }
    }
}
