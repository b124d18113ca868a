//! The placement of leaders: around a broken link, and with many Raft groups.

use std::time::Duration;

use tidegate_proto::{
    membership::v1::AddGroupRequest, propagation::v1::GetReplicationStatusRequest,
};

use super::{REQUEST_TIMEOUT, Run, WARMUP_MS, check_fresh, operator};
use crate::{
    BoxError,
    data_loss::AckedWrites,
    network::{client, elapsed, host, within},
    operator::GROUPS,
    plan::{SPANNING_NODES, VOTERS},
    region_loss::write,
};

/// Time for the leaders to move to where they belong.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long they must stay there.
const STABLE_TIME: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The longest time from the loss of a link to an acknowledged write.
const PAUSE_MAX: Duration = Duration::from_secs(12);
/// The number of Raft groups that share the voters, including the directory.
const MANY_GROUPS: u32 = 24;

/// Returns the leader of each Raft group, according to `node`.
async fn leaders(node: u64) -> Result<Vec<String>, BoxError> {
    let status = client(node, REQUEST_TIMEOUT)?.send(&GetReplicationStatusRequest {}).await?;
    Ok(status.groups.into_iter().map(|group| group.leader).collect())
}

async fn check_leads_all(node: u64) -> Result<(), BoxError> {
    let leaders = leaders(node).await?;
    if leaders.iter().all(|leader| *leader == host(node)) {
        return Ok(());
    }
    Err(format!("the leaders are {leaders:?}, and not n{node}").into())
}

/// Fails if a leader changes during `time`, according to `node`.
async fn check_stable(node: u64, time: Duration) -> Result<(), BoxError> {
    let end = elapsed() + time;
    let before = leaders(node).await?;
    while elapsed() < end {
        tokio::time::sleep(POLL_INTERVAL).await;
        let after = leaders(node).await?;
        if after != before {
            return Err(format!("the leaders changed from {before:?} to {after:?}").into());
        }
    }
    Ok(())
}

async fn check_writes(node: u64, pause_max: Duration) -> Result<(), BoxError> {
    let pause = write(node, AckedWrites::default()).await?;
    if pause > pause_max {
        return Err(format!("a write on n{node} took {pause:?}").into());
    }
    Ok(())
}

async fn check_all_fresh() -> Result<(), BoxError> {
    for (node, _) in SPANNING_NODES {
        check_fresh(node).await?;
    }
    Ok(())
}

/// Only the link between the leader's region and the second one is cut. All regions keep writing,
/// and the voter in the third, which reaches both, leads for as long as the link is down.
pub(crate) fn broken_link(run: &mut Run<'_, '_>) -> Result<(), BoxError> {
    /// The nodes of the first two regions.
    const AFFECTED: [u64; 4] = [1, 4, 2, 5];
    run.stage.advance(WARMUP_MS)?;
    run.run_client(within(PLACEMENT_TIMEOUT, "a leader at home", async || {
        check_leads_all(1).await
    }))?;
    run.stage.cluster.set_regions_cut(run.stage.sim, &AFFECTED, true);
    run.run_client(async {
        check_writes(2, PAUSE_MAX).await?;
        check_writes(5, PAUSE_MAX).await?;
        within(PLACEMENT_TIMEOUT, "a leader that reaches all regions", async || {
            check_leads_all(3).await?;
            check_all_fresh().await
        })
        .await?;
        for node in AFFECTED {
            check_leads_all(3).await?;
            check_stable(3, STABLE_TIME / 4).await?;
            check_writes(node, REQUEST_TIMEOUT).await?;
            check_all_fresh().await?;
        }
        Ok(())
    })?;
    run.stage.cluster.set_regions_cut(run.stage.sim, &AFFECTED, false);
    Ok(())
}

/// Fails unless each voter leads at least half of its even share, and at most half of all groups.
async fn check_spread() -> Result<(), BoxError> {
    let leaders = leaders(1).await?;
    let counts = VOTERS.map(|voter| leaders.iter().filter(|name| **name == host(voter)).count());
    let total = MANY_GROUPS as usize;
    let allowed = total / VOTERS.len() / 2..=total / 2;
    if counts.iter().sum::<usize>() == total && counts.iter().all(|count| allowed.contains(count)) {
        return Ok(());
    }
    Err(format!("the voters lead {counts:?} of {total} Raft groups").into())
}

/// The leaders of many Raft groups spread over the voters, and then stay where they are.
pub(crate) fn balance(run: &mut Run<'_, '_>) -> Result<(), BoxError> {
    run.stage.advance(WARMUP_MS)?;
    run.run_client(async {
        for group in GROUPS + 1..MANY_GROUPS {
            let request_id = format!("group-{group}");
            operator()?.send(&AddGroupRequest { request_id, voters: VOTERS.to_vec() }).await?;
        }
        within(2 * PLACEMENT_TIMEOUT, "spread leaders", async || {
            check_spread().await?;
            check_stable(1, STABLE_TIME / 3).await
        })
        .await?;
        check_stable(1, STABLE_TIME).await?;
        check_spread().await
    })
}
