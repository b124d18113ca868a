//! Encoding of a decoded body for the upstream.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header::CONTENT_ENCODING};

use super::{
    checksum::{Algorithm, Checksum},
    headers::{DECODED_LENGTH, Framing, TRAILER},
};
use crate::syntax::CONTENT_SHA256;

/// The size of every chunk but the last. It is fixed, so that the encoded length is known in
/// advance. A store buffers each chunk, and `MinIO` accepts at most 16 MiB.
const CHUNK_BYTES: u64 = 1 << 20;

/// Passes data through, or encodes it as `aws-chunked` so that a checksum can follow it.
#[derive(Debug, Default)]
pub struct Encoder {
    is_chunked: bool,
    /// The number of bytes after the current chunk.
    remaining: u64,
    /// The number of bytes that the current chunk still needs.
    in_chunk: u64,
}

fn chunk_header(size: u64) -> String {
    format!("{size:x}\r\n")
}

fn trailer(algorithm: Algorithm, value: &str) -> String {
    format!("0\r\n{}:{value}\r\n\r\n", algorithm.header())
}

impl Encoder {
    /// Describes the body in `headers`. If `keeps_trailer` is false, a trailer is dropped.
    pub(crate) fn new(framing: &Framing, keeps_trailer: bool, headers: &mut HeaderMap) -> Self {
        framing.apply(headers);
        let Some(algorithm) = framing.algorithm.filter(|_| framing.has_trailer && keeps_trailer)
        else {
            return Self::default();
        };
        let length = framing.content_length();
        let overhead = |size| if size == 0 { 0 } else { chunk_header(size).len() as u64 + 2 };
        let added = length / CHUNK_BYTES * overhead(CHUNK_BYTES)
            + overhead(length % CHUNK_BYTES)
            + trailer(algorithm, &algorithm.compute(b"")).len() as u64;
        headers.insert("content-length", length.saturating_add(added).into());
        headers.insert(DECODED_LENGTH, length.into());
        headers.insert(TRAILER, HeaderValue::from_static(algorithm.header()));
        let form = HeaderValue::from_static("STREAMING-UNSIGNED-PAYLOAD-TRAILER");
        headers.insert(CONTENT_SHA256, form);
        // Garage accepts this coding only in the first position.
        let others = headers.get(CONTENT_ENCODING).map(HeaderValue::as_bytes);
        let codings = others.map(|others| [b"aws-chunked,", others].concat());
        let codings = codings.and_then(|codings| HeaderValue::from_bytes(&codings).ok());
        headers
            .insert(CONTENT_ENCODING, codings.unwrap_or(HeaderValue::from_static("aws-chunked")));
        Self { is_chunked: true, remaining: length, in_chunk: 0 }
    }

    /// Returns the pieces to send for a [`Step::Data`](super::Step::Data). Data is not copied.
    pub fn encode(&mut self, mut data: Bytes) -> Vec<Bytes> {
        if !self.is_chunked {
            return vec![data];
        }
        let mut pieces = Vec::new();
        while !data.is_empty() && (self.in_chunk > 0 || self.remaining > 0) {
            if self.in_chunk == 0 {
                self.in_chunk = self.remaining.min(CHUNK_BYTES);
                self.remaining -= self.in_chunk;
                pieces.push(chunk_header(self.in_chunk).into());
            }
            let size = usize::try_from(self.in_chunk).unwrap_or(usize::MAX).min(data.len());
            pieces.push(data.split_to(size));
            self.in_chunk -= size as u64;
            if self.in_chunk == 0 {
                pieces.push(Bytes::from_static(b"\r\n"));
            }
        }
        pieces
    }

    /// Returns the end of the body, given the checksum in [`Step::Done`](super::Step::Done).
    pub fn finish(&self, checksum: Option<&Checksum>) -> Option<Bytes> {
        let Checksum { algorithm, value } = checksum.filter(|_| self.is_chunked)?;
        Some(trailer(*algorithm, value).into())
    }
}
