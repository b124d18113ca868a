//! An event while its call runs. It is encoded from the start, in one buffer.

use core::{
    fmt::{self, Display},
    ops::Range,
};
use std::borrow::Cow;

use prost::Message as _;

use crate::{
    Event, Who,
    event::{RESOURCES_MAX, start_of},
    fields::{self, Field, put_bytes, put_number, put_with, tag},
    glance::pair,
};

/// Most events fit into so many bytes.
const USUAL_BYTES: usize = 1_024;

/// The texts of an [`Event`] that a door sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
#[expect(missing_docs, reason = "they are fields of `Event`")]
pub enum Text {
    Service = tag::SERVICE,
    Name = tag::NAME,
    Region = tag::REGION,
    Address = tag::ADDRESS,
    UserAgent = tag::USER_AGENT,
    Request = tag::REQUEST,
    Response = tag::RESPONSE,
    RequestId = tag::REQUEST_ID,
    Tls = tag::TLS,
    Host = tag::HOST,
}

/// The numbers and flags of an [`Event`] that a door sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
#[expect(missing_docs, reason = "they are fields of `Event`")]
pub enum Number {
    Time = tag::TIME,
    Account = tag::ACCOUNT,
    ReadOnly = tag::READ_ONLY,
    SharedWith = tag::SHARED_WITH,
}

/// An encoded [`Event`] that can be changed. Its methods do what those of an event do.
/// The bytes of a replaced value are gone.
#[derive(Clone, Debug, Default)]
pub struct Sketch {
    bytes: Vec<u8>,
    /// For each tag, the start and end of a run of whole fields that has all with that tag.
    spans: [(u32, u32); tag::END as usize],
}

/// Appends a text. A vector takes all that it gets.
fn show(out: &mut Vec<u8>, text: &dyn Display) {
    struct Shown<'a>(&'a mut Vec<u8>);
    impl fmt::Write for Shown<'_> {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.extend_from_slice(text.as_bytes());
            Ok(())
        }
    }
    let _never_fails = fmt::write(&mut Shown(out), format_args!("{text}"));
}

impl Sketch {
    /// Begins an event with its id.
    pub fn new(id: &[u8]) -> Self {
        let mut sketch = Self { bytes: Vec::with_capacity(USUAL_BYTES), ..Self::default() };
        sketch.set_id(id);
        sketch
    }

    /// The same from an event.
    pub fn of(event: &Event) -> Self {
        let mut sketch = Self { bytes: event.encode_to_vec(), ..Self::default() };
        sketch.find_spans();
        sketch
    }

    /// The encoded event. Its fields are in no order.
    pub fn encoded(&self) -> &[u8] {
        &self.bytes
    }

    /// Decodes the event.
    pub fn event(&self) -> Event {
        Event::decode(self.encoded()).unwrap_or_default()
    }

    /// Changes the decoded event. It is slow, and is for calls that fail.
    pub fn edit(&mut self, change: impl FnOnce(&mut Event)) {
        let mut event = self.event();
        change(&mut event);
        *self = Self::of(&event);
    }

