//! Protobuf encoding of Raft messages and log rows. Fields are append-only.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::{EmptyNode, EntryPayload};
use prost::Message;
use tidegate_replica::{GroupId, RaftId};

use crate::history::History;
use crate::types::{
    ENTRY_COMMANDS_MAX, Entry, LeaderId, LogId, Membership, Payload, SnapshotMeta,
    StoredMembership, Vote,
};

/// A Raft message as passed to the transport.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftMessage {
    /// The destination Raft group.
    pub group: GroupId,
    /// The log that the message is for.
    pub recipient: RaftId,
    /// The generation of the Raft group.
    pub generation: u32,
    /// The RPC type.
    pub kind: u32,
    /// The encoded request.
    pub body: Bytes,
}

pub(crate) const APPEND: u32 = 1;
pub(crate) const VOTE: u32 = 2;
pub(crate) const PRE_VOTE: u32 = 3;
pub(crate) const SNAPSHOT: u32 = 4;
pub(crate) const TRANSFER: u32 = 5;

/// A malformed message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed Raft message: {0}")]
pub(crate) struct WireError(String);

impl From<prost::DecodeError> for WireError {
    fn from(e: prost::DecodeError) -> Self {
        Self(e.to_string())
    }
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct LogIdProto {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) node: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct VoteProto {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) node: u64,
    #[prost(bool, tag = "3")]
    pub(crate) committed: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct NodeSetProto {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) nodes: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct MembershipProto {
    #[prost(message, repeated, tag = "1")]
    configs: Vec<NodeSetProto>,
    #[prost(uint64, repeated, tag = "2")]
    nodes: Vec<u64>,
    #[prost(message, optional, tag = "3")]
    log_id: Option<LogIdProto>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct EntryProto {
    #[prost(message, optional, tag = "1")]
    pub(crate) log_id: Option<LogIdProto>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) commands: Vec<Bytes>,
    #[prost(uint64, tag = "3")]
    pub(crate) time: u64,
    #[prost(message, optional, tag = "4")]
    pub(crate) membership: Option<MembershipProto>,
    #[prost(bool, tag = "5")]
    pub(crate) resets_time: bool,
    /// In the store only: the number of further rows, which have the rest of the command.
    #[prost(uint64, tag = "6")]
    pub(crate) rows_after: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct AppendProto {
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<VoteProto>,
    #[prost(message, optional, tag = "2")]
    pub(crate) prev: Option<LogIdProto>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) entries: Vec<EntryProto>,
    #[prost(message, optional, tag = "4")]
    pub(crate) commit: Option<LogIdProto>,
    /// The leader's history. Sent until the follower has accepted its latest epoch.
    #[prost(message, optional, tag = "5")]
    pub(crate) history: Option<History>,
    /// True if the recipient has acknowledged `prev` to this leader.
    #[prost(bool, tag = "6")]
    pub(crate) is_prev_acked: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct AppendReplyProto {
    /// 0 success, 2 conflict, 3 higher vote.
    #[prost(uint32, tag = "1")]
    pub(crate) kind: u32,
    #[prost(message, optional, tag = "3")]
    pub(crate) vote: Option<VoteProto>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct VoteRequestProto {
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<VoteProto>,
    #[prost(message, optional, tag = "2")]
    pub(crate) last: Option<LogIdProto>,
    /// The vote of the leader that is handing over to the candidate, if any.
    #[prost(message, optional, tag = "3")]
    pub(crate) transfer: Option<VoteProto>,
    /// The candidate's history.
    #[prost(message, optional, tag = "4")]
    pub(crate) history: Option<History>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct VoteReplyProto {
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<VoteProto>,
    #[prost(bool, tag = "2")]
    pub(crate) granted: bool,
    #[prost(message, optional, tag = "3")]
    pub(crate) last: Option<LogIdProto>,
}

/// Consecutive chunks of a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SnapshotProto {
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<VoteProto>,
    #[prost(message, optional, tag = "2")]
    pub(crate) last: Option<LogIdProto>,
    #[prost(message, optional, tag = "3")]
    pub(crate) membership: Option<MembershipProto>,
    /// The index of the first chunk in the snapshot.
    #[prost(uint64, tag = "4")]
    pub(crate) offset: u64,
    #[prost(bool, tag = "5")]
    pub(crate) is_last: bool,
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub(crate) chunks: Vec<Bytes>,
    /// The time of the last entry, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "7")]
    pub(crate) time: u64,
    /// The history of the log that produced the state.
    #[prost(message, optional, tag = "8")]
    pub(crate) history: Option<History>,
}

/// A request to transfer leadership to another voter.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TransferProto {
    #[prost(message, optional, tag = "1")]
    pub(crate) from: Option<VoteProto>,
    #[prost(uint64, tag = "2")]
    pub(crate) to: u64,
    #[prost(message, optional, tag = "3")]
    pub(crate) last: Option<LogIdProto>,
}

/// The response to a leadership transfer. Empty on success.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TransferReplyProto {
    /// Set if the voter's vote has changed.
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<VoteProto>,
    /// Set if the voter's log is not up to date.
    #[prost(message, optional, tag = "2")]
    pub(crate) flushed: Option<FlushedProto>,
}

/// The last durable log entry.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct FlushedProto {
    #[prost(message, optional, tag = "1")]
    pub(crate) last: Option<LogIdProto>,
}

