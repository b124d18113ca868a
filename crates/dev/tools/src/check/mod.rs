//! `tidegate check`: runs a mixed workload against a cluster while injecting faults, then verifies
//! the recorded history.
//!
//! - [`fleet`]: connections to the nodes, and injected violations for testing the checker.
//! - [`followers`]: followers in the checker's own process.
//! - [`operations`]: the register kinds and how each is read and written through the public API.
//! - [`recorder`]: the event log, timed by the checker's clock.
//! - [`workload`]: client sessions that write, read, pass tokens and wait for propagation.
//! - [`nemesis`]: kills, pauses, partitions and delays.
//! - [`membership`]: voter changes and disk replacements.
//! - [`damage`]: damage to a stopped node's files.
//! - [`local`]: a cluster of child processes.
//! - [`convergence`]: waits for convergence, reads the final state and cleans up.
//! - [`report`] and [`html`]: machine-readable and human-readable results.

pub(crate) mod convergence;
pub(crate) mod damage;
pub(crate) mod fleet;
pub(crate) mod followers;
pub(crate) mod html;
pub(crate) mod local;
pub(crate) mod membership;
pub(crate) mod nemesis;
pub(crate) mod operations;
pub(crate) mod recorder;
pub(crate) mod report;
pub(crate) mod workload;
