//! The one path by which a client obtains an authorization decision, whatever its protocol.
//!
//! A tenant chooses both the policies and the request, so the cost of a decision is not known in
//! advance. Evaluation starts on the serving thread under a small work limit, which ordinary
//! requests never reach. Any remainder is evaluated in [`Queue::Decisions`], where it is canceled
//! with its request.

mod compare;
mod external_id;
pub(crate) mod gateway;
mod plan;
mod provider_keys;
mod record;

use std::{sync::Arc, time::Duration};

use tidegate_base::AccountId;
pub use tidegate_decision_protocol::AuthorizationRequest;
pub use tidegate_decision_protocol::INLINE_STEPS;
use tidegate_decision_protocol::check_batch_size;
use tidegate_model::AccountState;
use tidegate_policy::{Budget, Exhausted, Explanation, WorkLimit};
use tidegate_replica::GroupId;
pub use tidegate_service::ExternalSubject;
use tidegate_service::{
    AuthorizationResponse, Caller, ProviderKeys, ServiceError, View, detail_level, explain_request,
    other_account,
};

use self::external_id::limit_guesses;
use crate::{
    consistency::{Consistency, ConsistencyMetadata, ReadView},
    context::ClusterContext,
    observer::Observation,
    operation::Queue,
    state::Api,
};

/// Inline work after which the serving thread runs other tasks before it continues.
const YIELD_STEPS: u64 = INLINE_STEPS / 16;
/// The work that a request or a whole batch may do in a queue: a few seconds.
pub(crate) const QUEUED_STEPS: u64 = 2_000_000_000;
/// Larger batches go directly to the queue.
const INLINE_BATCH_SIZE: usize = 128;

/// The view that a batch is decided on.
#[derive(Debug)]
pub struct DecisionView {
    view: ReadView,
    provider_keys: ProviderKeys,
    is_strong: bool,
    /// The requested consistency, if the node has a history.
    compared_as: Option<Box<Consistency>>,
}

/// The results of a batch.
#[derive(Debug)]
pub struct Decisions {
    /// One result for each request, in order. A deny is not an error.
    pub results: Vec<Result<AuthorizationResponse, ServiceError>>,
    /// The freshness of the view that all of them were decided on.
    pub metadata: ConsistencyMetadata,
}

/// A decision with its reasons.
#[derive(Debug)]
pub struct ExplainedDecision {
    /// The decision, which a quarantine or invalid credentials override.
    pub outcome: AuthorizationResponse,
    /// The evaluation of the policies.
    pub explanation: Explanation,
    /// The view that it was decided on.
    pub view: ReadView,
    /// The caller as of that view.
    pub caller: Caller,
}

/// Requests, and the results of those that have been evaluated so far.
struct Batch {
    view: ReadView,
    provider_keys: ProviderKeys,
    requests: Vec<AuthorizationRequest>,
    results: Vec<Result<AuthorizationResponse, ServiceError>>,
}

impl DecisionView {
    /// Returns an account's state in this view.
    pub(crate) fn account(&self, id: AccountId) -> Result<&Arc<AccountState>, ServiceError> {
        self.view.account(id)
    }
}

impl Api {
    /// Decides `requests` on one view that satisfies `consistency`, waiting up to `timeout` for it.
    /// Updates metrics and last-used data, and records the decisions that `audit.decisions`
    /// selects.
    ///
    /// # Errors
    /// Those of [`Self::decision_view`] and [`Self::decide_in`].
    pub async fn decide(
        self: &Arc<Self>,
        caller: &mut Caller,
        requests: Vec<AuthorizationRequest>,
        consistency: &Consistency,
        timeout: Duration,
    ) -> Result<Decisions, ServiceError> {
        let view = self.decision_view(caller, &requests, consistency, timeout).await?;
        self.decide_in(caller, view, requests).await
    }

