//! Parses and rebuilds the body of a REST-XML request.
//!
//! The upstream gets a document that is rebuilt from the parsed elements, so it cannot find
//! anything in the body that the gateway did not see.

use quick_xml::{Reader, events::Event};
use roxmltree::{Document, Node};
use tidegate_base::xml::{escape_attribute, escape_content};
use tidegate_gateway_protocol::Error;

use super::{
    invalid,
    value::{Map, Value},
};

/// The most nested elements. The parser recurses on them.
const DEPTH_MAX: usize = 32;
/// A batch of Route 53 changes has up to 1,000 records.
const EVENTS_MAX: usize = 100_000;
/// Bounds a start tag, and so the search for duplicate attributes.
const TAG_BYTES_MAX: usize = 512;

fn malformed() -> Error {
    invalid("The body is not valid XML, or is nested too deeply or has too many elements")
}

/// Returns the members of the root element, and a document that contains nothing else.
pub(super) fn parse(body: &[u8]) -> Result<(Value, String), Error> {
    let text = str::from_utf8(body).map_err(|_| malformed())?;
    check_limits(text)?;
    let document = Document::parse(text).map_err(|_| malformed())?;
    let mut rebuilt = String::new();
    match read(document.root_element(), &mut rebuilt) {
        members @ Value::Map(_) => Ok((members, rebuilt)),
        _ => Ok((Value::Map(Map::new()), rebuilt)),
    }
}

/// Checks the limits with a streaming parser, before another parser builds the tree.
fn check_limits(text: &str) -> Result<(), Error> {
    let mut reader = Reader::from_str(text);
    let mut depth = 0_usize;
    for _ in 0..EVENTS_MAX {
        match reader.read_event().map_err(|_| malformed())? {
            Event::Start(tag) | Event::Empty(tag) if tag.len() > TAG_BYTES_MAX => break,
            Event::Start(_) if depth < DEPTH_MAX => depth += 1,
            // The two parsers could disagree on where a comment or an instruction ends.
            Event::Start(_) | Event::Comment(_) | Event::DocType(_) | Event::PI(_) => break,
            Event::End(_) => depth = depth.saturating_sub(1),
            Event::Eof => return Ok(()),
            _ => {}
        }
    }
    Err(malformed())
}

/// Returns the value of an element, and writes the element to `out`. Repeated children are a list.
fn read(element: Node<'_, '_>, out: &mut String) -> Value {
    let name = element.tag_name().name();
    out.extend(["<", name]);
    let is_root = element.parent_element().is_none();
    if is_root && let Some(namespace) = element.tag_name().namespace() {
        out.extend([" xmlns=\"", escape_attribute(namespace).as_str(), "\""]);
    }
    out.push('>');

    let mut members = Map::new();
    for child in element.children().filter(Node::is_element) {
        let name = child.tag_name().name();
        let value = read(child, out);
        let value = match members.remove(name) {
            None => value,
            Some(Value::List(mut items)) => {
                items.push(value);
                Value::List(items)
            }
            Some(first) => Value::List(vec![first, value]),
        };
        members.insert(name.to_owned(), value);
    }

    let value = if members.is_empty() {
        let text = element.text().unwrap_or_default();
        out.push_str(&escape_content(text));
        Value::String(text.to_owned())
    } else {
        Value::Map(members)
    };
    out.extend(["</", name, ">"]);
    value
}
