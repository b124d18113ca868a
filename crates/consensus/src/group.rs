//! A group as the rest of the node uses it.

use core::time::Duration;
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use openraft::{
    Config, EmptyNode, Instant as _, Raft, ReadPolicy, ServerState, SnapshotPolicy,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, Fatal, ForwardReason, LinearizableReadError, RaftError},
    type_config::alias::InstantOf,
};
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::NodeStore;
use tokio::sync::Semaphore;

mod membership;
mod rounds;

pub use membership::{MembershipError, forget_group, is_half_forgotten, is_remembered, remembered};

use crate::{
    log::GroupLog,
    machine::{Driver, Machine, SnapshotData},
    network::{Network, Transport},
    serve::Server,
    types::{ENTRY_MAX, Payload, Runtime, Types},
};

/// Proposals that may be under way in one group. Past it callers are refused and may retry.
const PROPOSALS_MAX: usize = 4_096;

/// Raft's timing.
#[derive(Clone, Copy, Debug)]
pub struct Timings {
    /// Between heartbeats.
    pub heartbeat: Duration,
    /// Shortest election timeout.
    pub election_min: Duration,
    /// Longest election timeout.
    pub election_max: Duration,
    /// Entries after which a snapshot is taken.
    pub snapshot_every: u64,
}

/// What a group needs to know.
pub struct GroupConfig {
    /// This node.
    pub me: NodeId,
    /// The group.
    pub group: GroupId,
    /// Its timing.
    pub timings: Timings,
    /// The wall clock, in milliseconds since the Unix epoch: stamps what is proposed here.
    pub now: Arc<dyn Fn() -> u64 + Send + Sync>,
}

impl core::fmt::Debug for GroupConfig {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("GroupConfig")
            .field("me", &self.me)
            .field("group", &self.group)
            .field("timings", &self.timings)
            .finish_non_exhaustive()
    }
}

/// Why a group did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Its timing contradicts itself.
    #[error("the Raft timing can't be used: {0}")]
    Timing(String),
    /// Its stored state can't be read.
    #[error("the group's stored state can't be read")]
    Store(#[from] std::io::Error),
    /// openraft refused.
    #[error("the group can't be started: {0}")]
    Raft(String),
}

/// Why a proposal has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Another node leads. Nothing was changed.
    #[error("this node does not lead the group")]
    NotLeader {
        /// Who does, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// This node led but has lost its quorum. Nothing was changed.
    #[error("no quorum of the group answers")]
    NoQuorum,
    /// No outcome within the deadline: it may yet be committed. Retry under the same request id.
    #[error("no outcome in time: it may yet take effect")]
    Unknown,
    /// Too much is under way. Nothing was changed.
    #[error("the group has too much under way")]
    Overloaded,
    /// The payload is larger than an entry may be. Nothing was changed.
    #[error("{0} bytes are too large for one entry")]
    TooLarge(usize),
    /// The disk is nearly full. Nothing was changed.
    #[error("the disk is nearly full")]
    DiskFull,
    /// The group has stopped, for a failure of the disk or for good.
    #[error("the group has stopped: {0}")]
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
                Self::NotLeader { leader: to.leader_id.map(NodeId) }
            }
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => Self::Unknown,
            other => Self::Stopped(other.to_string()),
        }
    }
}

/// Why no linearizable read was possible.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Another node leads.
    #[error("this node does not lead the group")]
    NotLeader {
        /// Who does, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// No quorum answered.
    #[error("no quorum of the group answered")]
    NoQuorum,
    /// The group has stopped.
    #[error("the group has stopped: {0}")]
    Stopped(String),
}

/// The outcome of a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// Its log index.
    pub index: u64,
    /// What the machine answered.
    pub response: Bytes,
}

/// How a group is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// Who leads, as far as this node knows.
    pub leader: Option<NodeId>,
    /// Whether this node leads.
    pub leading: bool,
    /// The current term.
    pub term: u64,
    /// Log index up to which this node has applied.
    pub applied: u64,
    /// The voters.
    pub voters: Vec<NodeId>,
}

/// The state of a group at one log index.
#[derive(Debug, Default)]
pub struct Image {
    /// The log index; 0: nothing was applied yet.
    pub index: u64,
    /// The time of its last entry, in milliseconds since the Unix epoch.
    pub time: u64,
    data: Option<SnapshotData>,
}