    /// As [`Event::fitted`].
    pub fn fitted(&self, bytes_max: usize) -> Option<Cow<'_, [u8]>> {
        if self.bytes.len() <= bytes_max {
            return Some(self.encoded().into());
        }
        Some(Vec::from(self.event().fitted(bytes_max)?).into())
    }

    #[inline]
    fn span(&self, tag: u32) -> Range<usize> {
        self.spans.get(tag as usize).map_or(0..0, |(start, end)| *start as usize..*end as usize)
    }

    /// Notes the place of a field behind all others of its tag.
    #[inline]
    fn widen(&mut self, tag: u32, place: Range<usize>) {
        if let (Some(span), Ok(start), Ok(end)) =
            (self.spans.get_mut(tag as usize), place.start.try_into(), place.end.try_into())
        {
            *span = (if span.0 == span.1 { start } else { span.0 }, end);
        }
    }

    fn find_spans(&mut self) {
        let bytes = core::mem::take(&mut self.bytes);
        let (mut rest, mut start) = (&bytes[..], 0);
        self.spans.fill((0, 0));
        while let Some((tag, _)) = fields::next(&mut rest) {
            let end = bytes.len() - rest.len();
            self.widen(tag, core::mem::replace(&mut start, end)..end);
        }
        self.bytes = bytes;
    }

    /// The fields with a tag, each with its place.
    #[inline]
    fn all(&self, tag: u32) -> impl Iterator<Item = (Range<usize>, Field<'_>)> {
        let span = self.span(tag);
        let (end, mut rest) = (span.end, self.bytes.get(span).unwrap_or_default());
        core::iter::from_fn(move || {
            while !rest.is_empty() {
                let start = end - rest.len();
                let (found, field) = fields::next(&mut rest)?;
                if found == tag {
                    return Some((start..end - rest.len(), field));
                }
            }
            None
        })
    }

    fn first(&self, tag: u32) -> Option<Field<'_>> {
        Some(fields::next(&mut self.bytes.get(self.span(tag))?)?.1)
    }

    /// Removes a whole field.
    fn remove(&mut self, place: Option<Range<usize>>) {
        let Some(place) = place.filter(|place| !place.is_empty()) else { return };
        let [end, length] = [place.end, place.len()].map(|at| u32::try_from(at).unwrap_or(0));
        self.bytes.drain(place);
        for span in &mut self.spans {
            span.0 -= if span.0 >= end { length } else { 0 };
            span.1 -= if span.1 >= end { length } else { 0 };
        }
    }

    #[inline]
    fn append(&mut self, tag: u32, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        write(&mut self.bytes);
        self.widen(tag, start..self.bytes.len());
    }

    /// The same for a tag that has one field at most.
    #[inline]
    fn replace(&mut self, tag: u32, write: impl FnOnce(&mut Vec<u8>)) {
        if !self.span(tag).is_empty() {
            self.remove(Some(self.span(tag)));
        }
        self.append(tag, write);
    }

    /// Its id.
    pub fn id(&self) -> &[u8] {
        self.first(tag::ID).and_then(Field::bytes).unwrap_or_default()
    }

    /// A text; empty: it is not set.
    pub fn text(&self, text: Text) -> &str {
        self.first(text as u32).and_then(Field::text).unwrap_or_default()
    }

    /// A number; 0: it is not set.
    pub fn number(&self, number: Number) -> u64 {
        self.first(number as u32).and_then(Field::number).unwrap_or_default()
    }

    /// The caller.
    pub fn who(&self) -> Who<'_> {
        let mut who = Who::default();
        who.merge(self.first(tag::IDENTITY).and_then(Field::bytes).unwrap_or_default());
        who
    }

    /// The ARNs that the call is about.
    pub fn resources(&self) -> impl Iterator<Item = &str> {
        self.all(tag::RESOURCES).filter_map(|(_, field)| field.text())
    }

    /// Sets its id.
    pub fn set_id(&mut self, id: &[u8]) {
        self.replace(tag::ID, |out| put_bytes(out, tag::ID, id));
    }

    /// Sets a text.
    pub fn set_text(&mut self, text: Text, value: &str) {
        self.replace(text as u32, |out| put_bytes(out, text as u32, value.as_bytes()));
    }

    /// The same for a value that is not a text yet.
    pub fn set_shown(&mut self, text: Text, value: &dyn Display) {
        self.replace(text as u32, |out| put_with(out, text as u32, |out| show(out, value)));
    }

    /// Sets a number.
    pub fn set_number(&mut self, number: Number, value: u64) {
        self.replace(number as u32, |out| put_number(out, number as u32, value));
    }

    /// Sets the caller.
    pub fn set_who(&mut self, who: &Who<'_>) {
        self.replace(tag::IDENTITY, |out| put_with(out, tag::IDENTITY, |out| who.write(out)));
    }

    /// Sets the request to an object of these names and texts. They must be harmless and short: see
    /// [`members::is_plain`](crate::members::is_plain).
    pub fn set_plain_request(&mut self, members: &[(&str, &str)]) {
        if members.is_empty() {
            return self.set_text(Text::Request, "");
        }
        let write = |out: &mut Vec<u8>| {
            for (at, (name, text)) in members.iter().enumerate() {
                out.push(if at == 0 { b'{' } else { b',' });
                let _never_fails = serde_json::to_writer(&mut *out, name);
                out.push(b':');
                let _never_fails = serde_json::to_writer(&mut *out, text);
            }
            out.push(b'}');
        };
        self.replace(tag::REQUEST, |out| put_with(out, tag::REQUEST, write));
    }

    /// As [`Event::add_resource`].
    pub fn add_resource(&mut self, arn: &str) {
        let mut count = 0;
        if arn.starts_with("arn:")
            && self.resources().inspect(|_| count += 1).all(|known| known != arn)
            && count < RESOURCES_MAX
        {
            let arn = start_of(arn).as_bytes();
            self.append(tag::RESOURCES, |out| put_bytes(out, tag::RESOURCES, arn));
        }
    }

    /// The place of the check or fact whose first two fields pass a test.
    fn place(&self, tag: u32, is_wanted: impl Fn((&[u8], &[u8])) -> bool) -> Option<Range<usize>> {
        let is_wanted = |field: Field<'_>| Some(is_wanted(pair(field.bytes()?, 0)?));
        self.all(tag).find(|(_, field)| is_wanted(*field) == Some(true)).map(|(place, _)| place)
    }

    /// As [`Event::add_check`].
    pub fn add_check(
        &mut self,
        [action, resource, effect]: [&str; 3],
        policy_type: Option<impl Display>,
        statements: impl Iterator<Item = impl Display>,
    ) {
        let resource = start_of(resource);
        self.add_resource(resource);
        if !self.span(tag::CHECKS).is_empty() {
            let same = (action.as_bytes(), resource.as_bytes());
            self.remove(self.place(tag::CHECKS, |known| known == same));
            let last = self.all(tag::CHECKS).nth(RESOURCES_MAX - 1).map(|(place, _)| place);
            self.remove(last);
        }
        let write = |out: &mut Vec<u8>| {
            put_bytes(out, 1, action.as_bytes());
            put_bytes(out, 2, resource.as_bytes());
            put_bytes(out, 3, effect.as_bytes());
            if let Some(policy_type) = policy_type {
                put_with(out, 4, |out| show(out, &policy_type));
            }
            statements.for_each(|statement| put_with(out, 5, |out| show(out, &statement)));
        };
        self.append(tag::CHECKS, |out| put_with(out, tag::CHECKS, write));
    }

    /// True if it has this fact.
    pub fn has_fact(&self, name: &str) -> bool {
        self.place(tag::FACTS, |(known, _)| known == name.as_bytes()).is_some()
    }

    /// As [`Event::note`].
    pub fn note(&mut self, name: &str, value: &dyn Display) {
        self.remove(self.place(tag::FACTS, |(known, _)| known == name.as_bytes()));
        let write = |out: &mut Vec<u8>| {
            put_bytes(out, 1, name.as_bytes());
            put_with(out, 2, |out| show(out, value));
        };
        self.append(tag::FACTS, |out| put_with(out, tag::FACTS, write));
    }
}

#[cfg(test)]
mod tests;
