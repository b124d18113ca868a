//! Writes buffered uses to the node-local log, followed by a checkpoint.
//!
//! The inactivity control relies on checkpoints, so one is written only if no earlier use can be
//! missing or misdated. A use that cannot be written stays in the buffer.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use prost::Message as _;
use tidegate_base::Timeout;
use tidegate_cluster::{Cluster, NodeStatus, clock::OFFSET_MAX, clock_status};
use tidegate_model::{
    AccountState,
    compliance::Control,
    node_local::{
        CHECKPOINT_MILLIS_MAX, CHECKPOINT_MILLIS_MIN, CRASH_RECORD, FollowerReport, LastUsed,
        NodeLocalKey, UsageCheckpoint,
    },
};
use tidegate_replica::Origin;
use tidegate_service::View;

use super::{ENTRIES_MAX, Usage};

const TICK: Duration = Duration::from_secs(1);
const FLUSH_INTERVAL: Duration = Duration::from_mins(1);
/// A use that is this much later than the recorded one is written at the next tick. This limits how
/// long something that is in use appears unused, and how much a crash can lose.
const URGENT_MINUTES: u64 = 60;
/// Records per write. Kept small so that a quarantine queued after the write is not delayed.
const BATCH_SIZE: usize = 256;
/// Maximum number of an account's current and recent followers that have reports. A further one is
/// given up on as soon as it is detached.
const TRACKED_FOLLOWERS_MAX: usize = 4_096;
/// How long the last flush may delay a shutdown.
const SHUTDOWN_TIMEOUT: Timeout = Timeout::from_secs(5);

struct Writer {
    cluster: Arc<Cluster>,
    usage: Arc<Usage>,
    /// The monotonic and wall-clock times of the last periodic flush.
    flushed: (Duration, u64),
    /// The running and system times of the last tick.
    ticked: (Duration, u64),
    /// Set while the buffer may contain times from a wrong clock.
    is_misdated: bool,
    /// Set from a periodic flush until the clock is confirmed.
    is_checkpoint_due: bool,
    /// Set if the last flush was incomplete. Only periodic flushes retry it.
    is_failing: bool,
}

/// Writes the collected data until the node stops. `has_crashed` is `true` if the previous run
/// ended without a shutdown.
pub async fn run(cluster: Arc<Cluster>, usage: Arc<Usage>, has_crashed: bool) {
    let now = cluster.platform.wall().0;
    if has_crashed {
        let (account, name) = CRASH_RECORD;
        usage.buffer.lock().record(account, name, now / 60_000, "", None);
    }
    usage.detach_followers(&cluster.views.load(), cluster.me, now);
    let mut writer = Writer::new(cluster, Arc::clone(&usage));
    loop {
        tokio::time::sleep(writer.cluster.platform.until_next(TICK)).await;
        let _flushing = usage.flushing.lock().await;
        writer.tick().await;
    }
}

/// Writes what is still buffered. The node must have stopped serving requests.
pub async fn shutdown(cluster: Arc<Cluster>, usage: Arc<Usage>) {
    let writer = Writer::new(cluster, Arc::clone(&usage));
    let flush = async {
        let _flushing = usage.flushing.lock().await;
        if writer.can_write() {
            writer.flush(writer.cluster.platform.wall().0, true).await;
            writer.flush_accesses().await;
        }
    };
    if tokio::time::timeout(SHUTDOWN_TIMEOUT.get(), flush).await.is_err() {
        tracing::warn!("timed out writing last-used data");
    }
}

fn is_enforced(account: &AccountState) -> bool {
    account.controls().is_on(Control::Inactivity)
}

impl Writer {
    fn new(cluster: Arc<Cluster>, usage: Arc<Usage>) -> Self {
        let platform = &cluster.platform;
        let flushed = (platform.monotonic(), platform.wall().0);
        let ticked = (cluster.clock().running_time(), platform.real_wall().0);
        Self {
            cluster,
            usage,
            flushed,
            ticked,
            is_misdated: false,
            is_checkpoint_due: true,
            is_failing: false,
        }
    }

