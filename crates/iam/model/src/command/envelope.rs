//! Encodes an envelope and its request's condition keys for the Raft log.

use bytes::Bytes;
use prost::{DecodeError, Message};
use tidegate_base::UnixMillis;
use tidegate_policy::{Context, Value};

use crate::{
    Envelope, Rejection,
    record::caller::{ContextEntry, caller_kind},
};

const EPOCH_TIME: &str = "aws:epochtime";
const CURRENT_TIME: &str = "aws:currenttime";
const SECURE_TRANSPORT: &str = "aws:securetransport";
const VIA_SERVICE: &str = "aws:viaawsservice";
const REGION: &str = "aws:requestedregion";
const SOURCE_IP: &str = "aws:sourceip";
const USER_AGENT: &str = "aws:useragent";

/// Boolean values, indexed by their encoding. 0 means that the key is absent.
const FLAGS: [&str; 3] = ["", "false", "true"];

/// Returns the time in seconds if `aws:EpochTime` and `aws:CurrentTime` agree and are in canonical
/// form.
fn epoch_second(context: &Context) -> Option<u64> {
    let text = |key| match context.get(key) {
        Some(Value::One(text)) => Some(text.as_str()),
        _ => None,
    };
    let epoch_second: u64 = text(EPOCH_TIME)?.parse().ok()?;
    let is_consistent = text(EPOCH_TIME)? == epoch_second.to_string()
        && text(CURRENT_TIME)? == format_time(epoch_second);
    (is_consistent && epoch_second > 0).then_some(epoch_second)
}

/// Formats a time in seconds as an `aws:CurrentTime` value.
fn format_time(epoch_second: u64) -> String {
    UnixMillis(epoch_second.saturating_mul(1_000)).to_string()
}

fn entry((key, value): (&str, &Value)) -> ContextEntry {
    ContextEntry { key: key.to_owned(), values: value.as_slice().to_vec() }
}

impl CompactContext {
    fn from_context(context: &Context) -> Self {
        let mut compact =
            Self { epoch_seconds: epoch_second(context).unwrap_or_default(), ..Self::default() };
        for (key, value) in context.iter() {
            let one = match value {
                Value::One(one) => one.as_str(),
                Value::Many(_) => "",
            };
            let flag = FLAGS.iter().position(|flag| *flag == one).unwrap_or_default();
            let flag = u32::try_from(flag).unwrap_or_default();
            match key {
                EPOCH_TIME | CURRENT_TIME if compact.epoch_seconds > 0 => {}
                SECURE_TRANSPORT if flag > 0 => compact.secure = flag,
                VIA_SERVICE if flag > 0 => compact.via_service = flag,
                REGION if !one.is_empty() => one.clone_into(&mut compact.region),
                SOURCE_IP if !one.is_empty() => one.clone_into(&mut compact.source_ip),
                USER_AGENT if !one.is_empty() => one.clone_into(&mut compact.user_agent),
                _ => compact.others.push(entry((key, value))),
            }
        }
        compact
    }

    fn context(self) -> Context {
        let mut context = context_from_entries(self.others);
        if self.epoch_seconds > 0 {
            context.insert(EPOCH_TIME, self.epoch_seconds.to_string());
            context.insert(CURRENT_TIME, format_time(self.epoch_seconds));
        }
        let flag = |number: u32| FLAGS.get(number as usize).copied().unwrap_or_default().to_owned();
        let texts = [
            (SECURE_TRANSPORT, flag(self.secure)),
            (VIA_SERVICE, flag(self.via_service)),
            (REGION, self.region),
            (SOURCE_IP, self.source_ip),
            (USER_AGENT, self.user_agent),
        ];
        for (key, text) in texts.into_iter().filter(|(_, text)| !text.is_empty()) {
            context.insert(key, text);
        }
        context
    }
}

fn context_from_entries(entries: impl IntoIterator<Item = ContextEntry>) -> Context {
    let mut context = Context::default();
    for ContextEntry { key, values } in entries {
        let value = match <[String; 1]>::try_from(values) {
            Ok([one]) => Value::One(one),
            Err(many) => Value::Many(many),
        };
        context.insert(&key, value);
    }
    context
}

/// Encodes the condition keys of a request for [`Envelope::request_context`].
pub fn encode_context(context: &Context) -> Bytes {
    CompactContext::from_context(context).encode_to_vec().into()
}

