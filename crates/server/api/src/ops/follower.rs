//! `Follow`: streams the caller's account to a follower (ADR 35).

mod delta;
mod session;
mod tokens;
mod update;

use std::sync::Arc;

use futures::StreamExt as _;
use tidegate_authn::payload_hash;
use tidegate_base::Timeout;
use tidegate_decision_protocol::parse_duration;
use tidegate_model::node_local::FollowerReport;
use tidegate_net::platform::random_id;
use tidegate_proto::follower::v1 as pb;
use tidegate_service::follower::{Cursor, NAME_BYTES_MAX};

use self::session::Session;
use super::{feed, wire::MessageStream};
use crate::{
    consistency::wait_for_positions,
    context::ClusterContext,
    error::ApiError,
    followers::{FollowerStatus, SentView},
    usage::FollowerStream,
};

const ACTION: &str = "tidegate:Follow";
/// How long a node waits for the first message, and then to catch up with its cursor.
const START_TIMEOUT: Timeout = Timeout::from_secs(2);
/// The length of a follower's public ID, in hexadecimal digits.
const ID_DIGITS: usize = 32;

/// Returns the ID under which a follower is listed and waited for. It does not reveal `secret`, so
/// no other follower can confirm a change in its place.
fn public_id(secret: &str) -> String {
    let mut digest = payload_hash(secret.as_bytes());
    digest.truncate(ID_DIGITS);
    digest
}

pub(crate) async fn follow(
    cx: &ClusterContext,
    mut input: MessageStream<pb::FollowRequest>,
) -> Result<MessageStream<pb::FollowResponse>, ApiError> {
    cx.authorize(ACTION, "*")?;
    let (api, mut caller) = (cx.api()?, cx.caller()?.clone());
    // The audit record covers only the opening of the stream.
    caller.checks = None;
    let tenancy = api.tenancy(caller.account);
    let slot = api.followers.admit(tenancy)?;
    let first = tokio::time::timeout(START_TIMEOUT.get(), input.next()).await.ok().flatten();
    let mut first = first.transpose()?.unwrap_or_default();
    let Some(pb::Start { name, cursor, id, stream, max_staleness, apply_version_max }) =
        first.start.take()
    else {
        return Err(ApiError::invalid("the stream must begin with a message that has `start`"));
    };
    let is_valid = |text: &str| {
        text.len() <= NAME_BYTES_MAX && text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
    };
    if !is_valid(&name) || !is_valid(&id) {
        return Err(ApiError::invalid(format!(
            "a follower's name and ID must have at most {NAME_BYTES_MAX} printable ASCII characters"
        )));
    }
    let cluster = &api.cluster;
    let cursor = Cursor::parse(&cursor, &cluster.views.load(), caller.account)?;
    let required = cursor.required(&cluster.views.load());
    wait_for_positions(cluster, &required, START_TIMEOUT.get().min(cx.remaining())).await?;

    // Waits rely on the stream being registered before it reads the view of its first update.
    let stream_id = hex::encode(random_id(cluster.platform.as_ref()));
    let follower_id = if id.is_empty() { stream_id.clone() } else { public_id(&id) };
    let max_staleness = max_staleness.and_then(|limit| parse_duration(&limit).ok());
    let max_staleness = max_staleness.and_then(|limit| limit.as_millis().try_into().ok());
    let reports = FollowerStream::new(
        Arc::clone(&api.usage),
        Arc::clone(&cluster.platform),
        (caller.account.as_u64(), follower_id.clone()),
        FollowerReport {
            stream,
            phase: 0,
            time: 0,
            max_staleness: max_staleness.unwrap_or(u64::MAX),
        },
    );
    let registered = api.followers.register(
        tenancy,
        FollowerStatus {
            follower_id,
            id: stream_id,
            name,
            account: caller.account,
            principal: caller.resolved.principal.arn.to_string(),
            acknowledged: SentView { current_at: cx.monotonic(), ..SentView::default() },
        },
    );
    Ok(feed::spawn(cx, slot, |output| {
        Session::new(Arc::clone(api), caller, cursor, registered, reports, input, output)
            .run(first, apply_version_max)
    }))
}
