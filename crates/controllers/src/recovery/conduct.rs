//! Coordinates a recovery across all reachable nodes, from the node that the operator asked.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidegate_cluster::recovery::is_distrusted_voter;
use tidegate_cluster::{Cluster, forks};
use tidegate_model::{
    CallerRef, Command, Envelope,
    recovery::{RecoverGroups, Recovered},
};
use tidegate_proto::{
    membership::v1::{GroupRecovery, RecoverClusterResponse},
    peer::v1::{RecoverGroup, RecoverRequest, RecoveryState, RecoveryStep},
};
use tidegate_replica::{Clock, GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};

use super::{
    RecoveryLock,
    order::{self, Signed},
    plan::{GroupPlan, Said, Source, branches, plan},
    steps,
};
use crate::admissions::Admissions;

/// The timeout of a state query. A node that exceeds it counts as lost.
const LOOK_MAX: Duration = Duration::from_secs(3);
/// The timeout of a step on one node.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the reachable nodes have to reach the same position.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);
/// The delay between two state queries.
const PAUSE: Duration = Duration::from_millis(200);
/// How long the directory has to elect a leader again.
const BEGIN_MAX: Duration = Duration::from_secs(20);

/// An operator's request to recover the cluster.
#[derive(Clone, Debug)]
pub struct RecoveryRequest {
    /// The voters of the recovered Raft groups.
    pub voters: Vec<u64>,
    /// The operator.
    pub caller: CallerRef,
    /// The idempotency key.
    pub request_id: String,
    /// The admin command signed with the recovery key, if the cluster has one.
    pub signed: Signed,
}

/// The node that coordinates the recovery.
struct Coordinator<'a> {
    cluster: &'a Cluster,
    admissions: &'a Admissions,
    lock: &'a RecoveryLock,
}

/// The states of all groups, as the nodes report them.
struct Survey {
    /// By group.
    said: BTreeMap<u32, Said>,
    reached: BTreeSet<u64>,
    lost: Vec<u64>,
}

fn not_ready(message: String) -> ServiceError {
    ServiceError::new(Reason::NotReady, message)
}

/// Runs one step on one node.
async fn step(
    local: &Coordinator<'_>,
    node: u64,
    step: RecoveryStep,
    groups: Vec<RecoverGroup>,
    signed: &Signed,
) -> Result<Vec<RecoveryState>, String> {
    let Signed { order, signature: order_signature } = signed.clone();
    let request = RecoverRequest { step: step.into(), groups, order, order_signature };
    let answer = if node == local.cluster.me.0 {
        steps::handle(local.cluster, local.admissions, local.lock, request)
            .await
            .map_err(|e| e.message().to_owned())
    } else {
        let timeout = if step == RecoveryStep::Look { LOOK_MAX } else { STEP_TIMEOUT };
        let call = local
            .cluster
            .peers
            .call(NodeId(node), timeout, |mut c| async move { c.recover(request).await });
        call.await.map_err(|e| e.to_string())
    };
    answer.map(|answer| answer.groups)
}

/// Runs a step on several nodes concurrently, and fails on the first rejection.
async fn everywhere(
    local: &Coordinator<'_>,
    kind: RecoveryStep,
    of: BTreeMap<u64, Vec<RecoverGroup>>,
    signed: &Signed,
) -> Result<(), ServiceError> {
    let steps = of.into_iter().map(|(node, groups)| async move {
        let states = step(local, node, kind, groups, signed).await;
        let states =
            states.map_err(|why| not_ready(format!("n{node} does not go along: {why}")))?;
        match states.into_iter().find(|s| !s.refusal.is_empty()) {
            Some(state) => Err(not_ready(format!("n{node} refuses: {}", state.refusal))),
            None => Ok(()),
        }
    });
    futures::future::try_join_all(steps).await.map(drop)
}

async fn survey(local: &Coordinator<'_>) -> Survey {
    let view = local.cluster.views.load();
    let nodes: Vec<u64> = view.directory.nodes().map(|n| n.id).collect();
    let looks = nodes.iter().map(|node| async move {
        (*node, step(local, *node, RecoveryStep::Look, Vec::new(), &Signed::default()).await)
    });
    let mut survey = Survey { said: BTreeMap::new(), reached: BTreeSet::new(), lost: Vec::new() };
    for (node, answer) in futures::future::join_all(looks).await {
        match answer {
            Ok(states) => {
                survey.reached.insert(node);
                for state in states {
                    survey.said.entry(state.group).or_default().insert(node, state);
                }
            }
            Err(why) => {
                tracing::info!(node, why, "a node can't be reached for a recovery");
                survey.lost.push(node);
            }
        }
    }
    survey
}

