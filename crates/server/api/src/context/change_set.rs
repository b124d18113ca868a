//! Commits a change set: stages its steps, proposes them as one command, and finishes their
//! handlers and audit records with the outcome.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use serde_json::Value;
use tidegate_audit::Event;
use tidegate_cluster::Cluster;
use tidegate_model::{
    Command, Envelope, RejectionKind, Reply,
    command::{ChangeSet, StepReplies, VersionedReply},
    version::SAFE_DEFAULTS_VERSION,
};
use tidegate_net::telemetry::trace;
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError, View, encoded_condition_keys};
use tracing::Instrument as _;

use super::{
    Context,
    commit::{GUARDRAIL_RETRIES, new_envelope, with_client_key},
    staging::{ChangeSetInput, Plan, STEP_DETAIL, Staged, timed_out},
    step::Pass,
};
use crate::{
    consistency::{Consistency, ReadView},
    error::ApiError,
    operation::Queue,
};

/// The number of steps that finish before other requests get a turn on the thread.
const STEPS_PER_TURN: usize = 64;
/// How long a set waits for its Raft group to reach the apply version that it needs.
const APPLY_VERSION_WAIT: Duration = Duration::from_secs(5);

impl Context {
    /// Applies a change set to the caller's account, and waits until this node serves it. Returns
    /// the output of each step.
    ///
    /// # Errors
    /// Those of [`Self::commit`], for any step. The details name the step or the precondition.
    pub(crate) async fn commit_change_set(
        &self,
        input: ChangeSetInput,
    ) -> Result<Vec<Value>, ApiError> {
        self.wait_for_apply_version(self.caller()?.group).await?;
        let plan = Arc::new(self.plan(input)?);
        let mut retries = 0..GUARDRAIL_RETRIES;
        loop {
            let mut staged = self.stage_on_current_state(&plan).await?;
            if let Some(error) = staged.error.take() {
                return self.replay_or_reject(&plan, staged, error).await;
            }
            if plan.input.is_dry_run {
                self.authorized();
                let replies = core::mem::take(&mut staged.replies);
                return finish_steps(staged, replies).await;
            }
            let steps = core::mem::take(&mut staged.envelopes);
            match self.submit_change_set(&plan, steps).await {
                Ok(replies) => return self.complete(staged, replies).await,
                Err(error) => {
                    let is_outdated = error.kind == Some(RejectionKind::GuardrailsOutdated);
                    if !is_outdated || retries.next().is_none() {
                        return Err(self.reject(&plan, staged, error.into()).await);
                    }
                    staged.discard();
                    self.catch_up().await?;
                }
            }
        }
    }

    /// Gives a new Raft group a moment to reach the apply version that has change sets.
    async fn wait_for_apply_version(&self, group: GroupId) -> Result<(), ServiceError> {
        let views = &self.api.cluster.views;
        let raised = views.wait_until(|view| view.apply_version(group) >= SAFE_DEFAULTS_VERSION);
        let wait = APPLY_VERSION_WAIT.min(self.remaining() / 2);
        tokio::time::timeout(wait, raised).await.map(drop).map_err(|_| {
            let message = format!(
                "Change sets need apply version {SAFE_DEFAULTS_VERSION}. Try again when the \
                 cluster's upgrade has finished."
            );
            ServiceError::new(Reason::ValidationError, message)
        })
    }

    fn plan(&self, input: ChangeSetInput) -> Result<Plan, ServiceError> {
        self.audit.admit_steps(input.steps.len())?;
        let caller = self.caller()?.clone();
        let idempotency_key = self.next_idempotency_key()?;
        let envelope = Envelope {
            request_context: encoded_condition_keys(&caller),
            command: None,
            ..new_envelope(&caller, &idempotency_key, Command::ChangeSet(ChangeSet::default()))
        };
        Ok(Plan {
            audit: self.audit.begin_change_set(input.steps.len(), input.is_dry_run),
            input,
            api: Arc::clone(&self.api),
            head: Arc::clone(&self.head),
            deadline: self.deadline,
            caller,
            idempotency_key,
            envelope,
        })
    }