    fn can_write(&self) -> bool {
        // A leaving node must still report the uses that it served.
        let is_leaving =
            self.cluster.status() == NodeStatus::Leaving && !self.cluster.is_store_incomplete();
        is_leaving || self.cluster.check_serving().is_ok()
    }

    async fn tick(&mut self) {
        let cluster = Arc::clone(&self.cluster);
        let (monotonic, now) = (cluster.platform.monotonic(), cluster.platform.wall().0);
        let is_confirmed = self.check_clock(now);
        if self.is_misdated || !self.can_write() {
            return;
        }
        // The second condition follows the development clock.
        let is_periodic = monotonic >= self.flushed.0 + FLUSH_INTERVAL
            || now.abs_diff(self.flushed.1) >= CHECKPOINT_MILLIS_MIN;
        if is_periodic {
            (self.flushed, self.is_checkpoint_due) = ((monotonic, now), true);
        }
        let is_due = is_confirmed && core::mem::take(&mut self.is_checkpoint_due);
        if is_due {
            self.usage.expire_followers(&cluster.views.load(), now);
        }
        let checkpoint = if is_due { self.next_checkpoint(now).await } else { None };
        if !is_periodic && checkpoint.is_none() && (self.is_failing || !self.has_urgent_use(now)) {
            return;
        }
        self.is_failing = !self.flush(now, is_confirmed).await;
        if !self.is_failing
            && let Some(checkpoint) = checkpoint
        {
            let value = checkpoint.encode_to_vec().into();
            self.append(&[(NodeLocalKey::UsageCheckpoint, value)]).await;
        }
        if is_periodic {
            self.flush_accesses().await;
        }
    }

    async fn flush_accesses(&self) {
        let region = self.cluster.region.to_string();
        let writes = self.usage.accesses.take(&self.cluster.views.load(), &region);
        self.append(&writes).await;
    }

    /// Returns `true` if the voters confirm this node's clock. After the clock was wrong or has
    /// jumped, moves the buffered uses to `now`, which is no earlier than they really were.
    fn check_clock(&mut self, now: u64) -> bool {
        let platform = &self.cluster.platform;
        let ticked = (self.cluster.clock().running_time(), platform.real_wall().0);
        let (running, system) = core::mem::replace(&mut self.ticked, ticked);
        let expected = Duration::from_millis(system) + ticked.0.saturating_sub(running);
        let has_jumped = expected.abs_diff(Duration::from_millis(ticked.1)) > OFFSET_MAX;
        let groups = clock_status::compare(&self.cluster);
        let is_skewed = groups.iter().any(|group| group.agreement.is_skewed());
        if !is_skewed && (self.is_misdated || has_jumped) {
            let mut buffer = self.usage.buffer.lock();
            for used in buffer.uses.values_mut().flat_map(|uses| uses.values_mut()) {
                used.minute = now / 60_000;
            }
        }
        self.is_misdated = is_skewed;
        groups.iter().all(|group| group.agreement.is_confirmed())
    }

    /// Returns the checkpoint to write at `now`, unless the last one is recent enough.
    async fn next_checkpoint(&self, now: u64) -> Option<UsageCheckpoint> {
        let node = self.cluster.me;
        let own = Origin::Node { node, incarnation: self.cluster.local_log().incarnation().await };
        let view = self.cluster.views.load();
        let last = view.region.checkpoints(node).find(|(origin, _)| *origin == own);
        let last = last.map(|(_, stored)| stored.checkpoint);
        let previous = last.unwrap_or(UsageCheckpoint::initial(view.directory.cluster()?));
        let is_needed = view.groups.values().any(|group| group.accounts().any(|a| is_enforced(a)));
        (is_needed || now.abs_diff(previous.through) >= previous.interval).then(|| {
            UsageCheckpoint {
                through: now,
                interval: if is_needed { CHECKPOINT_MILLIS_MIN } else { CHECKPOINT_MILLIS_MAX },
                first: last.map_or(now, |last| last.first.min(now)),
            }
        })
    }

