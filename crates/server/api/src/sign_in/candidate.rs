//! A user who is trying to sign in, and the attempts that are submitted for that user.

use std::sync::Arc;

use tidegate_authn::Seed;
use tidegate_base::UnixMillis;
use tidegate_console::sign_in::{Enrollment, NewPassword, Notice, ReasonStep, SignInName};
use tidegate_model::{
    AccountState,
    mfa::UseMfaCode,
    resource::PasswordState,
    sign_in::{
        Factor, PendingSignIn, SIGN_IN_REASON_CHARS_MAX, SignInAttempt, SignInSession, SignInStep,
    },
};
use tidegate_service::{ServiceError, sign_in};

use super::{
    audit,
    authenticator_app::NewApp,
    credentials::recovery_hash,
    passkeys,
    reply::{HandlerError, HandlerResult, Reply, page},
    request::{Cookie, Request, hash},
    session::NewSession,
    step::StepContext,
};
use crate::limits::sign_in_queue::Source;

/// A user who has a password.
pub(super) struct Candidate {
    pub(super) state: Arc<AccountState>,
    /// The user's name; empty for the root user.
    pub(super) user: String,
    pub(super) entity: String,
    /// The value of the browser's device cookie, or a new one.
    device: String,
}

/// The steps that a user has completed after the password.
#[derive(Default)]
pub(super) struct Progress {
    /// The second factor, or empty for none.
    pub(super) factor: String,
    /// The root user's reason for signing in, or empty for none.
    pub(super) reason: String,
}

impl Progress {
    pub(super) fn with_factor(factor: String) -> Self {
        Self { factor, reason: String::new() }
    }

    fn into_pending(self) -> PendingSignIn {
        let Self { factor, reason } = self;
        PendingSignIn { is_authenticated: true, factor, reason, ..PendingSignIn::default() }
    }
}

/// Returns the stored form of a ticket, which links the pages of one sign-in.
pub(super) fn ticket_hash(req: &Request<'_>, ticket: &str) -> Vec<u8> {
    req.flow_hash(&["ticket", ticket])
}

impl Candidate {
    pub(super) fn find(req: &Request<'_>, state: &Arc<AccountState>, entity: &str) -> Option<Self> {
        let user =
            state.user_name(entity).filter(|user| state.password(user).is_some())?.to_owned();
        Some(Self {
            state: Arc::clone(state),
            user,
            entity: entity.to_owned(),
            device: req.cookie_or_random(Cookie::DEVICE),
        })
    }

    fn device_hash(&self) -> Vec<u8> {
        hash(&[&self.entity, &self.device])
    }

    fn is_known_device(&self) -> bool {
        self.state
            .sign_in_state(&self.user)
            .is_some_and(|sign_in_state| sign_in_state.is_known_device(&self.device_hash()))
    }

    pub(super) fn check_eligible(&self, req: &Request<'_>) -> Result<(), ServiceError> {
        sign_in::check_eligible(
            &req.cluster.views.load(),
            &self.state,
            &self.entity,
            UnixMillis(req.now()),
        )
    }

    /// Returns true unless the user is ineligible or locked out.
    pub(super) fn may_attempt(&self, req: &Request<'_>) -> bool {
        let sign_in_state = self.state.sign_in_state(&self.user);
        self.check_eligible(req).is_ok()
            && !sign_in_state
                .is_some_and(|state| state.lockout.is_locked(self.is_known_device(), req.now()))
    }

    pub(super) fn source(&self, req: &Request<'_>) -> Source {
        if self.is_known_device() {
            Source::Devices(self.state.id().as_u64(), self.entity.clone())
        } else {
            Source::from_address(req.address)
        }
    }

    /// Returns the unfinished sign-in that the form's ticket continues.
    pub(super) fn pending(&self, req: &Request<'_>) -> Option<&PendingSignIn> {
        self.state
            .sign_in_state(&self.user)?
            .pending_sign_in(&ticket_hash(req, req.field("ticket")), req.now())
            .filter(|_| self.check_eligible(req).is_ok())
    }

    pub(super) fn first_attempt(&self) -> SignInAttempt {
        SignInAttempt {
            entity: self.entity.clone(),
            device: self.device_hash(),
            ..SignInAttempt::default()
        }
    }

    /// Returns an attempt that continues the form's ticket.
    pub(super) fn next_attempt(&self, req: &Request<'_>) -> SignInAttempt {
        SignInAttempt { ticket: ticket_hash(req, req.field("ticket")), ..self.first_attempt() }
    }

