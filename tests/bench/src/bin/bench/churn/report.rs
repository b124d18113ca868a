//! The table of the churn benchmark, and the check that its second half is flat.

use std::time::Duration;

use super::disk::DiskUse;

pub(super) const HEADER: &str = "| writes | writes/s | disk, MiB | of which | memory, MiB | stop | \
                                 start: CPU, s | start: time, s |\n\
                                 |---|---|---|---|---|---|---|---|";
const MEBIBYTE: f64 = 1024.0 * 1024.0;
/// Smaller parts of the data directory appear only in its total.
const PART_BYTES_MIN: u64 = 512 << 10;

/// The way in which a node is stopped before a restart.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stop {
    Clean,
    Kill,
}

/// The measurements of some writes, and of the restart that follows them.
#[derive(Debug)]
pub(super) struct Step {
    /// The writes of this and all earlier steps.
    pub(super) writes: usize,
    /// Writes per second.
    pub(super) rate: f64,
    /// The peak during the writes.
    pub(super) disk: DiskUse,
    /// The peak since the previous start.
    pub(super) memory_mebibytes: u64,
    pub(super) stop: Stop,
    pub(super) start_cpu: Duration,
    pub(super) start_time: Duration,
}

impl Step {
    pub(super) fn to_markdown(&self) -> String {
        let parts = self.disk.0.iter().filter(|(_, bytes)| **bytes >= PART_BYTES_MIN);
        let parts: Vec<String> =
            parts.map(|(name, bytes)| format!("{name} {:.0}", *bytes as f64 / MEBIBYTE)).collect();
        let stop = match self.stop {
            Stop::Clean => "clean",
            Stop::Kill => "kill -9",
        };
        format!(
            "| {} | {:.0} | {:.0} | {} | {} | {stop} | {:.2} | {:.2} |",
            self.writes,
            self.rate,
            self.disk.total() as f64 / MEBIBYTE,
            parts.join(", "),
            self.memory_mebibytes,
            self.start_cpu.as_secs_f64(),
            self.start_time.as_secs_f64(),
        )
    }
}

/// A measurement that must be flat. Its peak may rise by `ratio_max`, and then by `noise`.
struct Metric {
    name: &'static str,
    unit: &'static str,
    value: fn(&Step) -> f64,
    ratio_max: f64,
    noise: f64,
}

/// A value that is proportional to the writes rises by a third from one peak to the other.
const METRICS: [Metric; 4] = [
    Metric {
        name: "disk use",
        unit: "MiB",
        value: |step| step.disk.total() as f64 / MEBIBYTE,
        ratio_max: 1.1,
        noise: 2.0,
    },
    Metric {
        name: "memory",
        unit: "MiB",
        value: |step| step.memory_mebibytes as f64,
        ratio_max: 1.1,
        noise: 4.0,
    },
    Metric {
        name: "the CPU time of a start",
        unit: "s",
        value: |step| step.start_cpu.as_secs_f64(),
        ratio_max: 1.2,
        noise: 0.1,
    },
    Metric {
        name: "the time of a start",
        unit: "s",
        value: |step| step.start_time.as_secs_f64(),
        ratio_max: 1.2,
        // The range of the election timeout.
        noise: 1.0,
    },
];

/// Fails if a metric peaks higher in the last quarter of the steps than in the third. Comparing
/// peaks allows for the sawtooth of compaction.
pub(super) fn check(steps: &[Step]) -> Result<(), String> {
    let (_, second_half) = steps.split_at(steps.len() / 2);
    let (third, fourth) = second_half.split_at(second_half.len() / 2);
    let mut failures = Vec::new();
    for Metric { name, unit, value, ratio_max, noise } in METRICS {
        let peak = |steps: &[Step]| steps.iter().map(value).fold(0.0, f64::max);
        let (before, after) = (peak(third), peak(fourth));
        if after > before * ratio_max + noise {
            failures.push(format!("{name} rose from {before:.2} to {after:.2} {unit}"));
        }
    }
    if failures.is_empty() {
        return Ok(());
    }
    Err(format!("not flat in the second half: {}", failures.join("; ")))
}

#[cfg(test)]
mod tests;
