//! Commands and outcomes as bytes of the log.

use bytes::Bytes;
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};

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
    pub fn from_bytes(bytes: &Bytes) -> Result<Self, Unreadable> {
        let envelope = Self::decode(bytes.clone())?;
        if envelope.context.iter().all(|entry| is_entry(entry).is_ok_and(|is| is)) {
            Ok(envelope)
        } else {
            Err(Unreadable(None))
        }
    }
}

/// Bytes that are no envelope.
#[derive(Debug, thiserror::Error)]
#[error("the command can't be read")]
pub struct Unreadable(#[source] Option<DecodeError>);

impl From<DecodeError> for Unreadable {
    fn from(error: DecodeError) -> Self {
        Self(Some(error))
    }
}

/// Tells if bytes are a [`super::ContextEntry`], without making one: most are never asked for.
fn is_entry(mut bytes: &[u8]) -> Result<bool, DecodeError> {
    while !bytes.is_empty() {
        let (field, wire) = decode_key(&mut bytes)?;
        if !matches!(field, 1 | 2) {
            skip_field(wire, field, &mut bytes, DecodeContext::default())?;
            continue;
        }
        let length = usize::try_from(decode_varint(&mut bytes)?).unwrap_or(usize::MAX);
        let Some((text, rest)) = bytes.split_at_checked(length) else { return Ok(false) };
        if wire != WireType::LengthDelimited || core::str::from_utf8(text).is_err() {
            return Ok(false);
        }
        bytes = rest;
    }
    Ok(true)
}

impl Outcome {
    /// The outcome of a command.
    pub fn new(result: Result<ReplyBox, Rejection>) -> Self {
        let result = match result {
            Ok(reply) => OutcomeResult::Reply(reply),
            Err(rejection) => OutcomeResult::Rejection(rejection),
        };
        Self { result: Some(result) }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::ContextEntry;

    #[test]
    fn what_is_no_condition_key_makes_the_whole_command_unreadable() {
        let entry = ContextEntry { key: "aws:SourceIp".into(), values: vec!["::1".into()] };
        let mut good = entry.encode_to_vec();
        // A later build may add a field.
        good.extend([0x18, 7]);
        let read = |entry: &[u8]| {
            let context = vec![Bytes::copy_from_slice(entry)];
            let read =
                Envelope::from_bytes(&Envelope { context, ..Envelope::default() }.to_bytes());
            assert_eq!(read.is_ok(), ContextEntry::decode(entry).is_ok(), "{entry:?}");
            read.is_ok()
        };
        assert!(read(&good) && read(&[]));
        for bad in [&good[..5], &[0x0a, 1, 0xff], &[0x08, 1], &[0x12, 200], &[0x00], &[0x0b]] {
            assert!(!read(bad), "{bad:?}");
        }
    }
}
