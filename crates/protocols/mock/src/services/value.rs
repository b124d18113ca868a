//! Request parameters as a tree, and their JSON form.
//!
//! `serde_json::Value` rounds large numbers and drops duplicate keys, so the upstream could read a
//! request differently from the gateway. This module therefore has its own parser, which leaves
//! only the syntax of strings and numbers to that crate.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_gateway_protocol::Error;

use super::{invalid, quote};

/// DynamoDB allows 32 levels of attributes, and each takes two levels of JSON.
pub(super) const DEPTH_MAX: usize = 80;
/// Bounds the memory for a body that consists of tiny values.
const VALUES_MAX: usize = 250_000;
/// Bounds the search for similar names. Maps such as DynamoDB items are not structures.
const MEMBERS_MAX: usize = 128;
/// Bounds the same search by the length of a name.
const MEMBER_NAME_BYTES: usize = 128;

pub(super) type Map = BTreeMap<String, Value>;

/// A parameter, in any protocol. Its accessors fail with the client's error for a wrong type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Null,
    Bool(bool),
    /// The number as the client wrote it.
    Number(String),
    String(String),
    List(Vec<Value>),
    Map(Map),
}

impl Value {
    pub(super) fn parse(json: &[u8]) -> Result<Self, Error> {
        let rest = str::from_utf8(json).map_err(|_| malformed())?;
        let mut parser = Parser { rest, values: 0 };
        let value = parser.value(0)?;
        parser.skip_space();
        if parser.rest.is_empty() { Ok(value) } else { Err(malformed()) }
    }

    pub(super) fn to_json(&self) -> String {
        let mut json = String::new();
        self.write(&mut json);
        json
    }

    fn write(&self, out: &mut String) {
        let string = |text: &str| json_text(&serde_json::Value::from(text));
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(text) => out.push_str(text),
            Self::String(text) => out.push_str(&string(text)),
            Self::List(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    item.write(out);
                }
                out.push(']');
            }
            Self::Map(map) => {
                out.push('{');
                for (index, (key, value)) in map.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    out.push_str(&string(key));
                    out.push(':');
                    value.write(out);
                }
                out.push('}');
            }
        }
    }

    /// Returns a member of a structure. Rejects names that a lenient upstream could take for it.
    pub(super) fn member(&self, name: &str) -> Result<Option<&Self>, Error> {
        let map = self.map()?;
        if map.len() > MEMBERS_MAX {
            return Err(invalid(format!("A structure has more than {MEMBERS_MAX} members")));
        }
        if let Some(key) = map.keys().find(|key| key.len() > MEMBER_NAME_BYTES) {
            return Err(invalid(format!("The name of the member {} is too long", quote(key))));
        }
        // Unicode case folding maps some other characters to ASCII letters.
        let is_similar = |key: &str| !key.is_ascii() || key.eq_ignore_ascii_case(name);
        if let Some(key) = map.keys().find(|key| *key != name && is_similar(key)) {
            return Err(invalid(format!("The member {} could be read as {name}", quote(key))));
        }
        Ok(map.get(name).filter(|value| **value != Self::Null))
    }

    pub(super) fn required(&self, name: &str) -> Result<&Self, Error> {
        self.member(name)?.ok_or_else(|| invalid(format!("The member {name} is required")))
    }

    pub(super) fn optional_text(&self, name: &str) -> Result<Option<&str>, Error> {
        self.member(name)?.map(Self::text).transpose()
    }

    /// Returns the elements of a list member. An absent list has none.
    pub(super) fn items(&self, name: &str) -> Result<&[Self], Error> {
        self.member(name)?.map_or(Ok(&[][..]), Self::list)
    }

    pub(super) fn map(&self) -> Result<&Map, Error> {
        match self {
            Self::Map(map) => Ok(map),
            _ => Err(invalid("A parameter has the wrong type: expected an object")),
        }
    }

    pub(super) fn text(&self) -> Result<&str, Error> {
        match self {
            Self::String(text) => Ok(text),
            _ => Err(invalid("A parameter has the wrong type: expected a string")),
        }
    }

    /// Returns the text of a string, number or Boolean.
    pub(super) fn scalar(&self) -> Result<&str, Error> {
        match self {
            Self::Bool(value) => Ok(if *value { "true" } else { "false" }),
            Self::Number(text) => Ok(text),
            _ => self.text(),
        }
    }

    pub(super) fn list(&self) -> Result<&[Self], Error> {
        match self {
            Self::List(items) => Ok(items),
            // The Query protocol writes an empty list as an empty value.
            Self::String(text) if text.is_empty() => Ok(&[]),
            _ => Err(invalid("A parameter has the wrong type: expected a list")),
        }
    }

    /// Returns whether this is an empty list or string.
    pub(super) fn is_empty(&self) -> bool {
        self.list().is_ok_and(<[Self]>::is_empty)
    }

    /// Returns the entries of a map, or of a list of key-value structures.
    pub(super) fn entries(&self) -> Result<Vec<(&str, Option<&Self>)>, Error> {
        match self {
            Self::Map(map) => Ok(map.iter().map(|(k, v)| (k.as_str(), Some(v))).collect()),
            _ => self.list()?.iter().map(Self::entry).collect(),
        }
    }

    /// Reads a key-value structure, with any of the member names that services use for one.
    fn entry(&self) -> Result<(&str, Option<&Self>), Error> {
        const NAMES: [(&str, &str); 4] =
            [("Key", "Value"), ("key", "value"), ("Name", "Value"), ("TagKey", "TagValue")];
        let map = self.map()?;
        for (key, value) in NAMES {
            if let Some(text) = map.get(key)
                && map.keys().all(|name| name == key || name == value)
            {
                return Ok((text.text()?, map.get(value)));
            }
        }
        Err(invalid("A tag or attribute must consist of a key and a value"))
    }
}

