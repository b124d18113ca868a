//! Reads a Terraform plan as a change to some accounts (ADR 49). It does no I/O.
//!
//! `plan` parses the output of `terraform show -json`, and fills in the values that are known only
//! after apply. `accounts` applies the resulting [`Resources`] to an export.
//!
//! # Invariants
//!
//! - A value that is not known is a placeholder. It is never omitted or guessed.
//! - A changed attribute that holds a policy is either in the snapshots or reported as a gap.

<<<<<<< HEAD
mod plan;
mod resource;

pub use plan::{Plan, PlanError, SecondPlan};
=======
mod accounts;
mod resource;

pub use accounts::{ApplyError, Base, apply};
>>>>>>> 60df669d (terraform: apply a plan's resources to accounts)
pub use resource::{Resource, Resources};
