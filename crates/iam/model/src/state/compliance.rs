//! Finds the administrators who can authenticate, so that no change locks out the last one.
//!
//! Only two controls prevent authentication: the maximum key age and the ban on sign-in by service
//! users. Users who lack a required second factor enroll when they sign in.

use super::{Control, Controls, UserStatus};
use crate::{
    AccountState,
    node_local::ROOT_ENTITY,
    record::{AccessKey, User},
};

/// A credential counts only if it stays valid for long enough to replace it.
const MARGIN_MILLIS: u64 = 3_600_000;

/// Determines who can authenticate at a given time, optionally after a proposed change.
#[derive(Clone, Copy)]
pub(crate) struct LockoutCheck<'a> {
    account: &'a AccountState,
    time: u64,
    controls: Controls,
    /// The ID of an exception or access key to ignore.
    without: Option<&'a str>,
}

impl<'a> LockoutCheck<'a> {
    /// Checks the account as it is, under its effective controls.
    pub(crate) fn new(account: &'a AccountState, time: u64) -> Self {
        Self { account, time, controls: account.controls(), without: None }
    }

    /// Ignores the exception or access key with this ID.
    pub(crate) fn without(self, id: &'a str) -> Self {
        Self { without: Some(id), ..self }
    }

    fn is_exempt(self, control: Control, entity: &str) -> bool {
        let mut exceptions = self.account.exceptions_of(control, entity);
        exceptions.any(|e| Some(e.id.as_str()) != self.without && e.is_active(self.time))
    }

    fn has_credentials(self, name: &str, entity: &str, is_service: bool) -> bool {
        let is_usable = |key: &AccessKey| {
            let is_current = self.controls.key_expiration(key).is_none_or(|end| self.time < end);
            key.active
                && Some(key.id.as_str()) != self.without
                && (is_current || self.is_exempt(Control::KeyAge, entity))
        };
        let can_sign_in = self.account.password(name).is_some()
            && (!is_service || self.is_exempt(Control::ServiceSignIn, entity));
        can_sign_in || self.account.access_keys(name).any(|key| is_usable(key))
    }

    /// Returns `true` if the root user can authenticate.
    pub(crate) fn root_has_access(self) -> bool {
        self.has_credentials("", ROOT_ENTITY, false)
    }

    /// Returns `true` if `user` could authenticate with this status.
    pub(crate) fn has_access(self, user: &User, status: &UserStatus) -> bool {
        status.is_active(self.time) && self.has_credentials(&user.name, &user.id, status.is_service)
    }

    /// Returns the administrator users who can authenticate.
    pub(crate) fn administrators(self) -> impl Iterator<Item = &'a User> {
        let account = self.account;
        account.administrator_candidates().filter(move |user| {
            self.has_access(user, &account.user_status(&user.id)) && account.administers(user)
        })
    }

    /// Returns the unique ID of the root user or of an administrator, if one can authenticate.
    pub(crate) fn any_administrator(self) -> Option<&'a str> {
        if self.root_has_access() {
            return Some(ROOT_ENTITY);
        }
        self.administrators().next().map(|user| user.id.as_str())
    }

    /// Returns `true` if `user` is an administrator who can authenticate, and neither the root user
    /// nor another administrator without an end date can. Users for whom `is_leaving` returns
    /// `true` do not count as another administrator.
    pub(crate) fn is_last_administrator(
        self,
        user: &User,
        is_leaving: impl Fn(&User) -> bool,
    ) -> bool {
        let account = self.account;
        let is_successor = |other: &User| {
            other.id != user.id
                && account.user_status(&other.id).end_date == 0
                && !is_leaving(other)
        };
        !self.root_has_access()
            && self.has_access(user, &account.user_status(&user.id))
            && account.administers(user)
            && !self.administrators().any(is_successor)
    }
}

impl AccountState {
    /// Returns `true` if an administrator can authenticate at `now`, but none could under
    /// `controls`.
    pub fn would_lock_out(&self, controls: Controls, now: u64) -> bool {
        let before = LockoutCheck::new(self, now);
        let after = LockoutCheck { controls, time: now + MARGIN_MILLIS, ..before };
        controls.stricter_than(before.controls).any(|control| control == Control::KeyAge)
            && after.any_administrator().is_none()
            && before.any_administrator().is_some()
    }

    /// Returns the administrators on whom access to the account depends: none if the root user has
    /// credentials, and otherwise all who can authenticate.
    pub fn remaining_administrators(&self, now: u64) -> Vec<&User> {
        let check = LockoutCheck::new(self, now);
        if check.root_has_access() { Vec::new() } else { check.administrators().collect() }
    }
}
