//! The recovery steps that each node runs at the coordinator's request.

use std::{sync::Arc, time::Duration};

use tidegate_cluster::recovery::{Row, phase};
use tidegate_cluster::{
    Cluster,
    gossip::Input,
    state_machine::{Around, GroupMachine, generations, joining},
};
use tidegate_consensus::{Machine, begin_at, commit_tail, forget_group, log_end, tail};
use tidegate_proto::peer::v1::{
    RecoverGroup, RecoverRequest, RecoverResponse, RecoveryState, RecoveryStep,
};
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::NodeStore;
use tonic::Status;

use super::{
    RecoveryLock,
    order::{self, Signed},
};
use crate::admissions::Admissions;

/// How long a group must have lacked a quorum before an unsigned step is accepted.
const SILENT_MIN: Duration = Duration::from_mins(2);
/// How long to wait for a quorum of the group, whose response aborts the recovery.
const QUORUM_MAX: Duration = Duration::from_secs(2);

/// Returns the dependencies of a state machine for a group with these ended generations.
pub(crate) fn around(cluster: &Cluster, store: &NodeStore, ended: Vec<u64>) -> Around {
    Around {
        store: store.clone(),
        views: Arc::clone(&cluster.views),
        digests: Arc::clone(&cluster.digests),
        gossip: cluster.gossip.clone(),
        metrics: Arc::clone(&cluster.metrics),
        platform: Arc::clone(&cluster.platform),
        attestation: Arc::clone(&cluster.attestation),
        ended,
        apply_version_max: cluster.config.raft.apply_version_max,
    }
}

fn internal(error: impl core::fmt::Display) -> Status {
    Status::internal(error.to_string())
}

/// Runs a step for all requested groups, and returns their state.
pub async fn handle(
    cluster: &Cluster,
    admissions: &Admissions,
    lock: &RecoveryLock,
    request: RecoverRequest,
) -> Result<RecoverResponse, Status> {
    let step = request.step();
    let signed = Signed { order: request.order, signature: request.order_signature };
    let mut named = request.groups;
    if step == RecoveryStep::Look && named.is_empty() {
        let view = cluster.views.load();
        let all = view.directory.placements().map(|p| p.group);
        named = all.map(|group| RecoverGroup { group, ..RecoverGroup::default() }).collect();
    }
    // A read-only step never waits for the lock, or this node would count as lost. Nor can a peer
    // without a signed command block the operator.
    let refusal = named.iter().find_map(|group| allowed(cluster, step, group, &signed).err());
    let changes = step != RecoveryStep::Look && refusal.is_none();
    let one_at_a_time = if changes { Some(lock.0.lock().await) } else { None };
    let quorums = named.iter().map(|g| async {
        // A working group is never ended, whoever asks, unless this recovery restarted it.
        let begun = cluster.recoveries.seed(&cluster.views.load(), GroupId(g.group)).is_some();
        let works = changes && !begun;
        works && cluster.read_index(GroupId(g.group), QUORUM_MAX).await.is_ok()
    });
    let quorums = futures::future::join_all(quorums).await;
    let mut groups = Vec::new();
    for (named, works) in named.iter().zip(quorums) {
        let refusal = if works {
            format!("a quorum of g{} answers: there is nothing to recover", named.group)
        } else if let Some(why) =
            refusal.clone().or_else(|| allowed(cluster, step, named, &signed).err())
        {
            why
        } else {
            take(cluster, step, named, &signed).await?
        };
        groups
            .push(RecoveryState { refusal, ..inspect(cluster, admissions, GroupId(named.group))? });
    }
    drop(one_at_a_time);
    Ok(RecoverResponse { groups })
}

/// Checks an unsigned step, when no recovery key is configured. `silent` is the time since the
/// group last had a quorum: a voter's restart must not be enough to trigger a recovery.
fn unsigned(group: u32, silent: Duration) -> Result<(), String> {
    let left = SILENT_MIN.saturating_sub(silent).as_secs();
    if left == 0 {
        return Ok(());
    }
    Err(format!(
        "a quorum of g{group} was there a short while ago: without a recovery key ask again in {left} s"
    ))
}

