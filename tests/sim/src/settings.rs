//! The settings of a run.

use std::time::Duration;

use crate::{scenario::Scenario, world::NodeBug};

/// Settings for one run of the `nodes` world.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Determines the whole run.
    pub seed: u64,
    /// Duration of fault injection.
    pub length: Duration,
    /// Parameters that override the ones generated from the seed.
    pub scenario: Scenario,
    /// If set, injects only the planned faults with these indexes.
    pub only: Option<Vec<usize>>,
    /// The bug to inject.
    pub bug: NodeBug,
}
