//! The result of a check, rendered as JSON or text.

use std::{collections::BTreeMap, fmt::Write as _, time::Duration};

use serde_json::{Value, json};
use tidegate_cli::commands::report::exit_code;
use tidegate_history::{
    checker::{self, Finding},
    guarantee::Guarantee,
    log::{EventKind, Log},
};

use super::{
    convergence::FINAL_READ,
    nemesis::{Fault, FaultKind},
    recorder::RequestCounts,
};

/// Maximum number of violations listed per guarantee. The rest are only counted.
const MAX_REPORTED_VIOLATIONS: usize = 5;

/// A completed run and its analysis.
#[derive(Debug)]
pub(crate) struct CheckReport {
    /// Seed for the workload and the faults.
    pub(crate) seed: u64,
    /// Number of concurrent sessions.
    pub(crate) clients: u32,
    pub(crate) duration: Duration,
    /// Number, name and region of each node.
    pub(crate) nodes: Vec<(u64, String, String)>,
    pub(crate) log: Log,
    pub(crate) analysis: checker::Verdict,
    /// Request counts by label.
    pub(crate) calls: BTreeMap<&'static str, RequestCounts>,
    /// The injected faults.
    pub(crate) faults: Vec<Fault>,
    /// Resources that cleanup failed to delete.
    pub(crate) leftovers: Vec<String>,
    /// Each local node that failed without being killed, with the end of its log.
    pub(crate) crashes: Vec<String>,
}

/// The result for one guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Exercised and never violated.
    Passed,
    Violated,
    NotExercised,
    /// Not violated, but some of the required reads failed.
    Unknown,
}

impl Verdict {
    /// Returns the label shown in reports.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Violated => "violated",
            Self::NotExercised => "not exercised",
            Self::Unknown => "unknown",
        }
    }
}

impl CheckReport {
    /// Returns the violations of `guarantee`.
    pub(crate) fn findings(&self, guarantee: Guarantee) -> Vec<&Finding> {
        self.analysis.findings.iter().filter(|f| f.guarantee == guarantee).collect()
    }

    /// Returns how many times `guarantee` was checked.
    pub(crate) fn exercised(&self, guarantee: Guarantee) -> u64 {
        self.analysis.exercised.get(&guarantee).copied().unwrap_or(0)
    }

    /// Returns how many times `guarantee` constrained a follower's decision.
    pub(crate) fn exercised_on_followers(&self, guarantee: Guarantee) -> u64 {
        self.analysis.exercised_on_followers.get(&guarantee).copied().unwrap_or(0)
    }

    /// Returns the result for `guarantee`.
    pub(crate) fn verdict(&self, guarantee: Guarantee) -> Verdict {
        if !self.findings(guarantee).is_empty() {
            Verdict::Violated
        } else if self.exercised(guarantee) == 0 {
            Verdict::NotExercised
        } else if guarantee == Guarantee::Convergence && self.calls.contains_key(FINAL_READ) {
            Verdict::Unknown
        } else {
            Verdict::Passed
        }
    }

    /// Returns `true` if any guarantee was violated.
    pub(crate) fn has_violations(&self) -> bool {
        !self.analysis.findings.is_empty()
    }

    /// Returns the exit code of the run.
    pub(crate) fn exit_code(&self) -> u8 {
        if self.has_violations() || !self.crashes.is_empty() {
            exit_code::CHECK_FAILED
        } else if self.calls.contains_key(FINAL_READ) {
            exit_code::CHECK_UNKNOWN
        } else {
            0
        }
    }

    /// Describes whether the checked nodes converged. The cluster may have others.
    pub(crate) fn convergence(&self) -> String {
        let Some(after) = self.log.converged else {
            return "the nodes did not converge in time".to_owned();
        };
        if let Some(counts) = self.calls.get(FINAL_READ) {
            return format!("unknown, because {} final reads failed", counts.failed);
        }
        let (nodes, millis) = (self.nodes.len(), after.as_millis());
        format!("the {nodes} checked nodes converged {millis} ms after the last fault")
    }

    /// Describes the events that show a violation.
    pub(crate) fn evidence(&self, finding: &Finding) -> Vec<String> {
        let events = finding.evidence.iter().filter_map(|index| self.log.events.get(*index));
        events.map(|event| self.log.describe(event)).collect()
    }

    fn count_faults(&self, kind: FaultKind) -> usize {
        self.faults.iter().filter(|fault| fault.kind == kind).count()
    }

