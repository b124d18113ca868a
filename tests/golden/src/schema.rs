//! Discovers a message's fields by probing: a known field survives decoding and re-encoding.

use std::collections::BTreeSet;

use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};

use crate::RoundTrip;

/// Upper bound on the field numbers that are probed. All of Tidegate's are below it.
const FIELD_NUMBER_MAX: u32 = 400;
/// Maximum nesting depth.
const DEPTH_MAX: usize = 8;
/// A message with more fields than this, nested in one with the same fields, is assumed to be
/// recursive and left empty.
const RECURSIVE_FIELDS_MIN: usize = 8;

/// The fields of a message.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Schema(Vec<Field>);

#[derive(Clone, Debug, PartialEq)]
struct Field {
    number: u32,
    kind: FieldKind,
}

#[derive(Clone, Debug, PartialEq)]
enum FieldKind {
    /// A number or string, stored as the complete encoded field.
    Scalar(Vec<u8>),
    Message(Schema),
}

fn key(number: u32, wire: WireType) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(number, wire, &mut bytes);
    bytes
}

/// Encodes a length-delimited field.
fn delimited(number: u32, body: &[u8]) -> Vec<u8> {
    let mut bytes = key(number, WireType::LengthDelimited);
    encode_varint(body.len() as u64, &mut bytes);
    bytes.extend(body);
    bytes
}

/// Returns a message's top-level fields: each number, with the body if it is length-delimited.
fn fields(mut rest: &[u8]) -> Vec<(u32, &[u8])> {
    let mut all = Vec::new();
    while let Ok((number, wire)) = decode_key(&mut rest) {
        let mut body = rest;
        if skip_field(wire, number, &mut rest, DecodeContext::default()).is_err() {
            break;
        }
        let length = body.len() - rest.len();
        let body = match wire {
            WireType::LengthDelimited => {
                let before = body.len();
                let _length = decode_varint(&mut body);
                body.get(..length - (before - body.len())).unwrap_or_default()
            }
            _ => &[],
        };
        all.push((number, body));
    }
    all
}

/// Round-trips a message that is nested at `path`.
fn round_trip_at(round_trip: RoundTrip, path: &[u32], bytes: &[u8]) -> Option<Vec<u8>> {
    let message = path.iter().rev().fold(bytes.to_vec(), |body, number| delimited(*number, &body));
    let message = round_trip(&message)?;
    let mut inner = message.as_slice();
    for number in path {
        inner = fields(inner).into_iter().find(|(n, _)| n == number)?.1;
    }
    Some(inner.to_vec())
}

impl Schema {
    /// Discovers the fields of the message that `round_trip` decodes and encodes.
    pub(crate) fn discover(round_trip: RoundTrip) -> Self {
        Self::discover_at(round_trip, &mut Vec::new(), &mut Vec::new())
    }

    fn discover_at(round_trip: RoundTrip, path: &mut Vec<u32>, ancestors: &mut Vec<Self>) -> Self {
        let found = (1..FIELD_NUMBER_MAX)
            .filter_map(|number| Some(Field { number, kind: kind(round_trip, path, number)? }));
        let mut schema = Self(found.collect());
        let is_recursive = schema.0.len() > RECURSIVE_FIELDS_MIN && ancestors.contains(&schema);
        if is_recursive || path.len() >= DEPTH_MAX {
            return Self::default();
        }
        ancestors.push(schema.clone());
        for field in &mut schema.0 {
            if let FieldKind::Message(inner) = &mut field.kind {
                path.push(field.number);
                *inner = Self::discover_at(round_trip, path, ancestors);
                path.pop();
            }
        }
        ancestors.pop();
        schema
    }

    /// Returns samples that together cover every field. The first has as many as possible, and the
    /// others have the remaining variants.
    pub(crate) fn samples(&self, round_trip: RoundTrip) -> Vec<Vec<u8>> {
        // A variant's sample lacks the `required` fields next to it, which encoding adds.
        let samples = self.samples_at(round_trip, &mut Vec::new());
        samples.into_iter().map(|sample| round_trip(&sample).unwrap_or(sample)).collect()
    }

    fn samples_at(&self, round_trip: RoundTrip, path: &mut Vec<u32>) -> Vec<Vec<u8>> {
        let mut parts = Vec::new();
        for field in &self.0 {
            parts.push(match &field.kind {
                FieldKind::Scalar(bytes) => vec![bytes.clone()],
                FieldKind::Message(inner) => {
                    path.push(field.number);
                    let inner = inner.samples_at(round_trip, path);
                    path.pop();
                    inner.iter().map(|body| delimited(field.number, body)).collect()
                }
            });
        }
        let message: Vec<u8> = parts.iter().filter_map(|p| p.first()).flatten().copied().collect();
        let message = round_trip_at(round_trip, path, &message).unwrap_or_default();
        let present: BTreeSet<u32> =
            fields(&message).into_iter().map(|(number, _)| number).collect();
        let mut all = vec![message];
        for (field, samples) in self.0.iter().zip(parts) {
            all.extend(samples.into_iter().skip(usize::from(present.contains(&field.number))));
        }
        all
    }
}

/// Probes one field of the message at `path`. Returns `None` if there is no such field. Two values
/// are sent, so that a repeated field retains both.
fn kind(round_trip: RoundTrip, path: &[u32], number: u32) -> Option<FieldKind> {
    let values = [number, number + 1];
    let field = |wire, value: &[u8]| [&key(number, wire), value].concat();
    let varints = values.map(|value| {
        let mut bytes = Vec::new();
        encode_varint(value.into(), &mut bytes);
        field(WireType::Varint, &bytes)
    });
    match round_trip_at(round_trip, path, &varints.concat()) {
        // Decoding skips unknown fields.
        Some(bytes) if bytes.is_empty() => return None,
        Some(bytes) => return Some(FieldKind::Scalar(bytes)),
        // A wire type mismatch is an error.
        None => {}
    }
    let short = values.map(|v| field(WireType::ThirtyTwoBit, &v.to_le_bytes()));
    let long = values.map(|v| field(WireType::SixtyFourBit, &u64::from(v).to_le_bytes()));
    // No message can start with `g` or `o`, because their low bits are not a valid wire type.
    let texts = ["gold", "ore"].map(|t| delimited(number, format!("{t}{number}").as_bytes()));
    let scalar = [short, long, texts];
    let scalar = scalar.iter().find_map(|probe| round_trip_at(round_trip, path, &probe.concat()));
    Some(scalar.map_or(FieldKind::Message(Schema::default()), FieldKind::Scalar))
}
