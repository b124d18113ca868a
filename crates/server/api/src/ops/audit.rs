//! Searches and follows the audit log, and manages its sinks.
//!
//! Reads are authorized by [`AuditReader::authorize`], which also lets operators read other
//! accounts' logs.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidegate_archive::{Archive, KnownDigest};
use tidegate_audit::{Filter, LoggedEvent};
use tidegate_audit_log::{
    AuditLog, coverage, pull,
    search::{AuditReader, Search},
    sinks::{self, SinkTarget},
};
use tidegate_base::{UnixMillis, text::trim_credential};
use tidegate_model::{
    Command, ResourceKind,
    command::ResumeSinks,
    resource::{AuditSink, Resource, ResourceBody},
};
use tidegate_proto::audit::v1 as pb;
use tidegate_service::{Reason, ServiceError};

use super::{
    admin::commit_as_operator,
    iam::support::{create_resource, delete_resource},
    wire::{self, MessageStream},
};
use crate::{
    context::{ClusterContext, Context},
    error::ApiError,
};

const LOOKUP_EVENTS: &str = "cloudtrail:LookupEvents";
/// The largest page of events.
const PAGE_MAX: usize = 1_000;
/// The page size if the request has none.
const PAGE_DEFAULT: usize = 50;
/// The number of digest times in one response.
const DIGEST_TIMES: usize = PAGE_MAX / 2;
/// How often a follower that has caught up polls for new events.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(250);
/// How many bytes of events a follower reads per batch.
const FOLLOW_BATCH_BYTES: usize = 256 << 10;

/// Authorizes `action` on the log of `account`; empty for the caller's own.
fn authorize<'cx>(
    cx: &'cx Context,
    account: &str,
    action: &str,
) -> Result<(&'cx Arc<AuditLog>, AuditReader), ServiceError> {
    let log = cx.audit_log()?;
    Ok((log, AuditReader::authorize(log, cx.caller()?, account, action, "*")?))
}

pub(crate) async fn lookup_events(
    cx: &Context,
    request: pb::LookupEventsRequest,
) -> Result<pb::LookupEventsResponse, ApiError> {
    let (log, reader) = authorize(cx, &request.account_id, LOOKUP_EVENTS)?;
    let limit = match request.page_size as usize {
        0 => PAGE_DEFAULT,
        size @ ..=PAGE_MAX => size,
        _ => return Err(ApiError::invalid(format!("the page size must be at most {PAGE_MAX}"))),
    };
    let search = Search {
        attributes: parse_attributes(request.lookup_attributes),
        region: None,
        start: parse_millis(request.start_time.as_ref())?,
        end: parse_millis(request.end_time.as_ref())?,
        limit,
        token: request.page_token,
    };
    let gaps = gaps(log);
    let found = reader.search(log, &search).await?;
    Ok(pb::LookupEventsResponse {
        events: found.events.iter().map(|stored| to_event(log, stored)).collect(),
        next_page_token: found.next_token,
        gaps,
        covered_since: Some(wire::timestamp(UnixMillis(found.covered_since))),
        caveats: found.caveats.iter().map(ToString::to_string).collect(),
    })
}

