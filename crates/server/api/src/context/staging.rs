//! Runs the handlers of a change set on a copy of the state, to build the commands of its steps.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidegate_authn::payload_hash;
use tidegate_model::{
    Envelope, RequiredPermission, TargetResource,
    command::{Precondition, ScratchState, VersionedReply},
};
use tidegate_service::{Caller, Reason, ServiceError, View, check_permissions, check_session};

use super::{
    ClusterContext, Context,
    commit::{DRY_RUN_INDEX, group_state},
    step::{self, Pass, SetLink, Step, StepHandler},
};
use crate::{
    audit::StepTemplate,
    error::ApiError,
    limits::{Cancellation, cancelled},
    operation::Operation,
    request::RequestHead,
    state::Api,
};

/// The key of a rejected step's index in an error's details.
pub(crate) const STEP_DETAIL: &str = "step";
/// The evaluation work per step that is not charged to the tenant. It is several times the usual.
const FREE_EVALUATION_STEPS: u64 = 20_000;

/// A change set as the client has requested it.
pub(crate) struct ChangeSetInput {
    pub(crate) steps: Vec<Arc<dyn StepHandler>>,
    pub(crate) preconditions: Vec<Precondition>,
    /// The same for all attempts of the request.
    pub(crate) request_hash: Bytes,
    pub(crate) is_dry_run: bool,
}

/// A change set, and the parts of its request that a queued job needs.
pub(super) struct Plan {
    pub(super) input: ChangeSetInput,
    pub(super) api: Arc<Api>,
    pub(super) head: Arc<RequestHead>,
    pub(super) deadline: Duration,
    pub(super) caller: Caller,
    pub(super) idempotency_key: String,
    /// The set's envelope, without its command.
    pub(super) envelope: Envelope,
    pub(super) audit: StepTemplate,
}

/// The steps of a set that have begun, in order.
#[derive(Default)]
pub(super) struct Staged {
    pub(super) steps: Vec<Step>,
    pub(super) envelopes: Vec<Envelope>,
    /// The replies on the copy of the state.
    pub(super) replies: Vec<VersionedReply>,
    /// Set if the set was rejected. The last step is the cause, if the error names a step.
    pub(super) error: Option<ApiError>,
}

impl Staged {
    /// Abandons the steps' audit records, because another attempt or node records them.
    pub(super) fn discard(self) {
        for step in self.steps {
            step.cx.audit.discard();
        }
    }
}

/// Returns the error for a set that took too long to stage.
pub(super) fn timed_out() -> ServiceError {
    let message = "the change set was not ready in time; nothing was changed";
    ServiceError::new(Reason::Overloaded, message)
}

fn at_step(error: impl Into<ApiError>, index: usize) -> ApiError {
    error.into().with_detail(STEP_DETAIL, &index.to_string())
}

