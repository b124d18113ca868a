//! Applies sign-in steps in Raft log order, which ensures that single-use secrets are consumed only
//! once.

use prost::Oneof;

use super::{Apply, ApplyContext, ApplyResult, kind_mismatch};
use crate::{
    AccountState, Key, Rejection, Reply, RequiredPermission, ResourceKind,
    command::{ChangePassword, DeactivateMfaDevice, NewDevice, UseMfaCode},
    record::{
        AccessKey,
        node_local::ROOT_ENTITY,
        resource::{Resource, ResourceBody, credentials::split_owned_name},
        sign_in::{
            CliGrant, DAY_MILLIS, FRESH_MILLIS, Passkey, PendingSignIn, RootRecovery,
            SignInSession, SignInState, UsedAssertion,
        },
    },
};

/// Maximum number of sessions per user. Also limits a user's pending sign-ins, known devices and
/// recent assertions.
const PER_USER_MAX: usize = 32;
/// Maximum number of recently used sign-in tokens per principal. One broker serves many users.
const PER_BROKER_MAX: usize = 256;
/// Maximum number of expired records that one sign-in deletes.
const SWEEP_MAX: usize = 64;

/// Returns the same error for every failure, so that it reveals nothing about the cause.
fn sign_in_failed() -> Rejection {
    Rejection::denied("Sign-in failed.")
}

fn require(condition: bool) -> Result<(), Rejection> {
    condition.then_some(()).ok_or_else(sign_in_failed)
}

fn push_bounded<T>(list: &mut Vec<T>, item: T) {
    list.push(item);
    list.drain(..list.len().saturating_sub(PER_USER_MAX));
}

impl Apply for SignIn {
    fn permissions(&self, _: &AccountState) -> Vec<RequiredPermission> {
        Vec::new()
    }

