//! Runs the simulator over fixed seeds. A failure prints the command that reproduces it.

mod optimized;
mod pure;
