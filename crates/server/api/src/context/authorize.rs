//! Permission checks, and the reads that they guard.

use std::sync::Arc;

use tidegate_model::{AccountState, Command};
use tidegate_replica::GroupId;
use tidegate_service::{
    Caller, Reason, ServiceError, View, authorize_command, check_in, check_permissions, is_operator,
};

use super::{Context, ResourceRef, step::Pass};
use crate::{
    consistency::{Consistency, ReadView},
    operation::{Flag, Kind},
};

/// Proof that a permission check passed. Functions that open secrets, count attempts or start
/// expensive work take it as an argument.
#[derive(Clone, Copy, Debug)]
pub struct Authorized(());

impl Context {
    pub(super) fn authorized(&self) -> Authorized {
        self.state.lock().is_authorized = true;
        Authorized(())
    }

    /// Fails unless a permission check has passed or the operation needs none.
    pub(crate) fn require_authorization(&self) -> Result<(), ServiceError> {
        let operation = self.operation();
        // The permission for a decision depends on its principal, and is checked per decision.
        let is_exempt = (operation.kind == Kind::Decision && !operation.has(Flag::Delegated))
            || operation.has(Flag::NoPermission)
            || operation.has(Flag::Unsigned);
        if is_exempt || self.state.lock().is_authorized || self.audit.any_check_allowed() {
            return Ok(());
        }
        tracing::error!(operation = operation.name, "handler skipped its permission check");
        Err(ServiceError::internal("the request was not authorized"))
    }

    /// Returns the caller as of `view`.
    ///
    /// # Errors
    /// Its credentials have expired or been revoked since, or it is quarantined.
    pub fn revalidate(&self, view: &View) -> Result<Caller, ServiceError> {
        self.revalidated(view, self.caller()?)
    }

    fn revalidated(&self, view: &View, caller: &Caller) -> Result<Caller, ServiceError> {
        let mut caller = caller.clone();
        caller.revalidate(view, self.now())?;
        Ok(caller)
    }

    /// Waits for a view of the caller's account that satisfies the request's consistency option.
    pub(crate) async fn consistent_view(&self) -> Result<ReadView, ServiceError> {
        let account = self.caller()?.account;
        let consistency = match self.consistency() {
            // Views never go back, so one confirmation is enough for the whole request.
            Consistency::Strong if self.state.lock().has_waited => Consistency::Eventual,
            other => other,
        };
        let view =
            ReadView::for_account(&self.api.cluster, &consistency, account, self.remaining())
                .await?;
        let view = self.selected_or(view);
        let mut state = self.state.lock();
        state.has_waited = true;
        state.last_read = Some((view.clone(), view.groups_of(account)));
        Ok(view)
    }

    /// Returns the view that a history has selected for this request, or else `view`.
    pub(crate) fn selected_or(&self, view: ReadView) -> ReadView {
        self.head.view.clone().map_or(view, ReadView::selected)
    }

    fn consistency(&self) -> Consistency {
        self.state.lock().options.consistency.clone()
    }

    /// Authorizes the operation's own action on `resource`, and returns a view that satisfies the
    /// request's consistency option together with the caller's account in it.
    ///
    /// # Errors
    /// `AccessDenied`, and the errors of [`ReadView::for_account`] and [`Self::revalidate`].
    pub async fn read(
        &self,
        resource: ResourceRef<'_>,
    ) -> Result<(ReadView, Arc<AccountState>), ServiceError> {
        self.read_as(self.caller()?, &self.operation().action(), resource).await
    }

    /// Like [`Self::read`], for another action or a caller with additional condition keys.
    pub async fn read_as(
        &self,
        caller: &Caller,
        action: &str,
        resource: ResourceRef<'_>,
    ) -> Result<(ReadView, Arc<AccountState>), ServiceError> {
        let view = self.consistent_view().await?;
        let account = Arc::clone(view.account(caller.account)?);
        check_permissions(
            &self.revalidated(&view, caller)?,
            &[resource.permission(&account, action)],
        )?;
        self.authorized();
        Ok((view, account))
    }

    /// Like [`Self::read`], for a signed-in user's own profile and sessions. The sign-in session
    /// substitutes for a permission.
    pub async fn read_own_sign_in(&self) -> Result<(ReadView, Arc<AccountState>), ServiceError> {
        let view = self.consistent_view().await?;
        let (caller, account) = (self.caller()?, self.revalidate(&view)?.state);
        if caller.state.own_session(&caller.reference, self.now().0).is_none() {
            return Err(ServiceError::new(Reason::AccessDenied, "the caller is not signed in"));
        }
        self.authorized();
        Ok((view, account))
    }

    /// Makes [`Self::metadata`] describe `groups` in a view that the handler loaded itself.
    pub fn note_read(&self, view: &ReadView, groups: &[GroupId]) {
        self.state.lock().last_read = Some((view.clone(), groups.to_vec()));
    }

    /// Returns the ARN that represents an account in permission checks: that of its root user.
    pub fn account_arn(&self, account: tidegate_base::AccountId) -> String {
        tidegate_service::account_arn(&self.api.cluster.views.load(), account)
    }

    /// Returns a view of the caller's account without checking a permission.
    ///
    /// # Errors
    /// As for [`Self::current_view`] and [`ReadView::for_account`].
    pub async fn view(&self) -> Result<ReadView, ServiceError> {
        self.api()?;
        self.consistent_view().await
    }

