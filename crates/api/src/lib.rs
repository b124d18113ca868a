//! TODO

pub mod audit;
pub mod authenticate;
pub mod condition_keys;
pub mod consistency;
pub mod context;
pub mod forward;
pub mod jwks_cache;
pub mod limits;
pub mod ops;
pub mod passwords;
pub mod registry;
pub mod usage;
