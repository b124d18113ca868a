//! Reads an account's passwords, passkeys and sign-in sessions.

pub(crate) mod password;

use crate::{
    AccountState, CallerRef, ResourceKind,
    record::{
        node_local::ROOT_ENTITY,
        resource::{LoginProfile, PasswordPolicy, Resource, ResourceBody},
        sign_in::{Passkey, SignInProvider, SignInSession, SignInState, sign_in_session_name},
    },
};

impl AccountState {
    fn body(&self, kind: ResourceKind, name: &str) -> Option<&ResourceBody> {
        self.resource(kind, name)?.value.body.as_ref()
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

    /// Returns `true` if a sign-in with the IAM provider `arn` reads claims from its userinfo
    /// endpoint. An ID token alone then has only some of a user's claims.
    pub fn uses_userinfo(&self, arn: &str) -> bool {
        self.sign_in_providers()
            .any(|(_, provider)| provider.arn == arn && !provider.userinfo_url.is_empty())
    }

    /// Returns the account's sign-in providers with their resources.
    pub fn sign_in_providers(&self) -> impl Iterator<Item = (&Resource, &SignInProvider)> {
        self.resources(ResourceKind::SignInProvider).filter_map(|r| match &r.value.body {
            Some(ResourceBody::SignInProvider(provider)) => Some((&r.value, &**provider)),
            _ => None,
        })
    }
}
