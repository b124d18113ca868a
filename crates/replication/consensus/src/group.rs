//! The handle to a Raft group.

use core::time::Duration;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::{
    Config, Instant as _, Raft, RaftState, ReadPolicy, ServerState, SnapshotPolicy,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, Fatal, ForwardReason, RaftError},
    type_config::alias::InstantOf,
};
use tidegate_replica::{GroupId, NodeId, RaftId};
use tidegate_store::NodeStore;
use tokio::sync::{Semaphore, watch};

mod batching;
mod membership;

pub use membership::{Members, MembershipError, ObservedMembers};

use crate::{
    history::SharedHistory,
    identity::{INITIAL_TERM, LogIdentity},
    log::GroupLog,
    machine::{RaftControl, Running, SnapshotData, StateMachine, StateMachineDriver},
    network::{Network, SharedProgress, Transport},
    serve::Server,
    ticks::{self, Ticks},
    types::{COMMAND_BYTES_MAX, LogId, Payload, Proposed, Runtime, Types},
    wire::RaftMessage,
};

/// Maximum number of proposals in flight per Raft group. Further ones are rejected and can be
/// retried.
const PROPOSALS_MAX: usize = 4_096;
/// The delay between two pre-votes while the other voters of a new Raft group start.
const CAMPAIGN_INTERVAL: Duration = Duration::from_millis(50);

/// Raft timing parameters.
#[derive(Clone, Copy, Debug)]
pub struct Timings {
    /// Interval between heartbeats.
    pub heartbeat: Duration,
    /// Shortest election timeout.
    pub election_min: Duration,
    /// Longest election timeout.
    pub election_max: Duration,
    /// Number of applied commands that the log keeps at most. It keeps at least half as many,
    /// unless they are large or old.
    pub snapshot_every: u64,
}

/// Returns the wall-clock time in milliseconds since the Unix epoch, or `None` unless a majority of
/// the given voters agree with it.
pub type EntryClock = Arc<dyn Fn(&[NodeId]) -> Option<u64> + Send + Sync>;

/// The configuration of a Raft group on this node.
pub struct GroupConfig {
    pub group: GroupId,
    pub timings: Timings,
    /// Timestamps proposals.
    pub now: EntryClock,
}

impl core::fmt::Debug for GroupConfig {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("GroupConfig")
            .field("group", &self.group)
            .field("timings", &self.timings)
            .finish_non_exhaustive()
    }
}

/// A failure to start a Raft group.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The timing parameters are inconsistent.
    #[error("invalid Raft timing: {0}")]
    Timing(String),
    /// The stored state cannot be read.
    #[error("failed to read the Raft group's stored state")]
    Store(#[from] std::io::Error),
    /// This node has no log of the Raft group, or it is abandoned.
    #[error("this node has no usable log of the Raft group")]
    NoLog,
    /// openraft returned an error.
    #[error("failed to start the Raft group: {0}")]
    Raft(String),
}

/// A failed proposal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader. Nothing was changed.
    #[error("this node is not the leader of the Raft group")]
    NotLeader {
        /// The last known leader.
        leader: Option<NodeId>,
    },
    /// This node was the leader but lost its quorum. Nothing was changed.
    #[error("the Raft group has no reachable quorum")]
    NoQuorum,
    /// This node is the leader, but the other voters do not confirm its clock. Nothing was changed.
    #[error("a majority of voters do not confirm the leader's clock")]
    ClockUnconfirmed,
    /// The deadline passed, and the entry may still be committed. Retry with the same request ID.
    #[error("timed out; the change may still take effect")]
    Unknown,
    /// Too many proposals are in flight. Nothing was changed.
    #[error("too many proposals are in flight")]
    Overloaded,
    /// The payload exceeds the entry size limit. Nothing was changed.
    #[error("{0} bytes are too large for one entry")]
    TooLarge(usize),
    /// The disk is nearly full. Nothing was changed.
    #[error("the disk is nearly full")]
    DiskFull,
    /// The Raft group was shut down or stopped after a disk failure.
    #[error("the Raft group has stopped: {0}")]
    Stopped(String),
}

