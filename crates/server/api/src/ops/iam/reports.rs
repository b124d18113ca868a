//! Reports about an account and its use.

pub(crate) mod authorization_details;
pub(crate) mod credential_report;
pub(crate) mod grants;
pub(crate) mod last_accessed;
