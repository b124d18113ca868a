//! The gRPC decision service.

use futures::{StreamExt as _, stream::BoxStream};
use tidegate_client::{Operation, token_covers};
use tidegate_decision_protocol::{check_batch_size, missing_request};
use tidegate_follower::Follower;
use tidegate_proto::decision::v1::{
    AuthorizationRequest, AuthorizeRequest, AuthorizeResponse, AuthorizeStreamRequest,
    AuthorizeStreamResponse, BatchAuthorizeRequest, BatchAuthorizeResponse, ExplainRequest,
    ExplainResponse, PlanResourcesRequest, PlanResourcesResponse,
    decision_service_server::DecisionService,
};
use tidegate_service::ServiceError;
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming, metadata::MetadataValue};

use crate::{
    decisions::{check_principal, decide_batch, from_call, header_tokens},
    response::status,
    stream,
};

/// Serves `DecisionService`. The router has authenticated each request.
pub(crate) struct Decisions {
    pub(crate) follower: Follower,
    /// Becomes true when the agent shuts down.
    pub(crate) stop: watch::Receiver<bool>,
}

/// Returns the consistency tokens in a request's metadata, and its message.
fn split<M>(request: Request<M>) -> Result<(Vec<String>, M), Status> {
    let (metadata, _, message) = request.into_parts();
    Ok((header_tokens(&metadata.into_headers()).map_err(status)?, message))
}

fn check(request: Option<&AuthorizationRequest>) -> Result<(), Status> {
    request.ok_or_else(missing_request).and_then(check_principal).map_err(status)
}

/// Builds the response to a unary call. The agent cannot issue tokens, so it reports a join of the
/// request's tokens only if the response's token is one.
fn respond<O: Operation>(
    tokens: &[String],
    result: Result<O::Response, ServiceError>,
) -> Result<Response<O::Response>, Status> {
    let message = result.map_err(status)?;
    let is_join = |own: &&str| tokens.len() > 1 && tokens.iter().all(|t| token_covers(own, t));
    let joined = O::token(&message).filter(is_join).and_then(|t| MetadataValue::try_from(t).ok());
    let mut response = Response::new(message);
    if let Some(joined) = joined {
        response.metadata_mut().insert("x-tidegate-joined", joined);
    }
    Ok(response)
}

#[tonic::async_trait]
impl DecisionService for Decisions {
    type AuthorizeStreamStream = BoxStream<'static, Result<AuthorizeStreamResponse, Status>>;

    async fn authorize(
        &self,
        request: Request<AuthorizeRequest>,
    ) -> Result<Response<AuthorizeResponse>, Status> {
        let (tokens, message) = split(request)?;
        check(message.request.as_ref())?;
        let result = self.follower.authorize_after(&tokens, &message).await;
        respond::<AuthorizeRequest>(&tokens, result.map_err(from_call))
    }

    async fn batch_authorize(
        &self,
        request: Request<BatchAuthorizeRequest>,
    ) -> Result<Response<BatchAuthorizeResponse>, Status> {
        let (tokens, BatchAuthorizeRequest { requests, consistency }) = split(request)?;
        check_batch_size(requests.len()).map_err(status)?;
        let items: Vec<_> = requests.into_iter().map(Ok).collect();
        let result = decide_batch(&self.follower, &tokens, items, consistency).await;
        respond::<BatchAuthorizeRequest>(&tokens, result)
    }

    async fn authorize_stream(
        &self,
        request: Request<Streaming<AuthorizeStreamRequest>>,
    ) -> Result<Response<Self::AuthorizeStreamStream>, Status> {
        let (tokens, input) = split(request)?;
        if !tokens.is_empty() {
            // As on a node, the stream opens only if its tokens are valid and have been reached.
            decide_batch(&self.follower, &tokens, [], None).await.map_err(status)?;
        }
        let responses = stream::responses(self.follower.clone(), tokens, input, self.stop.clone());
        Ok(Response::new(responses.boxed()))
    }

    async fn explain(
        &self,
        request: Request<ExplainRequest>,
    ) -> Result<Response<ExplainResponse>, Status> {
        let (tokens, message) = split(request)?;
        check(message.request.as_ref())?;
        let result = self.follower.explain_after(&tokens, &message).await;
        respond::<ExplainRequest>(&tokens, result.map_err(from_call))
    }

    async fn plan_resources(
        &self,
        request: Request<PlanResourcesRequest>,
    ) -> Result<Response<PlanResourcesResponse>, Status> {
        let (tokens, message) = split(request)?;
        check(message.request.as_ref())?;
        let result = self.follower.plan_resources_after(&tokens, &message).await;
        respond::<PlanResourcesRequest>(&tokens, result.map_err(from_call))
    }
}
