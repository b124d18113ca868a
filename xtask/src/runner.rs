//! Runs a list of checks and reports each as passed, failed or not run.

use std::{
    env, fmt,
    path::Path,
    process::{Command, Stdio},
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

/// Runs steps in order. A failed step is never retried.
#[derive(Debug)]
pub(crate) struct Runner<'a> {
    /// The workspace root.
    pub(crate) root: &'a Path,
    /// Stop at the first failure.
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
        let mut results = Vec::new();
        let mut success = true;
        for step in steps.iter().filter(|s| only.is_empty() || only.iter().any(|n| n == s.name)) {
            let started = Instant::now();
            let outcome =
                if success || !self.fail_fast { self.run_step(step) } else { Outcome::NotReached };
            success &= match outcome {
                Outcome::Passed => true,
                Outcome::Skipped(_) => !self.deny_skips,
                Outcome::Failed | Outcome::NotReached => false,
            };
            results.push((step.name, started.elapsed(), outcome));
        }
        println!("== summary");
        for (name, elapsed, outcome) in &results {
            println!("{name:<20}{:>13}  {outcome}", format_duration(*elapsed));
        }
        let count = |wanted| results.iter().filter(|(.., outcome)| *outcome == wanted).count();
        let (passed, failed) = (count(Outcome::Passed), count(Outcome::Failed));
        println!(
            "{:<20}{:>13}  {passed} passed, {failed} failed, {} not run",
            "total",
            format_duration(results.iter().map(|(_, elapsed, _)| *elapsed).sum()),
            results.len() - passed - failed
        );
        success
    }

    /// Builds the simulator as the integration tier does, and runs it in the workspace root.
    /// Returns its exit code, or `None` if it could not be started or was killed.
    pub(crate) fn simulate(&self, args: &[String]) -> Option<u8> {
        let mut command = self.bash(r#"use_integration; exec "$TIDEGATE_SIM" "$@""#);
        command.arg("sim").args(args).status().ok()?.code()?.try_into().ok()
    }

    fn run_step(&self, step: &Step) -> Outcome {
        println!("== {}", step.name);
        let is_met = |requirement: &Requirement| {
            succeeds(self.bash(requirement.probe).stdout(Stdio::null()).stderr(Stdio::null()))
        };
        match step.requires.iter().find(|requirement| !is_met(requirement)) {
            Some(missing) => Outcome::Skipped(missing.description),
            None if succeeds(&mut self.bash(step.script)) => Outcome::Passed,
            None => Outcome::Failed,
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
