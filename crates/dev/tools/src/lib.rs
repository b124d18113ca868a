//! The development tools: `tidegate dev`, `tidegate demo` and `tidegate check`.
//!
//! The first two run a whole cluster in one process. The checker tests the consistency
//! guarantees of an existing cluster, or of child processes with the same on-disk layout.

mod check;
mod cluster;
pub mod commands;
mod duration;
mod python;
mod races;
