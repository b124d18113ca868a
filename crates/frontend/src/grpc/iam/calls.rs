//! What every operation does the same way, in the words of gRPC.

use tidegate_proto::common::v1::Evidence;

use super::{
    AccountState, Arc, Caller, Cluster, Command, Consistency, ReadView, ReplyBox, ResponseMetadata,
    Status, refuse, wire,
};
use tidegate_api::context;
pub(super) use tidegate_api::context::{Subject, own_name};

/// A change that took effect, or, with `validate_only`, would.
pub(in crate::grpc) struct Done {
    pub(super) account: Arc<AccountState>,
    pub(super) reply: ReplyBox,
    pub(in crate::grpc) metadata: Option<ResponseMetadata>,
}

/// See [`context::page`].
pub(in crate::grpc) fn page<T>(
    cluster: &Cluster,
    operation: &'static str,
    size: u32,
    token: &str,
    items: impl Iterator<Item = (String, T)>,
) -> Result<(Vec<T>, String), Status> {
    context::page(cluster, operation, size, token, items).map_err(refuse)
}

/// See [`context::mutate`].
pub(in crate::grpc) async fn mutate(
    cluster: &Cluster,
    caller: &Caller,
    request_id: String,
    validate_only: bool,
    command: Command,
) -> Result<Done, Status> {
    let done = context::mutate(cluster, caller, request_id, validate_only, command);
    let context::Done { account, reply, place, request_id } = done.await.map_err(refuse)?;
    let metadata =
        |place| wire::metadata(cluster, caller.account, place, reply.revision, request_id);
    let metadata = place.map(metadata).transpose()?;
    Ok(Done { account, reply, metadata })
}

/// See [`context::read`].
pub(super) async fn read(
    cluster: &Cluster,
    caller: &Caller,
    consistency: Option<&Consistency>,
    action: &str,
    subject: Subject<'_>,
) -> Result<(ReadView, Arc<AccountState>), Status> {
    let fresh = wire::fresh(cluster, consistency)?;
    context::read(cluster, caller, &fresh, action, subject).await.map_err(refuse)
}

pub(super) fn evidence(
    cluster: &Cluster,
    caller: &Caller,
    view: &ReadView,
) -> Result<Option<Evidence>, Status> {
    wire::evidence(cluster, view, &view.groups_of(caller.account)).map(Some)
}
