//! The decision API: local where possible, and otherwise forwarded to a node.

use std::{sync::atomic::Ordering, time::Duration};

use tidegate_client::{CallError, Operation};
use tidegate_decision_protocol::{
    INLINE_STEPS, check_batch_size, duration, failed_decision, missing_request, parse_duration,
    to_wire_decision,
};
use tidegate_proto::{
    common::v1::{Consistency, ConsistencyMetadata, ErrorReason, consistency::Mode},
    decision::v1::{
        AuthorizeRequest, AuthorizeResponse, BatchAuthorizeRequest, BatchAuthorizeResponse,
        ExplainRequest, ExplainResponse, PlanResourcesRequest, PlanResourcesResponse,
    },
};
use tidegate_service::{Reason, ServiceError};

use crate::{
    decision::{DecideError, Decision, call_error},
    follower::Follower,
    local::{Decider, TOO_EXPENSIVE, tokens_of},
};

/// Maximum number of tokens in the `x-tidegate-at-least` header, as at a node.
const HEADER_TOKENS_MAX: usize = 32;
/// How long a request waits for the stream to cover its tokens before it is forwarded.
const COVER_TIMEOUT: Duration = Duration::from_secs(1);
/// The work that a whole batch may do locally: about 50 ms.
const BATCH_STEPS: u64 = 50 * INLINE_STEPS;
const NOT_A_DECISION: DecideError = DecideError::NeedsNode("only nodes explain and plan");

fn mode(consistency: Option<&Consistency>) -> Option<&Mode> {
    consistency.and_then(|consistency| consistency.mode.as_ref())
}

impl Follower {
    /// Decides a request locally, or forwards it to a node if [`Self::decide`] cannot decide it.
    ///
    /// # Errors
    ///
    /// Those of `Authorize` at a node, and `TOO_STALE` if neither the follower nor a reachable node
    /// is within the staleness limit.
    pub async fn authorize(
        &self,
        request: &AuthorizeRequest,
    ) -> Result<AuthorizeResponse, CallError> {
        self.authorize_after(&[], request).await
    }

    /// Like [`Self::authorize`], on state that also covers up to 32 consistency tokens.
    ///
    /// # Errors
    ///
    /// See [`Self::authorize`].
    pub async fn authorize_after(
        &self,
        tokens: &[String],
        request: &AuthorizeRequest,
    ) -> Result<AuthorizeResponse, CallError> {
        let mode = mode(request.consistency.as_ref());
        let local = self.decider(tokens, mode).await.and_then(|decider| {
            self.decide_one(&decider, request.request.as_ref().ok_or_else(missing_request)?)
        });
        let cause = match local.map(Decision::into_response) {
            Ok(response) => return Ok(response),
            Err(DecideError::Rejected(error)) => return Err(call_error(&error)),
            Err(cause) => cause,
        };
        let message = AuthorizeRequest { consistency: Some(self.bounded(mode)), ..request.clone() };
        self.shared.forwarded_decisions.fetch_add(1, Ordering::Relaxed);
        let response = Box::pin(self.forward(tokens, &message, cause)).await?;
        self.check_staleness(mode, response.consistency_metadata.as_ref())?;
        Ok(response)
    }

    /// Decides up to 1,000 requests on the same state. If one of them needs a node, the whole batch
    /// is forwarded.
    ///
    /// # Errors
    ///
    /// See [`Self::authorize`]. An invalid request has the error in its own decision.
    pub async fn batch_authorize(
        &self,
        request: &BatchAuthorizeRequest,
    ) -> Result<BatchAuthorizeResponse, CallError> {
        self.batch_authorize_after(&[], request).await
    }

    /// Like [`Self::batch_authorize`], on state that also covers up to 32 consistency tokens.
    ///
    /// # Errors
    ///
    /// See [`Self::authorize`].
    pub async fn batch_authorize_after(
        &self,
        tokens: &[String],
        request: &BatchAuthorizeRequest,
    ) -> Result<BatchAuthorizeResponse, CallError> {
        let cause = match self.decide_batch(tokens, request).await {
            Ok(response) => return Ok(response),
            Err(DecideError::Rejected(error)) => return Err(call_error(&error)),
            Err(cause) => cause,
        };
        let mode = mode(request.consistency.as_ref());
        let message =
            BatchAuthorizeRequest { consistency: Some(self.bounded(mode)), ..request.clone() };
        self.shared.forwarded_decisions.fetch_add(request.requests.len() as u64, Ordering::Relaxed);
        let response = Box::pin(self.forward(tokens, &message, cause)).await?;
        self.check_staleness(mode, response.consistency_metadata.as_ref())?;
        Ok(response)
    }

    /// Sends `Explain` to a node that is within the staleness limit and has reached `tokens`.
    ///
    /// # Errors
    ///
    /// See [`Self::authorize`].
    pub async fn explain_after(
        &self,
        tokens: &[String],
        request: &ExplainRequest,
    ) -> Result<ExplainResponse, CallError> {
        let mode = mode(request.consistency.as_ref());
        let message = ExplainRequest { consistency: Some(self.bounded(mode)), ..request.clone() };
        let response = self.forward(tokens, &message, NOT_A_DECISION).await?;
        self.check_staleness(mode, response.consistency_metadata.as_ref())?;
        Ok(response)
    }

