//! Sends a gateway's calls to one node on a `Multiplex` stream, which saves signing each of them.
//!
//! No call ever waits for the stream. A call is sent as a unary one if it is large, if the stream
//! is full or not open, or if the stream ends before the response arrives.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use prost::Message as _;
use tidegate_proto::gateway::v1::{
    Credential, MultiplexRequest, MultiplexResponse, gateway_service_client::GatewayServiceClient,
    multiplex_response::Outcome,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot},
    task::JoinHandle,
    time::Instant,
};
use tonic::{Status, Streaming};

use crate::{CONNECT_TIMEOUT, CallError, Client, Operation, Retries};

const PATH: &str = "/tidegate.gateway.v1.GatewayService/Multiplex";
/// Response metadata: the total size of unanswered calls at which the node stops reading.
const BYTES_MAX_HEADER: &str = "x-tidegate-bytes-max";
/// The stream's capacity is divided into this many slots, and each unanswered call holds enough of
/// them for its size. The node therefore never has a reason to stop reading.
const SLOTS: usize = 512;
/// The size of a slot, unless the node's limit is lower than the default.
const SLOT_BYTES_MAX: usize = 2 << 10;
/// The most slots that one call may hold.
const CALL_SLOTS_MAX: u32 = 8;
/// The minimum time between two attempts to open the stream.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);
/// How long calls for access keys skip the stream after the node has lacked a secret.
const FORWARDING_PERIOD: Duration = Duration::from_secs(10);

/// The stream to one node. It is opened on first use, and again after it has ended.
#[derive(Debug, Default)]
pub struct Multiplexer(Mutex<Option<Connection>>);

/// One attempt to open and use a stream. Dropping it ends the stream.
#[derive(Debug)]
struct Connection {
    started: Instant,
    /// `None` until the stream is open, and after it has ended.
    calls: Arc<Mutex<Option<Calls>>>,
    task: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The state of an open stream.
#[derive(Debug)]
struct Calls {
    requests: mpsc::Sender<MultiplexRequest>,
    slots: Arc<Semaphore>,
    slot_bytes: usize,
    last_id: u64,
    /// A canceled call stays here until it is answered, because the node is still working on it.
    unanswered: BTreeMap<u64, (oneshot::Sender<Outcome>, OwnedSemaphorePermit)>,
    last_response: Instant,
    forwards_until: Instant,
}

impl Multiplexer {
    /// Calls a method of `GatewayService` for the holder of `credential`, or for an anonymous
    /// client. `client` supplies the tokens and the timeout. It must always have the same
    /// credentials and the same single node.
    ///
    /// # Errors
    ///
    /// See [`Client::call`]. An error that arrives on the stream is not retried.
    pub async fn call<O: Operation>(
        &self,
        client: &Client,
        request: &O,
        credential: Option<&Credential>,
    ) -> Result<O::Response, CallError> {
        let (started, timeout) = (Instant::now(), client.retries.total_timeout);
        let message = MultiplexRequest {
            correlation_id: 0,
            method: O::PATH.to_owned(),
            payload: request.encode_to_vec().into(),
            tokens: client.tokens.lock().to_send().unwrap_or_default(),
            // The node gives up first, so that it can report the reason.
            timeout_millis: u32::try_from(timeout.as_millis() * 7 / 8).unwrap_or(u32::MAX),
        };
        if let Some(response) = self.send(client, message, credential, started) {
            match tokio::time::timeout(timeout, response).await {
                Ok(Ok(Outcome::Payload(payload))) => return Ok(O::Response::decode(&*payload)?),
                Ok(Ok(Outcome::Error(error))) => return Err(CallError::from_message(error)),
                Ok(Ok(Outcome::MustForward(_) | Outcome::TooLarge(_)) | Err(_)) => {}
                Err(_) => {
                    self.close_if_silent(started);
                    return Err(CallError::from_status(crate::no_response(timeout)));
                }
            }
        }
        let total_timeout = timeout.saturating_sub(started.elapsed());
        let client = client.with_retries(Retries { total_timeout, ..client.retries });
        Box::pin(client.call(O::PATH, request)).await
    }