    /// Applies a sign-in step. Returns `Done(false)` if a failed attempt was counted toward
    /// lockout.
    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        match self.step.as_ref().ok_or_else(kind_mismatch)? {
            SignInStep::SignInAttempt(c) => return cx.attempt(c),
            SignInStep::FederatedSignIn(c) => cx.federated(c)?,
            SignInStep::AuthorizeCli(c) => {
                require(cx.account.sign_in_session(&c.browser, cx.time).is_some())?;
                cx.start_session(&c.session, false);
            }
            SignInStep::RotateGrant(c) => {
                let old =
                    cx.account.sign_in_session(&c.session, cx.time).ok_or_else(sign_in_failed)?;
                require(old.grant.as_ref().is_some_and(|grant| grant.current == c.from))?;
                let grant = Some(CliGrant { rotated: cx.time, ..c.grant.clone() });
                cx.put_body(
                    &c.session,
                    ResourceBody::SignInSession(Box::new(SignInSession { grant, ..old.clone() })),
                );
            }
            SignInStep::SetSessionRole(c) => {
                let old = cx.account.sign_in_session(&c.session, cx.time);
                let old = old.ok_or_else(sign_in_failed)?;
                let new = SignInSession { role: c.role.clone(), ..old.clone() };
                cx.put_body(&c.session, ResourceBody::SignInSession(Box::new(new)));
            }
            SignInStep::End(name) => require(cx.end_sessions(|s| s.name() == *name) > 0)?,
            SignInStep::StartRecovery(plan) => {
                let mut root = cx.account.sign_in_state("").cloned().unwrap_or_default();
                require(plan.requested_at > root.recovery.requested_at)?;
                root.recovery = RootRecovery { due: cx.time + DAY_MILLIS, ..plan.clone() };
                cx.put_body(ROOT_ENTITY, ResourceBody::SignInState(Box::new(root)));
            }
            SignInStep::RecoverRoot(c) => cx.recover(c)?,
            SignInStep::RecoverRootOffline(c) => cx.recover_offline(c)?,
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// A sign-in step by an unauthenticated client. Only a voter's sign-in endpoint can propose it.
    SignIn {
        step: Option<SignInStep> =
            (oneof = "SignInStep", tags = "16, 17, 18, 19, 20, 21, 22, 23, 24");
    }

    /// One sign-in attempt. The voter has already checked the secrets, and applying the command
    /// decides whether the attempt is accepted.
    SignInAttempt {
        /// The user's unique ID, or `root`.
        entity: String = (string, tag = "1");
        /// The hash of the browser's device cookie.
        device: Vec<u8> = (bytes = "vec", tag = "2");
        /// Ticket hash of the [`PendingSignIn`] that this attempt continues.
        ticket: Vec<u8> = (bytes = "vec", tag = "3");
        /// `true` if the password or code was wrong.
        is_failure: bool = (bool, tag = "4");
        /// The stored hash that the password matched, or empty if no password was given.
        password: String = (string, tag = "5");
        /// Hash of the new password, if a change was required.
        new_password: String = (string, tag = "6");
        /// The pending sign-in to store if the attempt succeeds and another step is needed.
        pending: Option<PendingSignIn> = (message, optional, tag = "7");
        /// The session to create if the attempt succeeds.
        session: Option<SignInSession> = (message, optional, tag = "8");
        /// The second authentication factor, if any.
        factor: Option<Factor> = (oneof = "Factor", tags = "16, 17, 18, 19, 20");
    }

    /// A verified passkey assertion.
    PasskeyAssertion {
        /// See [`Passkey::id`].
        id: String = (string, tag = "1");
        /// Time the challenge was issued, in milliseconds since the Unix epoch.
        challenged_at: u64 = (uint64, tag = "2");
        /// The signature counter. `None` if the passkey can be synced, because its copies do not
        /// share a counter.
        counter: Option<u32> = (uint32, optional, tag = "3");
        /// `true` if the authenticator verified the user with biometrics or a PIN.
        is_user_verified: bool = (bool, tag = "4");
    }

    /// Creates a session from an identity provider's assertion or a broker's sign-in token.
    FederatedSignIn {
        /// Resource name of the [`UsedAssertion`].
        assertion: String = (string, tag = "1");
        session: SignInSession = (message, required, tag = "2");
    }

    /// Creates a CLI session from a browser session.
    AuthorizeCli {
        /// Resource name of the browser session.
        browser: String = (string, tag = "1");
        session: SignInSession = (message, required, tag = "2");
    }

    /// Replaces an authorization code or refresh token, unless a concurrent request already has.
    RotateGrant {
        /// Resource name of the session.
        session: String = (string, tag = "1");
        /// Hash of the code or token to replace, which must still be [`CliGrant::current`].
        from: Vec<u8> = (bytes = "vec", tag = "2");
        /// The new grant.
        grant: CliGrant = (message, required, tag = "3");
    }

    /// Stores or deletes the role that a browser session has switched to.
    SetSessionRole {
        /// Resource name of the session.
        session: String = (string, tag = "1");
        /// The new [`SignInSession::role`].
        role: Vec<u8> = (bytes = "vec", tag = "2");
    }

    /// Completes the recovery of the root user.
    RecoverRoot {
        /// Hash of the recovery code from the signed admin command.
        code: Vec<u8> = (bytes = "vec", tag = "1");
        /// The hash of the new password.
        password: String = (string, tag = "2");
    }

    /// Replaces the root user's credentials without a waiting period.
    RecoverRootOffline {
        /// See [`RootRecovery::requested_at`].
        requested_at: u64 = (uint64, tag = "1");
        /// The hash of the new password.
        password: String = (string, tag = "2");
        /// The ID of the new access key.
        key_id: String = (string, tag = "3");
        /// The sealed secret of the new access key.
        sealed_secret: Vec<u8> = (bytes = "vec", tag = "4");
    }
}

/// The payload of a [`SignIn`] command.
#[expect(clippy::large_enum_variant, reason = "the whole command is boxed")]
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum SignInStep {
    #[prost(message, tag = "16")]
    SignInAttempt(SignInAttempt),
    #[prost(message, tag = "17")]
    FederatedSignIn(FederatedSignIn),
    #[prost(message, tag = "18")]
    AuthorizeCli(AuthorizeCli),
    #[prost(message, tag = "19")]
    RotateGrant(RotateGrant),
    /// Ends the session with this resource name.
    #[prost(string, tag = "20")]
    End(String),
    /// Starts root user recovery. The voter has verified the admin command's signature.
    #[prost(message, tag = "21")]
    StartRecovery(RootRecovery),
    #[prost(message, tag = "22")]
    RecoverRoot(RecoverRoot),
    #[prost(message, tag = "23")]
    SetSessionRole(SetSessionRole),
    /// Only the cluster itself can propose this step. The sole voter has verified a signed request
    /// in its data directory.
    #[prost(message, tag = "24")]
    RecoverRootOffline(RecoverRootOffline),
}

/// A second authentication factor that the voter has verified.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Factor {
    /// A code from an MFA device.
    #[prost(message, tag = "16")]
    Code(UseMfaCode),
    /// The hash of a recovery code.
    #[prost(bytes = "vec", tag = "17")]
    RecoveryCode(Vec<u8>),
    /// A passkey.
    #[prost(message, tag = "18")]
    Passkey(PasskeyAssertion),
    /// The first code from a new device, for a user who must use MFA but has no device yet.
    #[prost(message, tag = "19")]
    Enrollment(NewDevice),
    /// Like [`Self::Enrollment`], with a passkey that the browser has just created.
    #[prost(message, tag = "20")]
    PasskeyEnrollment(Passkey),
}

