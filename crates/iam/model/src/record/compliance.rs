//! The parts of records that the compliance controls use.

use prost::{Enumeration, Message};

/// The status of a user. Times are in milliseconds since the Unix epoch.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UserStatus {
    /// Set while the user is disabled.
    #[prost(message, optional, tag = "1")]
    pub disabled: Option<Disabled>,
    /// Time at which the user was last enabled again or a past end date was extended, or 0.
    #[prost(uint64, tag = "2")]
    pub enabled: u64,
    /// Time from which the user has no access, or 0 for never.
    #[prost(uint64, tag = "3")]
    pub end_date: u64,
    /// `true` for an application's user, which cannot sign in interactively.
    #[prost(bool, tag = "4")]
    pub is_service: bool,
    /// Changes whenever the user's sessions are ended. Values are never reused.
    #[prost(uint64, tag = "5")]
    pub epoch: u64,
    /// The warning that the user will be disabled for inactivity.
    #[prost(message, optional, tag = "6")]
    pub inactivity_warning: Option<InactivityWarning>,
}

/// The event that disabled a user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Disabled {
    /// In milliseconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub time: u64,
    #[prost(string, tag = "2")]
    pub reason: String,
    #[prost(enumeration = "DisableCause", tag = "3")]
    pub cause: i32,
    /// ARN of the caller, or empty if the cluster itself disabled the user.
    #[prost(string, tag = "4")]
    pub by: String,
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

/// A notice that a user or access key will be disabled unless it is used.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct InactivityWarning {
    /// When the warning was recorded.
    #[prost(uint64, tag = "1")]
    pub time: u64,
    /// The announced deadline. Stricter controls do not move it forward.
    #[prost(uint64, tag = "2")]
    pub deadline: u64,
}

/// The values of the configurable controls. By default, all are off.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Controls {
    /// Days without use after which a user or access key is disabled, or 0 for never.
    #[prost(uint32, tag = "1")]
    pub inactive_days: u32,
    /// Days of warning before that. Less than `inactive_days`, or 0 if that is 0.
    #[prost(uint32, tag = "2")]
    pub inactive_warning_days: u32,
    /// Maximum age of an access key in days, or 0 for no limit.
    #[prost(uint32, tag = "3")]
    pub key_age_days_max: u32,
    /// Requires a second factor to sign in.
    #[prost(bool, tag = "4")]
    pub require_mfa: bool,
    /// Requires the root user to give a reason to sign in.
    #[prost(bool, tag = "5")]
    pub require_root_reason: bool,
}

/// The cluster-wide minimum of the controls.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ControlMinimum {
    #[prost(message, required, tag = "1")]
    pub controls: Controls,
    /// Increases with each change, so that a delayed copy cannot replace a later one.
    #[prost(uint64, tag = "2")]
    pub version: u64,
}
