//! Runs one seed of the `pure` world: safety checks under faults, then liveness checks after
//! healing.

use std::time::Duration;

use super::{
    bug::Bug,
    counts::PureCounts,
    group_log::origin,
    invariants::{FinalState, InvariantMask, Observation, PeerKnowledge, Violation},
    plan::{Plan, PureFaultEvent},
    world::{PureWorld, WorldOptions},
};
use crate::{
    scenario::{Scenario, ScenarioError},
    timeline::Timeline,
};

/// Extra time for peer state to converge. A node may probe each voter before it finds the leader.
const PEER_STATE_TIMEOUT: Duration = Duration::from_secs(8);
/// Time allowed for migrations and account writes to finish after repair: about ten sequential
/// steps that each cross the network.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(20);
/// Time allowed for the directory to apply up to 200 membership changes left when faults end.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Settings for one run of the `pure` world.
#[derive(Clone, Debug, Default)]
pub struct PureSettings {
    /// Determines the whole run.
    pub seed: u64,
    /// Parameters that override the ones generated from the seed.
    pub scenario: Scenario,
    /// The bug to inject.
    pub bug: Bug,
    /// The invariants to check.
    pub mask: InvariantMask,
    /// If set, injects only the planned faults with these indexes.
    pub only: Option<Vec<usize>>,
    /// Records every event.
    pub trace: bool,
    /// Records a timeline.
    pub timeline: bool,
}

/// The result of a run of the `pure` world.
#[derive(Clone, Debug)]
pub struct PureOutcome {
    pub seed: u64,
    pub violations: Vec<Violation>,
    /// Number of planned faults before filtering by `only`.
    pub planned: usize,
    /// The injected faults, each with its index in the plan.
    pub faults: Vec<(usize, PureFaultEvent)>,
    /// Coverage counters.
    pub counts: PureCounts,
    /// A hash of all events, for determinism checks.
    pub fingerprint: u64,
    /// Simulated time.
    pub simulated: Duration,
    /// Time from the last fault to convergence.
    pub converged: Option<Duration>,
    /// The event trace, if enabled.
    pub trace: String,
    /// The timeline, if enabled.
    pub timeline: Timeline,
}

/// Runs one seed.
///
/// # Errors
///
/// Fails if the scenario names an unknown fault.
pub fn run(settings: &PureSettings) -> Result<PureOutcome, ScenarioError> {
    let mut plan = Plan::generate(settings.seed, &settings.scenario)?;
    let planned = plan.events.len();
    let mut faults: Vec<(usize, PureFaultEvent)> =
        plan.events.iter().copied().enumerate().collect();
    if let Some(only) = &settings.only {
        faults.retain(|(index, _)| only.contains(index));
        plan.events = faults.iter().map(|(_, event)| *event).collect();
    }
    let (length, converge) = (plan.length, plan.converge_timeout);
    let mut options = WorldOptions::new(settings.seed, settings.bug, settings.mask.clone());
    (options.trace, options.timeline) = (settings.trace, settings.timeline);
    let mut world = PureWorld::new(plan, options);
    world.run_until(length);
    let mut converged = None;
    if world.checker.violations.is_empty() {
        world.heal();
        let healed = world.drain_membership_changes(length);
        converged = world.await_convergence(healed + converge);
        world.await_peer_state(healed + converge + PEER_STATE_TIMEOUT);
        world.await_migrations(MIGRATION_TIMEOUT);
    }
    world.collect_counts();
    Ok(PureOutcome {
        seed: settings.seed,
        violations: world.checker.violations,
        planned,
        faults,
        counts: world.counts,
        fingerprint: world.fingerprint,
        simulated: world.now,
        converged,
        trace: world.trace,
        timeline: world.timeline,
    })
}

impl PureWorld {
    fn has_converged(&self) -> bool {
        self.nodes.iter().all(|(id, node)| {
            node.replica.is_some()
                && self.logs.values().all(|h| self.published_position(*id, h.group) == h.end())
        }) && self.local_logs_converged()
    }

