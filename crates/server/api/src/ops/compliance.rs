//! Compliance controls, user status, access reviews and the evidence report.

pub(crate) mod controls;
pub(crate) mod exceptions;
pub(crate) mod inactivity;
pub(crate) mod report;
pub(crate) mod reviews;
pub(crate) mod users;
