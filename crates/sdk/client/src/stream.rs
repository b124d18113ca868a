//! Opens and reads streams with deadlines and failover.

use std::time::Duration;

use prost::Message;
use tidegate_base::Timeout;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming, transport::Channel};

use crate::{CallError, Client, call::is_worth_retrying};

/// How long a node has to open a stream while others have not been tried. Opening gets at least
/// this long in total, because a short timeout is usually meant for the wait that follows.
const OPEN_TIMEOUT: Timeout = Timeout::from_secs(5);
/// How long after the end of a wait its result may arrive.
const RESULT_TIMEOUT: Timeout = Timeout::from_secs(10);

/// Returns how long a node may be silent during a wait that ends at `deadline`.
pub(crate) fn silence_limit(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now()) + RESULT_TIMEOUT.get()
}

/// Reads the next message of a wait that ends at `deadline`.
pub(crate) async fn next_message<T>(
    stream: &mut Streaming<T>,
    deadline: Instant,
) -> Result<Option<T>, CallError> {
    let message = tokio::time::timeout(silence_limit(deadline), stream.message()).await;
    let silent = |_| Err(Status::deadline_exceeded("the node did not finish the wait in time"));
    message.unwrap_or_else(silent).map_err(CallError::from_status)
}

impl Client {
    /// Opens a stream on the first node that accepts it, and returns it with that node's index.
    /// `message` must be safe to repeat.
    ///
    /// # Errors
    ///
    /// Fails if the request is rejected or no node is reachable.
    pub async fn open_stream<M: Message + Clone, T, F>(
        &self,
        path: &str,
        message: &M,
        open: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<(usize, T), CallError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (started, total) = (Instant::now(), self.retries.total_timeout.max(OPEN_TIMEOUT.get()));
        let mut attempts = 0;
        loop {
            attempts += 1;
            let index = self.current();
            let node = self.node(index);
            let mut timeout = total.saturating_sub(started.elapsed());
            let tries = usize::try_from(self.retries.max_attempts).unwrap_or(usize::MAX);
            if usize::try_from(attempts).is_ok_and(|n| n < self.node_count().min(tries)) {
                timeout = OPEN_TIMEOUT.get().min(timeout / 2);
            }
            let call = open(node.channel.clone(), self.sign_for(node, path, message.clone())?);
            let error = match node.wait(timeout.min(self.retries.attempt_timeout), call).await {
                Ok(response) => return Ok((index, response.into_inner())),
                Err(status) => CallError::from_attempts(status, attempts),
            };
            if !is_worth_retrying(&error, attempts, self.node_count()) {
                return Err(error);
            }
            self.fail_over(index);
            if attempts >= self.retries.max_attempts {
                return Err(error);
            }
            let backoff = self.backoff(attempts);
            if started.elapsed() + backoff >= total {
                return Err(error);
            }
            tokio::time::sleep(backoff).await;
        }
    }
}