/// The plans for groups whose voters are lost.
async fn plans(cluster: &Cluster, survey: &Survey, voters: &[u64]) -> Vec<GroupPlan> {
    let view = cluster.views.load();
    let none = Said::new();
    let found = view.directory.placements().filter_map(|placement| {
        let said = survey.said.get(&placement.group).unwrap_or(&none);
        let mut plan = plan(placement, said, voters)?;
        // A halted node forwards and accepts the last state that such a voter signed.
        if plan.lost_voters.iter().any(|n| is_distrusted_voter(&view, GroupId(plan.group), *n)) {
            plan.survivors = said.keys().copied().collect();
        }
        Some(plan)
    });
    let found: Vec<GroupPlan> = found.collect();
    // The voters may be unreachable only from here, so each node also checks for itself.
    let works = found.iter().map(|plan| async {
        plan.source != Source::Before
            && cluster.read_index(GroupId(plan.group), LOOK_MAX).await.is_ok()
    });
    let works = futures::future::join_all(works).await;
    found.into_iter().zip(works).filter(|(_, works)| !works).map(|(plan, _)| plan).collect()
}

fn names(nodes: &[u64]) -> String {
    nodes.iter().map(|n| format!("n{n}")).collect::<Vec<_>>().join(", ")
}

/// Fails while nodes on both sides of a fork are reachable: the operator must choose.
fn check_one_history(survey: &Survey) -> Result<(), ServiceError> {
    let mut all = survey.said.iter().map(|(group, said)| (group, branches(said)));
    let Some((group, branches)) = all.find(|(_, branches)| branches.len() > 1) else {
        return Ok(());
    };
    let side =
        |(position, nodes): &(u64, Vec<u64>)| format!("{} at position {position}", names(nodes));
    let message = format!(
        "g{group} has two histories, and these nodes hold different states: {}. Choose the state to keep, stop the other nodes, and ask again",
        branches.iter().map(side).collect::<Vec<_>>().join("; ")
    );
    Err(ServiceError::new(Reason::ValidationError, message))
}

/// Describes the possible data loss for the operator.
fn losses(cluster: &Cluster, plans: &[GroupPlan], lost: &[u64]) -> Vec<String> {
    let mut losses = Vec::new();
    for fork in forks::describe(cluster) {
        losses.push(format!(
            "every change of g{} from position {} on that only the other history has",
            fork.group, fork.position
        ));
    }
    if !lost.is_empty() {
        losses.push(format!(
            "changes of the last moments that were acknowledged and reached nobody but {}: whoever holds a token of one is told that it was dropped",
            names(lost)
        ));
        losses.push(format!(
            "everything that {} do by themselves from now on: they are evicted, and their stores are set aside when they come back",
            names(lost)
        ));
    }
    let forgot = plans.iter().flat_map(|p| p.lost_voters.iter().filter(|v| !lost.contains(v)));
    let forgot: BTreeSet<u64> = forgot.copied().collect();
    if !forgot.is_empty() {
        let forgot: Vec<u64> = forgot.into_iter().collect();
        losses.push(format!(
            "changes of the last moments that were acknowledged and stood only in the stores that {} had before",
            names(&forgot)
        ));
    }
    let of = |source| -> Vec<String> {
        let found = plans.iter().filter(|p| p.source == source);
        found.map(|p| format!("g{}", p.group)).collect()
    };
    let gossip = of(Source::Gossip);
    if !gossip.is_empty() {
        losses.push(format!(
            "the memory of request ids in {}: a change that is sent again under its id may be made twice",
            gossip.join(", ")
        ));
    }
    let log = of(Source::Log);
    if !log.is_empty() {
        losses.push(format!(
            "nothing of what the surviving voters have in {}; changes there that were never acknowledged take effect now",
            log.join(", ")
        ));
    }
    let moving = cluster.views.load().directory.moving().count();
    if moving > 0 {
        losses.push(format!(
            "{moving} accounts are being moved: look with `tidegate cluster moves` whether they arrive"
        ));
    }
    losses
}

fn envelope(wanted: &RecoveryRequest, plans: &[GroupPlan], lost: &[u64]) -> Envelope {
    let recovered = |plan: &GroupPlan| Recovered {
        group: plan.group,
        generation: plan.generation,
        base: plan.base,
        seed: plan.seed,
    };
    let command = RecoverGroups {
        groups: plans.iter().map(recovered).collect(),
        voters: wanted.voters.clone(),
        lost: lost.to_vec(),
    };
    Envelope {
        request_id: wanted.request_id.clone(),
        caller: Some(wanted.caller.clone()),
        command: Some(Command::RecoverGroups(command)),
        ..Envelope::default()
    }
}

