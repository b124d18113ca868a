//! The guided flows that create a user or a role together with everything that it needs.

pub(super) mod controls;
pub(crate) mod password;
mod permissions;
pub(crate) mod role;
mod steps;
pub(crate) mod trust;
pub(crate) mod usage;
pub(crate) mod user;
