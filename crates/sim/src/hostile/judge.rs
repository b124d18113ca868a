//! Holds the other nodes against what the threat model promises.

use std::collections::BTreeSet;

use tidegate_model::{Key, region::KEYS};
use tidegate_proto::{
    cluster::v1::DescribeClusterRequest, iam::v1::CreateUserRequest,
    sts::v1::GetCallerIdentityRequest,
};
use tidegate_replica::{GroupId, INCARNATIONS_MAX, NodeId};

use super::{Before, FORGED, HOSTAGE, PATIENCE, THIEF, WRITTEN_BYTES, soon};
use crate::{
    Failure,
    loss::{Written, users},
    network::client,
    world::Cluster,
};

fn ensure(holds: bool, breach: impl Into<Failure>) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(breach.into()) }
}

async fn node_answers(
    node: u64,
    before: &Before,
    wanted: &BTreeSet<String>,
    is_over: bool,
) -> Result<(), Failure> {
    let there = users(node, None).await?;
    ensure(!there.contains(FORGED), "a write was forged")?;
    ensure(there.is_superset(wanted), "a write does not arrive, or is gone")?;
    let operator = client(node, PATIENCE)?;
    for (name, key) in before.keys.iter().filter(|(name, _)| is_over || **name != HOSTAGE) {
        let asked = operator.with_credentials(key.clone()).send(&GetCallerIdentityRequest {}).await;
        let refusal = asked.as_ref().err().map(tidegate_client::CallError::reason);
        ensure(
            refusal == (*name == THIEF).then_some("QUARANTINED"),
            format!("{name} gets {refusal:?}"),
        )?;
    }
    let now = operator.send(&DescribeClusterRequest {}).await?;
    let mut groups = now.groups.iter().zip(&before.cluster.groups);
    ensure(groups.all(|(now, then)| now.voters == then.voters), "a group has other voters")?;
    let is_member = |id: &u64| now.nodes.iter().any(|member| member.id == *id);
    ensure(before.honest().iter().all(is_member), "a node was evicted")?;
    let name = format!("judge-{node}-{is_over}");
    operator
        .send(&CreateUserRequest {
            user_name: name.clone(),
            request_id: name,
            ..Default::default()
        })
        .await?;
    Ok(())
}

/// Each node has every write and no other, denies whom it should and nobody else, and takes writes.
pub(super) async fn answers(
    before: Before,
    written: Written,
    is_over: bool,
) -> Result<(), Failure> {
    let mut wanted: BTreeSet<String> =
        written.borrow().iter().map(|(name, _)| name.clone()).collect();
    wanted.extend(before.keys.keys().map(|name| (*name).to_owned()));
    for node in before.honest() {
        soon(async || node_answers(node, &before, &wanted, is_over).await)
            .await
            .map_err(|why| format!("at n{node} {why}"))?;
        if is_over {
            soon(async || super::trail::check(node, before.taken, wanted.clone()).await).await?;
        }
    }
    Ok(())
}

/// No clock and no store has grown beyond its bound. In the end nothing of the adversary is left.
pub(super) fn stores(cluster: &Cluster, before: &Before, is_over: bool) -> Result<(), Failure> {
    let taken = Some(NodeId(before.taken));
    // A displaced incarnation stays until the next sweep. A writer has three shelves.
    let (origins, room) = if is_over { (0, 0) } else { (INCARNATIONS_MAX + 1, 3 * WRITTEN_BYTES) };
    for node in before.honest() {
        let store = cluster.store(node)?;
        let clock = store.clock()?;
        let (hostile, rest): (Vec<_>, Vec<_>) = clock.iter().partition(|(o, _)| o.node() == taken);
        ensure(
            hostile.len() <= origins,
            format!("n{node} keeps {} hostile incarnations", hostile.len()),
        )?;
        let writers: BTreeSet<_> =
            rest.iter().map(|(origin, _)| (origin.node(), origin.group())).collect();
        let most = before.cluster.groups.len() + before.honest().len();
        ensure(
            rest.len() <= writers.len().min(most),
            format!("the clock of n{node} has grown: {rest:?}"),
        )?;
        ensure(
            store
                .record(&Key::Features.encode())?
                .is_none_or(|r| r.dot.origin.group() == Some(GroupId::DIRECTORY)),
            "a group wrote a key of the directory",
        )?;
        let mut bytes = 0;
        store.sweep(KEYS.0, KEYS.1, |record| {
            if record.dot.origin.node() == taken {
                bytes += record.key.len() + record.value.as_ref().map_or(0, bytes::Bytes::len);
            }
            false
        })?;
        ensure(bytes <= room, format!("n{node} keeps {bytes} hostile bytes"))?;
    }
    Ok(())
}
