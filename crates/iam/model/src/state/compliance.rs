//! Determines who is subject to an account's controls, and which administrators can still
//! authenticate, so that no change locks out the last one.
//!
//! Nothing is stored when a key or an exception expires. Each request is evaluated against the
//! clock, so these controls also hold in a partitioned region. Methods that take [`Controls`] can
//! be used to preview values that are not in effect yet.
//!
//! Only two controls prevent authentication: the maximum key age and the ban on sign-in by service
//! users. Users who lack a required second factor enroll when they sign in.

pub(crate) mod reviews;
mod user_status;

use std::collections::BTreeSet;

use crate::{
    AccountState, CallerRef, EntityKind, Rejection, RejectionKind, ResourceKind,
    record::{
        AccessKey, ControlMinimum, Controls, User, UserStatus,
        compliance::{
            controls::{Control, ControlSettings},
            exceptions::{Exception, name_prefix},
            lineage_user,
        },
        node_local::ROOT_ENTITY,
        resource::ResourceBody,
        sign_in::SignInSession,
    },
};

/// A credential counts only if it stays valid for long enough to replace it.
const MARGIN_MILLIS: u64 = 3_600_000;

const KIND: ResourceKind = ResourceKind::ControlException;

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

    /// Checks the account under other controls.
    pub(crate) fn under(self, controls: Controls) -> Self {
        Self { controls, ..self }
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
        can_sign_in || self.account.own_access_keys(name).any(|key| is_usable(key))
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

    /// Returns all exceptions, including ended ones, ordered by control and entity.
    pub fn exceptions(&self) -> impl Iterator<Item = &Exception> {
        self.resources(KIND).filter_map(|stored| Exception::of(&stored.value))
    }

    /// Returns the exception with this ID.
    pub fn exception(&self, id: &str) -> Option<&Exception> {
        self.exceptions().find(|exception| exception.id == id)
    }

    /// Returns the ARN of the user with this unique ID, or of the root user for [`ROOT_ENTITY`].
    pub fn subject_arn(&self, entity_id: &str) -> Option<String> {
        if entity_id == ROOT_ENTITY {
            return Some(self.root_arn());
        }
        self.user_by_id(entity_id).map(|user| self.arn(EntityKind::User, &user.path, &user.name))
    }

    /// Returns the exceptions of one entity to `control`, including ended ones.
    pub fn exceptions_of(
        &self,
        control: Control,
        entity_id: &str,
    ) -> impl Iterator<Item = &Exception> + use<'_> {
        self.resources_with_prefix(KIND, name_prefix(control as u32, entity_id))
            .filter_map(|stored| Exception::of(&stored.value))
    }

    /// Returns `true` if an active exception exempts an entity from `control`. `entity_id` is a
    /// user's unique ID or [`ROOT_ENTITY`].
    pub fn has_exception(&self, control: Control, entity_id: &str, now_ms: u64) -> bool {
        self.exceptions_of(control, entity_id).any(|exception| exception.is_active(now_ms))
    }

    /// Like [`Self::has_exception`], for a time in the past.
    fn was_exempt(&self, control: Control, entity_id: &str, time: u64) -> bool {
        self.exceptions_of(control, entity_id).any(|e| (e.created..e.end()).contains(&time))
    }

    /// Returns the stored settings, or `None` if no control has ever been set.
    pub fn control_settings(&self) -> Option<&ControlSettings> {
        // This runs for every request. Unlike a lookup by name, it does not build a key.
        match &self.resources(ResourceKind::ControlSettings).next()?.value.body {
            Some(ResourceBody::ControlSettings(settings)) => Some(settings),
            _ => None,
        }
    }

    /// Returns the effective controls: the stricter of the account's own and the minimum.
    pub fn controls(&self) -> Controls {
        self.control_settings().map_or_default(ControlSettings::effective)
    }

    /// Returns the time since which the effective value of `control` has applied, in milliseconds
    /// since the Unix epoch, or `None` if the control is off.
    pub fn control_since(&self, control: Control) -> Option<u64> {
        if control == Control::ServiceSignIn {
            return self.account().map(|account| account.created);
        }
        let settings = self.control_settings().filter(|s| s.effective().is_on(control))?;
        settings.since.get(control as usize - 1).copied()
    }

    /// Returns the account's copy of the cluster-wide minimum.
    pub fn control_minimum(&self) -> ControlMinimum {
        self.control_settings().map_or_default(|settings| settings.minimum.clone())
    }

    /// Returns the values that the account has chosen.
    pub fn own_controls(&self) -> Controls {
        self.control_settings().map_or_default(|settings| settings.own)
    }

    /// Returns `true` if `key` has reached the maximum age and its owner has no exception.
    pub fn is_key_expired(&self, key: &AccessKey, controls: Controls, now: u64) -> bool {
        let is_exempt = |entity| self.has_exception(Control::KeyAge, entity, now);
        controls.key_expiration(key).is_some_and(|expiration| now >= expiration)
            && !self.user_id(&key.user).is_some_and(is_exempt)
    }

    /// Returns the active keys that `controls` reject at `now`, including the root user's.
    pub fn expired_keys(&self, controls: Controls, now: u64) -> impl Iterator<Item = &AccessKey> {
        self.all_access_keys()
            .map(|key| &**key)
            .filter(move |key| key.active && self.is_key_expired(key, controls, now))
    }

    /// Rejects a key that has expired under the effective controls.
    ///
    /// # Errors
    ///
    /// `AccessKeyExpired`. The message reveals neither the key's owner nor the account's settings.
    pub fn check_key_age(&self, key: &AccessKey, now: u64) -> Result<(), Rejection> {
        if !self.is_key_expired(key, self.controls(), now) {
            return Ok(());
        }
        let message = format!(
            "The access key {} has expired because it is older than the account's maximum key \
             age. Sign in to create a new key, or ask an administrator for one.",
            key.id
        );
        Err(Rejection::new(RejectionKind::AccessKeyExpired, message))
    }

    /// Returns `true` if an entity must use a second factor to sign in. `entity` is a user's unique
    /// ID or [`ROOT_ENTITY`].
    pub fn requires_mfa(&self, entity: &str, now: u64) -> bool {
        self.controls().require_mfa && !self.has_exception(Control::Mfa, entity, now)
            || self.stored_status(entity).is_some_and(|status| status.require_mfa)
    }

    /// Returns `true` if an entity has had to use a second factor between `start` and `now`.
    ///
    /// This is for sessions that another account stores, which no command of this one can end.
    pub fn has_required_mfa_since(&self, entity: &str, start: u64, now: u64) -> bool {
        if self.requires_mfa(entity, now)
            || self.stored_status(entity).is_some_and(|status| start < status.mfa_required_until)
        {
            return true;
        }
        let Some(settings) = self.control_settings() else { return false };
        let was_required = |time: u64| {
            settings.may_have_required_mfa(time) && !self.was_exempt(Control::Mfa, entity, time)
        };
        // The requirement begins only with a change of the controls or the end of an exception.
        let changes = settings.history.iter().map(|change| change.time);
        let ends = self.exceptions_of(Control::Mfa, entity).map(Exception::end);
        let mut times = changes.chain(ends).chain([start]);
        times.any(|time| (start..=now).contains(&time) && was_required(time))
    }

    /// Returns `true` if an entity must give a reason to sign in.
    pub fn requires_sign_in_reason(&self, entity: &str, now: u64) -> bool {
        entity == ROOT_ENTITY
            && self.controls().require_root_reason
            && !self.has_exception(Control::RootReason, entity, now)
    }

    /// Returns the names of the users who have a password but no second factor and no exception.
    /// While MFA is required, they must enroll at their next sign-in. The root user's name is
    /// empty.
    pub fn users_without_mfa(&self, now: u64) -> impl Iterator<Item = &str> {
        let device_owners: BTreeSet<&str> =
            self.mfa_devices().filter_map(|(_, device)| device.user.as_deref()).collect();
        let users = self.users().map(|user| (&*user.value.name, &*user.value.id));
        [("", ROOT_ENTITY)].into_iter().chain(users).filter_map(move |(name, entity)| {
            let is_covered = device_owners.contains(&*name.to_ascii_lowercase())
                || !self.passkeys(name).is_empty()
                || self.has_exception(Control::Mfa, entity, now);
            (self.password(name).is_some() && !is_covered).then_some(name)
        })
    }

    /// Returns `true` if a session used only a password, although its user must use MFA. Identity
    /// providers are responsible for the factors of federated users. A brokered session has the
    /// exception of the user who obtained its credentials.
    pub fn lacks_required_mfa(&self, session: &SignInSession, now: u64) -> bool {
        session.factor.is_empty()
            && session.provider.is_empty()
            && self.requires_mfa(lineage_user(&session.lineage).unwrap_or(&session.entity), now)
    }

    /// Returns `true` if the caller's access key has expired or its sign-in is no longer valid.
    /// Either can happen without a change to the account.
    pub fn have_credentials_lapsed(&self, caller: &CallerRef, now: u64) -> bool {
        if caller.expires != 0 {
            return self.is_sign_in_revoked(&caller.lineage, caller.issued, now);
        }
        let controls = self.controls();
        let is_expired = |key: &AccessKey| self.is_key_expired(key, controls, now);
        controls.key_age_days_max > 0
            && self.access_key(&caller.access_key).is_some_and(|key| is_expired(key))
    }

    /// Returns the latest event in the account's log that restarts the inactivity period of a user,
    /// or of one of the user's keys.
    pub fn inactivity_restart(&self, user: &User, key: Option<&AccessKey>, now: u64) -> u64 {
        let own = match key {
            Some(key) => key.created.max(key.reactivated),
            None => user.created.max(self.last_sign_in(user)),
        };
        let enabled = user.status.as_ref().map_or(0, |status| status.enabled);
        let exceptions = self.exceptions_of(Control::Inactivity, &user.id);
        let ended = exceptions.filter(|e| !e.is_active(now)).map(Exception::end);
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

    /// Returns `true` if a key is active, and has reached neither its end date nor the maximum age.
    pub fn is_key_usable(&self, key: &AccessKey, now: u64) -> bool {
        key.active && !key.has_ended(now) && !self.is_key_expired(key, self.controls(), now)
    }
}