    /// Submits an attempt that creates no session, and returns whether it was accepted.
    pub(super) async fn submit(
        &self,
        req: &StepContext<'_>,
        attempt: SignInAttempt,
    ) -> Result<bool, ServiceError> {
        req.submit(self.state.id(), SignInStep::SignInAttempt(attempt)).await
    }

    /// Submits an attempt with all of the user's credentials, and responds with a session or the
    /// next step: MFA enrollment, the reason or a new password, in this order. Returns `None` if it
    /// is declined; the caller must then record a failure.
    pub(super) async fn complete(
        &self,
        req: &StepContext<'_>,
        attempt: SignInAttempt,
        progress: Progress,
    ) -> Result<Option<Reply>, HandlerError> {
        let (account, state) = (self.state.id(), self.state.password_state(&self.user, req.now()));
        let changes_password = !attempt.new_password.is_empty();
        if state == PasswordState::Expired {
            return self.require_new_password(req, attempt, progress, state).await;
        }
        if progress.factor.is_empty() && self.state.requires_mfa(&self.entity, req.now()) {
            return self.require_enrollment(req, attempt).await;
        }
        if progress.reason.is_empty() && self.state.requires_sign_in_reason(&self.entity, req.now())
        {
            audit::record_user_verified(req, &self.state, &self.user);
            req.cx.audit().note("MFAIdentifier", &progress.factor);
            let ticket = self.issue_ticket(req, attempt, progress.into_pending()).await?;
            return ticket.map(|ticket| self.reason_form(&ticket, "", "")).transpose();
        }
        if state == PasswordState::MustChange && !changes_password {
            return self.require_new_password(req, attempt, progress, state).await;
        }
        let session = match self.new_session(req, progress) {
            Ok(session) => session,
            Err(error) => {
                // The error implies valid credentials, which a concurrent lockout must conceal.
                audit::record_user_verified(req, &self.state, &self.user);
                return if self.submit(req, attempt).await? { Err(error.into()) } else { Ok(None) };
            }
        };
        if changes_password {
            audit::record_password_updated(req);
        }
        let attempt = SignInAttempt { session: Some(session.session.clone()), ..attempt };
        let Some(token) = req.commit(account, SignInStep::SignInAttempt(attempt)).await? else {
            return Ok(None);
        };
        req.api
            .limits
            .sign_in_queue
            .note_success(&self.source(req), req.api.tenancy(account).part());
        req.set_cookie(Cookie::DEVICE, &self.device);
        req.set_cookie(Cookie::ACCOUNT, account.as_str());
        session.respond(req, token).await.map(Some)
    }

    fn new_session(
        &self,
        req: &StepContext<'_>,
        Progress { factor, reason }: Progress,
    ) -> Result<NewSession, ServiceError> {
        let credentials = sign_in::credentials(
            &req.cluster.views.load(),
            self.state.id(),
            &self.entity,
            !factor.is_empty(),
            UnixMillis(req.now()),
            &mut |bytes| req.cx.fill_random(bytes),
            req.cluster.cluster_key(),
        )?;
        let owner = SignInSession {
            entity: self.entity.clone(),
            factor,
            reason,
            ..SignInSession::default()
        };
        NewSession::prepare(req, credentials, owner)
    }

    /// Submits an attempt that leads to another step. Returns that step's ticket, or `None` if the
    /// attempt is declined.
    async fn issue_ticket(
        &self,
        req: &StepContext<'_>,
        attempt: SignInAttempt,
        pending: PendingSignIn,
    ) -> Result<Option<String>, ServiceError> {
        let ticket = req.random_secret();
        let pending = Some(PendingSignIn { ticket: ticket_hash(req, &ticket), ..pending });
        let is_accepted = self.submit(req, SignInAttempt { pending, ..attempt }).await?;
        Ok(is_accepted.then_some(ticket))
    }

    /// Returns true if the user cannot sign in before adding an MFA device.
    pub(super) fn must_enroll(&self, req: &Request<'_>) -> bool {
        self.state.requires_mfa(&self.entity, req.now()) && self.state.factor_count(&self.user) == 0
    }