impl Envelope {
    /// Returns the condition keys of the request.
    ///
    /// # Errors
    ///
    /// Fails if [`Self::request_context`] is malformed.
    pub fn context(&self) -> Result<Context, Rejection> {
        let decoded = CompactContext::decode(self.request_context.clone());
        let malformed = |_| Rejection::invalid("The request context is malformed.");
        decoded.map(CompactContext::context).map_err(malformed)
    }

    /// Encodes the envelope.
    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Encodes the envelope with an audit event, without copying its command.
    pub fn to_bytes_with_audit(&self, audit: Bytes) -> Bytes {
        // Protobuf merges the fields of concatenated messages.
        let audit = Self { audit, ..Self::default() };
        let mut bytes = Vec::with_capacity(self.encoded_len() + audit.encoded_len());
        let _infallible = self.encode(&mut bytes).and_then(|()| audit.encode(&mut bytes));
        bytes.into()
    }

    /// Decodes an envelope from a log entry.
    ///
    /// # Errors
    ///
    /// Fails if `bytes` is not a valid envelope. Decoding is deterministic, so all voters agree.
    pub fn from_bytes(bytes: &Bytes) -> Result<Self, DecodeError> {
        Self::decode(bytes.clone())
    }

    /// Returns `true` if the cluster itself proposed the command.
    pub(super) fn is_from_cluster(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.kind == caller_kind::SYSTEM)
    }
}

messages! {
    /// Compact encoding of a request's condition keys.
    CompactContext {
        /// `aws:EpochTime` and `aws:CurrentTime`, or 0 if they are absent or stored in `others`.
        epoch_seconds: u64 = (uint64, tag = "1");
        /// `aws:SecureTransport`: 0 if absent, 1 if false, 2 if true.
        secure: u32 = (uint32, tag = "2");
        /// `aws:ViaAWSService`: 0 if absent, 1 if false, 2 if true.
        via_service: u32 = (uint32, tag = "3");
        /// `aws:RequestedRegion`, or empty.
        region: String = (string, tag = "4");
        /// `aws:SourceIp`, or empty.
        source_ip: String = (string, tag = "5");
        /// `aws:UserAgent`, or empty.
        user_agent: String = (string, tag = "6");
        /// All other keys.
        others: Vec<ContextEntry> = (message, repeated, tag = "7");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_round_trips(context: &Context) {
        let envelope = Envelope { request_context: encode_context(context), ..Envelope::default() };
        let decoded = envelope.context().unwrap();
        assert_eq!(decoded.iter().count(), context.iter().count(), "{decoded:?}");
        assert!(context.iter().all(|(key, value)| decoded.get(key) == Some(value)), "{decoded:?}");
    }

    #[test]
    fn an_audit_event_is_added_to_the_other_fields() {
        let command = Some(crate::Command::SignIn(Box::default()));
        let envelope = Envelope { account: 7, command, ..Envelope::default() };
        let bytes = envelope.to_bytes_with_audit("event".into());
        let expected = Envelope { audit: "event".into(), ..envelope };
        assert_eq!(bytes.len(), expected.encoded_len());
        assert_eq!(Envelope::from_bytes(&bytes), Ok(expected));
    }

    #[test]
    fn a_malformed_context_is_rejected() {
        let request_context = Bytes::from_static(&[0x22, 1, 0xff]);
        Envelope { request_context, ..Envelope::default() }.context().unwrap_err();
    }

    #[test]
    fn condition_keys_round_trip() {
        let general = Context::default()
            .with("aws:CurrentTime", format_time(1_766_000_000))
            .with("aws:EpochTime", "1766000000")
            .with("aws:ViaAWSService", false)
            .with("aws:SecureTransport", true);
        let usual = Context::default()
            .with("aws:SourceIp", "::1")
            .with("aws:UserAgent", "aws-cli/2")
            .with("aws:RequestedRegion", "eu-central-1")
            .with_fallback(general.into());
        assert_round_trips(&usual);
        assert_eq!(CompactContext::from_context(&usual).others, []);
        let many = |values: &[&str]| Value::Many(values.iter().map(|v| (*v).to_owned()).collect());
        assert_round_trips(&Context::default());
        assert_round_trips(
            &Context::default()
                .with("aws:EpochTime", "01766000000")
                .with("aws:CurrentTime", "2025-12-17T19:33:20Z")
                .with("aws:SecureTransport", "perhaps")
                .with("aws:ViaAWSService", many(&["true", "false"]))
                .with("aws:SourceIp", "")
                .with("aws:UserAgent", many(&[]))
                .with("aws:TagKeys", many(&["a", ""])),
        );
        assert_round_trips(&Context::default().with("aws:EpochTime", "1766000000"));
    }
}
