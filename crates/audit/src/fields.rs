//! Reads and writes the fields of a protobuf message in place. A decoded event has some forty
//! allocations, and they were most of what the trail cost a write.

use prost::encoding::decode_varint;

/// The value of a field.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
    /// Four or eight bytes. No event has such a field yet.
    Fixed,
}

impl<'a> Field<'a> {
    #[inline]
    pub(crate) fn number(self) -> Option<u64> {
        if let Self::Number(number) = self { Some(number) } else { None }
    }

    #[inline]
    pub(crate) fn flag(self) -> Option<bool> {
        Some(self.number()? != 0)
    }

    #[inline]
    pub(crate) fn bytes(self) -> Option<&'a [u8]> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { None }
    }

    #[inline]
    pub(crate) fn text(self) -> Option<&'a str> {
        str::from_utf8(self.bytes()?).ok()
    }
}

#[inline]
fn varint(rest: &mut &[u8]) -> Option<u64> {
    // Keys and lengths have one byte or two.
    let (number, tail) = match **rest {
        [low @ ..0x80, ref tail @ ..] => (low.into(), tail),
        [low, high @ ..0x80, ref tail @ ..] => (u64::from(low & 0x7f) | u64::from(high) << 7, tail),
        // The library would allocate an error, and a door often asks for a field that is not set.
        [] => return None,
        _ => return long_varint(rest),
    };
    *rest = tail;
    Some(number)
}

#[inline(never)]
fn long_varint(rest: &mut &[u8]) -> Option<u64> {
    decode_varint(rest).ok()
}

/// Takes the first field off a message. `None`: there is none, it is malformed, or it is a group.
#[expect(clippy::inline_always, reason = "a call for each field is a third of reading an event")]
#[inline(always)]
pub(crate) fn next<'a>(rest: &mut &'a [u8]) -> Option<(u32, Field<'a>)> {
    let key = u32::try_from(varint(rest)?).ok()?;
    let field = match key & 7 {
        0 => Field::Number(varint(rest)?),
        2 => {
            let length = usize::try_from(varint(rest)?).ok()?;
            Field::Bytes(rest.split_off(..length)?)
        }
        1 => rest.split_off(..8).map(|_| Field::Fixed)?,
        5 => rest.split_off(..4).map(|_| Field::Fixed)?,
        _ => return None,
    };
    (key >= 8).then_some((key >> 3, field))
}

#[inline]
fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Appends a number, unless it is 0.
#[inline]
pub(crate) fn put_number(out: &mut Vec<u8>, tag: u32, number: u64) {
    if number != 0 {
        put_varint(out, u64::from(tag) << 3);
        put_varint(out, number);
    }
}

/// Appends bytes or a text, unless they are empty.
#[inline]
pub(crate) fn put_bytes(out: &mut Vec<u8>, tag: u32, bytes: &[u8]) {
    if !bytes.is_empty() {
        put_varint(out, u64::from(tag) << 3 | 2);
        put_varint(out, bytes.len() as u64);
        out.extend_from_slice(bytes);
    }
}

/// Appends a field whose bytes `write` appends.
#[inline]
pub(crate) fn put_with(out: &mut Vec<u8>, tag: u32, write: impl FnOnce(&mut Vec<u8>)) {
    put_varint(out, u64::from(tag) << 3 | 2);
    let start = out.len();
    out.push(0);
    write(out);
    end_field(out, start);
}

/// Writes the length of all that follows the byte at `start` into its place.
fn end_field(out: &mut Vec<u8>, mut start: usize) {
    let mut length = out.len() - start - 1;
    while length >= 0x80 {
        out.insert(start, length.to_le_bytes()[0] | 0x80);
        (start, length) = (start + 1, length >> 7);
    }
    if let Some(last) = out.get_mut(start) {
        *last = length.to_le_bytes()[0];
    }
}

/// The tags of an [`Event`](crate::Event). Tests hold them against its definition.
pub(crate) mod tag {
    pub(crate) const ID: u32 = 1;
    pub(crate) const TIME: u32 = 2;
    pub(crate) const ACCOUNT: u32 = 3;
    pub(crate) const SERVICE: u32 = 4;
    pub(crate) const NAME: u32 = 5;
    pub(crate) const REGION: u32 = 6;
    pub(crate) const IDENTITY: u32 = 7;
    pub(crate) const ADDRESS: u32 = 8;
    pub(crate) const USER_AGENT: u32 = 9;
    pub(crate) const REQUEST: u32 = 10;
    pub(crate) const RESPONSE: u32 = 11;
    pub(crate) const ERROR_CODE: u32 = 12;
    pub(crate) const ERROR_MESSAGE: u32 = 13;
    pub(crate) const RESOURCES: u32 = 14;
    pub(crate) const CHECKS: u32 = 15;
    pub(crate) const FACTS: u32 = 16;
    pub(crate) const REQUEST_ID: u32 = 17;
    pub(crate) const READ_ONLY: u32 = 18;
    pub(crate) const IS_DATA: u32 = 19;
    pub(crate) const IS_REPORT: u32 = 20;
    pub(crate) const SHARED_WITH: u32 = 21;
    pub(crate) const SHARED_ID: u32 = 22;
    pub(crate) const TLS: u32 = 23;
    pub(crate) const HOST: u32 = 24;
    /// The first tag that is not in use.
    pub(crate) const END: u32 = 25;
}
