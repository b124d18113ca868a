//! A request's part in a [`History`]: probes, other views, and the recording of writes.

use std::sync::Arc;

use tidegate_base::AccountId;
use tidegate_model::{
    Command, Envelope, Rejection,
    command::{Effect, VersionedReply},
    registered_resource::RegistrationChange,
    trusted::find_missing_principal,
};
use tidegate_policy::{PolicyDocument, PolicyKind};
use tidegate_replica::{Clock, GroupId};
use tidegate_service::{Caller, ServiceError, View, check_permissions};

use super::{ClusterContext, Context, LogPosition};
use crate::{
    consistency::Consistency,
    error::ApiError,
    history::{Answer, Call, History, Write},
    operation::Kind,
    request::RequestHead,
};

impl ClusterContext {
    /// Returns a context for the same authorized decision that reads `view`.
    pub(crate) fn with_view(&self, view: Arc<View>) -> Result<Self, ServiceError> {
        let head = Arc::new(RequestHead { view: Some(view), ..self.head().clone() });
        let other = Self::new(self.api()?, &head, self.deadline);
        other.set_caller(Box::new(self.caller()?.clone()), None);
        other.state.lock().is_authorized = true;
        Ok(other)
    }

    /// Makes this a probe: an evaluation that no client gets the response of. It is not recorded,
    /// and it cannot commit.
    pub(crate) fn into_probe(mut self) -> Self {
        self.audit.discard();
        self.0.is_probe = true;
        self
    }
}

impl Context {
    /// Returns true after [`ClusterContext::into_probe`].
    pub(crate) fn is_probe(&self) -> bool {
        self.is_probe
    }

    /// Notes the positions of the consistency tokens in the request's headers.
    pub(crate) fn note_tokens(&self, positions: &Clock) {
        if self.api.history.get().is_some() {
            self.state.lock().token_positions.join(positions);
        }
    }

    /// Returns the positions from [`Self::note_tokens`].
    pub(crate) fn token_positions(&self) -> Clock {
        self.state.lock().token_positions.clone()
    }

    /// Returns `consistency`, strengthened by the tokens in the request's headers. The pipeline has
    /// waited for those, so they matter only to a history.
    pub(crate) fn consistency_with_tokens(&self, consistency: Consistency) -> Consistency {
        consistency.covering(&self.state.lock().token_positions)
    }

    /// Names the client's operation, such as `lambda:AddPermission`, that a gateway writes for.
    pub(crate) fn note_client_operation(&self, service: &str, operation: &str) {
        // A resource never exists without the policy that it is created with.
        let creates_resource = operation.starts_with("Create") || operation == "ReplicateKey";
        if self.api.history.get().is_some() && !creates_resource {
            self.state.lock().client_operation = Some(format!("{service}:{operation}"));
        }
    }

    /// Settles the writes up to `positions`, which the caller waits for.
    pub(crate) fn settle(&self, positions: &Clock) {
        if let Some(history) = self.api.history.get()
            && self.caller().is_ok_and(|caller| !history.is_internal(caller))
        {
            history.settle(positions);
        }
    }

    /// Fails if the history's observer hides a write that the caller's permissions depend on, or
    /// that created a principal in the command's trust policy.
    ///
    /// The required permissions come from `current`, because a write always finds its own targets.
    pub(super) fn compare_command(
        &self,
        current: &View,
        caller: &Caller,
        command: &Command,
    ) -> Result<(), ServiceError> {
        let Some(history) = self.api.history.get() else { return Ok(()) };
        if self.operation().kind != Kind::Write || history.is_internal(caller) {
            return Ok(());
        }
        let required = command.permissions(current.account(caller.account)?);
        let check = |view: &View| {
            let mut caller = caller.clone();
            caller.checks = None;
            caller.revalidate(view, self.now())?;
            check_permissions(&caller, &required)?;
            check_principals_exist(view, command)
        };
        let mut resources: Vec<_> = required.iter().map(|p| p.resource().to_owned()).collect();
        resources.dedup();
        let call = Call {
            id: history.call_id(&self.head.request_id),
            operation: self.operation().action(),
            principal: caller.resolved.principal.arn.to_string(),
            resources,
            optional_action: None,
            needs_current_view: true,
            time: self.real_now(),
        };
        let consistency = self.consistency_with_tokens(self.options().consistency);
        let evaluate = |view: &View| Answer::of(&check(view).map_err(ApiError::from));
        history.compare(call, current, &consistency, evaluate).map_or(Ok(()), |view| check(&view))
    }

