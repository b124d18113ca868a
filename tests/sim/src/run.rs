//! Runs and checks one seed of the `nodes` world.

use std::{sync::Arc, time::Duration};

use tidegate_history::{checker, quarantines};
use tokio::task::JoinSet;
use turmoil::Sim;

use crate::{
    BoxError,
    counts::{self, Counts},
    data_loss, doctor,
    harness::Harness,
    history::{self, OpKind},
    hostile, inactivity, membership, missed_deletion,
    operator::{self, Roster, SharedRoster},
    organizations,
    outcome::Outcome,
    password_guessing,
    peers::{self, leaders, links, serving},
    plan::{self, FaultEvent, Layout},
    power_loss, region_loss,
    scenario::{ScenarioError, Script},
    settings::Settings,
    spares, suspend,
    workload::{self, Observations, SharedObservations},
    world::{CLIENTS_HOST, KeyFiles, SimCluster},
    wrong_clocks,
};

/// Default number of concurrent clients.
const CLIENTS: u32 = 3;
/// Default simulation step, which is the granularity of message delays but not of timers. Each step
/// wakes every host, so it dominates the cost of a run.
const TICK_MS: u64 = 5;
/// Time for the cluster to bootstrap before faults start.
const WARMUP: Duration = Duration::from_secs(5);
/// Time allowed for the cluster to recover and converge after faults end.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum acknowledged writes per 300 simulated seconds. Clients keep writing after the faults end
/// until it is reached.
const WRITES_MIN: u64 = 200;

/// Returns the maximum pause between client requests. One seed in five has a heavy load. In the
/// others, faults mostly hit a cluster that is doing only background work.
fn default_pause_ms(seed: u64) -> u64 {
    if seed.is_multiple_of(5) { 100 } else { 1_000 }
}

/// Returns the faults of a run, each with its index in the plan.
///
/// # Errors
///
/// Fails if the scenario names an unknown fault.
pub fn planned_faults(settings: &Settings) -> Result<Vec<(usize, FaultEvent)>, ScenarioError> {
    let events = plan::faults(settings.seed, WARMUP, settings.length, &settings.scenario)?;
    let only = settings.only.as_ref();
    let is_selected =
        |(index, _): &(usize, FaultEvent)| only.is_none_or(|only| only.contains(index));
    Ok(events.into_iter().enumerate().filter(is_selected).collect())
}

