//! Issues a quarantine and streams its acknowledgments.

use std::time::Duration;

use tidegate_proto::region::v1::{
    Quarantine, QuarantineRequest, QuarantineResponse, quarantine_response::Event,
    quarantine_service_client::QuarantineServiceClient,
};
use tonic::{Status, Streaming};

use crate::{
    CallError, Client, PropagationEvent, PropagationResult, call::is_worth_retrying, request_id,
};

const PATH: &str = "/tidegate.region.v1.QuarantineService/Quarantine";

/// An update on a newly issued quarantine.
#[derive(Clone, Debug, PartialEq)]
pub enum QuarantineEvent {
    /// The quarantine is durable and active on the node that accepted it. Always the first event.
    Accepted(Box<Quarantine>),
    /// The quarantine has taken effect on another node.
    Acknowledged(PropagationEvent),
    /// The wait has ended. Always the last event.
    Finished(PropagationResult),
}

/// The stream of updates on a newly issued quarantine.
#[derive(Debug)]
pub struct QuarantineStream(Streaming<QuarantineResponse>);

impl QuarantineStream {
    /// Returns the next event, or `None` after [`QuarantineEvent::Finished`].
    ///
    /// # Errors
    ///
    /// Fails if the connection is lost. A quarantine reported as [`QuarantineEvent::Accepted`]
    /// stays active.
    pub async fn next(&mut self) -> Result<Option<QuarantineEvent>, CallError> {
        while let Some(response) = self.message().await? {
            return Ok(Some(match response.event {
                Some(Event::Accepted(quarantine)) => {
                    QuarantineEvent::Accepted(Box::new(quarantine))
                }
                Some(Event::Acknowledged(arrival)) => QuarantineEvent::Acknowledged(arrival.into()),
                Some(Event::Finished(end)) => QuarantineEvent::Finished(end.into()),
                // Skip event types added by newer servers.
                None => continue,
            }));
        }
        Ok(None)
    }

    /// Returns the next raw protobuf message.
    ///
    /// # Errors
    ///
    /// See [`QuarantineStream::next`].
    pub async fn message(&mut self) -> Result<Option<QuarantineResponse>, CallError> {
        self.0.message().await.map_err(CallError::from_status)
    }
}

impl Client {
    /// Issues a quarantine through the first node that responds, and waits up to `timeout` for
    /// acknowledgments.
    ///
    /// Any node can accept a quarantine, and retries with the same `request_id` create only one.
    ///
    /// # Errors
    ///
    /// Fails if the request is rejected or no node is reachable.
    pub async fn quarantine(
        &self,
        mut request: QuarantineRequest,
        timeout: Duration,
    ) -> Result<QuarantineStream, CallError> {
        if request.request_id.is_empty() {
            request.request_id = request_id();
        }
        request.timeout = Some(prost_types::Duration {
            seconds: i64::try_from(timeout.as_secs()).unwrap_or(i64::MAX),
            nanos: i32::try_from(timeout.subsec_nanos()).unwrap_or(0),
        });
        let mut attempts = 0;
        loop {
            attempts += 1;
            let index = self.current();
            let node = self.node(index);
            let signed = self.sign_for(node, PATH, request.clone())?;
            let mut service = QuarantineServiceClient::new(node.channel.clone());
            // The response starts once the quarantine is durable. Time out in case the node is
            // down.
            let call = service.quarantine(signed);
            let response = tokio::time::timeout(self.retries.attempt_timeout, call).await;
            let response = response.unwrap_or_else(|_| {
                Err(Status::deadline_exceeded("timed out waiting for a response"))
            });
            let error = match response {
                Ok(events) => return Ok(QuarantineStream(events.into_inner())),
                Err(status) => CallError::from_attempts(node.add_context(status), attempts),
            };
            if !is_worth_retrying(&error, attempts, self.nodes.len())
                || attempts >= self.retries.max_attempts
            {
                return Err(error);
            }
            self.fail_over(index);
            tokio::time::sleep(self.retries.backoff(attempts, (self.jitter.0)())).await;
        }
    }
}
