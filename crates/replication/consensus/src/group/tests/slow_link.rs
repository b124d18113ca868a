//! Tests of a voter that catches up over a slow link, on a paused clock.

use tokio::time::{Instant, sleep};

use super::*;

/// A message up to this size is not held back by larger ones.
const SMALL_BYTES: usize = 4 << 10;
const ENTRY_BYTES: usize = 50_000;

#[derive(Default)]
struct LinkState {
    to: Option<NodeId>,
    /// The size above which a message stalls.
    stalls_above: usize,
    /// The total size of the large messages so far.
    sent: usize,
}

/// A link of 1 Mbit/s to one voter.
#[derive(Clone, Default)]
pub(super) struct SlowLink(Arc<Mutex<LinkState>>);

impl SlowLink {
    /// Waits until a message has arrived, or has stalled for `timeout`.
    pub(super) async fn carry(
        &self,
        to: NodeId,
        bytes: usize,
        timeout: Duration,
    ) -> Result<(), TransportError> {
        let stalls = {
            let mut link = self.0.lock();
            if link.to != Some(to) || bytes <= SMALL_BYTES {
                return Ok(());
            }
            link.sent += bytes;
            bytes > link.stalls_above
        };
        if stalls {
            sleep(timeout).await;
            return Err(TransportError::Timeout);
        }
        sleep(Duration::from_micros(8 * u64::try_from(bytes).unwrap())).await;
        Ok(())
    }
}

/// Lets a voter miss `entries`, and then catch up as a part of the only quorum. Checks that it
/// keeps advancing and causes no election. Returns the bytes that were sent to it, and whether it
/// installed a snapshot.
async fn catch_up(entries: usize, stalls_above: usize) -> (usize, bool) {
    let mut cluster = Cluster::start().await;
    let first = cluster.propose("first").await;
    let leader = cluster.group(cluster.leader());
    let followers: Vec<NodeId> = VOTERS.into_iter().filter(|n| *n != cluster.leader()).collect();
    let (slow, other) = (followers[0], followers[1]);
    cluster.rows(slow, first.index).await;
    cluster.stop_node(slow).await;
    for _ in 0..entries {
        cluster.propose(&"x".repeat(ENTRY_BYTES)).await;
    }
    // The attempts to send an earlier snapshot end meanwhile.
    sleep(Duration::from_secs(5)).await;
    *cluster.transport.2.0.lock() = LinkState { to: Some(slow), stalls_above, sent: 0 };
    cluster.start_node(slow).await;
    cluster.stop_node(other).await;

    let before = leader.status();
    let started = Instant::now();
    while cluster.group(slow).status().applied < before.applied {
        sleep(Duration::from_millis(100)).await;
        let received_at = cluster.group(slow).received_at().unwrap_or(started);
        assert!(received_at.elapsed() < Duration::from_secs(8), "no progress");
        assert!(started.elapsed() < Duration::from_secs(300), "no end");
    }
    leader.propose("last".into(), Duration::from_secs(5)).await.unwrap();
    assert_eq!(leader.status().term, before.term);
    let sent = cluster.transport.2.0.lock().sent;
    (sent, cluster.machines[&slow].restored.load(Ordering::Relaxed))
}

#[tokio::test(start_paused = true)]
async fn entries_are_sent_once() {
    let (sent, is_restored) = catch_up(20, usize::MAX).await;
    assert!(!is_restored);
    assert!(sent < 21 * ENTRY_BYTES, "{sent}");
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_sent_once() {
    let (sent, is_restored) = catch_up(400, usize::MAX).await;
    assert!(is_restored);
    assert!(sent < 410 * ENTRY_BYTES, "{sent}");
}

#[tokio::test(start_paused = true)]
async fn appends_shrink_to_one_entry_after_timeouts() {
    let (_, is_restored) = catch_up(20, ENTRY_BYTES + SMALL_BYTES).await;
    assert!(!is_restored);
}

#[tokio::test(start_paused = true)]
async fn snapshot_parts_shrink_after_a_timeout() {
    let (_, is_restored) = catch_up(400, 4 * ENTRY_BYTES + SMALL_BYTES).await;
    assert!(is_restored);
}
