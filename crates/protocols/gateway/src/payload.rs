//! Decoding and verification of S3 request bodies, in constant memory.
//!
//! The caller calls [`Decoder::step`] in a loop and acts on each [`Step`]. On any error it must
//! abort the upstream request, without ending its body.
//!
//! # The upstream never has a complete, unverified request
//!
//! The upstream request declares its length, and its last bytes are withheld until every hash,
//! checksum and signature is confirmed. The request's head is released only with the first bytes,
//! so an empty body is verified before the upstream is contacted. This protects only operations
//! that read the whole body before they take effect. For others, collect the body first.
//!
//! # Every chunk signature is verified
//!
//! A chunk's signature covers its data and the previous *signature*. The gateway cannot compute
//! signatures, so it has to use the previous one as presented. Verifying only the last would
//! therefore accept a body in which earlier data was replaced and its signature kept.
//!
//! Verification can be deferred, however, because the end of the body is withheld. The decoder
//! keeps 64 bytes per chunk and returns a [`Batch`] every [`BATCH_CHUNKS_MAX`] chunks and at the
//! end. With the usual 64 KiB chunks, that is one RPC per 64 MiB.

mod chain;
mod checksum;
mod chunked;
mod encoder;
mod headers;

use core::fmt;

use bytes::Bytes;
use http::request::Parts;

use crate::{Error, ErrorKind, SignedString, syntax::invalid};
use checksum::Verifier;
use chunked::Chunked;
use headers::Declared;

pub use chain::{BATCH_CHUNKS_MAX, Batch};
pub use checksum::{Algorithm, Checksum};
pub use encoder::Encoder;
pub use headers::Framing;

/// The caller's next action.
#[derive(Debug)]
pub enum Step {
    /// The input is consumed. Read more of the client's body.
    NeedInput,
    /// Have a node verify the batch, then call [`Decoder::confirm`].
    Verify(Batch),
    /// Apply the framing to the upstream request, sign it and send its head. This step occurs once,
    /// before any data.
    Start(Framing),
    /// Send these bytes to the upstream.
    Data(Bytes),
    /// The body is verified and all of it has been returned. S3 repeats the checksum, if there was
    /// one, in its response.
    Done(Option<Checksum>),
}

enum State {
    Reading,
    /// The input has ended and passed all local checks.
    Checked(Option<Checksum>),
    Failed(Error),
}

/// A decoder for one request body.
pub struct Decoder {
    state: State,
    /// Present until [`Step::Start`] is returned.
    framing: Option<Framing>,
    /// Present if the body is `aws-chunked`.
    chunked: Option<Chunked>,
    verifier: Verifier,
    /// The number of decoded bytes that are still expected.
    remaining: u64,
    /// Decoded bytes that have not been returned. If `remaining` is zero, they end the body.
    held: Bytes,
    /// The last signature of the batch that awaits confirmation.
    unconfirmed: Option<[u8; 32]>,
}

impl fmt::Debug for Decoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder").field("remaining", &self.remaining).finish_non_exhaustive()
    }
}

impl Decoder {
    /// Creates a decoder from the normalized head and, unless it is anonymous, its signature.
    ///
    /// # Errors
    ///
    /// Fails if the headers that describe the body are missing, contradictory or unsupported.
    pub fn new(head: &Parts, seed: Option<&SignedString>) -> Result<Self, Error> {
        let Declared { framing, chunked, verifier } = Declared::parse(head, seed)?;
        Ok(Self {
            state: State::Reading,
            remaining: framing.content_length(),
            framing: Some(framing),
            chunked,
            verifier,
            held: Bytes::new(),
            unconfirmed: None,
        })
    }

    /// Returns the algorithm of the checksum that the request declares, until the body has ended.
    pub fn algorithm(&self) -> Option<Algorithm> {
        self.verifier.checksum.as_ref().map(|expected| expected.algorithm)
    }

    /// Consumes bytes from the front of `input` and returns the next action. `is_end` is true if no
    /// bytes follow `input`. Data is returned as slices of the input, without copying.
    ///
    /// # Errors
    ///
    /// Fails if the body is malformed or does not match its length, hash or checksum, or if a batch
    /// was not confirmed. After an error, every call returns that error.
    pub fn step(&mut self, input: &mut Bytes, is_end: bool) -> Result<Step, Error> {
        self.advance(input, is_end).inspect_err(|error| self.state = State::Failed(error.clone()))
    }

    /// Records that a node found every signature in `batch` valid for the request's credential.
    #[expect(clippy::needless_pass_by_value, reason = "a batch can be confirmed only once")]
    pub fn confirm(&mut self, batch: Batch) {
        self.unconfirmed.take_if(|last| *last == batch.last_signature());
    }

    fn advance(&mut self, input: &mut Bytes, is_end: bool) -> Result<Step, Error> {
        loop {
            let checked = match &self.state {
                State::Failed(error) => return Err(error.clone()),
                State::Checked(checksum) => Some(checksum.clone()),
                State::Reading => None,
            };
            if self.unconfirmed.is_some() {
                let message = "the signature of a chunk or the trailer does not match";
                return Err(Error::new(ErrorKind::SignatureDoesNotMatch, message));
            }
            if let Some(batch) = self.chunked.as_mut().and_then(|c| c.take_batch(checked.is_some()))
            {
                self.unconfirmed = Some(batch.last_signature());
                return Ok(Step::Verify(batch));
            }
            if checked.is_some() || (self.remaining > 0 && !self.held.is_empty()) {
                return Ok(match self.framing.take() {
                    Some(framing) => Step::Start(framing),
                    None if self.held.is_empty() => Step::Done(checked.flatten()),
                    None => Step::Data(std::mem::take(&mut self.held)),
                });
            }
            match (input.is_empty(), is_end) {
                (false, _) => self.read(input)?,
                (true, false) => return Ok(Step::NeedInput),
                (true, true) => self.finish()?,
            }
        }
    }

    /// Consumes at least one byte.
    fn read(&mut self, input: &mut Bytes) -> Result<(), Error> {
        let data = match &mut self.chunked {
            Some(chunked) => chunked.read(input)?,
            None => std::mem::take(input),
        };
        if !data.is_empty() {
            let remaining = self.remaining.checked_sub(data.len() as u64);
            self.remaining =
                remaining.ok_or_else(|| incomplete("the body is longer than declared"))?;
            self.verifier.update(&data);
            self.held = data;
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<(), Error> {
        if self.remaining > 0 {
            return Err(incomplete("the body is shorter than declared"));
        }
        let trailer = self.chunked.as_mut().map(Chunked::finish).transpose()?.flatten();
        self.state = State::Checked(self.verifier.finish(trailer)?);
        Ok(())
    }
}

fn incomplete(message: &str) -> Error {
    Error::new(ErrorKind::IncompleteBody, message)
}

#[cfg(test)]
mod tests;
