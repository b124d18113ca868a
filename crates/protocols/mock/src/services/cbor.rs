//! Smithy's RPC v2 CBOR protocol, which the Go and Java SDKs use for CloudWatch.
//!
//! See <https://smithy.io/2.0/additional-specs/protocols/smithy-rpc-v2-cbor.html>.

use bytes::Bytes;
use ciborium::Value as Item;
use http::{Method, header::CONTENT_TYPE, request::Parts};
use tidegate_gateway_protocol::{Error, ErrorKind, syntax::single};

use super::{
    invalid, quote,
    request::finish,
    value::{DEPTH_MAX, Map, Value, require_distinct},
};

pub(super) const MEDIA_TYPE: &str = "application/cbor";
/// The header that identifies the protocol in requests and responses.
pub(super) const PROTOCOL_HEADER: &str = "smithy-protocol";
pub(super) const PROTOCOL: &str = "rpc-v2-cbor";
/// CloudWatch's own limit. Each byte can become a value in memory.
const BODY_BYTES_MAX: usize = 1 << 20;
const TIMESTAMP_TAG: u64 = 1;

/// A decoded request. Unlike [`Value`], it keeps the types of numbers and timestamps.
pub(super) struct Document {
    path: String,
    parameters: Item,
}

/// Returns the operation that a request for the service `prefix` names.
pub(super) fn operation<'a>(head: &'a Parts, prefix: &str) -> Result<&'a str, Error> {
    let is_well_formed = head.method == Method::POST
        && head.uri.query().is_none_or(str::is_empty)
        && !head.headers.contains_key("x-amz-target")
        && single(&head.headers, PROTOCOL_HEADER)? == Some(PROTOCOL);
    let start = format!("/service/{prefix}/operation/");
    match head.uri.path().strip_prefix(&start) {
        Some(name) if is_well_formed => Ok(name),
        _ => Err(invalid(format!("A CBOR request must be POST {start}NAME in {PROTOCOL}"))),
    }
}

impl Document {
    /// Decodes the body of a request whose [`operation`] is known, and returns its parameters.
    pub(super) fn parse(head: &Parts, body: &[u8]) -> Result<(Self, Value), Error> {
        if body.len() > BODY_BYTES_MAX {
            return Err(Error::new(ErrorKind::TooLarge, "The CBOR body exceeds 1 MiB"));
        }
        let parameters = decode(body).ok_or_else(|| invalid("The body is not valid CBOR"))?;
        let value = convert(&parameters)?;
        require_distinct(value.map()?.keys().map(String::as_str))?;
        Ok((Self { path: head.uri.path().to_owned(), parameters }, value))
    }

    /// Builds the request for the upstream.
    pub(super) fn request(&self) -> Result<http::Request<Bytes>, Error> {
        let head = http::Request::post(&self.path)
            .header(CONTENT_TYPE, MEDIA_TYPE)
            .header("accept", MEDIA_TYPE)
            .header(PROTOCOL_HEADER, PROTOCOL);
        finish(head, encode(&self.parameters).into())
    }
}

/// Decodes a body that has exactly one item. An empty body stands for an empty map.
fn decode(mut body: &[u8]) -> Option<Item> {
    if body.is_empty() {
        return Some(Item::Map(Vec::new()));
    }
    let item = ciborium::de::from_reader_with_recursion_limit(&mut body, DEPTH_MAX).ok()?;
    // The reader has advanced `body` past the item.
    body.is_empty().then_some(item)
}

pub(super) fn encode(value: &impl serde::Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    // Writing a tree of plain values to memory cannot fail.
    match ciborium::into_writer(value, &mut bytes) {
        Ok(()) => bytes,
        Err(_) => Vec::new(),
    }
}

/// Converts an item to the value that JSON would have. No parameter of CloudWatch is binary.
fn convert(item: &Item) -> Result<Value, Error> {
    Ok(match item {
        Item::Null => Value::Null,
        Item::Bool(value) => Value::Bool(*value),
        Item::Integer(number) => Value::Number(i128::from(*number).to_string()),
        Item::Float(number) if number.is_finite() => Value::Number(format!("{number:?}")),
        Item::Tag(TIMESTAMP_TAG, time) if time.is_integer() || time.is_float() => convert(time)?,
        Item::Text(text) => Value::String(text.clone()),
        Item::Array(items) => Value::List(items.iter().map(convert).collect::<Result<_, _>>()?),
        Item::Map(entries) => {
            let mut map = Map::new();
            for (key, value) in entries {
                let key = key.as_text().ok_or_else(|| invalid("A key is not a string"))?;
                if map.insert(key.to_owned(), convert(value)?).is_some() {
                    return Err(invalid(format!("The key {} occurs more than once", quote(key))));
                }
            }
            Value::Map(map)
        }
        _ => return Err(invalid("A parameter has a CBOR type that the service does not use")),
    })
}
