//! The task that serves one watcher: it revalidates the caller, and sends changes and checkpoints.

use std::{sync::Arc, time::Duration};

use prost::Message as _;
use tidegate_base::UnixMillis;
use tidegate_cluster::Cluster;
use tidegate_model::{
    AccountState,
    node_local::{NodeLocalKey, WatchLease},
};
use tidegate_net::platform::InjectedBug;
use tidegate_proto::change::v1::{self as pb, watch_response::Event};
use tidegate_replica::GroupId;
use tidegate_service::{
    Caller, Reason, ServiceError, TOKEN_POSITIONS_MAX, check,
    watch::{Change, Obstacle, Scope, WatchToken, Window},
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

use super::scan::Scan;
use crate::{
    consistency::ReadView,
    error::ApiError,
    operation::Queue,
    ops::{
        feed::{self, PACE, REVALIDATE_INTERVAL},
        wire,
    },
    state::Api,
};

/// The changes that an update collects before it sends them, which bounds a watcher's memory.
const BUFFERED_CHANGES_MAX: usize = 8_192;
/// The changes in one message.
const CHANGES_PER_MESSAGE: usize = 1_000;
/// The time after which a checkpoint is sent although nothing has changed.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a feed waits for a view that it can advance to, before the client tries another node.
const LAG_MAX: Duration = Duration::from_secs(3);
/// How long a feed waits for a view that has the store's last writes, so that it need not report an
/// entity early.
const EXACT_WAIT_MAX: Duration = Duration::from_millis(50);
/// How often a node renews its [`WatchLease`].
const LEASE_INTERVAL: Duration = Duration::from_mins(2);
/// It covers the ten minutes of a token that was issued just before a renewal, and clock skew.
const LEASE_MILLIS: u64 = 15 * 60_000;

/// Returns the permission that a feed requires.
pub(super) fn action(scope: Scope) -> &'static str {
    match scope {
        Scope::Account(_) => "tidegate:Watch",
        Scope::All => "tidegate:WatchAllAccounts",
    }
}

/// The point from which the next update starts.
pub(super) enum Start {
    /// The current view.
    Now,
    /// The current view, after a reset for this reason.
    Reset(String),
    After(WatchToken),
}

pub(super) struct Session {
    api: Arc<Api>,
    caller: Caller,
    scope: Scope,
    output: mpsc::Sender<pb::WatchResponse>,
    /// The watched account at the end of the last update.
    account: Option<Arc<AccountState>>,
    last_checkpoint: Option<Instant>,
    /// When an update first failed for want of a later view.
    lagging_since: Option<Instant>,
    /// True if messages have been sent since the last checkpoint.
    has_sent: bool,
    /// The time that the current update has waited for the client.
    blocked: Duration,
    /// The minute in which the caller's credentials were last recorded as used.
    used_minute: u64,
}

impl Session {
    pub(super) fn new(
        api: Arc<Api>,
        caller: Caller,
        scope: Scope,
        output: mpsc::Sender<pb::WatchResponse>,
    ) -> Self {
        Self {
            api,
            caller,
            scope,
            output,
            account: None,
            last_checkpoint: None,
            lagging_since: None,
            has_sent: false,
            blocked: Duration::ZERO,
            used_minute: 0,
        }
    }

    /// Serves the watcher, and returns the error that ends the stream.
    pub(super) async fn run(mut self, start: Start) -> Vec<Result<pb::WatchResponse, ApiError>> {
        let (api, output) = (Arc::clone(&self.api), self.output.clone());
        let result = tokio::select! {
            biased;
            () = output.closed() => Ok(()),
            () = api.stopped() => api.check_running(),
            result = self.serve(start) => result,
        };
        result.err().map(|error| Err(ApiError::from(error))).into_iter().collect()
    }

    async fn serve(&mut self, mut start: Start) -> Result<(), ServiceError> {
        let mut changes = self.api.cluster.views.changes();
        loop {
            self.renew_lease();
            match self.update(&start).await {
                Ok(token) => {
                    start = Start::After(token);
                    self.lagging_since = None;
                }
                Err(obstacle) => start = self.restart(start, obstacle)?,
            }
            sleep(PACE).await;
            if self.lagging_since.is_none() {
                let _idle = timeout(REVALIDATE_INTERVAL, changes.changed()).await;
            }
        }
    }

