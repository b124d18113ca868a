//! The handlers: one function per operation, whichever protocols expose it.

pub(crate) mod access_analyzer;
pub(crate) mod admin;
pub(crate) mod audit;
pub mod authzen;
pub(crate) mod cloudtrail;
pub(crate) mod compliance;
pub(crate) mod decision;
pub(crate) mod escalation;
pub mod federation;
mod feed;
pub(crate) mod follower;
pub(crate) mod gateway;
pub(crate) mod hardware_tokens;
pub(crate) mod iam;
pub(crate) mod inbox;
pub(crate) mod mfa_codes;
pub mod organizations;
pub(crate) mod propagation;
pub mod proxies;
pub(crate) mod quarantine;
pub(crate) mod resources;
pub(crate) mod service_definitions;
pub(crate) mod sign_in;
pub(crate) mod sts;
pub(crate) mod watch;
pub mod wire;
pub(crate) mod workload;
