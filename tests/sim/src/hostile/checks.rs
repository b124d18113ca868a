//! Checks the honest nodes against the guarantees of the threat model.

use std::collections::BTreeSet;

use tidegate_model::{Key, node_local::KEY_RANGE};
use tidegate_proto::{
    cluster::v1::DescribeClusterRequest, iam::v1::CreateUserRequest,
    sts::v1::GetCallerIdentityRequest,
};
use tidegate_replica::{GroupId, INCARNATIONS_MAX, NodeId};

use super::{Baseline, FORGED, HOSTAGE, REQUEST_TIMEOUT, THIEF, WRITTEN_BYTES, retry};
use crate::{
    BoxError,
    data_loss::{AckedWrites, list_users},
    network::client,
    world::SimCluster,
};

fn ensure(condition: bool, breach: impl Into<BoxError>) -> Result<(), BoxError> {
    if condition { Ok(()) } else { Err(breach.into()) }
}

async fn check_node(
    node: u64,
    baseline: &Baseline,
    expected: &BTreeSet<String>,
    is_over: bool,
) -> Result<(), BoxError> {
    let present = list_users(node, None).await?;
    ensure(!present.contains(FORGED), "a forged write was applied")?;
    ensure(present.is_superset(expected), "an acknowledged write is missing")?;
    let operator = client(node, REQUEST_TIMEOUT)?;
    for (name, key) in baseline.keys.iter().filter(|(name, _)| is_over || **name != HOSTAGE) {
        let result =
            operator.with_credentials(key.clone()).send(&GetCallerIdentityRequest {}).await;
        let error_reason = result.as_ref().err().map(tidegate_client::CallError::reason);
        ensure(
            error_reason == (*name == THIEF).then_some("QUARANTINED"),
            format!("unexpected result for {name}: {error_reason:?}"),
        )?;
    }
    let now = operator.send(&DescribeClusterRequest {}).await?;
    let mut groups = now.groups.iter().zip(&baseline.cluster.groups);
    ensure(
        groups.all(|(now, original)| now.voters == original.voters),
        "the voters of a Raft group changed",
    )?;
    let is_member = |id: &u64| now.nodes.iter().any(|member| member.id == *id);
    ensure(baseline.honest().iter().all(is_member), "a node was evicted")?;
    let name = format!("check-{node}-{is_over}");
    operator
        .send(&CreateUserRequest {
            user_name: name.clone(),
            request_id: name,
            ..Default::default()
        })
        .await?;
    Ok(())
}

/// Checks that each node has exactly the acknowledged writes, denies only quarantined users and
/// accepts new writes.
pub(super) async fn check_responses(
    baseline: Baseline,
    written: AckedWrites,
    is_over: bool,
) -> Result<(), BoxError> {
    let mut expected: BTreeSet<String> =
        written.borrow().iter().map(|(name, _)| name.clone()).collect();
    expected.extend(baseline.keys.keys().map(|name| (*name).to_owned()));
    for node in baseline.honest() {
        retry(async || check_node(node, &baseline, &expected, is_over).await)
            .await
            .map_err(|error| format!("n{node}: {error}"))?;
        if is_over {
            retry(async || {
                super::audit_log::check(node, baseline.compromised, expected.clone()).await
            })
            .await?;
        }
    }
    Ok(())
}

/// Checks that clocks and stores stay within their bounds and that revocation removes all of the
/// adversary's data. Each replaced store gives an honest node a second incarnation.
pub(super) fn check_stores(
    cluster: &SimCluster,
    baseline: &Baseline,
    replaced_stores: usize,
    is_over: bool,
) -> Result<(), BoxError> {
    let compromised = Some(NodeId(baseline.compromised));
    // A displaced incarnation remains until the next sweep. Each writer has three separate quotas.
    let (max_incarnations, max_bytes) =
        if is_over { (0, 0) } else { (INCARNATIONS_MAX + 1, 3 * WRITTEN_BYTES) };
    for node in baseline.honest() {
        let store = cluster.store(node)?;
        let clock = store.clock()?;
        let (hostile, rest): (Vec<_>, Vec<_>) =
            clock.iter().partition(|(o, _)| o.node() == compromised);
        ensure(
            hostile.len() <= max_incarnations,
            format!("n{node} keeps {} hostile incarnations", hostile.len()),
        )?;
        let writers: BTreeSet<_> =
            rest.iter().map(|(origin, _)| (origin.node(), origin.group())).collect();
        let max_origins = baseline.cluster.groups.len() + baseline.honest().len();
        ensure(
            rest.len() <= writers.len().min(max_origins) + replaced_stores,
            format!("the clock of n{node} has grown: {rest:?}"),
        )?;
        ensure(
            store
                .record(&Key::Alias("forged".to_owned()).encode())?
                .is_none_or(|r| r.dot.origin.group() == Some(GroupId::DIRECTORY)),
            "an account Raft group wrote a directory key",
        )?;
        let mut bytes = 0;
        store.sweep(KEY_RANGE.0, KEY_RANGE.1, |record| {
            if record.dot.origin.node() == compromised {
                bytes += record.key.len() + record.value.as_ref().map_or(0, bytes::Bytes::len);
            }
            false
        })?;
        ensure(bytes <= max_bytes, format!("n{node} keeps {bytes} hostile bytes"))?;
    }
    Ok(())
}