    /// Returns where the next attempt starts, or the error that sends the client to another node.
    fn restart(&mut self, start: Start, obstacle: Obstacle) -> Result<Start, ServiceError> {
        match obstacle {
            Obstacle::Failed(error) => Err(error),
            Obstacle::Reset(reason) => Ok(Start::Reset(reason)),
            Obstacle::Lagging(what) => {
                let since = *self.lagging_since.get_or_insert_with(Instant::now);
                // A second attempt would repeat revisions within one update.
                if self.has_sent || since.elapsed() > LAG_MAX {
                    let message = format!("this node has not yet {what}: use another node");
                    let error = ServiceError::new(Reason::NotYetPropagated, message);
                    return Err(error.with_detail("node", self.api.cluster.me));
                }
                Ok(start)
            }
            Obstacle::Collected(group) => {
                if matches!(&start, Start::After(token) if self.may_resume_elsewhere(token, group))
                {
                    let message = format!(
                        "this node lacks deletions in Raft group {group} that the token requires: \
                         use another node"
                    );
                    return Err(ServiceError::new(Reason::NotReady, message));
                }
                Ok(Start::Reset("the token has expired".to_owned()))
            }
        }
    }

    /// Returns true if another voter should still have the tombstones after `token`.
    fn may_resume_elsewhere(&self, token: &WatchToken, group: GroupId) -> bool {
        let cluster = &self.api.cluster;
        let age = cluster.platform.real_wall().0.saturating_sub(token.current_at.0);
        let view = cluster.views.load();
        let has_other_voter = view
            .directory
            .placement(group)
            .is_some_and(|placement| placement.members().any(|node| node != cluster.me.0));
        has_other_voter && age < cluster.config.gossip.tombstone_grace_ms
    }

    /// Makes all nodes keep the tombstones that this node's tokens require.
    fn renew_lease(&self) {
        let cluster = &self.api.cluster;
        let now = cluster.platform.monotonic();
        let mut renewed_at = self.api.watch_lease_renewed_at.lock();
        if renewed_at.is_some_and(|at| now < at + LEASE_INTERVAL) {
            return;
        }
        *renewed_at = Some(now);
        let lease = WatchLease { until: cluster.platform.real_wall().0 + LEASE_MILLIS };
        let writes = vec![(NodeLocalKey::WatchLease, lease.encode_to_vec().into())];
        let cluster = Arc::clone(cluster);
        // A stalled disk must not stop the feed.
        tokio::spawn(async move {
            if let Err(error) = cluster.local_log().append(writes).await {
                tracing::warn!(%error, "failed to renew the watch lease; tokens may expire early");
            }
        });
    }

    /// Returns the current view, if this node may serve it and the caller may still watch.
    fn authorize(&mut self) -> Result<ReadView, ServiceError> {
        let (cluster, caller) = (&self.api.cluster, &mut self.caller);
        cluster.check_ready()?;
        let (view, now) = (ReadView::current(cluster), cluster.platform.wall());
        caller.revalidate(&view, now)?;
        check(caller, action(self.scope), "*")?;
        feed::check_fresh(cluster, &view, &self.scope.groups(&view))?;
        // An open stream is a use, or the inactivity control would deactivate its access key.
        self.api.usage.record_stream(caller, "change", &mut self.used_minute, now);
        Ok(view)
    }