    /// Returns `None` if the stream cannot take the call now.
    fn send(
        &self,
        client: &Client,
        message: MultiplexRequest,
        credential: Option<&Credential>,
        now: Instant,
    ) -> Option<oneshot::Receiver<Outcome>> {
        let mut current = self.0.lock();
        current.take_if(|old| old.task.is_finished() && now >= old.started + REOPEN_INTERVAL);
        let connection = current.get_or_insert_with(|| {
            let calls = Arc::default();
            let task = tokio::spawn(run(client.empty_session(), Arc::clone(&calls)));
            Connection { started: now, calls, task }
        });
        connection.calls.lock().as_mut()?.send(message, credential, now)
    }

    /// Ends a stream that has had no response since `time`. Pings do not detect a frozen node if a
    /// proxy answers them.
    fn close_if_silent(&self, time: Instant) {
        let is_silent = |calls: &Calls| calls.last_response <= time;
        self.0.lock().take_if(|current| current.calls.lock().as_ref().is_some_and(is_silent));
    }
}

impl Calls {
    fn new(requests: mpsc::Sender<MultiplexRequest>, bytes_max: usize) -> Self {
        Self {
            requests,
            slots: Arc::new(Semaphore::new(SLOTS)),
            slot_bytes: (bytes_max / SLOTS).clamp(1, SLOT_BYTES_MAX),
            last_id: 0,
            unanswered: BTreeMap::new(),
            last_response: Instant::now(),
            forwards_until: Instant::now(),
        }
    }

    fn send(
        &mut self,
        mut message: MultiplexRequest,
        credential: Option<&Credential>,
        now: Instant,
    ) -> Option<oneshot::Receiver<Outcome>> {
        self.last_id += 1;
        message.correlation_id = self.last_id;
        let slots = u32::try_from(message.encoded_len().div_ceil(self.slot_bytes)).ok()?;
        let is_admitted = match credential {
            None => self.slots.available_permits() > SLOTS / 2,
            Some(credential) => !credential.session_token.is_empty() || now >= self.forwards_until,
        };
        if !is_admitted || slots > CALL_SLOTS_MAX {
            return None;
        }
        let permit = Arc::clone(&self.slots).try_acquire_many_owned(slots).ok()?;
        self.requests.try_send(message).ok()?;
        let (reply, response) = oneshot::channel();
        self.unanswered.insert(self.last_id, (reply, permit));
        Some(response)
    }

    fn receive(&mut self, response: MultiplexResponse) {
        self.last_response = Instant::now();
        let MultiplexResponse { correlation_id, outcome } = response;
        if matches!(outcome, Some(Outcome::MustForward(_))) {
            self.forwards_until = self.last_response + FORWARDING_PERIOD;
        }
        if let Some(((reply, _), outcome)) = self.unanswered.remove(&correlation_id).zip(outcome) {
            // The call may have been canceled.
            let _ = reply.send(outcome);
        }
    }
}

/// Opens a stream and delivers its responses. Its errors need no report, because the unary calls
/// that replace it fail for the same reason.
async fn run(client: Client, calls: Arc<Mutex<Option<Calls>>>) {
    let Ok((opened, mut responses)) =
        client.node(0).wait(CONNECT_TIMEOUT.get(), open(&client)).await
    else {
        return;
    };
    *calls.lock() = Some(opened);
    while let Ok(Some(response)) = responses.message().await {
        if let Some(calls) = calls.lock().as_mut() {
            calls.receive(response);
        }
    }
    *calls.lock() = None;
}

async fn open(client: &Client) -> Result<(Calls, Streaming<MultiplexResponse>), Status> {
    let (sender, mut receiver) = mpsc::channel(SLOTS);
    let requests = async_stream::stream! {
        while let Some(first) = receiver.recv().await {
            // The tasks that are ready to run add their calls first, so that all share one write.
            tokio::task::yield_now().await;
            yield first;
            while let Ok(next) = receiver.try_recv() {
                yield next;
            }
        }
    };
    let request = client.sign_stream(PATH, requests)?;
    let response = GatewayServiceClient::new(client.channel()).multiplex(request).await?;
    let header = response.metadata().get(BYTES_MAX_HEADER);
    let bytes_max = header.and_then(|value| value.to_str().ok()?.parse().ok());
    let bytes_max = bytes_max.ok_or_else(|| Status::internal("the stream has no size limit"))?;
    Ok((Calls::new(sender, bytes_max), response.into_inner()))
}

#[cfg(test)]
mod tests;
