//! Commits a handler's commands through Raft.

use std::sync::Arc;

use tidegate_authn::payload_hash;
use tidegate_base::AccountId;
use tidegate_cluster::{Cluster, forks, propagation_delay::PropagationModel, router::Proposal};
use tidegate_model::{
    AccountState, Command, Envelope, GroupState, REQUEST_ID_BYTES_MAX, Rejection, RejectionKind,
    ResourceKind,
    command::{VersionedReply, caller_kind},
    permissions::guardrail_digest,
};
use tidegate_net::telemetry::trace;
use tidegate_policy::PrincipalKind;
use tidegate_replica::{Clock, GroupId};
use tidegate_service::{
    Caller, Reason, ServiceError, UnknownPrincipal, View, check_permissions,
    encoded_condition_keys, find_principals, find_unknown_principal,
};
use tracing::Instrument as _;

use super::Context;
use crate::{
    consistency::{Consistency, ReadView, wait_for_all_nodes, wait_for_positions},
    text::before,
};

/// Resources whose changes the `aws-like` model does not delay at the acknowledging node. AWS
/// clients read them right after a write without retrying (Terraform's
/// `aws_iam_account_password_policy`, for example), whereas they retry for users, roles and
/// policies.
const READ_BACK_BY_AWS_CLIENTS: [ResourceKind; 4] = [
    ResourceKind::AccountAlias,
    ResourceKind::OidcProvider,
    ResourceKind::PasswordPolicy,
    ResourceKind::SamlProvider,
];

/// How often a write is authorized again because its caller or target changed in the meantime.
pub(super) const GUARDRAIL_RETRIES: usize = 8;
/// The log index of a command that is applied to a copy of the state. It is after every real index,
/// with room for the offset that a migrated account adds.
pub(super) const DRY_RUN_INDEX: u64 = u64::MAX / 2;

/// The position of an entry in a Raft group's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    /// The Raft group.
    pub group: GroupId,
    /// The log index.
    pub index: u64,
}

/// A command that took effect or, in a dry run, would have.
#[derive(Debug)]
pub struct CommitResult {
    /// The caller's account before the change.
    pub account: Arc<AccountState>,
    /// The command's result.
    pub reply: VersionedReply,
    /// Where it was committed; `None` in a dry run.
    pub position: Option<LogPosition>,
    /// The idempotency key, as the client knows it.
    pub idempotency_key: String,
}

impl Context {
    /// Authorizes a command, commits it to the caller's account together with the audit record,
    /// and waits until this node serves it. The command is authorized again when it is applied.
    ///
    /// # Errors
    /// `AccessDenied`; the command's own rejections; `NoQuorum` if nothing was changed;
    /// `UnknownOutcome` if it may still take effect; `NotYetPropagated` if it was committed but is
    /// not visible here by the deadline.
    pub async fn commit(&self, command: Command) -> Result<CommitResult, ServiceError> {
        self.commit_as(self.caller()?, command).await
    }