    /// Like [`Self::explain_after`], for `PlanResources`.
    ///
    /// # Errors
    ///
    /// See [`Self::authorize`].
    pub async fn plan_resources_after(
        &self,
        tokens: &[String],
        request: &PlanResourcesRequest,
    ) -> Result<PlanResourcesResponse, CallError> {
        let mode = mode(request.consistency.as_ref());
        let message =
            PlanResourcesRequest { consistency: Some(self.bounded(mode)), ..request.clone() };
        let response = self.forward(tokens, &message, NOT_A_DECISION).await?;
        self.check_staleness(mode, response.consistency_metadata.as_ref())?;
        Ok(response)
    }

    /// Selects a checkpoint, after waiting briefly for one that covers all tokens.
    async fn decider(
        &self,
        tokens: &[String],
        mode: Option<&Mode>,
    ) -> Result<Decider<'_>, DecideError> {
        if tokens.len() > HEADER_TOKENS_MAX {
            let message =
                format!("the request has more than {HEADER_TOKENS_MAX} consistency tokens");
            return Err(ServiceError::new(Reason::InvalidToken, message).into());
        }
        let result = Decider::new(&self.shared, tokens, mode);
        let can_wait = matches!(result, Err(DecideError::NeedsNode(_)))
            && mode != Some(&Mode::Strong(true))
            && self.shared.is_connected();
        if can_wait
            && Box::pin(self.cover(&[tokens, tokens_of(mode)].concat(), COVER_TIMEOUT))
                .await
                .is_ok()
        {
            return Decider::new(&self.shared, tokens, mode);
        }
        result
    }

    async fn decide_batch(
        &self,
        tokens: &[String],
        batch: &BatchAuthorizeRequest,
    ) -> Result<BatchAuthorizeResponse, DecideError> {
        check_batch_size(batch.requests.len())?;
        let decider = self.decider(tokens, mode(batch.consistency.as_ref())).await?;
        let mut decisions = Vec::with_capacity(batch.requests.len());
        let (mut steps, mut next_yield) = (0, INLINE_STEPS);
        for request in &batch.requests {
            if steps > BATCH_STEPS {
                return Err(TOO_EXPENSIVE);
            }
            if steps > next_yield {
                next_yield = steps + INLINE_STEPS;
                tokio::task::yield_now().await;
            }
            decisions.push(match decider.decide(request, &mut steps) {
                Ok(outcome) => to_wire_decision(outcome),
                Err(DecideError::Rejected(error)) => failed_decision(error),
                Err(cause) => return Err(cause),
            });
        }
        self.shared.local_decisions.fetch_add(decisions.len() as u64, Ordering::Relaxed);
        let consistency_metadata = Some(decider.checkpoint.source.metadata(decider.staleness));
        Ok(BatchAuthorizeResponse { decisions, consistency_metadata })
    }

    /// Returns the consistency option of a forwarded request. With a bound, the client fails over
    /// from a node that exceeds the follower's limit.
    fn bounded(&self, mode: Option<&Mode>) -> Consistency {
        let limit = self.shared.max_staleness;
        let mode = match mode {
            Some(mode @ (Mode::Strong(true) | Mode::AtLeastAsFresh(_))) => mode.clone(),
            Some(Mode::Bounded(bound)) if parse_duration(bound).is_ok_and(|b| b < limit) => {
                Mode::Bounded(*bound)
            }
            _ => Mode::Bounded(duration(limit)),
        };
        Consistency { mode: Some(mode) }
    }

    /// Applies the staleness limit to a forwarded request whose tokens left no room for a bound.
    fn check_staleness(
        &self,
        mode: Option<&Mode>,
        metadata: Option<&ConsistencyMetadata>,
    ) -> Result<(), DecideError> {
        let staleness = metadata.and_then(|m| parse_duration(m.staleness_bound.as_ref()?).ok());
        let limit = self.shared.max_staleness;
        if matches!(mode, Some(Mode::AtLeastAsFresh(_))) && staleness.is_none_or(|s| s > limit) {
            return Err(DecideError::TooStale { staleness, limit });
        }
        Ok(())
    }

    /// Sends a request to a node that is not behind the follower. `cause` is the reason that there
    /// is no local decision.
    async fn forward<O: Operation>(
        &self,
        tokens: &[String],
        message: &O,
        cause: DecideError,
    ) -> Result<O::Response, CallError> {
        let session = |own: Option<&String>| {
            let session = self.client();
            tokens.iter().chain(own).for_each(|token| session.observe_token(token));
            session
        };
        let own = self.shared.checkpoint.load_full().map(|latest| latest.source.token.clone());
        let mut result = session(own.as_ref()).send(message).await;
        // A recovery or a restore can have invalidated the follower's own token.
        let is_token_error = |error: &CallError| {
            matches!(error.kind(), ErrorReason::InvalidToken | ErrorReason::PositionDropped)
        };
        if own.is_some() && result.as_ref().is_err_and(is_token_error) {
            result = session(None).send(message).await;
        }
        result.map_err(|error| {
            let is_unreachable = error.retryable() && error.kind() == ErrorReason::Unspecified;
            let is_local_cause = !matches!(cause, DecideError::NeedsNode(_));
            if is_unreachable && is_local_cause { cause.into() } else { error }
        })
    }
}
