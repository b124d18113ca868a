//! Fault injection in development mode: network links, propagation delays and the clock.
//!
//! The clock is set for the whole cluster. Everything else affects only the node that is called.

mod summary;

use std::{collections::BTreeMap, num::NonZeroU64, time::Duration};

use tidegate_base::UnixMillis;
use tidegate_cluster::{
    Cluster, ClusterHandle,
    propagation_delay::{PropagationModel, UnknownPropagationModel},
};
use tidegate_model::{
    Command,
    command::{SetClock, clock_run},
};
use tidegate_net::fault_injection::{Delay, Link};
use tidegate_proto::cluster::v1 as pb;
use tidegate_replica::{Clock, RegionName};
use tidegate_service::{Reason, ServiceError};

use crate::{consistency::parse_tokens, context::ClusterContext, error::ApiError, ops::wire};

/// The permission for every operation here except `SetClock`.
const CONFIGURE: &str = "tidegate:ConfigureLinkModel";

fn check_development_mode(cluster: &Cluster) -> Result<(), ServiceError> {
    if Cluster::is_development(&cluster.views.load()) {
        return Ok(());
    }
    let message = "links, propagation and the clock can only be changed in a cluster created in \
         development mode";
    Err(ServiceError::new(Reason::DevelopmentOnly, message))
}

/// Authorizes a change to this node's fault injection, and makes sure that it will be recorded.
fn begin_change(cx: &ClusterContext) -> Result<&Cluster, ServiceError> {
    cx.authorize_operator(CONFIGURE, "*")?;
    let cluster = cx.cluster()?;
    check_development_mode(cluster)?;
    cx.run_to_completion();
    Ok(cluster)
}

pub(crate) async fn set_clock(
    cx: &ClusterContext,
    request: pb::SetClockRequest,
) -> Result<pb::SetClockResponse, ApiError> {
    let action = "tidegate:SetClock";
    cx.authorize_operator(action, "*")?;
    let cluster = cx.cluster()?;
    check_development_mode(cluster)?;
    let command = Command::SetClock(clock_command(cluster, &request)?);
    tracing::warn!(?request, "setting the development cluster's clock");
    let caller = cx.confirm(action, "*").await?;
    let result = cx.commit_to_directory(&caller, command).await?;
    // The response reports the new time even if a propagation model kept the commit from waiting.
    let positions: Clock = result
        .position
        .iter()
        .map(|position| (cluster.origin(position.group), position.index))
        .collect();
    let view = cluster.views.wait_for(&positions, cx.remaining()).await;
    cluster.clock().follow(view.unwrap_or_else(|| cluster.views.load()).directory.cluster());
    Ok(pb::SetClockResponse { clock: clock(cluster), metadata: wire::write_metadata(cx, &result)? })
}

fn clock_command(
    cluster: &ClusterHandle,
    request: &pb::SetClockRequest,
) -> Result<SetClock, ApiError> {
    let run = match (request.freeze, request.thaw) {
        (true, true) => return Err(ApiError::invalid("freeze and thaw are mutually exclusive")),
        (true, false) => clock_run::FROZEN,
        (false, true) => clock_run::RUNNING,
        (false, false) => clock_run::UNCHANGED,
    };
    let advance = request.advance.as_ref().map(wire::parse_duration).transpose()?;
    let advance = u64::try_from(advance.unwrap_or_default().as_millis())
        .map_err(|_| ApiError::invalid("the clock advance is too large"))?;
    Ok(SetClock { advance, run, wall_time: cluster.platform.real_wall().0 })
}

/// Returns the cluster's simulated clock; `None` if the nodes use their own.
pub(super) fn clock(cluster: &ClusterHandle) -> Option<pb::Clock> {
    let setting = cluster.views.load().directory.cluster()?.clock?;
    let real = cluster.platform.real_wall();
    let now = UnixMillis(setting.time_at(real.0));
    let mut ahead = wire::duration(Duration::from_millis(now.0.abs_diff(real.0)));
    if now < real {
        ahead = prost_types::Duration { seconds: -ahead.seconds, nanos: -ahead.nanos };
    }
    Some(pb::Clock {
        now: Some(wire::timestamp(now)),
        frozen: setting.frozen > 0,
        offset: Some(ahead),
    })
}

