//! Compares the requests of the decision APIs with a [`History`].

use std::sync::Arc;

use tidegate_policy::WorkLimit;
use tidegate_service::{Caller, ProviderKeys, ServiceError, View, detail_level};

use super::{AuthorizationRequest, QUEUED_STEPS};
use crate::{
    consistency::Consistency,
    history::{Answer, Call, History},
    state::Api,
};

/// The operation that all decisions are reported as, whatever their protocol.
const OPERATION: &str = "tidegate:Authorize";

/// A batch that is about to be decided.
pub(super) struct Batch<'a> {
    pub(super) api: &'a Api,
    pub(super) caller: &'a Caller,
    pub(super) provider_keys: &'a ProviderKeys,
    pub(super) requests: &'a [AuthorizationRequest],
}

impl Batch<'_> {
    /// Returns the view to decide the batch on, unless that is `current`.
    pub(super) fn select_view(
        &self,
        history: &History,
        current: &View,
        consistency: &Consistency,
    ) -> Option<Arc<View>> {
        let (id, time) = (history.call_id(""), self.api.cluster.platform.real_wall());
        let mut selected = None;
        for request in self.requests {
            let principal = match request.principal.as_str() {
                "" => &*self.caller.resolved.principal.arn,
                arn if arn.starts_with("arn:") => arn,
                // A caller token is a credential, and must not be reported.
                _ => "",
            };
            let call = Call {
                id: id.clone(),
                operation: OPERATION.to_owned(),
                principal: principal.to_owned(),
                resources: vec![format!("{} on {}", request.action, request.resource)],
                optional_action: None,
                needs_current_view: false,
                time,
            };
            let evaluate = |view: &View| {
                self.decide(view, request)
                    .unwrap_or_else(|error| Answer::error(error.reason.row().0, error.message))
            };
            let view = history.compare(call, current, consistency, evaluate);
            selected = selected.or(view);
        }
        selected
    }

    /// Decides a request without recording it.
    fn decide(&self, view: &View, request: &AuthorizationRequest) -> Result<Answer, ServiceError> {
        let cluster = &self.api.cluster;
        let (now, limit) = (cluster.platform.wall(), WorkLimit::new(QUEUED_STEPS));
        let mut caller = self.caller.clone();
        caller.revalidate(view, now)?;
        let detail_level = detail_level(&caller, limit.budget())?;
        let global_keys = self.api.global_keys.for_decisions(cluster);
        let validated = request.validate_with_keys(
            cluster.cluster_key(),
            &global_keys,
            self.provider_keys,
            limit.budget(),
        )?;
        let outcome =
            tidegate_service::decide(view, &caller, detail_level, &validated, now, limit.budget())?;
        if outcome.decision.is_allowed() {
            return Ok(Answer::default());
        }
        Ok(Answer::error("DENY", outcome.message.unwrap_or_default()))
    }
}
