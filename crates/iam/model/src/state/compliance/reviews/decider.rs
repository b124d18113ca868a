//! Separation of duties: which items a caller can decide, whatever its policies allow.

use super::Entry;
use crate::{
    AccountState, CallerRef, ResolvedCaller,
    ids::entity_of,
    record::{compliance::reviews::Review, node_local::ROOT_ENTITY},
    state::{caller::origins::Origins, node_local::status::QuarantineSubject},
};

/// A caller, together with everyone who may be acting through its credentials.
#[derive(Debug)]
pub struct Decider<'a> {
    account: &'a AccountState,
    /// The unique ID of the caller's user or role, or [`ROOT_ENTITY`].
    id: String,
    origins: Origins,
}

impl<'a> Decider<'a> {
    /// Traces the origins of a caller's credentials.
    pub fn new(account: &'a AccountState, caller: &CallerRef, resolved: &ResolvedCaller) -> Self {
        let subject = QuarantineSubject::from_caller(caller, resolved);
        let id = if subject.is_root { ROOT_ENTITY } else { subject.entity }.to_owned();
        Self { account, id, origins: Origins::trace(account, subject.child_lineage()) }
    }

    /// Returns the reason why the caller cannot decide `entry`, or `None` if it can.
    pub fn objection(&self, review: &Review, entry: &Entry) -> Option<String> {
        let id = &entry.item.id;
        let objection = if let Some(conflict) = self.origins.conflict(id) {
            conflict
        } else if self.is_trusted_by(id) {
            "its trust policy names you, or an identity that created your credentials"
        } else {
            let other = entry.reviewer(review).filter(|reviewer| reviewer.id != self.id)?;
            return Some(format!("it is assigned to {}", other.arn));
        };
        Some(objection.to_owned())
    }

    fn is_trusted_by(&self, role_id: &str) -> bool {
        let role = self.account.reviewed_role(role_id);
        role.iter()
            .flat_map(|role| &role.trusted)
            .any(|trusted| self.origins.contains(entity_of(&trusted.id)))
    }
}
