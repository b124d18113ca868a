//! A user who is trying to sign in, and the attempts that are submitted for that user.

use std::sync::Arc;

use tidegate_authn::Seed;
use tidegate_console::sign_in::{Name, NewPassword, Notice};
use tidegate_model::{
    AccountState,
    mfa::UseMfaCode,
    resource::PasswordState,
    sign_in::{Attempt, Factor, Pending, Session, SignInStep},
};
use tidegate_policy::UnixMillis;
use tidegate_service::{ServiceError, sign_in};

use super::{
    audit,
    factors::recovery_hash,
    reply::{Outcome, Reply, Stop, internal, page},
    request::{Cookie, Request, hash},
    session::NewSession,
    step::Step,
};
use crate::sign_in_queue::Source;

/// A user who has a password.
pub(super) struct Candidate {
    pub(super) state: Arc<AccountState>,
    /// The user's name; empty for the root user.
    pub(super) user: String,
    pub(super) entity: String,
    /// The value of the browser's device cookie, or a new one.
    device: String,
}

/// Returns the stored form of a ticket, which links the pages of one sign-in.
pub(super) fn ticket_hash(r: &Request<'_>, ticket: &str) -> Vec<u8> {
    r.flow_hash(&["ticket", ticket])
}

impl Candidate {
    pub(super) fn find(r: &Request<'_>, state: &Arc<AccountState>, entity: &str) -> Option<Self> {
        let user = state.name_of(entity).filter(|user| state.password(user).is_some())?.to_owned();
        Some(Self {
            state: Arc::clone(state),
            user,
            entity: entity.to_owned(),
            device: r.cookie_or_random(Cookie::DEVICE),
        })
    }

    fn device_hash(&self) -> Vec<u8> {
        hash(&[&self.entity, &self.device])
    }

    fn is_known_device(&self) -> bool {
        self.state.person(&self.user).is_some_and(|person| person.knows(&self.device_hash()))
    }

    pub(super) fn check_quarantine(&self, r: &Request<'_>) -> Result<(), ServiceError> {
        sign_in::check_free(&r.cluster.views.load(), &self.state, &self.entity, UnixMillis(r.now()))
    }

    /// Returns true unless the user is quarantined or locked out.
    pub(super) fn may_attempt(&self, r: &Request<'_>) -> bool {
        let person = self.state.person(&self.user);
        self.check_quarantine(r).is_ok()
            && !person.is_some_and(|it| it.lockout.is_locked(self.is_known_device(), r.now()))
    }

    pub(super) fn source(&self, r: &Request<'_>) -> Source {
        if self.is_known_device() {
            Source::Devices(self.state.id().as_u64(), self.entity.clone())
        } else {
            Source::of(r.address)
        }
    }

    /// Returns the unfinished sign-in that the form's ticket continues.
    pub(super) fn pending(&self, r: &Request<'_>) -> Option<&Pending> {
        self.state
            .person(&self.user)?
            .waiting(&ticket_hash(r, r.field("ticket")), r.now())
            .filter(|_| self.check_quarantine(r).is_ok())
    }

    pub(super) fn first_attempt(&self) -> Attempt {
        Attempt { entity: self.entity.clone(), device: self.device_hash(), ..Attempt::default() }
    }

    /// Returns an attempt that continues the form's ticket.
    pub(super) fn next_attempt(&self, r: &Request<'_>) -> Attempt {
        Attempt { ticket: ticket_hash(r, r.field("ticket")), ..self.first_attempt() }
    }

    /// Submits an attempt that creates no session, and returns whether it was accepted.
    pub(super) async fn submit(
        &self,
        r: &Step<'_>,
        attempt: Attempt,
    ) -> Result<bool, ServiceError> {
        r.submit(self.state.id(), SignInStep::Attempt(attempt)).await
    }

