//! Describes things to create in bulk, whatever their source.
//!
//! Seed files, organization exports and stores are translated into a [`Plan`], which is tried in a
//! [`DryRun`] before anything is written. Stacks change over time, so their [`Item`]s are compared
//! with those of the last deployment instead. All four list what they left out in a [`Report`].
//!
//! Nothing here does I/O. A development cluster loads a plan as [commands](Change::command), and
//! the gateway writes it through the public API.

mod dry_run;
mod item;
mod plan;
mod report;
#[cfg(test)]
mod tests;

pub use dry_run::{DryRun, envelope};
pub use item::{Content, Entity, Item};
pub use plan::{AccessKey, Change, Plan, PlannedAccount, Step};
pub use report::{Outcome, Remark, Report};
