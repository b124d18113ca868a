//! A strict JSON parser that records source positions and limits nesting depth.
//!
//! A custom parser is needed to report error locations and to reject duplicate keys. RFC 8259
//! leaves duplicates undefined, and parsers that disagree on them are a security risk.

use std::{borrow::Cow, collections::BTreeSet};

use crate::document::Span;

/// A parsed document, stored as a flat list of nodes in preorder.
#[derive(Debug)]
pub struct Document<'a> {
    nodes: Vec<Node<'a>>,
}

/// A value with its byte offsets. Strings without escapes borrow from the source.
#[derive(Debug)]
struct Node<'a> {
    /// The key, if this is an object member.
    key: Cow<'a, str>,
    value: Json<'a>,
    key_start: u32,
    key_end: u32,
    start: u32,
    end: u32,
    /// Number of descendants, which directly follow this node.
    descendants: u32,
}

/// A JSON value. The children of arrays and objects are available through [`Located`].
#[derive(Debug)]
#[allow(missing_docs, reason = "the variant and field names are self-explanatory")]
pub enum Json<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    String(Cow<'a, str>),
    Array,
    Object,
}

impl Json<'_> {
    /// Describes the value's type for error messages.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::String(_) => "a string",
            Self::Array => "an array",
            Self::Object => "an object",
        }
    }
}

/// A value with its source position and descendants.
#[derive(Clone, Copy, Debug)]
pub struct Located<'d, 'a> {
    node: &'d Node<'a>,
    descendants: &'d [Node<'a>],
}

impl<'d, 'a> Located<'d, 'a> {
    /// Returns the value.
    pub fn value(self) -> &'d Json<'a> {
        &self.node.value
    }

    /// Returns the byte range of the value.
    pub fn span(self) -> Span {
        Span { start: self.node.start as usize, end: self.node.end as usize }
    }

    /// Returns the key if this is an object member, or an empty string otherwise.
    pub fn key(self) -> &'d str {
        &self.node.key
    }

    /// Returns the byte range of the key, including its quotes.
    pub fn key_span(self) -> Span {
        Span { start: self.node.key_start as usize, end: self.node.key_end as usize }
    }

    /// Iterates over the array items or object members.
    pub fn children(self) -> Children<'d, 'a> {
        Children { nodes: self.descendants }
    }

    /// Iterates over an array's items, or yields any other value once.
    pub fn one_or_many(self) -> impl Iterator<Item = Self> + Clone + use<'d, 'a> {
        let items = match self.value() {
            Json::Array => (None, Some(self.children())),
            _ => (Some(self), None),
        };
        items.0.into_iter().chain(items.1.into_iter().flatten())
    }
}

/// An iterator over array items or object members.
#[derive(Clone, Debug, Default)]
pub struct Children<'d, 'a> {
    nodes: &'d [Node<'a>],
}

impl<'d, 'a> Iterator for Children<'d, 'a> {
    type Item = Located<'d, 'a>;

    fn next(&mut self) -> Option<Located<'d, 'a>> {
        let (node, following) = self.nodes.split_first()?;
        let (descendants, others) = following.split_at_checked(node.descendants as usize)?;
        self.nodes = others;
        Some(Located { node, descendants })
    }
}

impl<'a> Document<'a> {
    /// Returns the root value, which a parsed document always has.
    pub fn root(&self) -> Option<Located<'_, 'a>> {
        Children { nodes: &self.nodes }.next()
    }
}

/// A JSON syntax error and its byte offset.
#[derive(Clone, Debug)]
pub struct JsonError {
    /// Whether the error is a duplicate key rather than invalid syntax.
    pub(crate) duplicate_key: bool,
    pub(crate) offset: usize,
    pub(crate) expected: String,
    pub(crate) found: String,
}

/// Maximum nesting depth. A policy needs six levels.
const DEPTH_MAX: usize = 16;

/// Typical number of source bytes per value, used to preallocate nodes.
const BYTES_PER_NODE: usize = 16;

struct Parser<'a> {
    text: &'a str,
    offset: usize,
    nodes: Vec<Node<'a>>,
}

/// Parses `text`, which must be a single JSON value smaller than 4 GiB.
pub fn parse(text: &str) -> Result<Document<'_>, JsonError> {
    let nodes = Vec::with_capacity(text.len() / BYTES_PER_NODE);
    let mut parser = Parser { text, offset: 0, nodes };
    parser.skip_space();
    parser.value(0, Cow::Borrowed(""), Span::default())?;
    parser.skip_space();
    if parser.offset < text.len() {
        return Err(parser.fail("the end of the document"));
    }
    Ok(Document { nodes: parser.nodes })
}

