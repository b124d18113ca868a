//! Translates an organization export into an import plan that builds a copy of it.
//!
//! [`plan()`] does no I/O. It applies every command to a model first, so a plan that it returns
//! also applies to a new cluster. `tidegate dev --import` proposes the commands. [`Model`] is the
//! resulting state, for use without a cluster.
//!
//! # Invariants
//!
//! - No principal gains a permission. An IAM policy or group that cannot be imported is replaced
//!   with one that denies everything. A unit, SCP or RCP that cannot be imported fails the import.
//! - Everything that is left out or changed is in the plan's report.
//! - The same export always yields the same plan.

mod account;
mod details;
mod directory;
mod model;
mod plan;
#[cfg(test)]
mod tests;
mod trust;

pub use directory::{ImportError, Operator};
pub use model::Model;
pub use plan::plan;
pub use tidegate_import_plan::envelope;
