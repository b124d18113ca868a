//! Condition keys of a call, from the node that served it into the log and out of it.

use bytes::Bytes;
use prost::Message as _;
use tidegate_policy::{Context, UnixMillis, Value};

use crate::{
    Envelope,
    command::{Circumstances, ContextEntry},
    rejection::Rejection,
};

const SECOND: &str = "aws:epochtime";
const TIME: &str = "aws:currenttime";
const SECURE: &str = "aws:securetransport";
const VIA_SERVICE: &str = "aws:viaawsservice";
const REGION: &str = "aws:requestedregion";
const ADDRESS: &str = "aws:sourceip";
const AGENT: &str = "aws:useragent";

/// The numbers of `false` and `true` in the log; 0 stands for no value.
const FLAGS: [&str; 3] = ["", "false", "true"];

/// The second that both keys of the time name.
fn second(context: &Context) -> Option<u64> {
    let text = |key| match context.get(key) {
        Some(Value::One(text)) => Some(text.as_str()),
        _ => None,
    };
    let second: u64 = text(SECOND)?.parse().ok()?;
    let same = text(SECOND)? == second.to_string() && text(TIME)? == time(second);
    (same && second > 0).then_some(second)
}

/// Writes a second as `aws:CurrentTime` has it.
fn time(second: u64) -> String {
    UnixMillis(second.saturating_mul(1_000)).to_string()
}

fn entry((key, value): (&str, &Value)) -> ContextEntry {
    ContextEntry { key: key.to_owned(), values: value.as_slice().to_vec() }
}

impl Circumstances {
    fn of(context: &Context) -> Self {
        let mut short = Self { second: second(context).unwrap_or_default(), ..Self::default() };
        for (key, value) in context.iter() {
            let one = match value {
                Value::One(one) => one.as_str(),
                Value::Many(_) => "",
            };
            let flag = FLAGS.iter().position(|flag| *flag == one).unwrap_or_default();
            let flag = u32::try_from(flag).unwrap_or_default();
            match key {
                SECOND | TIME if short.second > 0 => {}
                SECURE if flag > 0 => short.secure = flag,
                VIA_SERVICE if flag > 0 => short.via_service = flag,
                REGION if !one.is_empty() => one.clone_into(&mut short.region),
                ADDRESS if !one.is_empty() => one.clone_into(&mut short.address),
                AGENT if !one.is_empty() => one.clone_into(&mut short.agent),
                _ => short.others.push(entry((key, value))),
            }
        }
        short
    }

    fn context(self) -> Context {
        let mut context = read(self.others);
        if self.second > 0 {
            context.insert(SECOND, self.second.to_string());
            context.insert(TIME, time(self.second));
        }
        let flag = |number: u32| FLAGS.get(number as usize).copied().unwrap_or_default().to_owned();
        let texts = [
            (SECURE, flag(self.secure)),
            (VIA_SERVICE, flag(self.via_service)),
            (REGION, self.region),
            (ADDRESS, self.address),
            (AGENT, self.agent),
        ];
        for (key, text) in texts.into_iter().filter(|(_, text)| !text.is_empty()) {
            context.insert(key, text);
        }
        context
    }
}

fn read(entries: impl IntoIterator<Item = ContextEntry>) -> Context {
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

/// Encodes the condition keys of a request for [`Envelope::circumstances`].
pub fn encode_context(context: &Context) -> Bytes {
    Circumstances::of(context).encode_to_vec().into()
}

impl Envelope {
    /// Returns the condition keys of the request.
    ///
    /// # Errors
    /// [`Self::circumstances`] is malformed.
    pub fn context(&self) -> Result<Context, Rejection> {
        let decoded = Circumstances::decode(self.circumstances.clone());
        let malformed = |_| Rejection::invalid("The request context is malformed.");
        decoded.map(Circumstances::context).map_err(malformed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn comes_back(context: &Context) {
        let envelope = Envelope { circumstances: encode_context(context), ..Envelope::default() };
        let read = envelope.context().unwrap();
        assert_eq!(read.iter().count(), context.iter().count(), "{read:?}");
        assert!(context.iter().all(|(key, value)| read.get(key) == Some(value)), "{read:?}");
    }

    #[test]
    fn a_malformed_context_is_rejected() {
        let circumstances = Bytes::from_static(&[0x22, 1, 0xff]);
        Envelope { circumstances, ..Envelope::default() }.context().unwrap_err();
    }

    #[test]
    fn condition_keys_come_back_from_the_log_as_they_were() {
        let general = Context::default()
            .with("aws:CurrentTime", time(1_766_000_000))
            .with("aws:EpochTime", "1766000000")
            .with("aws:ViaAWSService", false)
            .with("aws:SecureTransport", true);
        let usual = Context::default()
            .with("aws:SourceIp", "::1")
            .with("aws:UserAgent", "aws-cli/2")
            .with("aws:RequestedRegion", "eu-central-1")
            .over(general.into());
        comes_back(&usual);
        assert_eq!(Circumstances::of(&usual).others, []);
        let many = |values: &[&str]| Value::Many(values.iter().map(|v| (*v).to_owned()).collect());
        comes_back(&Context::default());
        comes_back(
            &Context::default()
                .with("aws:EpochTime", "01766000000")
                .with("aws:CurrentTime", "2025-12-17T19:33:20Z")
                .with("aws:SecureTransport", "perhaps")
                .with("aws:ViaAWSService", many(&["true", "false"]))
                .with("aws:SourceIp", "")
                .with("aws:UserAgent", many(&[]))
                .with("aws:TagKeys", many(&["a", ""])),
        );
        comes_back(&Context::default().with("aws:EpochTime", "1766000000"));
    }
}
