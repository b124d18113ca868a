//! Sends one update: the account's changed records or a snapshot, the other changes, and a
//! checkpoint. All of it comes from one view.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::BoxStream};
use prost::Message as _;
use tidegate_model::AccountState;
use tidegate_proto::follower::v1::{self as pb, follow_response::Event};
use tidegate_service::{
    ServiceError,
    follower::{Cursor, Entry, snapshot},
};
use tokio::time::Instant;

use super::{
    delta::{Delta, Progress},
    session::{Session, Unacknowledged},
};
use crate::{
    consistency::{ReadView, not_propagated},
    followers::SentView,
    operation::Queue,
    ops::{feed, wire},
};

/// The size at which a message takes no more entries.
const CHUNK_BYTES: usize = 256 << 10;

/// Returns the entries of the next message; none at the end.
fn take_chunk(entries: &mut impl Iterator<Item = Entry>) -> Vec<Entry> {
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    while bytes < CHUNK_BYTES {
        let Some(entry) = entries.next() else { break };
        bytes += entry.size();
        chunk.push(entry);
    }
    chunk
}

/// Returns the chunks of a snapshot. It never waits: it is a stream so that it can own `account`.
fn snapshot_chunks(account: Arc<AccountState>) -> BoxStream<'static, Vec<Entry>> {
    Box::pin(async_stream::stream! {
        let mut entries = snapshot(&account);
        loop {
            let chunk = take_chunk(&mut entries);
            if chunk.is_empty() {
                break;
            }
            yield chunk;
        }
    })
}

impl Session {
    /// Sends the changes up to `view`, in which the caller has just been authorized.
    pub(super) async fn send_update(&mut self, view: ReadView) -> Result<(), ServiceError> {
        let (api, caller) = (Arc::clone(&self.api), self.caller.clone());
        let (cluster, id, account) = (&api.cluster, caller.account, Arc::clone(&caller.state));
        let required = self.cursor.required(&view);
        if !view.positions.covers_clock(&required) {
            return Err(not_propagated(cluster, &required));
        }
        let (groups, cursor) = (view.groups_of(id), Cursor::at(&view, id)?);
        let (covered_tokens, rejected_tokens) = self.tokens.take_results(&view.positions);
        let sent = SentView {
            positions: view.positions.clone(),
            current_at: cluster.platform.monotonic(),
            staleness: view.staleness(cluster, &groups),
        };
        let checkpoint = pb::Checkpoint {
            sequence: self.sequence + 1,
            ping: self.ping,
            staleness_bound: sent.staleness.map(wire::duration),
            token: cluster.token(&view, view.positions_of(&groups))?,
            cursor: cursor.to_bytes(),
            covered_tokens,
            rejected_tokens,
        };
        let delta = self.cursor.delta_after(&view, id).map(|after| {
            let upto = sent.positions.get(after.origin);
            Delta::new(cluster.store().clone(), Arc::clone(&account), after, upto)
        });

        let missing = || ServiceError::internal("an earlier update has failed");
        let mut projector = self.projector.take().ok_or_else(missing)?;
        let (has_account, now) = (projector.has_account(&account), cluster.platform.wall());
        // The job drops the view, so that a slow follower retains only its own account.
        let job = api.limits.queues.run(Queue::FollowerUpdates, api.tenancy(id), |_| async move {
            let entries = projector.update(&view, &caller, now);
            (projector, entries)
        });
        let (projector, entries) = job.await?;
        self.projector = Some(projector);

        let mut blocked = Duration::ZERO;
        if !has_account && !self.send_delta(delta, &mut blocked).await? {
            self.send_snapshot(account, &mut blocked).await?;
        }
        let mut entries = entries.into_iter();
        while entries.len() > 0 {
            self.send_changes(false, take_chunk(&mut entries), &mut blocked).await?;
        }
        let (sequence, ping) = (checkpoint.sequence, checkpoint.ping);
        self.send(Event::Checkpoint(checkpoint), &mut blocked).await?;
        cluster.metrics.followers.checkpoints.inc();
        (self.sequence, self.answered_ping, self.cursor) = (sequence, ping, cursor);
        self.unacknowledged = Some(Unacknowledged { view: sent, sent_at: Instant::now() });
        Ok(())
    }

    /// Sends the records that have changed. Returns false if a snapshot is needed instead.
    async fn send_delta(
        &mut self,
        delta: Option<Delta>,
        blocked: &mut Duration,
    ) -> Result<bool, ServiceError> {
        let Some(mut delta) = delta else { return Ok(false) };
        loop {
            let (queues, tenancy) =
                (&self.api.limits.queues, self.api.tenancy(self.caller.account));
            let job = queues.run(Queue::FollowerUpdates, tenancy, |_| async move {
                let step = delta.next_chunk(CHUNK_BYTES);
                (delta, step)
            });
            let (rest, (entries, progress)) = job.await?;
            if progress == Progress::NeedsSnapshot {
                return Ok(false);
            }
            if !entries.is_empty() {
                self.send_changes(false, entries, blocked).await?;
            }
            if progress == Progress::Complete {
                return Ok(true);
            }
            delta = rest;
        }
    }

    async fn send_snapshot(
        &mut self,
        account: Arc<AccountState>,
        blocked: &mut Duration,
    ) -> Result<(), ServiceError> {
        self.api.cluster.metrics.followers.snapshots.inc();
        let (mut chunks, mut is_first) = (snapshot_chunks(account), true);
        loop {
            let (queues, tenancy) =
                (&self.api.limits.queues, self.api.tenancy(self.caller.account));
            let job = queues.run(Queue::FollowerSnapshots, tenancy, |_| chunks.into_future());
            let (Some(entries), rest) = job.await? else { return Ok(()) };
            self.send_changes(is_first, entries, blocked).await?;
            (chunks, is_first) = (rest, false);
        }
    }

    async fn send_changes(
        &mut self,
        starts_snapshot: bool,
        entries: Vec<Entry>,
        blocked: &mut Duration,
    ) -> Result<(), ServiceError> {
        let entries = entries.into_iter().map(|Entry { key, value }| pb::Entry { key, value });
        let changes = pb::Changes { starts_snapshot, entries: entries.collect() };
        self.send(Event::Changes(changes), blocked).await
    }

    /// Waits until the follower can take a message, and sends it if the caller still has access.
    async fn send(&mut self, event: Event, blocked: &mut Duration) -> Result<(), ServiceError> {
        let Some(permit) = feed::reserve(&self.output, blocked).await else {
            return Err(self.stalled());
        };
        self.authorize()?;
        let response = pb::FollowResponse { event: Some(event) };
        self.api.cluster.metrics.followers.sent_bytes.inc_by(response.encoded_len() as u64);
        permit.send(response);
        Ok(())
    }
}
