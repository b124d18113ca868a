//! The result of one simulated run.

use std::time::Duration;

use crate::{counts::Counts, plan::Event, workload::Seen};

/// What came of it.
#[derive(Debug)]
pub struct Outcome {
    /// What the clients saw.
    pub seen: Seen,
    /// What contradicts the promises.
    pub violations: Vec<String>,
    /// The faults, each with its place in the plan.
    pub faults: Vec<(usize, Event)>,
    /// What happened.
    pub counts: Counts,
    /// Time that was simulated.
    pub simulated: Duration,
}
