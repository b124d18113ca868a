//! Backups over gRPC.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, future::join_all};
use tidegate_consensus::Group;
use tidegate_proto::cluster::v1::{CreateBackupRequest, CreateBackupResponse};
use tidegate_replica::Clock;
use tidegate_service::{Reason, ServiceError};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::cluster::operator;
use tidegate_cluster::cluster::Cluster;
use tidegate_controllers::backup;
use tidegate_frontend::grpc::{methods::Answers, status::refuse};

/// How long it may take to hear how far the groups are, and then to get there.
const CURRENT_MAX: Duration = Duration::from_secs(5);
/// Who takes nothing for so long gets no more.
const READER_MAX: Duration = Duration::from_secs(60);
/// Pieces that wait for the reader.
const PIECES_MAX: usize = 16;

fn later(message: impl Into<String>) -> Status {
    refuse(ServiceError::new(Reason::NotReady, message))
}

/// Waits until this node has all that was acknowledged before. `None`: no quorum says how much that is.
async fn catch_up(cluster: &Cluster, groups: &[Group]) -> Option<()> {
    let reached = join_all(groups.iter().map(|g| cluster.read_index(g.id(), CURRENT_MAX))).await;
    let mut positions = Clock::default();
    for reached in reached {
        positions.join(&reached.ok()?);
    }
    cluster.views.covering(&positions, CURRENT_MAX).await.map(drop)
}

/// Writes a backup of the groups that this node votes in.
pub(super) async fn create(
    cluster: &Arc<Cluster>,
    request: Request<CreateBackupRequest>,
) -> Result<Response<Answers<CreateBackupResponse>>, Status> {
    let caller = operator(cluster, &request, "tidegate:CreateBackup")?;
    let CreateBackupRequest { groups: asked, backup_id, unconfirmed } = request.into_inner();
    let wanted = |group: &Group| {
        let votes = group.status().voters.contains(&cluster.me);
        votes && (asked.is_empty() || asked.contains(&group.id().0))
    };
    let here: Vec<Group> = cluster.groups.read().values().filter(|g| wanted(g)).cloned().collect();
    if here.is_empty() {
        return Err(later(format!("{} votes in none of these groups: ask a voter", cluster.me)));
    }
    let turn = cluster.heavy.backups.of(caller.account.as_u64()).await;
    if catch_up(cluster, &here).await.is_none() && !unconfirmed {
        let message =
            format!("no quorum confirms that {} has all that was acknowledged", cluster.me);
        return Err(later(message));
    }
    let mut groups: Vec<u32> = here.iter().map(|g| g.id().0).collect();
    let (pieces, sent) = mpsc::channel(PIECES_MAX);
    let cluster = Arc::clone(cluster);
    tokio::spawn(async move {
        let _turn = turn;
        let mut parts = Box::pin(backup::write(Arc::clone(&cluster), here, backup_id));
        let mut is_whole = true;
        while let Some(data) = parts.next().await {
            is_whole &= data.is_ok();
            let groups = core::mem::take(&mut groups);
            let piece = data.map(|data| CreateBackupResponse { data, groups }).map_err(refuse);
            if pieces.send_timeout(piece, READER_MAX).await.is_err() {
                return;
            }
        }
        if is_whole && let Err(error) = backup::note(&cluster).await {
            tracing::warn!(%error, "the time of a backup can't be written down");
        }
    });
    Ok(Response::new(Box::pin(ReceiverStream::new(sent))))
}
