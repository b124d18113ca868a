//! The `tidegate` commands that talk to a cluster or read files.
//!
//! This crate does not depend on a node's API or front ends, so Cargo builds it in parallel with
//! them. The binary defines the top-level commands and calls into [`commands`]. The other public
//! modules are shared with the server commands and the development tools.

// Output goes through `commands::output`, which escapes it.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod clock;
pub mod commands;
pub mod export;
pub mod faults;
pub mod files;
pub mod http;
mod init;
mod login;
pub mod metadata;
pub mod names;
pub mod ports;
pub mod profile;
pub mod redact;

pub use init::standalone;

/// An error to report to the user.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
