//! The result of one simulated run.

use std::time::Duration;

use crate::{counts::Counts, plan::FaultEvent, workload::Observations};

/// The result of a run of the `nodes` world.
#[derive(Debug)]
pub struct Outcome {
    /// Operations that the clients observed.
    pub observations: Observations,
    pub violations: Vec<String>,
    /// The planned faults, each with its index in the plan.
    pub faults: Vec<(usize, FaultEvent)>,
    /// Coverage counters.
    pub counts: Counts,
    /// Total simulated time.
    pub simulated: Duration,
}