fn response(
    cluster: &Cluster,
    plans: &[GroupPlan],
    lost: &[u64],
    done: bool,
) -> RecoverClusterResponse {
    let group = |plan: &GroupPlan| GroupRecovery {
        group: plan.group,
        generation: plan.generation,
        base: plan.base,
        seed: plan.seed,
        source: match plan.source {
            Source::Log => "log",
            Source::Gossip => "gossip",
            Source::Before => "an earlier try",
        }
        .to_owned(),
        lost_voters: plan.lost_voters.clone(),
        otherwise: plan.otherwise.0,
    };
    let view = cluster.views.load();
    RecoverClusterResponse {
        groups: plans.iter().map(group).collect(),
        lost: lost.to_vec(),
        losses: losses(cluster, plans, lost),
        done,
        cluster_id: view.directory.cluster().map(|c| c.id.clone()).unwrap_or_default(),
        conductor: cluster.me.0,
        needs_order: cluster.recovery_key.is_some(),
    }
}

/// Validates the signed command locally, before anything is changed.
fn check_order(
    cluster: &Cluster,
    wanted: &RecoveryRequest,
    plans: &[GroupPlan],
) -> Result<(), ServiceError> {
    let Some(key) = &cluster.recovery_key else { return Ok(()) };
    let view = cluster.views.load();
    let cluster_id = Cluster::cluster_id(&view);
    let allowed = order::read(key, &cluster_id, cluster.platform.real_wall(), &wanted.signed);
    let allowed = allowed.and_then(|order| {
        order::names(&order, &wanted.voters)?;
        plans.iter().try_for_each(|plan| {
            order::allows(&order, plan.group, plan.generation, Some(NodeId(plan.seed)))
        })
    });
    allowed.map_err(|why| {
        ServiceError::new(Reason::AccessDenied, format!("{} refuses: {why}", cluster.me))
    })
}

/// Plans a recovery, and runs it if `execute` is set. An interrupted one can be retried.
pub async fn recover(
    cluster: Arc<Cluster>,
    admissions: Arc<Admissions>,
    lock: Arc<RecoveryLock>,
    wanted: RecoveryRequest,
    execute: bool,
) -> Result<RecoverClusterResponse, ServiceError> {
    let local = Coordinator { cluster: &cluster, admissions: &admissions, lock: &lock };
    let survey = survey(&local).await;
    check_one_history(&survey)?;
    let mut plans = plans(&cluster, &survey, &wanted.voters).await;
    if plans.is_empty() {
        let message = "every group has more than half of its voters, or nobody has anything of it: there is nothing to recover";
        return Err(ServiceError::new(Reason::ValidationError, message));
    }
    // Dry-run the final command now, because the steps before it cannot be undone.
    let mut directory = cluster.views.load().directory.clone();
    let envelope_now = envelope(&wanted, &plans, &survey.lost);
    directory.apply(0, 0, &envelope_now).outcome.into_result()?;
    if !execute {
        return Ok(response(&cluster, &plans, &survey.lost, false));
    }
    check_order(&cluster, &wanted, &plans)?;
    tracing::warn!(groups = plans.len(), lost = ?survey.lost, "groups whose voters are lost are being recovered");
    halt(&local, &mut plans, &wanted.signed).await?;
    level(&local, &survey.reached, &mut plans).await?;
    close(&local, &survey.reached, &plans, &wanted.signed).await?;
    open(&local, &plans, &wanted.signed).await?;
    let begun = cluster.read_index(GroupId::DIRECTORY, BEGIN_MAX).await;
    begun
        .map_err(|e| not_ready(format!("the directory has not begun anew yet: {e}; ask again")))?;
    let said = envelope(&wanted, &plans, &survey.lost);
    let (index, _) = cluster.propose(GroupId::DIRECTORY, &said, BEGIN_MAX).await?;
    let position = Clock::from_iter([(cluster.origin(GroupId::DIRECTORY), index)]);
    let _heard_soon = cluster.views.covering(&position, STEP_TIMEOUT).await;
    Ok(response(&cluster, &plans, &survey.lost, true))
}