    /// The first half of [`Self::decide`], for a stream that waits for several views concurrently.
    ///
    /// # Errors
    ///
    /// `TooLarge` if there are too many requests, and the errors of [`ReadView::for_groups`].
    pub async fn decision_view(
        &self,
        caller: &Caller,
        requests: &[AuthorizationRequest],
        consistency: &Consistency,
        timeout: Duration,
    ) -> Result<DecisionView, ServiceError> {
        check_batch_size(requests.len())?;
        let cluster = &self.cluster;
        let deadline = cluster.platform.monotonic() + timeout;
        let mut view = ReadView::for_account(cluster, consistency, caller.account, timeout).await?;
        let mut fetched = provider_keys::Fetched::default();
        if requests.iter().any(AuthorizationRequest::has_web_identity) {
            let remaining = deadline.saturating_sub(cluster.platform.monotonic());
            let permission = "tidegate:Authorize";
            let fetch = provider_keys::fetch(self, &view, caller, requests, permission, remaining);
            fetched = Box::pin(fetch).await;
        }
        let groups = groups_across_accounts(&view, caller, requests)
            .or_else(|| fetched.has_waited.then(|| view.groups_of(caller.account)));
        if let Some(groups) = groups {
            let remaining = deadline.saturating_sub(cluster.platform.monotonic());
            view = Box::pin(ReadView::for_groups(cluster, consistency, &groups, remaining)).await?;
        }
        let is_strong = matches!(consistency, Consistency::Strong);
        let compared_as = self.history.get().map(|_| Box::new(consistency.clone()));
        Ok(DecisionView { view, provider_keys: fetched.keys, is_strong, compared_as })
    }

    /// The second half of [`Self::decide`]. `view` must have been obtained for `requests`, and
    /// `caller` is revalidated in it.
    ///
    /// # Errors
    /// The node is not ready, the caller's credentials are no longer valid, or a policy denies it
    /// `tidegate:Authorize`.
    pub async fn decide_in(
        self: &Arc<Self>,
        caller: &mut Caller,
        view: DecisionView,
        requests: Vec<AuthorizationRequest>,
    ) -> Result<Decisions, ServiceError> {
        let DecisionView { mut view, provider_keys, is_strong, compared_as } = view;
        if let (Some(history), Some(consistency)) = (self.history.get(), compared_as) {
            let batch = compare::Batch {
                api: self,
                caller,
                provider_keys: &provider_keys,
                requests: &requests,
            };
            view = batch.select_view(history, &view, &consistency).map_or(view, ReadView::selected);
        }
        self.revalidate_caller(caller, &view)?;
        let results = Vec::with_capacity(requests.len());
        let mut batch = Batch { view, provider_keys, requests, results };
        let limit = WorkLimit::new(INLINE_STEPS);
        let is_inline = batch.requests.len() <= INLINE_BATCH_SIZE;
        if is_inline {
            self.evaluate(caller, &mut batch, limit.budget())?;
        }
        if !is_inline || limit.budget().is_exhausted() {
            batch = Box::pin(self.evaluate_in_queue(caller.clone(), batch)).await?;
        } else if limit.spent() > YIELD_STEPS {
            tokio::task::yield_now().await;
        }
        let Batch { view, requests, mut results, .. } = batch;
        let allowed = requests.iter().zip(&results).filter_map(|(request, result)| {
            result.as_ref().is_ok_and(|outcome| outcome.decision.is_allowed()).then_some(request)
        });
        let groups = reported_groups(&view, caller, allowed);
        let metadata = view.metadata(&self.cluster, &groups)?;
        for (request, result) in requests.iter().zip(&mut results) {
            if let Some(observer) = self.observer.get() {
                let (action, resource) = (&request.action, &request.resource);
                observer(&Observation::Decision { action, resource, result });
            }
            match result {
                Ok(outcome) => {
                    if let Err(error) = record::audit(self, caller, request, outcome, &metadata) {
                        *result = Err(error);
                    } else if request.omit_message {
                        outcome.omit_message();
                    }
                }
                // No view is more recent, so retrying cannot help.
                Err(error) if is_strong => error.may_be_stale = false,
                Err(_) => {}
            }
        }
        if !self.cluster.config.audit.decisions.is_empty() {
            Box::pin(self.audit_log.backpressure()).await;
        }
        Ok(Decisions { results, metadata })
    }

