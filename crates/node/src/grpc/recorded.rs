//! Tells the audit trail the members of a gRPC call, by the protocol's own descriptors. So a new
//! method is recorded without a line of code.

use std::{collections::BTreeMap, sync::LazyLock};

use futures::StreamExt as _;
use http::Response;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor,
    ReflectMessage as _, Value,
};
use serde_json::{Value as Json, json};
use tidegate_audit::members::{self, Sieve};
use tidegate_query::Service;
use tonic::body::Body;

use crate::audit::{
    call::{self, Members},
    facts,
};

/// Reflection reads a request that has a text beyond the first so many of its method.
const PLAIN_TEXTS: usize = 8;

/// A method, and the service that its records name.
#[derive(Debug)]
pub(super) struct Method {
    descriptor: MethodDescriptor,
    name: String,
    service: &'static str,
    /// True if its record may have `responseElements`.
    keeps_answer: bool,
    /// The numbers of the request's plain texts, each with its name in a record, in the order of those.
    texts: Vec<(u32, String)>,
}

/// Tokens stand in `additionalEventData`.
fn is_member(field: &FieldDescriptor) -> bool {
    !matches!(field.name(), "metadata" | "evidence" | "consistency")
}

fn texts(shape: &MessageDescriptor) -> Vec<(u32, String)> {
    let is_plain = |field: &FieldDescriptor| {
        field.kind() == Kind::String && !field.is_list() && !field.supports_presence()
    };
    let plain = shape.fields().filter(|field| is_plain(field) && is_member(field));
    let mut texts: Vec<_> =
        plain.map(|field| (field.number(), field.json_name().to_owned())).collect();
    texts.retain(|(_, name)| members::is_plain(name));
    texts.sort_by(|one, other| one.1.cmp(&other.1));
    texts
}

/// The first message of a body, behind gRPC's prefix: one byte of flags and four of length.
fn first_message(body: &[u8]) -> Option<&[u8]> {
    let (length, rest) = body.get(1..)?.split_first_chunk()?;
    rest.get(..u32::from_be_bytes(*length) as usize)
}

static METHODS: LazyLock<BTreeMap<String, Method>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(tidegate_proto::FILE_DESCRIPTORS).unwrap_or_default();
    let mut all = BTreeMap::new();
    for service in pool.services().filter(|service| service.name() != "PeerService") {
        for descriptor in service.methods() {
            let path = format!("/{}/{}", service.full_name(), descriptor.name());
            // An operation that AWS has is the same event at both doors.
            let of_aws = Service::ALL
                .into_iter()
                .find(|aws| aws.api().operation(descriptor.name()).is_some());
            let own = if descriptor.name() == "LookupEvents" { "cloudtrail" } else { "tidegate" };
            let keeps_answer = facts::keeps_answer(descriptor.name())
                && descriptor.output().fields().any(|field| is_member(&field));
            let (service, texts) = (of_aws.map_or(own, Service::scope), texts(&descriptor.input()));
            let name = descriptor.name().to_owned();
            all.insert(path, Method { descriptor, name, service, keeps_answer, texts });
        }
    }
    all
});

/// Reads the descriptors, so that the first call does not hold up the others.
pub(crate) fn prepare() {
    LazyLock::force(&METHODS);
}

