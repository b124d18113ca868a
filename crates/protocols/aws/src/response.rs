//! Encodes responses as XML, exactly as AWS does.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use quick_xml::{
    Writer,
    events::{BytesDecl, BytesEnd, BytesStart, BytesText, Event},
};
use tidegate_base::{URI_RESERVED, xml::escape};

use crate::{
    AwsError, Fields, Service, Value,
    api::{Api, Kind, Operation, Shape},
};

pub(crate) mod json;

/// The shape of policy documents, which are percent-encoded in responses (RFC 3986).
const POLICY_DOCUMENT_SHAPE: &str = "policyDocumentType";

/// The response header that carries an error's hint. See [`AwsError::hint_header`].
pub const HINT_HEADER: &str = "x-tidegate-hint";
/// The maximum length of that header's value. Proxies commonly limit all headers to 4 KiB.
const HINT_BYTES_MAX: usize = 1_024;

/// A handler's output does not match the operation's published shape. This is a server bug.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {operation} response does not match the published shape at `{path}`")]
pub struct ResponseShapeError {
    operation: String,
    path: String,
}

type Xml = Writer<Vec<u8>>;

/// Writes an XML event. Writing to an in-memory buffer cannot fail.
fn event(xml: &mut Xml, event: Event<'_>) {
    let result = xml.write_event(event);
    debug_assert!(result.is_ok(), "writing to memory cannot fail");
}

fn element(xml: &mut Xml, name: &str, write_children: impl FnOnce(&mut Xml)) {
    event(xml, Event::Start(BytesStart::new(name)));
    write_children(xml);
    event(xml, Event::End(BytesEnd::new(name)));
}

fn text(xml: &mut Xml, text: &str) {
    event(xml, Event::Text(BytesText::from_escaped(escape(text))));
}

/// Percent-encodes all but RFC 3986's unreserved characters, as AWS does for policy documents.
pub fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, URI_RESERVED).collect()
}

struct ResponseEncoder<'a> {
    api: &'a Api,
    operation: &'a Operation,
    xml: Xml,
}

impl ResponseEncoder<'_> {
    fn shape_error(&self, path: &str) -> ResponseShapeError {
        ResponseShapeError { operation: self.operation.name.clone(), path: path.to_owned() }
    }

    fn member(
        &mut self,
        name: &str,
        shape_index: usize,
        value: &Value,
    ) -> Result<(), ResponseShapeError> {
        event(&mut self.xml, Event::Start(BytesStart::new(name)));
        self.value(name, shape_index, value)?;
        event(&mut self.xml, Event::End(BytesEnd::new(name)));
        Ok(())
    }

    fn value(
        &mut self,
        path: &str,
        shape_index: usize,
        value: &Value,
    ) -> Result<(), ResponseShapeError> {
        let shape = self.api.shape(shape_index).ok_or_else(|| self.shape_error(path))?;
        match (&shape.kind, value) {
            (Kind::Structure(_), Value::Structure(fields)) => self.structure(path, shape, fields),
            (Kind::List(item), Value::List(items)) => {
                items.iter().try_for_each(|value| self.member("member", *item, value))
            }
            (Kind::Map(key, item), Value::Map(entries)) => {
                for (name, value) in entries {
                    event(&mut self.xml, Event::Start(BytesStart::new("entry")));
                    self.member("key", *key, &Value::Text(name.clone()))?;
                    self.member("value", *item, value)?;
                    event(&mut self.xml, Event::End(BytesEnd::new("entry")));
                }
                Ok(())
            }
            // A JSON object is parsed as a structure but may represent a map.
            (Kind::Map(..), Value::Structure(fields)) => {
                let entries = fields.iter().map(|(n, v)| (n.to_owned(), v.clone())).collect();
                self.value(path, shape_index, &Value::Map(entries))
            }
            (kind, value) => {
                let encoded = scalar(kind, shape, value).ok_or_else(|| self.shape_error(path))?;
                text(&mut self.xml, &encoded);
                Ok(())
            }
        }
    }

    fn structure(
        &mut self,
        path: &str,
        shape: &Shape,
        fields: &Fields,
    ) -> Result<(), ResponseShapeError> {
        let Kind::Structure(members) = &shape.kind else { return Err(self.shape_error(path)) };
        if let Some((name, _)) = fields.iter().find(|(n, _)| members.iter().all(|m| m.name != *n)) {
            return Err(self.shape_error(&format!("{path}.{name}")));
        }
        for member in members {
            match fields.get(&member.name) {
                Some(value) => self.member(&member.name, member.shape, value)?,
                None if member.required => {
                    return Err(self.shape_error(&format!("{path}.{}", member.name)));
                }
                None => {}
            }
        }
        Ok(())
    }
}

fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Formats a scalar for the wire. Returns `None` if `value` is not a scalar of that kind.
fn scalar(kind: &Kind, shape: &Shape, value: &Value) -> Option<String> {
    match (kind, value) {
        (Kind::Text, Value::Text(text)) if shape.name == POLICY_DOCUMENT_SHAPE => {
            Some(percent_encode(text))
        }
        (Kind::Text, Value::Text(text)) => Some(text.clone()),
        (Kind::Integer, Value::Integer(number)) => Some(number.to_string()),
        (Kind::Boolean, Value::Boolean(flag)) => Some(flag.to_string()),
        (Kind::Timestamp, Value::Time(time)) => Some(time.to_string()),
        (Kind::Blob, Value::Blob(bytes)) => Some(base64(bytes)),
        _ => None,
    }
}

fn root(xml: &mut Xml, name: &str, namespace: &str, request_id: &str) {
    debug_assert!(!request_id.is_empty(), "every response has a request id");
    event(xml, Event::Start(BytesStart::new(name).with_attributes([("xmlns", namespace)])));
}

fn into_string(xml: Xml) -> String {
    String::from_utf8(xml.into_inner()).unwrap_or_default()
}

/// Encodes the body of a successful response.
pub(crate) fn write(
    api: &Api,
    operation: &Operation,
    output: &Fields,
    request_id: &str,
) -> Result<String, ResponseShapeError> {
    let mut encoder = ResponseEncoder { api, operation, xml: Writer::new(Vec::new()) };
    let name = format!("{}Response", operation.name);
    root(&mut encoder.xml, &name, &api.namespace, request_id);
    match operation.output {
        Some(shape_index) => {
            let result = format!("{}Result", operation.name);
            let output = Value::Structure(output.clone());
            encoder.member(&result, shape_index, &output)?;
        }
        None if output.iter().next().is_some() => return Err(encoder.shape_error(&name)),
        None => {}
    }
    element(&mut encoder.xml, "ResponseMetadata", |xml| {
        element(xml, "RequestId", |xml| text(xml, request_id));
    });
    event(&mut encoder.xml, Event::End(BytesEnd::new(&name)));
    Ok(into_string(encoder.xml))
}

impl AwsError {
    /// Returns the value of [`HINT_HEADER`], or `None` if there is no hint. `%` and everything but
    /// printable ASCII is percent-encoded, and a long hint is truncated and ends in `...`.
    pub fn hint_header(&self) -> Option<String> {
        const SET: &AsciiSet = &CONTROLS.add(b'%');
        const ELLIPSIS: &str = "...";
        let mut value = String::new();
        for c in self.hint.trim_matches(' ').chars() {
            let length = value.len();
            value.extend(utf8_percent_encode(c.encode_utf8(&mut [0; 4]), SET));
            if value.len() > HINT_BYTES_MAX - ELLIPSIS.len() {
                value.truncate(length);
                value.push_str(ELLIPSIS);
                break;
            }
        }
        (!value.is_empty()).then_some(value)
    }

    /// Encodes the error response as JSON.
    pub fn body_json(&self, request_id: &str) -> String {
        json::error(self, request_id)
    }

    /// Encodes the error response as XML, in the namespace of `service` if that is known.
    pub fn body(&self, service: Option<Service>, request_id: &str) -> String {
        let (code, _, is_sender_fault) = self.code.row();
        let namespace = service
            .map_or("http://webservices.amazon.com/AWSFault/2005-15-09", |s| &s.api().namespace);
        let mut xml = Writer::new(Vec::new());
        event(&mut xml, Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)));
        root(&mut xml, "ErrorResponse", namespace, request_id);
        element(&mut xml, "Error", |xml| {
            let kind = if is_sender_fault { "Sender" } else { "Receiver" };
            element(xml, "Type", |xml| text(xml, kind));
            element(xml, "Code", |xml| text(xml, code));
            if !self.message.is_empty() {
                element(xml, "Message", |xml| text(xml, &self.message));
            }
        });
        element(&mut xml, "RequestId", |xml| text(xml, request_id));
        event(&mut xml, Event::End(BytesEnd::new("ErrorResponse")));
        into_string(xml)
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod well_formed;
