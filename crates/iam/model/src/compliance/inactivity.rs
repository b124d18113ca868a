//! Warnings and deadlines of the inactivity control. Times are in milliseconds since the Unix
//! epoch.
//!
//! Last-used data is not part of a Raft group's state, so a controller decides who is inactive. Its
//! commands say what it saw, and are checked against everything that the account's log knows. See
//! `docs/adr/0034-disable-inactive-users-only-on-complete-data.md`.

use prost::{Enumeration, Message};

use super::{Control, Controls, InactivityWarning};
use crate::{
    AccountState,
    record::{AccessKey, User},
    sign_in::DAY_MILLIS,
};

/// How far a warning's time can be ahead of a correct clock.
const WARNING_AHEAD_MILLIS_MAX: u64 = 120_000;

/// Takes one step toward disabling a user or access key. Only the cluster can propose it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ExpireIdentity {
    /// The user's unique ID.
    #[prost(string, tag = "1")]
    pub user_id: String,
    /// The ID of one of the user's access keys, or empty if the step applies to the user.
    #[prost(string, tag = "2")]
    pub access_key: String,
    #[prost(enumeration = "ExpiryStep", tag = "3")]
    pub step: i32,
    /// The warning that the proposer saw. The command is rejected if that has changed.
    #[prost(message, optional, tag = "4")]
    pub warning: Option<InactivityWarning>,
    /// The start of the period without use, according to the proposer.
    #[prost(uint64, tag = "5")]
    pub idle_since: u64,
    /// The time up to which the proposer had every node's last-used data.
    #[prost(uint64, tag = "6")]
    pub reported_through: u64,
    /// When the proposer made its decision.
    #[prost(uint64, tag = "7")]
    pub decided: u64,
}

/// The action of an [`ExpireIdentity`] command. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum ExpiryStep {
    /// Removes a warning that no longer applies.
    CancelWarning = 0,
    /// Records a warning.
    Warn = 1,
    /// Disables a user, or deactivates a key, whose warning has run its course.
    Disable = 2,
    /// Records that a user's end date has passed.
    RecordEndDate = 3,
}

fn after_days(time: u64, days: u32) -> u64 {
    time.saturating_add(u64::from(days) * DAY_MILLIS)
}

impl Controls {
    /// Returns when a warning is due for something that has been unused since `idle_since`.
    pub fn warning_time(self, idle_since: u64) -> u64 {
        after_days(idle_since, self.inactive_days.saturating_sub(self.inactive_warning_days))
    }

    /// Returns the warning to record at `now`.
    pub fn new_warning(self, idle_since: u64, now: u64) -> InactivityWarning {
        let deadline = self.deadline(idle_since, InactivityWarning { time: now, deadline: 0 });
        InactivityWarning { time: now, deadline }
    }

    /// Returns `true` if nothing has been used since `warning`, and a warning is still due. A
    /// warning from a clock that was ahead is not upheld, so that a correct one replaces it.
    pub fn upholds(self, warning: InactivityWarning, idle_since: u64, now: u64) -> bool {
        self.inactive_days != 0
            && idle_since < warning.time
            && warning.time <= now.saturating_add(WARNING_AHEAD_MILLIS_MAX)
            && self.warning_time(idle_since) <= now
    }

    /// Returns the earliest time at which the subject of `warning` can be disabled.
    pub fn deadline(self, idle_since: u64, warning: InactivityWarning) -> u64 {
        after_days(idle_since, self.inactive_days)
            .max(after_days(warning.time, self.inactive_warning_days))
            .max(warning.deadline)
    }
}

impl User {
    /// Returns the recorded inactivity warning, which may no longer apply.
    pub fn inactivity_warning(&self) -> Option<InactivityWarning> {
        self.status.as_ref()?.inactivity_warning
    }
}

impl AccountState {
    /// Returns the latest event in the account's log that restarts the inactivity period of a user,
    /// or of one of the user's keys.
    pub fn inactivity_restart(&self, user: &User, key: Option<&AccessKey>, now: u64) -> u64 {
        let own = match key {
            Some(key) => key.created.max(key.reactivated),
            None => user.created.max(self.last_sign_in(user)),
        };
        let enabled = user.status.as_ref().map_or(0, |status| status.enabled);
        let exceptions = self.exceptions_of(Control::Inactivity, &user.id);
        let ended = exceptions.filter(|e| !e.is_active(now)).map(super::Exception::end);
        ended.fold(own.max(enabled), u64::max)
    }

    /// Returns the time of a user's last successful sign-in, or 0.
    pub fn last_sign_in(&self, user: &User) -> u64 {
        self.sign_in_state(&user.name).map_or(0, |state| state.signed_in)
    }

    /// Returns `true` if a user has a password and is allowed to use it.
    pub fn has_usable_password(&self, user: &User, now: u64) -> bool {
        self.password(&user.name).is_some() && self.check_can_sign_in(&user.id, now).is_ok()
    }

    /// Returns `true` if a key is active and has not reached the maximum age.
    pub fn is_key_usable(&self, key: &AccessKey, now: u64) -> bool {
        key.active && !self.is_key_expired(key, self.controls(), now)
    }
}
