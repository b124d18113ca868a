//! The verdict on a whole run. A run passes only if it checked everything that it was asked to.

use clap::ValueEnum as _;
use tidegate_cli::commands::report::exit_code;
use tidegate_history::{guarantee::Guarantee, servers};

use super::{CheckReport, Verdict, count};
use crate::check::nemesis::FaultKind;

/// The result of a whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunResult {
    Passed,
    /// A guarantee was violated, or a local cluster crashed or did not recover.
    Failed,
    /// Nothing failed, but something was not checked.
    Unknown,
}

impl RunResult {
    /// Returns the label shown in reports.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }
}

/// Something that the run did not check.
pub(super) struct Doubt {
    pub(super) reason: String,
    next_step: &'static str,
}

impl CheckReport {
    /// Returns everything that the run did not check, the most serious first.
    pub(super) fn doubts(&self) -> Vec<Doubt> {
        let next_step = if self.kept_files.is_some() {
            "Read the logs, or allow a longer --settle."
        } else {
            "Run `tidegate doctor`, or allow a longer --settle."
        };
        let mut doubts = Vec::new();
        for (server, lag) in &self.log.lagging {
            let node = self.nodes.iter().find(|(number, ..)| number == server);
            let name = node.map_or_else(|| servers::name(*server), |(_, name, _)| name.clone());
            doubts.push(Doubt { reason: format!("{name} {lag}"), next_step });
        }
        let missing: Vec<String> = FaultKind::value_variants()
            .iter()
            .filter(|kind| self.fault_kinds.contains(kind) && self.count_faults(**kind) == 0)
            .map(ToString::to_string)
            .collect();
        if !missing.is_empty() {
            doubts.push(Doubt {
                reason: format!("no fault was injected for {}", missing.join(", ")),
                next_step: "Look for warnings about these faults, or use a longer --duration.",
            });
        }
        let mut too_short = |reason| {
            doubts.push(Doubt { reason, next_step: "Run it again with a longer --duration." });
        };
        let idle = Guarantee::ALL.iter().filter(|g| self.verdict(**g) == Verdict::NotExercised);
        let idle = idle.count() as u64;
        if idle > 0 {
            too_short(format!("the run did not exercise {}", count(idle, "guarantee")));
        }
        if self.has_injected_bug && self.analysis.violations.is_empty() {
            too_short("the injected bug caused no violation".to_owned());
        }
        doubts
    }

    /// Returns the result of the run.
    pub(crate) fn result(&self) -> RunResult {
        if !self.analysis.violations.is_empty()
            || !self.crashes.is_empty()
            || !self.doctor_problems.is_empty()
        {
            RunResult::Failed
        } else if self.doubts().is_empty() {
            RunResult::Passed
        } else {
            RunResult::Unknown
        }
    }

    /// Returns the exit code of the run.
    pub(crate) fn exit_code(&self) -> u8 {
        match self.result() {
            RunResult::Passed => 0,
            RunResult::Failed => exit_code::CHECK_FAILED,
            RunResult::Unknown => exit_code::CHECK_UNKNOWN,
        }
    }

    /// Returns the main reason for the result, and the next step.
    fn reason_and_next_step(&self) -> (String, &'static str) {
        let violations = &self.analysis.violations;
        let report_it = "Report this bug with the output above and the nodes' logs.";
        if !violations.is_empty() {
            let names: Vec<&str> = violations.keys().map(|g| g.name()).collect();
            let total = count(violations.values().sum(), "violation");
            let next_step = if self.has_injected_bug {
                "Remove --inject-bug to check the cluster itself."
            } else {
                report_it
            };
            return (format!("{total} of {}", names.join(", ")), next_step);
        }
        if !self.crashes.is_empty() {
            return ("a node stopped unexpectedly".to_owned(), report_it);
        }
        if !self.doctor_problems.is_empty() {
            let problems = count(self.doctor_problems.len() as u64, "problem");
            return (format!("`doctor` still reports {problems}"), report_it);
        }
        let held = format!("all {} guarantees held", Guarantee::ALL.len());
        match self.doubts().as_slice() {
            [only] => (only.reason.clone(), only.next_step),
            [first, ..] => (format!("{}, among other reasons", first.reason), first.next_step),
            [] if self.faults.is_empty() => (
                format!("{held}, with no fault injected"),
                "Next, try `tidegate check --local 5 --nemesis standard --duration 2m`.",
            ),
            [] => (
                format!("{held} under {}", count(self.faults.len() as u64, "fault")),
                "For more confidence, use a longer --duration.",
            ),
        }
    }

    /// Returns the report's last line: the result, its reason and the next step.
    pub(crate) fn conclusion(&self) -> String {
        let (reason, next_step) = self.reason_and_next_step();
        let files = match &self.kept_files {
            Some(path) => format!(" The nodes' logs and data are in `{}`.", path.display()),
            None => String::new(),
        };
        format!("{}: {reason}. {next_step}{files}", self.result().as_str().to_uppercase())
    }
}