    /// Checks that the caller of an idle stream may still request decisions.
    ///
    /// # Errors
    ///
    /// As for [`Self::decide_in`].
    pub fn check_stream_caller(&self, caller: &mut Caller) -> Result<(), ServiceError> {
        self.revalidate_caller(caller, &self.cluster.views.load())?;
        let limit = WorkLimit::new(INLINE_STEPS);
        let result = detail_level(caller, limit.budget());
        // A check that is too expensive here is repeated for the next request anyway.
        if limit.budget().is_exhausted() { Ok(()) } else { result.map(drop) }
    }

    /// Fails if this node no longer serves requests, or the credentials are not valid in `view`.
    pub(crate) fn revalidate_caller(
        &self,
        caller: &mut Caller,
        view: &View,
    ) -> Result<(), ServiceError> {
        self.check_running()?;
        self.cluster.check_ready()?;
        caller.revalidate(view, self.cluster.platform.wall())
    }

    async fn evaluate_in_queue(
        self: &Arc<Self>,
        caller: Caller,
        mut batch: Batch,
    ) -> Result<Batch, ServiceError> {
        let api = Arc::clone(self);
        let tenancy = self.tenancy(caller.account);
        let job = self.limits.queues.run(Queue::Decisions, tenancy, |cancel| async move {
            let is_cancelled = || cancel.is_cancelled();
            let limit = WorkLimit::cancellable(QUEUED_STEPS, &is_cancelled);
            api.evaluate(&caller, &mut batch, limit.budget())?;
            batch.results.resize_with(batch.requests.len(), || Err(Exhausted.into()));
            Ok(batch)
        });
        job.await?
    }

    /// Evaluates the batch's remaining requests until `budget` runs out.
    fn evaluate(
        &self,
        caller: &Caller,
        batch: &mut Batch,
        budget: Budget<'_>,
    ) -> Result<(), ServiceError> {
        let detail_level = match detail_level(caller, budget) {
            Err(_) if budget.is_exhausted() => return Ok(()),
            result => result?,
        };
        let cluster = &self.cluster;
        let _span = tracing::info_span!("decision", node = %cluster.me).entered();
        let (start, now) = (cluster.platform.monotonic(), cluster.platform.wall());
        let global_keys = self.global_keys.for_decisions(cluster);
        let Batch { view, provider_keys, requests, results } = batch;
        let (view, first): (&View, _) = (view, results.len());
        let is_audited = !cluster.config.audit.decisions.is_empty();
        let evaluate = |request: &AuthorizationRequest| {
            let mut validated = request.validate_with_keys(
                cluster.cluster_key(),
                &global_keys,
                provider_keys,
                budget,
            )?;
            request.check_supplied(caller.state.service_definitions())?;
            validated.omit_message = request.omit_message && !is_audited;
            let decide =
                || tidegate_service::decide(view, caller, detail_level, &validated, now, budget);
            let is_denied = |outcome: &AuthorizationResponse| !outcome.decision.is_allowed();
            limit_guesses(self, view, caller, &validated, decide, is_denied)
        };
        let evaluated = requests.iter().skip(first).map(evaluate);
        results.extend(evaluated.take_while(|_| !budget.is_exhausted()));
        let decided = requests.iter().zip(&*results).skip(first);
        let decided =
            decided.filter_map(|(request, result)| Some((request, result.as_ref().ok()?)));
        let elapsed = cluster.platform.monotonic().saturating_sub(start);
        record::batch(self, &decided, elapsed, now);
        Ok(())
    }
}

