//! Imports node-local quarantines and session revocations into the account's Raft log, and lifts
//! quarantines.

mod releases;

use std::{cell::LazyCell, collections::BTreeMap, sync::Arc};

use super::{Apply, ApplyContext, ApplyResult};
use crate::{
    AccountState, Key, Rejection, Reply, RequiredPermission, TargetResource,
    record::{
        node_local::{Lift, QUARANTINE_MILLIS_MAX, Quarantine, SessionRevocation},
        version::SAFE_DEFAULTS_VERSION,
    },
    state::node_local::{
        LAST_USED_MILLIS_MAX, NodeLocalState, is_quarantine_obsolete, is_revocation_obsolete,
        rules::{LIFTS_PER_COMMAND_MAX, NODE_MAX, check_quarantine},
        status::{Claim, ClaimFilter},
    },
};

/// How long the lift of an open-ended quarantine is kept, in milliseconds. Such a quarantine never
/// expires by itself, so a node that was offline must still find the lift when it returns.
const OPEN_ENDED_LIFT_MILLIS: u64 = LAST_USED_MILLIS_MAX;

impl Apply for ImportLocalRecords {
    fn permissions(&self, _: &AccountState) -> Vec<RequiredPermission> {
        Vec::new()
    }

    /// Imports the node-local records that the leader has received. Skips records that are already
    /// imported, lifted, expired or invalid.
    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let time = cx.time.min(self.expiry_time.unwrap_or(u64::MAX));
        let (mut imported, mut withdrawn) = (Vec::new(), Vec::new());
        for quarantine in &self.quarantines {
            let id = quarantine.id.as_str();
            let is_valid = check_quarantine(quarantine).is_ok()
                && quarantine.account == cx.account_id
                && (cx.version >= SAFE_DEFAULTS_VERSION || !quarantine.is_open_ended());
            let is_newer = cx.account.imported.get(id).is_none_or(|q| **q < *quarantine);
            let is_expired = is_quarantine_obsolete(quarantine.until, time);
            if is_valid && is_newer && !is_expired && !cx.account.lifted.contains_key(id) {
                cx.changes.put(Key::ImportedQuarantine(cx.account_id, id.to_owned()), quarantine);
                imported.push(quarantine);
            }
        }
        for id in &self.withdrawn {
            if cx.account.has_imported(id) && !self.quarantines.iter().any(|q| q.id == *id) {
                cx.changes.delete(Key::ImportedQuarantine(cx.account_id, id.clone()));
                withdrawn.push(id.as_str());
            }
        }
        cx.update_sink_suspensions(&imported, &withdrawn);
        for revocation in &self.revocations {
            let is_newer = cx
                .account
                .revocations
                .get(revocation.role.as_str())
                .is_none_or(|v| **v < *revocation);
            if is_newer && !revocation.role.is_empty() && !cx.can_forget(revocation) {
                cx.changes.put(
                    Key::SessionRevocation(cx.account_id, revocation.role.clone()),
                    revocation,
                );
            }
        }
        if let Some(now) = self.review_time {
            cx.release_quarantines(&self.released);
            cx.review_quarantined_keys(now);
        }
        cx.delete_expired(time);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl Apply for LiftQuarantine {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        self.quarantines.iter().map(|quarantine| lift_permission(account, quarantine)).collect()
    }

    /// Lifts quarantines by ID, so that one created after the caller's read is not affected.
    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        if !(1..=LIFTS_PER_COMMAND_MAX).contains(&self.quarantines.len()) {
            return Err(Rejection::invalid(format!(
                "A request must lift between 1 and {LIFTS_PER_COMMAND_MAX} quarantines."
            )));
        }
        for quarantine in &self.quarantines {
            check_quarantine(quarantine)?;
            if quarantine.account != cx.account_id {
                return Err(Rejection::invalid(format!(
                    "The quarantine {} belongs to another account.",
                    quarantine.id
                )));
            }
            if cx.account.lifted.contains_key(quarantine.id.as_str()) {
                continue;
            }
            cx.lift(quarantine);
        }
        let lifted: Vec<&str> = self.quarantines.iter().map(|q| q.id.as_str()).collect();
        cx.update_sink_suspensions(&[], &lifted);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// Imports node-local records into an account's Raft log. Only the cluster itself can propose
    /// this.
    ImportLocalRecords {
        /// Quarantines to import.
        quarantines: Vec<Quarantine> = (message, repeated, tag = "1");
        /// Session revocations to import.
        revocations: Vec<SessionRevocation> = (message, repeated, tag = "2");
        /// IDs of imported quarantines to remove because they are void.
        withdrawn: Vec<String> = (string, repeated, tag = "3");
        /// The latest time by which quarantines and lifts expire, in milliseconds since the Unix
        /// epoch. The Raft group's time may be ahead.
        expiry_time: Option<u64> = (uint64, optional, tag = "4");
        /// The leader's time, in milliseconds since the Unix epoch. If it is set, the command
        /// also releases the open-ended quarantines of deleted access keys.
        review_time: Option<u64> = (uint64, optional, tag = "5");
        /// IDs of quarantines to lift because their access keys and sessions are gone.
        released: Vec<String> = (string, repeated, tag = "6");
    }

    /// Lifts quarantines.
    LiftQuarantine {
        /// The quarantines to lift, as the caller read them.
        quarantines: Vec<Quarantine> = (message, repeated, tag = "1");
        /// `true` if the caller is a cluster operator, or manages the account's organization. The
        /// proposing leader verifies this in the directory.
        outranks_account: bool = (bool, tag = "2");
    }
}

