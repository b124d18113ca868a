//! User status: disabling, end dates and service users.
//!
//! The status is part of the user's record, so it follows a rename. Credentials that derive from an
//! access key carry the user's *epoch* in their lineage, and are valid only while it is unchanged.
//! Unlike a comparison of issue times, this also ends the sessions that a lagging node issued after
//! the user was disabled. Sign-ins need no epoch, because their records are deleted.

use prost::{Message, Oneof};

use super::{Control, DisableCause, UserStatus};
use crate::{
    AccountState, CallerRef, ResourceKind, command::caller_kind, sign_in::sign_in_session_name,
};

/// Maximum length of the reason for disabling a user.
pub const DISABLE_REASON_CHARS_MAX: usize = 1_000;
/// Prefix of the lineage entry that contains the epoch. It is absent for epoch 0.
const EPOCH_PREFIX: &str = "epoch:";
const USER_ID_PREFIX: &str = "AIDA";

/// Changes the status of a user. The reply is the user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeUserStatus {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(oneof = "StatusChange", tags = "2, 3, 4")]
    pub change: Option<StatusChange>,
}

/// The payload of a [`ChangeUserStatus`] command.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum StatusChange {
    /// Disables the user for the given reason.
    #[prost(string, tag = "2")]
    Disable(String),
    #[prost(bool, tag = "3")]
    Enable(bool),
    #[prost(message, tag = "4")]
    Update(StatusUpdate),
}

/// New status settings. Fields that are `None` are left unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct StatusUpdate {
    /// See [`UserStatus::end_date`].
    #[prost(uint64, optional, tag = "1")]
    pub end_date: Option<u64>,
    #[prost(bool, optional, tag = "2")]
    pub is_service: Option<bool>,
}

/// The body of a [`ResourceKind::DeletedUser`], whose name is the user's unique ID.
///
/// Role sessions normally outlive the user who started them. This record keeps the deletion of a
/// user from reviving the sessions that their status had ended.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DeletedUser {}

/// The reason that a user's status denies access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StatusDenial {
    #[error("the user is disabled")]
    Disabled,
    #[error("the user's end date has passed")]
    Ended,
    #[error("a service user cannot sign in interactively")]
    ServiceUser,
    #[error("the user who started the session has been deleted")]
    Deleted,
    #[error(
        "the credentials were issued before the user was disabled, or the user's status has not \
         propagated to this node yet"
    )]
    StaleEpoch,
    #[error("the session derives from a role that an access review has revoked")]
    RevokedRole,
}

impl UserStatus {
    /// Returns `true` if the user has an end date and it has passed.
    pub fn has_ended(&self, now: u64) -> bool {
        self.end_date != 0 && now >= self.end_date
    }

    /// Returns `true` unless the user is disabled or past their end date.
    pub fn is_active(&self, now: u64) -> bool {
        self.check_active(now).is_ok()
    }

    /// Returns `active`, `disabled`, or `ended` if only the end date denies access.
    pub fn state(&self, now: u64) -> &'static str {
        match &self.disabled {
            Some(event) if event.cause() != DisableCause::EndDate => "disabled",
            _ if self.is_active(now) => "active",
            _ => "ended",
        }
    }

    pub(crate) fn check_active(&self, now: u64) -> Result<(), StatusDenial> {
        if self.has_ended(now) {
            Err(StatusDenial::Ended)
        } else if self.disabled.is_some() {
            Err(StatusDenial::Disabled)
        } else {
            Ok(())
        }
    }
}

/// Returns the unique ID of the user that a lineage derives from. Entries from other accounts are
/// ignored.
pub fn lineage_user(lineage: &[String]) -> Option<&str> {
    lineage.iter().map(String::as_str).find(|entry| entry.starts_with(USER_ID_PREFIX))
}

fn lineage_epoch(lineage: &[String]) -> u64 {
    lineage.iter().find_map(|entry| entry.strip_prefix(EPOCH_PREFIX)?.parse().ok()).unwrap_or(0)
}

impl AccountState {
    /// Returns the status of the user with this unique ID, or the default if there is no such user.
    pub fn user_status(&self, user_id: &str) -> UserStatus {
        self.stored_status(user_id).cloned().unwrap_or_default()
    }

    fn stored_status(&self, user_id: &str) -> Option<&UserStatus> {
        self.users.get(self.user_ids.get(user_id)?)?.value.status.as_deref()
    }

    /// Returns the lineage of a request that is signed with an access key of `user`, a lowercase
    /// name. Sessions and tokens inherit it.
    pub fn access_key_lineage(&self, user: &str) -> Vec<String> {
        let status = self.users.get(user).and_then(|user| user.value.status.as_deref());
        let epoch = status.map(|status| status.epoch).filter(|epoch| *epoch != 0);
        epoch.map(|epoch| format!("{EPOCH_PREFIX}{epoch}")).into_iter().collect()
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
        if lineage.iter().any(|entry| self.is_revoked_role(entry)) {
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
        if lineage_epoch(lineage) != status.map_or(0, |status| status.epoch) {
            return Err(StatusDenial::StaleEpoch);
        }
        Ok(())
    }
}
