//! The recovery steps that each node runs at the coordinator's request.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidegate_base::Timeout;
use tidegate_cluster::recovery::{RecoveryRecord, phase};
use tidegate_cluster::{
    Cluster,
    state_machine::{GroupMachine, generations},
};
use tidegate_consensus::{
    Group, LogIdentity, StateMachine, commit_tail, initialize_log, log_end, unapplied_entries,
};
use tidegate_proto::peer::v1::{
    RecoverGroup, RecoverRequest, RecoverResponse, RecoveryState, RecoveryStep, VoterSet,
};
use tidegate_replica::{GroupId, NodeId, RaftId};
use tonic::Status;

use super::{
    RecoveryLock,
    signed_plan::{self, SignedPlan},
};

/// How long a group must have lacked a quorum before an unsigned step is accepted.
const MIN_OUTAGE: Duration = Duration::from_mins(2);
/// How long to wait for a quorum of the group, whose response aborts the recovery.
const QUORUM_TIMEOUT: Timeout = Timeout::from_secs(2);
/// The advice about a node that knows of a later recovery. If that recovery's voters are lost, the
/// node may have received too little of the state to run the next one.
pub(super) const RETRY_OR_STOP: &str = "retry on it. If that is not possible, stop it until the \
    recovery has finished, which loses the changes that only it has";

fn internal(error: impl core::fmt::Display) -> Status {
    Status::internal(error.to_string())
}

/// Runs a step for all requested groups, and returns their state.
pub fn handle<'a>(
    cluster: &'a Arc<Cluster>,
    lock: &'a RecoveryLock,
    request: RecoverRequest,
) -> BoxFuture<'a, Result<RecoverResponse, Status>> {
    Box::pin(async move {
        if cluster.untrusted().is_some() {
            // The recovery must count this node as lost, and not rely on its copy in memory.
            cluster.check_serving().map_err(|error| Status::unavailable(error.message))?;
        }
        let step = request.step();
        let signed = SignedPlan { plan: request.plan, signature: request.plan_signature };
        let mut target = request.groups;
        // A node that does not know a group has nothing of it, and fetches it afterward.
        let known = cluster.views.load().directory.clone();
        target.retain(|g| known.cluster().is_some() && known.placement(GroupId(g.group)).is_some());
        // A read-only step never waits for the lock, or this node would count as lost. Nor can a
        // peer without a signed command block the operator.
        let rejection =
            target.iter().find_map(|group| authorize(cluster, step, group, &signed).err());
        let is_mutating = step != RecoveryStep::Inspect && rejection.is_none();
        let guard =
            if is_mutating { Some(Arc::new(Arc::clone(&lock.0).lock_owned().await)) } else { None };
        let quorums = target.iter().map(|g| async {
            // Never end a working Raft group, unless an earlier attempt has begun to.
            let has_begun = g.resumes
                || cluster
                    .recoveries()
                    .in_progress(&cluster.views.load(), GroupId(g.group))
                    .is_some();
            let is_healthy = is_mutating && !has_begun;
            is_healthy && cluster.read_index(GroupId(g.group), QUORUM_TIMEOUT.get()).await.is_ok()
        });
        let quorums = futures::future::join_all(quorums).await;
        let mut groups = Vec::new();
        for (target, is_healthy) in target.iter().zip(quorums) {
            let rejection = if is_healthy {
                format!("g{} has a quorum; there is nothing to recover", target.group)
            } else if let Some(reason) =
                rejection.clone().or_else(|| authorize(cluster, step, target, &signed).err())
            {
                reason
            } else if let Some(guard) = guard.clone() {
                // If the coordinator disconnects, the step must keep the lock until it has ended.
                let (cluster, target, signed) =
                    (Arc::clone(cluster), target.clone(), signed.clone());
                let task = tokio::spawn(async move {
                    let _guard = guard;
                    run_step(&cluster, step, &target, &signed).await
                });
                task.await.map_err(internal)??
            } else {
                String::new()
            };
            groups.push(RecoveryState { error: rejection, ..inspect(cluster, target)? });
        }
        drop(guard);
        Ok(RecoverResponse { groups })
    })
}