pub(crate) async fn follow_events(
    cx: &ClusterContext,
    request: pb::FollowEventsRequest,
) -> Result<MessageStream<pb::FollowEventsResponse>, ApiError> {
    let pb::FollowEventsRequest { account_id, lookup_attributes } = request;
    let (log, reader) = authorize(cx, &account_id, LOOKUP_EVENTS)?;
    let search = Search { attributes: parse_attributes(lookup_attributes), ..Search::default() };
    let filter = Filter { times: 0..=u64::MAX, ..reader.filter(log, &search)? };
    let (log, cluster) = (Arc::clone(log), Arc::clone(cx.cluster()?));
    let mut caller = cx.caller()?.clone();
    let permit = log.follower_permit(cx.tenancy(caller.account)).ok_or_else(|| {
        ServiceError::new(
            Reason::Overloaded,
            "too many streams are following this account's audit log",
        )
    })?;
    let mut caveat = coverage::for_decisions(&log, &filter).map(|caveat| caveat.to_string());
    let mut row = log.with_archive(Archive::last_row).await?;
    Ok(Box::pin(async_stream::try_stream! {
        let (_permit, mut reported_gaps) = (permit, None);
        loop {
            let gaps = gaps(&log);
            if reported_gaps.replace(gaps.clone()).as_ref() != Some(&gaps) {
                let caveats = Vec::from_iter(caveat.take());
                yield pb::FollowEventsResponse { event: None, gaps, caveats };
            }
            let scope = (filter.account, 0);
            let read = move |archive: &Archive| {
                archive.events(row, archive.last_row()?.max(row), scope, FOLLOW_BATCH_BYTES)
            };
            let (stored, next_row) = log.with_archive(read).await?;
            // The stream ends as soon as the caller loses its permission.
            cluster.check_ready()?;
            caller.revalidate(&cluster.views.load(), cluster.platform.wall())?;
            AuditReader::authorize(&log, &caller, &account_id, LOOKUP_EVENTS, "*")?;
            for stored in stored.iter().filter(|stored| filter.matches(&stored.event)) {
                let event = Some(to_event(&log, stored));
                yield pb::FollowEventsResponse { event, ..Default::default() };
            }
            if core::mem::replace(&mut row, next_row) == next_row {
                tokio::time::sleep(FOLLOW_INTERVAL).await;
            }
        }
    }))
}

pub(crate) async fn list_digests(
    cx: &Context,
    request: pb::ListDigestsRequest,
) -> Result<pb::ListDigestsResponse, ApiError> {
    let (log, reader) = authorize(cx, &request.account_id, "cloudtrail:GetTrailStatus")?;
    let account = reader.account().as_u64();
    let after = parse_millis(request.after.as_ref())?.unwrap_or(0);
    let digests = reader
        .run_queued(log, move |archive| archive.digests(account, after, DIGEST_TIMES))
        .await?;
    let to_digest = |KnownDigest { record: note, node, witnesses }| pb::Digest {
        sink_name: note.sink,
        key: note.key,
        hash: note.hash,
        end_time: Some(wire::timestamp(UnixMillis(note.end))),
        node: format!("n{node}"),
        witnesses: witnesses.iter().map(|node| format!("n{node}")).collect(),
    };
    let window_start = log.with_archive(Archive::window_start).await?;
    let retained_since = log.days_ago(cx.config().audit.retention_days).max(window_start);
    Ok(pb::ListDigestsResponse {
        retained_since: Some(wire::timestamp(UnixMillis(retained_since))),
        digests: digests.into_iter().map(to_digest).collect(),
    })
}

pub(crate) async fn list_sinks(
    cx: &Context,
    request: pb::ListSinksRequest,
) -> Result<pb::ListSinksResponse, ApiError> {
    let (log, reader) = authorize(cx, &request.account_id, "cloudtrail:DescribeTrails")?;
    let view = cx.current_view()?;
    // Keyed by whether the account owns the sink, and by its name.
    let mut sinks = BTreeMap::new();
    let account = view.account(reader.account()).ok();
    for (stored, sink) in account.iter().flat_map(|account| account.sinks()) {
        let error = if view.directory.are_sinks_paused() { sinks::PAUSED } else { "" }.to_owned();
        sinks
            .insert((true, stored.name.clone()), pb::Sink { error, ..to_sink(&stored.name, sink) });
    }
    for (node, status) in reader.sinks(log).await? {
        let operator_sink = pb::Sink {
            sink_name: status.name.clone(),
            kind: status.kind,
            owner: "operator".to_owned(),
            ..pb::Sink::default()
        };
        let sink = sinks.entry((status.account != 0, status.name)).or_insert(operator_sink);
        (sink.node, sink.error) = (format!("n{node}"), status.error);
        sink.last_delivery = wire::optional_time(status.delivered);
    }
    Ok(pb::ListSinksResponse { sinks: sinks.into_values().collect() })
}

