//! Managed and inline policies, and the policy simulator.

pub(crate) mod attachments;
pub(crate) mod inline;
pub(crate) mod managed;
pub(crate) mod simulation;
