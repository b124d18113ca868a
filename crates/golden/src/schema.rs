//! The fields of a message, found by trying them out: a field that a message knows is still there once it was read and written.

use std::collections::BTreeSet;

use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};

use crate::Rewrite;

/// The greatest number of a field that is tried. Ours stay below it.
const NUMBER_MAX: u32 = 400;
/// Messages that lie in each other, at most.
const DEPTH_MAX: usize = 8;
/// A message with more fields than this that lies in one with the same fields is taken for the same one, and is left empty.
const SELF_FIELDS_MIN: usize = 8;

/// The fields of a message.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Schema(Vec<Field>);

#[derive(Clone, Debug, PartialEq)]
struct Field {
    number: u32,
    kind: Kind,
}

#[derive(Clone, Debug, PartialEq)]
enum Kind {
    /// A number or a text: the whole field as the message writes it.
    Plain(Vec<u8>),
    /// A message.
    Message(Schema),
}

fn key(number: u32, wire: WireType) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(number, wire, &mut bytes);
    bytes
}

/// A field with these bytes.
fn delimited(number: u32, body: &[u8]) -> Vec<u8> {
    let mut bytes = key(number, WireType::LengthDelimited);
    encode_varint(body.len() as u64, &mut bytes);
    bytes.extend(body);
    bytes
}

/// The fields at the top of a message: their numbers, and the bodies of those that have a length.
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

/// Reads and writes a message that lies in others at `path`.
fn rewrite_at(rewrite: Rewrite, path: &[u32], bytes: &[u8]) -> Option<Vec<u8>> {
    let whole = path.iter().rev().fold(bytes.to_vec(), |body, number| delimited(*number, &body));
    let whole = rewrite(&whole)?;
    let mut inner = whole.as_slice();
    for number in path {
        inner = fields(inner).into_iter().find(|(n, _)| n == number)?.1;
    }
    Some(inner.to_vec())
}

impl Schema {
    /// The fields of the message that `rewrite` reads and writes.
    pub(crate) fn of(rewrite: Rewrite) -> Self {
        Self::at(rewrite, &mut Vec::new(), &mut Vec::new())
    }

    fn at(rewrite: Rewrite, path: &mut Vec<u32>, around: &mut Vec<Self>) -> Self {
        let found = (1..NUMBER_MAX)
            .filter_map(|number| Some(Field { number, kind: kind(rewrite, path, number)? }));
        let mut schema = Self(found.collect());
        let same = schema.0.len() > SELF_FIELDS_MIN && around.contains(&schema);
        if same || path.len() >= DEPTH_MAX {
            return Self::default();
        }
        around.push(schema.clone());
        for field in &mut schema.0 {
            if let Kind::Message(inner) = &mut field.kind {
                path.push(field.number);
                *inner = Self::at(rewrite, path, around);
                path.pop();
            }
        }
        around.pop();
        schema
    }

    /// Messages that together have every field: the first one as many as one can have, the others the variants that it left out.
    pub(crate) fn samples(&self, rewrite: Rewrite) -> Vec<Vec<u8>> {
        // A variant's sample lacks the `required` fields next to it, which encoding adds.
        let samples = self.samples_at(rewrite, &mut Vec::new());
        samples.into_iter().map(|sample| rewrite(&sample).unwrap_or(sample)).collect()
    }

    fn samples_at(&self, rewrite: Rewrite, path: &mut Vec<u32>) -> Vec<Vec<u8>> {
        let mut parts = Vec::new();
        for field in &self.0 {
            parts.push(match &field.kind {
                Kind::Plain(bytes) => vec![bytes.clone()],
                Kind::Message(inner) => {
                    path.push(field.number);
                    let inner = inner.samples_at(rewrite, path);
                    path.pop();
                    inner.iter().map(|body| delimited(field.number, body)).collect()
                }
            });
        }
        let whole: Vec<u8> = parts.iter().filter_map(|p| p.first()).flatten().copied().collect();
        let whole = rewrite_at(rewrite, path, &whole).unwrap_or_default();
        let there: BTreeSet<u32> = fields(&whole).into_iter().map(|(number, _)| number).collect();
        let mut all = vec![whole];
        for (field, samples) in self.0.iter().zip(parts) {
            all.extend(samples.into_iter().skip(usize::from(there.contains(&field.number))));
        }
        all
    }
}

/// The kind of a field of the message at `path`; `None`: it has no such field. Two values are tried, which a repeated field keeps.
fn kind(rewrite: Rewrite, path: &[u32], number: u32) -> Option<Kind> {
    let values = [number, number + 1];
    let field = |wire, value: &[u8]| [&key(number, wire), value].concat();
    let varints = values.map(|value| {
        let mut bytes = Vec::new();
        encode_varint(value.into(), &mut bytes);
        field(WireType::Varint, &bytes)
    });
    match rewrite_at(rewrite, path, &varints.concat()) {
        // A message passes over a field that it does not know.
        Some(bytes) if bytes.is_empty() => return None,
        Some(bytes) => return Some(Kind::Plain(bytes)),
        // A field of another type is an error.
        None => {}
    }
    let short = values.map(|v| field(WireType::ThirtyTwoBit, &v.to_le_bytes()));
    let long = values.map(|v| field(WireType::SixtyFourBit, &u64::from(v).to_le_bytes()));
    // No message begins with the letters `g` and `o`: their lowest bits are no type of a field.
    let texts = ["gold", "ore"].map(|t| delimited(number, format!("{t}{number}").as_bytes()));
    let plain = [short, long, texts];
    let plain = plain.iter().find_map(|tried| rewrite_at(rewrite, path, &tried.concat()));
    Some(plain.map_or(Kind::Message(Schema::default()), Kind::Plain))
}
