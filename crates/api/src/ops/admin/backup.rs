//! Streams a backup of the Raft groups in which this node votes.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, future::join_all};
use tidegate_cluster::Cluster;
use tidegate_consensus::Group;
use tidegate_controllers::backup;
use tidegate_proto::cluster::v1 as pb;
use tidegate_replica::Clock;
use tidegate_service::{Reason, ServiceError};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::{context::Context, error::ApiError, ops::wire::MessageStream};

/// Timeout for learning the groups' commit positions, and again for reaching them.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// The backup is aborted if the client reads nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Messages that are buffered for the client.
const BUFFERED_CHUNKS_MAX: usize = 16;

pub(crate) async fn create(
    cx: &Context,
    request: pb::CreateBackupRequest,
) -> Result<MessageStream<pb::CreateBackupResponse>, ApiError> {
    cx.authorize_operator("tidegate:CreateBackup", "*")?;
    let cluster = Arc::clone(cx.cluster()?);
    let is_included = |group: &&Group| {
        group.status().voters.contains(&cluster.me)
            && (request.groups.is_empty() || request.groups.contains(&group.id().0))
    };
    let groups: Vec<Group> = cluster.groups.read().values().filter(is_included).cloned().collect();
    let not_ready = |message: String| ApiError::from(ServiceError::new(Reason::NotReady, message));
    if groups.is_empty() {
        return Err(not_ready(format!(
            "{} is not a voter of any of these Raft groups: send the request to a voter",
            cx.node()
        )));
    }
    let permit = cx.limits().backups.acquire(cx.caller()?.account.as_u64()).await;
    if catch_up(&cluster, &groups).await.is_none() && !request.unconfirmed {
        let node = cx.node();
        return Err(not_ready(format!(
            "no quorum could confirm that {node} has all acknowledged writes"
        )));
    }
    let (sender, receiver) = mpsc::channel(BUFFERED_CHUNKS_MAX);
    // A separate task releases the permit even if the client stops polling the stream.
    tokio::spawn(async move {
        let _permit = permit;
        let mut group_ids: Vec<u32> = groups.iter().map(|group| group.id().0).collect();
        let mut chunks = Box::pin(backup::write(Arc::clone(&cluster), groups, request.backup_id));
        let mut is_complete = true;
        while let Some(data) = chunks.next().await {
            is_complete &= data.is_ok();
            // Only the first message lists the groups.
            let groups = core::mem::take(&mut group_ids);
            let message = data.map(|data| pb::CreateBackupResponse { data, groups });
            if sender.send_timeout(message.map_err(ApiError::from), IDLE_TIMEOUT).await.is_err() {
                return;
            }
        }
        if is_complete && let Err(error) = backup::record_completion(&cluster).await {
            tracing::warn!(%error, "failed to persist the backup time");
        }
    });
    Ok(ReceiverStream::new(receiver).boxed())
}

/// Waits until this node has every acknowledged write. `None` if no quorum confirms that in time.
async fn catch_up(cluster: &Cluster, groups: &[Group]) -> Option<()> {
    let reads = groups.iter().map(|group| cluster.read_index(group.id(), CATCH_UP_TIMEOUT));
    let mut positions = Clock::default();
    for position in join_all(reads).await {
        positions.join(&position.ok()?);
    }
    cluster.views.wait_for(&positions, CATCH_UP_TIMEOUT).await.map(drop)
}
