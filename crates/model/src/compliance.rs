//! Compliance controls, their exceptions, user status and access reviews.

mod controls;
mod enforcement;
mod exceptions;

pub use controls::{
    CONTROL_HISTORY_MAX, Control, ControlChange, ControlMinimum, ControlSettings, Controls,
};
pub use exceptions::{
    EXCEPTION_DAYS_MAX, EXCEPTION_RETENTION_DAYS, EXCEPTIONS_MAX, Exception, ExceptionRevocation,
};
