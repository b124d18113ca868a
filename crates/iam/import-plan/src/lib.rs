//! Describes things to create in bulk, whatever their source.
//!
//! Seed files, organization exports, stacks and stores are translated into a [`Plan`], which is
//! tried in a [`DryRun`] before it is written. A [`Report`] lists what was left out. The plan for
//! stacks has the [`Item`]s that have changed since the last deployment.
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
pub use plan::{AccessKey, Change, Plan, PlannedAccount, ServiceAccount, Step};
pub use report::{Outcome, Remark, Report};