pub(crate) async fn set_link(
    cx: &ClusterContext,
    request: pb::SetLinkRequest,
) -> Result<pb::SetLinkResponse, ApiError> {
    let cluster = begin_change(cx)?;
    let link = request.link.ok_or_else(|| ApiError::invalid("the request must specify a link"))?;
    let (from, to, link) = parse_link(&link)?;
    tracing::warn!(%from, %to, ?link, "changing a link of the development cluster");
    cluster.link().set(from, to, link).map_err(|error| ApiError::invalid(error.to_string()))?;
    Ok(pb::SetLinkResponse {})
}

pub(crate) async fn list_links(
    cx: &ClusterContext,
    _request: pb::ListLinksRequest,
) -> Result<pb::ListLinksResponse, ApiError> {
    cx.authorize_operator(CONFIGURE, "*")?;
    Ok(pb::ListLinksResponse {
        links: cx.cluster()?.link().links().into_iter().map(to_link).collect(),
    })
}

pub(crate) async fn clear_links(
    cx: &ClusterContext,
    _request: pb::ClearLinksRequest,
) -> Result<pb::ClearLinksResponse, ApiError> {
    begin_change(cx)?.link().clear();
    Ok(pb::ClearLinksResponse {})
}

fn parse_link(link: &pb::Link) -> Result<(RegionName, RegionName, Link), ApiError> {
    let region = |name| RegionName::new(name).map_err(|error| ApiError::invalid(error.to_string()));
    let delay = link.delay.as_ref().map(wire::parse_duration).transpose()?.unwrap_or_default();
    let delay = match &link.delay_max {
        Some(max) => Delay::Uniform(delay, wire::parse_duration(max)?),
        None if link.sigma > 0.0 => Delay::LogNormal { median: delay, sigma: link.sigma },
        None => Delay::Fixed(delay),
    };
    let parsed = Link {
        delay,
        loss: link.loss,
        duplication: link.duplication,
        reordering: link.reordering,
        frozen: link.frozen,
        partitioned: link.partitioned,
        bits_per_second: NonZeroU64::new(link.bits_per_second),
    };
    Ok((region(&link.from_region)?, region(&link.to_region)?, parsed))
}

fn to_link((from, to, link): (RegionName, RegionName, Link)) -> pb::Link {
    let (delay, delay_max, sigma) = match link.delay {
        Delay::Fixed(delay) => (delay, None, 0.0),
        Delay::Uniform(low, high) => (low, Some(wire::duration(high)), 0.0),
        Delay::LogNormal { median, sigma } => (median, None, sigma),
    };
    pb::Link {
        from_region: from.to_string(),
        to_region: to.to_string(),
        delay: Some(wire::duration(delay)),
        delay_max,
        sigma,
        loss: link.loss,
        duplication: link.duplication,
        reordering: link.reordering,
        frozen: link.frozen,
        partitioned: link.partitioned,
        bits_per_second: link.bits_per_second.map_or(0, NonZeroU64::get),
    }
}

pub(crate) async fn set_propagation_model(
    cx: &ClusterContext,
    request: pb::SetPropagationModelRequest,
) -> Result<pb::SetPropagationModelResponse, ApiError> {
    let cluster = begin_change(cx)?;
    let pb::SetPropagationModelRequest { model, seed } = request;
    let model: PropagationModel = model
        .parse()
        .map_err(|error: UnknownPropagationModel| ApiError::invalid(error.to_string()))?;
    if model.has_delay() && cluster.views.load().directory.nodes().count() == 1 {
        return Err(ApiError::invalid(format!(
            "the propagation model `{model}` delays changes between regions, so it needs --nodes 5"
        )));
    }
    tracing::warn!(%model, seed, "changing the development cluster's propagation model");
    cluster.propagation_delay().set(model, seed);
    Ok(pb::SetPropagationModelResponse {})
}