/// Runs one seed.
///
/// # Errors
///
/// Fails if a node or client task fails, or if the cluster does not recover in time for clients to
/// finish their retries.
#[expect(clippy::too_many_lines, reason = "a linear sequence of steps")]
pub fn run(settings: &Settings, files: &KeyFiles) -> Result<Outcome, BoxError> {
    let Settings { seed, length, bug, .. } = *settings;
    let tick = Duration::from_millis(settings.scenario.tick_ms.unwrap_or(TICK_MS));
    let mut sim = turmoil::Builder::new()
        .rng_seed(seed)
        .tick_duration(tick)
        .simulation_duration(length + 10 * RECOVERY_TIMEOUT)
        .min_message_latency(tick)
        .max_message_latency(2 * tick)
        .tcp_capacity(1 << 16)
        .enable_random_order()
        .build();
    if let Some(plan) = membership::plan(settings) {
        return Ok(membership::run(&mut sim, files, settings, &plan));
    }
    let layout = match settings.scenario.script {
        None => Layout::of_seed(seed),
        Some(Script::RegionLoss | Script::Spares | Script::BrokenLink) => Layout::Spanning,
        Some(_) => Layout::OneHome,
    };
    let roster = SharedRoster::new(Roster::new(layout).into());
    let shared = SharedObservations::default();
    let mut cluster = SimCluster::start(&mut sim, files, seed, bug, Arc::clone(&roster));
    match settings.scenario.script {
        Some(Script::MajorityStoreLoss) => return data_loss::run(&mut sim, &mut cluster, seed),
        Some(Script::PasswordGuessing) => {
            return password_guessing::run(&mut sim, &mut cluster, seed);
        }
        Some(Script::PowerLoss) => return power_loss::run(&mut sim, &mut cluster, seed),
        Some(Script::HostilePeer) => return hostile::run(&mut sim, &mut cluster, seed),
        Some(Script::WrongClocks) => return wrong_clocks::run(&mut sim, &mut cluster, seed),
        Some(Script::Inactivity) => return inactivity::run(&mut sim, &mut cluster, seed),
        Some(Script::Organizations) => return organizations::run(&mut sim, &mut cluster, seed),
        Some(Script::RegionLoss) => return Ok(region_loss::run(&mut sim, &mut cluster, seed)),
        Some(Script::Spares) => return Ok(spares::run(&mut sim, &mut cluster, seed)),
        Some(Script::MissedDeletion) => return Ok(missed_deletion::run(&mut sim, &mut cluster)),
        Some(Script::Suspend) => return Ok(suspend::run(&mut sim, &mut cluster, seed)),
        Some(Script::SlowLink) => return Ok(peers::run(&mut sim, &mut cluster, links::slow_link)),
        Some(Script::BrokenLink) => {
            return Ok(peers::run(&mut sim, &mut cluster, leaders::broken_link));
        }
        Some(Script::Nat) => return Ok(peers::run(&mut sim, &mut cluster, links::nat)),
        Some(Script::HungDisk) => {
            return Ok(peers::run(&mut sim, &mut cluster, serving::hung_disk));
        }
        Some(Script::Restart) => return Ok(peers::run(&mut sim, &mut cluster, serving::restart)),
        Some(Script::Balance) => return Ok(peers::run(&mut sim, &mut cluster, leaders::balance)),
        Some(Script::Membership) | None => {}
    }
    let min_writes = (WRITES_MIN * length.as_secs()).div_ceil(300);
    let pause_ms = settings.scenario.workload.pause_ms.unwrap_or_else(|| default_pause_ms(seed));
    let followers = Arc::default();
    let context = |name| workload::ClientContext {
        client_id: name,
        seed,
        end: length,
        min_writes,
        pause_ms,
        bug,
        shared: Arc::clone(&shared),
        roster: Arc::clone(&roster),
        followers: Arc::clone(&followers),
    };
    let clients = settings.scenario.workload.clients.unwrap_or(CLIENTS);
    let sessions: Vec<_> = (1..=clients).map(|name| workload::run_client(context(name))).collect();
    let (prepared, operator) =
        (workload::prepare(context(0)), operator::run_operator(seed, Arc::clone(&roster)));
    let followers_converged = workload::followers::converge(context(clients + 1));
    let large_writes = workload::bulk::run(context(clients + 2));
    let change_sets = workload::changes::run_sets(context(clients + 3));
    let watch = workload::changes::run_watch(context(clients + 4));
    // All clients and followers share one host because every host adds to the cost of each step.
    sim.client(CLIENTS_HOST, async move {
        let mut tasks = JoinSet::new();
        tasks.spawn_local(prepared);
        tasks.spawn_local(operator);
        tasks.spawn_local(large_writes);
        tasks.spawn_local(change_sets);
        tasks.spawn_local(watch);
        for session in sessions {
            tasks.spawn_local(session);
        }
        while let Some(result) = tasks.join_next().await {
            result??;
        }
        followers_converged.await
    });
    let faults = planned_faults(settings)?;
    let mut counts = Counts::default();
    run_faults(&mut sim, &mut cluster, &faults, length, &mut counts)?;
    sim.client("final-check", workload::collect_final_state(RECOVERY_TIMEOUT, context(0)));
    // Nodes that terminated just before the faults ended still need restarting.
    while !sim.step()? {
        cluster.supervise(&mut sim);
    }
    counts.add("runs that recovered", 1);
    let members = cluster.members();
    let mut stage = Harness { sim: &mut sim, cluster: &mut cluster };
    let diagnosis = stage.run_client("doctor", doctor::wait_until_clean(members));
    let mut observations = shared.lock().clone();
    exempt_lost_quarantines(&mut observations.quarantines, &cluster.events.stores_lost);
    let mut violations = check_history(&observations, &mut counts);
    violations.extend(check_changes(&observations, &mut counts));
    violations.extend(diagnosis.err().map(|error| error.to_string()));
    let bad_starts = cluster.events.bad_starts.iter();
    violations
        .extend(bad_starts.map(|node| {
            format!("n{node} started with a disk or key that it should have rejected")
        }));
    count_events(&cluster, &roster, &mut counts);
    if roster.lock().migrations > 0 {
        let settled =
            observations.migrations.values().filter(|migrations| **migrations == Some(0)).count();
        counts.add("nodes that saw all migrations complete", settled as u64);
    }
    let simulated = sim.elapsed();
    counts.add("simulated seconds", simulated.as_secs());
    Ok(Outcome { observations, violations, faults, counts, simulated })
}

