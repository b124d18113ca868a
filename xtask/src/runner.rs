//! Runs a list of checks and reports each as passed, failed or not run.

use std::{
    env, fmt,
    path::Path,
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

/// Shell functions that every step can call.
const PRELUDE: &str = include_str!("prelude.sh");

/// One check of a test tier.
#[derive(Debug)]
pub(crate) struct Step {
    /// The name that selects this step on the command line.
    pub(crate) name: &'static str,
    /// A bash script, run in the workspace root with `$TARGET` set to Cargo's target directory.
    pub(crate) script: &'static str,
    /// Prerequisites. The step is skipped if one is not met.
    pub(crate) requires: &'static [Requirement],
}

/// A prerequisite of a [`Step`].
#[derive(Debug)]
pub(crate) struct Requirement {
    /// Completes the sentence "requires ...".
    pub(crate) description: &'static str,
    /// A bash script that succeeds if the prerequisite is met.
    pub(crate) probe: &'static str,
}

/// The result of one step.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Passed,
    Failed,
    /// The step did not run because this requirement is not met.
    Skipped(&'static str),
    /// The step did not run because an earlier step failed.
    NotReached,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passed => f.write_str("passed"),
            Self::Failed => f.write_str("FAILED"),
            Self::Skipped(missing) => write!(f, "NOT RUN: requires {missing}"),
            Self::NotReached => f.write_str("not run: an earlier step failed"),
        }
    }
}

/// A row of the summary.
#[derive(Debug)]
struct Report {
    name: &'static str,
    elapsed: Duration,
    outcome: Outcome,
}

/// Starts steps in order. A failed step is never retried.
#[derive(Debug)]
pub(crate) struct Runner<'a> {
    /// The workspace root.
    pub(crate) root: &'a Path,
    /// The names of the steps that run beside the later ones, on the cores that those leave idle.
    pub(crate) background: &'a [&'a str],
    /// Start no step after a failure.
    pub(crate) fail_fast: bool,
    /// Count a skipped step as a failure, as CI does.
    pub(crate) deny_skips: bool,
}