impl From<RaftError<Types, ClientWriteError<Types>>> for ProposeError {
    fn from(error: RaftError<Types, ClientWriteError<Types>>) -> Self {
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(to))
                if to.reason == ForwardReason::LeaseExpired =>
            {
                Self::NoQuorum
            }
            RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => {
                Self::NotLeader { leader: to.leader_id.map(node_of) }
            }
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => Self::Unknown,
            other => Self::Stopped(other.to_string()),
        }
    }
}

/// A failed linearizable read, snapshot or transfer of leadership.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ReadError(pub String);

/// The status of a Raft group on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The last known leader.
    pub leader: Option<NodeId>,
    /// `true` if this node is the leader.
    pub leading: bool,
    pub term: u64,
    /// The last position applied on this node.
    pub applied: u64,
    pub voters: Vec<NodeId>,
}

/// The state of a Raft group at one position.
#[derive(Debug, Default)]
pub struct GroupSnapshot {
    /// The position, or 0 if nothing has been applied.
    pub index: u64,
    /// Timestamp of the last entry, in milliseconds since the Unix epoch.
    pub time: u64,
    data: Option<SnapshotData>,
}

impl GroupSnapshot {
    /// Serializes the state for [`StateMachine::restore`]. This is CPU-intensive for a large state.
    pub fn chunks(&self) -> Vec<Bytes> {
        self.data.as_ref().map_or_default(SnapshotData::chunks)
    }
}

struct Inner {
    raft: Raft<Types, StateMachineDriver>,
    identity: LogIdentity,
    progress: SharedProgress,
    group: GroupId,
    store: NodeStore,
    log: GroupLog,
    history: SharedHistory,
    now: EntryClock,
    proposals: Semaphore,
    batcher: Arc<batching::ProposalBatcher>,
    /// How long a leader accepts proposals without acknowledgment from a quorum.
    quorum_timeout: Duration,
    server: Server,
    ticks: Ticks,
    /// Closed once the state machine has stopped.
    applying: watch::Sender<()>,
}

/// A cloneable handle to a Raft group on this node.
#[derive(Clone)]
pub struct Group(Arc<Inner>);

impl core::fmt::Debug for Group {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Group").field("group", &self.0.group).finish_non_exhaustive()
    }
}

impl RaftControl for OnceLock<Raft<Types, StateMachineDriver>> {
    fn has_started(&self) -> bool {
        self.get().is_some()
    }

    fn is_leader(&self) -> bool {
        self.get().is_some_and(Raft::is_leader)
    }

    fn compact(&self, upto: u64) {
        let Some(raft) = self.get().cloned() else { return };
        // Both fail only if the Raft group has stopped.
        tokio::spawn(async move {
            raft.trigger().purge_log(upto).await?;
            raft.trigger().snapshot().await
        });
    }
}

