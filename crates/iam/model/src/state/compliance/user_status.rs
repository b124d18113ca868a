//! User status: disabling, end dates and service users.
//!
//! The status is part of the user's record, so it follows a rename. Credentials that derive from an
//! access key carry the user's *epoch* in their lineage, and are valid only while it is unchanged.
//! Unlike a comparison of issue times, this also ends the sessions that a lagging node issued after
//! the user was disabled. Sign-ins need no epoch, because their records are deleted.
//!
//! Sessions that are chained from a role carry its epoch in the same way.

use crate::{
    AccountState, CallerRef, ResourceKind,
    record::{
        Role, UserStatus,
        caller::caller_kind,
        compliance::{StatusDenial, controls::Control, exceptions::Exception, lineage_user},
        sign_in::sign_in_session_name,
    },
};

/// Prefix of the lineage entry that contains the epoch. It is absent for epoch 0.
const EPOCH_PREFIX: &str = "epoch:";
const ROLE_ID_PREFIX: &str = "AROA";

/// Returns the lineage entry that contains a role's epoch. There is none for epoch 0.
fn role_epoch_entry(role: &Role) -> Option<String> {
    (role.epoch != 0).then(|| format!("role-epoch:{}:{}", role.id, role.epoch))
}

/// Returns `None` if the entry is malformed, so that it matches no epoch.
fn lineage_epoch(lineage: &[String]) -> Option<u64> {
    let epoch = lineage.iter().find_map(|entry| entry.strip_prefix(EPOCH_PREFIX));
    epoch.map_or(Some(0), |epoch| epoch.parse().ok())
}

impl AccountState {
    /// Returns the status of the user with this unique ID, or the default if there is no such user.
    pub fn user_status(&self, user_id: &str) -> UserStatus {
        self.stored_status(user_id).cloned().unwrap_or_default()
    }

    pub(super) fn stored_status(&self, user_id: &str) -> Option<&UserStatus> {
        self.user_by_id(user_id)?.status.as_deref()
    }

    /// Returns the lineage of a request that is signed with an access key of `user`, a lowercase
    /// name. Sessions and tokens inherit it.
    pub fn access_key_lineage(&self, user: &str) -> Vec<String> {
        let status = self.users.get(user).and_then(|user| user.value.status.as_deref());
        let epoch = status.map(|status| status.epoch).filter(|epoch| *epoch != 0);
        epoch.map(|epoch| format!("{EPOCH_PREFIX}{epoch}")).into_iter().collect()
    }

    /// Returns the entry that a session of the role `entity_id` adds to the lineage of the sessions
    /// that it creates, if any.
    pub fn chained_lineage_entry(&self, entity_id: &str) -> Option<String> {
        role_epoch_entry(self.reviewed_role(entity_id)?)
    }

    /// Returns `true` if an access review has revoked the role `id` since `lineage` named it.
    fn has_revoked_role(&self, id: &str, lineage: &[String]) -> bool {
        let Some(role) = self.reviewed_role(id) else {
            return id.starts_with(ROLE_ID_PREFIX)
                && self.resource(ResourceKind::DeletedUser, id).is_some();
        };
        role.is_revoked() || role_epoch_entry(role).is_some_and(|entry| !lineage.contains(&entry))
    }

    /// Rejects a user who is disabled or past their end date. Any other entity passes.
    pub fn check_user_active(&self, entity_id: &str, now: u64) -> Result<(), StatusDenial> {
        self.stored_status(entity_id).map_or(Ok(()), |status| status.check_active(now))
    }

    /// Like [`Self::check_user_active`], and rejects a service user without an exception.
    pub fn check_can_sign_in(&self, entity_id: &str, now: u64) -> Result<(), StatusDenial> {
        self.check_user_active(entity_id, now)?;
        if self.is_barred_from_sign_in(entity_id, now) {
            return Err(StatusDenial::ServiceUser);
        }
        Ok(())
    }

    /// Returns `true` for a service user without an exception.
    pub fn is_barred_from_sign_in(&self, user_id: &str, now: u64) -> bool {
        self.stored_status(user_id).is_some_and(|status| status.is_service)
            && !self.has_exception(Control::ServiceSignIn, user_id, now)
    }

    /// Returns `true` if a user may have been barred from sign-in between `start` and `now`.
    /// That includes a deleted user.
    ///
    /// This is for sessions that another account stores, which no command of this one can end.
    pub fn may_have_been_barred_since(&self, user_id: &str, start: u64, now: u64) -> bool {
        let Some(status) = self.stored_status(user_id) else {
            return self.user_by_id(user_id).is_none();
        };
        let control = Control::ServiceSignIn;
        let mut times = self.exceptions_of(control, user_id).map(Exception::end).chain([start]);
        let is_gap =
            |time| (start..=now).contains(&time) && !self.was_exempt(control, user_id, time);
        start < status.service_until || status.is_service && times.any(is_gap)
    }

    /// Checks the status of this account's user behind a caller of this account. `entity_id` is the
    /// unique ID of the caller's own user or role.
    pub fn check_caller_user(
        &self,
        caller: &CallerRef,
        entity_id: &str,
        now: u64,
    ) -> Result<(), StatusDenial> {
        match caller.kind {
            caller_kind::USER => self.check_epoch(entity_id, &caller.lineage, now),
            // A sign-in's own credentials name the user only in their ID.
            caller_kind::USER_SESSION if lineage_user(&caller.lineage).is_none() => {
                self.check_can_sign_in(entity_id, now)
            }
            _ => self.check_lineage_user(&caller.lineage, now),
        }
    }

    /// Checks the status of the user and the roles that a session derives from. The lineage must be
    /// relative to this account.
    pub fn check_lineage_user(&self, lineage: &[String], now: u64) -> Result<(), StatusDenial> {
        // Roles that trust each other could otherwise renew such a session indefinitely.
        if lineage.iter().any(|entry| self.has_revoked_role(entry, lineage)) {
            return Err(StatusDenial::RevokedRole);
        }
        let Some(user_id) = lineage_user(lineage) else { return Ok(()) };
        if !self.user_ids.contains_key(user_id) {
            let tombstone = self.resource(ResourceKind::DeletedUser, user_id);
            return tombstone.map_or(Ok(()), |_| Err(StatusDenial::Deleted));
        }
        if sign_in_session_name(lineage).is_some() {
            return self.check_can_sign_in(user_id, now);
        }
        self.check_epoch(user_id, lineage, now)
    }

    fn check_epoch(&self, user_id: &str, lineage: &[String], now: u64) -> Result<(), StatusDenial> {
        let status = self.stored_status(user_id);
        status.map_or(Ok(()), |status| status.check_active(now))?;
        if lineage_epoch(lineage) != Some(status.map_or(0, |status| status.epoch)) {
            return Err(StatusDenial::StaleEpoch);
        }
        Ok(())
    }
}
