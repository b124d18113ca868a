//! Decides requests on a checkpoint, in the same steps as a node.

use std::{sync::Arc, time::Duration};

use tidegate_base::UnixMillis;
use tidegate_decision_protocol::{INLINE_STEPS, parse_duration, to_request};
use tidegate_policy::{Budget, WorkLimit, catalog};
use tidegate_proto::{common::v1::consistency::Mode, decision::v1::AuthorizationRequest};
use tidegate_service::{
    AuthorizationResponse, default_context_keys, detail_level, follower::NeedsNode,
    supplied_policy_steps,
};

use crate::{
    decision::DecideError,
    state::{Checkpoint, Shared, SharedInputs},
};

pub(crate) const TOO_EXPENSIVE: DecideError =
    DecideError::NeedsNode("evaluating it takes too much work");

/// A checkpoint that satisfies a request's consistency option.
#[derive(Debug)]
pub(crate) struct Decider<'a> {
    shared: &'a Shared,
    pub(crate) checkpoint: Arc<Checkpoint>,
    pub(crate) staleness: Duration,
    inputs: Arc<SharedInputs>,
    now: UnixMillis,
}

/// Returns the tokens in a consistency option.
pub(crate) fn tokens_of(mode: Option<&Mode>) -> &[String] {
    match mode {
        Some(Mode::AtLeastAsFresh(at_least)) => &at_least.tokens,
        _ => &[],
    }
}

fn needs_node(reason: NeedsNode) -> DecideError {
    DecideError::NeedsNode(match reason {
        NeedsNode::Token => "it contains a caller token or a web identity token",
        NeedsNode::Sts => "its action is one of STS",
        NeedsNode::OtherAccount => "its resource may belong to another account",
    })
}

fn shared_inputs(
    checkpoint: &Checkpoint,
    now: UnixMillis,
) -> Result<Arc<SharedInputs>, DecideError> {
    let second = now.0 / 1000;
    if let Some(inputs) = checkpoint.inputs.load_full().filter(|inputs| inputs.second == second) {
        return Ok(inputs);
    }
    let caller = checkpoint.replica.caller(now).map_err(DecideError::Unavailable)?;
    let limit = WorkLimit::new(INLINE_STEPS);
    let detail = detail_level(&caller, limit.budget());
    limit.budget().check().map_err(|_| TOO_EXPENSIVE)?;
    let global_keys = Arc::new(default_context_keys(now));
    let inputs = Arc::new(SharedInputs { second, caller, detail: detail?, global_keys });
    checkpoint.inputs.store(Some(Arc::clone(&inputs)));
    Ok(inputs)
}

impl<'a> Decider<'a> {
    /// Selects the latest checkpoint, which must satisfy `mode` and also cover `tokens`.
    pub(crate) fn new(
        shared: &'a Shared,
        tokens: &[String],
        mode: Option<&Mode>,
    ) -> Result<Self, DecideError> {
        let bound = match mode {
            Some(Mode::Strong(true)) => return Err(DecideError::NeedsNode("it is a strong read")),
            Some(Mode::Bounded(bound)) => parse_duration(bound)?,
            _ => Duration::MAX,
        };
        let checkpoint = shared.current().map_err(DecideError::Unavailable)?;
        let (moment, replica) = (shared.now(), &checkpoint.replica);
        let now = replica.now(shared.wall());
        replica.check_credentials(now).map_err(DecideError::Unavailable)?;
        let limit = bound.min(shared.max_staleness).min(replica.staleness_limit());
        let staleness = match checkpoint.freshness.map(|freshness| freshness.staleness(moment)) {
            Some(staleness) if staleness <= limit => staleness,
            staleness => return Err(DecideError::TooStale { staleness, limit }),
        };
        let is_covered = |token: &String| shared.covers(&checkpoint, token);
        if !tokens.iter().chain(tokens_of(mode)).all(is_covered) {
            return Err(DecideError::NeedsNode("it has an unknown consistency token"));
        }
        let inputs = shared_inputs(&checkpoint, now)?;
        Ok(Self { shared, checkpoint, staleness, inputs, now })
    }

    /// Decides one request with about a millisecond of work at most, and adds that to `steps`.
    /// Compiling a supplied policy comes on top, or a large one would never reach the cache.
    pub(crate) fn decide(
        &self,
        request: &AuthorizationRequest,
        steps: &mut u64,
    ) -> Result<AuthorizationResponse, DecideError> {
        let compilation = supplied_policy_steps(&request.resource_policy) as u64;
        let limit = WorkLimit::new(INLINE_STEPS + compilation);
        let result = self.evaluate(request, limit.budget());
        limit.budget().check().map_err(|_| TOO_EXPENSIVE)?;
        *steps += limit.spent();
        let outcome = result?;
        if self.checkpoint.replica.is_audited(&outcome.decision, &request.resource) {
            return Err(DecideError::NeedsNode("the decision must be audited"));
        }
        let service = request.action.split_once(':').and_then(|(name, _)| catalog::service(name));
        let entity = Arc::clone(&outcome.subject.principal.entity_id);
        self.shared.uses.lock().insert((entity, service.map_or("", |service| service.prefix)));
        Ok(outcome)
    }

    fn evaluate(
        &self,
        request: &AuthorizationRequest,
        budget: Budget<'_>,
    ) -> Result<AuthorizationResponse, DecideError> {
        if !request.web_identity_token.is_empty() {
            return Err(needs_node(NeedsNode::Token));
        }
        let (replica, SharedInputs { caller, detail, global_keys, .. }) =
            (&self.checkpoint.replica, &*self.inputs);
        let request = to_request(request.clone());
        let validated = request.validate(global_keys, budget)?;
        request.check_supplied(caller.state.service_definitions())?;
        if let Some(reason) = replica.needs_node(&validated) {
            return Err(needs_node(reason));
        }
        Ok(tidegate_service::decide(replica.view(), caller, *detail, &validated, self.now, budget)?)
    }
}
