//! Imports node-local quarantines and session revocations into the account's Raft log, and lifts
//! quarantines.

use super::{ApplyContext, ApplyResult};
use crate::{
    AccountState, CallerRef, Key, Reply, ResolvedCaller,
    command::{ImportLocalRecords, LiftQuarantine, caller_kind},
    node_local::{
        LIFTS_PER_COMMAND_MAX, Lift, QUARANTINE_MILLIS_MAX, QuarantineSubject, SessionRevocation,
        check_can_lift, check_quarantine, find_quarantine, is_quarantine_obsolete,
        is_revocation_obsolete, is_session_revoked,
    },
    rejection::{Rejection, RejectionKind},
};

/// Rejects a caller that is covered by a previously imported quarantine or session revocation.
/// `time` is the log entry's timestamp.
pub(super) fn check_not_quarantined_or_revoked(
    account: &AccountState,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
    time: u64,
) -> Result<(), Rejection> {
    if let Some(q) = find_quarantine(
        None,
        account,
        &QuarantineSubject::from_caller(caller, resolved),
        time,
        &|_| true,
    ) {
        return Err(Rejection::new(
            RejectionKind::Quarantined,
            format!("The caller is quarantined by {}: {}", q.id, q.reason),
        ));
    }
    // The leader validated each revocation time before importing it, so all of them apply here.
    if caller.kind == caller_kind::SESSION
        && is_session_revoked(None, account, &caller.id, caller.issued, u64::MAX, &|_| true)
    {
        return Err(Rejection::new(
            RejectionKind::SessionRevoked,
            "The session has been revoked: it was issued before the role's session revocation \
             time.",
        ));
    }
    Ok(())
}

/// Checks that the caller is allowed to lift every quarantine in the command.
pub(super) fn check_lift(
    command: &LiftQuarantine,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
) -> Result<(), Rejection> {
    let lifter = QuarantineSubject::from_caller(caller, resolved);
    command.quarantines.iter().try_for_each(|q| check_can_lift(q, &lifter, command.by_operator))
}

impl ApplyContext<'_> {
    /// Imports the node-local records that the leader has received. Skips records that are already
    /// imported, lifted, expired or invalid.
    pub(super) fn import_local_records(&mut self, c: &ImportLocalRecords) -> Reply {
        let time = self.time.min(c.expiry_time.unwrap_or(u64::MAX));
        let (mut imported, mut withdrawn) = (Vec::new(), Vec::new());
        for quarantine in &c.quarantines {
            let id = quarantine.id.as_str();
            let is_valid =
                check_quarantine(quarantine).is_ok() && quarantine.account == self.account_id;
            let is_newer = self.account.imported.get(id).is_none_or(|q| **q < *quarantine);
            let is_expired = is_quarantine_obsolete(quarantine.until, time);
            if is_valid && is_newer && !is_expired && !self.account.lifted.contains_key(id) {
                self.changes
                    .put(Key::ImportedQuarantine(self.account_id, id.to_owned()), quarantine);
                imported.push(quarantine);
            }
        }
        for id in &c.withdrawn {
            if self.account.has_imported(id) && !c.quarantines.iter().any(|q| q.id == *id) {
                self.changes.delete(Key::ImportedQuarantine(self.account_id, id.clone()));
                withdrawn.push(id.as_str());
            }
        }
        self.update_sink_suspensions(&imported, &withdrawn);
        for revocation in &c.revocations {
            let is_newer = self
                .account
                .revocations
                .get(revocation.role.as_str())
                .is_none_or(|v| **v < *revocation);
            if is_newer && !revocation.role.is_empty() && !self.can_forget(revocation) {
                self.changes.put(
                    Key::SessionRevocation(self.account_id, revocation.role.clone()),
                    revocation,
                );
            }
        }
        self.delete_expired(time);
        Reply::Done(true)
    }

    /// Lifts quarantines by ID, so that one created after the caller's read is not affected.
    pub(super) fn lift_quarantine(&mut self, c: &LiftQuarantine, access_key: &str) -> ApplyResult {
        if !(1..=LIFTS_PER_COMMAND_MAX).contains(&c.quarantines.len()) {
            return Err(Rejection::invalid(format!(
                "A request must lift between 1 and {LIFTS_PER_COMMAND_MAX} quarantines."
            )));
        }
        for quarantine in &c.quarantines {
            check_quarantine(quarantine)?;
            if quarantine.account != self.account_id {
                return Err(Rejection::invalid(format!(
                    "The quarantine {} belongs to another account.",
                    quarantine.id
                )));
            }
            if self.account.lifted.contains_key(quarantine.id.as_str()) {
                continue;
            }
            let id = quarantine.id.clone();
            // Cap the expiry at the latest that a node could have set. Otherwise the lift record
            // could be kept forever.
            let until = quarantine.until.min(self.time.saturating_add(2 * QUARANTINE_MILLIS_MAX));
            let lift = Lift { until, time: self.time, access_key: access_key.to_owned() };
            self.changes.put(Key::Lift(self.account_id, id.clone()), &lift);
            if self.account.imported.contains_key(id.as_str()) {
                self.changes.delete(Key::ImportedQuarantine(self.account_id, id));
            }
        }
        let lifted: Vec<&str> = c.quarantines.iter().map(|q| q.id.as_str()).collect();
        self.update_sink_suspensions(&[], &lifted);
        Ok(Reply::Done(true))
    }

    /// A revocation is kept as long as its role, because the Raft group's time may be ahead, and
    /// the revoked sessions would be valid again after a reset.
    fn can_forget(&self, revocation: &SessionRevocation) -> bool {
        !self.account.has_role(&revocation.role)
            && is_revocation_obsolete(revocation.before, self.time)
    }

    fn delete_expired(&mut self, time: u64) {
        let (account, number) = (self.account, self.account_id);
        let tombstones = |keys: Vec<Key>| keys.into_iter().map(|key| (key, None));
        let lifted = account.lifted.iter().filter(|(_, l)| is_quarantine_obsolete(l.until, time));
        let lifted = lifted.map(|(id, _)| Key::Lift(number, id.to_string())).collect();
        let imported =
            account.imported.iter().filter(|(_, q)| is_quarantine_obsolete(q.until, time));
        let imported =
            imported.map(|(id, _)| Key::ImportedQuarantine(number, id.to_string())).collect();
        let revocations = account.revocations.iter().filter(|(_, v)| self.can_forget(v));
        let revocations =
            revocations.map(|(role, _)| Key::SessionRevocation(number, role.to_string())).collect();
        let writes = &mut self.changes.writes;
        for (key, value) in
            tombstones(lifted).chain(tombstones(imported)).chain(tombstones(revocations))
        {
            if !writes.iter().any(|(other, _)| *other == key) {
                writes.push((key, value));
            }
        }
    }
}