impl Image {
    /// Writes the state out for [`Machine::restore`]. A large one takes a processor for long.
    pub fn chunks(&self) -> Vec<Bytes> {
        self.data.as_ref().map(SnapshotData::chunks).unwrap_or_default()
    }
}

struct Inner {
    raft: Raft<Types, Driver>,
    me: NodeId,
    group: GroupId,
    store: NodeStore,
    now: Arc<dyn Fn() -> u64 + Send + Sync>,
    proposals: Semaphore,
    rounds: Arc<rounds::Rounds>,
    /// For how long a leader goes on that no quorum hears.
    alone_after: Duration,
    server: Server,
}

/// One group on this node. Clones are the same group.
#[derive(Clone)]
pub struct Group(Arc<Inner>);

impl core::fmt::Debug for Group {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Group").field("group", &self.0.group).finish_non_exhaustive()
    }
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
        snapshot_policy: SnapshotPolicy::LogsSinceLast(timings.snapshot_every),
        max_in_snapshot_log_to_keep: timings.snapshot_every / 4,
        max_payload_entries: 512,
        enable_pre_vote: Some(true),
        // A restarted leader may have lost what it had applied: it must win an election before it answers anything.
        enable_leader_restore: Some(false),
        quorum_loss_probe_interval: Some(2 * election_max),
        ..Config::default()
    };
    config.validate().map_err(|e| StartError::Timing(e.to_string()))
}

impl Group {
    /// Starts the group from what is stored. Nothing happens in a group without voters until [`Group::initialize`].
    ///
    /// Election timeouts are drawn from a seed made of node, group and clock. See [`Group::start_seeded`].
    pub async fn start(
        config: GroupConfig,
        store: NodeStore,
        transport: Arc<dyn Transport>,
        machine: Arc<dyn Machine>,
    ) -> Result<Self, StartError> {
        let seed = (config.now)()
            ^ config.me.0.rotate_left(48)
            ^ u64::from(config.group.0).rotate_left(24);
        Self::start_seeded(config, seed, store, transport, machine).await
    }

    /// As [`Group::start`], with everything random drawn from `seed`: under a simulated clock and transport the same seed gives the
    /// same run. The voters of one group must have different seeds, else they stand for election at the same moments.
    pub async fn start_seeded(
        config: GroupConfig,
        seed: u64,
        store: NodeStore,
        transport: Arc<dyn Transport>,
        machine: Arc<dyn Machine>,
    ) -> Result<Self, StartError> {
        let GroupConfig { me, group, timings, now } = config;
        let raft_config = Arc::new(self::config(group, timings)?);
        let cell: Arc<OnceLock<Raft<Types, Driver>>> = Arc::default();
        let leads = Arc::clone(&cell);
        let leading = Arc::new(move || leads.get().is_some_and(Raft::is_leader));
        let driver = Driver::open(group, store.clone(), Arc::clone(&machine), leading)?;
        let history = Arc::clone(&driver.history);
        let network = Network {
            group,
            transport,
            machine,
            told: Arc::default(),
            confirmed: BTreeMap::new(),
            history: Arc::clone(&history),
        };
        let log = GroupLog::new(group, store.clone());
        let raft = Runtime::scope(seed, Raft::new(me.0, raft_config, network, log, driver))
            .await
            .map_err(|e| StartError::Raft(e.to_string()))?;
        let _first = cell.set(raft.clone()).is_ok();
        let server = Server::new(raft.clone(), store.clone(), history);
        Ok(Self(Arc::new(Inner {
            raft,
            me,
            group,
            store,
            now,
            proposals: Semaphore::new(PROPOSALS_MAX),
            rounds: Arc::default(),
            alone_after: 2 * timings.election_max,
            server,
        })))
    }

    /// Gives a new group its voters. Does nothing when it has some.
    pub async fn initialize(&self, voters: &[NodeId]) -> Result<(), StartError> {
        #[expect(clippy::zero_sized_map_values, reason = "the form that openraft takes")]
        let nodes: BTreeMap<u64, EmptyNode> = voters.iter().map(|v| (v.0, EmptyNode {})).collect();
        match self.0.raft.initialize(nodes).await {
            Ok(()) | Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => {
                Ok(())
            }
            Err(e) => Err(StartError::Raft(e.to_string())),
        }
    }

    /// The group's number.
    pub fn id(&self) -> GroupId {
        self.0.group
    }