impl Plan {
    /// Runs the handlers up to their commits, starting from `view`. This is CPU-bound.
    pub(super) fn run(
        self: Arc<Self>,
        view: Arc<View>,
        pass: Pass,
        job: Cancellation,
    ) -> BoxFuture<'static, Staged> {
        Box::pin(async move {
            let mut staged = Staged::default();
            let result = match pass {
                Pass::Stage => self.stage(&view, &job, &mut staged).await,
                Pass::Replay => self.replay(&view, &job, &mut staged).await,
            };
            Staged { error: result.err(), ..staged }
        })
    }

    async fn stage(
        &self,
        view: &View,
        job: &Cancellation,
        staged: &mut Staged,
    ) -> Result<(), ApiError> {
        for (index, precondition) in self.input.preconditions.iter().enumerate() {
            self.check_running(job)?;
            self.check_precondition(view, precondition)
                .map_err(|error| error.with_detail("precondition", index))?;
        }
        let state = group_state(view, self.caller.account)?;
        let now = self.api.cluster.platform.wall().0;
        let mut scratch = ScratchState::new(state, DRY_RUN_INDEX, now, &self.envelope);
        self.stage_steps(view, &mut scratch, job, staged).await?;
        self.check_secrets_are_recoverable(view, &scratch)?;
        if self.input.is_dry_run {
            return Ok(());
        }
        for (index, (step, envelope)) in staged.steps.iter().zip(&mut staged.envelopes).enumerate()
        {
            envelope.audit = step.cx.audit.step_entry(envelope).map_err(|e| at_step(e, index))?;
        }
        Ok(())
    }

    /// Rejects a set that returns a secret and invalidates its caller's credentials. If the
    /// response were lost, no retry could authenticate to get the secret.
    fn check_secrets_are_recoverable(
        &self,
        view: &View,
        scratch: &ScratchState,
    ) -> Result<(), ServiceError> {
        if !self.input.steps.iter().any(|handler| step::returns_secret(&handler.operation())) {
            return Ok(());
        }
        let group = view.group_of(self.caller.account)?;
        let mut after = view.clone();
        after.groups.insert(group.0, scratch.state().clone());
        let mut caller = self.caller.clone();
        if caller.revalidate(&after, self.api.cluster.platform.wall()).is_ok() {
            return Ok(());
        }
        let message = "A change set cannot both return a secret and invalidate the credentials \
             that sign it, because a retry could not recover the secret. Use two change sets: \
             save the new secret, and then revoke the old credentials.";
        Err(ServiceError::new(Reason::ValidationError, message))
    }

    async fn stage_steps(
        &self,
        view: &View,
        scratch: &mut ScratchState,
        job: &Cancellation,
        staged: &mut Staged,
    ) -> Result<(), ApiError> {
        let group = view.group_of(self.caller.account)?;
        for (index, handler) in self.input.steps.iter().enumerate() {
            self.check_running(job)?;
            let mut view = view.clone();
            view.groups.insert(group.0, scratch.state().clone());
            let (mut step, link) =
                self.begin(index, handler.operation(), Arc::new(view), Pass::Stage);
            let result = self.stage_step(&mut step, Arc::clone(handler), link, scratch).await;
            staged.steps.push(step);
            let (envelope, reply) = result.map_err(|error| at_step(error, index))?;
            staged.envelopes.push(envelope);
            staged.replies.push(reply);
        }
        Ok(())
    }

    async fn stage_step(
        &self,
        step: &mut Step,
        handler: Arc<dyn StepHandler>,
        link: SetLink,
        scratch: &mut ScratchState,
    ) -> Result<(Envelope, VersionedReply), ApiError> {
        let mut envelope = step.start(self.caller.clone(), handler, link).await?;
        if envelope.request_context == self.envelope.request_context {
            envelope.request_context = Bytes::new();
        }
        let spent_before = scratch.evaluation_steps();
        let applied = scratch.apply(&envelope);
        self.charge(scratch.evaluation_steps() - spent_before)?;
        match applied {
            Ok(reply) => Ok((envelope, reply)),
            // A handler can report a rejection in its own words.
            Err(rejection) => {
                let output = step.resume(Err(rejection.clone().into())).await;
                Err(output.err().unwrap_or_else(|| rejection.into()))
            }
        }
    }

    /// Charges the work of authorizing a step to the tenant. Checks that are cheap enough to be
    /// free one by one would otherwise add up to a stall of the Raft group.
    fn charge(&self, evaluation_steps: u64) -> Result<(), ServiceError> {
        if evaluation_steps <= FREE_EVALUATION_STEPS {
            return Ok(());
        }
        let meter = self.api.limits.steps.meter(self.api.tenancy(self.caller.account));
        if !meter.has_room() {
            let message = "too many expensive permission checks: retry later, or with fewer steps";
            return Err(ServiceError::new(Reason::Overloaded, message));
        }
        meter.charge(evaluation_steps - FREE_EVALUATION_STEPS);
        Ok(())
    }

    async fn replay(
        &self,
        view: &Arc<View>,
        job: &Cancellation,
        staged: &mut Staged,
    ) -> Result<(), ApiError> {
        for (index, handler) in self.input.steps.iter().enumerate() {
            self.check_running(job)?;
            let (mut step, link) =
                self.begin(index, handler.operation(), Arc::clone(view), Pass::Replay);
            // The step has taken effect, even if its handler would now reject the input.
            let _has_committed =
                step.start(self.caller.clone(), Arc::clone(handler), link).await.is_ok();
            staged.steps.push(step);
        }
        Ok(())
    }

    /// Creates the context of a step that reads `view`.
    fn begin(
        &self,
        index: usize,
        operation: Operation,
        view: Arc<View>,
        pass: Pass,
    ) -> (Step, SetLink) {
        let head = Arc::new(RequestHead { operation, view: Some(view), ..(*self.head).clone() });
        let audit = self.audit.begin(&self.api, &head, index);
        let (step_link, set_link) = step::link(pass);
        let mut cx = Context::new(&self.api, &head, self.deadline, audit);
        cx.step = Some(Box::new(step_link));
        // A handler can derive a secret from its key, and must get the same one in a retry.
        let key = payload_hash(format!("{}\0{index}", self.idempotency_key).as_bytes());
        cx.update_options(|options| options.idempotency_key = key);
        (Step::new(ClusterContext(cx)), set_link)
    }

    /// Authorizes a precondition like a read of its entity, and checks it.
    fn check_precondition(
        &self,
        view: &View,
        precondition: &Precondition,
    ) -> Result<(), ServiceError> {
        let mut caller = self.caller.clone();
        caller.revalidate(view, self.api.cluster.platform.wall())?;
        let (account, arn) = (&caller.state, &precondition.arn);
        let action = account.read_action(arn).ok_or_else(|| {
            let message = format!("{arn} is not the ARN of an entity in this account.");
            ServiceError::new(Reason::ValidationError, message)
        })?;
        let (service, operation) = action.split_once(':').unwrap_or_default();
        check_session(&caller.reference, service, operation)?;
        let check_read = |arn: &str| {
            let permission = RequiredPermission::new(action, TargetResource::by_arn(account, arn));
            check_permissions(&caller, &[permission])
        };
        // The revision 0 is about the name, which an entity with another ARN can have.
        let resolved = account.resolve_entity(arn).filter(|_| precondition.revision == 0);
        let target = resolved.as_ref().map_or(arn.as_str(), |(stored, _)| stored.as_str());
        match check_read(target) {
            // The denial must not reveal the other ARN.
            Err(error) if target != arn.as_str() && error.reason == Reason::AccessDenied => {
                check_read(arn.as_str())?;
                let message = format!("You are not authorized to perform {action} on {arn}.");
                return Err(ServiceError::new(Reason::AccessDenied, message));
            }
            result => result?,
        }
        Ok(precondition.check(account, DRY_RUN_INDEX)?)
    }

    fn check_running(&self, job: &Cancellation) -> Result<(), ServiceError> {
        if job.is_cancelled() {
            return Err(cancelled());
        }
        if self.api.cluster.platform.monotonic() >= self.deadline {
            return Err(timed_out());
        }
        Ok(())
    }
}