    /// Runs until the directory has applied all queued membership changes, since nodes cannot
    /// converge before then. Returns the time at which that finished.
    fn drain_membership_changes(&mut self, length: Duration) -> Duration {
        let mut end = length;
        while !self.changes.is_empty()
            && end < length + MEMBERSHIP_TIMEOUT
            && self.checker.violations.is_empty()
        {
            end += POLL_INTERVAL;
            self.run_until(end);
        }
        end
    }

    /// Runs until all nodes converge or `until` passes. Returns how long convergence took.
    fn await_convergence(&mut self, until: Duration) -> Option<Duration> {
        let started = self.now;
        while !self.has_converged() && self.now < until && self.checker.violations.is_empty() {
            self.run_until(self.now + POLL_INTERVAL);
        }
        if !self.checker.violations.is_empty() {
            return None;
        }
        let elapsed = self.has_converged().then(|| self.now.saturating_sub(started));
        let view = |(id, node): (&_, &'_ super::node::ModelNode)| -> (tidegate_replica::NodeId, _) {
            (*id, node.replica.as_ref().map_or_default(|r| r.published_clock().clone()))
        };
        let clocks: Vec<_> = self.nodes.iter().map(view).collect();
        let states: Vec<FinalState<'_>> = clocks
            .into_iter()
            .filter_map(|(id, published)| {
                let view = self.nodes.get(&id)?.disk.view();
                Some(FinalState { node: id, view, published })
            })
            .collect();
        let observation = Observation::Healed { nodes: &states, quarantines: &self.quarantines };
        self.checker.check(self.now, &observation, &self.logs);
        elapsed
    }

    fn knowledge(&self) -> Vec<PeerKnowledge> {
        let groups: Vec<_> = self.logs.keys().copied().collect();
        let alive: Vec<_> = self.nodes.keys().copied().collect();
        let mut all = Vec::new();
        for (id, node) in &self.nodes {
            let Some(replica) = &node.replica else { continue };
            let led = self.logs.values().filter(|h| h.leader == *id);
            let unacked = |log: &super::group_log::GroupLog| {
                let group_origin = origin(log.group);
                let is_lagging = |n: &tidegate_replica::NodeId| {
                    n != id
                        && replica.peer_clock(*n).is_none_or(|c| c.get(group_origin) < log.end())
                };
                (log.group, alive.iter().copied().filter(is_lagging).collect::<Vec<_>>())
            };
            all.push(PeerKnowledge {
                node: *id,
                bound: replica.staleness(node.clock.at(self.now), &groups),
                unacked: led.map(unacked).filter(|(_, peers)| !peers.is_empty()).collect(),
            });
        }
        all
    }

    /// Runs until peer state converges or `until` passes.
    fn await_peer_state(&mut self, until: Duration) {
        while self.checker.violations.is_empty() {
            let knowledge = self.knowledge();
            let observation = Observation::Settled(&knowledge);
            let mut trial = super::invariants::InvariantChecker::new(&self.options.mask);
            trial.check(self.now, &observation, &self.logs);
            if trial.violations.is_empty() || self.now >= until {
                self.checker.check(self.now, &observation, &self.logs);
                return;
            }
            self.run_until(self.now + POLL_INTERVAL);
        }
    }

    /// Runs until the account's migrations and writes finish or `timeout` passes.
    fn await_migrations(&mut self, timeout: Duration) {
        if !self.checker.violations.is_empty() || !self.finish_account() {
            return;
        }
        let until = self.now + timeout;
        while !(self.account_is_done() && self.has_converged())
            && self.now < until
            && self.checker.violations.is_empty()
        {
            self.run_until(self.now + POLL_INTERVAL);
        }
        if self.checker.violations.is_empty() {
            self.check_final_account();
        }
    }

    fn collect_counts(&mut self) {
        for node in self.nodes.values() {
            if let Some(replica) = &node.replica {
                self.counts.add(&replica.counters());
            }
        }
        self.counts.checks = self.checker.checks;
        (self.counts.lost, self.counts.duplicated) = (self.net.lost, self.net.duplicated);
        self.counts.reordered = self.net.reordered;
        if self.options.timeline {
            for violation in &self.checker.violations {
                let label = format!("{}: {}", violation.invariant, violation.detail);
                self.timeline.mark("all", violation.at, "violation", label);
            }
        }
    }
}
