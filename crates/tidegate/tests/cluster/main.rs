//! Clusters of real processes under faults: acknowledged writes survive, requests that cannot be
//! served are rejected with a reason, and all nodes converge afterwards.
//!
//! Each test has its own cluster, so tests run in parallel.
//!
//! | tests | command |
//! |---|---|
//! | smoke tests | `cargo test --workspace --test cluster` |
//! | integration tier | `cargo xtask integration cluster disk-faults` |
//! | release checks | `cargo xtask release-checks cluster disk-faults` |
//! | soak tests | `cargo xtask soak cluster disk-faults` |
//!
//! Tests with `privileged::` in their path need root, loop devices and e2fsprogs. Randomized tests
//! print their seed and read it from `TIDEGATE_TEST_SEED`. `TIDEGATE_PROGRAM` selects another
//! `tidegate` binary.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "tests fail by panicking"
)]

mod account_migration;
mod audit;
mod backup;
mod bad_input;
mod black_hole;
mod bootstrap;
mod check;
mod clock;
mod compromised_node;
mod damage_sweep;
mod damaged_journal;
mod decision_api;
mod disk;
mod disk_replacement;
mod doctor;
mod flood;
mod follower;
mod forks;
mod forwarding;
mod full_disk;
mod harness;
mod isolated_region;
mod join;
mod kill_nine;
mod majority;
mod membership;
mod migrate_command;
mod operator_mistakes;
mod partition;
mod peer_authorization;
mod power_cut;
mod quarantine;
mod raw_link;
mod recover;
mod resync;
mod secrets;
mod smoke;
mod spares;
mod split;
mod stopping;
mod store_copies;
mod store_counters;
mod tombstone_gc;
mod trace_propagation;
mod upgrade;
mod voters;
