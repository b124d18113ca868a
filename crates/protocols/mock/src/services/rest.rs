//! Routes REST requests by their method, path and query.
//!
//! The upstream gets a path and a query that are encoded again from the parsed values, so it cannot
//! read them differently.

use bytes::Bytes;
use http::{Method, request::Parts};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, de::IgnoredAny};
use tidegate_gateway_protocol::{Error, syntax::single};

use super::{
    catalog::{Operation, Service},
    form::{self, Pairs},
    invalid, quote,
    request::require_mapping,
    unmapped,
    value::{Map, Value},
};

/// The parts of a REST request that are outside its JSON body.
pub(super) struct Route {
    pub method: Method,
    /// The re-encoded path and query.
    pub target: String,
    pub headers: Vec<(&'static str, String)>,
    /// The members in the path, query and headers.
    pub members: Map,
    pub payload: Payload,
}

impl Route {
    /// Keeps moto from validating an OpenAPI definition. It would follow each `$ref` to any URL or
    /// local file, and quote the content in its error.
    pub(super) fn disable_validation(&mut self) {
        let (path, query) = self.target.split_once('?').unwrap_or((&self.target, ""));
        let others =
            query.split_terminator('&').filter(|pair| !pair.starts_with("failonwarnings="));
        let pairs: Vec<&str> = others.chain(["failonwarnings=false"]).collect();
        self.target = format!("{path}?{}", pairs.join("&"));
    }
}

/// The body to forward.
pub(super) enum Payload {
    Empty,
    /// The request's parsed members.
    Json,
    /// A rebuilt document.
    Xml(Bytes),
    /// Bytes that the service does not interpret, such as a function's input.
    Opaque(Bytes),
}

/// The place of a member in a request, with its name there.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Location<'a> {
    Body(&'a str),
    /// A label in the path, such as `{FunctionName}`.
    Path(&'a str),
    Query(&'a str),
    /// A query parameter that can be repeated.
    QueryList(&'a str),
    Header(&'a str),
}

impl<'a> Location<'a> {
    /// Parses a value in the `in` or `need` field of an operation.
    pub(super) fn parse(text: &'a str) -> Self {
        match text.split_once(':') {
            None => Self::Body(text),
            Some(("path", name)) => Self::Path(name),
            Some(("list", name)) => Self::QueryList(name),
            Some(("header", name)) => Self::Header(name),
            Some((_, name)) => Self::Query(name),
        }
    }
}

/// The `http` field of an operation, such as `POST /apis/{id}/stages?mode=import`.
struct Pattern<'a> {
    method: &'a str,
    path: &'a str,
    /// The query parameters that always have the same value.
    fixed_query: Vec<(&'a str, &'a str)>,
}

impl<'a> Pattern<'a> {
    fn new(operation: &'a Operation) -> Self {
        let (method, target) = operation.http.split_once(' ').unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pairs = query.split_terminator('&');
        let fixed_query = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect();
        Self { method, path, fixed_query }
    }

    fn segments(&self) -> impl Iterator<Item = &'a str> {
        self.path.split_terminator('/').skip(1)
    }

    fn matches(&self, method: &Method, path: &[String], query: &Pairs) -> bool {
        let fits = |(expected, actual): (&str, &String)| is_label(expected) || expected == actual;
        let is_present = |&(name, value): &(&str, &str)| values_of(query, name).any(|v| v == value);
        self.method == method.as_str()
            && self.segments().count() == path.len()
            && self.segments().zip(path).all(fits)
            && self.fixed_query.iter().all(is_present)
    }

    /// Returns the index of the segment `{NAME}` or `{NAME+}`.
    fn position(&self, name: &str) -> Option<usize> {
        self.segments()
            .position(|segment| is_label(segment) && segment.trim_matches(['{', '+', '}']) == name)
    }
}

fn is_label(segment: &str) -> bool {
    segment.starts_with('{')
}

/// Returns each value of a query parameter.
fn values_of<'q>(query: &'q Pairs, name: &'q str) -> impl Iterator<Item = &'q String> {
    query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value)
}

/// How closely an operation matches a request. The fields are compared in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Specificity {
    literal_segments: usize,
    fixed_parameters: usize,
    required_members: usize,
}

/// Returns `None` if the operation does not match the request.
fn specificity(
    operation: &Operation,
    head: &Parts,
    path: &[String],
    query: &Pairs,
) -> Option<Specificity> {
    let pattern = Pattern::new(operation);
    if !pattern.matches(&head.method, path, query) {
        return None;
    }
    for required in &operation.required {
        let is_present = match Location::parse(required) {
            Location::Query(name) => values_of(query, name).next().is_some(),
            Location::Header(name) => head.headers.contains_key(name),
            Location::Body(_) | Location::Path(_) | Location::QueryList(_) => false,
        };
        if !is_present {
            return None;
        }
    }
    Some(Specificity {
        literal_segments: pattern.segments().filter(|segment| !is_label(segment)).count(),
        fixed_parameters: pattern.fixed_query.len(),
        required_members: operation.required.len(),
    })
}

/// Returns the operation that matches a request more closely than any other.
fn find_operation(
    services: &[Service],
    head: &Parts,
    path: &[String],
    query: &Pairs,
) -> Option<(Service, &'static Operation)> {
    let mut candidates = Vec::new();
    for &service in services {
        for operation in service.operations() {
            if let Some(specificity) = specificity(operation, head, path, query) {
                candidates.push((specificity, service, operation));
            }
        }
    }
    candidates.sort_by_key(|&(specificity, ..)| specificity);
    let (best, service, operation) = candidates.pop()?;
    let is_tied = candidates.last().is_some_and(|&(next, ..)| next == best);
    if is_tied { None } else { Some((service, operation)) }
}

/// Returns the decoded segments of the path. Rejects any that the upstream could read differently.
fn decode_path(services: &[Service], path: &str) -> Result<Vec<String>, Error> {
    // These services' tag operations end with an ARN that contains a path.
    let allows_slash = (path.starts_with("/tags/") || path.starts_with("/v2/tags/"))
        && services
            .iter()
            .all(|service| matches!(service.signing_name, "apigateway" | "athena" | "eks"));
    // A percent sign could be decoded a second time.
    let is_unsafe = |c: char| c.is_control() || "\\%?#;".contains(c) || (c == '/' && !allows_slash);

    let mut segments = Vec::new();
    // Older SDKs end some paths with a slash.
    for segment in path.split_terminator('/').skip(1) {
        let decoded = form::unescape(segment)?;
        if ["", ".", ".."].contains(&decoded.as_str()) || decoded.contains(is_unsafe) {
            return Err(invalid(format!("The path segment {} is ambiguous", quote(segment))));
        }
        segments.push(decoded);
    }
    Ok(segments)
}

/// Identifies the operation of a request, and reads the members that are outside its body.
pub(super) fn parse(
    services: &[Service],
    head: &Parts,
    query: &Pairs,
    body: &Bytes,
) -> Result<(Service, &'static Operation, Route), Error> {
    let mut path = decode_path(services, head.uri.path())?;
    let Some((service, operation)) = find_operation(services, head, &path, query) else {
        let path = quote(head.uri.path());
        return Err(unmapped(format!("no known operation matches {} {path}", head.method)));
    };
    require_mapping(service, operation)?;
    if service.name == "lambda"
        && operation.name == "Invoke"
        && let [_version, _functions, name, _invocations] = path.as_mut_slice()
    {
        pin_qualifier(name, query, body)?;
    }

    let payload = if body.is_empty() {
        Payload::Empty
    } else if operation.opaque {
        Payload::Opaque(body.clone())
    } else {
        Payload::Json
    };
    let mut route = Route {
        method: head.method.clone(),
        target: target(operation, &path, query)?,
        headers: Vec::new(),
        members: Map::new(),
        payload,
    };
    for (member, location) in &operation.locations {
        let value = match Location::parse(location) {
            Location::Body(_) => continue,
            Location::Path(name) => {
                let index = Pattern::new(operation).position(name);
                index.and_then(|index| path.get(index)).cloned().map(Value::String)
            }
            Location::Query(name) => values_of(query, name).next().cloned().map(Value::String),
            Location::QueryList(name) => {
                Some(Value::List(values_of(query, name).cloned().map(Value::String).collect()))
            }
            Location::Header(name) => {
                let Some(value) = single(&head.headers, name)? else { continue };
                route.headers.push((name, value.to_owned()));
                Some(Value::String(value.to_owned()))
            }
        };
        if let Some(value) = value {
            route.members.insert(member.clone(), value);
        }
    }
    Ok((service, operation, route))
}

/// Makes an invocation reach the authorized version. Unless the function's name has a qualifier,
/// moto reads one from the payload, as JSON or a form, and never from the query.
fn pin_qualifier(name: &mut String, query: &Pairs, payload: &[u8]) -> Result<(), Error> {
    // A name, a partial ARN and an ARN all have an even number of colons without a qualifier.
    if !name.matches(':').count().is_multiple_of(2) {
        return Ok(());
    }
    if let Some(qualifier) = values_of(query, "Qualifier").next() {
        name.extend([":", qualifier]);
        return Ok(());
    }
    let payload = String::from_utf8_lossy(payload);
    if json_may_have_qualifier(&payload) || form_has_qualifier(&payload) {
        return Err(invalid("The payload could select a version; specify a Qualifier"));
    }
    Ok(())
}

fn json_may_have_qualifier(payload: &str) -> bool {
    #[derive(Deserialize)]
    struct Input {
        qualifier: Option<IgnoredAny>,
    }
    // moto's parser accepts some payloads that ours does not. Such a payload is safe only if the
    // name can be in it neither literally nor with an escape.
    let may_have_name = payload.trim_start().starts_with('{')
        && (payload.contains("qualifier") || payload.contains("\\u"));
    may_have_name && !matches!(serde_json::from_str(payload), Ok(Input { qualifier: None }))
}

fn form_has_qualifier(payload: &str) -> bool {
    let mut names = payload.split('&').filter_map(|pair| pair.split('=').next());
    names.any(|name| percent_decode_str(name).eq(*b"qualifier"))
}

/// Encodes the path and query. Rejects parameters that are repeated or not in the operation.
fn target(operation: &Operation, path: &[String], query: &Pairs) -> Result<String, Error> {
    let pattern = Pattern::new(operation);
    let has = |location: Location<'_>| {
        operation.locations.values().any(|known| Location::parse(known) == location)
    };
    for (name, _) in query {
        if has(Location::QueryList(name)) {
            continue;
        }
        let is_known =
            has(Location::Query(name)) || pattern.fixed_query.iter().any(|(key, _)| key == name);
        if !is_known || values_of(query, name).count() > 1 {
            return Err(invalid(format!("The parameter {} is unknown or repeated", quote(name))));
        }
    }

