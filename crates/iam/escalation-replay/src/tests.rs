//! Tests of replay, and of the search against enforcement.

mod generator;
mod paths;
mod random;
mod walk;

use tidegate_base::UnixMillis;
use tidegate_policy_analysis::escalation::{Goal, Options};

const NOW: UnixMillis = UnixMillis(1_795_467_600_000);

fn options() -> Options {
    Options::new(Goal::Administrator, NOW)
}
