//! Encoding of commands and outcomes for the Raft log.

use bytes::Bytes;
use prost::{DecodeError, Message};

use super::{Envelope, Outcome, OutcomeResult, VersionedReply};
use crate::rejection::Rejection;

impl Envelope {
    /// Encodes the envelope.
    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Decodes an envelope from a log entry.
    ///
    /// # Errors
    ///
    /// Fails if `bytes` is not a valid envelope. Decoding is deterministic, so all voters agree.
    pub fn from_bytes(bytes: &Bytes) -> Result<Self, DecodeError> {
        Self::decode(bytes.clone())
    }
}

impl Outcome {
    /// Creates an outcome from the result of a command.
    pub fn new(result: Result<VersionedReply, Rejection>) -> Self {
        let result = match result {
            Ok(reply) => OutcomeResult::Reply(reply),
            Err(rejection) => OutcomeResult::Rejection(rejection),
        };
        Self { result: Some(result), is_replay: false }
    }

    /// Converts the outcome into a `Result`. An empty outcome becomes a rejection.
    pub fn into_result(self) -> Result<VersionedReply, Rejection> {
        match self.result {
            Some(OutcomeResult::Reply(reply)) => Ok(reply),
            Some(OutcomeResult::Rejection(rejection)) => Err(rejection),
            None => Err(Rejection::invalid("the outcome is empty")),
        }
    }
}
