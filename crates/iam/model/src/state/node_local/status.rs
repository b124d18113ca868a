//! Combines node-local records with a Raft group's imports and lifts to determine which callers are
//! currently denied.

use std::sync::Arc;

use tidegate_policy::PrincipalKind;
use tidegate_replica::{NodeId, lattice::TwoPhaseSet};

use super::{NodeLocalState, times::Timestamped};
use crate::{
    AccountState, CallerRef, DirectoryState, ResolvedCaller,
    record::node_local::{
        CLOCK_SKEW_MAX_MILLIS, Quarantine, ROOT_ENTITY, SessionRevocation, Target,
        checkpoint::UNTRACKED_USE, target_kind,
    },
};

/// The root user's entry in a lineage.
const ROOT_IN_LINEAGE: &str = "root";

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

/// Returns `true` if [`quarantine_claims`] has any items. Every request checks this first, because
/// that iterator is costly to build even if it is empty.
pub fn has_quarantines(local: Option<&NodeLocalState>, account: &AccountState) -> bool {
    local.is_some_and(|l| l.quarantines.contains_key(&account.id().as_u64()))
        || !account.imported.is_empty()
}

/// Returns `true` if a quarantine no longer applies because the node that wrote it is revoked.
///
/// It stays in effect until an operator lifts that node's quarantines. The exception is one of a
/// principal in the operator's account, which could prevent just that.
pub fn is_void(directory: &DirectoryState, quarantine: &Quarantine) -> bool {
    let is_against_operator = || {
        directory.cluster().is_some_and(|cluster| cluster.operator == quarantine.account)
            && quarantine.tenant().is_none()
    };
    let mut keys = directory.signing_keys_of(quarantine.node);
    keys.any(|key| key.revoked && (key.quarantines_lifted || is_against_operator()))
}

/// Returns an account's node-local and imported quarantines, without the node-local copies that
/// are [superseded](AccountState::superseding_quarantine).
pub fn quarantine_claims<'a>(
    local: Option<&'a NodeLocalState>,
    account: &'a AccountState,
) -> impl Iterator<Item = (&'a Arc<Quarantine>, Claim<'a>)> {
    let written = local.into_iter().flat_map(|r| r.quarantines_of(account.id().as_u64()));
    written
        .filter(|q| account.superseding_quarantine(q).is_none())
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
    if !has_quarantines(local, account) {
        return None;
    }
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

/// A caller or principal to check against quarantines.
#[derive(Clone, Copy, Debug)]
pub struct QuarantineSubject<'a> {
    pub account: u64,
    pub is_root: bool,
    /// Unique ID of the user or role, or empty for the root user.
    pub entity: &'a str,
    /// The access key that signed the request, or empty when checking a principal.
    pub access_key: &'a str,
    /// The principals and access keys that the session derives from.
    pub lineage: &'a [String],
}

impl<'a> QuarantineSubject<'a> {
    /// Creates a subject from a resolved caller.
    pub fn from_caller(reference: &'a CallerRef, resolved: &'a ResolvedCaller) -> Self {
        Self {
            account: reference.account,
            is_root: is_root(resolved),
            entity: &resolved.principal.entity_id,
            access_key: &reference.access_key,
            lineage: &reference.lineage,
        }
    }

    /// Creates a subject for a principal, independent of any credential.
    pub fn from_principal(account: u64, resolved: &'a ResolvedCaller) -> Self {
        let entity = &resolved.principal.entity_id;
        Self { account, is_root: is_root(resolved), entity, access_key: "", lineage: &[] }
    }

    /// Returns the lineage of a session created by this subject.
    pub fn child_lineage(&self) -> Vec<String> {
        let own = if self.is_root { ROOT_IN_LINEAGE } else { self.entity };
        let own = [own, self.access_key].map(str::to_owned);
        let mut lineage: Vec<String> = self.lineage.iter().cloned().chain(own).collect();
        lineage.sort();
        lineage.dedup();
        lineage
    }

    fn matches_id(&self, id: &str) -> bool {
        self.entity == id || self.access_key == id || self.lineage.iter().any(|l| l == id)
    }
}

fn is_root(resolved: &ResolvedCaller) -> bool {
    resolved.principal.kind == PrincipalKind::Root
}

impl Target {
    /// Returns `true` if `subject` is the target or a session derived from it.
    pub fn covers(&self, subject: &QuarantineSubject<'_>) -> bool {
        match self.kind {
            target_kind::ACCOUNT => true,
            target_kind::ROOT_IN_LINEAGE => {
                subject.is_root || subject.lineage.iter().any(|l| l == ROOT_IN_LINEAGE)
            }
            target_kind::PRINCIPAL | target_kind::ACCESS_KEY => {
                !self.id.is_empty() && subject.matches_id(&self.id)
            }
            // A tenant is matched through the directory. A kind from a newer build matches nothing.
            _ => false,
        }
    }
}

impl Quarantine {
    /// Returns `true` if the quarantine applies to `subject` while it is active.
    pub fn covers(&self, subject: &QuarantineSubject<'_>) -> bool {
        self.account == subject.account
            && !(self.excludes_root && subject.is_root)
            && self.target.as_ref().is_some_and(|t| t.covers(subject))
    }
}

impl AccountState {
    /// Returns `true` if the quarantine with this ID was lifted.
    pub fn has_lifted(&self, id: &str) -> bool {
        self.lifted.contains_key(id)
    }

    /// Returns when the quarantine with this ID was lifted, in milliseconds since the Unix epoch.
    pub fn lifted_at(&self, id: &str) -> Option<u64> {
        self.lifted.get(id).map(|lift| lift.time)
    }

    /// Returns the imported copy that replaces a node's open-ended quarantine, because its access
    /// key has been deleted.
    pub fn superseding_quarantine(&self, written: &Quarantine) -> Option<&Arc<Quarantine>> {
        if !written.is_open_ended() {
            return None;
        }
        self.imported.get(written.id.as_str()).filter(|imported| {
            imported.key_deleted
                && imported.target == written.target
                && imported.excludes_root == written.excludes_root
        })
    }

    /// Returns the IDs of the lifted quarantines.
    pub fn lifted_quarantines(&self) -> impl Iterator<Item = &str> {
        self.lifted.keys().map(|id| &**id)
    }

    /// Returns `true` if the access key, role or other entity that a last-used record refers to
    /// exists.
    pub fn has_credential(&self, id: &str) -> bool {
        let has_entity = |id: &str| self.user_ids.contains_key(id) || self.has_role(id);
        // Per-service records are named by the entity's unique ID, a slash and the service.
        match id.split_once('/') {
            Some((entity, _)) => entity == ROOT_ENTITY || has_entity(entity),
            None => id == UNTRACKED_USE || self.access_key(id).is_some() || has_entity(id),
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
}
