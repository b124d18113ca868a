//! An incremental reader of `multipart/form-data` (RFC 7578) that ends with one file.
//!
//! Only the file's content is forwarded, so no other parser ever reads the same body.

use std::ops::RangeInclusive;

use bytes::{Buf as _, Bytes, BytesMut};
use memchr::memmem;

use crate::{
    Error, ErrorKind,
    s3::{
        error::{bad_request, invalid_argument},
        uri::{Fields, insert_once},
    },
};

/// Maximum size of everything before the file, and of everything after it.
pub(super) const FIELDS_BYTES_MAX: usize = 64 << 10;
/// Maximum number of fields before the file.
const FIELDS_MAX: usize = 256;
/// Maximum size of the file, as in AWS.
pub const FILE_BYTES_MAX: u64 = 5 << 30;
/// Maximum length of a boundary, from RFC 2046.
const BOUNDARY_BYTES_MAX: usize = 70;

fn malformed() -> Error {
    let message = "The body of your POST request is not well-formed multipart/form-data.";
    bad_request("MalformedPOSTRequest", message)
}

pub(super) fn fields_too_large() -> Error {
    let message = format!("The form's fields exceed {FIELDS_BYTES_MAX} bytes");
    bad_request("MaxPostPreDataLengthExceeded", message)
}

/// The element that the buffer starts with.
enum State {
    Preamble,
    /// The end of a delimiter's line, and the headers of a part.
    Headers,
    /// The value of the field with this name.
    Value(String),
    /// The content of the file with this name.
    File(String),
}

/// A reader of the fields that precede the file.
pub(super) struct FieldReader {
    delimiter: Vec<u8>,
    buffer: BytesMut,
    /// The length of the buffer when it was last searched in vain.
    searched: usize,
    consumed: usize,
    state: State,
    fields: Fields,
}

impl FieldReader {
    /// Returns `None` unless `content_type` is `multipart/form-data`.
    pub(super) fn new(content_type: &str) -> Result<Option<Self>, Error> {
        let Some(mut parameters) = parameters(content_type, "multipart/form-data")? else {
            return Ok(None);
        };
        let boundary = parameters.remove("boundary");
        let boundary = boundary.filter(|text| (1..=BOUNDARY_BYTES_MAX).contains(&text.len()));
        Ok(Some(Self {
            delimiter: format!("\r\n--{}", boundary.ok_or_else(malformed)?).into_bytes(),
            // The first delimiter needs no line break before it.
            buffer: BytesMut::from("\r\n"),
            searched: 0,
            consumed: 0,
            state: State::Preamble,
            fields: Fields::new(),
        }))
    }

    /// Consumes `data`, and returns true if the file has started.
    pub(super) fn push(&mut self, data: &[u8]) -> Result<bool, Error> {
        self.buffer.extend_from_slice(data);
        loop {
            let end: &[u8] = match self.state {
                State::File(_) => return Ok(true),
                State::Headers => b"\r\n\r\n",
                State::Preamble | State::Value(_) => &self.delimiter,
            };
            let start = self.searched.saturating_sub(end.len());
            let found = memmem::find(self.buffer.get(start..).unwrap_or_default(), end);
            let length = found.map_or(self.buffer.len(), |index| start + index + end.len());
            if self.consumed + length > FIELDS_BYTES_MAX || self.fields.len() > FIELDS_MAX {
                return Err(fields_too_large());
            }
            let Some(index) = found else {
                self.searched = length;
                return Ok(false);
            };
            let mut element = self.buffer.split_to(length);
            element.truncate(start + index);
            (self.searched, self.consumed) = (0, self.consumed + length);
            let text = || str::from_utf8(&element).map_err(|_| malformed());
            self.state = match &self.state {
                State::Headers => read_headers(text()?)?,
                State::Value(name) => {
                    insert_once(&mut self.fields, name, text()?.to_owned())?;
                    State::Headers
                }
                State::Preamble | State::File(_) => State::Headers,
            };
        }
    }

    /// Returns the fields by their lowercase names, the file's name, and a reader of its content.
    pub(super) fn finish(self) -> Result<(Fields, String, FileReader), Error> {
        let Self { delimiter, buffer, state, fields, .. } = self;
        match state {
            State::File(name) => {
                let sizes = 0..=FILE_BYTES_MAX;
                Ok((fields, name, FileReader { delimiter, buffer, sizes, size: 0, after: None }))
            }
            State::Headers if buffer.starts_with(b"--") => {
                Err(invalid_argument("POST requires exactly one file upload per request."))
            }
            _ => Err(malformed()),
        }
    }
}