    let path: Vec<String> = path.iter().map(|segment| form::escape(segment)).collect();
    let slash = if pattern.path.ends_with('/') && !path.is_empty() { "/" } else { "" };
    let separator = if query.is_empty() { "" } else { "?" };
    let target = format!("/{}{slash}{separator}{}", path.join("/"), form::encode(query));
    // moto searches the whole URL for a regional endpoint, and runs the request in that region.
    if target.contains(".amazonaws.com") {
        return Err(invalid("The path and query cannot contain an AWS host name"));
    }
    Ok(target)
}

/// Rejects a body that has a member that belongs in the path, the query or a header.
pub(super) fn check_body(
    service: Service,
    operation: &Operation,
    body: &Value,
) -> Result<(), Error> {
    // moto reads this member even in operations that do not have it.
    if service.name == "lambda" && body.member("Qualifier")?.is_some() {
        return Err(invalid("The parameter Qualifier cannot be in the body"));
    }
    for (member, location) in &operation.locations {
        let name = match Location::parse(location) {
            Location::Body(_) => continue,
            Location::Path(name)
            | Location::Query(name)
            | Location::QueryList(name)
            | Location::Header(name) => name,
        };
        if body.member(member)?.is_some() || body.member(name)?.is_some() {
            return Err(invalid(format!("The parameter {member} cannot be in the body")));
        }
    }
    Ok(())
}
