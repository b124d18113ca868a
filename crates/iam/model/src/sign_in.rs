//! Console sign-in: passwords, passkeys, lockouts and sessions.
//!
//! This state is part of the account, so the Raft log orders all sign-in attempts. A session's
//! credentials name the session in their lineage. Deleting its record invalidates them, along with
//! every session derived from them. See `docs/adr/0019-commit-sign-in-attempts-through-raft.md`.

mod commands;
mod lockout;
mod records;
mod refresh;

pub use self::{commands::*, lockout::*, records::*, refresh::TokenUse};
use crate::{
    AccountState, CallerRef, ResourceKind,
    node_local::ROOT_ENTITY,
    record::User,
    resource::{LoginProfile, PasswordPolicy, ResourceBody, owned_name},
};

/// Maximum lifetime of a sign-in and its sessions, in milliseconds.
pub const SIGN_IN_SESSION_MILLIS_MAX: u64 = 12 * 3_600_000;
/// Milliseconds for which a sign-in counts as recent. Also the lifetime of tickets, challenges and
/// authorization codes.
pub const FRESH_MILLIS: u64 = 5 * 60_000;
/// One day in milliseconds, which is the waiting period for root user recovery.
pub const DAY_MILLIS: u64 = 86_400_000;
/// Maximum length of the root user's reason for signing in.
pub const SIGN_IN_REASON_CHARS_MAX: usize = 256;
/// Prefix of the lineage entry that names a sign-in session.
const LINEAGE_PREFIX: &str = "signin:";

impl SignInSession {
    /// Returns the session's resource name.
    pub fn name(&self) -> String {
        owned_name(&self.entity, &self.id)
    }

    /// Returns the session's entry in the lineage of its credentials. It avoids `/`, which marks
    /// another account in a lineage.
    pub fn lineage_entry(&self) -> String {
        format!("{LINEAGE_PREFIX}{}:{}", self.entity, self.id)
    }

    /// Returns `true` if the session uses existing temporary credentials, which an identity broker
    /// presented at the federation endpoint. They stay valid after the session has ended.
    pub fn is_brokered(&self) -> bool {
        !self.lineage.is_empty()
    }

    /// Returns `true` if both sessions belong to the same user.
    pub fn has_same_owner(&self, other: &Self) -> bool {
        (&self.entity, &self.provider, &self.subject, self.is_brokered())
            == (&other.entity, &other.provider, &other.subject, other.is_brokered())
    }

    /// Returns `true` unless the session, or its unredeemed authorization code, has expired.
    pub fn is_active(&self, now: u64) -> bool {
        let is_unclaimed =
            |grant: &CliGrant| grant.key.is_empty() && now >= grant.rotated + FRESH_MILLIS;
        now < self.expires && !self.grant.as_ref().is_some_and(is_unclaimed)
    }

    /// Returns `true` if the sign-in is recent enough to change authentication factors.
    pub fn is_fresh(&self, now: u64) -> bool {
        now < self.authenticated.saturating_add(FRESH_MILLIS)
    }
}

impl RootRecovery {
    /// Returns `true` during the waiting period and for one week after it, unless the recovery was
    /// used or canceled.
    pub fn is_open(&self, now: u64) -> bool {
        !self.code.is_empty() && now < self.due.saturating_add(7 * DAY_MILLIS)
    }
}

impl SignInState {
    /// Returns `true` if the user has signed in from the device with this cookie hash.
    pub fn is_known_device(&self, device: &[u8]) -> bool {
        self.devices.iter().any(|known| known == device)
    }

    /// Returns the unexpired pending sign-in with this ticket hash.
    pub fn pending_sign_in(&self, ticket: &[u8], now: u64) -> Option<&PendingSignIn> {
        self.pending.iter().find(|p| p.ticket == ticket && now < p.time + FRESH_MILLIS)
    }
}

/// Returns the resource name of the sign-in session that a lineage derives from.
pub fn sign_in_session_name(lineage: &[String]) -> Option<String> {
    lineage
        .iter()
        .find_map(|entry| entry.strip_prefix(LINEAGE_PREFIX))
        .map(|name| name.replace(':', "/"))
}

impl AccountState {
    fn body(&self, kind: ResourceKind, name: &str) -> Option<&ResourceBody> {
        self.resource(kind, name)?.value.body.as_ref()
    }

    /// Returns a user's unique ID, or `root` for an empty name.
    pub fn user_id(&self, user: &str) -> Option<&str> {
        if user.is_empty() { Some(ROOT_ENTITY) } else { Some(&self.user(user)?.value.id) }
    }

    /// Returns the user with this unique ID.
    pub fn user_by_id(&self, id: &str) -> Option<&User> {
        Some(&self.user(self.user_ids.get(id)?)?.value)
    }