    /// Like [`Self::view`], for a response that depends on `groups`.
    pub async fn view_of(&self, groups: &[GroupId]) -> Result<ReadView, ServiceError> {
        let (cluster, consistency) = (self.cluster()?, self.consistency());
        let view = ReadView::for_groups(cluster, &consistency, groups, self.remaining()).await?;
        let view = self.selected_or(view);
        self.state.lock().last_read = Some((view.clone(), groups.to_vec()));
        Ok(view)
    }

    /// Returns a view that has every acknowledged write to `groups`. Fails like [`Self::view`].
    pub(crate) async fn strong_view(&self, groups: &[GroupId]) -> Result<ReadView, ServiceError> {
        ReadView::for_groups(self.cluster()?, &Consistency::Strong, groups, self.remaining()).await
    }

    /// Returns the ARN under which a node was registered. Returns `*` if there is no such node, or
    /// if the caller is not an operator.
    pub(crate) async fn registered_node_arn(&self, id: u64) -> Result<String, ServiceError> {
        let cluster = &self.api.cluster;
        if !is_operator(&cluster.views.load(), self.caller()?) {
            return Ok("*".to_owned());
        }
        // The node may have been registered a moment ago, through another one.
        let (groups, timeout) = ([GroupId::DIRECTORY], self.remaining());
        let view = ReadView::for_groups(cluster, &Consistency::Strong, &groups, timeout).await?;
        Ok(match view.directory.node(id) {
            Some(node) => tidegate_cluster::join_token::new_node_arn(id, &node.region),
            None => "*".to_owned(),
        })
    }

    /// Authorizes `action` on `resource`: `*`, or an ARN taken from the cluster's own records.
    pub fn authorize(&self, action: &str, resource: &str) -> Result<Authorized, ServiceError> {
        check_in(&self.head.load_view(&self.api.cluster), self.caller()?, action, resource)?;
        Ok(self.authorized())
    }

    /// Runs a function of `tidegate_service` that succeeds only if the caller is authorized, for
    /// checks that [`Self::authorize`] cannot express, such as a role's trust policy.
    pub(crate) fn authorize_with<T>(
        &self,
        check: impl FnOnce() -> Result<T, ServiceError>,
    ) -> Result<T, ServiceError> {
        let output = check()?;
        self.authorized();
        Ok(output)
    }

    /// Like [`Self::authorize`], and requires that the caller is in the operator's account.
    pub fn authorize_operator(
        &self,
        action: &str,
        resource: &str,
    ) -> Result<Authorized, ServiceError> {
        let caller = self.caller()?;
        if !is_operator(&self.api.cluster.views.load(), caller) {
            let message = format!(
                "{action} is restricted to the operator account, and {} belongs to another account",
                caller.resolved.principal.arn
            );
            return Err(ServiceError::new(Reason::AccessDenied, message));
        }
        self.authorize(action, resource)
    }

    /// Authorizes again after a strong read of the caller's account, and returns the caller as of
    /// that read. Directory commands need this: the directory cannot look up the caller when it
    /// applies them.
    pub async fn confirm(&self, action: &str, resource: &str) -> Result<Caller, ServiceError> {
        self.confirm_with(|view, caller| check_in(view, caller, action, resource)).await
    }

    /// Like [`Self::confirm`], with a function that succeeds only if the caller is authorized.
    pub(crate) async fn confirm_with(
        &self,
        check: impl FnOnce(&View, &Caller) -> Result<(), ServiceError>,
    ) -> Result<Caller, ServiceError> {
        let (cluster, account) = (&self.api.cluster, self.caller()?.account);
        let view =
            ReadView::for_account(cluster, &Consistency::Strong, account, self.remaining()).await?;
        let caller = self.revalidate(&view)?;
        check(&view, &caller)?;
        self.authorized();
        Ok(caller)
    }

    /// Authorizes and validates a command without committing it. Call it before opening a secret
    /// or hashing a password; the fields that those fill in may still be empty.
    pub fn authorize_command(&self, command: &Command) -> Result<Authorized, ServiceError> {
        self.authorize_command_as(self.caller()?, command)
    }

    /// Like [`Self::authorize_command`], for a caller with additional condition keys.
    pub(crate) fn authorize_command_as(
        &self,
        caller: &Caller,
        command: &Command,
    ) -> Result<Authorized, ServiceError> {
        self.check_command(&self.command_view(), caller, command)?;
        Ok(Authorized(()))
    }

    /// Checks that the caller of a replayed step may have its secret: as for the retry of a single
    /// write, it must still be authorized for the command.
    pub(super) fn check_replayed_secret(
        &self,
        caller: &Caller,
        command: &Command,
    ) -> Result<(), ServiceError> {
        let current = self.revalidated(&self.api.cluster.views.load(), caller);
        current.and_then(|caller| authorize_command(&caller, command)).map_err(|error| {
            // A denial would tell the client that nothing was changed.
            let message = format!(
                "An earlier attempt of this change set succeeded, but a retry returns the secret \
                 of {} only to a caller who is still authorized for that step: {}",
                self.operation().name,
                error.message
            );
            ServiceError::new(Reason::EntityAlreadyExists, message)
        })
    }

    /// Authorizes and validates a command, and returns the caller as of `view`.
    pub(super) fn check_command(
        &self,
        view: &View,
        caller: &Caller,
        command: &Command,
    ) -> Result<Caller, ServiceError> {
        let caller = self.revalidated(view, caller)?;
        // The command of a replayed step is never proposed.
        if self.step.as_ref().is_none_or(|step| step.pass != Pass::Replay) {
            authorize_command(&caller, command)?;
        }
        self.authorized();
        Ok(caller)
    }
}