impl Runner<'_> {
    /// Runs the steps named in `only`, or all steps if it is empty, and prints a summary.
    ///
    /// Returns `false` if a step failed or `only` contains an unknown name.
    pub(crate) fn run(&self, steps: &[&Step], only: &[String]) -> bool {
        let names: Vec<&str> = steps.iter().map(|step| step.name).collect();
        if let Some(unknown) = only.iter().find(|name| !names.contains(&name.as_str())) {
            eprintln!("unknown step `{unknown}`; expected one of: {}", names.join(", "));
            return false;
        }
        let is_selected = |step: &&Step| only.is_empty() || only.iter().any(|n| n == step.name);
        let selected: Vec<&Step> = steps.iter().copied().filter(is_selected).collect();

        let started = Instant::now();
        let reports = self.run_steps(&selected);
        print_summary(&reports, started.elapsed());
        !reports.iter().any(|report| self.is_failure(&report.outcome))
    }

    /// Builds the simulator as the integration tier does, and runs it in the workspace root.
    /// Returns its exit code, or `None` if it could not be started or was killed.
    pub(crate) fn simulate(&self, args: &[String]) -> Option<u8> {
        let mut command = self.bash(r#"use_integration; exec "$TIDEGATE_SIM" "$@""#);
        command.arg("sim").args(args).status().ok()?.code()?.try_into().ok()
    }

    /// Starts each step when the foreground steps before it have ended, and waits for all of them.
    fn run_steps(&self, steps: &[&Step]) -> Vec<Report> {
        let has_failed = AtomicBool::new(false);
        let mut reports: Vec<Report> = steps
            .iter()
            .map(|step| Report {
                name: step.name,
                elapsed: Duration::ZERO,
                outcome: Outcome::NotReached,
            })
            .collect();
        let run = |step: &Step, report: &mut Report| {
            let started = Instant::now();
            report.outcome = self.run_step(step);
            report.elapsed = started.elapsed();
            has_failed.fetch_or(self.is_failure(&report.outcome), Ordering::Relaxed);
        };
        thread::scope(|scope| {
            for (step, report) in steps.iter().zip(&mut reports) {
                if self.fail_fast && has_failed.load(Ordering::Relaxed) {
                    break;
                }
                if self.background.contains(&step.name) {
                    scope.spawn(|| run(step, report));
                } else {
                    run(step, report);
                }
            }
        });
        reports
    }

    fn run_step(&self, step: &Step) -> Outcome {
        println!("== {}", step.name);
        let is_met = |requirement: &Requirement| {
            succeeds(self.bash(requirement.probe).stdout(Stdio::null()).stderr(Stdio::null()))
        };
        if let Some(missing) = step.requires.iter().find(|requirement| !is_met(requirement)) {
            return Outcome::Skipped(missing.description);
        }
        let has_passed = if self.background.contains(&step.name) {
            self.run_on_idle_cores(step)
        } else {
            succeeds(&mut self.bash(step.script))
        };
        if has_passed { Outcome::Passed } else { Outcome::Failed }
    }

    /// Runs a step at the lowest priority, and prints its output in one piece when it ends.
    fn run_on_idle_cores(&self, step: &Step) -> bool {
        let script = format!("exec 2>&1; renice -n 19 -p $$ >/dev/null\n{}", step.script);
        self.bash(&script).output().is_ok_and(|output| {
            print!("== {} has ended\n{}", step.name, String::from_utf8_lossy(&output.stdout));
            output.status.success()
        })
    }

    fn is_failure(&self, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Passed => false,
            Outcome::Skipped(_) => self.deny_skips,
            Outcome::Failed | Outcome::NotReached => true,
        }
    }

    fn bash(&self, script: &str) -> Command {
        let target = env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
        let target = self.root.join(target);
        let mut command = Command::new("bash");
        command
            .args(["-euo", "pipefail", "-c", &format!("{PRELUDE}{script}")])
            .current_dir(self.root);
        command.env("TARGET", target);
        remove_package_variables(&mut command);
        command
    }
}

/// Runs a script in the current directory. Returns `false` if it fails.
pub(crate) fn run_script(path: &Path, args: &[String]) -> bool {
    let mut command = Command::new(path);
    remove_package_variables(command.args(args));
    let status = command.status();
    status
        .inspect_err(|error| eprintln!("failed to run {}: {error}", path.display()))
        .is_ok_and(|status| status.success())
}

/// Removes the variables in which `cargo run` describes xtask's own package. Some build scripts
/// watch them, so a nested `cargo` that inherited them would rebuild those dependencies.
fn remove_package_variables(command: &mut Command) {
    for (name, _) in env::vars_os() {
        let prefixes = ["CARGO_PKG_", "CARGO_MANIFEST_"];
        if name.to_str().is_some_and(|name| prefixes.iter().any(|p| name.starts_with(p))) {
            command.env_remove(name);
        }
    }
}

fn print_summary(reports: &[Report], total: Duration) {
    println!("== summary");
    for Report { name, elapsed, outcome } in reports {
        println!("{name:<20}{:>13}  {outcome}", format_duration(*elapsed));
    }
    let count = |wanted| reports.iter().filter(|report| report.outcome == wanted).count();
    let (passed, failed) = (count(Outcome::Passed), count(Outcome::Failed));
    println!(
        "{:<20}{:>13}  {passed} passed, {failed} failed, {} not run",
        "total",
        format_duration(total),
        reports.len() - passed - failed
    );
}

fn succeeds(command: &mut Command) -> bool {
    command.status().is_ok_and(|status| status.success())
}

fn format_duration(duration: Duration) -> String {
    match (duration.as_secs() / 60, duration.as_secs() % 60) {
        (0, seconds) => format!("{seconds} s"),
        (minutes, seconds) => format!("{minutes} min {seconds:02} s"),
    }
}

#[cfg(test)]
mod tests;
