//! Long-term credentials: keys, passwords, certificates and MFA devices.

pub(crate) mod access_keys;
pub(crate) mod certificates;
pub(crate) mod login_profiles;
pub(crate) mod mfa;
pub(crate) mod owned;
pub(crate) mod service_specific;
pub(crate) mod ssh_keys;
