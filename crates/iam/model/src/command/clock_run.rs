//! Run states of the virtual clock, as encoded in `SetClock::run`.

/// Keep the current run state.
pub const UNCHANGED: u32 = 0;
/// Stop the clock.
pub const FROZEN: u32 = 1;
/// Let the clock run.
pub const RUNNING: u32 = 2;