    /// Proposes an entry and waits until it is applied here.
    pub async fn propose(
        &self,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<Proposed, ProposeError> {
        if payload.len() > ENTRY_MAX {
            return Err(ProposeError::TooLarge(payload.len()));
        }
        if self.0.store.engine().is_nearly_full() {
            return Err(ProposeError::DiskFull);
        }
        if self.is_alone() {
            return Err(ProposeError::NoQuorum);
        }
        let Ok(_permit) = self.0.proposals.try_acquire() else {
            return Err(ProposeError::Overloaded);
        };
        let entry = Payload { time: (self.0.now)(), bytes: payload };
        let proposed = self.0.rounds.propose(&self.0.raft, entry, deadline);
        tokio::time::timeout(deadline, proposed).await.unwrap_or(Err(ProposeError::Unknown))
    }

    /// A log index that a quorum has confirmed after the call began: whoever has applied it has seen every earlier write.
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        match self.0.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => Ok(linearizer.read_log_id().log_id().index),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => {
                Err(ReadError::NotLeader { leader: to.leader_id.map(NodeId) })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(ReadError::NoQuorum)
            }
            Err(e) => Err(ReadError::Stopped(e.to_string())),
        }
    }

    /// The state of this moment, as a new voter would get it. Other entries wait until it is read, not until it is written out.
    ///
    /// # Errors
    /// It can't be read, or the group has stopped.
    pub async fn image(&self) -> Result<Image, ReadError> {
        let snapshot = self.0.raft.get_snapshot().await;
        let snapshot = snapshot.map_err(|e| ReadError::Stopped(e.to_string()))?;
        Ok(snapshot.map_or_else(Image::default, |snapshot| Image {
            index: snapshot.meta.last_log_id.as_ref().map_or(0, |id| id.index),
            time: snapshot.snapshot.time(),
            data: Some(snapshot.snapshot),
        }))
    }

    /// Who leads, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.0.raft.server_metrics().borrow_watched().current_leader.map(NodeId)
    }

    /// Whether this node leads.
    pub fn is_leading(&self) -> bool {
        self.leader() == Some(self.0.me) && self.0.raft.is_leader()
    }

    /// True where this node leads, but no quorum has answered it for long. A change that it took now could be lost.
    fn is_alone(&self) -> bool {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        // A single voter is a quorum by itself, and gets no answers.
        if metrics.membership_config.membership().voter_ids().nth(1).is_none() {
            return false;
        }
        let elapsed =
            |at: InstantOf<Types>| InstantOf::<Types>::now().saturating_duration_since(at);
        let acked = metrics.last_quorum_acked.map(|at| elapsed(at.into_inner()));
        metrics.state == ServerState::Leader && acked.is_some_and(|ago| ago > self.0.alone_after)
    }

    /// How the group is.
    pub fn status(&self) -> GroupStatus {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        GroupStatus {
            leader: metrics.current_leader.map(NodeId),
            leading: metrics.state == ServerState::Leader,
            term: metrics.current_term,
            applied: metrics.last_applied.as_ref().map_or(0, |id| id.index),
            voters: metrics.membership_config.membership().voter_ids().map(NodeId).collect(),
        }
    }

    /// Returns once the group has stopped on this node, with the reason where that was a failure.
    pub async fn stopped(&self) -> Option<String> {
        let mut metrics = self.0.raft.metrics();
        loop {
            let state = metrics.borrow_watched().running_state.clone();
            match state {
                Err(error @ (Fatal::StorageError(_) | Fatal::Panicked)) => {
                    return Some(error.to_string());
                }
                Err(Fatal::Stopped) => return None,
                Ok(()) => {}
            }
            if metrics.changed().await.is_err() {
                return None;
            }
        }
    }

    /// Answers a message of another voter.
    pub async fn handle(&self, kind: u32, body: Bytes) -> Result<Bytes, String> {
        self.0.server.handle(kind, body).await.map_err(|error| error.to_string())
    }

    /// Asks another voter to lead. Returns once it has been asked; [`Group::leader`] tells when it does.
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), ReadError> {
        if !self.is_leading() {
            return Err(ReadError::NotLeader { leader: self.leader() });
        }
        self.0
            .raft
            .trigger()
            .transfer_leader(to.0)
            .await
            .map_err(|e| ReadError::Stopped(e.to_string()))
    }

    /// Stops the group on this node.
    pub async fn shutdown(&self) {
        if let Err(error) = self.0.raft.shutdown().await {
            tracing::debug!(%error, group = %self.0.group, "a group did not stop cleanly");
        }
    }
}

#[cfg(test)]
mod tests;
