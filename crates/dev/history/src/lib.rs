//! Checks recorded client histories against Tidegate's consistency guarantees.
//!
//! The server returns each write's position in its account's log, so the checker does not have to
//! search for a valid order. Checking takes linear time, and two or three operations are enough to
//! demonstrate a violation.
//!
//! - [`registers`]: rules for reads and writes, as recorded by the simulator.
//! - [`quarantines`]: rules for issuing, enforcing and lifting quarantines.
//! - [`changes`]: what clients observe of change sets and watches.
//! - [`servers`]: the numbers of nodes and followers.
//! - [`log`]: the events that `tidegate check` records from a live cluster.
//! - [`catch_up`]: decides which nodes have caught up after a run.
//! - [`guarantee`]: the guarantees, named as in docs/concepts/consistency.md.
//! - [`checker`]: finds the guarantees that a log exercises or violates, with minimal
//!   counterexamples.

pub mod catch_up;
pub mod changes;
pub mod checker;
pub mod guarantee;
pub mod log;
pub mod quarantines;
pub mod registers;
pub mod servers;
