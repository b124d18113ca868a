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
pub use controls::{
    CONTROL_HISTORY_MAX, Control, ControlChange, ControlMinimum, ControlSettings, Controls,
};
pub use exceptions::{
    EXCEPTION_DAYS_MAX, EXCEPTION_REASON_CHARS_MAX, EXCEPTION_RETENTION_DAYS, EXCEPTIONS_MAX,
    Exception, ExceptionRevocation,
};
pub use inactivity::{ExpireIdentity, ExpiryStep, InactivityWarning};
pub use user_status::{
    ChangeUserStatus, DISABLE_REASON_CHARS_MAX, DeletedUser, DisableCause, Disabled, StatusChange,
    StatusDenial, StatusUpdate, UserStatus, lineage_user,
};
