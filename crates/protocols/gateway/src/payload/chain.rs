//! The chain of chunk signatures.

use core::fmt;

use aws_lc_rs::digest::Digest;

use super::invalid;
use crate::{Error, SignedString};

/// Maximum number of chunks in a [`Batch`]. The last batch may also include the trailer.
pub const BATCH_CHUNKS_MAX: usize = 1024;
const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The SHA-256 hash of a chunk or the trailer, and its unverified signature.
struct Link {
    hash: [u8; 32],
    signature: [u8; 32],
}

impl Link {
    fn new(digest: &Digest, signature: [u8; 32]) -> Self {
        Self { hash: digest.as_ref().try_into().unwrap_or_default(), signature }
    }
}

/// Consecutive signatures that a node must verify with the request's signing key.
#[must_use]
pub struct Batch {
    /// The second and third line of every string to sign.
    time_and_scope: String,
    previous: [u8; 32],
    chunks: Vec<Link>,
    trailer: Option<Link>,
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batch").field("chunks", &self.chunks.len()).finish_non_exhaustive()
    }
}

impl Batch {
    /// Returns the strings to sign and their signatures. All of them must be valid.
    pub fn signatures(&self) -> impl Iterator<Item = SignedString> {
        let chunks = self.chunks.iter().map(|link| (link, false));
        let mut previous = self.previous;
        chunks.chain(self.trailer.iter().map(|link| (link, true))).map(move |(link, is_trailer)| {
            let before = hex::encode(std::mem::replace(&mut previous, link.signature));
            let (scope, hash) = (&self.time_and_scope, hex::encode(link.hash));
            let string_to_sign = if is_trailer {
                format!("AWS4-HMAC-SHA256-TRAILER\n{scope}\n{before}\n{hash}")
            } else {
                format!("AWS4-HMAC-SHA256-PAYLOAD\n{scope}\n{before}\n{EMPTY_SHA256}\n{hash}")
            };
            SignedString { string_to_sign, signature: link.signature.to_vec() }
        })
    }

    /// Starts a chain at the request's own signature.
    pub(super) fn first(seed: Option<&SignedString>) -> Result<Self, Error> {
        let unsigned = || invalid("a body with signed chunks requires Signature Version 4");
        let seed = seed.ok_or_else(unsigned)?;
        let (_algorithm, rest) = seed.string_to_sign.split_once('\n').ok_or_else(unsigned)?;
        let (time_and_scope, _hash) = rest.rsplit_once('\n').ok_or_else(unsigned)?;
        let signature = seed.signature.as_slice().try_into().map_err(|_| unsigned())?;
        Ok(Self::after(time_and_scope, signature))
    }

    fn after(time_and_scope: &str, previous: [u8; 32]) -> Self {
        let time_and_scope = time_and_scope.to_owned();
        Self { time_and_scope, previous, chunks: Vec::new(), trailer: None }
    }

    pub(super) fn push_chunk(&mut self, hash: &Digest, signature: [u8; 32]) {
        self.chunks.push(Link::new(hash, signature));
    }

    pub(super) fn push_trailer(&mut self, hash: &Digest, signature: [u8; 32]) {
        self.trailer = Some(Link::new(hash, signature));
    }

    pub(super) fn last_signature(&self) -> [u8; 32] {
        self.trailer.as_ref().or(self.chunks.last()).map_or(self.previous, |link| link.signature)
    }

    /// Takes the signatures if the batch is full or the body has ended, and continues the chain.
    pub(super) fn take(&mut self, is_end: bool) -> Option<Self> {
        let is_empty = self.chunks.is_empty() && self.trailer.is_none();
        (self.chunks.len() >= BATCH_CHUNKS_MAX || (is_end && !is_empty)).then(|| {
            let next = Self::after(&self.time_and_scope, self.last_signature());
            std::mem::replace(self, next)
        })
    }
}
