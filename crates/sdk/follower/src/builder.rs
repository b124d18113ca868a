//! Configures and starts a follower.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidegate_client::{CallError, Client, request_id};
use tidegate_service::{Reason, ServiceError, follower::Fold};
use tokio::sync::{mpsc, watch};

use crate::{
    decision::call_error,
    follower::Follower,
    local::tokens_of,
    state::Shared,
    stream::AWAITED_TOKENS_MAX,
    task::{Link, Task},
};

const DEFAULT_MAX_STALENESS: Duration = Duration::from_secs(300);

/// The settings of a [`Follower`].
#[derive(Debug)]
#[must_use]
pub struct Builder {
    client: Client,
    name: String,
    max_staleness: Duration,
}

impl Follower {
    /// Returns a builder for a follower of the account that `client`'s credentials belong to. They
    /// need `tidegate:Follow`. The follower uses the client's nodes, retry policy and clock.
    pub fn builder(client: Client) -> Builder {
        Builder { client, name: String::new(), max_staleness: DEFAULT_MAX_STALENESS }
    }
}

impl Builder {
    /// Sets the name that operators see: up to 128 printable ASCII characters.
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: name.into(), ..self }
    }

    /// Sets the staleness beyond which the follower fails closed. This is both how long it survives
    /// an outage and how long it can miss a revocation. The default is five minutes.
    pub fn max_staleness(self, max_staleness: Duration) -> Self {
        Self { max_staleness, ..self }
    }

    /// Starts the follower without waiting for its state. See [`Follower::ready`].
    ///
    /// # Panics
    ///
    /// Panics outside a Tokio runtime.
    pub fn start(self) -> Follower {
        let shared = Arc::new(Shared::new(&self.client, self.max_staleness));
        let (control, control_receiver) = watch::channel(0);
        let (queries, query_receiver) = mpsc::channel(AWAITED_TOKENS_MAX);
        let (link_sender, link) = watch::channel(Link::default());
        let task = Task {
            shared: Arc::clone(&shared),
            id: request_id(),
            name: self.name,
            control: control_receiver,
            queries: query_receiver,
            link: link_sender,
            fold: Fold::default(),
            cursor: Bytes::new(),
            generation: 0,
            streams: 0,
            accepted_generation: None,
        };
        tokio::spawn(task.run());
        Follower { shared, control, queries, link }
    }

    /// Starts the follower, and waits until it can decide and has the client's earlier writes.
    ///
    /// # Errors
    ///
    /// A node rejects the follower, or the client's attempts or total timeout are used up.
    pub fn connect(self) -> BoxFuture<'static, Result<Follower, CallError>> {
        Box::pin(async move {
            let timeout = self.client.retries().total_timeout;
            let session = self.client.session_consistency();
            let follower = self.start();
            let wait = async {
                follower.wait_until_ready(false).await?;
                follower.wait_for(tokens_of(session.mode.as_ref())).await
            };
            tokio::time::timeout(timeout, wait).await.unwrap_or_else(|_| {
                let cause = follower.status().last_error;
                let cause = cause.as_deref().unwrap_or("it has not received recent enough state");
                let message = format!("the follower was not ready within {timeout:?}: {cause}");
                Err(call_error(&ServiceError::new(Reason::NotReady, message)))
            })?;
            Ok(follower)
        })
    }
}