fn node_of(id: u64) -> NodeId {
    RaftId(id).node()
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn config(group: GroupId, timings: Timings) -> Result<Config, StartError> {
    let election_max = millis(timings.election_max);
    let config = Config {
        cluster_name: group.to_string(),
        heartbeat_interval: millis(timings.heartbeat),
        election_timeout_min: millis(timings.election_min),
        election_timeout_max: election_max,
        install_snapshot_timeout: 10_000,
        // See `RaftControl::compact`.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 512,
        enable_pre_vote: Some(true),
        // A restarted leader may have lost applied state, so it must win an election before
        // serving.
        enable_leader_restore: Some(false),
        quorum_loss_probe_interval: Some(2 * election_max),
        ..Config::default()
    };
    config.validate().map_err(|e| StartError::Timing(e.to_string()))
}

impl Group {
    /// Starts the Raft group from its stored log, under that log's ID. An empty log waits for the
    /// leader's snapshot. Election timeouts are seeded from the node ID, group ID and clock.
    pub fn start(
        config: GroupConfig,
        store: NodeStore,
        transport: Arc<dyn Transport>,
        machine: Arc<dyn StateMachine>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let GroupConfig { group, timings, now } = config;
            let identity = LogIdentity::read(group, &store)?.filter(|log| !log.is_abandoned);
            let identity = identity.ok_or(StartError::NoLog)?;
            let me = identity.id();
            let seed = now(&[me.node()]).unwrap_or_default()
                ^ me.0.rotate_left(48)
                ^ u64::from(group.0).rotate_left(24);
            let raft_config = Arc::new(self::config(group, timings)?);
            let progress = SharedProgress::default();
            let cell: Arc<OnceLock<Raft<Types, StateMachineDriver>>> = Arc::default();
            let log = GroupLog::open(group, store.clone())?;
            let applying = watch::Sender::new(());
            let running = Some(Running {
                raft: Arc::<OnceLock<_>>::clone(&cell),
                durability: Arc::clone(&log.durability),
                compact_every: timings.snapshot_every.div_ceil(2),
                _alive: applying.subscribe(),
            });
            let driver =
                StateMachineDriver::open(group, store.clone(), Arc::clone(&machine), running)?;
            let history = Arc::clone(&driver.history);
            let network = Network {
                group,
                transport,
                generation: identity.generation,
                machine: Arc::clone(&machine),
                announced_commit: Arc::default(),
                progress: Arc::clone(&progress),
                history: Arc::clone(&history),
                log: log.clone(),
                append_timeout: timings.election_min,
            };
            let raft =
                Runtime::scope(seed, Raft::new(me.0, raft_config, network, log.clone(), driver))
                    .await
                    .map_err(|e| StartError::Raft(e.to_string()))?;
            let _first = cell.set(raft.clone()).is_ok();
            let ticks = Ticks::spawn(raft.clone());
            let server = Server::new(
                raft.clone(),
                store.clone(),
                Arc::clone(&history),
                machine.initial_position(),
            );
            Ok(Self(Arc::new(Inner {
                raft,
                identity,
                progress,
                group,
                store,
                log,
                history,
                now,
                proposals: Semaphore::new(PROPOSALS_MAX),
                batcher: Arc::default(),
                quorum_timeout: 2 * timings.election_max,
                server,
                ticks,
                applying,
            })))
        })
    }

    /// Campaigns in the background if this is the first voter of a Raft group that has never held
    /// an election, so that the group does not wait for the election timeout.
    pub fn campaign(&self) {
        let (raft, me) = (self.0.raft.clone(), self.0.identity.id().0);
        let limit = Duration::from_millis(raft.config().election_timeout_max);
        tokio::spawn(tokio::time::timeout(limit, async move {
            let is_due = move |state: &RaftState<Types>| {
                let voters = state.membership_state.effective().membership().voter_ids();
                state.vote_ref().leader_id.term == INITIAL_TERM && voters.min() == Some(me)
            };
            while raft.with_raft_state(is_due).await == Ok(true)
                && raft.trigger().elect(true).await.is_ok()
            {
                tokio::time::sleep(CAMPAIGN_INTERVAL).await;
            }
        }));
    }

    /// Returns the identity of this node's log.
    pub fn identity(&self) -> LogIdentity {
        self.0.identity
    }

    /// Returns the Raft group's ID.
    pub fn id(&self) -> GroupId {
        self.0.group
    }

    /// Proposes a command and waits until it is applied on this node.
    pub async fn propose(
        &self,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<Proposed, ProposeError> {
        self.propose_entry(payload, false, deadline).await
    }

    /// Like [`Group::propose`]. If `resets_time` is true, the entry's timestamp becomes the Raft
    /// group's time even if earlier entries have later ones.
    pub fn propose_entry(
        &self,
        payload: Bytes,
        resets_time: bool,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Proposed, ProposeError>> {
        Box::pin(async move {
            if payload.len() > COMMAND_BYTES_MAX {
                return Err(ProposeError::TooLarge(payload.len()));
            }
            if self.0.store.engine().is_nearly_full() {
                return Err(ProposeError::DiskFull);
            }
            if self.has_lost_quorum() {
                return Err(ProposeError::NoQuorum);
            }
            let Ok(_permit) = self.0.proposals.try_acquire() else {
                return Err(ProposeError::Overloaded);
            };
            let GroupStatus { leader, leading, voters, .. } = self.status();
            let entry = match (self.0.now)(&voters) {
                Some(time) => Payload { time, resets_time, commands: vec![payload] },
                None if leading => return Err(ProposeError::ClockUnconfirmed),
                None => return Err(ProposeError::NotLeader { leader }),
            };
            let proposed = self.0.batcher.propose(&self.0.raft, entry, deadline);
            tokio::time::timeout(deadline, proposed).await.unwrap_or(Err(ProposeError::Unknown))
        })
    }

    /// Returns a position confirmed by a quorum after this call started. A node that has applied
    /// it reflects all earlier writes.
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        let index = self.read_log_id().await?.index;
        // A sole voter confirms a read without sending anything, so its learners need heartbeats.
        if !self.has_learners() {
            self.0.ticks.postpone();
        }
        // The entries were truncated or purged just now, and the caller retries.
        let position = self.0.log.position(&self.0.history, index);
        position.ok_or_else(|| ReadError("the confirmed entry is not in the log".to_owned()))
    }

    fn read_log_id(&self) -> BoxFuture<'_, Result<LogId, ReadError>> {
        Box::pin(async move {
            let linearizer = self.0.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
            Ok(*linearizer.map_err(|e| ReadError(e.to_string()))?.read_log_id().log_id())
        })
    }

    /// Returns a snapshot of the current state. Applying pauses only while it is captured, not
    /// while it is serialized.
    ///
    /// # Errors
    ///
    /// Fails if the state cannot be read or the Raft group has stopped.
    pub fn snapshot(&self) -> BoxFuture<'_, Result<GroupSnapshot, ReadError>> {
        Box::pin(async move {
            let snapshot = self.0.raft.get_snapshot().await;
            let snapshot = snapshot.map_err(|e| ReadError(e.to_string()))?;
            Ok(snapshot.map_or_else(GroupSnapshot::default, |snapshot| GroupSnapshot {
                index: snapshot.snapshot.history.index,
                time: snapshot.snapshot.time(),
                data: Some(snapshot.snapshot),
            }))
        })
    }

    /// Returns the last known leader.
    pub fn leader(&self) -> Option<NodeId> {
        self.0.raft.server_metrics().borrow_watched().current_leader.map(node_of)
    }

    /// Returns `true` if this node is the leader.
    pub fn is_leading(&self) -> bool {
        self.leader() == Some(self.0.identity.id().node()) && self.0.raft.is_leader()
    }

    /// Returns `true` if this node is the leader but has had no recent quorum acknowledgment, so a
    /// new entry could be lost.
    pub fn has_lost_quorum(&self) -> bool {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        // A single voter is its own quorum and receives no acknowledgments.
        if metrics.membership_config.membership().voter_ids().nth(1).is_none() {
            return false;
        }
        let elapsed =
            |at: InstantOf<Types>| InstantOf::<Types>::now().saturating_duration_since(at);
        let acked = metrics.last_quorum_acked.map(|at| elapsed(at.into_inner()));
        metrics.state == ServerState::Leader
            && acked.is_some_and(|elapsed_since_ack| elapsed_since_ack > self.0.quorum_timeout)
    }

    /// Returns the current status.
    pub fn status(&self) -> GroupStatus {
        let applied = self.0.history.lock().index;
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        // A node has two IDs while its new log replaces the old one.
        let mut voters: Vec<_> =
            metrics.membership_config.membership().voter_ids().map(node_of).collect();
        voters.sort_unstable();
        voters.dedup();
        GroupStatus {
            leader: metrics.current_leader.map(node_of),
            leading: metrics.state == ServerState::Leader,
            term: metrics.current_term,
            applied,
            voters,
        }
    }

    /// Waits until the Raft group stops on this node. Returns the error if it failed.
    pub async fn stopped(&self) -> Option<String> {
        ticks::terminated(&self.0.raft).await;
        let state = self.0.raft.metrics().borrow_watched().running_state.clone();
        match state {
            Err(error @ (Fatal::StorageError(_) | Fatal::Panicked)) => Some(error.to_string()),
            Err(Fatal::Stopped) | Ok(()) => None,
        }
    }

    /// Returns `true` if the log lacks an entry that it has acknowledged to the leader. The Raft
    /// group then stops by itself, and the caller must abandon the log.
    pub fn is_rolled_back(&self) -> bool {
        self.0.server.is_rolled_back()
    }

    /// Returns when this log last accepted entries or a part of a snapshot from a leader.
    pub fn received_at(&self) -> Option<tokio::time::Instant> {
        self.0.server.received_at()
    }

    /// Handles a message from another voter and returns the response.
    pub fn handle(&self, message: RaftMessage) -> BoxFuture<'_, Result<Bytes, String>> {
        Box::pin(async move {
            let RaftMessage { recipient, generation, kind, body, .. } = message;
            if LogIdentity::new(recipient, generation) != self.0.identity {
                return Err(format!("this log is not {recipient} of generation {generation}"));
            }
            self.0.server.handle(kind, body).await.map_err(|error| error.to_string())
        })
    }

    /// Starts transferring leadership to another voter. Use [`Group::leader`] to observe
    /// completion.
    pub fn transfer_leader(&self, to: NodeId) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            if !self.is_leading() {
                return Err(ReadError("this node is not the leader of the Raft group".to_owned()));
            }
            let voters = self.members().voters.into_iter().flatten();
            let to = voters.filter(|id| id.node() == to).max();
            let to = to.ok_or_else(|| ReadError("the successor is not a voter".to_owned()))?;
            self.0.raft.trigger().transfer_leader(to.0).await.map_err(|e| ReadError(e.to_string()))
        })
    }

    /// Sets whether this node campaigns when the leader fails. It votes for others either way.
    pub fn set_campaigning(&self, enabled: bool) {
        self.0.raft.runtime_config().elect(enabled);
    }

    /// Records that the stored state includes everything that this node has published. Once the
    /// store has synced, and until the log grows, [`unsynced_tails`](crate::unsynced_tails) does
    /// not report the group.
    pub fn checkpoint(&self) {
        if let Err(error) = self.0.log.durability.checkpoint() {
            tracing::debug!(%error, group = %self.0.group, "failed to write a checkpoint");
        }
    }

    /// Like [`Group::shutdown`], but also waits until the state machine has stopped. Only then may
    /// the log or the state be changed by others. This waits for as long as the disk is full.
    pub async fn shutdown_and_join(&self) {
        self.shutdown().await;
        self.0.applying.closed().await;
    }

    /// Stops the Raft group on this node, and makes its published state durable. The state machine
    /// still applies the entries that it has been given.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(error) = self.0.raft.shutdown().await {
                tracing::debug!(%error, group = %self.0.group, "Raft group did not stop cleanly");
            }
            self.checkpoint();
            if let Err(error) = self.0.store.committer().try_sync().await {
                let group = self.0.group;
                tracing::debug!(%error, %group, "failed to sync the Raft group's state");
            }
        })
    }
}

#[cfg(test)]
mod tests;