/// Converts an offset or count to `u32`. Documents are smaller than 4 GiB.
fn to_u32(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

impl<'a> Parser<'a> {
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.offset).copied()
    }

    fn skip_space(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.offset += 1;
        }
    }

    fn fail(&self, expected: &str) -> JsonError {
        let found = match self.text.get(self.offset..).and_then(|rest| rest.chars().next()) {
            Some(c) => format!("`{}`", c.escape_debug()),
            None => "the end of the document".to_owned(),
        };
        JsonError {
            duplicate_key: false,
            offset: self.offset,
            expected: expected.to_owned(),
            found,
        }
    }

    fn expect(&mut self, byte: u8, expected: &str) -> Result<(), JsonError> {
        if self.peek() == Some(byte) {
            self.offset += 1;
            Ok(())
        } else {
            Err(self.fail(expected))
        }
    }

    /// Parses a value, pushing its node before its descendants.
    fn value(&mut self, depth: usize, key: Cow<'a, str>, key_span: Span) -> Result<(), JsonError> {
        if depth > DEPTH_MAX {
            return Err(self.fail("less nesting"));
        }
        let (start, index) = (to_u32(self.offset), self.nodes.len());
        let (key_start, key_end) = (to_u32(key_span.start), to_u32(key_span.end));
        let value = Json::Null;
        self.nodes.push(Node { key, value, key_start, key_end, start, end: start, descendants: 0 });
        let value = match self.peek() {
            Some(b'{') => self.object(depth)?,
            Some(b'[') => self.array(depth)?,
            Some(b'"') => Json::String(self.string()?),
            Some(b'-' | b'0'..=b'9') => self.number()?,
            _ => self.keyword()?,
        };
        let descendants = to_u32(self.nodes.len() - index - 1);
        if let Some(node) = self.nodes.get_mut(index) {
            node.value = value;
            node.end = to_u32(self.offset);
            node.descendants = descendants;
        }
        Ok(())
    }

    fn keyword(&mut self) -> Result<Json<'a>, JsonError> {
        let rest = self.text.get(self.offset..).unwrap_or_default();
        for (keyword, value) in
            [("true", Json::Bool(true)), ("false", Json::Bool(false)), ("null", Json::Null)]
        {
            if rest.starts_with(keyword) {
                self.offset += keyword.len();
                return Ok(value);
            }
        }
        Err(self.fail("a JSON value"))
    }

    /// Parses a number (RFC 8259, section 6).
    fn number(&mut self) -> Result<Json<'a>, JsonError> {
        let start = self.offset;
        self.skip_if(b"-");
        if !self.skip_if(b"0") {
            self.digits()?;
        }
        if self.skip_if(b".") {
            self.digits()?;
        }
        if self.skip_if(b"eE") {
            self.skip_if(b"+-");
            self.digits()?;
        }
        Ok(Json::Number(self.text.get(start..self.offset).unwrap_or_default()))
    }

    fn skip_if(&mut self, bytes: &[u8]) -> bool {
        let found = self.peek().is_some_and(|b| bytes.contains(&b));
        self.offset += usize::from(found);
        found
    }

    fn digits(&mut self) -> Result<(), JsonError> {
        if !self.peek().is_some_and(|b| b.is_ascii_digit()) {
            return Err(self.fail("a digit"));
        }
        while self.peek().is_some_and(|b| b.is_ascii_digit()) {
            self.offset += 1;
        }
        Ok(())
    }

    fn array(&mut self, depth: usize) -> Result<Json<'a>, JsonError> {
        self.expect(b'[', "`[`")?;
        self.skip_space();
        if self.skip_if(b"]") {
            return Ok(Json::Array);
        }
        loop {
            self.skip_space();
            self.value(depth + 1, Cow::Borrowed(""), Span::default())?;
            self.skip_space();
            match self.peek() {
                Some(b',') => self.offset += 1,
                Some(b']') => {
                    self.offset += 1;
                    return Ok(Json::Array);
                }
                _ => return Err(self.fail("`,` or `]`")),
            }
        }
    }

    fn object(&mut self, depth: usize) -> Result<Json<'a>, JsonError> {
        self.expect(b'{', "`{`")?;
        let first = self.nodes.len();
        let mut keys = KeySet::default();
        self.skip_space();
        if self.skip_if(b"}") {
            return Ok(Json::Object);
        }
        loop {
            self.skip_space();
            let start = self.offset;
            if self.peek() != Some(b'"') {
                return Err(self.fail("a key in double quotes"));
            }
            let key = self.string()?;
            let key_span = Span { start, end: self.offset };
            let members = Children { nodes: self.nodes.get(first..).unwrap_or_default() };
            if !keys.insert(members, &key) {
                return Err(JsonError {
                    duplicate_key: true,
                    offset: start,
                    expected: "unique object keys".to_owned(),
                    found: format!("`{key}` again"),
                });
            }
            self.skip_space();
            self.expect(b':', "`:`")?;
            self.skip_space();
            self.value(depth + 1, key, key_span)?;
            self.skip_space();
            match self.peek() {
                Some(b',') => self.offset += 1,
                Some(b'}') => {
                    self.offset += 1;
                    return Ok(Json::Object);
                }
                _ => return Err(self.fail("`,` or `}`")),
            }
        }
    }

    fn string(&mut self) -> Result<Cow<'a, str>, JsonError> {
        self.expect(b'"', "`\"`")?;
        let mut text = Cow::Borrowed(self.unescaped_run());
        loop {
            match self.peek() {
                Some(b'"') => {
                    self.offset += 1;
                    return Ok(text);
                }
                Some(b'\\') => {
                    let escaped = self.escape()?;
                    let text = text.to_mut();
                    text.push(escaped);
                    text.push_str(self.unescaped_run());
                }
                _ => return Err(self.fail("`\"` at the end of the string")),
            }
        }
    }

    /// Consumes text up to the next quote, backslash or control character.
    fn unescaped_run(&mut self) -> &'a str {
        let start = self.offset;
        let rest = self.text.as_bytes().get(start..).unwrap_or_default();
        let ends = |b: &u8| matches!(b, b'"' | b'\\' | 0..0x20);
        self.offset = start + rest.iter().position(ends).unwrap_or(rest.len());
        self.text.get(start..self.offset).unwrap_or_default()
    }

    fn escape(&mut self) -> Result<char, JsonError> {
        let start = self.offset;
        self.offset += 1;
        let known = match self.peek() {
            Some(b @ (b'"' | b'\\' | b'/')) => Some(char::from(b)),
            Some(b'b') => Some('\u{8}'),
            Some(b'f') => Some('\u{c}'),
            Some(b'n') => Some('\n'),
            Some(b'r') => Some('\r'),
            Some(b't') => Some('\t'),
            Some(b'u') => self.code_point(),
            _ => None,
        };
        self.offset += 1;
        known.ok_or_else(|| {
            self.offset = start;
            self.fail("a valid escape sequence")
        })
    }

    /// Parses a `\uXXXX` escape or a surrogate pair (RFC 8259, section 7). Returns `None` for a
    /// lone surrogate.
    fn code_point(&mut self) -> Option<char> {
        let unit = |offset: usize| {
            let digits = self.text.get(offset..offset + 4)?;
            let hex = digits.bytes().all(|b| b.is_ascii_hexdigit());
            if hex { u16::from_str_radix(digits, 16).ok() } else { None }
        };
        let first = unit(self.offset + 1)?;
        let following = self.text.get(self.offset + 5..self.offset + 7);
        let second =
            following.filter(|escape| *escape == "\\u").and_then(|_| unit(self.offset + 7));
        let one = char::decode_utf16([first]).next()?.ok();
        let pair = || char::decode_utf16([first, second?]).next()?.ok();
        let (decoded, length) = match one {
            Some(one) => (one, 4),
            None => (pair()?, 10),
        };
        self.offset += length;
        Some(decoded)
    }
}

/// Detects duplicate object keys, by linear scan for small objects and with a set for large ones.
#[derive(Default)]
struct KeySet {
    count: usize,
    set: BTreeSet<Box<str>>,
}

/// Largest object that is scanned linearly.
const LINEAR_SCAN_MAX: usize = 16;

impl KeySet {
    /// Returns `true` if `key` is new. All of `members` must have been inserted before.
    fn insert(&mut self, mut members: Children<'_, '_>, key: &str) -> bool {
        self.count += 1;
        if self.count <= LINEAR_SCAN_MAX {
            return members.all(|member| member.key() != key);
        }
        if self.set.is_empty() {
            self.set.extend(members.map(|member| Box::from(member.key())));
        }
        self.set.insert(key.into())
    }
}

#[cfg(test)]
mod tests;