    /// Runs the handlers off the serving threads, one set of a tenant at a time.
    async fn run_handlers(
        &self,
        plan: &Arc<Plan>,
        view: Arc<View>,
        pass: Pass,
    ) -> Result<Staged, ServiceError> {
        let tenancy = self.tenancy(plan.caller.account);
        let plan = Arc::clone(plan);
        let job = self
            .api
            .limits
            .queues
            .run(Queue::ChangeSets, tenancy, move |job| plan.run(view, pass, job));
        tokio::time::timeout(self.remaining(), job).await.map_err(|_| timed_out())?
    }

    /// Returns a view that has every acknowledged write to the caller's account.
    async fn catch_up(&self) -> Result<Arc<View>, ServiceError> {
        let (cluster, account) = (&self.api.cluster, self.caller()?.account);
        ReadView::for_account(cluster, &Consistency::Strong, account, self.remaining()).await?;
        Ok(cluster.views.load())
    }

    /// Stages the set. A write must not fail because this node is behind, so a rejection counts
    /// only if the state was current.
    async fn stage_on_current_state(&self, plan: &Arc<Plan>) -> Result<Staged, ServiceError> {
        let view = self.api.cluster.views.load();
        let staged = self.run_handlers(plan, Arc::clone(&view), Pass::Stage).await?;
        if staged.error.is_none() {
            return Ok(staged);
        }
        let current = self.catch_up().await;
        let is_same = |current: &View| {
            let account = |view: &View| view.account(plan.caller.account).ok().map(Arc::as_ptr);
            let directory = |view: &View| view.positions_of(&[GroupId::DIRECTORY]);
            account(&view) == account(current) && directory(&view) == directory(current)
        };
        if current.as_deref().is_ok_and(is_same) {
            return Ok(staged);
        }
        staged.discard();
        self.run_handlers(plan, current?, Pass::Stage).await
    }

    /// Proposes the set, and returns the replies to its steps.
    async fn submit_change_set(
        &self,
        plan: &Plan,
        steps: Vec<Envelope>,
    ) -> Result<Vec<VersionedReply>, ServiceError> {
        let (cluster, caller) = (&self.api.cluster, &plan.caller);
        // The later steps depend on the earlier ones, which no other view has.
        if let Some(first) = steps.first().and_then(|step| step.command.as_ref()) {
            self.compare_command(&cluster.views.load(), caller, first)?;
        }
        for kind in steps.iter().filter_map(|step| step.command.as_ref()?.resource_kind()) {
            self.changes_resource(kind);
        }
        let preconditions =
            if steps.is_empty() { Vec::new() } else { plan.input.preconditions.clone() };
        let set = ChangeSet { steps, preconditions, request_hash: plan.input.request_hash.clone() };
        let span = tracing::info_span!("write", node = %cluster.me, group = %caller.group);
        let envelope = Envelope {
            trace: trace::traceparent(&span).unwrap_or_default(),
            command: Some(Command::ChangeSet(set)),
            ..plan.envelope.clone()
        };
        let submitted = self.submit_to_account(caller.account, &envelope).instrument(span).await;
        let (position, VersionedReply { reply, revision }) =
            submitted.map_err(|error| with_client_key(error, &envelope, &plan.idempotency_key))?;
        if Cluster::is_development(&cluster.views.load()) {
            let author = &caller.resolved.principal.arn;
            cluster.propagation_delay().record_change(position.group, position.index, author);
        }
        self.state.lock().last_commit = Some((plan.idempotency_key.clone(), revision));
        // The voters have authorized each step, in this attempt or in an earlier one.
        self.authorized();
        let Some(Reply::ChangeSet(StepReplies { replies })) = reply else {
            return Err(ServiceError::internal("a change set returned an unexpected reply"));
        };
        Ok(replies.into_iter().map(|reply| VersionedReply { revision, ..reply }).collect())
    }

