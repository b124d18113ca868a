//! Finds everyone who may be acting through a caller's credentials, for separation of duties.
//! [`Origins::conflict`] is the only definition of "yourself" in the rules that keep a principal
//! from acting in its own favor.
//!
//! A credential names the access keys that created it, but those can be deleted later. It therefore
//! also records the users behind them, with a prefix that keeps quarantines from matching.

use std::collections::BTreeSet;

use crate::{
    AccountState, CallerRef, Rejection, ResourceKind,
    ids::{UNKNOWN, entity_of, is_long_term_key_id},
    record::{caller::caller_kind, node_local::ROOT_ENTITY, sign_in::sign_in_session_name},
};

/// Prefix of a creator that is inherited from the credentials that created this one.
const INHERITED_PREFIX: &str = "origin:";
/// Maximum number of inherited creators of one credential.
const INHERITED_MAX: usize = 64;
/// Maximum number of entries that one search visits.
const ORIGINS_MAX: usize = 1_024;
/// Maximum length of the result of [`AccountState::trace_creators`].
const CREATORS_MAX: usize = 256;

/// Returns `true` for the root user or an IAM user of this account.
fn is_user(entry: &str) -> bool {
    entry == ROOT_ENTITY || entry.starts_with("AIDA")
}

fn inherited(origin: &str) -> String {
    format!("{INHERITED_PREFIX}{origin}")
}

fn to_inherited(origins: &BTreeSet<String>) -> Vec<String> {
    let all = origins.iter().map(String::as_str);
    let mut users: Vec<_> = all.filter(|origin| is_user(origin) || *origin == UNKNOWN).collect();
    if users.len() > INHERITED_MAX {
        users = vec![UNKNOWN];
    }
    users.into_iter().map(inherited).collect()
}

/// Everyone who may be acting through a caller's credentials.
#[derive(Debug)]
pub(crate) struct Origins {
    /// The principals and access keys that the credentials derive from.
    lineage: Vec<String>,
    /// The lineage, and the creators of the users and credentials in it.
    all: BTreeSet<String>,
    /// The reason why anyone else could be behind the credentials too.
    doubt: Option<&'static str>,
}

impl Origins {
    /// Traces a lineage that includes the caller's own identity and access key.
    pub(crate) fn trace(account: &AccountState, lineage: Vec<String>) -> Self {
        let all = account.origins(&lineage);
        // An entry of another account has the form `ACCOUNT/ID`.
        let has_user = lineage.iter().filter_map(|entry| entry.rsplit('/').next()).any(is_user);
        let doubt = if lineage.iter().any(|entry| entry == ROOT_ENTITY) {
            // No user or role of the account can create credentials for the root user.
            None
        } else if !has_user && sign_in_session_name(&lineage).is_none() {
            Some("your session was not started by a user or a sign-in")
        } else if all.contains(UNKNOWN) || account.has_deleted_key(&lineage) {
            Some("the origin of your credentials cannot be traced")
        } else {
            None
        };
        Self { lineage, all, doubt }
    }

    /// Returns `true` if the identity with this unique ID is known to be among the origins.
    pub(crate) fn contains(&self, id: &str) -> bool {
        self.all.contains(id)
    }

    /// Returns the reason why the caller counts as `subject`, or `None` if it is independent.
    /// `subject` is the unique ID of a user or role, or [`ROOT_ENTITY`].
    pub(crate) fn conflict(&self, subject: &str) -> Option<&'static str> {
        if self.lineage.iter().any(|entry| entry == subject) {
            Some("it is your own access")
        } else if self.contains(subject) {
            Some("that identity created your user or credentials, directly or indirectly")
        } else {
            self.doubt
        }
    }

    /// Rejects a caller that counts as `subject`. `action` completes the phrase "You cannot".
    pub(crate) fn check_independent(&self, subject: &str, action: &str) -> Result<(), Rejection> {
        let Some(conflict) = self.conflict(subject) else { return Ok(()) };
        let other = if subject == ROOT_ENTITY {
            "an administrator of another account to assume a role in this one"
        } else {
            "an independent administrator or the root user"
        };
        Err(Rejection::denied(format!("You cannot {action}: {conflict}. Ask {other}.")))
    }
}

impl AccountState {
    /// Returns the [`User::origins`](crate::record::User::origins) of a user that a caller with
    /// `lineage` creates. `author` is the user's `created_by`.
    pub(crate) fn user_origins(&self, lineage: &[String], author: &str) -> Vec<String> {
        let mut origins = self.origins(lineage);
        // An untraceable creator taints only the credentials that it creates, which can be
        // replaced. The root user is omitted because it is behind nearly every user.
        origins.retain(|origin| ![author, ROOT_ENTITY, UNKNOWN].contains(&origin.as_str()));
        to_inherited(&origins)
    }

    /// Extends a lineage, transitively, with the creators of the access keys and passwords in it.
    /// Call it when the lineage is recorded, because those credentials can be deleted later.
    pub fn trace_creators(&self, mut creators: Vec<String>) -> Vec<String> {
        if self.has_deleted_key(&creators) {
            creators.push(inherited(UNKNOWN));
        }
        let mut next = 0;
        while let Some(entry) = creators.get(next) {
            let key = self.access_key(entry).map(|key| &key.creators);
            let user = sign_in_session_name(&creators).and(self.user_name(entry));
            let password = user.and_then(|user| match user {
                "" => self.sign_in_state(user).map(|root| &root.password_creators),
                _ => self.resource(ResourceKind::LoginProfile, user).map(|r| &r.value.creators),
            });
            for creator in key.into_iter().chain(password).flatten() {
                if creators.len() < CREATORS_MAX && !creators.contains(creator) {
                    creators.push(creator.clone());
                }
            }
            next += 1;
        }
        creators
    }

