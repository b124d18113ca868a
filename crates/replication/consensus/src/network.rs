//! Outgoing Raft RPCs, sent as bytes over a [`Transport`].
//!
//! openraft sets no deadline on appends or snapshots, and sends heartbeats on a connection of their
//! own. So a transfer can take as long as the link needs, and its receiver does not campaign.

use core::{future::Future, pin::Pin, time::Duration};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use futures::{Stream, future::BoxFuture, stream::BoxStream};
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;
use prost::Message;
use tidegate_replica::{GroupId, NodeId, RaftId};
use tokio::time::Instant;

use crate::{
    history::{Epoch, SharedHistory},
    log::GroupLog,
    machine::{SnapshotData, StateMachine},
    piggyback::piggyback_commits,
    tail::take_within_bytes,
    types::{GroupSnapshot, Types, Vote, size},
    wire::{
        self, AppendProto, AppendReplyProto, RaftMessage, SnapshotProto, TransferProto,
        TransferReplyProto, VoteReplyProto, VoteRequestProto, WireError,
    },
};

/// An error from a request to a peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// The peer is unreachable, or has rejected the request.
    #[error("peer is unreachable: {0}")]
    Unreachable(String),
    /// The request timed out.
    #[error("request to peer timed out")]
    Timeout,
}

/// Delivers Raft messages between voters.
pub trait Transport: Send + Sync + 'static {
    /// Sends a message and waits for the response. It must fail once the message has not advanced
    /// for `timeout`, but not while it advances. A small message must not wait behind a large one.
    fn call(
        &self,
        to: NodeId,
        message: RaftMessage,
        timeout: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send>>;
}

/// Maximum size of a snapshot part, unless a single chunk is larger, and of the first append to a
/// member. That takes two seconds at 1 Mbit/s.
const PART_BYTES: usize = 256 << 10;
/// A snapshot part is half as large after a failure, and larger by this much after a success.
const PART_GROWTH_BYTES: usize = 4 << 10;
/// Appends grow while they take less than this, and shrink if they take twice as long.
const APPEND_TIME: Duration = Duration::from_secs(2);
/// How long a snapshot part may make no progress.
const PART_STALL: Duration = Duration::from_secs(5);
/// The time to install a snapshot, which the response to its last part waits for: this much, and
/// [`INSTALL_TIME_PER_PART`] for each [`PART_BYTES`].
const INSTALL_TIME: Duration = Duration::from_secs(30);
const INSTALL_TIME_PER_PART: Duration = Duration::from_millis(250);
/// Attempts per part before the snapshot transfer restarts.
const PART_MAX_ATTEMPTS: u32 = 10;
const PART_RETRY_DELAY: Duration = Duration::from_millis(200);

/// A member's acknowledgments to this leader.
#[derive(Clone, Copy, Default)]
pub(crate) struct Progress {
    /// The leader's vote, and the last index that the member acknowledged to it.
    acked: Option<(Vote, u64)>,
    /// When the leader last sent a request whose acknowledgment covered all that it had applied.
    pub(crate) caught_up_at: Option<Instant>,
}

/// The progress of each member. Heartbeats and entries use separate connections, which share it.
pub(crate) type SharedProgress = Arc<Mutex<BTreeMap<RaftId, Progress>>>;

/// Creates connections for one Raft group.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) group: GroupId,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) machine: Arc<dyn StateMachine>,
    /// The highest commit index announced to any voter.
    pub(crate) announced_commit: Arc<AtomicU64>,
    pub(crate) history: SharedHistory,
    pub(crate) log: GroupLog,
    pub(crate) generation: u32,
    pub(crate) progress: SharedProgress,
    /// How long a heartbeat or an append may make no progress. openraft suggests less than its
    /// heartbeat interval, which a voter in another region cannot meet, but it accepts a later
    /// response.
    pub(crate) append_timeout: Duration,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, _node: &openraft::EmptyNode) -> Connection {
        Connection {
            network: self.clone(),
            target: RaftId(target),
            accepted: None,
            append_bytes: PART_BYTES,
        }
    }
}

/// A connection to one voter.
pub(crate) struct Connection {
    network: Network,
    target: RaftId,
    /// The latest epoch that the voter accepted. Reset on failure.
    accepted: Option<Epoch>,
    /// The size limit of the next append. It has at least one entry regardless.
    append_bytes: usize,
}

