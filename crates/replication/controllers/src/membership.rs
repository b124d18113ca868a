//! Controllers for nodes that join, vote, leave, return or are revoked.

pub mod decommission;
pub mod node_revocation;
pub mod rejoin;
pub mod voter_admission;
pub(crate) mod voters;
