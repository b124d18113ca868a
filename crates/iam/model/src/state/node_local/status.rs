//! Combines node-local records with a Raft group's imports and lifts to determine which callers are
//! currently denied.

use std::{cell::LazyCell, collections::BTreeMap, sync::Arc};

use tidegate_replica::{NodeId, lattice::TwoPhaseSet};

use super::{
    CLOCK_SKEW_MAX_MILLIS, NODE_MAX, NodeLocalState, Quarantine, QuarantineSubject, ROOT_ENTITY,
    SessionRevocation, is_revocation_obsolete, times::Timestamped,
};
use crate::{AccountState, command::ImportLocalRecords};

/// A quarantine or session revocation that a node has written for an account.
#[derive(Clone, Copy, Debug)]
pub enum Claim<'a> {
    /// A quarantine from a node-local log. Its `node` field identifies the writer.
    Quarantine(&'a Quarantine),
    /// A quarantine that the account's Raft group has imported.
    Imported(&'a Quarantine),
    /// A session revocation and the node that wrote it.
    SessionRevocation(NodeId, &'a SessionRevocation),
}

/// A predicate that returns `true` if a claim is trusted. Claims are filtered on read because
/// merging must produce the same state on every node.
pub type ClaimFilter<'a> = &'a dyn Fn(Claim<'_>) -> bool;

/// Returns an account's node-local and imported quarantines.
pub fn quarantine_claims<'a>(
    local: Option<&'a NodeLocalState>,
    account: &'a AccountState,
) -> impl Iterator<Item = (&'a Arc<Quarantine>, Claim<'a>)> {
    let written = local.into_iter().flat_map(|r| r.quarantines_of(account.id().as_u64()));
    written
        .map(|q| (q, Claim::Quarantine(q)))
        .chain(account.imported.values().map(|q| (q, Claim::Imported(q))))
}

/// Returns the account's quarantines that are active at `now`: the node-local and imported ones
/// that are neither lifted nor expired. The result does not depend on whether a quarantine or its
/// lift arrived first.
///
/// Pass `None` for `local` to consider only imported quarantines. `apply` must do so, because
/// voters receive node-local records at different times.
pub fn active_quarantines<'a>(
    local: Option<&'a NodeLocalState>,
    account: &'a AccountState,
    now: u64,
    is_trusted: ClaimFilter<'_>,
) -> Vec<&'a Arc<Quarantine>> {
    let mut active: Vec<_> = quarantine_claims(local, account)
        .filter(|(_, claim)| is_trusted(*claim))
        .map(|(q, _)| q)
        .collect();
    if active.is_empty() {
        return active;
    }
    let mut set = TwoPhaseSet::default();
    for quarantine in &active {
        set.add(quarantine.id.as_str());
    }
    set.remove(account.lifted.keys().map(|id| &**id));
    active.retain(|q| set.contains(&q.id.as_str()) && q.is_active(now));
    // Of several copies of a quarantine, including the imported one, the longest wins.
    active.sort_by(|a, b| (&a.id, &a.target, b).cmp(&(&b.id, &b.target, a)));
    active.dedup_by(|b, a| a.id == b.id && a.target == b.target);
    active
}

/// Returns the active quarantine that covers `subject` and expires last.
pub fn find_quarantine<'a>(
    local: Option<&'a NodeLocalState>,
    account: &'a AccountState,
    subject: &QuarantineSubject<'_>,
    now: u64,
    is_trusted: ClaimFilter<'_>,
) -> Option<&'a Arc<Quarantine>> {
    // Check trust last, because few quarantines cover any given subject.
    let matching = quarantine_claims(local, account).filter(|(q, claim)| {
        q.covers(subject) && q.is_active(now) && !account.has_lifted(&q.id) && is_trusted(*claim)
    });
    matching.map(|(q, _)| q).max()
}

/// Returns the role's session revocation time in milliseconds since the Unix epoch, or 0 if there
/// is none.
pub fn revoked_before(
    local: Option<&NodeLocalState>,
    account: &AccountState,
    role: &str,
    now: u64,
    is_trusted: ClaimFilter<'_>,
) -> u64 {
    let written =
        local.map_or(0, |r| r.revoked_before(account.id().as_u64(), role, now, is_trusted));
    let imported =
        account.revocations.get(role).filter(|v| v.is_reached(now)).map_or(0, |v| v.before);
    written.max(imported)
}