    /// Handles a set that could not be staged. An earlier attempt of the same request may be the
    /// cause, and only the Raft group knows. A set without steps can succeed only as its replay.
    async fn replay_or_reject(
        &self,
        plan: &Arc<Plan>,
        staged: Staged,
        error: ApiError,
    ) -> Result<Vec<Value>, ApiError> {
        if plan.input.is_dry_run || !self.is_retryable() {
            return Err(self.reject(plan, staged, error).await);
        }
        let replies = match self.submit_change_set(plan, Vec::new()).await {
            Ok(replies) => replies,
            Err(failure) => {
                let is_new_request = failure.kind == Some(RejectionKind::ValidationError);
                let error = if is_new_request { error } else { failure.into() };
                return Err(self.reject(plan, staged, error).await);
            }
        };
        staged.discard();
        match self.run_handlers(plan, self.api.cluster.views.load(), Pass::Replay).await {
            Ok(replayed) if replayed.error.is_none() => self.complete(replayed, replies).await,
            unfinished => {
                unfinished.into_iter().for_each(Staged::discard);
                let message = "the change set was applied, but its result was not ready in time; \
                               retry with the same request ID";
                Err(ServiceError::new(Reason::UnknownOutcome, message).into())
            }
        }
    }

    /// Finishes the steps of a committed set.
    async fn complete(
        &self,
        staged: Staged,
        replies: Vec<VersionedReply>,
    ) -> Result<Vec<Value>, ApiError> {
        let facts = self.audit.commit_facts();
        let withholds_secrets = self.state.lock().withholds_secrets;
        for step in &staged.steps {
            step.cx.audit.note_step_applied(&facts);
            step.cx.state.lock().withholds_secrets = withholds_secrets;
        }
        // The alarms of a step's record look at the view after the change.
        let visible = self.wait_until_visible().await;
        let outputs = finish_steps(staged, replies).await;
        visible?;
        outputs
    }

    /// Records the steps of a set that has failed, and returns the error for the client.
    async fn reject(&self, plan: &Plan, staged: Staged, error: ApiError) -> ApiError {
        // Steps that may still take effect must not be recorded as rejected.
        let error = self.check_doubt().err().map_or(error, ApiError::from);
        if self.forward_target().is_some() {
            staged.discard();
            return error;
        }
        let rejected: Option<usize> = error.detail(STEP_DETAIL).and_then(|step| step.parse().ok());
        let (code, message) = Event::NOT_APPLIED;
        let not_applied = ApiError::invalid(message).with_detail("exception", code);
        let is_shared = rejected.is_none() && error.is_node_failure();
        let mut records = Vec::with_capacity(staged.steps.len());
        for (index, step) in staged.steps.into_iter().enumerate() {
            let own = if is_shared || rejected == Some(index) { &error } else { &not_applied };
            records.push(step.record(Some(own.clone())));
        }
        join_in_turns(records).await;

        let Some(index) = rejected else { return error };
        let name = plan.input.steps.get(index).map_or("", |step| step.operation().name);
        let step = format!("steps[{index}] ({name})");
        // The message can quote a secret, which only the step's own record knows of.
        self.audit.fail(&ApiError::new(error.aws().code, format!("{step} was rejected.")));
        error.with_prefix(&step)
    }
}

/// Finishes each step with its reply. All are recorded, even if one of them fails.
async fn finish_steps(
    staged: Staged,
    replies: Vec<VersionedReply>,
) -> Result<Vec<Value>, ApiError> {
    let mut finishing = Vec::with_capacity(replies.len());
    for (step, reply) in staged.steps.into_iter().zip(replies) {
        finishing.push(step.finish(reply));
    }
    join_in_turns(finishing).await.into_iter().collect()
}

/// Runs futures in batches. The records of a batch that must be durable share one sync.
async fn join_in_turns<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut outputs = Vec::with_capacity(futures.len());
    let mut futures = futures.into_iter();
    loop {
        let turn: Vec<F> = futures.by_ref().take(STEPS_PER_TURN).collect();
        let finished = join_all(turn).await;
        outputs.extend(finished);
        if futures.as_slice().is_empty() {
            return outputs;
        }
        tokio::task::yield_now().await;
    }
}
