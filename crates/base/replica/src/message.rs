//! The gossip protocol's messages and their encoding.

use core::time::Duration;

use bytes::Bytes;
use prost::Message as _;

use crate::{Clock, Exchange, Frame, GroupId, Origin, Weight};

/// The size of a page. Kept small so that it does not delay other traffic on its connection.
pub(crate) const PAGE_BYTES: usize = 256 << 10;
/// Pages sent per request. With only one, a catch-up would advance one page per round trip.
pub(crate) const PAGES_PER_RESPONSE: usize = 4;
pub(crate) const RESPONSE_BYTES: usize = PAGES_PER_RESPONSE * PAGE_BYTES;

mod convert;
pub(crate) mod wire;

use convert::{
    digests, exchange, frame, positions, read_digests, read_exchange, read_frame, read_positions,
};

/// A message between two replicas.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// A newly committed frame.
    Push {
        /// The frame.
        frame: Frame,
        /// 0 if the receiver should relay the frame, otherwise 1.
        hops: u32,
    },
    /// The sender's replication progress.
    Digest {
        /// The sender's merged positions.
        merged: Clock,
        /// The sender's published positions.
        published: Clock,
        /// The sender's state digest of each group at its published position.
        digests: Vec<(GroupId, [u8; 32])>,
        /// Set in a cluster with hubs.
        exchange: Option<Box<Exchange>>,
    },
    /// A request for the writes of `origin` after `after`.
    Pull {
        /// The requested origin.
        origin: Origin,
        /// The sender has, or has been sent, everything up to this position.
        after: u64,
        /// The sender does not need tombstones collected up to here. If this is below the
        /// receiver's floor, it must send a full state.
        base: u64,
        /// Echoed in the replies.
        nonce: u64,
    },
    /// One page of a pull. It is complete only together with all later pages.
    PullReply {
        /// The nonce of the request. Pages combine only within one request or consecutive ones.
        nonce: u64,
        /// Identifies the response. A duplicated request gets two responses from different states,
        /// whose pages must not be mixed.
        response_id: u64,
        /// The page.
        frame: Frame,
        /// The sender's stored position, durable or not, when the page was built. The page may omit
        /// keys overwritten up to here. Also the base of a full state that starts with this page.
        cut: u64,
        /// The continuation after this page.
        next: Continuation,
        /// True if this response starts a full state, which replaces the receiver's copy of the
        /// origin.
        replaces: bool,
    },
    /// Acknowledges that the sender has published new positions.
    Ack {
        /// The positions that advanced.
        published: Clock,
        /// The sender's state digest of each group that advanced.
        digests: Vec<(GroupId, [u8; 32])>,
    },
    /// A liveness and round-trip time check.
    Ping {
        /// Echoed in the pong.
        nonce: u64,
    },
    /// The response to a ping.
    Pong {
        /// The nonce of the ping.
        nonce: u64,
    },
    /// A request for the current positions of Raft groups.
    Probe {
        /// Echoed in the response.
        nonce: u64,
        /// Groups in which the receiver votes.
        groups: Vec<GroupId>,
    },
    /// The response to a probe: positions that a quorum confirmed after the probe arrived.
    Echo {
        /// The nonce of the probe.
        nonce: u64,
        /// The position of each group that could be confirmed.
        positions: Vec<(Origin, u64)>,
        /// The time from the arrival of the probe to the start of the confirmation. It only
        /// affects when the next probe is sent.
        queued: Duration,
    },
    /// A packet of the SWIM failure detector.
    Swim(Bytes),
}

/// Indicates what follows a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuation {
    /// Nothing: the page reaches the sender's cut.
    Done,
    /// Another page, without a further request.
    Follows,
    /// Another page, once it is requested.
    OnRequest,
}

/// The error for a malformed message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed gossip message: {0}")]
pub struct DecodeError(pub(crate) String);

impl From<prost::DecodeError> for DecodeError {
    fn from(e: prost::DecodeError) -> Self {
        Self(e.to_string())
    }
}

impl Continuation {
    fn to_wire(self) -> u32 {
        match self {
            Self::Done => 0,
            Self::Follows => 1,
            Self::OnRequest => 2,
        }
    }

    fn from_wire(number: u32) -> Result<Self, DecodeError> {
        match number {
            0 => Ok(Self::Done),
            1 => Ok(Self::Follows),
            2 => Ok(Self::OnRequest),
            other => Err(DecodeError(format!("unknown continuation {other}"))),
        }
    }
}

