//! Conversions between protobuf messages and internal types that several gRPC services share.

use futures::stream::BoxStream;
use tidegate_base::UnixMillis;
use tidegate_cluster::{Cluster, ClusterHandle};
pub use tidegate_decision_protocol::{duration, timestamp};
pub(crate) use tidegate_decision_protocol::{parse_duration, parse_timestamp};
use tidegate_model::registered_resource::Registration;
use tidegate_proto::{
    common::v1::{self as pb, consistency::Mode},
    gateway::v1::BucketBinding,
};
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};

use crate::{
    consistency::{Consistency, ConsistencyMetadata, ReadView, parse_tokens},
    context::{CommitResult, Context},
    error::ApiError,
};

/// A stream of messages. It ends at the first error.
pub type MessageStream<T> = BoxStream<'static, Result<T, ApiError>>;

/// Converts the part of a registration that locates a bucket.
pub(crate) fn bucket_binding(record: &Registration) -> BucketBinding {
    let binding = record.binding.clone().unwrap_or_default();
    BucketBinding {
        arn: record.arn.clone(),
        account_id: format!("{:012}", record.owner),
        store_id: binding.store_id,
        store_creation_date: binding.creation_date,
        restore_date: optional_time(record.restored_at),
    }
}

/// Converts a stored time in milliseconds, in which 0 means never.
pub(crate) fn optional_time(millis: u64) -> Option<prost_types::Timestamp> {
    (millis > 0).then(|| timestamp(UnixMillis(millis)))
}

/// Converts a request's consistency option.
///
/// # Errors
/// `InvalidToken` if this cluster did not issue a token; `ValidationError` for a negative bound.
pub fn consistency(
    cluster: &Cluster,
    consistency: Option<&pb::Consistency>,
) -> Result<Consistency, ServiceError> {
    Ok(match consistency.and_then(|consistency| consistency.mode.as_ref()) {
        None | Some(Mode::Strong(false)) => Consistency::Eventual,
        Some(Mode::Strong(true)) => Consistency::Strong,
        Some(Mode::Bounded(bound)) => Consistency::Bounded(parse_duration(bound)?),
        Some(Mode::AtLeastAsFresh(at_least)) => {
            Consistency::AtLeast(parse_tokens(cluster, at_least.tokens.iter().map(String::as_str))?)
        }
    })
}

/// Returns the consistency metadata of a read's response: see [`Context::metadata`].
pub fn read_metadata(cx: &Context) -> Result<Option<pb::ConsistencyMetadata>, ServiceError> {
    let convert = |metadata| wire_metadata(cx.node().to_string(), cx.node_region(), metadata);
    Ok(cx.metadata()?.map(convert))
}

/// Like [`read_metadata`], for a view that the handler loaded itself and read `groups` from.
pub(crate) fn read_metadata_for(
    cx: &Context,
    view: &ReadView,
    groups: &[GroupId],
) -> Result<Option<pb::ConsistencyMetadata>, ServiceError> {
    cx.note_read(view, groups);
    read_metadata(cx)
}

/// Converts consistency metadata to its protobuf message.
pub fn to_wire_metadata(
    cluster: &ClusterHandle,
    metadata: ConsistencyMetadata,
) -> pb::ConsistencyMetadata {
    wire_metadata(cluster.me.to_string(), cluster.region.as_str(), metadata)
}

fn wire_metadata(
    node: String,
    region: &str,
    metadata: ConsistencyMetadata,
) -> pb::ConsistencyMetadata {
    pb::ConsistencyMetadata {
        token: metadata.token,
        staleness_bound: metadata.staleness.map(duration),
        node,
        region: region.to_owned(),
        decision_id: metadata.decision_id,
    }
}

/// Returns the `metadata` field of a write's response; `None` after a dry run.
pub fn write_metadata(
    cx: &Context,
    result: &CommitResult,
) -> Result<Option<pb::ResponseMetadata>, ServiceError> {
    Ok(cx.commit_token()?.map(|token| pb::ResponseMetadata {
        token,
        request_id: result.idempotency_key.clone(),
        revision: result.reply.revision,
    }))
}

/// Like [`write_metadata`], for a handler that has already returned.
pub fn last_write_metadata(cx: &Context) -> Result<Option<pb::ResponseMetadata>, ServiceError> {
    let Some((request_id, revision)) = cx.last_commit() else { return Ok(None) };
    Ok(cx.commit_token()?.map(|token| pb::ResponseMetadata { token, request_id, revision }))
}

/// Creates the `NoSuchEntity` error for an entity of `kind`.
pub(crate) fn no_such(kind: &str, name: &str) -> ApiError {
    let message = format!("The {kind} with name {name} cannot be found.");
    ServiceError::new(Reason::NoSuchEntity, message).into()
}
