//! The audit trail over gRPC.

use std::{sync::Arc, time::Duration};

use tidegate_archive::{Archive, KnownDigest};
use tidegate_audit::{Filter, Found};
use tidegate_model::{
    Command, ResourceKind,
    resource::{AuditSink, Body, Change, ChangeResource, Resource},
};
use tidegate_policy::UnixMillis;
use tidegate_proto::audit::v1::{self as pb, audit_service_server::AuditService};
use tidegate_service::{Caller, Reason, ServiceError};
use tonic::{Request, Response, Status};

use super::wire;
use crate::context;
use tidegate_audit_log::{
    log::{Target, days_ago},
    pull,
    search::{Reader, Search},
    sinks,
};
use tidegate_cluster::cluster::Cluster;
use tidegate_frontend::grpc::{
    iam::calls::mutate,
    methods::{Answers, methods},
    status::refuse,
};

const LOOKUP: &str = "cloudtrail:LookupEvents";
/// Events of a page, and times of digests.
const PAGE_MAX: usize = 1_000;
const PAGE_DEFAULT: usize = 50;
/// A follower looks this often, and reads so many bytes at once.
const FOLLOW: (Duration, usize) = (Duration::from_millis(250), 256 << 10);

/// Serves the audit trail.
#[derive(Clone, Debug)]
pub(crate) struct AuditHandler(pub(crate) Arc<Cluster>);

methods! {
    AuditService for AuditHandler;
    [FollowEventsStream = Answers<pb::FollowEventsResponse>]
    lookup_events(pb::LookupEventsRequest) -> pb::LookupEventsResponse;
    follow_events(pb::FollowEventsRequest) -> Answers<pb::FollowEventsResponse>;
    list_digests(pb::ListDigestsRequest) -> pb::ListDigestsResponse;
    list_sinks(pb::ListSinksRequest) -> pb::ListSinksResponse;
    create_sink(pb::CreateSinkRequest) -> pb::CreateSinkResponse;
    delete_sink(pb::DeleteSinkRequest) -> pb::DeleteSinkResponse;
}

fn invalid(message: impl Into<String>) -> Status {
    refuse(ServiceError::new(Reason::ValidationError, message))
}

fn millis(time: Option<&prost_types::Timestamp>) -> Result<Option<u64>, Status> {
    time.map(|time| Ok(wire::read_timestamp(time)?.0.min(u64::MAX / 2))).transpose()
}

fn pairs(attributes: Vec<pb::LookupAttribute>) -> Vec<(String, String)> {
    attributes.into_iter().map(|a| (a.attribute_key, a.attribute_value)).collect()
}

fn event(cluster: &Cluster, found: &Found) -> pb::Event {
    let distrusted = cluster.views.load().directory.is_distrusted(found.node);
    pb::Event { record: found.record().to_string(), node: format!("n{}", found.node), distrusted }
}

fn gaps(cluster: &Cluster) -> Vec<pb::Gap> {
    let gaps = pull::gaps(cluster).into_iter();
    gaps.map(|(node, region, at)| pb::Gap {
        node: node.to_string(),
        region,
        since: at.map(UnixMillis).map(wire::timestamp),
    })
    .collect()
}

fn change_sink(name: &str, change: Change) -> Command {
    Command::ChangeResource(ChangeResource {
        kind: ResourceKind::AuditSink as u32,
        name: name.to_owned(),
        change: Some(change),
    })
}

fn own_sink(name: &str, sink: &AuditSink) -> pb::Sink {
    let (kind, destination) = (sink.kind.clone(), sink.host.clone());
    pb::Sink {
        sink_name: name.to_owned(),
        kind,
        destination,
        owner: "account".to_owned(),
        ..pb::Sink::default()
    }
}

impl AuditHandler {
    fn reader(&self, caller: &Caller, account: &str, action: &str) -> Result<Reader, Status> {
        Reader::admit(&self.0, caller, account, action, "*").map_err(refuse)
    }

