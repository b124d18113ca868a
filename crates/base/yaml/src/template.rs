//! Reads the dialect of CloudFormation and moto: YAML 1.1's booleans, tags as the short form of
//! functions, and the last of duplicate keys.

use std::{marker::PhantomData, panic, thread};

use serde::{Deserialize, Deserializer, de::IgnoredAny};
use serde_saphyr::{DuplicateKeyPolicy, Spanned, TagPolicy, Tagged};

use crate::{
    Error, Mapping, Value, check_line_breaks, options,
    value::{Child, ValueVisitor},
};

/// The most text in a template, with its aliases expanded.
const TEXT_BYTES_MAX: usize = 4 << 20;
/// The most values in a template, with its aliases expanded.
const VALUES_MAX: usize = 1 << 18;
/// The parser's stack. Without optimization, the deepest template overflows the usual 2 MiB.
const STACK_BYTES: usize = 16 << 20;

/// Parses JSON or YAML. Functions have their long form: `!Sub x` becomes `{"Fn::Sub": "x"}`.
pub fn parse_template(text: &str) -> Result<Value, Error> {
    thread::scope(|scope| {
        let parser = thread::Builder::new().stack_size(STACK_BYTES);
        let parser = parser.spawn_scoped(scope, || parse(text)).map_err(Error::new)?;
        parser.join().unwrap_or_else(|cause| panic::resume_unwind(cause))
    })
}

fn parse(text: &str) -> Result<Value, Error> {
    let text = text.trim_start_matches('\u{feff}');
    if serde_json::from_str::<IgnoredAny>(text).is_ok() {
        return serde_json::from_str::<Json>(text).map(Value::from).map_err(Error::new);
    }
    check_line_breaks(text)?;
    let mut options = options(TEXT_BYTES_MAX, VALUES_MAX);
    options.duplicate_keys = DuplicateKeyPolicy::LastWins;
    options.tag_policy = TagPolicy::Accept;
    Ok(serde_saphyr::from_str_with_options::<Node>(text, options)?.into())
}

/// A value in a JSON template.
struct Json(Value);

impl Child for Json {
    const LAST_KEY_WINS: bool = true;
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor::<Self>(PhantomData)).map(Self)
    }
}

impl From<Json> for Value {
    fn from(json: Json) -> Self {
        json.0
    }
}

/// A value in a YAML template, with its tag and its position.
#[derive(Deserialize)]
#[serde(transparent)]
struct Node(Spanned<Tagged<Content>>);

impl Child for Node {
    const LAST_KEY_WINS: bool = true;
}

struct Content(Value);

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor::<Node>(PhantomData)).map(Self)
    }
}

impl From<Node> for Value {
    fn from(Node(node): Node) -> Self {
        let Tagged(Content(value), tag) = node.value;
        match tag.as_deref().map(|tag| tag.strip_prefix('!')) {
            None => boolean(&value, node.defined.span().len()).map_or(value, Self::Bool),
            // A standard tag, such as `!!str`, is already applied.
            Some(None | Some("")) => value,
            Some(Some(name)) => long_form(name, value),
        }
    }
}

/// Reads YAML 1.1's other names for booleans. The parser's option for them includes `N`, which is
/// an attribute type of DynamoDB. With quotes, a scalar's source is longer than its text.
fn boolean(value: &Value, source_length: u64) -> Option<bool> {
    match value.as_str().filter(|text| text.len() as u64 == source_length)? {
        "yes" | "Yes" | "YES" | "on" | "On" | "ON" => Some(true),
        "no" | "No" | "NO" | "off" | "Off" | "OFF" => Some(false),
        _ => None,
    }
}

/// Converts the short form of a function, such as `!Ref Name`.
fn long_form(tag: &str, argument: Value) -> Value {
    let argument = match argument {
        Value::String(path) if tag == "GetAtt" => path.splitn(2, '.').collect(),
        Value::Null => "".into(),
        argument => argument,
    };
    let name = if tag == "Ref" || tag == "Condition" { tag.into() } else { format!("Fn::{tag}") };
    Mapping::from([(name.into(), argument)]).into()
}
