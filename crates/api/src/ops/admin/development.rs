//! What a cluster in development mode lets its operator do to time: models of propagation, freeze and thaw, single changes held back, and
//! the clock.

mod words;

use core::time::Duration;
use std::collections::BTreeMap;

use tidegate_model::command::{SetClock, clock_run};
use tidegate_policy::UnixMillis;
use tidegate_proto::cluster::v1::{
    Clock as WireClock, HeldChange, ListHeldChangesResponse, NotedChange, SetClockRequest,
};
use tidegate_replica::Clock;
use tidegate_service::{Reason, ServiceError, Token};
use tonic::{Request, Status};

use super::cluster::operator;
use crate::ops::wire;
use tidegate_cluster::cluster::Cluster;
use tidegate_frontend::grpc::status::refuse;

/// What all of it takes, beside development mode.
pub(crate) const ACTION: &str = "tidegate:ConfigureLinkModel";

/// Refuses unless the cluster was created in development mode.
pub(crate) fn check_mode(cluster: &Cluster) -> Result<(), Status> {
    let development = cluster.views.load().directory.cluster().is_some_and(|c| c.development);
    if development {
        return Ok(());
    }
    let message = "links, propagation and the clock can be changed only on a cluster that was created in development mode";
    Err(refuse(ServiceError::new(Reason::DevelopmentOnly, message)))
}

/// Refuses unless the caller is an operator of a cluster in development mode.
pub(crate) fn check<T>(cluster: &Cluster, request: &Request<T>) -> Result<(), Status> {
    operator(cluster, request, ACTION)?;
    check_mode(cluster)
}

/// What setting the clock takes, beside development mode.
pub(crate) const CLOCK_ACTION: &str = "tidegate:SetClock";

/// The command that a request for another clock stands for.
pub(crate) fn set_clock(cluster: &Cluster, request: &SetClockRequest) -> Result<SetClock, Status> {
    let invalid = |message: &str| refuse(ServiceError::new(Reason::ValidationError, message));
    let run = match (request.freeze, request.thaw) {
        (true, true) => return Err(invalid("a clock can't stand still and run on")),
        (true, false) => clock_run::FROZEN,
        (false, true) => clock_run::RUNS,
        (false, false) => clock_run::AS_BEFORE,
    };
    let advance = request.advance.as_ref().map(wire::read_duration).transpose()?;
    let advance = advance.unwrap_or_default().as_millis();
    let advance = u64::try_from(advance).map_err(|_| invalid("the clock can't go so far"))?;
    Ok(SetClock { advance, run, real: cluster.platform.real_wall().0 })
}

/// The clock once it is as a token has it: whoever was told that it is set finds it so, here at least.
pub(crate) async fn follow_clock(
    cluster: &Cluster,
    token: &str,
) -> Result<Option<WireClock>, Status> {
    let positions = positions(cluster, token)?;
    let view = cluster.views.covering(&positions, cluster.patience()).await;
    cluster.clock.follow(view.unwrap_or_else(|| cluster.views.load()).directory.cluster());
    Ok(clock(cluster))
}

/// The clock that was set; `None`: the cluster goes by the nodes' own.
pub(crate) fn clock(cluster: &Cluster) -> Option<WireClock> {
    let view = cluster.views.load();
    let set = view.directory.cluster().and_then(|c| c.clock)?;
    let real = cluster.platform.real_wall();
    let shows = UnixMillis(set.shows(real.0));
    let off = wire::duration(Duration::from_millis(shows.0.abs_diff(real.0)));
    let back =
        |d: prost_types::Duration| prost_types::Duration { seconds: -d.seconds, nanos: -d.nanos };
    let ahead = if shows < real { back(off) } else { off };
    Some(WireClock {
        now: Some(wire::timestamp(shows)),
        frozen: set.frozen > 0,
        ahead: Some(ahead),
    })
}

/// The positions of a token.
fn positions(cluster: &Cluster, token: &str) -> Result<Clock, Status> {
    let present = cluster.views.load();
    Ok(Token::read_in(&cluster.cluster_key, &present, token).map_err(refuse)?.positions)
}

/// Sets the model.
pub(crate) fn set_model(cluster: &Cluster, model: &str, seed: u64) -> Result<(), Status> {
    let invalid = |e: tidegate_cluster::propagation_delay::NoSuchModel| {
        refuse(ServiceError::new(Reason::ValidationError, e.to_string()))
    };
    let model = model.parse().map_err(invalid)?;
    tracing::warn!(%model, seed, "the propagation of this development cluster was changed");
    cluster.propagation_delay.set(model, seed);
    Ok(())
}

/// Holds the changes of a token back.
pub(crate) fn hold(cluster: &Cluster, token: &str) -> Result<(), Status> {
    let positions = positions(cluster, token)?;
    let refused = |message: String| refuse(ServiceError::new(Reason::UnmodifiableEntity, message));
    let groups = positions.iter().filter_map(|(origin, _)| origin.group());
    if let Some(group) = groups.into_iter().find(|g| cluster.group(*g).is_some()) {
        let message = format!(
            "{} votes in {group} and decides at once: hold the change at a node of another region",
            cluster.me
        );
        return Err(refused(message));
    }
    let published = cluster.views.load().positions.clone();
    cluster.propagation_delay.hold(&positions, &published).map_err(|e| refused(e.to_string()))
}

/// Releases the changes of a token.
pub(crate) fn release(cluster: &Cluster, token: &str) -> Result<(), Status> {
    cluster.propagation_delay.release(&positions(cluster, token)?);
    Ok(())
}

/// The changes that are held, in words.
pub(crate) fn held(cluster: &Cluster) -> ListHeldChangesResponse {
    let (now, view) = (cluster.platform.monotonic(), cluster.views.load());
    let noted = cluster.propagation_delay.noted();
    let by: BTreeMap<(u32, u64), &str> =
        noted.iter().map(|n| ((n.group.0, n.sequence), n.by.as_str())).collect();
    let mut changes: Vec<HeldChange> = Vec::new();
    // True for keys that are there once the earlier changes are.
    let mut is_there = BTreeMap::new();
    for step in cluster.propagation_delay.held() {
        let due = wire::duration(step.due.saturating_sub(now));
        for record in step.records {
            let what = words::words(&view, is_there.get(&record.key).copied(), &record);
            let (group, revision) = (step.group.0, record.dot.sequence);
            is_there.insert(record.key, record.value.is_some());
            match changes.last_mut() {
                Some(last) if (last.group, last.revision) == (group, revision) => {
                    last.what.push(what);
                }
                _ => changes.push(HeldChange {
                    group,
                    revision,
                    due: Some(due),
                    held: step.held,
                    what: vec![what],
                    by: by.get(&(group, revision)).copied().unwrap_or_default().to_owned(),
                }),
            }
        }
    }
    let noted =
        noted.into_iter().map(|n| NotedChange { group: n.group.0, revision: n.sequence, by: n.by });
    ListHeldChangesResponse { changes, noted: noted.collect() }
}
