//! Query plans, with the view, the work limits and the records of a decision.

use std::{slice, sync::Arc, time::Duration};

use tidegate_policy::{Budget, WorkLimit, plan::Filter};
use tidegate_service::{Caller, Plan, ServiceError, detail_level, plan_resources};

use super::{AuthorizationRequest, DecisionView, INLINE_STEPS, QUEUED_STEPS, YIELD_STEPS, record};
use crate::{
    consistency::{Consistency, ConsistencyMetadata},
    operation::Queue,
    state::Api,
};

impl Api {
    /// Returns the filter for the resources whose ARNs start with the resource of `request`, on a
    /// view that satisfies `consistency`.
    ///
    /// # Errors
    /// Those of [`Self::decide`] and [`plan_resources`].
    pub(crate) async fn plan(
        self: &Arc<Self>,
        caller: &mut Caller,
        request: AuthorizationRequest,
        absent_keys: Vec<String>,
        consistency: &Consistency,
        timeout: Duration,
    ) -> Result<(Filter, ConsistencyMetadata), ServiceError> {
        let requests = slice::from_ref(&request);
        let view = self.decision_view(caller, requests, consistency, timeout).await?;
        self.revalidate_caller(caller, &view.view)?;
        let limit = WorkLimit::new(INLINE_STEPS);
        let result = self.plan_within(&view, caller, &request, &absent_keys, limit.budget());
        let (view, request, result) = if limit.budget().is_exhausted() {
            let (api, tenancy, caller) =
                (Arc::clone(self), self.tenancy(caller.account), caller.clone());
            let job = self.limits.queues.run(Queue::Decisions, tenancy, |cancel| async move {
                let is_cancelled = || cancel.is_cancelled();
                let limit = WorkLimit::cancellable(QUEUED_STEPS, &is_cancelled);
                let result =
                    api.plan_within(&view, &caller, &request, &absent_keys, limit.budget());
                (view, request, result)
            });
            Box::pin(job).await?
        } else {
            if limit.spent() > YIELD_STEPS {
                tokio::task::yield_now().await;
            }
            (view, request, result)
        };
        let DecisionView { view, is_strong, .. } = view;
        let plan = result.map_err(|mut error| {
            // No view is more recent, so retrying cannot help.
            error.may_be_stale &= !is_strong;
            error
        })?;
        let metadata = view.metadata(&self.cluster, &view.groups_of(caller.account))?;
        record::plan(self, caller, &request, &plan, &metadata)?;
        Ok((plan.filter, metadata))
    }

    fn plan_within(
        &self,
        view: &DecisionView,
        caller: &Caller,
        request: &AuthorizationRequest,
        absent_keys: &[String],
        budget: Budget<'_>,
    ) -> Result<Plan, ServiceError> {
        let (cluster, keys) = (&self.cluster, &view.provider_keys);
        let _span = tracing::info_span!("plan", node = %cluster.me).entered();
        let (start, now) = (cluster.platform.monotonic(), cluster.platform.wall());
        // Fails if the caller is denied all decisions.
        detail_level(caller, budget)?;
        let global_keys = self.global_keys.for_decisions(cluster);
        let validated =
            request.validate_with_keys(cluster.cluster_key(), &global_keys, keys, budget)?;
        request.check_supplied(caller.state.service_definitions())?;
        let plan = plan_resources(&view.view, caller, &validated, absent_keys, now, budget)?;
        budget.check()?;
        // Anyone can present a rejected token, which is no use of the role.
        let is_rejected = plan.outcome.is_vetoed && request.has_web_identity();
        if let Some((service, _)) = request.action.split_once(':').filter(|_| !is_rejected) {
            self.usage.record_decision(&plan.outcome.subject.principal, service, now);
        }
        let duration = cluster.platform.monotonic().saturating_sub(start);
        cluster.metrics.decision_duration.observe(duration.as_secs_f64());
        Ok(plan)
    }
}