impl LiftQuarantine {
    /// Returns the first apply version that has this command.
    pub(crate) fn version(&self) -> u32 {
        let has_open_ended = self.quarantines.iter().any(Quarantine::is_open_ended);
        if has_open_ended { SAFE_DEFAULTS_VERSION } else { 1 }
    }
}

fn lift_permission(account: &AccountState, quarantine: &Quarantine) -> RequiredPermission {
    let arn = quarantine.target.as_ref().map_or_default(|t| t.arn.as_str());
    RequiredPermission::new("tidegate:LiftQuarantine", TargetResource::entity_by_arn(account, arn))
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

impl ImportLocalRecords {
    /// Returns the first apply version that has this command.
    pub(crate) fn version(&self) -> u32 {
        if self.review_time.is_some() { SAFE_DEFAULTS_VERSION } else { 1 }
    }

    /// Returns a command that imports an account's outstanding node-local records, at most
    /// `limit` of each kind, or `None` if there are none.
    pub fn pending(
        account: &AccountState,
        local: &NodeLocalState,
        now: u64,
        limit: usize,
        is_trusted: ClaimFilter<'_>,
    ) -> Option<Self> {
        let number = account.id().as_u64();
        let imported_by_writer = LazyCell::new(|| {
            let mut by_writer = BTreeMap::<u64, usize>::new();
            for imported in account.imported.values() {
                *by_writer.entry(imported.node).or_default() += 1;
            }
            by_writer
        });
        let should_import = |q: &&Arc<Quarantine>| {
            // Another writer's copy can extend a quarantine but cannot change its target or rank.
            let extends = |existing: &Arc<Quarantine>| {
                existing.until < q.until
                    && !existing.key_deleted
                    && existing.issuer_account() == q.issuer_account()
                    && (&existing.target, existing.excludes_root) == (&q.target, q.excludes_root)
            };
            account.imported.get(q.id.as_str()).is_none_or(extends)
                && q.is_active(now)
                && !account.has_lifted(&q.id)
                && imported_by_writer.get(&q.node).is_none_or(|count| *count < NODE_MAX)
                && is_trusted(Claim::Quarantine(q))
        };
        let quarantines = local.quarantines_of(number).filter(should_import);
        let mut quarantines = fit_in_entry(quarantines.take(limit));
        quarantines.sort_by(|a, b| (&a.id, b).cmp(&(&b.id, a)));
        quarantines.dedup_by(|b, a| a.id == b.id);
        let withdrawn = account.imported.values().filter(|q| !is_trusted(Claim::Imported(q)));
        let withdrawn: Vec<_> = withdrawn.take(limit).map(|q| q.id.clone()).collect();
        let revocations = local.revocations_of(number, now, is_trusted).filter(|v| {
            let newer =
                account.revocations.get(v.role.as_str()).is_none_or(|existing| existing < *v);
            newer && !is_revocation_obsolete(v.before, now)
        });
        let revocations = fit_in_entry(revocations.take(limit));
        let has_changes =
            !(quarantines.is_empty() && revocations.is_empty() && withdrawn.is_empty());
        let expiry_time = Some(now);
        has_changes.then_some(Self {
            quarantines,
            revocations,
            withdrawn,
            expiry_time,
            ..Self::default()
        })
    }
}

impl ApplyContext<'_> {
    fn lift(&mut self, quarantine: &Quarantine) {
        let until = if quarantine.is_open_ended() {
            self.time.saturating_add(OPEN_ENDED_LIFT_MILLIS)
        } else {
            // Cap the expiry at the latest that a node could have set. Otherwise the lift record
            // could be kept forever.
            quarantine.until.min(self.time.saturating_add(2 * QUARANTINE_MILLIS_MAX))
        };
        let id = quarantine.id.clone();
        let lift = Lift { until, time: self.time, access_key: self.access_key.to_owned() };
        self.changes.put(Key::Lift(self.account_id, id.clone()), &lift);
        if self.account.has_imported(&id) {
            self.changes.delete(Key::ImportedQuarantine(self.account_id, id));
        }
    }

    /// Returns `true` if this command already changes `key`.
    fn has_written(&self, key: &Key) -> bool {
        self.changes.writes.iter().any(|(other, _)| other == key)
    }

    /// A revocation is kept as long as its role, because the Raft group's time may be ahead, and
    /// the revoked sessions would be valid again after a reset.
    fn can_forget(&self, revocation: &SessionRevocation) -> bool {
        !self.account.has_role(&revocation.role)
            && is_revocation_obsolete(revocation.before, self.time)
    }

    fn delete_expired(&mut self, time: u64) {
        let (account, number) = (self.account, self.account_id);
        let lifted = account.lifted.iter().filter(|(_, l)| is_quarantine_obsolete(l.until, time));
        let lifted = lifted.map(|(id, _)| Key::Lift(number, id.to_string()));
        // Deleting the import of a released quarantine would revive its node-local copies.
        let imported = account.imported.iter();
        let imported =
            imported.filter(|(_, q)| !q.key_deleted && is_quarantine_obsolete(q.until, time));
        let imported = imported.map(|(id, _)| Key::ImportedQuarantine(number, id.to_string()));
        let revocations = account.revocations.iter().filter(|(_, v)| self.can_forget(v));
        let revocations =
            revocations.map(|(role, _)| Key::SessionRevocation(number, role.to_string()));
        let expired: Vec<Key> = lifted.chain(imported).chain(revocations).collect();
        for key in expired {
            if !self.has_written(&key) {
                self.changes.delete(key);
            }
        }
    }
}