/// Checks an unsigned step, when no recovery key is configured. `outage` is the time since the
/// group last had a quorum: a voter's restart must not be enough to trigger a recovery.
fn check_unsigned(group: u32, outage: Duration) -> Result<(), String> {
    let remaining = MIN_OUTAGE.saturating_sub(outage).as_secs();
    if remaining == 0 {
        return Ok(());
    }
    Err(format!("g{group} had a quorum recently; without a recovery key, retry in {remaining} s"))
}

/// Checks that a step is authorized. The error is a message for the operator.
fn authorize(
    cluster: &Cluster,
    step: RecoveryStep,
    target: &RecoverGroup,
    signed: &SignedPlan,
) -> Result<(), String> {
    if step == RecoveryStep::Inspect {
        return Ok(());
    }
    let view = cluster.views.load();
    let Some(key) = &cluster.recovery_key() else {
        let now = cluster.platform.monotonic();
        let staleness = cluster.gossip().staleness(now, &[GroupId(target.group)]);
        let outage = staleness.unwrap_or(now.saturating_sub(cluster.health().started));
        return if Cluster::is_development(&view) {
            Ok(())
        } else {
            check_unsigned(target.group, outage)
        };
    };
    let plan = signed_plan::verify_unexpired(
        key,
        view.cluster_id(),
        cluster.platform.real_wall(),
        signed,
    )?;
    if target.resumes && !plan.groups.iter().any(|g| g.group == target.group && g.resumes) {
        return Err(format!("the recovery plan does not resume g{}; retry", target.group));
    }
    let seed = (step == RecoveryStep::Close).then_some(NodeId(target.seed));
    signed_plan::check_group(&plan, target.group, ending(target), seed)?;
    if seed == Some(cluster.me) {
        signed_plan::check_seed_key(&plan, target.group, &cluster.attestation().key().public())?;
    }
    Ok(())
}

/// Returns the generation that a step ends.
fn ending(target: &RecoverGroup) -> u32 {
    u32::try_from(target.ended.len()).unwrap_or(u32::MAX)
}

/// Returns true if this node has stored and published each generation exactly up to its end.
fn has_state_at(cluster: &Cluster, group: GroupId, ended: &[u64]) -> Result<bool, Status> {
    let (view, stored) = (cluster.views.load(), cluster.store().clock().map_err(internal)?);
    let (past, _) = generations(group, ended);
    Ok(past
        .iter()
        .all(|(origin, end)| [stored.get(*origin), view.positions.get(*origin)] == [*end; 2]))
}

/// Returns the local state of the generation that a step ends.
fn inspect(cluster: &Cluster, target: &RecoverGroup) -> Result<RecoveryState, Status> {
    let (view, group, store) = (cluster.views.load(), GroupId(target.group), cluster.store());
    let row = cluster.recoveries().in_progress(&view, group);
    let (_, origin) = generations(group, &target.ended);
    let log = log_end(group, store).map_err(internal)?;
    let identity = LogIdentity::read(group, store).map_err(internal)?;
    let merged = store.position(origin).map_err(internal)?;
    let published = view.positions.get(origin);
    let digest = cluster.published_hash(group).filter(|(position, _)| *position == published);
    let running = cluster.group(group);
    let voter_sets = running.as_ref().map_or_default(Group::members).voters.into_iter();
    let key = (group == GroupId::DIRECTORY).then(|| cluster.attestation().key().public().to_vec());
    // An old copy of a store cannot tell whether the original went on to open the generation.
    let is_reliable = !cluster.is_store_incomplete();
    let age = cluster.gossip().staleness(cluster.platform.monotonic(), &[group]);
    let age = age.or_else(|| cluster.staleness_since_previous_run());
    Ok(RecoveryState {
        group: group.0,
        age_ms: age.and_then(|age| u64::try_from(age.as_millis()).ok()),
        ended: cluster.recoveries().ended(&view, group),
        seed: row.as_ref().map_or(0, |row| row.seed),
        can_resume: row.as_ref().is_some_and(|row| {
            row.phase == phase::CLOSED && is_reliable
                || row.phase == phase::OPEN && running.is_some()
        }),
        has_begun: row.is_some(),
        is_halted: row.is_some_and(|row| row.phase < phase::CLOSED),
        has_earlier_generations: has_state_at(cluster, group, &target.ended)?,
        merged,
        published,
        digest: digest.map_or_default(|(_, digest)| digest.to_vec()).into(),
        sealing_keys: cluster.cluster_key().sealing_keys().collect(),
        // A log cannot be applied to a state that gossip has advanced since.
        voter: identity.is_some_and(|log| log.generation == ending(target))
            && log.last > target.ended.iter().copied().max().unwrap_or_default()
            && (running.is_some() || log.applied == merged),
        term: log.term,
        last: log.last,
        applied: log.applied,
        error: String::new(),
        raft_id: running.map_or(0, |running| running.identity().id().0),
        voter_sets: voter_sets
            .map(|set| VoterSet { ids: set.iter().map(|id| id.0).collect() })
            .collect(),
        signing_key: key.unwrap_or_default().into(),
        fork: cluster.forks().fork_index(origin).unwrap_or_default(),
    })
}