impl From<TransportError> for RPCError<Types> {
    fn from(error: TransportError) -> Self {
        match error {
            // openraft backs off from unreachable nodes and retries other failures immediately.
            TransportError::Unreachable(_) => Self::Unreachable(Unreachable::new(&error)),
            TransportError::Timeout => Self::Network(NetworkError::new(&error)),
        }
    }
}

impl From<WireError> for RPCError<Types> {
    fn from(error: WireError) -> Self {
        Self::Network(NetworkError::new(&error))
    }
}

impl Connection {
    async fn call(
        &self,
        kind: u32,
        body: &impl Message,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        let body = body.encode_to_vec().into();
        let message = RaftMessage {
            group: self.network.group,
            recipient: self.target,
            generation: self.network.generation,
            kind,
            body,
        };
        self.network.transport.call(self.target.node(), message, timeout).await
    }

    async fn rpc<R: Message + Default>(
        &self,
        kind: u32,
        body: &impl Message,
        timeout: Duration,
    ) -> Result<R, RPCError<Types>> {
        let response = self.call(kind, body, timeout).await?;
        Ok(R::decode(response).map_err(WireError::from)?)
    }

    /// Sends an append that has `bytes` of entries, and adapts the size of the next one.
    async fn send_append(
        &mut self,
        body: &AppendProto,
        bytes: usize,
    ) -> Result<AppendReplyProto, RPCError<Types>> {
        let started = Instant::now();
        let response = self.call(wire::APPEND, body, self.network.append_timeout).await;
        self.append_bytes = match &response {
            Ok(_) => next_append_bytes(self.append_bytes, bytes, Some(started.elapsed())),
            Err(TransportError::Timeout) => next_append_bytes(self.append_bytes, bytes, None),
            Err(_) => self.append_bytes.min(PART_BYTES),
        };
        Ok(AppendReplyProto::decode(response?).map_err(WireError::from)?)
    }

    /// Sends the next part of a snapshot, with retries, and returns the peer's vote.
    async fn send_part(&self, parts: &mut Parts) -> Result<Vote, RPCError<Types>> {
        let mut attempts = 1;
        loop {
            // An error from the state machine itself would stop Raft. This one makes it back off.
            if !self.network.machine.may_send_snapshot() {
                return Err(TransportError::Unreachable("the state is withheld".to_owned()).into());
            }
            let part = parts.current();
            let timeout = if part.is_last { parts.install_time() } else { PART_STALL };
            match self.rpc::<VoteReplyProto>(wire::SNAPSHOT, &part, timeout).await {
                Ok(reply) => {
                    parts.advance(&part);
                    return Ok(wire::read_vote(reply.vote)?);
                }
                Err(error) if attempts == PART_MAX_ATTEMPTS => return Err(error),
                Err(error) => {
                    tracing::debug!(
                        %error,
                        offset = part.offset,
                        to = %self.target,
                        "retrying snapshot part"
                    );
                }
            }
            // A link that stalls is closed, so the error need not be a timeout.
            parts.shrink(&part);
            attempts += 1;
            tokio::time::sleep(PART_RETRY_DELAY).await;
        }
    }

    async fn vote_rpc(
        &self,
        kind: u32,
        rpc: VoteRequest<Types>,
        timeout: Duration,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let body = VoteRequestProto {
            vote: Some(wire::vote(&rpc.vote)),
            last: rpc.last_log_id.as_ref().map(wire::log_id),
            transfer: rpc.leadership_transfer_from.as_ref().map(wire::vote),
            history: Some(self.network.history.lock().clone()),
        };
        let reply: VoteReplyProto = self.rpc(kind, &body, timeout).await?;
        let vote = wire::read_vote(reply.vote)?;
        Ok(VoteResponse::new(vote, reply.last.map(wire::read_log_id), reply.granted))
    }
}

