//! Controllers for nodes that join, vote, leave, return or are revoked.

pub mod admission;
mod bootstrap_permit;
pub(crate) mod decommission;
pub(crate) mod heal;
pub mod node_revocation;
pub mod rejoin;
pub(crate) mod roster_exchange;
pub(crate) mod spares;
pub mod startup_checks;
pub(crate) mod voters;
