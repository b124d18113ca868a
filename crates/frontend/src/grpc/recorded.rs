//! Tells the audit trail the members of a gRPC call, by the protocol's own descriptors. So a new
//! method is recorded without a line of code.

use std::{collections::BTreeMap, sync::LazyLock};

use futures::StreamExt as _;
use http::Response;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, MessageDescriptor, MethodDescriptor,
    ReflectMessage as _, Value,
};
use serde_json::{Value as Json, json};
use tidegate_audit::members::{self, Sieve};
use tidegate_aws_protocol::Service;
use tonic::body::Body;

use tidegate_api::audit::{
    facts,
    record::{self, Members},
};

/// A method, and the service that its records name.
#[derive(Debug)]
pub(super) struct Method {
    descriptor: MethodDescriptor,
    name: String,
    service: &'static str,
    /// True if its record may have `responseElements`.
    keeps_answer: bool,
}

/// Tokens stand in `additionalEventData`.
fn is_member(field: &FieldDescriptor) -> bool {
    !matches!(field.name(), "metadata" | "evidence" | "consistency")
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
            let service = of_aws.map_or(own, Service::scope);
            let name = descriptor.name().to_owned();
            all.insert(path, Method { descriptor, name, service, keeps_answer });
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
        record::name(service, name);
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

    pub(super) fn request(&self, body: &[u8]) {
        record::request(|sieve| {
            self.read(sieve, self.descriptor.input(), body).unwrap_or_default()
        });
    }

    /// Notes the first message of an answer, where its record has one.
    pub(super) async fn response(&self, answer: Response<Body>) -> Response<Body> {
        if !self.keeps_answer || !succeeded(&answer) {
            return answer;
        }
        let (parts, mut body) = answer.into_parts();
        let first = body.frame().await;
        if let Some(data) = first.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            record::response(|sieve| {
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
