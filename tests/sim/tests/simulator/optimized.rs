//! Tests that are too slow without optimization. `cargo xtask integration simulator` runs them.

mod bugs;
mod membership;
mod nodes;
mod peers;