    /// Returns `true` if `creators` are incomplete, or derive indirectly from the user that has
    /// this unique ID or access key ID.
    pub fn may_derive_from(&self, creators: &[String], id: &str) -> bool {
        let owner = self.access_key(id).and_then(|key| self.user(&key.user));
        let user = owner.map_or(id, |user| user.value.id.as_str());
        let mut origins = creators.iter().filter_map(|entry| entry.strip_prefix(INHERITED_PREFIX));
        origins.any(|origin| origin == UNKNOWN || origin == user)
    }

    /// Returns the creators that a credential inherits if a caller with `lineage` creates it.
    pub(crate) fn inherited_creators(&self, lineage: &[String]) -> Vec<String> {
        let mut origins = self.origins(lineage);
        origins.retain(|origin| !lineage.contains(origin));
        if self.has_deleted_key(lineage) {
            origins.insert(UNKNOWN.to_owned());
        }
        to_inherited(&origins)
    }

    /// Returns a bounded replacement for `creators` that still names the users behind them.
    pub(crate) fn condensed_creators(&self, creators: &[String]) -> Vec<String> {
        to_inherited(&self.origins(creators))
    }

    /// A session outlives its access key, which is the only record of who created that key.
    fn has_deleted_key(&self, lineage: &[String]) -> bool {
        lineage.iter().any(|entry| is_long_term_key_id(entry) && self.access_key(entry).is_none())
    }

    /// Returns a lineage and, transitively, the creators of the users and credentials in it.
    fn origins(&self, lineage: &[String]) -> BTreeSet<String> {
        let sign_in = self.sign_in_creators(lineage);
        let mut pending: Vec<&str> = lineage.iter().chain(sign_in).map(String::as_str).collect();
        let mut found = BTreeSet::new();
        while let Some(entry) = pending.pop() {
            let entry = entry.strip_prefix(INHERITED_PREFIX).unwrap_or(entry);
            if found.len() >= ORIGINS_MAX {
                found.insert(UNKNOWN.to_owned());
                break;
            }
            if entry.is_empty() || !found.insert(entry.to_owned()) {
                continue;
            }
            if let Some(key) = self.access_key(entry) {
                pending.extend(key.creators.iter().map(String::as_str));
            } else if let Some(user) = self.user_by_id(entry) {
                let creator = entity_of(&user.created_by);
                pending.push(if creator == self.id().as_str() { ROOT_ENTITY } else { creator });
                pending.extend(user.origins.iter().map(String::as_str));
            }
        }
        found
    }

    /// Returns the creators of the password, passkeys or identity provider behind a sign-in.
    fn sign_in_creators(&self, lineage: &[String]) -> Vec<&String> {
        let session = sign_in_session_name(lineage).and_then(|name| self.sign_in_session(&name, 0));
        let Some(session) = session else { return Vec::new() };
        let mut creators = vec![&session.entity];
        if let Some(user) = self.user_name(&session.entity) {
            let login = self.resource(ResourceKind::LoginProfile, user);
            creators.extend(login.iter().flat_map(|login| &login.value.creators));
            creators.extend(self.sign_in_state(user).iter().flat_map(|s| &s.password_creators));
            creators.extend(self.passkeys(user).iter().flat_map(|passkey| &passkey.creators));
        }
        let provider = self.sign_in_providers().find(|(stored, _)| stored.name == session.provider);
        creators.extend(provider.and_then(|(_, p)| self.provider_creators(&p.arn)).unwrap_or(&[]));
        creators
    }

    /// Returns the creators of the identity provider with this ARN, if it exists.
    fn provider_creators(&self, arn: &str) -> Option<&[String]> {
        let find = |kind: ResourceKind| {
            self.resources(kind).find(|stored| kind.arn(self, "", &stored.value.name) == arn)
        };
        let found = find(ResourceKind::OidcProvider).or_else(|| find(ResourceKind::SamlProvider));
        found.map(|stored| stored.value.creators.as_slice())
    }

    /// Returns the users behind the identity provider or instance that started a role session. The
    /// session's lineage does not name them. They are unknown once the provider or instance has
    /// been deleted, or the session has assumed another role of this account.
    pub fn workload_creators(&self, caller: &CallerRef) -> Vec<String> {
        // An entry of another account has the form `ACCOUNT/ID`.
        let is_workload = caller.kind == caller_kind::SESSION
            && sign_in_session_name(&caller.lineage).is_none()
            && !caller.lineage.iter().any(|entry| is_user(entry) || entry.contains('/'));
        let creators = match &caller.federation {
            Some(federation) => self.provider_creators(&federation.provider),
            None if is_workload && caller.lineage.is_empty() => {
                let instance = self.resource(ResourceKind::Instance, &caller.session);
                instance.map(|stored| stored.value.creators.as_slice())
            }
            None => None,
        };
        match creators {
            Some(creators) => self.condensed_creators(creators),
            None if is_workload => vec![inherited(UNKNOWN)],
            None => Vec::new(),
        }
    }
}
