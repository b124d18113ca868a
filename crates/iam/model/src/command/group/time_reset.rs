//! Repairs the timestamps that were written while a Raft group's time was ahead.
//!
//! A repair moves each future timestamp back to the time of the reset. The recorded event really
//! happened before the reset, so a revocation or lockout still lasts for its full duration.
//!
//! The operator may be mistaken: the group's time may be right, and the nodes' clocks behind. A
//! repair therefore also ends everything that had expired by the group's time. See
//! `docs/adr/0026-confirm-clocks-with-a-majority-of-voters.md`.

use super::{ApplyToGroup, Changes, GroupResult, LogEntry, origin, records};
use crate::{
    AccountState, DirectoryState, GroupState, Key, Reply,
    command::directory::DirectoryContext,
    record::{
        AccessKey, Account, AccountPlacement, DepartedNode, FormerVoter, Placement, TimeReset,
        mfa::MFA_STEP_MILLIS,
        node_local::{CLOCK_SKEW_MAX_MILLIS, QUARANTINE_MILLIS_MAX, Quarantine, SessionRevocation},
        resource::{Resource, ResourceBody},
        sign_in::{
            DAY_MILLIS, FRESH_MILLIS, SignInState,
            lockout::{LOCK_MILLIS, UNTIL_UNLOCKED},
        },
    },
};

/// Maximum number of records that one command repairs.
pub(crate) const RECORDS_MAX: usize = 256;

messages! {
    /// Repairs some of a Raft group's records for a reset of its time. The reply is `Done(true)`
    /// once none are left; until then, propose the same command again.
    ///
    /// A reset makes two passes. The first leaves the time unchanged, so an interrupted reset
    /// revives nothing. The second moves the time back, and repairs what was written during the
    /// first.
    ///
    /// The caller may belong to another Raft group, so the proposing leader authorizes it.
    #[derive(Copy)]
    ResetTime {
        /// When the operator requested the reset, in milliseconds since the Unix epoch.
        started: u64 = (uint64, tag = "1");
        /// `true` in the second pass: the log entry's timestamp replaces the group's time.
        moves_time: bool = (bool, tag = "2");
    }
}

impl ResetTime {
    /// The action that the operator must be allowed.
    pub const ACTION: &str = "tidegate:ResetGroupTime";

    /// Returns the latest time that a correct clock can have written before the reset.
    pub(crate) fn limit(self) -> u64 {
        self.started.saturating_add(CLOCK_SKEW_MAX_MILLIS)
    }
}

impl ApplyToGroup for ResetTime {
    fn apply(&self, group: &GroupState, entry: LogEntry<'_>) -> GroupResult {
        let mut repaired = Vec::new();
        for account in group.accounts() {
            let placement = account.placement();
            // A migrating account must not change. It needs a reset in its new Raft group.
            if placement.fence.is_some() || !placement.is_installed() {
                continue;
            }
            let writes = repairs(account, *self, entry.time).writes;
            repaired.extend(records(origin(group.group), entry.index, placement, writes));
            if repaired.len() > RECORDS_MAX {
                repaired.truncate(RECORDS_MAX);
                return Ok((repaired, Reply::Done(false)));
            }
        }
        Ok((repaired, Reply::Done(true)))
    }

    fn apply_to_directory(&self, directory: &DirectoryState, entry: LogEntry<'_>) -> GroupResult {
        directory.run(entry, &|cx| Ok(cx.reset_time(*self)))
    }

    fn clear_generated(&mut self) {}
}

/// Returns the writes that are still needed at the Raft group's `time`. The last one lists the
/// reset in the account, which completes the first pass.
fn repairs(state: &AccountState, reset: ResetTime, time: u64) -> Changes {
    let (id, limit, mut changes) = (state.id().as_u64(), reset.limit(), Changes::default());
    let is_listed = state.time_resets().iter().any(|listed| listed.started == reset.started);
    let pending = state.account.as_ref().filter(|_| reset.moves_time || !is_listed);
    let Some(account) = pending else { return changes };
    for old in state.all_access_keys() {
        let key = AccessKey {
            created: old.created.min(limit),
            reactivated: old.reactivated.min(limit),
            ..(**old).clone()
        };
        if key != **old {
            changes.put(Key::AccessKey(id, key.id.clone()), &key);
        }
    }
    for (name, user) in state.users.iter() {
        let mut repaired = user.value.clone();
        if let Some(status) = &mut repaired.status {
            clamp(&mut status.enabled, limit);
            clamp(&mut status.mfa_required_until, limit);
            clamp(&mut status.service_until, limit);
            if let Some(disabled) = &mut status.disabled {
                clamp(&mut disabled.time, limit);
            }
        }
        if repaired != user.value {
            changes.put(Key::User(id, name.to_string()), &repaired);
        }
    }
    for ((kind, name), resource) in state.resources.iter() {
        let key = || Key::Resource(id, *kind, name.to_string());
        match repair_resource(resource.value.clone(), limit, time) {
            Some(repaired) if repaired == resource.value => {}
            Some(repaired) => changes.put(key(), &repaired),
            None => changes.delete(key()),
        }
    }
    for revocation in state.revocations.values().filter(|r| r.before > limit) {
        let revocation = SessionRevocation { before: limit, ..(**revocation).clone() };
        changes.put(Key::SessionRevocation(id, revocation.role.clone()), &revocation);
    }
    // Nodes ignore a quarantine that is dated this far ahead, so restart it.
    let horizon = reset.started.saturating_add(QUARANTINE_MILLIS_MAX);
    for old in state.imported.values().filter(|quarantine| quarantine.issued > horizon) {
        let restarted = reset.started.saturating_add(old.until.saturating_sub(old.issued));
        let until = if old.is_open_ended() { old.until } else { restarted };
        let quarantine = Quarantine { issued: reset.started, until, ..(**old).clone() };
        changes.put(Key::ImportedQuarantine(id, quarantine.id.clone()), &quarantine);
    }
    if !is_listed {
        let mut account = Account { created: account.created.min(limit), ..account.clone() };
        account.time_resets.push(TimeReset { started: reset.started, previous: time });
        changes.put(Key::Account(id), &account);
    }
    changes
}

