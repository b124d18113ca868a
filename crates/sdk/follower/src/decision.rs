//! The result of a local decision.

use std::{sync::Arc, time::Duration};

use tidegate_client::{CallError, request_id};
use tidegate_decision_protocol::{duration, to_status, to_wire_decision};
use tidegate_policy::Effect as PolicyEffect;
use tidegate_proto::{
    common::v1::ConsistencyMetadata,
    decision::v1::{AuthorizeResponse, Effect},
};
use tidegate_service::{AuthorizationResponse, Reason, ServiceError};

/// The consistency token of a checkpoint, and the node that sent it.
#[derive(Debug, Default)]
pub(crate) struct Source {
    pub(crate) token: String,
    pub(crate) node: String,
    pub(crate) region: String,
}

impl Source {
    pub(crate) fn metadata(&self, staleness: Duration) -> ConsistencyMetadata {
        ConsistencyMetadata {
            token: self.token.clone(),
            staleness_bound: Some(duration(staleness)),
            node: self.node.clone(),
            region: self.region.clone(),
            decision_id: request_id(),
        }
    }
}

/// An allow or a deny, with the freshness of the state that it is based on.
#[derive(Clone, Debug)]
#[must_use = "the decision may be a deny"]
pub struct Decision {
    pub(crate) outcome: AuthorizationResponse,
    pub(crate) staleness: Duration,
    pub(crate) source: Arc<Source>,
}

impl Decision {
    /// Returns true if the request is allowed.
    pub fn is_allowed(&self) -> bool {
        self.outcome.decision.is_allowed()
    }

    /// Returns the effect, which distinguishes explicit from implicit denies.
    pub fn effect(&self) -> Effect {
        match self.outcome.decision.effect {
            PolicyEffect::Allow => Effect::Allow,
            PolicyEffect::ImplicitDeny => Effect::ImplicitDeny,
            PolicyEffect::ExplicitDeny => Effect::ExplicitDeny,
        }
    }

    /// Returns the staleness bound: the decision reflects every change that was acknowledged at
    /// least this long before it.
    pub fn staleness(&self) -> Duration {
        self.staleness
    }

    /// Returns the consistency token of the state, which nodes and other followers accept.
    pub fn token(&self) -> &str {
        &self.source.token
    }

    /// Converts the decision to the API's response, which includes the deciding statements.
    pub fn into_response(self) -> AuthorizeResponse {
        AuthorizeResponse {
            decision: Some(to_wire_decision(self.outcome)),
            consistency_metadata: Some(self.source.metadata(self.staleness)),
        }
    }
}

/// The reason that there is no local decision. Treat it as a deny, or call
/// [`Follower::authorize`](crate::Follower::authorize), which asks a node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecideError {
    /// Only a node can decide this request, for the given reason.
    #[error("only a node can decide this request: {0}")]
    NeedsNode(&'static str),
    /// The follower's state may be older than its limit or the request's bound.
    #[error("{}", too_stale_message(*staleness, *limit))]
    TooStale {
        /// The staleness bound, unless it is unknown.
        staleness: Option<Duration>,
        /// The limit that it exceeds.
        limit: Duration,
    },
    /// The follower has no state yet, has lost access, needs an upgrade, or has been shut down.
    #[error("the follower is not deciding: {0}")]
    Unavailable(ServiceError),
    /// The request is invalid or not permitted. A node would return the same error.
    #[error(transparent)]
    Rejected(#[from] ServiceError),
}

fn too_stale_message(staleness: Option<Duration>, limit: Duration) -> String {
    let bound = staleness.map_or_else(|| "unknown".to_owned(), |bound| format!("{bound:.1?}"));
    format!("the follower's state may be older than {limit:?}: its staleness bound is {bound}")
}

/// Returns the error that a client would get if a node failed with `error`.
pub(crate) fn call_error(error: &ServiceError) -> CallError {
    CallError::from_status(to_status(error, &error.to_string()))
}

impl From<DecideError> for CallError {
    fn from(error: DecideError) -> Self {
        let reason = match &error {
            DecideError::Unavailable(error) | DecideError::Rejected(error) => {
                return call_error(error);
            }
            DecideError::NeedsNode(_) => Reason::NotReady,
            DecideError::TooStale { .. } => Reason::TooStale,
        };
        call_error(&ServiceError::new(reason, error.to_string()))
    }
}