    /// Returns `true` if a use since the last tick should not wait for the periodic flush.
    fn has_urgent_use(&self, now: u64) -> bool {
        let added = core::mem::take(&mut self.usage.buffer.lock().added);
        let is_filling = self.usage.buffer.lock().count >= ENTRIES_MAX / 2;
        let view = self.cluster.views.load();
        let recent = (now / 60_000).saturating_sub(URGENT_MINUTES);
        let has_reports = !self.usage.followers.lock().is_empty();
        has_reports
            || added
                .iter()
                .any(|(account, id)| is_filling || !is_recorded(&view, *account, id, recent))
    }

    /// Writes the buffered uses, and returns `true` if all of them are in the log. If the clock is
    /// unconfirmed, they also stay in the buffer, so that their times can still be corrected.
    async fn flush(&self, now: u64, is_confirmed: bool) -> bool {
        // A report covers the uses that were buffered before it, so it is read first.
        let reports = self.usage.followers.lock().clone();
        let taken = self.usage.take();
        let mut uses: Vec<_> = taken
            .iter()
            .flat_map(|(account, uses)| uses.iter().map(|(id, used)| (*account, id, used)))
            .collect();
        uses.sort_unstable_by_key(|&(account, id, _)| (account, id));
        let view = self.cluster.views.load();
        let mut writes = Vec::new();
        for &(account, id, used) in &uses {
            // Skip the write if another node has already reported a later use.
            let stored = view.region.usage(now).last_used(account, id);
            if stored.is_none_or(|stored| stored.minute < used.minute) {
                let region = used.region.clone().unwrap_or_else(|| self.cluster.region.to_string());
                let value = LastUsed { minute: used.minute, region, service: used.service.clone() };
                let key = NodeLocalKey::LastUsed(account, id.clone());
                writes.push((key, value.encode_to_vec().into()));
            }
        }
        self.append(&writes).await;
        // The log drops records that exceed its quota, so check the result.
        let (view, mut is_complete) = (self.cluster.views.load(), true);
        for (account, id, used) in uses {
            let is_written = is_recorded(&view, account, id, used.minute);
            is_complete &= is_written;
            if !is_written || !is_confirmed {
                let mut buffer = self.usage.buffer.lock();
                let added = buffer.added.len();
                buffer.record(account, id, used.minute, &used.service, used.region.as_deref());
                // The next periodic flush retries it.
                buffer.added.truncate(added);
            }
        }
        if is_complete {
            self.flush_reports(reports).await;
        } else {
            tracing::warn!("last-used data is incomplete; inactive users cannot be disabled");
        }
        is_complete
    }

    /// Writes reports about followers, and gives up on those for which there is no room.
    async fn flush_reports(&self, reports: BTreeMap<(u64, String), FollowerReport>) {
        let (view, mut writes) = (self.cluster.views.load(), Vec::new());
        let mut counts = BTreeMap::new();
        for ((account, id), report) in &reports {
            let count =
                counts.entry(*account).or_insert_with(|| view.region.follower_count(*account));
            let is_new = view.region.follower_report(*account, id).is_none();
            *count += usize::from(is_new);
            if !is_new || *count <= TRACKED_FOLLOWERS_MAX {
                let key = NodeLocalKey::FollowerReport(*account, id.clone());
                writes.push((key, report.encode_to_vec().into()));
            }
        }
        self.append(&writes).await;
        let view = self.cluster.views.load();
        for ((account, id), report) in &reports {
            if view.region.follower_report(*account, id).is_none_or(|stored| stored < *report) {
                self.usage.give_up_on(*account, *report);
            }
        }
        self.usage
            .followers
            .lock()
            .retain(|follower, report| reports.get(follower) != Some(report));
    }

    async fn append(&self, writes: &[(NodeLocalKey, Bytes)]) {
        for batch in writes.chunks(BATCH_SIZE) {
            if let Err(error) = self.cluster.local_log().append(batch.to_vec()).await {
                tracing::warn!(%error, "failed to persist last-used data");
                break;
            }
        }
    }
}

/// Returns `true` if the view has a use of `id` in `minute` or later.
fn is_recorded(view: &View, account: u64, id: &str, minute: u64) -> bool {
    view.region.last_minute_used(account, id).is_some_and(|recorded| recorded >= minute)
}
