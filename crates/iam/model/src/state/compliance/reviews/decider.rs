//! Separation of duties: which items a caller can decide, whatever its policies allow.

use std::collections::BTreeSet;

use super::Entry;
use crate::{
    AccountState, CallerRef, ResolvedCaller,
    record::{compliance::reviews::Review, node_local::ROOT_ENTITY},
    state::node_local::status::QuarantineSubject,
};

/// A caller, together with everyone who may be acting through its credentials.
#[derive(Debug)]
pub struct Decider<'a> {
    account: &'a AccountState,
    /// The unique ID of the caller's user or role, or [`ROOT_ENTITY`].
    id: String,
    /// The principals and access keys that the caller's credentials derive from.
    lineage: Vec<String>,
    /// The lineage, and the creators of the users and credentials in it.
    origins: BTreeSet<String>,
}

impl<'a> Decider<'a> {
    /// Traces the origins of a caller's credentials.
    pub fn new(account: &'a AccountState, caller: &CallerRef, resolved: &ResolvedCaller) -> Self {
        let subject = QuarantineSubject::from_caller(caller, resolved);
        let id = if subject.is_root { ROOT_ENTITY } else { subject.entity }.to_owned();
        let lineage = subject.child_lineage();
        Self { account, id, origins: account.origins(&lineage), lineage }
    }

    /// Returns the reason why the caller cannot decide `entry`, or `None` if it can.
    pub fn objection(&self, review: &Review, entry: &Entry) -> Option<String> {
        let id = &entry.item.id;
        let objection = if self.lineage.contains(id) {
            "it is your own access"
        } else if self.origins.contains(id) {
            "that identity created your user or credentials, directly or indirectly"
        } else if self.is_trusted_by(id) {
            "its trust policy names you, or an identity that created your credentials"
        } else if !self.account.is_traceable(&self.lineage, &self.origins) {
            "the origin of your credentials cannot be traced; use new credentials"
        } else {
            let other = entry.reviewer(review).filter(|reviewer| reviewer.id != self.id)?;
            return Some(format!("it is assigned to {}", other.arn));
        };
        Some(objection.to_owned())
    }

    fn is_trusted_by(&self, role_id: &str) -> bool {
        let role = self.account.reviewed_role(role_id);
        role.iter().flat_map(|role| &role.trusted).any(|trusted| {
            // A session is named as `ROLE_ID:NAME`.
            let id = trusted.id.split(':').next().unwrap_or_default();
            self.origins.contains(id)
        })
    }
}
