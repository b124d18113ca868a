//! The result of a check, rendered as JSON or text.

mod conclusion;

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use serde_json::{Value, json};
use tidegate_base::units;
use tidegate_history::{
    checker::{self, Finding},
    guarantee::Guarantee,
    log::{EventKind, Log},
};

pub(crate) use self::conclusion::RunResult;
use super::{
    nemesis::{Fault, FaultKind},
    recorder::Sample,
    requests::{self, RequestCounts},
};

/// A completed run and its analysis.
#[derive(Debug)]
pub(crate) struct CheckReport {
    /// Seed for the workload and the faults.
    pub(crate) seed: u64,
    /// Number of concurrent sessions.
    pub(crate) clients: u32,
    /// The wall-clock time that all other times count from.
    pub(crate) started_at: SystemTime,
    pub(crate) duration: Duration,
    /// Number, name and region of each node.
    pub(crate) nodes: Vec<(u64, String, String)>,
    pub(crate) log: Log,
    pub(crate) analysis: checker::Verdict,
    /// Request counts by label.
    pub(crate) calls: BTreeMap<&'static str, RequestCounts>,
    pub(crate) samples: Vec<Sample>,
    /// The kinds of fault that the run had to inject.
    pub(crate) fault_kinds: Vec<FaultKind>,
    /// The injected faults.
    pub(crate) faults: Vec<Fault>,
    /// True if the checker simulated a bug.
    pub(crate) has_injected_bug: bool,
    /// Resources that cleanup failed to delete.
    pub(crate) leftovers: Vec<String>,
    /// Each local node that failed without being killed, with the end of its log.
    pub(crate) crashes: Vec<String>,
    /// The problems that `doctor` still reported at the end. It runs only on a local cluster.
    pub(crate) doctor_problems: Vec<String>,
    /// The directory with the logs and data of a local cluster, if they were kept.
    pub(crate) kept_files: Option<PathBuf>,
}

/// The result for one guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Exercised and never violated.
    Passed,
    Violated,
    NotExercised,
    /// Not violated, but the final state of a node or follower is unknown.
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
    /// Returns how many times `guarantee` was violated.
    pub(crate) fn violations(&self, guarantee: Guarantee) -> u64 {
        self.analysis.violations.get(&guarantee).copied().unwrap_or(0)
    }

    /// Returns the first few violations of `guarantee`.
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
        let needs_final_state =
            matches!(guarantee, Guarantee::AcknowledgedWritesSurvive | Guarantee::Convergence);
        if self.violations(guarantee) > 0 {
            Verdict::Violated
        } else if needs_final_state && !self.log.lagging.is_empty() {
            Verdict::Unknown
        } else if self.exercised(guarantee) == 0 {
            Verdict::NotExercised
        } else {
            Verdict::Passed
        }
    }

    /// Says how many violations of `guarantee` there are, if it has any.
    pub(crate) fn violation_total(&self, guarantee: Guarantee) -> Option<String> {
        let total = self.violations(guarantee);
        let shown = self.findings(guarantee).len() as u64;
        match total {
            0 => None,
            _ if shown < total => Some(format!("{total} violations, of which the first {shown}:")),
            _ => Some(format!("{}:", count(total, "violation"))),
        }
    }

    fn started_at(&self) -> String {
        format!("{:.3}Z", tidegate_cli::clock::to_millis(self.started_at).to_utc())
    }

    /// Returns the facts about the run, as pairs of a label and a value.
    pub(crate) fn summary(&self) -> Vec<(&'static str, String)> {
        let run = format!(
            "{} on {} for {}, seed {}; times count from {}",
            count(self.clients.into(), "session"),
            count(self.nodes.len() as u64, "node"),
            tidegate_base::duration::format(Duration::from_secs(self.duration.as_secs())),
            self.seed,
            self.started_at(),
        );
        let totals = RequestCounts::sum(self.calls.values());
        let mut lines = vec![
            ("run", run),
            ("successful requests", totals.succeeded.to_string()),
            ("expected refusals", requests::describe(&totals.refusals)),
            ("outage errors", requests::describe(&totals.outages)),
        ];
        let mut faults: BTreeMap<String, u64> = BTreeMap::new();
        for fault in &self.faults {
            *faults.entry(fault.kind.to_string()).or_default() += 1;
        }
        lines.push(("faults", requests::describe(&faults)));
        lines.push(("longest write pause", units::duration_rounded_up(self.longest_write_pause())));
        if let Some(after) = self.log.converged {
            // The cluster may have nodes that the profile does not list.
            let after = units::duration(after);
            lines.push(("convergence", format!("the checked nodes caught up in {after}")));
        }
        lines.extend(self.doctor_problems.iter().map(|problem| ("doctor", problem.clone())));
        lines.extend(self.doubts().into_iter().map(|doubt| ("unknown", doubt.reason)));
        lines.extend(self.leftovers.iter().map(|leftover| ("failed to delete", leftover.clone())));
        lines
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
                "violations": self.violations(*g),
                "findings": findings.iter().map(finding).collect::<Vec<_>>(),
            })
        };
        let fault = |f: &Fault| {
            json!({
                "kind": f.kind.to_string(),
                "description": f.description,
                "start_ms": millis(f.start),
                "end_ms": millis(f.end),
            })
        };
        let counts = |c: &RequestCounts| {
            json!({
                "succeeded": c.succeeded,
                "failed": c.refusal_count() + c.outage_count(),
                "refusals": c.refusals,
                "outages": c.outages,
            })
        };
        let calls: BTreeMap<_, _> =
            self.calls.iter().map(|(label, c)| (*label, counts(c))).collect();
        json!({
            "passed": self.result() == RunResult::Passed,
            "verdict": self.result().as_str(),
            "conclusion": self.conclusion(),
            "unknown": self.doubts().into_iter().map(|doubt| doubt.reason).collect::<Vec<_>>(),
            "started_at": self.started_at(),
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
            "doctor_problems": self.doctor_problems,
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
            if let Some(total) = self.violation_total(guarantee) {
                writeln!(out, "  {total}")?;
            }
            for finding in self.findings(guarantee) {
                writeln!(out, "  {}", finding.message)?;
                for line in self.evidence(finding) {
                    writeln!(out, "    {line}")?;
                }
            }
        }
        writeln!(out)?;
        for (label, value) in self.summary() {
            writeln!(out, "{:<21}{value}", format!("{label}:"))?;
        }
        for crash in &self.crashes {
            writeln!(out, "{crash}")?;
        }
        writeln!(out, "\n{}", self.conclusion())?;
        Ok(out)
    }
}

/// Formats a number with a regular noun, such as "1 node" or "3 nodes".
fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
