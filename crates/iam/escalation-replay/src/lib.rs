//! Confirms privilege escalation paths by running them on an in-memory copy of IAM and STS.
//!
//! A [`Sandbox`] is a copy of an export or of a node's view. [`Sandbox::replay`] makes each call of
//! a path with the credentials that the path has obtained, through the functions that enforce real
//! requests. It then checks that the last identity meets the goal.
//!
//! # Invariants
//!
//! - Replaying changes neither the source nor the sandbox. Each path runs on its own clone.
//! - A path is confirmed only if every call succeeded and no condition was assumed.
//! - No result contains text from an SCP or an RCP.
//!
//! The tests also check the search against enforcement, on random organizations.

mod commands;
mod goal;
mod outcome;
mod replay;
mod sandbox;
#[cfg(test)]
mod tests;

pub use outcome::{Outcome, Replay};
pub use sandbox::Sandbox;
pub use tidegate_organization_import::ImportError;