pub(crate) async fn freeze_propagation(
    cx: &ClusterContext,
    _request: pb::FreezePropagationRequest,
) -> Result<pb::FreezePropagationResponse, ApiError> {
    begin_change(cx)?.propagation_delay().freeze(true);
    Ok(pb::FreezePropagationResponse {})
}

pub(crate) async fn thaw_propagation(
    cx: &ClusterContext,
    _request: pb::ThawPropagationRequest,
) -> Result<pb::ThawPropagationResponse, ApiError> {
    begin_change(cx)?.propagation_delay().freeze(false);
    Ok(pb::ThawPropagationResponse {})
}

pub(crate) async fn hold_change(
    cx: &ClusterContext,
    request: pb::HoldChangeRequest,
) -> Result<pb::HoldChangeResponse, ApiError> {
    let cluster = begin_change(cx)?;
    let positions = parse_tokens(cluster, [request.token.as_str()])?;
    let too_late = |message| ApiError::from(ServiceError::new(Reason::UnmodifiableEntity, message));
    let mut groups = positions.iter().filter_map(|(origin, _)| origin.group());
    if let Some(group) = groups.find(|group| cluster.group(*group).is_some()) {
        return Err(too_late(format!(
            "{} is a voter of {group} and applies changes immediately: hold the change on a node \
             in another region",
            cluster.me
        )));
    }
    let result = cluster.propagation_delay().hold(&positions, &cluster.views.load().positions);
    result.map_err(|error| too_late(error.to_string()))?;
    Ok(pb::HoldChangeResponse {})
}

pub(crate) async fn release_change(
    cx: &ClusterContext,
    request: pb::ReleaseChangeRequest,
) -> Result<pb::ReleaseChangeResponse, ApiError> {
    let cluster = begin_change(cx)?;
    cluster.propagation_delay().release(&parse_tokens(cluster, [request.token.as_str()])?);
    Ok(pb::ReleaseChangeResponse {})
}

pub(crate) async fn list_held_changes(
    cx: &ClusterContext,
    _request: pb::ListHeldChangesRequest,
) -> Result<pb::ListHeldChangesResponse, ApiError> {
    cx.authorize_operator(CONFIGURE, "*")?;
    let cluster = cx.cluster()?;
    let (now, view) = (cx.monotonic(), cluster.views.load());
    let recorded = cluster.propagation_delay().recent_changes();
    let authors: BTreeMap<(u32, u64), &str> = recorded
        .iter()
        .map(|note| ((note.group.0, note.sequence), note.principal.as_str()))
        .collect();
    let mut changes: Vec<pb::HeldChange> = Vec::new();
    // Whether each key exists after the earlier held changes.
    let mut exists = BTreeMap::new();
    for step in cluster.propagation_delay().delayed_changes() {
        let due = wire::duration(step.due.saturating_sub(now));
        for record in step.records.into_iter().filter(summary::is_listed) {
            let summary = summary::summarize(&view, exists.get(&record.key).copied(), &record);
            let (group, revision) = (step.group.0, record.dot.sequence);
            exists.insert(record.key, record.value.is_some());
            match changes.last_mut() {
                Some(last) if (last.group, last.revision) == (group, revision) => {
                    last.summaries.push(summary);
                }
                _ => changes.push(pb::HeldChange {
                    group,
                    revision,
                    due: Some(due),
                    held: step.is_held,
                    summaries: vec![summary],
                    principal: authors
                        .get(&(group, revision))
                        .copied()
                        .unwrap_or_default()
                        .to_owned(),
                }),
            }
        }
    }
    let recorded = recorded.into_iter().map(|note| pb::RecentChange {
        group: note.group.0,
        revision: note.sequence,
        principal: note.principal,
    });
    Ok(pb::ListHeldChangesResponse { changes, recent: recorded.collect() })
}