impl Message {
    /// Returns true if the message concerns a node-local log. Drivers handle those before any group
    /// traffic.
    pub fn is_urgent(&self) -> bool {
        match self {
            Self::Push { frame, .. } | Self::PullReply { frame, .. } => {
                frame.origin.group().is_none()
            }
            Self::Pull { origin, .. } => origin.group().is_none(),
            Self::Ack { published, .. } => published.iter().any(|(o, _)| o.group().is_none()),
            _ => false,
        }
    }

    /// Returns how much of a driver turn's budget the message uses. A pull uses a whole turn.
    pub fn weight(&self) -> Weight {
        match self {
            Self::Push { frame, .. } | Self::PullReply { frame, .. } => frame.weight(),
            Self::Pull { .. } => Weight { records: 0, bytes: RESPONSE_BYTES },
            _ => Weight::default(),
        }
    }

    /// Encodes the message deterministically.
    pub fn encode(&self) -> Bytes {
        let mut proto = wire::Message::default();
        match self {
            Self::Push { frame: f, hops } => {
                (proto.kind, proto.frame, proto.hops) = (1, Some(frame(f)), *hops);
            }
            Self::Digest { merged, published, digests: d, exchange: e } => {
                proto.exchange = e.as_deref().map(exchange);
                (proto.kind, proto.merged, proto.published, proto.digests) =
                    (2, positions(merged.iter()), positions(published.iter()), digests(d));
            }
            Self::Pull { origin, after, base, nonce } => {
                (proto.kind, proto.base, proto.nonce) = (3, *base, *nonce);
                proto.merged = positions(core::iter::once((*origin, *after)));
            }
            Self::PullReply { nonce, response_id, frame: f, cut, next, replaces } => {
                proto.response_id = *response_id;
                (proto.kind, proto.nonce, proto.frame, proto.base) =
                    (4, *nonce, Some(frame(f)), *cut);
                (proto.next, proto.replaces) = (next.to_wire(), *replaces);
            }
            Self::Ack { published, digests: d } => {
                (proto.kind, proto.published, proto.digests) =
                    (5, positions(published.iter()), digests(d));
            }
            Self::Ping { nonce } => (proto.kind, proto.nonce) = (6, *nonce),
            Self::Pong { nonce } => (proto.kind, proto.nonce) = (7, *nonce),
            Self::Probe { nonce, groups } => {
                (proto.kind, proto.nonce, proto.groups) =
                    (8, *nonce, groups.iter().map(|g| g.0).collect());
            }
            Self::Echo { nonce, positions: p, queued } => {
                proto.queued_micros = u64::try_from(queued.as_micros()).unwrap_or(u64::MAX);
                (proto.kind, proto.nonce, proto.merged) = (9, *nonce, positions(p.iter().copied()));
            }
            Self::Swim(packet) => (proto.kind, proto.packet) = (10, packet.clone()),
        }
        proto.encode_to_vec().into()
    }

    /// Decodes an untrusted message. Its memory use is bounded by the input size, which the
    /// transport limits.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let proto = wire::Message::decode(bytes)?;
        let merged = read_positions(&proto.merged)?;
        let published = read_positions(&proto.published)?.into_iter().collect();
        let digests = read_digests(&proto.digests)?;
        Ok(match proto.kind {
            1 => Self::Push { frame: read_frame(proto.frame)?, hops: proto.hops },
            2 => Self::Digest {
                merged: merged.into_iter().collect(),
                published,
                digests,
                exchange: proto.exchange.map(read_exchange).transpose()?.map(Box::new),
            },
            3 => match merged.as_slice() {
                [(origin, after)] => Self::Pull {
                    origin: *origin,
                    after: *after,
                    base: proto.base,
                    nonce: proto.nonce,
                },
                _ => return Err(DecodeError("a pull must name exactly one origin".to_owned())),
            },
            4 => Self::PullReply {
                nonce: proto.nonce,
                response_id: proto.response_id,
                frame: read_frame(proto.frame)?,
                cut: proto.base,
                next: Continuation::from_wire(proto.next)?,
                replaces: proto.replaces,
            },
            5 => Self::Ack { published, digests },
            6 => Self::Ping { nonce: proto.nonce },
            7 => Self::Pong { nonce: proto.nonce },
            8 => Self::Probe {
                nonce: proto.nonce,
                groups: proto.groups.into_iter().map(GroupId).collect(),
            },
            9 => Self::Echo {
                nonce: proto.nonce,
                positions: merged,
                queued: Duration::from_micros(proto.queued_micros),
            },
            10 => Self::Swim(proto.packet),
            other => return Err(DecodeError(format!("unknown kind {other}"))),
        })
    }
}

#[cfg(test)]
mod tests;
