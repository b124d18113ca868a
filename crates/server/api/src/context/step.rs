//! One step of a change set: an ordinary handler that is suspended at its commit.
//!
//! The handler runs in a context of its own, whose view has the earlier steps. Its commit passes
//! the command to the set and waits. Once the set is committed, the handler continues with the
//! real reply, so its output and its audit record describe what has happened.

use std::sync::Arc;

use futures::future::BoxFuture;
use http::HeaderMap;
use parking_lot::Mutex;
use serde_json::{Map, Value};
use tidegate_model::{Command, Envelope, command::VersionedReply, permissions::guardrail_digest};
use tidegate_service::{
    Caller, ServiceError, View, check_session, encoded_condition_keys, find_principals,
};
use tokio::sync::oneshot;

use super::{ClusterContext, CommitResult, Context};
use crate::{error::ApiError, operation::Operation};

/// A step's operation together with its input.
pub(crate) trait StepHandler: Send + Sync {
    /// Returns the operation's registry row.
    fn operation(&self) -> Operation;

    /// Decodes the input, calls the handler, and records both for the audit log. Returns the output
    /// as a JSON object.
    fn run<'a>(&'a self, cx: &'a ClusterContext) -> BoxFuture<'a, Result<Value, ApiError>>;
}

/// Returns true if the output of a step with this operation contains a secret.
pub(super) fn returns_secret(operation: &Operation) -> bool {
    matches!(
        operation.name,
        "CreateAccessKey"
            | "CreateServiceSpecificCredential"
            | "CreateVirtualMFADevice"
            | "RegisterInstance"
            | "ResetServiceSpecificCredential"
    )
}

/// The purpose for which the handlers of a set run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pass {
    /// They build and authorize their commands.
    Stage,
    /// An earlier attempt has committed the same request. They only convert its replies.
    Replay,
}

type StepReply = Result<VersionedReply, ServiceError>;

/// The handler's end of its connection to the set.
#[derive(Debug)]
pub(super) struct StepLink {
    pub(super) pass: Pass,
    /// `None` once the handler has committed.
    channels: Mutex<Option<(oneshot::Sender<Envelope>, oneshot::Receiver<StepReply>)>>,
}

/// The set's end of its connection to a handler.
pub(super) struct SetLink {
    envelope: oneshot::Receiver<Envelope>,
    reply: oneshot::Sender<StepReply>,
}

/// Connects a step's context to its set.
pub(super) fn link(pass: Pass) -> (StepLink, SetLink) {
    let (send_envelope, envelope) = oneshot::channel();
    let (reply, receive_reply) = oneshot::channel();
    let channels = Mutex::new(Some((send_envelope, receive_reply)));
    (StepLink { pass, channels }, SetLink { envelope, reply })
}

/// A handler that waits for the reply to its command.
struct Suspended {
    handler: BoxFuture<'static, Result<Value, ApiError>>,
    reply: oneshot::Sender<StepReply>,
}

/// A step that has begun.
pub(super) struct Step {
    pub(super) cx: Arc<ClusterContext>,
    suspended: Option<Suspended>,
}

impl Step {
    pub(super) fn new(cx: ClusterContext) -> Self {
        Self { cx: Arc::new(cx), suspended: None }
    }

    /// Runs the handler up to its commit, and returns its command. The pipeline has checked the
    /// set's caller, but the earlier steps may have changed or removed it.
    pub(super) async fn start(
        &mut self,
        mut caller: Caller,
        handler: Arc<dyn StepHandler>,
        link: SetLink,
    ) -> Result<Envelope, ApiError> {
        let cx = Arc::clone(&self.cx);
        let status = caller.revalidate(&cx.command_view(), cx.now());
        cx.audit.identify_step(&mut caller);
        status?;
        let operation = cx.operation();
        check_session(&caller.reference, operation.namespace, operation.name)?;
        cx.api.usage.accesses.record_operation(&caller.resolved.principal, operation, cx.now());
        cx.set_caller(Box::new(caller), None);

        let mut handler: BoxFuture<'static, Result<Value, ApiError>> =
            Box::pin(async move { handler.run(&cx).await });
        let SetLink { envelope, reply } = link;
        let no_commit = || ApiError::internal("the handler of a step did not commit");
        let envelope = tokio::select! {
            biased;
            output = &mut handler => return Err(output.err().unwrap_or_else(no_commit)),
            envelope = envelope => envelope.map_err(|_| no_commit())?,
        };
        self.suspended = Some(Suspended { handler, reply });
        Ok(envelope)
    }

    /// Lets the handler continue with the result of its command, and returns its output. The output
    /// is empty if the handler has not reached its commit, which a replay tolerates.
    pub(super) async fn resume(&mut self, result: StepReply) -> Result<Value, ApiError> {
        let Some(Suspended { handler, reply }) = self.suspended.take() else {
            return Ok(Value::Object(Map::new()));
        };
        let _is_waiting = reply.send(result).is_ok();
        handler.await
    }

    /// Finishes the handler with its reply, and writes the audit record.
    pub(super) async fn finish(mut self, reply: VersionedReply) -> Result<Value, ApiError> {
        let output = self.resume(Ok(reply)).await;
        let recorded = self.record(output.as_ref().err().cloned()).await;
        recorded.and(output)
    }

    /// Writes the audit record.
    pub(super) async fn record(self, error: Option<ApiError>) -> Result<(), ApiError> {
        let mut headers = HeaderMap::new();
        Ok(self.cx.audit.finish(error.as_ref(), &mut headers).await?)
    }
}

impl Context {
    /// Returns the view that commands are checked against. A step's has the earlier steps.
    pub(super) fn command_view(&self) -> Arc<View> {
        let cluster = &self.api.cluster;
        if self.step.is_some() { self.head.load_view(cluster) } else { cluster.views.load() }
    }

    /// Like [`Self::commit`], in the context of a step.
    pub(super) async fn commit_step(
        &self,
        link: &StepLink,
        caller: &Caller,
        command: Command,
    ) -> Result<CommitResult, ServiceError> {
        let view = self.command_view();
        let account = Arc::clone(view.account(caller.account)?);
        let caller = self.check_command(&view, caller, &command)?;
        let (envelope, replayed) = match link.pass {
            Pass::Stage => (self.step_envelope(view, &caller, command).await?, None),
            Pass::Replay => (Envelope::default(), Some(command)),
        };
        let channels = link.channels.lock().take();
        let (sender, receiver) =
            channels.ok_or_else(|| ServiceError::internal("a step can commit only once"))?;
        let _is_waiting = sender.send(envelope).is_ok();
        let reply = receiver.await.map_err(ServiceError::internal)??;
        if let Some(command) = replayed.filter(|_| returns_secret(self.operation())) {
            self.check_replayed_secret(&caller, &command)?;
        }
        Ok(CommitResult { account, reply, position: None, idempotency_key: String::new() })
    }

    /// Returns the envelope of a command that `caller` has been authorized for in `view`.
    async fn step_envelope(
        &self,
        view: Arc<View>,
        caller: &Caller,
        mut command: Command,
    ) -> Result<Envelope, ServiceError> {
        let view = self.check_trusted_principals(view, &command).await?;
        find_principals(&view, caller.account, &mut command);
        let digest = caller.has_guardrails().then(|| {
            guardrail_digest(&caller.resolved.principal, &command.permissions(&caller.state))
        });
        Ok(Envelope {
            account: caller.account.as_u64(),
            request_context: encoded_condition_keys(caller),
            guardrail_digest: digest.map_or_default(|digest| digest.to_vec().into()),
            command: Some(command),
            ..Envelope::default()
        })
    }
}
