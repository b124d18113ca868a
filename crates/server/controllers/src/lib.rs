//! Background tasks that reconcile a node and its Raft groups with the cluster directory.
//!
//! Each one implements [`Controller`]: a single pass that compares the desired state with the
//! actual state, acts, and returns when to run again. [`runner::run`] schedules the passes, backs
//! off after errors and exports metrics. [`Controllers::tasks`] lists all controllers. A controller
//! waits for events, and keeps a short timer only while it has work.
//!
//! Invariants:
//! - A pass is idempotent. A node may stop in the middle of one, and another leader may resume it.
//! - A controller owns its state. State shared with request handlers is in [`Controllers`].
//! - Controllers change replicated state only by proposing commands.
//!
//! [`backup`], [`recovery`] and [`root_recovery`] are started by an operator rather than by the
//! runner.

mod account_migration;
pub mod backup;
pub mod bootstrap;
mod certificates;
mod clock_monitor;
pub mod consistency_check;
mod control_minimum;
mod error;
mod expiry;
#[cfg(test)]
mod golden;
mod inactivity;
mod key_registration;
pub mod key_rotation;
mod leader_loss;
pub mod leaders;
pub mod membership;
mod progress;
pub mod proposal;
mod quarantine_alarms;
mod quarantine_import;
pub mod recovery;
mod registry;
mod restart;
mod review_schedule;
pub mod rollback_detection;
pub mod root_recovery;
pub mod runner;
pub mod sealing_keys;
mod status_log;
mod status_metrics;
mod store_status;
pub mod topology;
pub mod upgrade;

pub use clock_monitor::AlarmSink;
pub use error::ControllerError;
pub use registry::Controllers;
pub use runner::{Controller, Requeue};
pub use status_log::StatusLog;
pub use status_metrics::metrics_encoder;
