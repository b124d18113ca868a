//! The gossip protocol's messages and their encoding.

use bytes::Bytes;
use prost::Message as _;

use crate::{Clock, Exchange, Frame, GroupId, Origin, Weight};

/// The size of a page, unless the request asks for less.
pub(crate) const PAGE_BYTES: usize = 256 << 10;
/// The smallest size that a request can ask for.
pub(crate) const PAGE_BYTES_MIN: usize = 8 << 10;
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
        /// 0 if the receiver should relay the frame, otherwise 1. Only node-local frames are
        /// relayed.
        hops: u32,
    },
    /// The sender's replication progress. This is the only periodic message.
    Digest {
        /// The sender's merged positions.
        merged: Clock,
        /// The sender's published positions.
        published: Clock,
        /// The sender's state digest of each group at its published position.
        digests: Vec<(GroupId, [u8; 32])>,
        /// The sender's requests, and its responses to the receiver's.
        exchange: Box<Exchange>,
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
        /// The preferred size of a page. The receiver keeps it within its own limits.
        page_bytes: u32,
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
            Self::Digest { .. } => false,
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
                proto.exchange = Some(exchange(e));
                (proto.kind, proto.merged, proto.published, proto.digests) =
                    (2, positions(merged.iter()), positions(published.iter()), digests(d));
            }
            Self::Pull { origin, after, base, nonce, page_bytes } => {
                proto.page_bytes = *page_bytes;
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
                exchange: Box::new(read_exchange(proto.exchange.unwrap_or_default())?),
            },
            3 => match merged.as_slice() {
                [(origin, after)] => Self::Pull {
                    origin: *origin,
                    after: *after,
                    base: proto.base,
                    nonce: proto.nonce,
                    page_bytes: proto.page_bytes,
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
            other => return Err(DecodeError(format!("unknown kind {other}"))),
        })
    }
}

#[cfg(test)]
mod tests;