/// Checks that a step is authorized. The error is a message for the operator.
fn allowed(
    cluster: &Cluster,
    step: RecoveryStep,
    named: &RecoverGroup,
    signed: &Signed,
) -> Result<(), String> {
    if step == RecoveryStep::Look {
        return Ok(());
    }
    let view = cluster.views.load();
    let Some(key) = cluster.recovery_key.as_ref() else {
        let now = cluster.platform.monotonic();
        let heard = cluster.gossip.staleness(now, &[GroupId(named.group)]);
        let silent = heard.unwrap_or(now.saturating_sub(cluster.own.started));
        return if Cluster::development(&view) { Ok(()) } else { unsigned(named.group, silent) };
    };
    let order =
        order::read(key, &Cluster::cluster_id(&view), cluster.platform.real_wall(), signed)?;
    let Some(placement) = view.directory.placement(GroupId(named.group)) else { return Ok(()) };
    let seed = (step == RecoveryStep::Close).then_some(NodeId(named.seed));
    order::allows(&order, named.group, placement.generation(), seed)
}

/// Returns the local state of a group.
fn inspect(
    cluster: &Cluster,
    admissions: &Admissions,
    group: GroupId,
) -> Result<RecoveryState, Status> {
    let view = cluster.views.load();
    let row = cluster.recoveries.under_way(&view, group);
    let said = view.directory.placement(group).map(|p| p.ended.clone()).unwrap_or_default();
    let (_, origin) = generations(group, &said);
    let log = log_end(group, &cluster.store).map_err(internal)?;
    let merged = cluster.store.position(origin).map_err(internal)?;
    let published = view.positions.get(origin);
    let digest = cluster.digests.published(group).filter(|(at, _)| *at == published);
    let digest = digest.map(|(_, digest)| digest.to_vec()).unwrap_or_default();
    // A voter that is still rebuilding the group from its log has nothing that others lack.
    let whole = joining::read(&cluster.store, group).map_err(internal)? == 0;
    Ok(RecoveryState {
        group: group.0,
        ended: cluster.recoveries.ended(&view, group),
        seed: row.as_ref().map_or(0, |row| row.seed),
        open: row.as_ref().is_some_and(|row| row.phase >= phase::OPEN),
        merged: merged.max(published),
        published,
        digest: digest.into(),
        voter: log.last > 0 && whole,
        term: log.term,
        last: log.last,
        applied: log.applied,
        refusal: String::new(),
        forgot: !admissions.may_vote(cluster, &view, group),
        fork: cluster.forks.of(origin).unwrap_or_default(),
    })
}

/// Runs a step for one group. Returns the reason for a rejection, or an empty string.
async fn take(
    cluster: &Cluster,
    step: RecoveryStep,
    named: &RecoverGroup,
    signed: &Signed,
) -> Result<String, Status> {
    let group = GroupId(named.group);
    let view = cluster.views.load();
    let Some(placement) = view.directory.placement(group) else {
        return Ok(format!("{group} is not known here"));
    };
    let generation = placement.generation();
    let row = cluster.recoveries.under_way(&view, group);
    let at = row.as_ref().map_or(0, |row| row.phase);
    match step {
        RecoveryStep::Halt | RecoveryStep::Harvest if at >= phase::CLOSED => Ok(String::new()),
        RecoveryStep::Halt => halt(cluster, group, generation, at).await,
        RecoveryStep::Harvest => {
            let refusal = halt(cluster, group, generation, at).await?;
            if !refusal.is_empty() {
                return Ok(refusal);
            }
            harvest(cluster, group, generation, named).await
        }
        RecoveryStep::Close => close(cluster, group, generation, row, named, signed).await,
        RecoveryStep::Open => open(cluster, group, row, named).await,
        RecoveryStep::Look | RecoveryStep::Unspecified => Ok(String::new()),
    }
}

/// Stops participating in the group.
async fn halt(
    cluster: &Cluster,
    group: GroupId,
    generation: u32,
    at: u32,
) -> Result<String, Status> {
    if at != phase::HALTED {
        let row = Row { phase: phase::HALTED, generation, ..Row::default() };
        cluster.recoveries.write(&cluster.store, group, row).await.map_err(internal)?;
    }
    let handle = cluster.groups.write().remove(&group);
    if let Some(handle) = handle {
        tracing::warn!(%group, "this node speaks in the group no more: it is being recovered");
        handle.shutdown().await;
        cluster.attestation.forget(group);
        let origin = cluster.origin(group);
        let stands = cluster.store.position(origin).map_err(internal)?;
        if stands < joining::read(&cluster.store, group).map_err(internal)? {
            cluster.gossip.tell(Input::LeftEarly { origin, stands }).await;
        }
    }
    cluster.reconcile_now.notify_one();
    Ok(String::new())
}