    /// Returns the longest time between two acknowledged writes.
    fn longest_write_pause(&self) -> Duration {
        let is_acknowledged =
            |kind: &EventKind| matches!(kind, EventKind::Write { revision: Some(_), .. });
        let events = self.log.events.iter().filter(|event| is_acknowledged(&event.kind));
        let pauses = events.clone().zip(events.skip(1)).map(|(a, b)| b.end.saturating_sub(a.end));
        pauses.max().unwrap_or_default()
    }

    /// Renders the report as JSON.
    pub(crate) fn to_json(&self) -> Value {
        let finding = |f: &&Finding| json!({ "message": f.message, "evidence": self.evidence(f) });
        let guarantee = |g: &Guarantee| {
            let findings = self.findings(*g);
            json!({
                "name": g.name(),
                "description": g.description(),
                "verdict": self.verdict(*g).as_str(),
                "exercised": self.exercised(*g),
                "exercised_on_followers": self.exercised_on_followers(*g),
                "violations": findings.len(),
                "findings": findings.iter().take(MAX_REPORTED_VIOLATIONS)
                    .map(finding)
                    .collect::<Vec<_>>(),
            })
        };
        let fault = |f: &Fault| {
            json!({
                "kind": format!("{:?}", f.kind).to_lowercase(),
                "description": f.description,
                "start_ms": millis(f.start),
                "end_ms": millis(f.end),
            })
        };
        let calls: BTreeMap<_, _> = self
            .calls
            .iter()
            .map(|(label, c)| (*label, json!({ "succeeded": c.succeeded, "failed": c.failed })))
            .collect();
        json!({
            "passed": self.exit_code() == 0,
            "seed": self.seed,
            "clients": self.clients,
            "duration_ms": millis(self.duration),
            "nodes": self.nodes.iter()
                .map(|(_, name, region)| json!({ "node": name, "region": region }))
                .collect::<Vec<_>>(),
            "guarantees": Guarantee::ALL.iter().map(guarantee).collect::<Vec<_>>(),
            "events": self.log.events.len(),
            "calls": calls,
            "faults": self.faults.iter().map(fault).collect::<Vec<_>>(),
            "voter_changes": self.count_faults(FaultKind::Voters),
            "replaced_disks": self.count_faults(FaultKind::Disk),
            "damaged_stores": self.count_faults(FaultKind::Damage),
            "lost_regions": self.count_faults(FaultKind::Region),
            "longest_write_pause_ms": millis(self.longest_write_pause()),
            "converged_ms": self.log.converged.map(millis),
            "leftovers": self.leftovers,
            "crashes": self.crashes,
        })
    }

    /// Renders the report as text.
    pub(crate) fn to_text(&self) -> Result<String, std::fmt::Error> {
        let mut out = String::new();
        for guarantee in Guarantee::ALL {
            let checks = self.exercised(guarantee);
            let on_followers = match self.exercised_on_followers(guarantee) {
                0 => String::new(),
                count => format!(", {count} on followers"),
            };
            writeln!(
                out,
                "{:<14} {:<28} {checks:>8} checks{on_followers}",
                self.verdict(guarantee).as_str(),
                guarantee.name()
            )?;
            for finding in self.findings(guarantee).iter().take(MAX_REPORTED_VIOLATIONS) {
                writeln!(out, "  {}", finding.message)?;
                for line in self.evidence(finding) {
                    writeln!(out, "    {line}")?;
                }
            }
        }
        let succeeded: u64 = self.calls.values().map(|c| c.succeeded).sum();
        let failed: u64 = self.calls.values().map(|c| c.failed).sum();
        let faults = self.faults.len();
        let seconds = self.duration.as_secs();
        writeln!(
            out,
            "\n{succeeded} requests succeeded and {failed} failed in {seconds} s, {faults} \
             faults, seed {}",
            self.seed
        )?;
        let changes = self.count_faults(FaultKind::Voters);
        let disks = self.count_faults(FaultKind::Disk);
        let stores = self.count_faults(FaultKind::Damage);
        if changes + disks + stores > 0 {
            writeln!(
                out,
                "membership: {changes} voter changes, {disks} replaced disks, {stores} damaged \
                 stores"
            )?;
        }
        let regions = self.count_faults(FaultKind::Region);
        if regions > 0 {
            let pause = self.longest_write_pause().as_millis();
            writeln!(out, "regions: {regions} lost; writes paused for at most {pause} ms")?;
        }
        writeln!(out, "convergence: {}", self.convergence())?;
        for crash in &self.crashes {
            writeln!(out, "{crash}")?;
        }
        for leftover in &self.leftovers {
            writeln!(out, "failed to delete: {leftover}")?;
        }
        Ok(out)
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