/// Steps the simulation, starting and ending faults, until all clients finish.
fn run_faults(
    sim: &mut Sim<'_>,
    cluster: &mut SimCluster,
    faults: &[(usize, FaultEvent)],
    length: Duration,
    counts: &mut Counts,
) -> Result<(), BoxError> {
    let transitions = |(index, e): &'_ (usize, FaultEvent)| {
        [(e.start, true, *index, e.fault.clone()), (e.end, false, *index, e.fault.clone())]
    };
    let mut changes: Vec<_> = faults.iter().flat_map(transitions).collect();
    changes.sort_by_key(|(time, ..)| *time);
    let mut changes = changes.into_iter().peekable();
    let (mut finished, mut healed) = (false, false);
    while !finished {
        while let Some((_, begins, index, fault)) =
            changes.next_if(|(time, ..)| *time <= sim.elapsed())
        {
            tracing::info!(time = ?sim.elapsed(), begins, ?fault, "fault");
            if begins {
                let injected = cluster.start_fault(sim, index, &fault);
                counts.add(counts::fault(fault.name()), u64::from(injected));
            } else if cluster.end_fault(sim, index, &fault) {
                // The fault was armed but never triggered.
                counts.decrement(&counts::fault(fault.name()));
            }
        }
        cluster.supervise(sim);
        if !healed && sim.elapsed() >= length {
            healed = true;
            cluster.heal();
        }
        finished = sim.step()? && sim.elapsed() >= length;
        if sim.elapsed() > length + RECOVERY_TIMEOUT {
            return Err(format!(
                "the cluster did not recover within {RECOVERY_TIMEOUT:?} of the last fault"
            )
            .into());
        }
    }
    Ok(())
}

/// A quarantine exists on only one disk until it propagates. If that disk was lost later, attribute
/// the quarantine to a removed node, so that the checker tolerates its loss.
fn exempt_lost_quarantines(history: &mut quarantines::History, lost: &[(u64, Duration)]) {
    const NO_NODE: u64 = 0;
    history.destroyed.insert(NO_NODE);
    for op in &mut history.ops {
        if let quarantines::OpKind::Issued { node, .. } = &mut op.kind
            && lost.iter().any(|(lost_node, time)| lost_node == node && op.start < *time)
        {
            *node = NO_NODE;
        }
    }
}

/// Returns the violations in the history and counts how often each rule was exercised.
fn check_history(observations: &Observations, counts: &mut Counts) -> Vec<String> {
    let registers = history::analyze(&observations.registers);
    let quarantines = quarantines::check(&observations.quarantines);
    for (rule, times) in registers.exercised.iter().chain(&quarantines.exercised) {
        counts.add(counts::rule(rule), *times);
    }
    for (rule, times) in &registers.exercised_on_followers {
        counts.add(counts::follower_rule(rule), *times);
    }
    counts.add("follower connections", observations.follower_connections);
    counts.add("reads past a follower's staleness limit", observations.follower_timeouts);
    let count = |predicate: fn(&OpKind) -> bool| -> u64 {
        observations.registers.ops.iter().filter(|op| predicate(&op.kind)).count() as u64
    };
    counts.add("writes acknowledged", observations.written);
    counts.add("large writes acknowledged", observations.large_writes);
    counts.add("reads served", count(|w| matches!(w, OpKind::Read { .. })));
    counts.add("writes fully propagated", count(|w| matches!(w, OpKind::Propagated { .. })));
    counts.add("users created", observations.registers.created.len() as u64);
    counts.add("quarantines accepted", observations.quarantined);
    counts.add("quarantines accepted while partitioned", observations.quarantined_partitioned);
    counts.add("quarantines lifted", observations.lifted);
    counts.add("quarantines lifted during a partition", observations.lifted_partitioned);
    let migrating =
        observations.migrations.iter().filter(|(_, migrations)| **migrations != Some(0));
    let migrating = migrating.map(|(node, migrations)| match migrations {
        Some(_) => format!("n{node} still reports a migration in progress at the end of the run"),
        None => format!("n{node} did not report account placements at the end of the run"),
    });
    let registers = registers.violations.iter().map(ToString::to_string);
    let quarantines = quarantines.violations.iter().map(ToString::to_string);
    registers.chain(quarantines).chain(migrating).collect()
}

/// Like [`check_history`], for change sets and the watch.
fn check_changes(observations: &Observations, counts: &mut Counts) -> Vec<String> {
    let verdict = checker::check(&observations.changes);
    for (guarantee, times) in &verdict.exercised {
        counts.add(counts::rule(guarantee.name()), *times);
    }
    for (guarantee, times) in &verdict.exercised_on_followers {
        counts.add(counts::follower_rule(guarantee.name()), *times);
    }
    counts.add("change sets acknowledged", observations.change_sets);
    counts.add("large change sets acknowledged", observations.large_change_sets);
    let findings = verdict.findings.iter();
    findings.map(|finding| format!("{}: {}", finding.guarantee.name(), finding.message)).collect()
}

fn count_events(cluster: &SimCluster, roster: &SharedRoster, counts: &mut Counts) {
    let events = &cluster.events;
    counts.add("node self-terminations", events.restarts);
    counts.add("damaged stores healed", events.stores_healed);
    counts.add("batches lost to power failure", events.batches_lost);
    let roster = roster.lock();
    counts.add("membership changes", roster.changes_applied);
    counts.add("account migrations", roster.migrations);
    counts.add("cross-region account migrations", roster.cross_region_migrations);
}