    async fn lookup_events(
        &self,
        request: Request<pb::LookupEventsRequest>,
    ) -> Result<Response<pb::LookupEventsResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        let reader = self.reader(&caller, &r.account_id, LOOKUP)?;
        let limit = match r.page_size as usize {
            0 => PAGE_DEFAULT,
            size @ ..=PAGE_MAX => size,
            _ => return Err(invalid(format!("a page has at most {PAGE_MAX} events"))),
        };
        let (start, end) = (millis(r.start_time.as_ref())?, millis(r.end_time.as_ref())?);
        let search = Search {
            attributes: pairs(r.lookup_attributes),
            start,
            end,
            limit,
            token: r.page_token,
        };
        let gaps = gaps(cluster);
        let (found, next_page_token) = reader.search(cluster, &search).await.map_err(refuse)?;
        let events = found.iter().map(|found| event(cluster, found)).collect();
        Ok(Response::new(pb::LookupEventsResponse { events, next_page_token, gaps }))
    }

    async fn follow_events(
        &self,
        request: Request<pb::FollowEventsRequest>,
    ) -> Result<Response<Answers<pb::FollowEventsResponse>>, Status> {
        let (handler, mut caller, r) =
            (self.clone(), wire::caller(&request)?, request.into_inner());
        let search = Search { attributes: pairs(r.lookup_attributes), ..Search::default() };
        let filter = self
            .reader(&caller, &r.account_id, LOOKUP)?
            .filter(&self.0, &search)
            .map_err(refuse)?;
        let (filter, account) = (Filter { times: 0..=u64::MAX, ..filter }, r.account_id);
        let crowded = || {
            refuse(ServiceError::new(
                Reason::Overloaded,
                "too many streams follow this account's trail",
            ))
        };
        let share = self.0.trail.followers.take(caller.account.as_u64()).ok_or_else(crowded)?;
        let mut row = self.0.trail.with(Archive::end).await.map_err(refuse)?;
        let answers = async_stream::try_stream! {
            let (_share, cluster, mut told) = (share, &handler.0, None);
            loop {
                let gaps = gaps(cluster);
                if told.replace(gaps.clone()).as_ref() != Some(&gaps) {
                    yield pb::FollowEventsResponse { event: None, gaps };
                }
                let scope = (filter.account, 0);
                let read = cluster.trail.with(move |a| a.events(row, a.end()?.max(row), scope, FOLLOW.1));
                let (found, reached) = read.await.map_err(refuse)?;
                cluster.check_ready().map_err(refuse)?;
                caller.renew(&cluster.views.load(), cluster.platform.wall()).map_err(refuse)?;
                handler.reader(&caller, &account, LOOKUP)?;
                for found in found.iter().filter(|found| filter.matches(&found.event)) {
                    yield pb::FollowEventsResponse { event: Some(event(cluster, found)), gaps: Vec::new() };
                }
                if core::mem::replace(&mut row, reached) == reached {
                    tokio::time::sleep(FOLLOW.0).await;
                }
            }
        };
        Ok(Response::new(Box::pin(answers)))
    }

    async fn list_digests(
        &self,
        request: Request<pb::ListDigestsRequest>,
    ) -> Result<Response<pb::ListDigestsResponse>, Status> {
        let (caller, r) = (wire::caller(&request)?, request.into_inner());
        let reader = self.reader(&caller, &r.account_id, "cloudtrail:GetTrailStatus")?;
        let (account, after) = (reader.account().as_u64(), millis(r.after.as_ref())?.unwrap_or(0));
        let known = reader
            .in_turn(&self.0, move |archive| archive.digests(account, after, PAGE_MAX / 2))
            .await;
        let digest = |KnownDigest { note, node, witnesses }| pb::Digest {
            sink_name: note.sink,
            key: note.key,
            hash: note.hash,
            end_time: Some(wire::timestamp(UnixMillis(note.end))),
            node: format!("n{node}"),
            witnesses: witnesses.iter().map(|node| format!("n{node}")).collect(),
        };
        Ok(Response::new(pb::ListDigestsResponse {
            kept_since: Some(wire::timestamp(UnixMillis(days_ago(
                &self.0,
                self.0.config.audit.keep_days,
            )))),
            digests: known.map_err(refuse)?.into_iter().map(digest).collect(),
        }))
    }

    async fn list_sinks(
        &self,
        request: Request<pb::ListSinksRequest>,
    ) -> Result<Response<pb::ListSinksResponse>, Status> {
        let reader = self.reader(
            &wire::caller(&request)?,
            &request.get_ref().account_id,
            "cloudtrail:DescribeTrails",
        )?;
        let view = self.0.views.load();
        let mut sinks = std::collections::BTreeMap::new();
        for stored in view
            .account(reader.account())
            .iter()
            .flat_map(|state| state.resources(ResourceKind::AuditSink))
        {
            if let Some(Body::AuditSink(sink)) = &stored.value.body {
                sinks.insert((true, stored.value.name.clone()), own_sink(&stored.value.name, sink));
            }
        }
        for (node, status) in reader.sinks(&self.0).await.map_err(refuse)? {
            let new = pb::Sink {
                sink_name: status.name.clone(),
                kind: status.kind,
                owner: "operator".to_owned(),
                ..pb::Sink::default()
            };
            let sink = sinks.entry((status.account != 0, status.name)).or_insert(new);
            (sink.node, sink.error) = (format!("n{node}"), status.error);
            sink.last_delivery =
                (status.delivered > 0).then(|| wire::timestamp(UnixMillis(status.delivered)));
        }
        Ok(Response::new(pb::ListSinksResponse { sinks: sinks.into_values().collect() }))
    }

    async fn create_sink(
        &self,
        request: Request<pb::CreateSinkRequest>,
    ) -> Result<Response<pb::CreateSinkResponse>, Status> {
        let (cluster, caller) = (&self.0, wire::caller(&request)?);
        let pb::CreateSinkRequest {
            sink_name: name,
            kind,
            address,
            region,
            access_key_id,
            secret,
            alarms_only,
            request_id,
            validate_only,
        } = request.into_inner();
        let mut new = Resource {
            name: name.clone(),
            id: context::decision_id(cluster),
            ..Resource::default()
        };
        context::may(cluster, &caller, &change_sink(&name, Change::Create(new.clone())))
            .map_err(refuse)?;
        // A sink reads the trail for its owner.
        self.reader(&caller, "", LOOKUP)?;
        let target = Target {
            name,
            kind,
            address,
            region,
            access_key_id,
            secret: secret.trim().to_owned(),
            alarms_only,
        };
        target.check(!target.secret.is_empty()).map_err(invalid)?;
        sinks::check_allowed(cluster, &target).map_err(invalid)?;
        let known = sinks::statuses(cluster, caller.account).await.map_err(refuse)?;
        if known.iter().any(|(_, status)| status.account == 0 && status.name == target.name) {
            return Err(invalid("a sink of the operator has this name"));
        }
        let sealed = sinks::seal(cluster, &new.id, &target).map_err(refuse)?;
        let stored = AuditSink { kind: target.kind.clone(), host: target.host(), sealed };
        let sink = Some(own_sink(&target.name, &stored));
        new.body = Some(Body::AuditSink(stored));
        let done = mutate(
            cluster,
            &caller,
            request_id,
            validate_only,
            change_sink(&target.name, Change::Create(new)),
        )
        .await?;
        Ok(Response::new(pb::CreateSinkResponse { sink, metadata: done.metadata }))
    }

    async fn delete_sink(
        &self,
        request: Request<pb::DeleteSinkRequest>,
    ) -> Result<Response<pb::DeleteSinkResponse>, Status> {
        let (caller, r) = (wire::caller(&request)?, request.into_inner());
        let done = mutate(
            &self.0,
            &caller,
            r.request_id,
            r.validate_only,
            change_sink(&r.sink_name, Change::Delete(true)),
        )
        .await?;
        Ok(Response::new(pb::DeleteSinkResponse { metadata: done.metadata }))
    }
}
