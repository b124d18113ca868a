//! Runs the simulator over fixed seeds. A failure prints the command that reproduces it.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod optimized;
mod pure;