/// Halts the surviving voters, and harvests one of their logs unless a node contradicts it.
async fn halt(
    local: &Coordinator<'_>,
    plans: &mut [GroupPlan],
    signed: &Signed,
) -> Result<(), ServiceError> {
    let mut halts: BTreeMap<u64, Vec<RecoverGroup>> = BTreeMap::new();
    for plan in plans.iter().filter(|p| p.source != Source::Before) {
        let named = RecoverGroup { group: plan.group, ..RecoverGroup::default() };
        for survivor in
            plan.survivors.iter().filter(|n| plan.source == Source::Gossip || **n != plan.seed)
        {
            halts.entry(*survivor).or_default().push(named.clone());
        }
    }
    everywhere(local, RecoveryStep::Halt, halts, signed).await?;
    let mut harvests: BTreeMap<u64, Vec<RecoverGroup>> = BTreeMap::new();
    for plan in plans.iter().filter(|p| p.source == Source::Log) {
        let (position, digest) = plan.check.clone().unwrap_or_default();
        let (group, digest) = (plan.group, digest.into());
        let named = RecoverGroup { group, position, digest, ..RecoverGroup::default() };
        harvests.entry(plan.seed).or_default().push(named);
    }
    for (node, named) in harvests {
        let states = step(local, node, RecoveryStep::Harvest, named, signed).await;
        let states =
            states.map_err(|why| not_ready(format!("n{node} does not go along: {why}")))?;
        for state in states.iter().filter(|s| !s.refusal.is_empty()) {
            let Some(plan) = plans.iter_mut().find(|p| p.group == state.group) else { continue };
            if plan.check.is_none() {
                return Err(not_ready(format!("n{node} refuses: {}", state.refusal)));
            }
            tracing::warn!(group = plan.group, node, why = state.refusal, "its log does not count");
            (plan.seed, plan.base) = plan.otherwise;
            plan.source = Source::Gossip;
        }
    }
    Ok(())
}

/// Waits until all reachable nodes have the same state of each group as its seed.
async fn level(
    local: &Coordinator<'_>,
    reached: &BTreeSet<u64>,
    plans: &mut [GroupPlan],
) -> Result<(), ServiceError> {
    let end = local.cluster.platform.monotonic() + CATCH_UP_MAX;
    loop {
        let now = survey(local).await;
        if let Some(gone) = reached.difference(&now.reached).next() {
            return Err(not_ready(format!("n{gone} does not answer any more; ask again")));
        }
        let is_forked = now.said.values().flat_map(Said::values).any(|state| state.fork > 0);
        if let Some(back) = now.reached.difference(reached).next().filter(|_| is_forked) {
            return Err(not_ready(format!(
                "n{back} is back, perhaps with the other history: stop it, and ask again"
            )));
        }
        let mut behind = None;
        for plan in plans.iter_mut() {
            let none = Said::new();
            let said = now.said.get(&plan.group).unwrap_or(&none);
            if plan.source != Source::Before {
                // The seed fetches what has turned up since the plan was made.
                plan.base = said.get(&plan.seed).map_or(plan.base, |s| s.merged);
                if let Some((node, more)) = said.iter().find(|(_, s)| s.merged > plan.base) {
                    tracing::warn!(group = plan.group, node, merged = more.merged, "has more");
                    (plan.base, plan.source) = (more.merged, Source::Gossip);
                }
            }
            let lags = |s: &RecoveryState| s.merged != plan.base || s.published != plan.base;
            let lagging = said.iter().find(|(node, s)| reached.contains(node) && lags(s));
            behind =
                lagging.map(|(node, s)| (plan.group, *node, s.published, plan.base)).or(behind);
        }
        let Some((group, node, at, base)) = behind else { return Ok(()) };
        if local.cluster.platform.monotonic() >= end {
            return Err(not_ready(format!(
                "n{node} has g{group} up to {at} and does not come to {base}: ask again, or stop that node if it is to count as lost"
            )));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns the ends of a group's generations after the plan is applied.
fn ended(cluster: &Cluster, plan: &GroupPlan) -> Vec<u64> {
    let view = cluster.views.load();
    let placement = view.directory.placement(GroupId(plan.group));
    let past = placement.map(|p| p.ended.clone()).unwrap_or_default();
    past.into_iter().chain([plan.base]).collect()
}

async fn close(
    local: &Coordinator<'_>,
    reached: &BTreeSet<u64>,
    plans: &[GroupPlan],
    signed: &Signed,
) -> Result<(), ServiceError> {
    let named = |plan: &GroupPlan| RecoverGroup {
        group: plan.group,
        ended: ended(local.cluster, plan),
        seed: plan.seed,
        ..RecoverGroup::default()
    };
    let all: Vec<RecoverGroup> = plans.iter().map(named).collect();
    let of = reached.iter().map(|node| (*node, all.clone())).collect();
    everywhere(local, RecoveryStep::Close, of, signed).await
}

async fn open(
    local: &Coordinator<'_>,
    plans: &[GroupPlan],
    signed: &Signed,
) -> Result<(), ServiceError> {
    let mut opens: BTreeMap<u64, Vec<RecoverGroup>> = BTreeMap::new();
    for plan in plans {
        let (group, ended) = (plan.group, ended(local.cluster, plan));
        let named = RecoverGroup { group, ended, ..RecoverGroup::default() };
        opens.entry(plan.seed).or_default().push(named);
    }
    everywhere(local, RecoveryStep::Open, opens, signed).await
}