/// The persisted position of a state machine.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AppliedProto {
    #[prost(message, optional, tag = "1")]
    pub(crate) last: Option<LogIdProto>,
    #[prost(message, optional, tag = "2")]
    pub(crate) membership: Option<MembershipProto>,
    #[prost(uint64, tag = "3")]
    pub(crate) time: u64,
    #[prost(message, optional, tag = "4")]
    pub(crate) history: Option<History>,
}

pub(crate) fn log_id(id: &LogId) -> LogIdProto {
    LogIdProto { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
}

pub(crate) fn read_log_id(proto: LogIdProto) -> LogId {
    LogId::new(LeaderId { term: proto.term, node_id: proto.node }, proto.index)
}

pub(crate) fn vote(vote: &Vote) -> VoteProto {
    VoteProto { term: vote.leader_id.term, node: vote.leader_id.node_id, committed: vote.committed }
}

pub(crate) fn read_vote(proto: Option<VoteProto>) -> Result<Vote, WireError> {
    let proto = proto.ok_or_else(|| WireError("missing vote".to_owned()))?;
    let mut vote = Vote::new(proto.term, proto.node);
    vote.committed = proto.committed;
    Ok(vote)
}

fn membership(m: &Membership) -> MembershipProto {
    MembershipProto {
        configs: m
            .get_joint_config()
            .iter()
            .map(|c| NodeSetProto { nodes: c.iter().copied().collect() })
            .collect(),
        nodes: m.nodes().map(|(n, _)| *n).collect(),
        log_id: None,
    }
}

fn read_membership(proto: &MembershipProto) -> Result<Membership, WireError> {
    let configs: Vec<BTreeSet<u64>> =
        proto.configs.iter().map(|c| c.nodes.iter().copied().collect()).collect();
    if configs.is_empty() {
        return Ok(Membership::default());
    }
    #[expect(clippy::zero_sized_map_values, reason = "required by openraft's API")]
    let nodes: BTreeMap<u64, EmptyNode> = proto.nodes.iter().map(|n| (*n, EmptyNode {})).collect();
    Membership::new(configs, nodes).map_err(|e| WireError(e.to_string()))
}

pub(crate) fn stored_membership(m: &StoredMembership) -> MembershipProto {
    MembershipProto { log_id: m.log_id().as_ref().map(log_id), ..membership(m.membership()) }
}

pub(crate) fn read_stored_membership(
    proto: Option<&MembershipProto>,
) -> Result<StoredMembership, WireError> {
    match proto {
        None => Ok(StoredMembership::default()),
        Some(proto) => {
            Ok(StoredMembership::new(proto.log_id.map(read_log_id), read_membership(proto)?))
        }
    }
}

pub(crate) fn entry(entry: &Entry) -> EntryProto {
    let mut proto = EntryProto { log_id: Some(log_id(&entry.log_id)), ..EntryProto::default() };
    match &entry.payload {
        EntryPayload::Blank => {}
        EntryPayload::Normal(payload) => {
            proto.commands.clone_from(&payload.commands);
            proto.time = payload.time;
            proto.resets_time = payload.resets_time;
        }
        EntryPayload::Membership(m) => proto.membership = Some(membership(m)),
    }
    proto
}

pub(crate) fn read_entry(proto: EntryProto) -> Result<Entry, WireError> {
    let log_id =
        read_log_id(proto.log_id.ok_or_else(|| WireError("entry has no log ID".to_owned()))?);
    let EntryProto { commands, time, resets_time, membership, .. } = proto;
    if commands.len() > ENTRY_COMMANDS_MAX {
        return Err(WireError(format!("entry has {} commands", commands.len())));
    }
    let payload = match membership {
        _ if !commands.is_empty() => EntryPayload::Normal(Payload { time, resets_time, commands }),
        Some(m) => EntryPayload::Membership(read_membership(&m)?),
        None => EntryPayload::Blank,
    };
    Ok(Entry { log_id, payload })
}

impl SnapshotProto {
    pub(crate) fn meta(&self) -> Result<SnapshotMeta, WireError> {
        Ok(SnapshotMeta {
            last_log_id: self.last.map(read_log_id),
            last_membership: read_stored_membership(self.membership.as_ref())?,
        })
    }
}
