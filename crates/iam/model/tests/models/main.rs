//! Exhaustive model checks of small clusters, covering every order of events.
//!
//! The models run production code where possible: gossip replicas on real stores, the node-local
//! state, Raft group commands and the lattices. Only the driver and the scheduling are modeled.
//! Each model declares its properties, reports how many states it explored, and has injected bugs
//! that it must detect, which shows that it can fail.
//!
//! Run them with `cargo test -p tidegate-model --test models -- --nocapture`.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a panic fails the test"
)]
#![expect(clippy::struct_excessive_bools, reason = "model states track many independent flags")]

mod check;
mod machines;

mod eviction;
mod migration;
mod recovery;
mod revoking;
mod roles;