    /// Like [`Self::commit`], for a caller with additional condition keys.
    pub(crate) fn commit_as<'a>(
        &'a self,
        caller: &'a Caller,
        command: Command,
    ) -> futures::future::BoxFuture<'a, Result<CommitResult, ServiceError>> {
        // Boxed, so that its large future is not part of every handler's.
        match &self.step {
            None => Box::pin(self.commit_command(caller, command)),
            Some(link) => Box::pin(self.commit_step(link, caller, command)),
        }
    }

    async fn commit_command(
        &self,
        caller: &Caller,
        mut command: Command,
    ) -> Result<CommitResult, ServiceError> {
        let cluster = &self.api.cluster;
        let view = cluster.views.load();
        let account = Arc::clone(view.account(caller.account)?);
        self.compare_command(&view, caller, &command)?;
        let caller = self.check_command(&view, caller, &command)?;
        let view = self.check_trusted_principals(view, &command).await?;
        self.check_delayed_principals(&view, &caller, &command)?;
        find_principals(&view, caller.account, &mut command);
        if let Some(kind) = command.resource_kind() {
            self.changes_resource(kind);
        }
        let idempotency_key = self.next_idempotency_key()?;
        let span = tracing::info_span!("write", node = %cluster.me, group = %caller.group);
        let mut envelope = Envelope {
            request_context: encoded_condition_keys(&caller),
            trace: trace::traceparent(&span).unwrap_or_default(),
            ..new_envelope(&caller, &idempotency_key, command)
        };
        if self.state.lock().options.dry_run {
            let reply = self.dry_run(&view, caller.account, envelope)?;
            return Ok(CommitResult { account, reply, position: None, idempotency_key });
        }
        let submitted = self.submit_own(&caller, &mut envelope).instrument(span).await;
        let (position, reply) =
            submitted.map_err(|error| with_client_key(error, &envelope, &idempotency_key))?;
        if Cluster::is_development(&view) {
            let author = &caller.resolved.principal.arn;
            cluster.propagation_delay().record_change(position.group, position.index, author);
        }
        self.state.lock().last_commit = Some((idempotency_key.clone(), reply.revision));
        self.wait_until_visible().await?;
        Ok(CommitResult { account, reply, position: Some(position), idempotency_key })
    }

    /// Submits a command to the account of `caller`, who has been authorized for it.
    ///
    /// Voters cannot evaluate SCPs and RCPs, so they apply the command only to the state that those
    /// were checked against (ADR 40). If that state has changed, this node checks them again.
    async fn submit_own(
        &self,
        caller: &Caller,
        envelope: &mut Envelope,
    ) -> Result<(LogPosition, VersionedReply), ServiceError> {
        let (cluster, account) = (&self.api.cluster, caller.account);
        let Some(command) = envelope.command.as_ref().filter(|_| caller.has_guardrails()).cloned()
        else {
            return self.submit_to_account(account, envelope).await;
        };
        let (mut caller, mut retries) = (caller.clone(), 0..GUARDRAIL_RETRIES);
        loop {
            let checked = command.permissions(&caller.state);
            let digest = guardrail_digest(&caller.resolved.principal, &checked);
            envelope.guardrail_digest = digest.to_vec().into();
            let result = self.submit_to_account(account, envelope).await;
            let kind = result.as_ref().err().and_then(|error| error.kind);
            if kind != Some(RejectionKind::GuardrailsOutdated) || retries.next().is_none() {
                return result;
            }
            let view =
                ReadView::for_account(cluster, &Consistency::Strong, account, self.remaining())
                    .await?;
            caller = self.check_command(&view, &caller, &command)?;
            envelope.request_context = encoded_condition_keys(&caller);
        }
    }

    /// Rejects a trust policy that names an unknown service or account, and returns the view that
    /// was checked. A development cluster accepts an unknown account.
    pub(super) async fn check_trusted_principals(
        &self,
        mut view: Arc<View>,
        command: &Command,
    ) -> Result<Arc<View>, ServiceError> {
        let mut unknown = find_unknown_principal(&view, command);
        if matches!(unknown, Some(UnknownPrincipal::Account(_))) {
            // The account may have been created after this node's view of the directory.
            self.strong_view(&[GroupId::DIRECTORY]).await?;
            view = self.api.cluster.views.load();
            unknown = find_unknown_principal(&view, command);
        }
        match unknown {
            None => Ok(view),
            Some(UnknownPrincipal::Account(_)) if Cluster::is_development(&view) => Ok(view),
            Some(principal) => Err(Rejection::from(principal).into()),
        }
    }

    /// Returns the idempotency key and revision of the last [`Self::commit`].
    pub(crate) fn last_commit(&self) -> Option<(String, u64)> {
        self.state.lock().last_commit.clone()
    }

    fn dry_run(
        &self,
        view: &View,
        account: AccountId,
        envelope: Envelope,
    ) -> Result<VersionedReply, ServiceError> {
        let mut state = group_state(view, account)?;
        let envelope = Envelope { request_id: String::new(), ..envelope };
        Ok(state.apply(DRY_RUN_INDEX, self.now().0, &envelope).outcome.into_result()?)
    }

    /// Commits an authorized command to the directory, and waits until this node serves it.
    /// `caller` comes from [`Self::confirm`].
    pub async fn commit_to_directory(
        &self,
        caller: &Caller,
        command: Command,
    ) -> Result<CommitResult, ServiceError> {
        let idempotency_key = self.next_idempotency_key()?;
        let envelope = new_envelope(caller, &idempotency_key, command);
        let submitted = self.submit(GroupId::DIRECTORY, &envelope).await;
        let (position, reply) =
            submitted.map_err(|error| with_client_key(error, &envelope, &idempotency_key))?;
        self.wait_until_visible().await?;
        let account = Arc::clone(&caller.state);
        Ok(CommitResult { account, reply, position: Some(position), idempotency_key })
    }

    /// Commits an already authorized command to `account`, which need not be the caller's, and
    /// waits until this node serves it. For another account, `caller` comes from [`Self::confirm`].
    pub async fn commit_to_account(
        &self,
        caller: &Caller,
        account: AccountId,
        command: Command,
    ) -> Result<CommitResult, ServiceError> {
        let is_guarded = account == caller.account && caller.has_guardrails();
        if is_guarded {
            check_permissions(caller, &command.permissions(&caller.state))?;
        }
        let idempotency_key = self.next_idempotency_key()?;
        let mut envelope = Envelope {
            account: account.as_u64(),
            request_context: encoded_condition_keys(caller),
            ..new_envelope(caller, &idempotency_key, command)
        };
        let submitted = if is_guarded {
            Box::pin(self.submit_own(caller, &mut envelope)).await
        } else {
            self.submit_to_account(account, &envelope).await
        };
        let (position, reply) =
            submitted.map_err(|error| with_client_key(error, &envelope, &idempotency_key))?;
        self.wait_until_visible().await?;
        let account = Arc::clone(&caller.state);
        Ok(CommitResult { account, reply, position: Some(position), idempotency_key })
    }

    /// Submits an envelope to the group of `account`, following the account if it is migrated.
    /// Idempotency records migrate with it, so nothing is applied twice.
    ///
    /// # Errors
    /// As for [`Self::submit`].
    pub(crate) async fn submit_to_account(
        &self,
        account: AccountId,
        envelope: &Envelope,
    ) -> Result<(LogPosition, VersionedReply), ServiceError> {
        let cluster = self.cluster()?;
        loop {
            let group = cluster.views.load().group_of(account)?;
            match self.submit(group, envelope).await {
                Err(error)
                    if error.reason == Reason::NotReady
                        && self.forward_target().is_none()
                        && !self.remaining().is_zero() =>
                {
                    cluster.wait_for_migration(account, group, self.remaining()).await;
                }
                Ok(committed) => {
                    // A node must also know of the migration to look in the right group.
                    let view = cluster.views.load();
                    if view.directory.account(account).is_some_and(|entry| entry.epoch > 0) {
                        self.state.lock().committed.join(&view.positions_of(&[GroupId::DIRECTORY]));
                    }
                    return Ok(committed);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Fails as [`Self::forward_to`] does if this node cannot propose commands to `group`.
    pub(crate) fn forward_unless_voter(&self, group: GroupId) -> Result<(), ServiceError> {
        if self.cluster()?.group(group).is_none() {
            return Err(self.forward_to(group));
        }
        Ok(())
    }

    /// Submits an envelope to `group` together with the audit record. It neither authorizes the
    /// command nor waits until it is visible: prefer [`Self::commit`].
    ///
    /// A node that does not vote in the group forwards the whole request instead, because voters
    /// do not trust it to have authenticated the client.
    ///
    /// # Errors
    /// As for [`Self::current_view`] and [`Self::commit`].
    pub async fn submit(
        &self,
        group: GroupId,
        envelope: &Envelope,
    ) -> Result<(LogPosition, VersionedReply), ServiceError> {
        if self.step.is_some() {
            return Err(ServiceError::internal("a step cannot commit outside its change set"));
        }
        match self.api.history.get() {
            None => self.propose(group, envelope).await,
            Some(_) if self.is_probe() => Err(ServiceError::internal("a probe cannot commit")),
            Some(history) => Box::pin(self.submit_recorded(history, group, envelope)).await,
        }
    }

    pub(super) async fn propose(
        &self,
        group: GroupId,
        envelope: &Envelope,
    ) -> Result<(LogPosition, VersionedReply), ServiceError> {
        let cluster = self.cluster()?;
        forks::check(cluster, group)?;
        let is_system = envelope.caller.as_ref().is_some_and(|c| c.kind == caller_kind::SYSTEM);
        if !is_system {
            self.forward_unless_voter(group)?;
            // The leader could commit the change, but this node could not apply it and respond. A
            // failed sign-in must still count towards a lockout.
            let is_sign_in = matches!(envelope.command, Some(Command::SignIn(_)));
            if !is_sign_in && cluster.store().engine().is_nearly_full() {
                let message = format!("the disk of {} is full; try another node", cluster.me);
                return Err(ServiceError::new(Reason::DiskFull, message));
            }
        }
        let entry = if is_system { envelope.to_bytes() } else { self.audit.log_entry(envelope)? };
        let proposal =
            Proposal { entry, is_system, is_idempotent: !envelope.request_id.is_empty() };
        self.state.lock().has_proposed = true;
        // The forwarding node makes the further attempts, and needs a response before it does.
        let limit = self.head.source.forwarded.as_ref().and_then(|from| from.proposal_timeout);
        let timeout = match limit {
            Some(limit) if proposal.is_idempotent => limit.min(self.remaining()),
            _ => self.remaining(),
        };
        let mut doubt = core::mem::take(&mut self.state.lock().doubt);
        let submitted = cluster.submit(group, &proposal, timeout, &mut doubt).await;
        self.state.lock().doubt.join(doubt);
        let (index, outcome) = submitted?;
        self.audit.note("position", format_args!("{group}:{index}"));
        if outcome.is_replay {
            self.audit.note("replayed", true);
        }
        self.state.lock().withholds_secrets |= outcome.withholds_secrets;
        let reply = outcome.into_result()?;
        self.audit.note_applied(envelope);
        self.audit.note("revision", reply.revision);
        self.state.lock().committed.advance(cluster.origin(group), index);
        Ok((LogPosition { group, index }, reply))
    }

    /// Waits until this node's view includes the request's commits, unless the propagation model
    /// makes staleness at this node deliberate.
    pub async fn wait_until_visible(&self) -> Result<(), ServiceError> {
        let cluster = &self.api.cluster;
        if self.state.lock().skips_visibility_wait {
            return Ok(());
        }
        let committed = self.state.lock().committed.clone();
        if cluster.propagation_delay().settings().0 == PropagationModel::Settled {
            Box::pin(wait_for_all_nodes(cluster, &committed, self.remaining())).await
        } else if self.reads_own_writes() {
            self.wait_for_write(&committed).await
        } else {
            Ok(())
        }
    }

    /// Waits until this node's view shows that a controller has finished a change.
    ///
    /// # Errors
    /// `UnknownOutcome` with `timeout_message` if the deadline passes first.
    pub(crate) async fn wait_for_controller(
        &self,
        is_finished: impl Fn(&View) -> bool,
        timeout_message: String,
    ) -> Result<(), ServiceError> {
        let cluster = self.cluster()?;
        let mut changes = cluster.views.changes();
        let finished = tokio::time::timeout(self.remaining(), async move {
            while !is_finished(&cluster.views.load()) && changes.changed().await.is_ok() {}
        });
        finished.await.map_err(|_| ServiceError::new(Reason::UnknownOutcome, timeout_message))
    }

    /// Makes the response's token cover everything that is committed in `groups`, such as a
    /// controller's writes, and waits until this node serves it.
    pub(crate) async fn include_writes_of(&self, groups: &[GroupId]) -> Result<(), ServiceError> {
        self.add_committed(&self.cluster()?.read_indexes(groups, self.remaining()).await?);
        self.wait_until_visible().await
    }

    /// Responds without waiting for the write to become visible here, even if the request is
    /// forwarded. Use it for a command that disconnects this node, which may then never receive it.
    pub fn skip_visibility_wait(&self) {
        self.state.lock().skips_visibility_wait = true;
    }

    pub(crate) fn reads_own_writes(&self) -> bool {
        let is_requested = self.state.lock().options.read_your_writes;
        is_requested || !self.api.cluster.propagation_delay().is_active()
    }

    pub(crate) async fn wait_for_write(&self, positions: &Clock) -> Result<(), ServiceError> {
        if self.state.lock().skips_visibility_wait {
            return Ok(());
        }
        let result = wait_for_positions(&self.api.cluster, positions, self.remaining()).await;
        result.map_err(|mut error| {
            error.message = format!("the change was committed, but {}", error.message);
            error
        })
    }

    /// Declares that the request changes a resource of `kind`. [`Self::commit`] does this itself;
    /// a handler that may be forwarded before it gets there calls it first.
    pub fn changes_resource(&self, kind: ResourceKind) {
        let model = self.api.cluster.propagation_delay().settings().0;
        if model == PropagationModel::AwsLike && READ_BACK_BY_AWS_CLIENTS.contains(&kind) {
            self.state.lock().options.read_your_writes = true;
        }
    }

    /// Returns a consistency token that covers the request's commits; `None` if there were none.
    pub fn commit_token(&self) -> Result<Option<String>, ServiceError> {
        let committed = self.state.lock().committed.clone();
        if committed.iter().next().is_none() {
            return Ok(None);
        }
        let token = self.api.cluster.token(&self.api.cluster.views.load(), committed)?;
        self.audit.note("token", &token);
        Ok(Some(token))
    }

    /// Includes `positions` in [`Self::commit_token`] and [`Self::wait_until_visible`], for a write
    /// that does not go through a Raft group.
    pub fn add_committed(&self, positions: &Clock) {
        self.state.lock().committed.join(positions);
    }

    /// Keeps the commits so far out of [`Self::commit_token`]. The response to a failed sign-in
    /// must not reveal, by a token or by waiting for one, that the attempt was counted.
    pub(crate) fn conceal_commits(&self) {
        self.state.lock().committed = Clock::default();
    }

    /// Makes the pipeline finish the request even if the client disconnects. Call it before a side
    /// effect that does not go through [`Self::submit`], so that the effect is always recorded.
    pub(crate) fn run_to_completion(&self) {
        self.state.lock().has_proposed = true;
    }

    /// Returns true if an earlier attempt of this request could have committed its commands.
    pub(crate) fn is_retryable(&self) -> bool {
        let state = self.state.lock();
        state.retry_key.is_some() || !state.options.idempotency_key.is_empty()
    }

    /// Checks that this retry may return the secret that an earlier attempt created for
    /// `credential`. Call it after the commit, before recovering such a secret. `remedy` tells the
    /// client how to get a usable one.
    ///
    /// # Errors
    /// `EntityAlreadyExists` if the earlier attempt had other credentials or is not recent.
    pub(crate) fn check_secret_retry(
        &self,
        credential: &str,
        remedy: &str,
    ) -> Result<(), ServiceError> {
        if !self.state.lock().withholds_secrets {
            return Ok(());
        }
        let message = format!(
            "An earlier attempt of this request succeeded, but a retry returns the secret of \
             {credential} only to the same credentials and within {} minutes. A refreshed session \
             has other credentials. {remedy}",
            tidegate_model::SECRET_RETRY_MILLIS / 60_000
        );
        Err(ServiceError::new(Reason::EntityAlreadyExists, message))
    }

    /// Like [`Self::next_idempotency_key`], but leaves the key for the next command to use.
    pub(crate) fn peek_idempotency_key(&self) -> Result<String, ServiceError> {
        let derived_keys = self.state.lock().derived_keys;
        let key = self.next_idempotency_key();
        self.state.lock().derived_keys = derived_keys;
        key
    }

    /// Returns the idempotency key for the request's next command: the client's own, one derived
    /// from the SDK's invocation ID or the forwarded signature, or else a random one.
    ///
    /// # Errors
    ///
    /// `ValidationError` if the client's key is too long.
    pub fn next_idempotency_key(&self) -> Result<String, ServiceError> {
        let state = &mut *self.state.lock();
        let client_key = &state.options.idempotency_key;
        if client_key.len() > REQUEST_ID_BYTES_MAX {
            let message = format!("The request id is longer than {REQUEST_ID_BYTES_MAX} bytes.");
            return Err(ServiceError::new(Reason::ValidationError, message));
        }
        if !client_key.is_empty() {
            return Ok(client_key.clone());
        }
        state.derived_keys += 1;
        Ok(match &state.retry_key {
            Some(key) => format!("signed-{key}-{}", state.derived_keys),
            None => format!("random-{}", hex::encode(self.random_id())),
        })
    }

    /// Lets a join token perform `action` only once, and returns whether the caller is one.
    ///
    /// A fixed idempotency key replaces the client's, so that a replay returns the first result. It
    /// cannot undo what an operator has changed since.
    pub(crate) fn limit_join_token(&self, caller: &Caller, action: &str) -> bool {
        let is_join_token = caller.resolved.principal.kind == PrincipalKind::FederatedUser
            && tidegate_service::check(caller, action, "*").is_err();
        if is_join_token {
            action.clone_into(&mut self.state.lock().options.idempotency_key);
        }
        is_join_token
    }
}

/// Returns a copy of the state of an account's Raft group.
pub(super) fn group_state(view: &View, account: AccountId) -> Result<GroupState, ServiceError> {
    view.groups.get(&view.group_of(account)?.0).cloned().ok_or_else(|| {
        let message = "the account's Raft group is not available on this node";
        ServiceError::new(Reason::ValidationError, message)
    })
}

/// Returns the envelope of a caller's command. It names the caller's account even for the
/// directory: idempotency records are limited by account, so that a tenant evicts only its own.
pub(crate) fn new_envelope(caller: &Caller, idempotency_key: &str, command: Command) -> Envelope {
    Envelope {
        request_id: scoped_key(caller, idempotency_key),
        account: caller.account.as_u64(),
        caller: Some(caller.reference.clone()),
        command: Some(command),
        ..Envelope::default()
    }
}

/// Returns the name of an idempotency record. Keys are scoped to the principal, so that one
/// principal cannot consume another's; all sessions of a role share a scope.
fn scoped_key(caller: &Caller, idempotency_key: &str) -> String {
    let principal = &caller.resolved.principal;
    // A federated user's ID begins with the account ID, which is also the root user's ID.
    let scope = match principal.kind {
        PrincipalKind::FederatedUser => &principal.user_id,
        _ => before(&principal.user_id, [':']),
    };
    payload_hash(format!("request v1\0{scope}\0{idempotency_key}").as_bytes())
}

/// Replaces the scoped key in an error message with the key that the client knows.
pub(super) fn with_client_key(
    mut error: ServiceError,
    envelope: &Envelope,
    key: &str,
) -> ServiceError {
    error.message = error.message.replace(&envelope.request_id, key);
    error
}
