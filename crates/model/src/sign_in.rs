//! People who sign in: their passwords, passkeys, wrong tries and sessions.
//!
//! All of it is part of the account, so one log orders every try. The credentials of a session name it
//! in their lineage: when its record goes, they end, with every session that was begun from them. See
//! `docs/adr/0019-commit-sign-in-attempts-through-raft.md`.

mod commands;
mod lockout;
mod records;

pub use self::{commands::*, lockout::*, records::*};
use crate::{
    AccountState, CallerRef, ResourceKind,
    record::User,
    region::ROOT_ENTITY,
    resource::{Body, LoginProfile, PasswordPolicy, held_name},
};

/// Milliseconds from a sign-in to the end of its sessions.
pub const SIGNED_IN_MILLIS_MAX: u64 = 12 * 3_600_000;
/// A sign-in is fresh for so many milliseconds. Tickets, challenges and codes last as long.
pub const FRESH_MILLIS: u64 = 5 * 60_000;
/// Milliseconds of a day: the waiting time of a root user's recovery.
pub const DAY_MILLIS: u64 = 86_400_000;
/// The start of the entry in a lineage that names a sign-in session.
const MARK: &str = "signin:";

impl Session {
    /// The name of its resource.
    pub fn name(&self) -> String {
        held_name(&self.entity, &self.id)
    }

    /// Its entry in the lineage of its credentials. A slash would name another account there.
    pub fn mark(&self) -> String {
        format!("{MARK}{}:{}", self.entity, self.id)
    }

    /// True if both sessions belong to one person.
    pub fn has_owner_of(&self, other: &Self) -> bool {
        (&self.entity, &self.provider, &self.subject)
            == (&other.entity, &other.provider, &other.subject)
    }

    /// True until it expires, or its authorization code does.
    pub fn lasts(&self, now: u64) -> bool {
        let is_unclaimed =
            |grant: &Grant| grant.key.is_empty() && now >= grant.rotated + FRESH_MILLIS;
        now < self.expires && !self.grant.as_ref().is_some_and(is_unclaimed)
    }

    /// True while its person may change factors without signing in again.
    pub fn is_fresh(&self, now: u64) -> bool {
        now < self.authenticated.saturating_add(FRESH_MILLIS)
    }
}

impl Recovery {
    /// True while the order waits, and for a week after that.
    pub fn is_open(&self, now: u64) -> bool {
        !self.code.is_empty() && now < self.due.saturating_add(7 * DAY_MILLIS)
    }
}

impl Person {
    /// True if the person has signed in from the device whose cookie has this hash.
    pub fn knows(&self, device: &[u8]) -> bool {
        self.devices.iter().any(|known| known == device)
    }

    /// The sign-in that waits under the hash of a ticket.
    pub fn waiting(&self, ticket: &[u8], now: u64) -> Option<&Pending> {
        self.pending.iter().find(|p| p.ticket == ticket && now < p.time + FRESH_MILLIS)
    }
}

/// The name of the sign-in session that a lineage descends from.
pub fn session_in(lineage: &[String]) -> Option<String> {
    lineage.iter().find_map(|entry| entry.strip_prefix(MARK)).map(|name| name.replace(':', "/"))
}

impl AccountState {
    fn body(&self, kind: ResourceKind, name: &str) -> Option<&Body> {
        self.resource(kind, name)?.value.body.as_ref()
    }

    /// The unique id of a user, or `root` for the empty name.
    pub fn entity_of(&self, user: &str) -> Option<&str> {
        if user.is_empty() { Some(ROOT_ENTITY) } else { Some(&self.user(user)?.value.id) }
    }

    /// The user with a unique id.
    pub fn user_by_id(&self, id: &str) -> Option<&User> {
        Some(&self.user(self.user_ids.get(id)?)?.value)
    }

    /// The reverse of [`Self::entity_of`].
    pub fn name_of(&self, entity: &str) -> Option<&str> {
        if entity == ROOT_ENTITY { Some("") } else { Some(&self.user_by_id(entity)?.name) }
    }