    /// Submits an attempt with all required credentials, and responds with a session or asks for a
    /// new password. Returns `None` if it is declined; the caller must then record a failure.
    pub(super) async fn complete(
        &self,
        r: &Step<'_>,
        attempt: Attempt,
        factor: String,
    ) -> Result<Option<Reply>, Stop> {
        let (account, state) = (self.state.id(), self.state.password_state(&self.user, r.now()));
        let changes_password = !attempt.new_password.is_empty();
        if state == PasswordState::Expired
            || state == PasswordState::MustChange && !changes_password
        {
            return self.require_new_password(r, attempt, factor, state).await;
        }
        let new = match self.new_session(r, factor) {
            Ok(new) => new,
            Err(error) => {
                // The error implies valid credentials, which a concurrent lockout must conceal.
                audit::user_verified(r, &self.state, &self.user);
                return if self.submit(r, attempt).await? { Err(error.into()) } else { Ok(None) };
            }
        };
        if changes_password {
            audit::password_updated(r);
        }
        let attempt = Attempt { session: Some(new.session.clone()), ..attempt };
        let Some(token) = r.commit(account, SignInStep::Attempt(attempt)).await? else {
            return Ok(None);
        };
        r.frontend.sign_in_queue.note_success(&self.source(r), account.as_u64());
        r.set_cookie(Cookie::DEVICE, &self.device);
        r.set_cookie(Cookie::ACCOUNT, account.as_str());
        new.respond(r, token).await.map(Some)
    }

    fn new_session(&self, r: &Step<'_>, factor: String) -> Result<NewSession, ServiceError> {
        let credentials = sign_in::credentials(
            &r.cluster.views.load(),
            self.state.id(),
            &self.entity,
            !factor.is_empty(),
            UnixMillis(r.now()),
            &mut |bytes| r.cx.fill_random(bytes),
            &r.cluster.cluster_key,
        )?;
        let owner = Session { entity: self.entity.clone(), factor, ..Session::default() };
        NewSession::prepare(r, credentials, owner)
    }

    async fn require_new_password(
        &self,
        r: &Step<'_>,
        attempt: Attempt,
        factor: String,
        state: PasswordState,
    ) -> Result<Option<Reply>, Stop> {
        let (ticket, is_expired) = (r.random_secret(), state == PasswordState::Expired);
        audit::user_verified(r, &self.state, &self.user);
        r.cx.audit().note("passwordState", if is_expired { "Expired" } else { "MustChange" });
        r.cx.audit().note("MFAIdentifier", &factor);
        let pending = Pending {
            ticket: ticket_hash(r, &ticket),
            is_proven: true,
            factor,
            ..Pending::default()
        };
        if !self.submit(r, Attempt { pending: Some(pending), ..attempt }).await? {
            return Ok(None);
        }
        let expired = Notice {
            heading: "Your password has expired",
            text: "Ask an administrator of your account to set a new one.",
            secrets: &[],
        };
        if is_expired { page(&expired) } else { self.new_password_form(&ticket, "") }.map(Some)
    }

    pub(super) fn new_password_form(&self, ticket: &str, problem: &str) -> Outcome {
        let (account, is_root) = (self.state.id(), self.user.is_empty());
        let email = self.state.account().filter(|_| is_root).map_or("", |account| &account.email);
        page(&NewPassword {
            name: Name { is_root, account: account.as_str(), user: &self.user, email },
            ticket,
            problem,
        })
    }

    /// Returns the factor that the form's code matches, and its name.
    pub(super) fn match_code(
        &self,
        r: &Step<'_>,
    ) -> Result<Option<(Factor, String)>, ServiceError> {
        let (state, code) = (&self.state, r.field("code").replace([' ', '-'], ""));
        // Recovery codes come first, because they need no sealing key.
        let hash = recovery_hash(&self.entity, &code);
        if state.person(&self.user).is_some_and(|person| person.recovery_codes.contains(&hash)) {
            return Ok(Some((Factor::RecoveryCode(hash), "recovery code".to_owned())));
        }
        for (resource, device) in state.mfa_devices_of(&self.user) {
            let seed =
                r.cx.open_secret(state.id(), &state.mfa_arn(resource), &device.sealed_seed)?;
            let seed = Seed::new(seed).map_err(internal)?;
            if let Some(step) = seed.step_of(&code, device.good_steps(r.now())) {
                let used =
                    UseMfaCode { name: resource.name.clone(), id: resource.id.clone(), step };
                return Ok(Some((Factor::Code(used), state.mfa_serial(resource))));
            }
        }
        Ok(None)
    }
}
