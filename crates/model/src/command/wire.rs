//! Commands and outcomes as bytes of the log.

use bytes::Bytes;
use prost::{DecodeError, Message};

use super::{Envelope, Outcome, OutcomeResult, ReplyBox};
use crate::rejection::Rejection;

impl Envelope {
    /// The envelope as bytes.
    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Reads an envelope from bytes of the log.
    ///
    /// # Errors
    /// These are no envelope: so every voter finds, whatever it looks for in it.
    pub fn from_bytes(bytes: &Bytes) -> Result<Self, DecodeError> {
        Self::decode(bytes.clone())
    }
}

impl Outcome {
    /// The outcome of a command.
    pub fn new(result: Result<ReplyBox, Rejection>) -> Self {
        let result = match result {
            Ok(reply) => OutcomeResult::Reply(reply),
            Err(rejection) => OutcomeResult::Rejection(rejection),
        };
        Self { result: Some(result), is_replay: false }
    }

    /// The reply or the refusal.
    pub fn into_result(self) -> Result<ReplyBox, Rejection> {
        match self.result {
            Some(OutcomeResult::Reply(reply)) => Ok(reply),
            Some(OutcomeResult::Rejection(rejection)) => Err(rejection),
            None => Err(Rejection::invalid("the outcome is empty")),
        }
    }
}