    async fn require_enrollment(
        &self,
        req: &StepContext<'_>,
        attempt: SignInAttempt,
    ) -> Result<Option<Reply>, HandlerError> {
        // The user was given a device after this sign-in began, and must start over to use it.
        if !self.must_enroll(req) {
            return Ok(None);
        }
        audit::record_mfa_required(req, &self.state, &self.user);
        let Some(ticket) = self.issue_ticket(req, attempt, PendingSignIn::default()).await? else {
            return Ok(None);
        };
        self.enrollment_form(req, &self.new_app(req)?, &ticket, "").map(Some)
    }

    async fn require_new_password(
        &self,
        req: &StepContext<'_>,
        attempt: SignInAttempt,
        progress: Progress,
        state: PasswordState,
    ) -> Result<Option<Reply>, HandlerError> {
        let is_expired = state == PasswordState::Expired;
        audit::record_user_verified(req, &self.state, &self.user);
        req.cx.audit().note("passwordState", if is_expired { "Expired" } else { "MustChange" });
        req.cx.audit().note("MFAIdentifier", &progress.factor);
        if is_expired {
            let expired = Notice {
                heading: "Your password has expired",
                text: "Ask an administrator of your account to set a new one.",
                secrets: &[],
            };
            return self.submit(req, attempt).await?.then(|| page(&expired)).transpose();
        }
        let pending = PendingSignIn { needs_new_password: true, ..progress.into_pending() };
        let ticket = self.issue_ticket(req, attempt, pending).await?;
        ticket.map(|ticket| self.new_password_form(&ticket, "")).transpose()
    }

    /// Renders a form with the hidden fields that identify this user.
    fn with_name(&self, render: impl FnOnce(SignInName<'_>) -> HandlerResult) -> HandlerResult {
        let (account, is_root) = (self.state.id(), self.user.is_empty());
        let email = self.state.account().filter(|_| is_root).map_or("", |account| &account.email);
        render(SignInName { is_root, account: account.as_str(), user: &self.user, email })
    }

    pub(super) fn new_password_form(&self, ticket: &str, error: &str) -> HandlerResult {
        let requirements = &self.state.password_requirements(&self.user);
        self.with_name(|name| page(&NewPassword { name, ticket, requirements, error }))
    }

    pub(super) fn reason_form(&self, ticket: &str, reason: &str, error: &str) -> HandlerResult {
        let chars_max = SIGN_IN_REASON_CHARS_MAX;
        self.with_name(|name| page(&ReasonStep { name, ticket, reason, chars_max, error }))
    }

    /// Returns the authenticator app that this sign-in enrolls. A reload posts the password again
    /// and gets a new ticket, so the seed is bound to the browser, the user and the password.
    pub(super) fn new_app(&self, req: &StepContext<'_>) -> Result<NewApp, ServiceError> {
        let password = self.state.password(&self.user).map_or("", |login| login.hash.as_str());
        let binding = req.flow_hash(&["new app", &self.entity, password]);
        NewApp::from_form(req, &self.state, &self.user, &hex::encode(binding))
    }

    pub(super) fn enrollment_form(
        &self,
        req: &StepContext<'_>,
        app: &NewApp,
        ticket: &str,
        error: &str,
    ) -> HandlerResult {
        let ceremony = &passkeys::creation_options(req, &self.state, &self.user)?;
        self.with_name(|name| app.form(req, Some(Enrollment { name, ticket, ceremony }), error))
    }

    /// Returns the factor that the form's code matches, and its name.
    pub(super) fn match_code(
        &self,
        req: &StepContext<'_>,
    ) -> Result<Option<(Factor, String)>, ServiceError> {
        let (state, code) = (&self.state, req.field("code").replace([' ', '-'], ""));
        // Recovery codes come first, because they need no sealing key.
        let hash = recovery_hash(&self.entity, &code);
        if state
            .sign_in_state(&self.user)
            .is_some_and(|sign_in_state| sign_in_state.recovery_codes.contains(&hash))
        {
            return Ok(Some((Factor::RecoveryCode(hash), "recovery code".to_owned())));
        }
        for (resource, device) in state.mfa_devices_of(&self.user) {
            let seed =
                req.cx.open_secret(state.id(), &state.mfa_arn(resource), &device.sealed_seed)?;
            let seed = Seed::new(seed).map_err(ServiceError::internal)?;
            if let Some(step) = seed.find_step(&code, device.valid_steps(req.now())) {
                let used =
                    UseMfaCode { name: resource.name.clone(), id: resource.id.clone(), step };
                return Ok(Some((Factor::Code(used), state.mfa_serial(resource))));
            }
        }
        Ok(None)
    }
}
