//! The recovery steps that each node runs at the coordinator's request.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidegate_cluster::recovery::{RecoveryRecord, phase};
use tidegate_cluster::{
    Cluster,
    gossip::GossipInput,
    state_machine::{GroupMachine, generations, joining},
};
use tidegate_consensus::{
    StateMachine, commit_tail, delete_group_state, log_end, reinitialize_at, unapplied_entries,
};
use tidegate_proto::peer::v1::{
    RecoverGroup, RecoverRequest, RecoverResponse, RecoveryState, RecoveryStep,
};
use tidegate_replica::{GroupId, NodeId};
use tonic::Status;

use super::{
    RecoveryLock,
    signed_plan::{self, SignedPlan},
};
use crate::admissions::Admissions;

/// How long a group must have lacked a quorum before an unsigned step is accepted.
const MIN_OUTAGE: Duration = Duration::from_mins(2);
/// How long to wait for a quorum of the group, whose response aborts the recovery.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

fn internal(error: impl core::fmt::Display) -> Status {
    Status::internal(error.to_string())
}

/// Runs a step for all requested groups, and returns their state.
pub fn handle<'a>(
    cluster: &'a Cluster,
    admissions: &'a Admissions,
    lock: &'a RecoveryLock,
    request: RecoverRequest,
) -> BoxFuture<'a, Result<RecoverResponse, Status>> {
    Box::pin(async move {
        let step = request.step();
        let signed = SignedPlan { plan: request.plan, signature: request.plan_signature };
        let mut target = request.groups;
        if step == RecoveryStep::Inspect && target.is_empty() {
            let view = cluster.views.load();
            let all = view.directory.placements().map(|p| p.group);
            target = all.map(|group| RecoverGroup { group, ..RecoverGroup::default() }).collect();
        }
        // A read-only step never waits for the lock, or this node would count as lost. Nor can a
        // peer without a signed command block the operator.
        let rejection =
            target.iter().find_map(|group| authorize(cluster, step, group, &signed).err());
        let is_mutating = step != RecoveryStep::Inspect && rejection.is_none();
        let guard = if is_mutating { Some(lock.0.lock().await) } else { None };
        let quorums = target.iter().map(|g| async {
            // Never end a working Raft group, unless this recovery restarted it.
            let is_restarted =
                cluster.recoveries().seed(&cluster.views.load(), GroupId(g.group)).is_some();
            let is_healthy = is_mutating && !is_restarted;
            is_healthy && cluster.read_index(GroupId(g.group), QUORUM_TIMEOUT).await.is_ok()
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
            } else {
                run_step(cluster, step, target, &signed).await?
            };
            groups.push(RecoveryState {
                error: rejection,
                ..inspect(cluster, admissions, GroupId(target.group))?
            });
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
        &Cluster::cluster_id(&view),
        cluster.platform.real_wall(),
        signed,
    )?;
    let Some(placement) = view.directory.placement(GroupId(target.group)) else { return Ok(()) };
    let seed = (step == RecoveryStep::Close).then_some(NodeId(target.seed));
    signed_plan::check_group(&plan, target.group, placement.generation(), seed)
}

/// Returns the local state of a group.
fn inspect(
    cluster: &Cluster,
    admissions: &Admissions,
    group: GroupId,
) -> Result<RecoveryState, Status> {
    let view = cluster.views.load();
    let row = cluster.recoveries().in_progress(&view, group);
    let origin = view.origin(group);
    let log = log_end(group, cluster.store()).map_err(internal)?;
    let merged = cluster.store().position(origin).map_err(internal)?;
    let published = view.positions.get(origin);
    let digest = cluster.published_hash(group).filter(|(position, _)| *position == published);
    let digest = digest.map(|(_, digest)| digest.to_vec()).unwrap_or_default();
    // A voter that is still rebuilding the group from its log has nothing that others lack.
    let is_complete = joining::read(cluster.store(), group).map_err(internal)? == 0;
    Ok(RecoveryState {
        group: group.0,
        ended: cluster.recoveries().ended(&view, group),
        seed: row.as_ref().map_or(0, |row| row.seed),
        open: row.as_ref().is_some_and(|row| row.phase >= phase::OPEN),
        merged: merged.max(published),
        published,
        digest: digest.into(),
        sealing_keys: cluster.cluster_key().sealing_keys().collect(),
        voter: log.last > 0 && is_complete,
        term: log.term,
        last: log.last,
        applied: log.applied,
        error: String::new(),
        lost_state: !admissions.may_vote(cluster, &view, group),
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
    let Some(placement) = view.directory.placement(group) else {
        return Ok(format!("{group} is unknown to this node"));
    };
    let generation = placement.generation();
    let row = cluster.recoveries().in_progress(&view, group);
    let current_phase = row.as_ref().map_or(0, |row| row.phase);
    match step {
        RecoveryStep::Halt | RecoveryStep::Salvage if current_phase >= phase::CLOSED => {
            Ok(String::new())
        }
        RecoveryStep::Halt => halt(cluster, group, generation, current_phase).await,
        RecoveryStep::Salvage => {
            let rejection = halt(cluster, group, generation, current_phase).await?;
            if !rejection.is_empty() {
                return Ok(rejection);
            }
            commit_log(cluster, group, generation, target).await
        }
        RecoveryStep::Close => close(cluster, group, generation, row, target, signed).await,
        RecoveryStep::Open => open(cluster, group, row, target).await,
        RecoveryStep::Inspect | RecoveryStep::Unspecified => Ok(String::new()),
    }
}

/// Stops participating in the group.
async fn halt(
    cluster: &Cluster,
    group: GroupId,
    generation: u32,
    current_phase: u32,
) -> Result<String, Status> {
    if current_phase != phase::HALTED {
        let row = RecoveryRecord { phase: phase::HALTED, generation, ..RecoveryRecord::default() };
        cluster.recoveries().write(cluster.store(), group, row).await.map_err(internal)?;
    }
    if cluster.stop_group(group).await {
        tracing::warn!(%group, "stopped voting: Raft group is in recovery");
        let origin = cluster.origin(group);
        let position = cluster.store().position(origin).map_err(internal)?;
        if position < joining::read(cluster.store(), group).map_err(internal)? {
            cluster.gossip().send(GossipInput::LeftEarly { origin, position }).await;
        }
    }
    cluster.request_reconcile();
    Ok(String::new())
}

/// Treats this node's whole log as committed, unless it contradicts another node's state.
async fn commit_log(
    cluster: &Cluster,
    group: GroupId,
    generation: u32,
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
    let row = RecoveryRecord { phase: phase::HARVESTED, generation, ..RecoveryRecord::default() };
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
    generation: u32,
    row: Option<RecoveryRecord>,
    target: &RecoverGroup,
    signed: &SignedPlan,
) -> Result<String, Status> {
    let SignedPlan { plan, signature: order_signature } = signed.clone();
    let closed = row.as_ref().filter(|row| row.phase >= phase::CLOSED);
    if let Some(row) = closed.filter(|row| row.ended == target.ended && row.seed == target.seed) {
        // The operator is retrying, perhaps with other voters.
        let row = RecoveryRecord { plan, plan_signature: order_signature, ..row.clone() };
        cluster.recoveries().write(cluster.store(), group, row).await.map_err(internal)?;
        return Ok(String::new());
    }
    if closed.is_some_and(|row| row.phase >= phase::OPEN) {
        return Ok(format!("{group} has already restarted from a different base"));
    }
    let (past, _) = generations(group, &target.ended);
    let Some((origin, base)) = past.last().copied() else {
        return Ok("the close step does not specify an end position".to_owned());
    };
    let local_position = cluster.store().position(origin).map_err(internal)?;
    if past.len() != usize::try_from(generation).unwrap_or(usize::MAX).saturating_add(1) {
        return Ok(format!("{group} is in generation {generation} on this node"));
    }
    if local_position != base {
        return Ok(format!(
            "{} has {origin} up to {local_position}, but the base is {base}",
            cluster.me
        ));
    }
    let ended = target.ended.clone();
    let row = RecoveryRecord {
        phase: phase::CLOSED,
        generation,
        ended,
        seed: target.seed,
        plan,
        plan_signature: order_signature,
    };
    cluster.recoveries().write(cluster.store(), group, row).await.map_err(internal)?;
    if target.seed != cluster.me.0 {
        // The log's contents are in the records of every node that has closed the generation.
        delete_group_state(group, cluster.store()).await.map_err(internal)?;
    }
    cluster.request_reconcile();
    Ok(String::new())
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
    let base = row.ended.last().copied().unwrap_or_default();
    if row.ended != target.ended {
        return Ok(format!("{group} was closed at {base} on this node"));
    }
    let now = cluster.platform.wall().0;
    reinitialize_at(group, cluster.store(), cluster.me, base, now).await.map_err(internal)?;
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
