//! Runs in which the operator does whatever the CLI allows, without waiting for earlier changes.
//!
//! A run executes a [`Plan`] while an observer checks Raft's invariants on every disk. It then ends
//! the faults and checks that the cluster converges, with only documented help from the operator.

mod admin;
mod executor;
mod liveness;
mod lost_copies;
mod report;
mod steps;

use std::time::Duration;

use turmoil::Sim;

use self::executor::Executor;
pub use self::report::ErrorLog;
use crate::{
    BoxError,
    counts::Counts,
    outcome::Outcome,
    scenario::{Plan, Scenario, Script},
    settings::Settings,
    workload::Observations,
    world::KeyFiles,
};

/// Many short runs find more than a few long ones, which spend most of their time without a quorum.
const LENGTH_MAX: Duration = Duration::from_secs(30);

/// The states that a long search must reach.
const COUNTERS: [&str; 20] = [
    "voter changes accepted",
    "voter changes in Raft logs",
    "voter changes canceled",
    "voter changes replaced",
    "groups with five voters",
    "former voters that returned",
    "members that missed the replacement of all voters",
    "crashes in the joint state",
    "crashes before the first snapshot",
    "disks replaced",
    "disks lost during a change",
    "old disks restored",
    "removed nodes left running",
    "account migrations",
    "recoveries",
    "recoveries during a change",
    "recoveries interrupted",
    "recoveries of a recovered group",
    "writes with a minority stopped",
    "membership runs that converged",
];

/// Returns the plan of a membership run, or `None` for another kind of run. Without a scenario,
/// three seeds in ten are membership runs.
pub fn plan(settings: &Settings) -> Option<Plan> {
    let Settings { seed, length, scenario, .. } = settings;
    let is_default = *scenario == Scenario { seconds: scenario.seconds, ..Scenario::default() };
    let is_selected = scenario.script == Some(Script::Membership)
        || (is_default && matches!(seed % 10, 6 | 8 | 9));
    let random = || Plan::random(*seed, LENGTH_MAX.min(*length));
    is_selected.then(|| scenario.membership.clone().unwrap_or_else(random))
}

fn execute(
    executor: &mut Executor<'_, '_>,
    plan: &Plan,
    only: Option<&[usize]>,
) -> Result<(), BoxError> {
    executor.bootstrap()?;
    for (index, step) in plan.steps.iter().enumerate() {
        if only.is_none_or(|only| only.contains(&index)) {
            executor.execute(step)?;
        }
    }
    executor.check_liveness()
}

/// Runs and checks a plan.
pub(crate) fn run(
    sim: &mut Sim<'_>,
    files: &KeyFiles,
    settings: &Settings,
    plan: &Plan,
) -> Outcome {
    let mut executor = Executor::new(sim, files, settings, plan.voters);
    let error = execute(&mut executor, plan, settings.only.as_deref()).err();
    let mut violations: Vec<String> = error.iter().map(ToString::to_string).collect();
    if !executor.admin.observer.lock().may_fork {
        // Old voters that return during a recovery can contradict the entries that it has kept.
        let contradicted = executor.admin.observer.lock().contradicted_recoveries();
        let is_true = |line: &str| {
            line.contains("do not produce the signed state")
                && contradicted.iter().any(|(g, ended)| line.contains(&format!("of g{g}.{ended}:")))
        };
        let mut alarms = ErrorLog::lines().into_iter().filter(|l| l.contains("sent a forgery"));
        let ledger = executor.admin.ledger.borrow();
        violations.extend(
            alarms.find(|line| !is_true(line) && !ledger.reports_unfinished_recovery(line)),
        );
    }
    if let Some(last) = violations.last_mut() {
        last.push_str(&executor.report());
    }
    let (ledger, simulated) = (executor.admin.ledger.borrow(), executor.sim.elapsed());
    let mut counts = Counts::expecting(&COUNTERS);
    for event in ledger.events.iter().chain(&executor.admin.observer.lock().events()) {
        counts.add(*event, 1);
    }
    let (mut observations, faults) = (Observations::default(), Vec::new());
    observations.written =
        ledger.events.iter().filter(|e| **e == "writes acknowledged").count() as u64;
    counts.add("simulated seconds", simulated.as_secs());
    Outcome { observations, violations, faults, counts, simulated }
}
