//! The mock's change sets and feed.

use tidegate_proto::change::v1::{
    self as change, change_service_server::ChangeService, watch_response::Event,
};
use tokio_stream::StreamExt as _;
use tonic::{Request, Response, Status};

use super::{Events, Server, Services, write_metadata};

/// The scripted content of one watch.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    pub(crate) events: Vec<Event>,
    /// True if the stream closes after the events, instead of falling silent.
    pub(crate) closes: bool,
}

impl Server {
    /// Scripts the next watch that succeeds.
    pub(crate) fn script_feed(&self, feed: Feed) {
        self.script.lock().feeds.push_back(feed);
    }

    /// Returns the token of each watch received.
    pub(crate) fn watch_tokens(&self) -> Vec<String> {
        self.script.lock().watch_tokens.clone()
    }
}

#[tonic::async_trait]
impl ChangeService for Services {
    type WatchStream = Events<change::WatchResponse>;

    /// Returns each step's parameters as its output.
    async fn apply_change_set(
        &self,
        request: Request<change::ApplyChangeSetRequest>,
    ) -> Result<Response<change::ApplyChangeSetResponse>, Status> {
        let set = request.get_ref();
        self.script.lock().request_ids.push(set.request_id.clone());
        let echo = |step: &change::Step| change::StepResult { output: step.parameters.clone() };
        let response = change::ApplyChangeSetResponse {
            results: set.steps.iter().map(echo).collect(),
            metadata: write_metadata(set.request_id.clone()),
        };
        self.respond(request.metadata(), response)
    }

    async fn watch(
        &self,
        request: Request<change::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.script.lock().watch_tokens.push(request.get_ref().token.clone());
        self.respond(request.metadata(), ())?;
        let feed = self.script.lock().feeds.pop_front().unwrap_or_default();
        let events = tokio_stream::iter(feed.events)
            .map(|event| Ok(change::WatchResponse { event: Some(event) }));
        let stream: Self::WatchStream = if feed.closes {
            Box::pin(events)
        } else {
            Box::pin(events.chain(tokio_stream::pending()))
        };
        Ok(Response::new(stream))
    }
}
