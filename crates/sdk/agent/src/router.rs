//! Authenticates each request, and passes it to gRPC, `AuthZEN`, or the health and metrics pages.

use std::time::Instant;

use http::{Request, header::CONTENT_TYPE, request::Parts};
use tidegate_follower::Follower;
use tidegate_net::{
    connection::PeerIdentity,
    http_server::RequestBody,
    telemetry::server::{Endpoints, Health},
};
use tidegate_proto::decision::v1::decision_service_server::DecisionServiceServer;
use tidegate_service::{Reason, ServiceError};
use tokio::sync::{Semaphore, watch};
use tonic::Status;
use tonic_health::{
    pb::health_server::HealthServer,
    server::{HealthReporter, HealthService},
};
use tower::Service as _;

use crate::{
    access::{Token, reject_browsers},
    authzen,
    decisions::MESSAGE_BYTES_MAX,
    grpc::Decisions,
    metrics::Metrics,
    response::{Response, status},
};

/// Requests in progress. An open stream does not count.
const REQUESTS_MAX: usize = 1_024;
/// A health check names only a service.
const HEALTH_BYTES_MAX: usize = 1_024;
const DECISION_SERVICE: &str = "/tidegate.decision.v1.DecisionService/";
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
const HEALTH_WATCH: &str = "/grpc.health.v1.Health/Watch";
const REQUEST_ID_HEADER: &str = "x-request-id";

/// The state that all connections share.
pub(crate) struct Router {
    follower: Follower,
    token: Option<Token>,
    /// True on TCP, which browsers can connect to.
    is_tcp: bool,
    decisions: DecisionServiceServer<Decisions>,
    health: HealthServer<HealthService>,
    requests: Semaphore,
    pub(crate) metrics: Metrics,
    pub(crate) endpoints: Endpoints,
}

impl Router {
    pub(crate) fn new(
        follower: Follower,
        token: Option<Token>,
        is_tcp: bool,
        health: HealthReporter,
        metrics: Metrics,
        stop: watch::Receiver<bool>,
    ) -> Self {
        let decisions = DecisionServiceServer::new(Decisions { follower: follower.clone(), stop });
        let health = HealthServer::new(HealthService::from_health_reporter(health));
        Self {
            endpoints: endpoints(follower.clone(), metrics.clone()),
            follower,
            token,
            is_tcp,
            decisions: decisions.max_decoding_message_size(MESSAGE_BYTES_MAX),
            health: health.max_decoding_message_size(HEALTH_BYTES_MAX),
            requests: Semaphore::new(REQUESTS_MAX),
            metrics,
        }
    }

    /// Responds to a request on the main listener. An authenticated request protects its connection
    /// from eviction and expiry.
    pub(crate) async fn handle(
        &self,
        request: Request<RequestBody>,
        peer: &PeerIdentity,
    ) -> Response {
        let (parts, body) = request.into_parts();
        let content_type = parts.headers.get(CONTENT_TYPE);
        let is_grpc = content_type.is_some_and(|v| v.as_bytes().starts_with(b"application/grpc"));
        let request_id = parts.headers.get(REQUEST_ID_HEADER).cloned();
        let mut response = match self.route(parts, body, is_grpc, peer).await {
            Ok(response) => response,
            Err(error) if is_grpc => status(error).into_http(),
            Err(error) => authzen::encode_error(&error),
        };
        if let Some(id) = request_id {
            response.headers_mut().insert(REQUEST_ID_HEADER, id);
        }
        response
    }

    async fn route(
        &self,
        parts: Parts,
        body: RequestBody,
        is_grpc: bool,
        peer: &PeerIdentity,
    ) -> Result<Response, ServiceError> {
        let count = |_: &ServiceError| {
            self.metrics.unauthenticated.inc();
        };
        if self.is_tcp {
            reject_browsers(&parts).inspect_err(count)?;
        }
        let path = parts.uri.path();
        let verdict = self.token.as_ref().map_or(Ok(()), |token| token.verify(&parts));
        if let (Ok(()), Some(slot)) = (&verdict, &peer.slot) {
            slot.trust();
        }
        if path == HEALTH_CHECK || path == HEALTH_WATCH {
            let Ok(response) = self.health.clone().call(Request::from_parts(parts, body)).await;
            return Ok(response);
        }
        let probe = self.endpoints.probe(&parts.uri).await;
        if let Some(response) = probe.or_else(|| authzen::discover(&parts)) {
            return Ok(response);
        }
        verdict.inspect_err(count)?;
        if path == "/metrics" {
            return Ok(self.endpoints.respond(&parts.uri).await);
        }
        let _permit = self.requests.try_acquire().map_err(|_| {
            self.metrics.overloaded.inc();
            ServiceError::new(Reason::Overloaded, "the agent has too many requests in progress")
        })?;
        let start = Instant::now();
        let result = if !is_grpc {
            Box::pin(authzen::evaluate(&self.follower, &parts, body)).await
        } else if path.starts_with(DECISION_SERVICE) {
            let Ok(response) = self.decisions.clone().call(Request::from_parts(parts, body)).await;
            Ok(response)
        } else {
            let message = "an agent serves only the decision API: send this request to a node";
            Ok(Status::unimplemented(message).into_http())
        };
        self.metrics.request_duration.observe(start.elapsed().as_secs_f64());
        result
    }
}

fn endpoints(follower: Follower, metrics: Metrics) -> Endpoints {
    let measured = follower.clone();
    Endpoints {
        metrics: Box::new(move || metrics.encode(&measured.status())),
        health: Health::Basic {
            is_ready: Box::new(move || follower.status().is_ready),
            // A probe is not authenticated, so the response omits the cause.
            not_ready: "not ready: see the agent's log",
        },
    }
}