fn clamp(time: &mut u64, limit: u64) {
    *time = limit.min(*time);
}

/// Returns the resource with no event later than `limit` and no sign-in secret that has expired at
/// `time`, or `None` if it must be deleted.
fn repair_resource(mut resource: Resource, limit: u64, time: u64) -> Option<Resource> {
    let created = resource.created;
    clamp(&mut resource.created, limit);
    match &mut resource.body {
        Some(ResourceBody::SignInSession(session)) => {
            let rotated = session.grant.as_ref().map_or(0, |grant| grant.rotated);
            if session.authenticated.max(rotated) > limit || !session.is_active(time) {
                return None;
            }
        }
        Some(ResourceBody::SignInState(state)) => repair_sign_in_state(state, limit, time),
        Some(ResourceBody::MfaDevice(device)) => {
            clamp(&mut device.enabled, limit);
            // Every code that could have been used by now stays used.
            let step = (limit / MFA_STEP_MILLIS + 1).saturating_add_signed(device.drift);
            clamp(&mut device.last_step, step);
        }
        Some(ResourceBody::LoginProfile(login)) => clamp(&mut login.changed, limit),
        Some(ResourceBody::UsedAssertion(used)) => {
            clamp(&mut used.expires, limit.saturating_add(4 * FRESH_MILLIS));
        }
        Some(ResourceBody::CredentialReport(report)) => clamp(&mut report.generated, limit),
        Some(ResourceBody::ControlSettings(settings)) => {
            settings.since.iter_mut().for_each(|since| clamp(since, limit));
            settings.history.iter_mut().for_each(|change| clamp(&mut change.time, limit));
        }
        Some(ResourceBody::ControlException(exception)) => {
            exception.expires -= exception.created.saturating_sub(limit);
            clamp(&mut exception.created, limit);
            exception.revoked.iter_mut().for_each(|revoked| clamp(&mut revoked.time, limit));
        }
        // The expiry moves back as far as the creation time, so the lifetime never grows.
        Some(ResourceBody::ServiceCredential(credential)) if credential.expires > created => {
            credential.expires -= created.saturating_sub(limit);
        }
        _ => {}
    }
    Some(resource)
}

fn repair_sign_in_state(state: &mut SignInState, limit: u64, time: u64) {
    for pool in [&mut state.lockout.shared, &mut state.lockout.reserved] {
        // A restore's lock does not depend on a clock.
        if pool.until != UNTIL_UNLOCKED {
            clamp(&mut pool.until, limit.saturating_add(LOCK_MILLIS));
        }
    }
    state.pending.retain(|pending| pending.time <= limit && time < pending.time + FRESH_MILLIS);
    for passkey in &mut state.passkeys {
        clamp(&mut passkey.created, limit);
        clamp(&mut passkey.challenged_at, limit);
    }
    if let Some(login) = &mut state.root_password {
        clamp(&mut login.changed, limit);
    }
    clamp(&mut state.signed_in, limit);
    clamp(&mut state.recovered, limit);
    if !state.recovery.is_open(time) {
        state.recovery.code.clear();
    }
    clamp(&mut state.recovery.requested_at, limit);
    clamp(&mut state.recovery.due, limit.saturating_add(DAY_MILLIS));
}

impl DirectoryContext<'_> {
    /// Moves back the times until which removed nodes and former voters can issue sessions.
    fn reset_time(&mut self, reset: ResetTime) -> Reply {
        let limit = reset.limit();
        let is_ahead = |voters: &[FormerVoter]| voters.iter().any(|voter| voter.until > limit);
        let clamp = |voters: &[FormerVoter]| {
            voters.iter().map(|v| FormerVoter { node: v.node, until: v.until.min(limit) }).collect()
        };
        for (id, node) in self.directory.departed.iter().filter(|(_, node)| node.removed_at > limit)
        {
            let node = DepartedNode { removed_at: limit, ..(**node).clone() };
            self.changes.put(Key::Departed(*id), &node);
        }
        for group in self.directory.placements().filter(|group| is_ahead(&group.former_voters)) {
            let group = Placement { former_voters: clamp(&group.former_voters), ..group.clone() };
            self.changes.put(Key::Placement(group.group), &group);
        }
        for account in self.directory.accounts().filter(|account| is_ahead(&account.former_voters))
        {
            let former_voters = clamp(&account.former_voters);
            let account = AccountPlacement { former_voters, ..account.clone() };
            self.changes.put(Key::AccountPlacement(account.account), &account);
        }
        let is_complete = self.changes.writes.len() <= RECORDS_MAX;
        self.changes.writes.truncate(RECORDS_MAX);
        Reply::Done(is_complete)
    }
}
