//! Deterministic simulation testing for Tidegate.
//!
//! One seed determines the faults, the workload and every random number, so a run can be replayed
//! byte for byte. There are two simulation modes, called *worlds*.
//!
//! The `nodes` world runs full nodes (real gRPC, Raft and gossip) in one process on a simulated
//! network, clock and disk. Client operations are recorded in a [`History`](history::History) and
//! checked against Tidegate's consistency guarantees.
//!
//! - [`plan`]: the fault schedule.
//! - [`history`]: the register history checker from `tidegate-history`.
//! - [`world`]: the simulated platform and cluster.
//! - [`workload`]: clients that issue and record operations.
//! - [`operator`]: cluster membership and the operator that changes it.
//! - [`membership`]: runs in which voter changes, disk losses and recoveries overlap.
//! - [`run`]: runs and checks one seed.
//! - [`counts`]: coverage counters.
//!
//! The [`pure`] world runs only the replication state machines, at many seeds per second. Both
//! worlds share [`scenario`], [`shrink`] and [`timeline`].
//!
//! The `nodes` world also needs the process's clock and random source to be simulated, so it must
//! run through the `tidegate-sim` binary.

pub mod counts;
mod data_loss;
mod doctor;
mod follower_link;
mod harness;
mod hostile;
mod inactivity;
pub mod membership;
mod missed_deletion;
pub mod network;
pub mod operator;
mod organizations;
pub mod outcome;
mod password_guessing;
mod peers;
pub mod plan;
mod power_loss;
pub mod pure;
mod region_loss;
pub mod run;
pub mod scenario;
pub mod settings;
pub mod shrink;
mod spares;
mod suspend;
pub mod timeline;
pub mod workload;
pub mod world;
mod wrong_clocks;

pub use tidegate_history::registers as history;

/// Any error that aborts a client or a run.
pub type BoxError = Box<dyn std::error::Error>;