/// Runs a step for one group. Returns the reason for a rejection, or an empty string.
async fn run_step(
    cluster: &Cluster,
    step: RecoveryStep,
    target: &RecoverGroup,
    signed: &SignedPlan,
) -> Result<String, Status> {
    let group = GroupId(target.group);
    let view = cluster.views.load();
    let (generation, row) = (ending(target), cluster.recoveries().in_progress(&view, group));
    if !target.ended.starts_with(view.generation_ends(group))
        || row.as_ref().is_some_and(|row| row.generation > generation)
    {
        return Ok(format!("this node knows of a later recovery of {group}; {RETRY_OR_STOP}"));
    }
    // The seed of an earlier attempt has signed the generation that this one ends.
    let seed = row.as_ref().map_or(0, |row| row.seed);
    let row = row.filter(|row| row.generation == generation);
    let ended = target.ended.clone();
    let halted = RecoveryRecord {
        phase: phase::HALTED,
        generation,
        ended,
        seed,
        ..RecoveryRecord::default()
    };
    let is_closed = row.as_ref().is_some_and(|row| row.phase >= phase::CLOSED);
    match step {
        RecoveryStep::Halt if !is_closed => halt(cluster, group, halted).await,
        RecoveryStep::Salvage if !is_closed => {
            halt(cluster, group, halted.clone()).await?;
            commit_log(cluster, group, halted, target).await
        }
        RecoveryStep::Close => close(cluster, group, row, target, signed).await,
        RecoveryStep::Open => open(cluster, group, row, target).await,
        _ => Ok(String::new()),
    }
}

/// Stores a record under which the group does not run, and stops the group.
async fn halt(cluster: &Cluster, group: GroupId, row: RecoveryRecord) -> Result<String, Status> {
    assert!(row.phase < phase::OPEN, "{group} would start again");
    cluster.recoveries().write(cluster.store(), group, row).await.map_err(internal)?;
    cluster.request_reconcile();
    cluster.note_group_change();
    if cluster.stop_group(group).await {
        tracing::warn!(%group, "stopped voting: Raft group is in recovery");
    }
    Ok(String::new())
}

/// Treats this node's whole log as committed, unless it contradicts another node's state.
async fn commit_log(
    cluster: &Cluster,
    group: GroupId,
    halted: RecoveryRecord,
    target: &RecoverGroup,
) -> Result<String, Status> {
    let ended = cluster.recoveries().ended(&cluster.views.load(), group);
    let applied = log_end(group, cluster.store()).map_err(internal)?.applied;
    let machine = GroupMachine::open(group, applied, cluster.machine_context(ended));
    let machine = Arc::new(machine.map_err(internal)?);
    let shared = || -> Arc<dyn StateMachine> { Arc::<GroupMachine>::clone(&machine) };
    if target.position > applied {
        let mut entries = unapplied_entries(group, cluster.store(), shared()).map_err(internal)?;
        entries.retain(|entry| entry.position.index <= target.position);
        let reaches = entries.last().is_some_and(|entry| entry.position.index == target.position);
        if !reaches || machine.digest_after(&entries).map_err(internal)? != *target.digest {
            return Ok(format!(
                "the log of {} conflicts with other nodes at index {}, so it was never committed",
                cluster.me, target.position
            ));
        }
    }
    let row = RecoveryRecord { phase: phase::HARVESTED, ..halted };
    cluster.recoveries().write(cluster.store(), group, row).await.map_err(internal)?;
    cluster.request_reconcile();
    let last = commit_tail(group, cluster.store(), shared()).await.map_err(internal)?;
    tracing::warn!(%group, applied, last, "committed the remaining log of the lost Raft group");
    Ok(String::new())
}