    /// The sign-in state of a user; empty name: of the root user.
    pub fn person(&self, user: &str) -> Option<&Person> {
        match self.body(ResourceKind::Person, self.entity_of(user)?)? {
            Body::Person(person) => Some(person),
            _ => None,
        }
    }

    /// The password of a user; empty name: of the root user. Without one nobody signs in.
    pub fn password(&self, user: &str) -> Option<&LoginProfile> {
        match self.body(ResourceKind::LoginProfile, user) {
            Some(Body::LoginProfile(login)) => Some(login),
            _ => self.person(user)?.root_password.as_ref(),
        }
    }

    /// The account's own password policy.
    pub fn password_policy(&self) -> Option<&PasswordPolicy> {
        match self.body(ResourceKind::PasswordPolicy, self.id().as_str())? {
            Body::PasswordPolicy(policy) => Some(policy),
            _ => None,
        }
    }

    /// True under the rules `pci`.
    pub fn is_pci(&self) -> bool {
        matches!(self.body(ResourceKind::SignInRules, self.id().as_str()), Some(Body::SignInRules(rules)) if rules.is_pci)
    }

    /// The passkeys of a user; empty name: of the root user.
    pub fn passkeys(&self, user: &str) -> &[Passkey] {
        self.person(user).map_or(&[], |person| &person.passkeys)
    }

    /// The serial number of a passkey, as AWS forms it.
    pub fn passkey_arn(&self, user: &str, passkey: &Passkey) -> String {
        let owner = self.user(user).map_or("root".to_owned(), |u| format!("user/{}", u.value.name));
        let label = passkey.label.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        format!("arn:{}:iam::{}:u2f/{owner}/{label}-{}", self.partition(), self.id(), passkey.id)
    }

    /// The number of a user's MFA devices and passkeys.
    pub fn factors(&self, user: &str) -> usize {
        self.mfa_devices_of(user).count() + self.passkeys(user).len()
    }

    /// The session of a name, if it lasts at `now`.
    pub fn sign_in_session(&self, name: &str, now: u64) -> Option<&Session> {
        match self.body(ResourceKind::SignInSession, name)? {
            Body::SignInSession(session) if session.lasts(now) => Some(session),
            _ => None,
        }
    }

    /// All sessions, also expired ones.
    pub fn sign_in_sessions(&self) -> impl Iterator<Item = &Session> {
        self.resources(ResourceKind::SignInSession).filter_map(|r| match &r.value.body {
            Some(Body::SignInSession(session)) => Some(&**session),
            _ => None,
        })
    }

    /// The session whose own credentials a caller shows. Roles that it has assumed have none.
    pub fn own_session(&self, caller: &CallerRef, now: u64) -> Option<&Session> {
        self.sign_in_session(&session_in(&caller.lineage)?, now)
            .filter(|s| s.id == caller.access_key)
    }

    /// True if credentials descend from a sign-in that has ended, or from a root user before its recovery.
    pub fn has_revoked(&self, lineage: &[String], issued: u64, now: u64) -> bool {
        session_in(lineage).map_or_else(
            || {
                lineage.iter().any(|entry| entry == ROOT_ENTITY)
                    && self.person("").is_some_and(|root| {
                        issued <= root.recovered
                            || root.recovered_keys.iter().any(|key| lineage.contains(key))
                    })
            },
            |name| self.sign_in_session(&name, now).is_none(),
        )
    }

    /// The providers that people may sign in with, each with its resource.
    pub fn sign_in_providers(
        &self,
    ) -> impl Iterator<Item = (&crate::resource::Resource, &Provider)> {
        self.resources(ResourceKind::SignInProvider).filter_map(|r| match &r.value.body {
            Some(Body::SignInProvider(provider)) => Some((&r.value, &**provider)),
            _ => None,
        })
    }
}
