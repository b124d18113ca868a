//! Tests of the command line: output, errors and exit codes.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod analysis;
mod bootstrap;
mod client;
mod common;
mod compatibility;
mod escalation;
mod organization;
mod policy;
mod random;
