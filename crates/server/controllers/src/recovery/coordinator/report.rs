//! Describes a planned or completed recovery to the operator.

use std::{collections::BTreeSet, time::Duration};

use tidegate_cluster::{Cluster, forks};
use tidegate_proto::membership::v1::{GroupRecovery, RecoverClusterResponse};

use super::{Survey, evicted, format_nodes};
use crate::recovery::plan::{BaseSource, GroupPlan};

/// Describes the possible data loss for the operator.
fn losses(cluster: &Cluster, plans: &[GroupPlan], survey: &Survey) -> Vec<String> {
    let (mut losses, lost) = (Vec::new(), &survey.lost);
    for GroupPlan { group, base, .. } in plans.iter().filter(|p| p.fallback.1 > p.base) {
        losses.push(format!(
            "all changes to g{group} after position {base}, where an earlier attempt ended it"
        ));
    }
    if cluster.check_ready().is_err() {
        losses.push(format!(
            "all changes and nodes that {} has not fetched: its store is new or restored, so \
             recover on a node that is ready if there is one",
            cluster.me
        ));
    }
    for fork in forks::describe(cluster) {
        losses.push(format!(
            "all changes to g{} from position {} onward that exist only in the other history",
            fork.group, fork.position
        ));
    }
    if !lost.is_empty() {
        losses.push(format!(
            "recently acknowledged changes that reached only {}; their consistency tokens will \
             be reported as dropped",
            format_nodes(lost)
        ));
        losses.push(format!(
            "anything that {} write from now on; they are evicted, and their stores are set \
             aside when they return",
            format_nodes(lost)
        ));
    }
    let wiped = plans.iter().flat_map(|p| p.lost_voters.iter().filter(|v| !lost.contains(v)));
    let wiped: BTreeSet<u64> = wiped.copied().collect();
    if !wiped.is_empty() {
        let wiped: Vec<u64> = wiped.into_iter().collect();
        losses.push(format!(
            "recently acknowledged changes that existed only in the previous stores of {}",
            format_nodes(&wiped)
        ));
    }
    let groups_with_source = |source| -> Vec<String> {
        let found = plans.iter().filter(|p| p.source == source);
        found.map(|p| format!("g{}", p.group)).collect()
    };
    let gossip = groups_with_source(BaseSource::Gossip);
    if !gossip.is_empty() {
        losses.push(format!(
            "idempotency records in {}; a retried request may be applied twice",
            gossip.join(", ")
        ));
    }
    let log = groups_with_source(BaseSource::Log);
    if !log.is_empty() {
        losses.push(format!(
            "nothing that the surviving voters have in {}; their unacknowledged changes will \
             take effect",
            log.join(", ")
        ));
    }
    let moving = cluster.views.load().directory.migrating().count();
    if moving > 0 {
        losses.push(format!(
            "{moving} accounts are being migrated; check that they complete with `tidegate \
             cluster migrations`"
        ));
    }
    losses
}

/// Returns how long ago a state that the plan keeps was last known to be current.
fn age(plan: &GroupPlan, survey: &Survey) -> Option<Duration> {
    let states = survey.states.get(&plan.group)?.values();
    let kept = states
        .filter(|state| state.ended.len() >= plan.ended.len() && state.published <= plan.base);
    kept.filter_map(|state| state.age_ms).min().map(Duration::from_millis)
}

pub(super) fn response(
    cluster: &Cluster,
    plans: &[GroupPlan],
    survey: &Survey,
    done: bool,
) -> RecoverClusterResponse {
    let seed_keys = |plan: &GroupPlan| {
        let states = survey.states.get(&plan.group).into_iter().flatten();
        let seeds = states.filter(|(node, _)| [plan.seed, plan.fallback.0].contains(node));
        seeds.map(|(_, state)| state.signing_key.clone()).filter(|key| !key.is_empty()).collect()
    };
    let group = |plan: &GroupPlan| GroupRecovery {
        group: plan.group,
        generation: plan.generation(),
        base: plan.base,
        seed: plan.seed,
        source: match plan.source {
            BaseSource::Log => "log",
            BaseSource::Gossip => "gossip",
            BaseSource::EarlierAttempt => "an earlier attempt",
        }
        .to_owned(),
        lost_voters: plan.lost_voters.clone(),
        fallback_seed: plan.fallback.0,
        resumes: plan.resumes,
        seed_keys: seed_keys(plan),
        age: age(plan, survey).and_then(|age| age.try_into().ok()),
    };
    let view = cluster.views.load();
    RecoverClusterResponse {
        groups: plans.iter().map(group).collect(),
        lost: evicted(cluster, survey, plans),
        losses: losses(cluster, plans, survey),
        executed: done,
        cluster_id: view.cluster_id().to_owned(),
        coordinator: cluster.me.0,
        requires_signed_plan: cluster.recovery_key().is_some(),
    }
}