impl Method {
    /// Finds the method of a path, and names the present call by it.
    pub(super) fn named(path: &str) -> Option<&'static Self> {
        let method = METHODS.get(path);
        let (service, name) =
            method.map_or(("tidegate", "UnknownOperation"), |m| (m.service, &*m.name));
        call::name(service, name);
        method
    }

    fn value(&self, sieve: &mut Sieve, field: &FieldDescriptor, given: &Value) -> Option<Json> {
        Some(match given {
            Value::String(text) => return sieve.text(field.json_name(), text),
            Value::Bytes(_) | Value::Map(_) => return None,
            Value::Bool(flag) => json!(flag),
            Value::I32(number) => json!(number),
            Value::I64(number) => json!(number),
            Value::U32(number) => json!(number),
            Value::U64(number) => json!(number),
            Value::F32(number) => json!(number),
            Value::F64(number) => json!(number),
            Value::EnumNumber(number) => json!(field.kind().as_enum()?.get_value(*number)?.name()),
            Value::List(items) => {
                items.iter().filter_map(|item| self.value(sieve, field, item)).collect()
            }
            Value::Message(time) if time.descriptor().name() == "Timestamp" => {
                let time: prost_types::Timestamp = time.transcode_to().ok()?;
                members::date(
                    tidegate_policy::UnixMillis(
                        u64::try_from(time.seconds).ok()?.checked_mul(1_000)?,
                    ),
                    self.service,
                )
            }
            Value::Message(inner) => {
                let mut members = self.members(sieve, inner);
                // A new key stands beside its secret, one level deeper than at AWS.
                members.remove("accessKey").unwrap_or_else(|| members.into())
            }
        })
    }

    fn members(&self, sieve: &mut Sieve, message: &DynamicMessage) -> Members {
        message
            .fields()
            .filter(|(field, _)| is_member(field))
            .filter_map(|(field, given)| {
                Some((field.json_name().to_owned(), self.value(sieve, &field, given)?))
            })
            .collect()
    }

    /// Reads the first message of a body.
    fn read(&self, sieve: &mut Sieve, shape: MessageDescriptor, body: &[u8]) -> Option<Members> {
        Some(self.members(sieve, &DynamicMessage::decode(shape, first_message(body)?).ok()?))
    }

    /// Reads a request as [`Self::read`] does, if it is short and has only plain texts. Gives the
    /// members and their number. Most changes are such, and reflection takes several times as long.
    fn read_texts<'a>(
        &'a self,
        body: &'a [u8],
    ) -> Option<([(&'a str, &'a str); PLAIN_TEXTS], usize)> {
        let mut rest = first_message(body).filter(|all| all.len() <= members::PLAIN_BYTES_MAX)?;
        let mut given = [""; PLAIN_TEXTS];
        while !rest.is_empty() {
            let (number, WireType::LengthDelimited) = decode_key(&mut rest).ok()? else {
                return None;
            };
            let text = given.get_mut(self.texts.iter().position(|(known, _)| *known == number)?)?;
            let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            *text = str::from_utf8(rest.split_off(..length)?).ok()?;
        }
        let (mut members, mut count) = ([("", ""); PLAIN_TEXTS], 0);
        for ((_, name), text) in self.texts.iter().zip(given).filter(|(_, text)| !text.is_empty()) {
            *members.get_mut(count)? = (name, text);
            count += 1;
        }
        Some((members, count))
    }

    pub(super) fn request(&self, body: &[u8]) {
        match self.read_texts(body) {
            Some((members, count)) => call::plain_request(members.split_at(count).0),
            None => call::request(|sieve| {
                self.read(sieve, self.descriptor.input(), body).unwrap_or_default()
            }),
        }
    }

    /// Notes the first message of an answer, where its record has one.
    pub(super) async fn response(&self, answer: Response<Body>) -> Response<Body> {
        if !self.keeps_answer || !succeeded(&answer) {
            return answer;
        }
        let (parts, mut body) = answer.into_parts();
        let first = body.frame().await;
        if let Some(data) = first.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            call::response(|sieve| {
                self.read(sieve, self.descriptor.output(), data).unwrap_or_default()
            });
        }
        Response::from_parts(
            parts,
            Body::new(StreamBody::new(futures::stream::iter(first).chain(BodyStream::new(body)))),
        )
    }
}

/// A refusal has its status in the headers; a good answer has it at its end.
pub(super) fn succeeded(answer: &Response<Body>) -> bool {
    !answer.headers().contains_key("grpc-status")
}

#[cfg(test)]
mod tests {
    use tidegate_audit::Sketch;

    use super::*;

    /// A hostile client must not make a record say something else than the handler reads.
    #[test]
    fn plain_texts_are_read_as_reflection_reads_them() {
        let mut fields = vec![vec![], vec![8, 1], vec![10, 9, b'x']];
        for key in (1..=6).map(|number| number << 3 | 2) {
            fields.extend([vec![key, 0], vec![key, 1, b'a' + key % 26], vec![key, 1, 0xff]]);
        }
        let mut compared = 0;
        for method in METHODS.values() {
            for (one, two) in fields.iter().flat_map(|one| fields.iter().map(move |two| (one, two)))
            {
                let body =
                    [&[0, 0, 0, 0, u8::try_from(one.len() + two.len()).unwrap()], &one[..], two]
                        .concat();
                let Some((members, count)) = method.read_texts(&body) else { continue };
                compared += usize::from(count == 2);
                let (mut fast, mut sieve) = (Sketch::default(), Sieve::default());
                fast.set_plain_request(&members[..count]);
                let slow = method.read(&mut sieve, method.descriptor.input(), &body).unwrap();
                assert_eq!(fast.event().request, members::written(&slow));
                assert!(!sieve.has_withheld());
            }
        }
        assert!(compared > 100);
    }
}