/// Durably promises to accept nothing past the end of the generation.
async fn close(
    cluster: &Cluster,
    group: GroupId,
    row: Option<RecoveryRecord>,
    target: &RecoverGroup,
    signed: &SignedPlan,
) -> Result<String, Status> {
    let SignedPlan { plan, signature: order_signature } = signed.clone();
    let ended = [&target.ended[..], &[target.base]].concat();
    let closed = row.as_ref().filter(|row| row.phase >= phase::CLOSED);
    if let Some(row) = closed.filter(|row| row.ended == ended && row.seed == target.seed) {
        // The operator is retrying, perhaps with other voters.
        let row = RecoveryRecord { plan, plan_signature: order_signature, ..row.clone() };
        cluster.recoveries().write(cluster.store(), group, row).await.map_err(internal)?;
        return Ok(String::new());
    }
    if closed.is_some_and(|row| row.phase >= phase::OPEN) {
        return Ok(format!("{group} has already restarted from a different base"));
    }
    // Any other node that is not at the base resyncs from the new voters.
    if target.seed == cluster.me.0 && !has_state_at(cluster, group, &ended)? {
        let stored = cluster.store().clock().map_err(internal)?;
        let (earlier, _) = generations(group, &target.ended);
        let advice = if earlier.iter().any(|(origin, end)| stored.get(*origin) > *end) {
            "it has changes that an earlier recovery discarded, so choose other voters or restore \
             a backup"
        } else {
            "retry"
        };
        return Ok(format!(
            "{} does not have {group} at position {}; {advice}",
            cluster.me, target.base
        ));
    }
    let row = RecoveryRecord {
        phase: phase::CLOSED,
        generation: ending(target),
        ended,
        seed: target.seed,
        plan,
        plan_signature: order_signature,
    };
    halt(cluster, group, row).await
}

/// Starts the next generation on this node.
async fn open(
    cluster: &Cluster,
    group: GroupId,
    row: Option<RecoveryRecord>,
    target: &RecoverGroup,
) -> Result<String, Status> {
    let Some(row) = row.filter(|row| row.phase >= phase::CLOSED && row.seed == cluster.me.0) else {
        return Ok(format!("{} is not the seed of {group}", cluster.me));
    };
    if row.phase >= phase::OPEN {
        return Ok(String::new());
    }
    let base = row.ended.iter().copied().max().unwrap_or_default();
    if row.ended.last() != Some(&target.base) {
        return Ok(format!("{group} was closed at {base} on this node"));
    }
    let now = cluster.platform.wall().0;
    let id = RaftId::new(cluster.me, 0);
    let log = LogIdentity::new(id, row.generation + 1);
    assert!(cluster.group(group).is_none(), "{group} runs although it is closed");
    initialize_log(group, cluster.store(), log, &[id], (base, now)).await.map_err(internal)?;
    let row = RecoveryRecord { phase: phase::OPEN, ..row };
    cluster.recoveries().write(cluster.store(), group, row).await.map_err(internal)?;
    tracing::warn!(%group, base, "restarting lost Raft group on this node");
    cluster.request_reconcile();
    Ok(String::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsigned_recovery_requires_minimum_outage() {
        let error = check_unsigned(3, Duration::from_secs(90)).unwrap_err();
        assert!(error.contains("g3") && error.ends_with("in 30 s"), "{error}");
        assert_eq!(check_unsigned(3, MIN_OUTAGE), Ok(()));
    }
}
