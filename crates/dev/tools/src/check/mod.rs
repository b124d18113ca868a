//! `tidegate check`: runs a mixed workload against a cluster while injecting faults, then verifies
//! the recorded history.
//!
//! - [`fleet`]: connections to the nodes, and injected violations for testing the checker.
//! - [`followers`]: followers in the checker's own process.
//! - [`operations`]: the register kinds and how each is read and written through the public API.
//! - [`recorder`]: the event log, timed by the checker's clock.
//! - [`requests`]: request counts by outcome.
//! - [`workload`]: client sessions that write, read, pass tokens and wait for propagation.
//! - [`monitor`]: status polls, propagation times and progress.
//! - [`topology`]: the faults that a cluster supports.
//! - [`nemesis`]: kills, pauses and link faults.
//! - [`membership`]: voter changes and disk replacements.
//! - [`damage`]: damage to a stopped node's files.
//! - [`local`]: a cluster of child processes.
//! - [`convergence`]: waits for convergence and reads the final state.
//! - [`doctor`]: checks that a local cluster is healthy again.
//! - [`cleanup`]: deletes the run's entities.
//! - [`report`], [`html`] and [`charts`]: machine-readable and human-readable results.

pub(crate) mod charts;
pub(crate) mod cleanup;
pub(crate) mod convergence;
pub(crate) mod damage;
pub(crate) mod doctor;
pub(crate) mod fleet;
pub(crate) mod followers;
pub(crate) mod html;
pub(crate) mod local;
pub(crate) mod membership;
pub(crate) mod monitor;
pub(crate) mod nemesis;
pub(crate) mod operations;
pub(crate) mod recorder;
pub(crate) mod report;
pub(crate) mod requests;
pub(crate) mod topology;
pub(crate) mod workload;
