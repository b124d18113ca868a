//! A sign-in request inside the pipeline, and its access to the account's Raft group.

use core::ops::Deref;
use std::sync::Arc;

use futures::future::BoxFuture;
use tidegate_audit::Identity;
use tidegate_authn::Session as Credentials;
use tidegate_base::{AccountId, Timeout};
use tidegate_console::node::IamResponse;
use tidegate_model::{
    AccountState, CallerRef, Command, Envelope, Reply,
    command::caller_kind,
    sign_in::{SignIn, SignInStep},
};
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};

use super::request::Request;
use crate::{consistency::wait_for_positions, context::Context, request::TOKEN_HEADER, state::Api};

/// How long a voter waits for a quorum to confirm its state.
const QUORUM_TIMEOUT: Timeout = Timeout::from_millis(2_500);

/// Signs an STS form with a session's credentials and token, and runs it as a new request from the
/// context's client. The front end supplies it, because it implements the Query protocol.
pub type CallSts = for<'a> fn(
    &'a Arc<Api>,
    &'a Context,
    (&'a Credentials, &'a str),
    String,
) -> BoxFuture<'a, Result<IamResponse, http::Error>>;

/// The input of a sign-in handler.
pub(super) struct StepContext<'a> {
    pub(super) cx: &'a Context,
    pub(super) call_sts: CallSts,
    request: Request<'a>,
}

impl<'a> Deref for StepContext<'a> {
    type Target = Request<'a>;

    fn deref(&self) -> &Request<'a> {
        &self.request
    }
}

impl<'a> StepContext<'a> {
    pub(super) fn new(
        api: &'a Arc<Api>,
        cx: &'a Context,
        body: &'a [u8],
        call_sts: CallSts,
    ) -> Self {
        let (head, region) = (cx.head(), cx.endpoint_region());
        let request = Request::new(api, &head.parts, body, &head.source, region);
        Self { cx, call_sts, request }
    }

    /// Attributes the request to `account`, if it exists, so that a request that fails before
    /// authentication is written to that account's audit log instead of only being counted.
    pub(super) fn note_account(&self, account: u64) {
        if self.cx.audit().is_attributed() || self.account(account).is_none() {
            return;
        }
        self.cx.audit().unauthenticated(false, |event| {
            event.account = account;
            event.identity =
                Identity { principal_id: "Anonymous".to_owned(), ..Identity::unknown() };
        });
    }

    /// Returns the latest state of an account at one of its voters; any other node forwards the
    /// request. An account that does not exist takes the same path.
    pub(super) async fn read_at_voter(
        &self,
        account: u64,
    ) -> Result<Option<Arc<AccountState>>, ServiceError> {
        self.note_account(account);
        let (cluster, view) = (self.cluster, self.cluster.views.load());
        let group = AccountId::from_u64(account).ok().and_then(|id| view.group_of(id).ok());
        let group = group.or(view.directory.group_for(account)).unwrap_or(GroupId::DIRECTORY);
        self.cx.forward_unless_voter(group)?;
        let positions = cluster.read_index(group, QUORUM_TIMEOUT.get()).await?;
        wait_for_positions(cluster, &positions, self.cx.remaining()).await?;
        cluster.views.load().check_replayed([group])?;
        Ok(self.account(account))
    }

    /// Submits a step together with the audit event built so far, and returns whether the
    /// Raft group accepted it. If not, the handler must fail. The response does not reveal that
    /// anything was committed.
    pub(super) async fn submit(
        &self,
        account: AccountId,
        step: SignInStep,
    ) -> Result<bool, ServiceError> {
        let accepted = self.propose(account, step).await;
        self.cx.conceal_commits();
        accepted
    }

    /// Like [`Self::submit`], for a step that the next request must see. Returns its consistency
    /// token if it was accepted.
    pub(super) async fn commit(
        &self,
        account: AccountId,
        step: SignInStep,
    ) -> Result<Option<String>, ServiceError> {
        let is_accepted = self.propose(account, step).await?;
        let token = if is_accepted { self.cx.commit_token()? } else { None };
        self.cx.conceal_commits();
        if let Some(token) = &token {
            self.wait_for(token).await;
            self.cx.set_header(TOKEN_HEADER, token);
        }
        Ok(token)
    }

    async fn propose(&self, account: AccountId, step: SignInStep) -> Result<bool, ServiceError> {
        // Unauthenticated clients must not evict the account's idempotency records.
        let is_unauthenticated = matches!(
            &step,
            SignInStep::SignInAttempt(attempt)
                if attempt.session.is_none() && attempt.factor.is_none()
        );
        let envelope = Envelope {
            request_id: if is_unauthenticated { String::new() } else { self.random_secret() },
            account: account.as_u64(),
            caller: Some(CallerRef { kind: caller_kind::SIGN_IN_ENDPOINT, ..CallerRef::default() }),
            command: Some(Command::SignIn(Box::new(SignIn { step: Some(step) }))),
            ..Envelope::default()
        };
        match Box::pin(self.cx.submit_to_account(account, &envelope)).await {
            Ok((_, result)) => Ok(result.reply == Some(Reply::Done(true))),
            Err(error) if error.reason == Reason::AccessDenied => Ok(false),
            Err(error) => Err(error),
        }
    }
}