/// Decides one request and explains why. The operation's row must be `Expensive`.
///
/// # Errors
///
/// `AccessDenied` without `tidegate:Explain` on the principal; `LimitExceeded` if it takes too much
/// work or is canceled; the errors of a decision.
pub async fn explain(
    cx: &ClusterContext,
    request: &AuthorizationRequest,
) -> Result<ExplainedDecision, ServiceError> {
    let mut view = cx.view().await?;
    let mut fetched = provider_keys::Fetched::default();
    if request.has_web_identity() {
        let (api, caller, requests) = (cx.api()?, cx.caller()?, core::slice::from_ref(request));
        let permission = "tidegate:Explain";
        let fetch = provider_keys::fetch(api, &view, caller, requests, permission, cx.remaining());
        fetched = Box::pin(fetch).await;
        if fetched.has_waited {
            view = cx.view().await?;
        }
    }
    if let Some(groups) = groups_across_accounts(&view, cx.caller()?, [request]) {
        view = cx.view_of(&groups).await?;
        // An error must not report the other account's groups either.
        cx.note_read(&view, &view.groups_of(cx.caller()?.account));
    }
    let caller = cx.revalidate(&view)?;
    let (outcome, explanation) = explain_with_keys(cx, &view, &caller, request, &fetched.keys)?;
    let allowed = outcome.decision.is_allowed().then_some(request);
    cx.note_read(&view, &reported_groups(&view, &caller, allowed));
    record::count(cx.cluster()?, &outcome.decision);
    Ok(ExplainedDecision { outcome, explanation, view, caller })
}

/// Like [`explain`], on a given view and without updating metrics. The console uses it to repeat a
/// decision on earlier states.
pub fn explain_in(
    cx: &ClusterContext,
    view: &View,
    caller: &Caller,
    request: &AuthorizationRequest,
) -> Result<(AuthorizationResponse, Explanation), ServiceError> {
    explain_with_keys(cx, view, caller, request, &ProviderKeys::new())
}

fn explain_with_keys(
    cx: &ClusterContext,
    view: &View,
    caller: &Caller,
    request: &AuthorizationRequest,
    keys: &ProviderKeys,
) -> Result<(AuthorizationResponse, Explanation), ServiceError> {
    debug_assert!(cx.operation().queue().is_some(), "an explanation must run in a queue");
    let api = cx.api()?;
    let is_cancelled = || cx.is_cancelled();
    let limit = WorkLimit::cancellable(QUEUED_STEPS, &is_cancelled);
    let global_keys = api.global_keys.for_decisions(&api.cluster);
    let validated =
        request.validate_with_keys(cx.cluster_key(), &global_keys, keys, limit.budget())?;
    request.check_supplied(caller.state.service_definitions())?;
    let explain = || explain_request(view, caller, &validated, cx.now(), limit.budget());
    let is_denied = |(outcome, _): &(AuthorizationResponse, _)| !outcome.decision.is_allowed();
    limit_guesses(api, view, caller, &validated, explain, is_denied)
}

/// Returns the Raft groups that a response's token and staleness bound cover. Another account's
/// groups reveal that it exists and where, so only `allowed` requests contribute them.
fn reported_groups<'r>(
    view: &View,
    caller: &Caller,
    allowed: impl IntoIterator<Item = &'r AuthorizationRequest>,
) -> Vec<GroupId> {
    groups_across_accounts(view, caller, allowed).unwrap_or_else(|| view.groups_of(caller.account))
}

/// Returns all Raft groups that `requests` depend on, if they read other accounts than the
/// caller's.
fn groups_across_accounts<'r>(
    view: &View,
    caller: &Caller,
    requests: impl IntoIterator<Item = &'r AuthorizationRequest>,
) -> Option<Vec<GroupId>> {
    let mut others = requests
        .into_iter()
        .filter_map(|request| other_account(view, caller, &request.action, &request.resource))
        .peekable();
    others.peek()?;
    let accounts = others.chain([caller.account]);
    let mut groups: Vec<GroupId> = accounts.flat_map(|account| view.groups_of(account)).collect();
    groups.sort_unstable();
    groups.dedup();
    Some(groups)
}
