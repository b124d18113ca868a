//! The body of a rebuilt request.

use bytes::Bytes;

/// The body of a request to the upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpstreamBody {
    /// These bytes, which can be empty. The client's body must not be sent.
    Full(Bytes),
    /// The client's S3 payload, as returned by a [`Decoder`](crate::payload::Decoder).
    Stream,
}

impl From<Bytes> for UpstreamBody {
    fn from(bytes: Bytes) -> Self {
        Self::Full(bytes)
    }
}
