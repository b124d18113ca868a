//! Streams a backup of the Raft groups in which this node votes, or of its audit log.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, future::join_all, stream::BoxStream};
use tidegate_audit_log::backup::Export;
use tidegate_base::{Timeout, UnixMillis};
use tidegate_cluster::Cluster;
use tidegate_consensus::Group;
use tidegate_controllers::backup;
use tidegate_model::{Command, command::RecordBackup};
use tidegate_proto::cluster::v1 as pb;
use tidegate_replica::Clock;
use tidegate_service::{Reason, ServiceError};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::commit_as_operator;
use crate::{
    context::{ClusterContext, Context},
    error::ApiError,
    ops::wire::{self, MessageStream},
};

/// Timeout for learning the groups' commit positions, and again for reaching them.
const CATCH_UP_TIMEOUT: Timeout = Timeout::from_secs(5);
/// The backup is aborted if the client reads nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Messages that are buffered for the client.
const BUFFERED_CHUNKS_MAX: usize = 16;

/// The permission to create a backup and to record that it was stored.
const ACTION: &str = "tidegate:CreateBackup";

type Chunks = BoxStream<'static, Result<Bytes, ServiceError>>;

fn not_ready(message: String) -> ApiError {
    ServiceError::new(Reason::NotReady, message).into()
}

pub(crate) async fn create(
    cx: &ClusterContext,
    request: pb::CreateBackupRequest,
) -> Result<MessageStream<pb::CreateBackupResponse>, ApiError> {
    cx.authorize_operator(ACTION, "*")?;
    let permit = cx.limits().backups.acquire(cx.tenancy(cx.caller()?.account)).await;
    let (mut first, mut chunks) = match request.audit_log_since {
        Some(since) => audit_log(cx, wire::parse_timestamp(&since)?, request).await?,
        None => raft_groups(cx, request).await?,
    };
    let (sender, receiver) = mpsc::channel(BUFFERED_CHUNKS_MAX);
    // A separate task releases the permit even if the client stops polling the stream.
    tokio::spawn(async move {
        let _permit = permit;
        while let Some(data) = chunks.next().await {
            let message =
                data.map(|data| pb::CreateBackupResponse { data, ..core::mem::take(&mut first) });
            if sender.send_timeout(message.map_err(ApiError::from), IDLE_TIMEOUT).await.is_err() {
                return;
            }
        }
    });
    Ok(ReceiverStream::new(receiver).boxed())
}

/// Records the time of a backup. Only the client knows whether it has stored all the parts.
pub(crate) async fn record(
    cx: &Context,
    _request: pb::RecordBackupRequest,
) -> Result<pb::RecordBackupResponse, ApiError> {
    let command = Command::RecordBackup(RecordBackup { time: cx.real_now().0 });
    Ok(pb::RecordBackupResponse { metadata: commit_as_operator(cx, ACTION, command).await? })
}

/// Returns the fields of the first message, and the part with the audit log.
async fn audit_log(
    cx: &ClusterContext,
    since: UnixMillis,
    request: pb::CreateBackupRequest,
) -> Result<(pb::CreateBackupResponse, Chunks), ApiError> {
    let (log, node) = (Arc::clone(cx.audit_log()?), cx.node());
    let export = Export::prepare(&log, since.0.min(u64::MAX / 2)).await?;
    let evicted = export
        .evicted_before(&log)
        .await?
        .map(|start| format!("{node} keeps only the audit events since {}", UnixMillis(start)));
    let behind = export.is_behind.then(|| format!("{node} is still fetching the audit log"));
    let mut warnings: Vec<String> = evicted.into_iter().chain(behind).collect();
    if !warnings.is_empty() && !request.unconfirmed {
        return Err(not_ready(warnings.join("; ")));
    }
    warnings.extend(export.unsynced.iter().map(|peer| {
        format!("the latest audit events of {peer} may be missing: {node} has not synced with it")
    }));
    let cluster = Arc::clone(cx.cluster()?);
    let chunks = backup::write_audit_log(cluster, log, export, request.backup_id).boxed();
    Ok((pb::CreateBackupResponse { warnings, ..Default::default() }, chunks))
}

/// Returns the fields of the first message, and the part with the requested Raft groups.
async fn raft_groups(
    cx: &ClusterContext,
    request: pb::CreateBackupRequest,
) -> Result<(pb::CreateBackupResponse, Chunks), ApiError> {
    let cluster = Arc::clone(cx.cluster()?);
    let is_included = |group: &Group| {
        group.status().voters.contains(&cluster.me)
            && (request.groups.is_empty() || request.groups.contains(&group.id().0))
    };
    let groups: Vec<Group> = cluster.groups().into_iter().filter(is_included).collect();
    if groups.is_empty() {
        return Err(not_ready(format!(
            "{} is not a voter of any of these Raft groups: send the request to a voter",
            cx.node()
        )));
    }
    let placements = backup::Placements::read(&cluster.views.load().directory);
    let is_unconfirmed = catch_up(&cluster, &groups).await.is_none();
    if is_unconfirmed && !request.unconfirmed {
        let node = cx.node();
        return Err(not_ready(format!(
            "no quorum could confirm that {node} has all acknowledged writes"
        )));
    }
    let first = pb::CreateBackupResponse {
        groups: groups.iter().map(|group| group.id().0).collect(),
        placements_hash: Bytes::copy_from_slice(&placements.hash()),
        ..Default::default()
    };
    let chunks = backup::write(cluster, groups, placements, request.backup_id, is_unconfirmed);
    Ok((first, chunks.boxed()))
}

/// Waits until this node has every acknowledged write. `None` if no quorum confirms that in time.
async fn catch_up(cluster: &Cluster, groups: &[Group]) -> Option<()> {
    let reads = groups.iter().map(|group| cluster.read_index(group.id(), CATCH_UP_TIMEOUT.get()));
    let mut positions = Clock::default();
    for position in join_all(reads).await {
        positions.join(&position.ok()?);
    }
    cluster.views.wait_for(&positions, CATCH_UP_TIMEOUT.get()).await.map(drop)
}