    /// Under a propagation delay, rejects a trust policy that names a principal which has not
    /// reached this node, as AWS does. The voters still bind the principals' current IDs.
    pub(super) fn check_delayed_principals(
        &self,
        view: &View,
        caller: &Caller,
        command: &Command,
    ) -> Result<(), ServiceError> {
        let is_delayed = !self.reads_own_writes()
            && !self.is_voter(caller.group)
            && !matches!(self.options().consistency, Consistency::Strong);
        if is_delayed { check_principals_exist(view, command) } else { Ok(()) }
    }

    /// Like [`Self::submit`], and adds the write to `history`.
    pub(super) async fn submit_recorded(
        &self,
        history: &History,
        group: GroupId,
        envelope: &Envelope,
    ) -> Result<(LogPosition, VersionedReply), ServiceError> {
        let cluster = &self.api.cluster;
        let _turn = history.turn.lock().await;
        let write = self.describe_write(history, envelope);
        let number = write.map(|write| history.begin_write(write, cluster.views.load()));
        let result = self.propose(group, envelope).await;
        let mut after = None;
        if let Ok((position, _)) = &result {
            let position = Clock::from_iter([(cluster.origin(group), position.index)]);
            let view = cluster.views.wait_for(&position, self.remaining()).await;
            // The IAM entities of a stack are ready when the stack is.
            if group != GroupId::DIRECTORY && self.caller().is_ok_and(|c| history.is_internal(c)) {
                history.settle(&position);
            }
            after = view.map(|view| (position, view));
        }
        if let Some(number) = number {
            history.finish_write(number, after);
        }
        result
    }

    /// Returns the client's write that `envelope` begins, if any.
    fn describe_write(&self, history: &History, envelope: &Envelope) -> Option<Write> {
        let (caller, command) = (self.caller().ok()?, envelope.command.as_ref()?);
        let write = Write { time: self.real_now(), ..Write::default() };
        if let Command::ChangeRegistration(registration) = command {
            let Some(RegistrationChange::Policy(_)) = registration.change else { return None };
            let operation = self.state.lock().client_operation.clone()?;
            let resource = registration.arn.clone();
            return Some(Write { operation, resource, is_resource_policy: true, ..write });
        }
        let is_continued = self.state.lock().committed.iter().next().is_some();
        if self.operation().kind != Kind::Write || is_continued || history.is_internal(caller) {
            return None;
        }
        let first = match command {
            Command::ChangeSet(set) => set.steps.first()?.command.as_ref()?,
            _ => command,
        };
        let permissions = first.permissions(&caller.state);
        let resource = permissions.first().map(|first| first.resource().to_owned());
        let operation = self.operation().action();
        Some(Write { operation, resource: resource.unwrap_or_default(), ..write })
    }
}

/// Fails if `command` writes a trust policy that names a user or role which `view` lacks.
fn check_principals_exist(view: &View, command: &Command) -> Result<(), ServiceError> {
    let find_account = |id: AccountId| view.account(id).ok().cloned();
    for effect in command.effects() {
        if let Effect::SetsTrustPolicy { document, .. } = effect
            && let Ok(policy) = PolicyDocument::parse(document, PolicyKind::Trust)
            && let Some(name) = find_missing_principal(&policy, &find_account)
        {
            return Err(Rejection::invalid_principal("AWS", name).into());
        }
    }
    Ok(())
}
