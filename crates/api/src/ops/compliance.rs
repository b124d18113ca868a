//! Compliance controls, user status, access reviews and the evidence report.

pub(crate) mod reviews;
pub(crate) mod users;
