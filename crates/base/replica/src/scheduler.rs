//! Schedules the driver's inputs into batches. Each batch ends by executing its effects.
//!
//! Urgent inputs (node-local log writes) are batched separately, so they never wait for Raft group
//! records to be stored or synced. A normal batch cannot be preempted once its records are being
//! stored, so it is limited by inputs, records and bytes, and it ends when an urgent input arrives.
//! Under sustained load the two kinds alternate.

use core::ops::AddAssign;

/// Maximum inputs per batch, enough to amortize one sync.
const INPUTS_MAX: usize = 256;
/// Maximum records per batch, about 13 ms at 0.1 ms each. A single input may exceed it.
const RECORDS_MAX: usize = 128;
/// Maximum record bytes per batch. A single input may exceed it.
const BYTES_MAX: usize = 256 << 10;

/// The driver's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchedulerStep {
    /// Take an urgent input, one that concerns a node-local log.
    Urgent,
    /// Take a normal input.
    Normal,
    /// End the batch and execute its effects.
    Flush,
}

/// How much an input counts toward the batch limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// Records that may need to be stored or forwarded.
    pub records: usize,
    /// Total size of those records.
    pub bytes: usize,
}

impl AddAssign for Weight {
    fn add_assign(&mut self, other: Self) {
        self.records += other.records;
        self.bytes += other.bytes;
    }
}

/// Decides which input the driver takes next and when a batch ends.
#[derive(Clone, Debug, Default)]
pub struct BatchScheduler {
    /// True if the current batch is urgent, `None` if it is empty.
    urgent: Option<bool>,
    inputs: usize,
    weight: Weight,
    /// Set after an urgent batch, so that urgent inputs cannot starve normal ones.
    normal_has_priority: bool,
}

impl BatchScheduler {
    /// Returns the next step, given which kinds of input are available.
    pub fn next(&self, urgent: bool, normal: bool) -> SchedulerStep {
        let first = if urgent && !(self.normal_has_priority && normal) {
            SchedulerStep::Urgent
        } else {
            SchedulerStep::Normal
        };
        match self.urgent {
            None if urgent || normal => first,
            Some(true) if urgent && !self.is_full() => SchedulerStep::Urgent,
            Some(false) if normal && !self.is_full() && (self.normal_has_priority || !urgent) => {
                SchedulerStep::Normal
            }
            _ => SchedulerStep::Flush,
        }
    }

    /// Adds an input to the current batch.
    pub fn record_input(&mut self, urgent: bool, weight: Weight) {
        self.urgent.get_or_insert(urgent);
        self.inputs += 1;
        self.weight += weight;
    }

    /// Ends the current batch.
    pub fn finish_batch(&mut self) {
        *self = Self { normal_has_priority: self.urgent == Some(true), ..Self::default() };
    }

    fn is_full(&self) -> bool {
        let Weight { records, bytes } = self.weight;
        self.inputs >= INPUTS_MAX || records >= RECORDS_MAX || bytes >= BYTES_MAX
    }
}

#[cfg(test)]
mod tests;