    /// Returns the user name for a unique ID. This is the inverse of [`Self::user_id`].
    pub fn user_name(&self, entity: &str) -> Option<&str> {
        if entity == ROOT_ENTITY { Some("") } else { Some(&self.user_by_id(entity)?.name) }
    }

    /// Returns a user's sign-in state. An empty name means the root user.
    pub fn sign_in_state(&self, user: &str) -> Option<&SignInState> {
        match self.body(ResourceKind::SignInState, self.user_id(user)?)? {
            ResourceBody::SignInState(state) => Some(state),
            _ => None,
        }
    }

    /// Returns a user's password record, which is required for sign-in. An empty name means the
    /// root user.
    pub fn password(&self, user: &str) -> Option<&LoginProfile> {
        match self.body(ResourceKind::LoginProfile, user) {
            Some(ResourceBody::LoginProfile(login)) => Some(login),
            _ => self.sign_in_state(user)?.root_password.as_ref(),
        }
    }

    /// Returns the account's password policy, if it has one.
    pub fn password_policy(&self) -> Option<&PasswordPolicy> {
        match self.body(ResourceKind::PasswordPolicy, self.id().as_str())? {
            ResourceBody::PasswordPolicy(policy) => Some(policy),
            _ => None,
        }
    }

    /// Returns `true` if the account uses the `pci` sign-in rules.
    pub fn is_pci(&self) -> bool {
        matches!(
            self.body(ResourceKind::SignInRules, self.id().as_str()),
            Some(ResourceBody::SignInRules(rules)) if rules.is_pci
        )
    }

    /// Returns a user's passkeys. An empty name means the root user.
    pub fn passkeys(&self, user: &str) -> &[Passkey] {
        self.sign_in_state(user).map_or(&[], |state| &state.passkeys)
    }

    /// Returns a passkey's serial number in AWS format.
    pub fn passkey_arn(&self, user: &str, passkey: &Passkey) -> String {
        let owner = self.user(user).map_or("root".to_owned(), |u| format!("user/{}", u.value.name));
        let label = passkey.label.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        format!("arn:{}:iam::{}:u2f/{owner}/{label}-{}", self.partition(), self.id(), passkey.id)
    }

    /// Returns the number of MFA devices and passkeys that a user has.
    pub fn factor_count(&self, user: &str) -> usize {
        self.mfa_devices_of(user).count() + self.passkeys(user).len()
    }

    /// Returns `true` if a session is active and satisfies the account's controls.
    pub fn is_valid_sign_in(&self, session: &SignInSession, now: u64) -> bool {
        session.is_active(now) && !self.lacks_required_mfa(session, now)
    }

    /// Returns the named session if it is valid at `now`.
    pub fn sign_in_session(&self, name: &str, now: u64) -> Option<&SignInSession> {
        match self.body(ResourceKind::SignInSession, name)? {
            ResourceBody::SignInSession(session) if self.is_valid_sign_in(session, now) => {
                Some(session)
            }
            _ => None,
        }
    }

    /// Returns all sessions, including expired ones.
    pub fn sign_in_sessions(&self) -> impl Iterator<Item = &SignInSession> {
        self.resources(ResourceKind::SignInSession).filter_map(|r| match &r.value.body {
            Some(ResourceBody::SignInSession(session)) => Some(&**session),
            _ => None,
        })
    }

    /// Returns the sign-in session if the caller is using its own credentials, not those of a role
    /// assumed from it.
    pub fn own_session(&self, caller: &CallerRef, now: u64) -> Option<&SignInSession> {
        self.sign_in_session(&sign_in_session_name(&caller.lineage)?, now)
            .filter(|s| s.id == caller.access_key)
    }

    /// Returns `true` if credentials derive from a sign-in that has ended, or from the root user
    /// before its recovery.
    pub fn is_sign_in_revoked(&self, lineage: &[String], issued: u64, now: u64) -> bool {
        sign_in_session_name(lineage).map_or_else(
            || {
                lineage.iter().any(|entry| entry == ROOT_ENTITY)
                    && self.sign_in_state("").is_some_and(|root| {
                        issued <= root.recovered
                            || root.recovered_keys.iter().any(|key| lineage.contains(key))
                    })
            },
            |name| self.sign_in_session(&name, now).is_none(),
        )
    }

    /// Returns the account's sign-in providers with their resources.
    pub fn sign_in_providers(
        &self,
    ) -> impl Iterator<Item = (&crate::resource::Resource, &SignInProvider)> {
        self.resources(ResourceKind::SignInProvider).filter_map(|r| match &r.value.body {
            Some(ResourceBody::SignInProvider(provider)) => Some((&r.value, &**provider)),
            _ => None,
        })
    }
}
