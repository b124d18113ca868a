//! Query strings, and the form bodies of the Query and EC2 protocols.

use percent_encoding::utf8_percent_encode;
use tidegate_base::{URI_RESERVED, percent_decode};
use tidegate_gateway_protocol::Error;

use super::{
    invalid, quote,
    value::{Map, Value, require_distinct},
};

const PARAMETERS_MAX: usize = 5_000;
const NAME_SEGMENTS_MAX: usize = 16;

/// The names and values of parameters, without percent-encoding, in the order of the request.
pub(super) type Pairs = Vec<(String, String)>;

pub(super) fn escape(text: &str) -> String {
    utf8_percent_encode(text, URI_RESERVED).to_string()
}

pub(super) fn unescape(text: &str) -> Result<String, Error> {
    percent_decode(text).ok_or_else(|| invalid("A parameter is not valid percent-encoded UTF-8"))
}

pub(super) fn decode(text: &str) -> Result<Pairs, Error> {
    let mut pairs = Vec::new();
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        if pairs.len() == PARAMETERS_MAX {
            return Err(invalid(format!("The request has over {PARAMETERS_MAX} parameters")));
        }
        let pair = pair.replace('+', " ");
        let (name, value) = pair.split_once('=').unwrap_or((&pair, ""));
        pairs.push((unescape(name)?, unescape(value)?));
    }
    Ok(pairs)
}

pub(super) fn encode(pairs: &Pairs) -> String {
    let pairs = pairs.iter().map(|(name, value)| format!("{}={}", escape(name), escape(value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Converts names such as `Tags.member.1.Key` to the tree that JSON would have.
pub(super) fn tree(pairs: &Pairs) -> Result<Map, Error> {
    let mut root = Map::new();
    for (name, value) in pairs {
        let conflict = || invalid(format!("The parameter {} occurs more than once", quote(name)));
        if !is_valid_name(name) {
            return Err(invalid(format!("The parameter name {} is not valid", quote(name))));
        }

        let mut segments = name.split('.');
        let last = segments.next_back().unwrap_or_default();
        let mut map = &mut root;
        for segment in segments {
            match map.entry(segment.to_owned()).or_insert_with(|| Value::Map(Map::new())) {
                Value::Map(inner) => map = inner,
                _ => return Err(conflict()),
            }
        }
        if map.insert(last.to_owned(), Value::String(value.clone())).is_some() {
            return Err(conflict());
        }
    }
    convert_members(root)
}

fn is_valid_name(name: &str) -> bool {
    let is_word = |segment: &str| {
        !segment.is_empty() && segment.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    name.split('.').all(is_word) && name.split('.').count() <= NAME_SEGMENTS_MAX
}

/// Applies [`convert_lists`] to each member. Rejects names that differ only in case.
fn convert_members(members: Map) -> Result<Map, Error> {
    require_distinct(members.keys().map(String::as_str))?;
    let mut converted = Map::new();
    for (name, value) in members {
        let value = convert_lists(&name, value)?;
        converted.insert(name, value);
    }
    Ok(converted)
}

/// Replaces each map whose keys are indexes with a list, in the value of the member `name`.
fn convert_lists(name: &str, value: Value) -> Result<Value, Error> {
    let Value::Map(map) = value else { return Ok(value) };
    let mut map = convert_members(map)?;
    if map.keys().any(|key| key.starts_with(|c: char| c.is_ascii_digit())) {
        // Some parsers stop at a missing index, and others read `01` as `1`.
        let mut items = Vec::new();
        for index in 1..=map.len() {
            let item = map.remove(&index.to_string());
            items.push(item.ok_or_else(|| invalid("List indexes must count from 1"))?);
        }
        return Ok(Value::List(items));
    }

    // RDS and some other services name the elements after the list, as in `Tags.Tag.1`.
    let singular = name.strip_suffix('s').unwrap_or_default();
    for wrapper in ["member", "entry", singular] {
        if map.len() == 1
            && matches!(map.get(wrapper), Some(Value::List(_)))
            && let Some(list) = map.remove(wrapper)
        {
            return Ok(list);
        }
    }
    Ok(Value::Map(map))
}