/// Returns `true` if a role session was issued before the role's revocation time, allowing for
/// clock skew.
pub fn is_session_revoked(
    local: Option<&NodeLocalState>,
    account: &AccountState,
    role: &str,
    issued: u64,
    now: u64,
    is_trusted: ClaimFilter<'_>,
) -> bool {
    // An import applies even if it is dated ahead, because it has replaced the earlier ones.
    let imported = account.revocations.get(role).map_or(0, |v| v.before);
    let before = revoked_before(local, account, role, now, is_trusted).max(imported);
    before > 0 && issued < before.saturating_add(CLOCK_SKEW_MAX_MILLIS)
}

/// Returns the values that fit in one list's share of an import log entry.
fn fit_in_entry<'a, T: prost::Message + Clone + 'a>(
    values: impl Iterator<Item = &'a Arc<T>>,
) -> Vec<T> {
    let mut remaining: usize = 20 << 10;
    let fits = |value: &&Arc<T>| {
        remaining.checked_sub(value.encoded_len()).inspect(|left| remaining = *left).is_some()
    };
    values.filter(fits).map(|value| T::clone(value)).collect()
}

impl AccountState {
    /// Returns `true` if the quarantine with this ID was lifted.
    pub fn has_lifted(&self, id: &str) -> bool {
        self.lifted.contains_key(id)
    }

    /// Returns the IDs of the lifted quarantines.
    pub fn lifted_quarantines(&self) -> impl Iterator<Item = &str> {
        self.lifted.keys().map(|id| &**id)
    }

    /// Returns `true` if the access key, role or other entity that a last-used record refers to
    /// exists.
    pub fn has_credential(&self, id: &str) -> bool {
        // Per-service records are named by the entity's unique ID, a slash and the service.
        match id.split_once('/') {
            Some((entity, _)) => {
                entity == ROOT_ENTITY
                    || self.user_ids.contains_key(entity)
                    || self.role_ids.contains_key(entity)
            }
            None => {
                id == super::UNTRACKED_USE
                    || self.access_key(id).is_some()
                    || self.user_ids.contains_key(id)
                    || self.role_ids.contains_key(id)
            }
        }
    }

    /// Returns `true` if a role has this unique ID.
    pub fn has_role(&self, id: &str) -> bool {
        self.role_ids.contains_key(id)
    }

    /// Returns `true` if the quarantine with this ID has been imported.
    pub fn has_imported(&self, id: &str) -> bool {
        self.imported.contains_key(id)
    }

    /// Returns the imported quarantine with this ID.
    pub fn imported_quarantine(&self, id: &str) -> Option<&Arc<Quarantine>> {
        self.imported.get(id)
    }

    /// Returns a command that imports this account's outstanding node-local records, at most
    /// `limit` of each kind, or `None` if there are none.
    pub fn pending_import(
        &self,
        local: &NodeLocalState,
        now: u64,
        limit: usize,
        is_trusted: ClaimFilter<'_>,
    ) -> Option<ImportLocalRecords> {
        let number = self.id().as_u64();
        let imported_by_writer = LazyCell::new(|| {
            let mut by_writer = BTreeMap::<u64, usize>::new();
            for imported in self.imported.values() {
                *by_writer.entry(imported.node).or_default() += 1;
            }
            by_writer
        });
        let should_import = |q: &&Arc<Quarantine>| {
            // Another writer's copy can extend a quarantine but cannot change its target.
            let extends = |existing: &Arc<Quarantine>| {
                existing.until < q.until
                    && (&existing.target, existing.excludes_root) == (&q.target, q.excludes_root)
            };
            self.imported.get(q.id.as_str()).is_none_or(extends)
                && q.is_active(now)
                && !self.has_lifted(&q.id)
                && imported_by_writer.get(&q.node).is_none_or(|count| *count < NODE_MAX)
                && is_trusted(Claim::Quarantine(q))
        };
        let quarantines = local.quarantines_of(number).filter(should_import);
        let mut quarantines = fit_in_entry(quarantines.take(limit));
        quarantines.sort_by(|a, b| (&a.id, b).cmp(&(&b.id, a)));
        quarantines.dedup_by(|b, a| a.id == b.id);
        let withdrawn = self.imported.values().filter(|q| !is_trusted(Claim::Imported(q)));
        let withdrawn: Vec<_> = withdrawn.take(limit).map(|q| q.id.clone()).collect();
        let revocations = local.revocations_of(number, now, is_trusted).filter(|v| {
            let newer = self.revocations.get(v.role.as_str()).is_none_or(|existing| existing < *v);
            newer && !is_revocation_obsolete(v.before, now)
        });
        let revocations = fit_in_entry(revocations.take(limit));
        let has_changes =
            !(quarantines.is_empty() && revocations.is_empty() && withdrawn.is_empty());
        has_changes.then_some(ImportLocalRecords {
            quarantines,
            revocations,
            withdrawn,
            expiry_time: Some(now),
        })
    }
}
