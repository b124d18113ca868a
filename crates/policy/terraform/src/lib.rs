//! Reads a Terraform plan as a change to some accounts (ADR 49). It does no I/O.
//!
//! `plan` parses the output of `terraform show -json`, and fills in the values that are known only
//! after apply. `accounts` applies the resulting [`Resources`] to an export.
//!
//! # Invariants
//!
//! - A value that is not known is an [`Unknown`]. It is never omitted or guessed.
//! - A changed attribute that holds a policy is either in the snapshots or listed as unexamined.

mod accounts;
mod plan;
mod resource;
mod value;

pub use accounts::{ApplyError, Base, apply};
pub use plan::{ModuleFiles, Plan, PlanError, SecondPlan};
pub use resource::{Resource, Resources};
pub use value::{Segment, Text, Unknown, UnknownKind, Value};
