//! Account-wide settings.

pub(crate) mod aliases;
pub(crate) mod organization;
pub(crate) mod password_policy;
pub(crate) mod settings;
pub(crate) mod summary;