/// Reads the headers of a part, and returns the state for its content.
fn read_headers(text: &str) -> Result<State, Error> {
    let mut headers = Fields::new();
    for line in text.strip_prefix("\r\n").ok_or_else(malformed)?.split("\r\n") {
        let (name, value) = line.split_once(':').ok_or_else(malformed)?;
        insert_once(&mut headers, &name.to_ascii_lowercase(), value.trim_ascii().to_owned())?;
    }
    let encoding = headers.get("content-transfer-encoding").map(|text| text.to_ascii_lowercase());
    if !matches!(encoding.as_deref(), None | Some("binary" | "8bit" | "7bit")) {
        return Err(malformed());
    }
    let disposition = headers.get("content-disposition").ok_or_else(malformed)?;
    let mut parameters = parameters(disposition, "form-data")?.ok_or_else(malformed)?;
    let name = parameters.get("name").ok_or_else(malformed)?.to_ascii_lowercase();
    Ok(match name.as_str() {
        "file" => State::File(parameters.remove("filename").unwrap_or_default()),
        _ => State::Value(name),
    })
}

/// Returns the parameters of a header such as `form-data; name="a"`, if it starts with `kind`.
fn parameters(header: &str, kind: &str) -> Result<Option<Fields>, Error> {
    let (first, mut rest) = header.split_once(';').unwrap_or((header, ""));
    if !first.trim_ascii().eq_ignore_ascii_case(kind) {
        return Ok(None);
    }
    let mut parameters = Fields::new();
    while !rest.trim_ascii().is_empty() {
        let (name, text) = rest.split_once('=').ok_or_else(malformed)?;
        let (value, tail) = if let Some(text) = text.strip_prefix('"') {
            // Browsers do not escape a backslash, so the value ends at a quote before a separator.
            let is_end =
                |tail: &str| tail.trim_ascii_start().bytes().next().is_none_or(|b| b == b';');
            let mut ends = text.match_indices('"').map(|(index, _)| index);
            let end = ends.find(|index| text.get(index + 1..).is_some_and(is_end));
            let (value, tail) = text.split_at(end.ok_or_else(malformed)?);
            (value.replace("\\\"", "\""), tail.split_once(';').map_or("", |(_, tail)| tail))
        } else {
            let (value, tail) = text.split_once(';').unwrap_or((text, ""));
            (value.trim_ascii().to_owned(), tail)
        };
        insert_once(&mut parameters, &name.trim_ascii().to_ascii_lowercase(), value)?;
        rest = tail;
    }
    Ok(Some(parameters))
}

/// A reader of a form's file. As in AWS, the fields after the file are ignored.
pub struct FileReader {
    delimiter: Vec<u8>,
    buffer: BytesMut,
    sizes: RangeInclusive<u64>,
    size: u64,
    /// The number of bytes after the file, once it has ended.
    after: Option<usize>,
}

impl std::fmt::Debug for FileReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileReader").field("size", &self.size).finish_non_exhaustive()
    }
}

impl FileReader {
    /// Narrows the sizes that the file may have.
    pub fn restrict(&mut self, sizes: RangeInclusive<u64>) {
        let (min, max) = sizes.into_inner();
        self.sizes = min.max(*self.sizes.start())..=max.min(*self.sizes.end());
    }

    /// Consumes the next bytes of the body, and returns the next bytes of the file. Call it first
    /// without data, for the bytes that arrived with the fields.
    ///
    /// # Errors
    ///
    /// Fails if the body is malformed, or as soon as the file is too large.
    pub fn push(&mut self, data: &[u8]) -> Result<Bytes, Error> {
        let mut content = Bytes::new();
        if let Some(after) = &mut self.after {
            *after += data.len();
        } else {
            self.buffer.extend_from_slice(data);
            let found = memmem::find(&self.buffer, &self.delimiter);
            let length = found.unwrap_or(self.buffer.len().saturating_sub(self.delimiter.len()));
            content = self.buffer.split_to(length).freeze();
            self.size += length as u64;
            let suffix = self.delimiter.len()..self.delimiter.len() + 2;
            match found.and(self.buffer.get(suffix)) {
                Some(b"--" | b"\r\n") => {
                    self.buffer.advance(self.delimiter.len());
                    self.after = Some(std::mem::take(&mut self.buffer).len());
                }
                Some(_) => return Err(malformed()),
                None => {}
            }
        }
        if self.size > *self.sizes.end() {
            let max = self.sizes.end();
            let message = format!("Your proposed upload exceeds the maximum size of {max} bytes");
            return Err(Error::new(ErrorKind::TooLarge, message));
        }
        if self.after.is_some_and(|after| after > FIELDS_BYTES_MAX) {
            return Err(fields_too_large());
        }
        Ok(content)
    }

    /// Returns the file's size, after the body has ended.
    ///
    /// # Errors
    ///
    /// Fails if the file is incomplete or too small.
    pub fn finish(&self) -> Result<u64, Error> {
        self.after.ok_or_else(malformed)?;
        let min = *self.sizes.start();
        if self.size < min {
            let message = format!("Your proposed upload is below the minimum size of {min} bytes");
            return Err(bad_request("EntityTooSmall", message));
        }
        Ok(self.size)
    }
}