/// Serializes JSON for the upstream, with each `&` escaped. moto also reads a JSON body as a form,
/// and prefers the parameters that it finds there.
pub(crate) fn json_text(json: &serde_json::Value) -> String {
    json.to_string().replace('&', "\\u0026")
}

/// Adds the token of the next page, if there is one, to the body of a request.
pub(crate) fn add_token(body: &mut serde_json::Value, member: &str, token: Option<&str>) {
    if let Some(token) = token
        && let Some(members) = body.as_object_mut()
    {
        members.insert(member.to_owned(), token.into());
    }
}

/// Rejects names that are equal if case is ignored.
pub(super) fn require_distinct<'a>(names: impl Iterator<Item = &'a str>) -> Result<(), Error> {
    let mut seen = BTreeSet::new();
    for name in names {
        if !seen.insert(name.to_lowercase()) {
            return Err(invalid(format!("The name {} occurs more than once", quote(name))));
        }
    }
    Ok(())
}

fn malformed() -> Error {
    invalid("The body is not valid JSON")
}

/// A JSON parser that keeps the text of numbers and rejects duplicate keys.
struct Parser<'a> {
    /// The text that has not been read yet.
    rest: &'a str,
    /// The number of values so far.
    values: usize,
}

impl Parser<'_> {
    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
    }

    /// Skips `token` if it comes next, and returns whether it did.
    fn eat(&mut self, token: &str) -> bool {
        self.skip_space();
        let Some(rest) = self.rest.strip_prefix(token) else { return false };
        self.rest = rest;
        true
    }

    fn expect(&mut self, token: &str) -> Result<(), Error> {
        if self.eat(token) { Ok(()) } else { Err(malformed()) }
    }

    /// Reads one string or number with `serde_json`, and returns it with its source text.
    fn token<T: serde::de::DeserializeOwned>(&mut self) -> Result<(T, &str), Error> {
        let mut stream = serde_json::Deserializer::from_str(self.rest).into_iter();
        let token = stream.next().and_then(Result::ok).ok_or_else(malformed)?;
        let (text, rest) =
            self.rest.split_at_checked(stream.byte_offset()).ok_or_else(malformed)?;
        self.rest = rest;
        Ok((token, text))
    }

    fn value(&mut self, depth: usize) -> Result<Value, Error> {
        self.values += 1;
        if depth > DEPTH_MAX || self.values > VALUES_MAX {
            return Err(invalid("The body is nested too deeply or has too many values"));
        }
        if self.eat("{") {
            self.object(depth).map(Value::Map)
        } else if self.eat("[") {
            self.array(depth).map(Value::List)
        } else if self.eat("null") {
            Ok(Value::Null)
        } else if self.eat("true") {
            Ok(Value::Bool(true))
        } else if self.eat("false") {
            Ok(Value::Bool(false))
        } else if self.rest.starts_with('"') {
            let (string, _) = self.token()?;
            Ok(Value::String(string))
        } else {
            let (_, source) = self.token::<f64>()?;
            Ok(Value::Number(source.to_owned()))
        }
    }

    /// Reads the rest of an object, after its opening brace.
    fn object(&mut self, depth: usize) -> Result<Map, Error> {
        let mut map = Map::new();
        while !self.eat("}") {
            if !map.is_empty() {
                self.expect(",")?;
            }
            let (key, _) = self.token::<String>()?;
            self.expect(":")?;
            if map.contains_key(&key) {
                return Err(invalid(format!("The key {} occurs more than once", quote(&key))));
            }
            map.insert(key, self.value(depth + 1)?);
        }
        Ok(map)
    }

    /// Reads the rest of an array, after its opening bracket.
    fn array(&mut self, depth: usize) -> Result<Vec<Value>, Error> {
        let mut items = Vec::new();
        while !self.eat("]") {
            if !items.is_empty() {
                self.expect(",")?;
            }
            items.push(self.value(depth + 1)?);
        }
        Ok(items)
    }
}
