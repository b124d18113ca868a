//! Nodes behind a slow link, and behind NAT.

use std::{num::NonZeroU64, time::Duration};

use tidegate_client::QuarantineEvent;
use tidegate_proto::{
    propagation::v1::GetReplicationStatusRequest,
    region::v1::{QuarantineRequest, Target, target},
};

use super::{
    PROPAGATION_TIMEOUT, REQUEST_TIMEOUT, Run, WARMUP_MS, check_allowed, check_fresh, create_user,
    is_allowed, operator, set_allowed, user_arn,
};
use crate::{
    BoxError,
    data_loss::AckedWrites,
    network::{client, within},
    region_loss::write,
    workload::bulk::{POLICY_BYTES, large_write},
};

const BITS_PER_SECOND: NonZeroU64 = NonZeroU64::new(10_000_000).unwrap();
/// The number of large writes that a node misses, 2 MB in all.
const MISSED_WRITES: u64 = 50;
/// Time to start and to receive them. The line needs 1.6 s.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// The most that a node may receive, as a multiple of what it missed.
const TRAFFIC_FACTOR_MAX: u64 = 3;
/// The longest time from the loss of a voter to an acknowledged write.
const PAUSE_MAX: Duration = Duration::from_secs(10);

fn large_user(number: u64) -> String {
    format!("large-{number}")
}

/// Returns a node's position in each Raft group.
async fn positions(node: u64) -> Result<Vec<u64>, BoxError> {
    let status = client(node, REQUEST_TIMEOUT)?.send(&GetReplicationStatusRequest {}).await?;
    Ok(status.groups.iter().map(|group| group.published).collect())
}

/// Makes a node miss 2 MB of writes, and starts it behind a slow link.
fn catch_up(run: &mut Run<'_, '_>, node: u64) -> Result<(), BoxError> {
    run.stop(node);
    let target = run.run_client(async move {
        let operator = operator()?;
        for number in 0..MISSED_WRITES {
            operator.send(&large_write(large_user(number), node * MISSED_WRITES + number)).await?;
        }
        // n1 may have forwarded the last write, and not have applied it yet.
        tokio::time::sleep(Duration::from_secs(1)).await;
        positions(1).await
    })?;
    run.stage.cluster.paths.lock().limit(node, BITS_PER_SECOND);
    run.start(node);
    run.run_client(within(CATCH_UP_TIMEOUT, "a catch-up", async move || {
        let own = positions(node).await?;
        if own.len() == target.len() && own.iter().zip(&target).all(|(own, target)| own >= target) {
            return Ok(());
        }
        Err(format!("n{node} is at {own:?}, and not at {target:?}").into())
    }))?;
    // Duplicates may still be on their way.
    run.stage.advance(5_000)?;
    let missed = MISSED_WRITES * POLICY_BYTES as u64;
    let received = run.stage.cluster.paths.lock().bytes_received(node);
    if !(missed..=TRAFFIC_FACTOR_MAX * missed).contains(&received) {
        return Err(format!("n{node} missed {missed} bytes, and received {received}").into());
    }
    Ok(())
}

/// A read replica and a voter catch up over a slow link. The voter then completes a quorum.
pub(crate) fn slow_link(run: &mut Run<'_, '_>) -> Result<(), BoxError> {
    run.stage.advance(WARMUP_MS)?;
    run.run_client(async {
        for number in 0..MISSED_WRITES {
            create_user(&large_user(number)).await?;
        }
        Ok(())
    })?;
    catch_up(run, 4)?;
    catch_up(run, 3)?;
    run.stop(2);
    let pause = run.run_client(write(1, AckedWrites::default()))?;
    if pause > PAUSE_MAX {
        return Err(format!("writes paused for {pause:?} with a slow voter in the quorum").into());
    }
    run.start(2);
    Ok(())
}

/// Quarantines a user on n1, and fails unless every node acknowledges that.
async fn quarantine(user: &str) -> Result<(), BoxError> {
    let request = QuarantineRequest {
        request_id: format!("quarantine-{user}"),
        target: Some(Target { target: Some(target::Target::PrincipalArn(user_arn(user))) }),
        reason: "simulated".to_owned(),
        duration: Some(Duration::from_hours(24).try_into()?),
        ..QuarantineRequest::default()
    };
    let client = client(1, REQUEST_TIMEOUT)?;
    let mut receipts = client.quarantine(request, REQUEST_TIMEOUT).await?;
    while let Some(receipt) = receipts.next().await? {
        if matches!(receipt, QuarantineEvent::Finished(end) if end.covered) {
            return Ok(());
        }
    }
    Err("the quarantine did not reach every node".into())
}

/// A read replica that no peer can dial receives changes and quarantines, and forwards writes.
pub(crate) fn nat(run: &mut Run<'_, '_>) -> Result<(), BoxError> {
    const REPLICA: u64 = 4;
    const USER: &str = "user";
    run.stage.cluster.paths.lock().set_behind_nat(REPLICA, true);
    run.stage.advance(WARMUP_MS)?;
    run.run_client(async {
        create_user(USER).await?;
        set_allowed(USER, true).await?;
        within(PROPAGATION_TIMEOUT, "a change behind NAT", async || {
            check_allowed(REPLICA, USER).await?;
            check_fresh(REPLICA).await
        })
        .await?;
        quarantine(USER).await?;
        if is_allowed(REPLICA, USER).await? {
            return Err("the replica behind NAT allows a quarantined user".into());
        }
        write(REPLICA, AckedWrites::default()).await.map(drop)
    })
}
