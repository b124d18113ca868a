//! Compliance controls, their exceptions, user status and access reviews.

mod control_commands;
mod controls;
mod enforcement;
mod exceptions;
mod inactivity;
mod lockout;
pub mod reviews;
mod user_status;

pub use control_commands::{
    CONTROL_DAYS_MAX, ChangeControls, ControlOperation, ControlUpdate, NewException,
    SetControlMinimum,
};
pub use controls::{CONTROL_HISTORY_MAX, Control, ControlChange, ControlSettings};
pub use enforcement::{REQUIRE_MFA_TAG, tag_requires_mfa};
pub use exceptions::{
    EXCEPTION_DAYS_MAX, EXCEPTION_REASON_CHARS_MAX, EXCEPTION_RETENTION_DAYS, EXCEPTIONS_MAX,
    Exception, ExceptionRevocation,
};
pub use inactivity::{ExpireIdentity, ExpiryStep};
pub(crate) use lockout::LockoutCheck;
pub use user_status::{
    ChangeUserStatus, DISABLE_REASON_CHARS_MAX, DeletedUser, StatusChange, StatusDenial,
    StatusUpdate, lineage_user,
};

pub use crate::record::{
    ControlMinimum, Controls, DisableCause, Disabled, InactivityWarning, UserStatus,
};
