//! Clusters of real processes under faults: acknowledged writes survive, requests that cannot be
//! served are rejected with a reason, and all nodes converge afterwards.
//!
//! Each test has its own cluster, so tests run in parallel.
//!
//! | tests | command |
//! |---|---|
//! | smoke tests | `cargo test --workspace --test cluster` |
//! | integration tier | `... -- --ignored --skip release:: --test-threads=4` |
//! | release checks | `... --release -- --ignored release:: --test-threads=1` |
//!
//! Tests with `privileged::` in their path need root, loop devices and e2fsprogs. Randomized tests
//! print their seed and read it from `TIDEGATE_TEST_SEED`. `TIDEGATE_PROGRAM` selects another
//! `tidegate` binary.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test may stop where it stands"
)]

mod alone;
mod asking;
mod audit;
mod backup;
mod bad_input;
mod black_hole;
mod check;
mod clock;
mod copies;
mod cut_off;
mod disk;
mod doctor;
mod flood;
mod forgotten;
mod forks;
mod full_disk;
mod harness;
mod join;
mod kill_nine;
mod marks;
mod membership;
mod mistakes;
mod moves;
mod one_trace;
mod power_cut;
mod quarantine;
mod recover;
mod relearn;
mod replaced;
mod secrets;
mod smoke;
mod stopping;
mod strangers;
mod taken_over;
mod upgrade;
mod voters;
