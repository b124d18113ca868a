//! The parts of records that the compliance controls use.

pub(crate) mod administrator;
pub(crate) mod controls;
pub(crate) mod exceptions;
pub(crate) mod reviews;

use prost::Enumeration;

use super::User;

/// Maximum length of the reason for disabling a user.
pub const DISABLE_REASON_CHARS_MAX: usize = 1_000;
const USER_ID_PREFIX: &str = "AIDA";

messages! {
    /// The status of a user. Times are in milliseconds since the Unix epoch.
    UserStatus {
        /// Set while the user is disabled.
        disabled: Option<Disabled> = (message, optional, tag = "1");
        /// Time at which the user was last enabled again or a past end date was extended, or 0.
        enabled: u64 = (uint64, tag = "2");
        /// Time from which the user has no access, or 0 for never.
        end_date: u64 = (uint64, tag = "3");
        /// `true` for an application's user, which cannot sign in interactively.
        is_service: bool = (bool, tag = "4");
        /// Changes whenever the user's sessions are ended. Values are never reused.
        epoch: u64 = (uint64, tag = "5");
        /// The warning that the user will be disabled for inactivity.
        inactivity_warning: Option<InactivityWarning> = (message, optional, tag = "6");
        /// Requires a second factor to sign in, whatever the account's controls and exceptions are.
        require_mfa: bool = (bool, tag = "7");
        /// `true` for a vendor or contractor, whom the evidence report expects to have an end date.
        is_third_party: bool = (bool, tag = "8");
        /// Time at which `require_mfa` was last turned off, or 0. Since apply version 3.
        mfa_required_until: u64 = (uint64, tag = "9");
        /// Time at which `is_service` was last turned off, or 0. Since apply version 3.
        service_until: u64 = (uint64, tag = "10");
    }

    /// The event that disabled a user.
    Disabled {
        /// In milliseconds since the Unix epoch.
        time: u64 = (uint64, tag = "1");
        reason: String = (string, tag = "2");
        cause: i32 = (enumeration = "DisableCause", tag = "3");
        /// ARN of the caller, or empty if the cluster itself disabled the user.
        by: String = (string, tag = "4");
    }

    /// A notice that a user or access key will be disabled unless it is used.
    #[derive(Copy)]
    InactivityWarning {
        /// When the warning was recorded.
        time: u64 = (uint64, tag = "1");
        /// The announced deadline. Stricter controls do not move it forward.
        deadline: u64 = (uint64, tag = "2");
    }

    /// The values of the configurable controls. By default, all are off.
    #[derive(Copy)]
    Controls {
        /// Days without use after which a user or access key is disabled, or 0 for never.
        inactive_days: u32 = (uint32, tag = "1");
        /// Days of warning before that. Less than `inactive_days`, or 0 if that is 0.
        inactive_warning_days: u32 = (uint32, tag = "2");
        /// Maximum age of an access key in days, or 0 for no limit.
        key_age_days_max: u32 = (uint32, tag = "3");
        /// Requires a second factor to sign in.
        require_mfa: bool = (bool, tag = "4");
        /// Requires the root user to give a reason to sign in.
        require_root_reason: bool = (bool, tag = "5");
    }

    /// The cluster-wide minimum of the controls.
    ControlMinimum {
        controls: Controls = (message, required, tag = "1");
        /// Increases with each change, so that a delayed copy cannot replace a later one.
        version: u64 = (uint64, tag = "2");
    }

    /// The body of a `ResourceKind::DeletedUser`, whose name is the unique ID of a user or role.
    ///
    /// Role sessions normally outlive the user or role that started them. This record keeps a
    /// deletion from reviving the sessions that a user's status or an access review had ended.
    #[derive(Copy)]
    DeletedUser {}
}

/// The process that disabled a user. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum DisableCause {
    /// A `DisableUser` request.
    Manual = 0,
    /// The inactivity control.
    Inactivity = 1,
    /// The user's end date.
    EndDate = 2,
    /// An access review.
    Review = 3,
}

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

impl User {
    /// Returns the recorded inactivity warning, which may no longer apply.
    pub fn inactivity_warning(&self) -> Option<InactivityWarning> {
        self.status.as_ref()?.inactivity_warning
    }
}