pub(crate) async fn create_sink(
    cx: &Context,
    request: pb::CreateSinkRequest,
) -> Result<pb::CreateSinkResponse, ApiError> {
    let target = SinkTarget {
        name: request.sink_name,
        kind: request.kind,
        address: request.address,
        region: request.region,
        access_key_id: request.access_key_id,
        secret: trim_credential(&request.secret).to_owned(),
        alarms_only: request.alarms_only,
    };
    let id = hex::encode(cx.random_id());
    let mut resource = Resource { name: target.name.clone(), id, ..Resource::default() };
    cx.authorize_command(&create_resource(ResourceKind::AuditSink, resource.clone()))?;
    // A sink reads the log on its creator's behalf.
    let (log, reader) = authorize(cx, "", LOOKUP_EVENTS)?;
    target.check(!target.secret.is_empty()).map_err(ApiError::invalid)?;
    sinks::check_allowed(log, &target).map_err(ApiError::invalid)?;
    let existing = sinks::statuses(log, reader.account()).await?;
    if existing.iter().any(|(_, status)| status.account == 0 && status.name == target.name) {
        return Err(ApiError::invalid("an operator sink with this name already exists"));
    }
    let sealed = sinks::seal(log, &resource.id, &target)?;
    let stored = AuditSink {
        kind: target.kind.clone(),
        host: target.host(),
        sealed,
        ..AuditSink::default()
    };
    let sink = Some(to_sink(&target.name, &stored));
    resource.body = Some(ResourceBody::AuditSink(stored));
    let result = cx.commit(create_resource(ResourceKind::AuditSink, resource)).await?;
    Ok(pb::CreateSinkResponse { sink, metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn delete_sink(
    cx: &Context,
    request: pb::DeleteSinkRequest,
) -> Result<pb::DeleteSinkResponse, ApiError> {
    let result = cx.commit(delete_resource(ResourceKind::AuditSink, request.sink_name)).await?;
    Ok(pb::DeleteSinkResponse { metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn resume_sinks(
    cx: &Context,
    _request: pb::ResumeSinksRequest,
) -> Result<pb::ResumeSinksResponse, ApiError> {
    let command = Command::ResumeSinks(ResumeSinks {});
    let metadata = commit_as_operator(cx, "tidegate:ResumeSinks", command).await?;
    Ok(pb::ResumeSinksResponse { metadata })
}

/// Converts an optional timestamp, capped so that adding a duration to it cannot overflow.
fn parse_millis(time: Option<&prost_types::Timestamp>) -> Result<Option<u64>, ServiceError> {
    time.map(|time| Ok(wire::parse_timestamp(time)?.0.min(u64::MAX / 2))).transpose()
}

fn parse_attributes(attributes: Vec<pb::LookupAttribute>) -> Vec<(String, String)> {
    attributes.into_iter().map(|pair| (pair.attribute_key, pair.attribute_value)).collect()
}

fn to_event(log: &AuditLog, stored: &LoggedEvent) -> pb::Event {
    let is_revoked =
        log.cluster().views.load().directory.is_signer_revoked(stored.node, stored.event.time);
    pb::Event {
        record: stored.record().to_string(),
        node: format!("n{}", stored.node),
        node_revoked: is_revoked,
    }
}

fn to_sink(name: &str, sink: &AuditSink) -> pb::Sink {
    pb::Sink {
        sink_name: name.to_owned(),
        kind: sink.kind.clone(),
        destination: sink.host.clone(),
        owner: "account".to_owned(),
        ..pb::Sink::default()
    }
}

/// Returns the nodes whose latest events may be missing here.
fn gaps(log: &AuditLog) -> Vec<pb::Gap> {
    let gaps = pull::gaps(log).into_iter();
    gaps.map(|(node, region, since)| pb::Gap {
        node: node.to_string(),
        region,
        since: since.map(UnixMillis).map(wire::timestamp),
    })
    .collect()
}