/// The responses to a stream of appends.
type AppendResults<'s> = BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>;

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = SnapshotData;

    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'_, Result<AppendResults<'_>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        stream_append_sequential::<Types, _, _>(self, piggyback_commits(input), option)
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        if let Some(committed) = rpc.leader_commit.as_ref().map(|id| id.index)
            && self.network.announced_commit.fetch_max(committed, Ordering::AcqRel) < committed
            && let Some(position) = self.network.log.position(&self.network.history, committed)
        {
            self.network.machine.before_commit_broadcast(position);
        }
        let sent_at = Instant::now();
        let (applied, epoch, history) = {
            let history = self.network.history.lock();
            let epoch = history.epochs.last().copied();
            let is_needed = self.accepted.take() != epoch;
            (history.log_index(), epoch, is_needed.then(|| history.clone()))
        };
        let acked =
            self.network.progress.lock().get(&self.target).and_then(|progress| progress.acked);
        let acked = acked.filter(|(vote, _)| *vote == rpc.vote).map(|(_, index)| index);
        // openraft sends the rest once this prefix is acknowledged.
        let entries = take_within_bytes(rpc.entries.into_iter(), self.append_bytes);
        let body = AppendProto {
            vote: Some(wire::vote(&rpc.vote)),
            prev: rpc.prev_log_id.as_ref().map(wire::log_id),
            entries: entries.iter().map(wire::entry).collect(),
            commit: rpc.leader_commit.as_ref().map(wire::log_id),
            history,
            is_prev_acked: acked.is_some() && rpc.prev_log_id.map(|id| id.index) <= acked,
        };
        let bytes = entries.iter().map(size).sum();
        let reply = self.send_append(&body, bytes).await?;
        self.accepted = epoch;
        Ok(match reply.kind {
            0 => {
                let last_id = entries.last().map(|entry| entry.log_id).or(rpc.prev_log_id);
                let last = last_id.map(|id| id.index);
                let mut all = self.network.progress.lock();
                let progress = all.entry(self.target).or_default();
                progress.acked = last.max(acked).map(|index| (rpc.vote, index));
                if last >= Some(applied) {
                    progress.caught_up_at = progress.caught_up_at.max(Some(sent_at));
                }
                Ok(last_id)
            }
            // openraft would treat this as fatal. The voter abandons its log.
            2 if body.is_prev_acked => {
                let reason = "voter lost entries that it had acknowledged".to_owned();
                return Err(TransportError::Unreachable(reason).into());
            }
            2 if let Some(log_id) = rpc.prev_log_id => {
                Err(AppendError::Conflict { log_id, hint: None })
            }
            _ => Err(AppendError::HigherVote(wire::read_vote(reply.vote)?)),
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.vote_rpc(wire::VOTE, rpc, option.soft_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.vote_rpc(wire::PRE_VOTE, rpc, option.soft_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: GroupSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let send = async {
            let mut parts = Parts::new(&vote, &snapshot);
            loop {
                let peer_vote = self.send_part(&mut parts).await?;
                if peer_vote > vote || parts.is_finished() {
                    return Ok(SnapshotResponse::new(peer_vote));
                }
            }
        };
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => sent,
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let from = *req.from_leader();
        let last = req.last_log_id().copied();
        let body = TransferProto {
            from: Some(wire::vote(&from)),
            to: *req.to_node_id(),
            last: last.as_ref().map(wire::log_id),
        };
        let reply: TransferReplyProto = self.rpc(wire::TRANSFER, &body, option.soft_ttl()).await?;
        Ok(match (reply.vote, reply.flushed) {
            (None, None) => Ok(()),
            (Some(vote), _) => {
                let actual = wire::read_vote(Some(vote))?;
                Err(TransferLeaderError::VoteChanged { expected: from, actual })
            }
            (None, Some(flushed)) => {
                let actual = flushed.last.map(wire::read_log_id);
                Err(TransferLeaderError::LogNotFlushed { expected: last, actual })
            }
        })
    }
}

/// Returns the size limit that follows `limit`, after an append with `sent` bytes of entries.
/// `elapsed` is `None` if it timed out. Only a recent large append justifies a large limit.
fn next_append_bytes(limit: usize, sent: usize, elapsed: Option<Duration>) -> usize {
    match elapsed {
        _ if sent == 0 => limit.min(PART_BYTES),
        Some(elapsed) if elapsed < APPEND_TIME => (2 * sent).max((2 * limit).min(PART_BYTES)),
        Some(elapsed) if elapsed < 2 * APPEND_TIME => limit,
        _ => sent / 2,
    }
}

/// Splits a snapshot into one or more parts, whose size follows what the link can carry.
struct Parts {
    /// The fields that all parts share.
    head: SnapshotProto,
    /// The chunks that the peer has not acknowledged, and the index of the first one.
    remaining: VecDeque<Bytes>,
    offset: u64,
    total_bytes: usize,
    /// The size limit of the current part. It has at least one chunk regardless.
    bytes_max: usize,
}

impl Parts {
    fn new(vote: &Vote, snapshot: &GroupSnapshot) -> Self {
        let head = SnapshotProto {
            vote: Some(wire::vote(vote)),
            last: snapshot.meta.last_log_id.as_ref().map(wire::log_id),
            membership: Some(wire::stored_membership(&snapshot.meta.last_membership)),
            time: snapshot.snapshot.time(),
            history: Some(snapshot.snapshot.history.clone()),
            ..SnapshotProto::default()
        };
        let chunks = snapshot.snapshot.chunks();
        let total_bytes = chunks.iter().map(Bytes::len).sum();
        Self { head, remaining: chunks.into(), offset: 0, total_bytes, bytes_max: PART_BYTES }
    }

    /// Returns the part to send now.
    fn current(&self) -> SnapshotProto {
        let mut part = SnapshotProto { offset: self.offset, ..self.head.clone() };
        let mut bytes = 0;
        for chunk in &self.remaining {
            bytes += chunk.len();
            if bytes > self.bytes_max && !part.chunks.is_empty() {
                break;
            }
            part.chunks.push(chunk.clone());
        }
        part.is_last = part.chunks.len() == self.remaining.len();
        part
    }

    /// Records that the peer has acknowledged the current part.
    fn advance(&mut self, part: &SnapshotProto) {
        self.remaining.drain(..part.chunks.len());
        self.offset += part.chunks.len() as u64;
        self.bytes_max = (self.bytes_max + PART_GROWTH_BYTES).min(PART_BYTES);
    }

    /// Records that the current part has failed.
    fn shrink(&mut self, part: &SnapshotProto) {
        self.bytes_max = part.chunks.iter().map(Bytes::len).sum::<usize>() / 2;
    }

    /// Returns true if no chunk remains. An empty snapshot still needs one part.
    fn is_finished(&self) -> bool {
        self.remaining.is_empty()
    }

    fn install_time(&self) -> Duration {
        let parts = u32::try_from(self.total_bytes / PART_BYTES).unwrap_or(u32::MAX);
        INSTALL_TIME + INSTALL_TIME_PER_PART * parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{History, receive::SnapshotReceiver, types::SnapshotMeta};

    #[test]
    fn appends_follow_the_speed_of_the_link() {
        // Sizes are in KiB, and times in seconds.
        for (case, limit, sent, elapsed, expected) in [
            ("a fast link", 256, 250, Some(0), 500),
            ("a slow link", 256, 250, Some(3), 256),
            ("a slower link", 256, 250, Some(9), 125),
            ("a timeout", 256, 250, None, 125),
            ("a timeout of a small append", 256, 2, None, 1),
            ("recovery", 16, 1, Some(0), 32),
            ("recovery from one entry", 1, 56, Some(0), 112),
            ("the member has caught up", 2_048, 1, Some(0), 256),
            ("no entries", 64, 0, None, 64),
        ] {
            let next = next_append_bytes(limit << 10, sent << 10, elapsed.map(Duration::from_secs));
            assert_eq!(next, expected << 10, "{case}");
        }
    }

    #[test]
    fn snapshot_round_trips_through_parts() {
        for sizes in [
            vec![],
            vec![0],
            vec![48 << 10; 40],
            vec![1; 3],
            vec![400 << 10, 1, 400 << 10],
            vec![0, 0, 300 << 10],
        ] {
            let chunks: Vec<Bytes> = sizes
                .iter()
                .enumerate()
                .map(|(n, size)| vec![u8::try_from(n).unwrap(); *size].into())
                .collect();
            let snapshot = SnapshotData::received(chunks.clone(), 77, History::default());
            let snapshot = GroupSnapshot { meta: SnapshotMeta::default(), snapshot };
            let vote = Vote::new_committed(3, 1);
            let mut receiver = SnapshotReceiver::default();
            let mut parts = Parts::new(&vote, &snapshot);
            let assembled = loop {
                let part = parts.current();
                assert_eq!(part.time, 77);
                assert!(part.chunks.len() <= 1 || part.encoded_len() < PART_BYTES + 1_024);
                parts.advance(&part);
                let assembled = receiver.push_part(part).unwrap();
                if parts.is_finished() {
                    break assembled;
                }
                assert_eq!(assembled, None);
            };
            assert_eq!(assembled, Some(chunks));
        }
    }
}
