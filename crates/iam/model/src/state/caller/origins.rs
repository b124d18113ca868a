//! Finds everyone who may be acting through a caller's credentials, for separation of duties.
//!
//! A credential names the access keys that created it, but those can be deleted later. It therefore
//! also records the users behind them, with a prefix that keeps quarantines from matching.

use std::collections::BTreeSet;

use crate::{
    AccountState, ResourceKind,
    record::{node_local::ROOT_ENTITY, sign_in::sign_in_session_name},
};

/// Prefix of a creator that is inherited from the credentials that created this one.
const INHERITED_PREFIX: &str = "origin:";
/// Maximum number of inherited creators of one credential.
const INHERITED_MAX: usize = 64;
/// Maximum number of entries that one search visits.
const ORIGINS_MAX: usize = 1_024;
/// Replaces the origins that exceed a limit.
const UNKNOWN: &str = "unknown";

/// Returns `true` for the root user or an IAM user of this account.
pub(crate) fn is_user(entry: &str) -> bool {
    entry == ROOT_ENTITY || entry.starts_with("AIDA")
}

fn to_inherited(origins: &BTreeSet<String>) -> Vec<String> {
    let all = origins.iter().map(String::as_str);
    let mut inherited: Vec<_> =
        all.filter(|origin| is_user(origin) || *origin == UNKNOWN).collect();
    if inherited.len() > INHERITED_MAX {
        inherited = vec![UNKNOWN];
    }
    inherited.into_iter().map(|origin| format!("{INHERITED_PREFIX}{origin}")).collect()
}

impl AccountState {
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
        lineage.iter().any(|entry| entry.starts_with("AKIA") && self.access_key(entry).is_none())
    }

    /// Returns `true` if `origins`, the [origins](Self::origins) of `lineage`, are complete.
    pub(crate) fn is_traceable(&self, lineage: &[String], origins: &BTreeSet<String>) -> bool {
        !origins.contains(UNKNOWN) && !self.has_deleted_key(lineage)
    }

    /// Returns a lineage and, transitively, the creators of the users and credentials in it.
    pub(crate) fn origins(&self, lineage: &[String]) -> BTreeSet<String> {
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
                let creator = user.created_by.split(':').next().unwrap_or_default();
                pending.push(if creator == self.id().as_str() { ROOT_ENTITY } else { creator });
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
        if let Some((_, provider)) = provider {
            for kind in [ResourceKind::OidcProvider, ResourceKind::SamlProvider] {
                let mut all = self.resources(kind).map(|stored| &stored.value);
                let found = all.find(|stored| kind.arn(self, "", &stored.name) == provider.arn);
                creators.extend(found.into_iter().flat_map(|stored| &stored.creators));
            }
        }
        creators
    }
}
