//! A client that requests each decision as a message on an `AuthorizeStream`, as the libraries do.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use tidegate_bench::BoxError;
use tidegate_client::Client;
use tidegate_proto::decision::v1::{
    AuthorizationRequest, AuthorizeStreamRequest, AuthorizeStreamResponse, Decision,
    decision_service_client::DecisionServiceClient,
};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Streaming, transport::Channel};

use super::{
    engine::{Call, Engine, for_task},
    tidegate::{Tidegate, is_allowed, request},
    workload::Case,
};

const PATH: &str = "/tidegate.decision.v1.DecisionService/AuthorizeStream";
/// The number of requests that can wait to be written to a stream.
const QUEUE_LENGTH: usize = 64;
const ENDED: &str = "the stream has ended";

/// The callers that wait for a decision, by correlation ID. `None` after the stream has ended.
type Waiting = Arc<Mutex<Option<BTreeMap<u64, oneshot::Sender<Decision>>>>>;

/// One open stream. Dropping it ends the stream.
struct Stream {
    requests: mpsc::Sender<AuthorizeStreamRequest>,
    waiting: Waiting,
    next_id: AtomicU64,
}

/// Passes each decision to its caller, until the stream ends.
async fn deliver(
    mut responses: Streaming<AuthorizeStreamResponse>,
    waiting: &Waiting,
) -> Result<(), BoxError> {
    while let Some(response) = responses.message().await? {
        let mut waiting = waiting.lock().map_err(|_| ENDED)?;
        let caller = waiting.as_mut().and_then(|callers| callers.remove(&response.correlation_id));
        let caller = caller.ok_or("the response has an unknown correlation ID")?;
        drop(caller.send(response.decision.unwrap_or_default()));
    }
    Ok(())
}

impl Stream {
    async fn open(channel: Channel, signer: &Client) -> Result<Self, BoxError> {
        let (requests, receiver) = mpsc::channel(QUEUE_LENGTH);
        let request = signer.sign_stream(PATH, ReceiverStream::new(receiver))?;
        let responses = DecisionServiceClient::new(channel).authorize_stream(request).await?;
        let waiting: Waiting = Arc::new(Mutex::new(Some(BTreeMap::new())));
        let shared = Arc::clone(&waiting);
        tokio::spawn(async move {
            let result = deliver(responses.into_inner(), &shared).await;
            // Dropping the senders fails the callers that still wait.
            let callers = shared.lock().ok().and_then(|mut waiting| waiting.take());
            if let Err(error) = result
                && callers.is_some_and(|callers| !callers.is_empty())
            {
                eprintln!("AuthorizeStream failed: {error}");
            }
        });
        Ok(Self { requests, waiting, next_id: AtomicU64::new(0) })
    }

    /// Returns a new correlation ID, and the receiver of its decision.
    fn register(&self) -> Result<(u64, oneshot::Receiver<Decision>), BoxError> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = oneshot::channel();
        self.waiting.lock().map_err(|_| ENDED)?.as_mut().ok_or(ENDED)?.insert(id, sender);
        Ok((id, receiver))
    }

    async fn decide(&self, request: AuthorizationRequest) -> Result<Decision, BoxError> {
        let (correlation_id, decision) = self.register()?;
        let message =
            AuthorizeStreamRequest { correlation_id, request: Some(request), ..Default::default() };
        self.requests.send(message).await.map_err(|_| ENDED)?;
        Ok(decision.await.map_err(|_| ENDED)?)
    }
}

/// One stream on each connection to a node, for the users of the first account.
pub(super) struct Streams {
    node: Tidegate,
    connections: Arc<[Arc<Stream>]>,
}

impl Streams {
    pub(super) async fn open(node: &Tidegate) -> Result<Self, BoxError> {
        let (_, signer) = node.account(0)?;
        let mut connections = Vec::new();
        for channel in &*node.channels {
            connections.push(Arc::new(Stream::open(channel.clone(), signer).await?));
        }
        Ok(Self { node: node.clone(), connections: connections.into() })
    }
}

#[tonic::async_trait]
impl Engine for Streams {
    fn prepare(&self, cases: &[Case]) -> Result<Call, BoxError> {
        let [case] = cases else { return Err("a stream has no batches".into()) };
        let message = request(&self.node.account(case.user)?.0, case);
        let connections = Arc::clone(&self.connections);
        Ok(Box::new(move |task| {
            let stream = for_task(&connections, task);
            let message = message.clone();
            Box::pin(async move { Ok(vec![is_allowed(&stream?.decide(message).await?)?]) })
        }))
    }

    async fn write(&self, user: usize, revision: usize) -> Result<(), BoxError> {
        self.node.write(user, revision).await
    }

    fn has_batches(&self) -> bool {
        false
    }
}
