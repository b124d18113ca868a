//! Differential, property and workload tests of the evaluator.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests should panic on unexpected input"
)]

mod case;
mod compare;
mod differential;
mod explained;
mod generate;
mod language;
mod oracle;
mod simulated;
mod theorems;
mod words;
mod workload;
