//! Users, groups, roles, instance profiles and identity providers.

pub(crate) mod groups;
pub(crate) mod instance_profiles;
pub(crate) mod providers;
pub(crate) mod roles;
pub(crate) mod service_linked;
pub(crate) mod users;