    /// Sends the changes from `start` to the current view, and returns the token of that view.
    async fn update(&mut self, start: &Start) -> Result<WatchToken, Obstacle> {
        let view = self.authorize()?;
        let account = Arc::clone(&self.caller.state);
        let cluster = Arc::clone(&self.api.cluster);
        let staleness = view.staleness(&cluster, &self.scope.groups(&view));
        let started_at = cluster.platform.monotonic();
        let age = staleness.map_or(0, |age| age.as_millis().try_into().unwrap_or(u64::MAX));
        let current_at = UnixMillis(cluster.platform.real_wall().0.saturating_sub(age));
        let token = WatchToken::at(&view, self.scope, current_at, cluster.platform.wall())?;

        self.blocked = Duration::ZERO;
        if let Start::After(previous) = start {
            let is_unchanged = self.scope != Scope::All
                && self.account.as_ref().is_some_and(|last| Arc::ptr_eq(last, &account));
            let store = cluster.store().clone();
            let scan = Scan::new(store, view.into_shared(), (previous, &token), is_unchanged)?;
            self.send_scan(scan).await?;
        } else {
            Window::check_start(&view, self.scope)?;
            drop(view);
            if let Start::Reset(reason) = start {
                self.send(|| Event::Reset(pb::Reset { reason: reason.clone() })).await?;
            }
        }
        let is_due = self.last_checkpoint.is_none_or(|at| at.elapsed() >= CHECKPOINT_INTERVAL);
        if self.has_sent || is_due {
            let (text, consistency_token) = encode_tokens(&cluster, &token)?;
            let checkpoint = || {
                // The state has aged while the update was sent.
                let elapsed = cluster.platform.monotonic().saturating_sub(started_at);
                let staleness_bound = staleness.map(|age| wire::duration(age + elapsed));
                Event::Checkpoint(pb::Checkpoint {
                    token: text,
                    consistency_token,
                    staleness_bound,
                })
            };
            self.send(checkpoint).await?;
            self.last_checkpoint = Some(Instant::now());
            self.has_sent = false;
        }
        self.account = Some(account);
        Ok(token)
    }

    /// Runs `scan` to its end, and sends what it finds.
    async fn send_scan(&mut self, mut scan: Scan) -> Result<(), Obstacle> {
        let tenancy = self.api.tenancy(self.caller.account);
        while !scan.is_complete() {
            let job = self
                .api
                .limits
                .queues
                .run(Queue::Watches, tenancy, |_| async move { scan.advance().map(|()| scan) });
            scan = job.await??;
            if scan.update.count() >= BUFFERED_CHANGES_MAX {
                self.send_changes(scan.update.take()).await?;
            }
        }
        let can_wait = self.lagging_since.is_none_or(|since| since.elapsed() < EXACT_WAIT_MAX);
        if !scan.update.is_exact() && can_wait && !self.has_sent {
            return Err(Obstacle::Lagging("published its last writes".to_owned()));
        }
        let changes = scan.update.take();
        // A slow watcher then retains no view.
        drop(scan);
        Ok(self.send_changes(changes).await?)
    }

    async fn send_changes(&mut self, changes: Vec<Change>) -> Result<(), ServiceError> {
        let is_resuming = self.last_checkpoint.is_none();
        if is_resuming && self.api.cluster.platform.has_bug(InjectedBug::WatchSkipsChanges) {
            return Ok(());
        }
        for chunk in changes.chunks(CHANGES_PER_MESSAGE) {
            let changes = chunk.iter().map(to_wire).collect();
            self.send(|| Event::Changes(pb::Changes { changes })).await?;
        }
        Ok(())
    }

    /// Waits until the watcher can take a message, and sends it if the caller still has access.
    async fn send(&mut self, event: impl FnOnce() -> Event) -> Result<(), ServiceError> {
        let permit = feed::reserve(&self.output, &mut self.blocked).await.ok_or_else(|| {
            ServiceError::new(Reason::Overloaded, "the watcher is too slow to read: reconnect")
        })?;
        self.authorize()?;
        permit.send(pb::WatchResponse { event: Some(event()) });
        self.has_sent = true;
        Ok(())
    }
}

/// Returns the watch token and the consistency token of a checkpoint.
fn encode_tokens(cluster: &Cluster, token: &WatchToken) -> Result<(String, String), ServiceError> {
    let (view, positions) = (cluster.views.load(), token.group_positions());
    let fits = positions.iter().count() <= TOKEN_POSITIONS_MAX;
    let consistency_token = if fits { cluster.token(&view, positions)? } else { String::new() };
    Ok((token.encode(cluster.cluster_key(), view.cluster_id()), consistency_token))
}

fn to_wire(change: &Change) -> pb::Change {
    pb::Change {
        account: change.account.to_string(),
        arn: change.arn.clone(),
        revision: change.revision,
        deleted: change.is_deleted,
    }
}