/// Treats this node's whole log as committed, unless it contradicts another node's state.
async fn harvest(
    cluster: &Cluster,
    group: GroupId,
    generation: u32,
    named: &RecoverGroup,
) -> Result<String, Status> {
    let ended = cluster.recoveries.ended(&cluster.views.load(), group);
    let applied = log_end(group, &cluster.store).map_err(internal)?.applied;
    let machine = GroupMachine::open(group, applied, around(cluster, &cluster.store, ended));
    let machine = Arc::new(machine.map_err(internal)?);
    let shared = || -> Arc<dyn Machine> { Arc::<GroupMachine>::clone(&machine) };
    if named.position > applied {
        let mut entries = tail(group, &cluster.store, shared()).map_err(internal)?;
        entries.retain(|entry| entry.at.index <= named.position);
        let reaches = entries.last().is_some_and(|entry| entry.at.index == named.position);
        if !reaches || machine.digest_after(&entries).map_err(internal)? != *named.digest {
            return Ok(format!(
                "the log of {} contradicts what other nodes have at {}: it was never committed",
                cluster.me, named.position
            ));
        }
    }
    let row = Row { phase: phase::HARVESTED, generation, ..Row::default() };
    cluster.recoveries.write(&cluster.store, group, row).await.map_err(internal)?;
    cluster.reconcile_now.notify_one();
    let last = commit_tail(group, &cluster.store, shared()).await.map_err(internal)?;
    tracing::warn!(%group, applied, last, "what the log of a lost group held counts as committed");
    Ok(String::new())
}

/// Durably promises to accept nothing past the end of the generation.
async fn close(
    cluster: &Cluster,
    group: GroupId,
    generation: u32,
    row: Option<Row>,
    named: &RecoverGroup,
    signed: &Signed,
) -> Result<String, Status> {
    let Signed { order, signature: order_signature } = signed.clone();
    let known = row.as_ref().filter(|row| row.phase >= phase::CLOSED);
    if let Some(row) = known.filter(|row| row.ended == named.ended && row.seed == named.seed) {
        // The operator is retrying, perhaps with other voters.
        let row = Row { order, order_signature, ..row.clone() };
        cluster.recoveries.write(&cluster.store, group, row).await.map_err(internal)?;
        return Ok(String::new());
    }
    if known.is_some_and(|row| row.phase >= phase::OPEN) {
        return Ok(format!("{group} has begun anew already, from another base"));
    }
    let (past, _) = generations(group, &named.ended);
    let Some((origin, base)) = past.last().copied() else {
        return Ok("a close names no end".to_owned());
    };
    let here = cluster.store.position(origin).map_err(internal)?;
    if past.len() != usize::try_from(generation).unwrap_or(usize::MAX).saturating_add(1) {
        return Ok(format!("{group} is in generation {generation} here"));
    }
    if here != base {
        return Ok(format!("{} has {origin} up to {here}, and the base is {base}", cluster.me));
    }
    let ended = named.ended.clone();
    let row =
        Row { phase: phase::CLOSED, generation, ended, seed: named.seed, order, order_signature };
    cluster.recoveries.write(&cluster.store, group, row).await.map_err(internal)?;
    if named.seed != cluster.me.0 {
        // The log's contents are in the records of every node that has closed the generation.
        forget_group(group, &cluster.store).await.map_err(internal)?;
    }
    cluster.reconcile_now.notify_one();
    Ok(String::new())
}

/// Starts the next generation on this node.
async fn open(
    cluster: &Cluster,
    group: GroupId,
    row: Option<Row>,
    named: &RecoverGroup,
) -> Result<String, Status> {
    let Some(row) = row.filter(|row| row.phase >= phase::CLOSED && row.seed == cluster.me.0) else {
        return Ok(format!("{} does not begin {group}", cluster.me));
    };
    if row.phase >= phase::OPEN {
        return Ok(String::new());
    }
    let base = row.ended.last().copied().unwrap_or_default();
    if row.ended != named.ended {
        return Ok(format!("{group} was closed at {base} here"));
    }
    let now = cluster.platform.wall().0;
    begin_at(group, &cluster.store, cluster.me, base, now).await.map_err(internal)?;
    let row = Row { phase: phase::OPEN, ..row };
    cluster.recoveries.write(&cluster.store, group, row).await.map_err(internal)?;
    tracing::warn!(%group, base, "this node begins a lost group anew");
    cluster.reconcile_now.notify_one();
    Ok(String::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_key_a_group_must_have_been_silent_for_minutes() {
        let refused = unsigned(3, Duration::from_secs(90)).unwrap_err();
        assert!(refused.contains("g3") && refused.ends_with("in 30 s"), "{refused}");
        assert_eq!(unsigned(3, SILENT_MIN), Ok(()));
    }
}