impl ApplyContext<'_> {
    /// Ends the sessions that match the predicate and returns how many there were.
    pub(super) fn end_sessions(
        &mut self,
        mut should_end: impl FnMut(&SignInSession) -> bool,
    ) -> usize {
        let names: Vec<_> = self
            .account
            .sign_in_sessions()
            .filter(|s| should_end(s))
            .map(SignInSession::name)
            .collect();
        for name in &names {
            self.delete_named(ResourceKind::SignInSession, name);
        }
        names.len()
    }

    /// Stores a new session. If `replace_all` is set, ends all other sessions of its owner. Also
    /// evicts the oldest session if a limit has been reached.
    fn start_session(&mut self, new: &SignInSession, replace_all: bool) {
        let (account, now) = (self.account, self.time);
        let all = || account.sign_in_sessions().filter(|s| s.is_active(now));
        let own = || all().filter(|s| s.has_same_owner(new));
        let evicted = if own().count() >= PER_USER_MAX {
            own().min_by_key(|s| s.authenticated)
        } else if all().count() >= ResourceKind::SignInSession.quota().1 {
            // Brokered sessions need no permission, so they must not displace the others.
            all().min_by_key(|s| (!s.is_brokered(), s.authenticated))
        } else {
            None
        };
        let mut sweeps = 0..SWEEP_MAX;
        self.end_sessions(|s| {
            Some(s) == evicted
                || replace_all && s.has_same_owner(new)
                || !s.is_active(now) && sweeps.next().is_some()
        });
        self.put_body(&new.name(), ResourceBody::SignInSession(Box::new(new.clone())));
    }

    fn attempt(&mut self, c: &SignInAttempt) -> ApplyResult {
        let (account, now) = (self.account, self.time);
        let user = account.user_name(&c.entity).ok_or_else(sign_in_failed)?;
        require(account.check_can_sign_in(&c.entity, now).is_ok())?;
        let password = &account.password(user).ok_or_else(sign_in_failed)?.hash;
        let mut state = account.sign_in_state(user).cloned().unwrap_or_default();
        let is_known = state.is_known_device(&c.device);
        let previous = state.pending_sign_in(&c.ticket, now);
        let pending_proven = previous.map(|pending| pending.is_authenticated);
        let has_factor = c.factor.is_some() || previous.is_some_and(|p| !p.factor.is_empty());
        let by_passkey = matches!(&c.factor, Some(Factor::Passkey(used)) if used.is_user_verified);
        let is_proven = by_passkey || pending_proven == Some(true);
        // A lockout hides the result, so concurrent attempts gain no extra guesses.
        require(is_proven || !state.lockout.is_locked(is_known, now))?;
        state.pending.retain(|p| p.ticket != c.ticket && now < p.time + FRESH_MILLIS);
        require(c.is_failure || is_proven || pending_proven.is_some() || c.password == *password)?;
        if c.is_failure || !self.use_factor(user, &mut state, c.factor.as_ref())? {
            state.lockout.record_failure(is_known, now);
            self.put_body(&c.entity, ResourceBody::SignInState(Box::new(state)));
            return Ok(Reply::Done(false));
        }
        if c.factor.is_some() {
            state.lockout.reset(by_passkey || !account.is_pci(), now);
        }
        let is_complete = has_factor
            || (is_proven || account.factor_count(user) == 0)
                && !account.requires_mfa(&c.entity, now);
        if let Some(pending) = &c.pending {
            require(is_complete || !pending.is_authenticated)?;
            // An attacker who has only the password must not be able to evict the tickets of known
            // devices.
            let mut same_class =
                state.pending.extract_if(.., |p| p.is_known_device == is_known).collect();
            push_bounded(
                &mut same_class,
                PendingSignIn { time: now, is_known_device: is_known, ..pending.clone() },
            );
            state.pending.extend(same_class);
        }
        if let Some(session) = &c.session {
            require(is_complete)?;
            require(
                !session.reason.is_empty() || !account.requires_sign_in_reason(&c.entity, now),
            )?;
            if !c.new_password.is_empty() {
                self.set_new_password(user, &mut state, c)?;
            }
            state.devices.retain(|known| *known != c.device);
            push_bounded(&mut state.devices, c.device.clone());
            state.signed_in = now;
            self.start_session(
                &SignInSession { device: c.device.clone(), ..session.clone() },
                !c.new_password.is_empty(),
            );
        }
        self.put_body(&c.entity, ResourceBody::SignInState(Box::new(state)));
        Ok(Reply::Done(true))
    }

    /// Consumes an MFA code, recovery code or passkey challenge, or enrolls a device. Returns
    /// `false` if the code is not valid or was already used.
    fn use_factor(
        &mut self,
        user: &str,
        state: &mut SignInState,
        factor: Option<&Factor>,
    ) -> Result<bool, Rejection> {
        Ok(match factor {
            None => true,
            Some(Factor::Code(code)) => {
                self.account.mfa_devices_of(user).any(|(device, _)| device.name == code.name)
                    && code.apply(self).is_ok()
            }
            Some(Factor::RecoveryCode(hash)) => {
                state.recovery_codes.extract_if(.., |code| code == hash).count() > 0
            }
            Some(Factor::Enrollment(device)) => {
                self.begin_enrollment(user)?;
                self.add_device(user, device)?;
                true
            }
            Some(Factor::PasskeyEnrollment(passkey)) => {
                self.begin_enrollment(user)?;
                let creators = self.creators.clone();
                state.passkeys.push(Passkey { created: self.time, creators, ..passkey.clone() });
                true
            }
            Some(Factor::Passkey(used)) => {
                require(!state.is_factor_blocked(&used.id))?;
                let passkey = state
                    .passkeys
                    .iter_mut()
                    .find(|p| p.id == used.id)
                    .ok_or_else(sign_in_failed)?;
                require(used.challenged_at > passkey.challenged_at)?;
                if let Some(counter) = used.counter {
                    // A counter that does not increase indicates a cloned key. An authenticator
                    // without a counter always reports 0.
                    require(counter > passkey.counter || passkey.counter == 0)?;
                    passkey.counter = counter;
                }
                passkey.challenged_at = used.challenged_at;
                true
            }
        })
    }

    /// Checks that a user may add a device during sign-in, and makes the user its creator.
    fn begin_enrollment(&mut self, user: &str) -> Result<(), Rejection> {
        let account = self.account;
        let entity = account.user_id(user).ok_or_else(sign_in_failed)?;
        // The password alone must never add a device next to an existing one.
        require(account.factor_count(user) == 0)?;
        require(account.requires_mfa(entity, self.time))?;
        self.creators = vec![entity.to_owned()];
        self.inherit_creators(user);
        Ok(())
    }

    fn set_new_password(
        &mut self,
        user: &str,
        state: &mut SignInState,
        c: &SignInAttempt,
    ) -> Result<(), Rejection> {
        state.pending.clear();
        state.devices.clear();
        self.creators = vec![c.entity.clone()];
        self.inherit_creators(user);
        if user.is_empty() {
            self.set_root_password(state, &c.new_password);
            return Ok(());
        }
        let old_hash = self.account.password(user).ok_or_else(sign_in_failed)?.hash.clone();
        ChangePassword { user: user.to_owned(), old_hash, hash: c.new_password.clone() }
            .apply(self)
            .map(drop)
    }

    pub(super) fn set_root_password(&self, root: &mut SignInState, hash: &str) {
        let login = root.root_password.get_or_insert_default();
        login.archive_hash();
        (login.hash, login.changed) = (hash.to_owned(), self.time);
        root.pending.clear();
        root.password_creators.clone_from(&self.creators);
    }

    fn federated(&mut self, c: &FederatedSignIn) -> Result<(), Rejection> {
        let (account, now, kind) = (self.account, self.time, ResourceKind::UsedAssertion);
        let provider = account.resource(ResourceKind::SignInProvider, &c.session.provider);
        require(provider.is_some() || c.session.is_brokered() && c.session.provider.is_empty())?;
        require(account.resource(kind, &c.assertion).is_none())?;
        // Nodes check assertions by their own clocks, which the Raft group's time may be ahead of.
        let verified_at = now.min(c.session.authenticated);
        let is_unexpired = |r: &Resource| {
            matches!(
                &r.body,
                Some(ResourceBody::UsedAssertion(used)) if verified_at < used.expires
            )
        };
        let (quota, max) = kind.quota();
        // Sign-in tokens leave half of the quota to identity providers.
        let (owner_max, max) =
            if c.session.is_brokered() { (PER_BROKER_MAX, max / 2) } else { (PER_USER_MAX, max) };
        if account
            .owned_by(kind, split_owned_name(&c.assertion).0)
            .filter(|r| is_unexpired(&r.value))
            .count()
            >= owner_max
        {
            return Err(Rejection::limit("AssertionsPerPerson", owner_max));
        }
        if account.resources(kind).filter(|r| is_unexpired(&r.value)).count() >= max {
            return Err(Rejection::limit(quota, max));
        }
        for old in account.resources(kind).filter(|r| !is_unexpired(&r.value)).take(SWEEP_MAX) {
            self.delete_named(kind, &old.value.name);
        }
        // An assertion is valid for at most ten minutes, and a sign-in token for fifteen. The rest
        // is a margin for clock skew.
        self.put_body(
            &c.assertion,
            ResourceBody::UsedAssertion(UsedAssertion { expires: now + 4 * FRESH_MILLIS }),
        );
        self.start_session(&c.session, false);
        Ok(())
    }

    fn recover(&mut self, c: &RecoverRoot) -> Result<(), Rejection> {
        let plan = &self.account.sign_in_state("").ok_or_else(sign_in_failed)?.recovery;
        require(plan.is_open(self.time) && plan.code == c.code && self.time >= plan.due)?;
        self.reset_root(RootRecovery { code: Vec::new(), ..plan.clone() }, &c.password)
    }

    /// Also cancels a recovery that is in its waiting period.
    fn recover_offline(&mut self, c: &RecoverRootOffline) -> Result<(), Rejection> {
        let latest = self.account.sign_in_state("").map_or(0, |root| root.recovery.requested_at);
        require(c.requested_at > latest && self.account.access_key(&c.key_id).is_none())?;
        let recovery =
            RootRecovery { requested_at: c.requested_at, code: Vec::new(), due: self.time };
        self.reset_root(recovery, &c.password)?;
        let key = AccessKey {
            id: c.key_id.clone(),
            active: true,
            sealed_secret: c.sealed_secret.clone(),
            created: self.time,
            ..AccessKey::default()
        };
        self.changes.put(Key::AccessKey(self.account_id, c.key_id.clone()), &key);
        Ok(())
    }

    /// Sets a new root password and removes all of the root user's other credentials.
    fn reset_root(&mut self, recovery: RootRecovery, password: &str) -> Result<(), Rejection> {
        let account = self.account;
        let recovered_keys = account.access_keys("").map(|key| key.id.clone()).collect();
        let mut root = SignInState {
            recovery,
            recovered_keys,
            recovered: self.time,
            ..SignInState::default()
        };
        self.set_root_password(&mut root, password);
        self.put_body(ROOT_ENTITY, ResourceBody::SignInState(Box::new(root)));
        self.end_sessions(|session| session.entity == ROOT_ENTITY);
        for key in account.access_keys("") {
            self.changes.delete(Key::AccessKey(self.account_id, key.id.clone()));
        }
        for certificate in account.owned_by(ResourceKind::SigningCertificate, "") {
            self.delete_named(ResourceKind::SigningCertificate, &certificate.value.name);
        }
        for (device, _) in account.mfa_devices_of("") {
            DeactivateMfaDevice { name: device.name.clone(), user: String::new() }.apply(self)?;
        }
        Ok(())
    }
}
