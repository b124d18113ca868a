//! Routes REST requests by their method, path and query.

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
        let others = query.split_terminator('&').filter(|p| !p.starts_with("failonwarnings="));
        let pairs: Vec<&str> = others.chain(["failonwarnings=false"]).collect();
        self.target = format!("{path}?{}", pairs.join("&"));
    }
}

pub(super) enum Payload {
    Empty,
    Json,
    /// A rebuilt document.
    Xml(Bytes),
    /// Bytes that the service does not interpret, such as a function's input.
    Opaque(Bytes),
}

/// The `http` field of an operation.
struct Pattern<'a> {
    method: &'a str,
    path: &'a str,
    fixed_query: Vec<(&'a str, &'a str)>,
}

impl<'a> Pattern<'a> {
    fn new(operation: &'a Operation) -> Self {
        let (method, target) = operation.http.split_once(' ').unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pairs = query.split_terminator('&').map(|p| p.split_once('=').unwrap_or((p, "")));
        Self { method, path, fixed_query: pairs.collect() }
    }

    fn segments(&self) -> impl Iterator<Item = &'a str> {
        self.path.split_terminator('/').skip(1)
    }
}

/// Returns how specifically an operation matches a request, or `None` if it does not.
fn rank(operation: &Operation, head: &Parts, path: &[String], query: &Pairs) -> Option<[usize; 3]> {
    let pattern = Pattern::new(operation);
    let has = |required: &String| match required.split_once(':') {
        Some(("query", name)) => query.iter().any(|pair| pair.0 == name),
        Some((_, name)) => head.headers.contains_key(name),
        None => false,
    };
    let matches = pattern.method == head.method.as_str()
        && pattern.segments().count() == path.len()
        && pattern.segments().zip(path).all(|(p, segment)| p.starts_with('{') || p == segment)
        && pattern.fixed_query.iter().all(|f| query.iter().any(|q| q.0 == f.0 && q.1 == f.1))
        && operation.required.iter().all(has);
    let literals = pattern.segments().filter(|segment| !segment.starts_with('{')).count();
    matches.then_some([literals, pattern.fixed_query.len(), operation.required.len()])
}

fn decode_segment(segment: &str, allows_slash: bool) -> Result<String, Error> {
    let decoded = form::unescape(segment)?;
    // A percent sign could be decoded a second time.
    let is_unsafe = |c: char| c.is_control() || "\\%?#;".contains(c) || (c == '/' && !allows_slash);
    if ["", ".", ".."].contains(&decoded.as_str()) || decoded.contains(is_unsafe) {
        return Err(invalid(format!("The path segment {} is ambiguous", quote(segment))));
    }
    Ok(decoded)
}

pub(super) fn parse(
    services: &[Service],
    head: &Parts,
    query: &Pairs,
    body: &Bytes,
) -> Result<(Service, &'static Operation, Route), Error> {
    // Older SDKs end some paths with a slash.
    let segments = head.uri.path().split_terminator('/').skip(1);
    // These services' tag operations end with an ARN that contains a path.
    let has_arn = ["/tags/", "/v2/tags/"].iter().any(|start| head.uri.path().starts_with(start))
        && services
            .iter()
            .all(|service| matches!(service.signing_name, "apigateway" | "athena" | "eks"));
    let decode = |segment| decode_segment(segment, has_arn);
    let mut path: Vec<String> = segments.map(decode).collect::<Result<_, _>>()?;
    let mut candidates = Vec::new();
    for &service in services {
        for operation in service.operations() {
            candidates.extend(rank(operation, head, &path, query).map(|r| (r, service, operation)));
        }
    }
    candidates.sort_by_key(|candidate| candidate.0);
    let best = candidates.pop().filter(|best| candidates.last().is_none_or(|c| c.0 < best.0));
    let Some((_, service, operation)) = best else {
        let (method, path) = (&head.method, quote(head.uri.path()));
        return Err(unmapped(format!("no known operation matches {method} {path}")));
    };
    require_mapping(service, operation)?;
    if let ("lambda", "Invoke", [_, _, name, _]) = (service.name, &*operation.name, &mut *path) {
        pin_qualifier(name, query, body)?;
    }

    let payload = match (body.is_empty(), operation.opaque) {
        (true, _) => Payload::Empty,
        (false, true) => Payload::Opaque(body.clone()),
        (false, false) => Payload::Json,
    };
    let mut route = Route {
        method: head.method.clone(),
        target: target(operation, &path, query)?,
        headers: Vec::new(),
        members: Map::new(),
        payload,
    };
    for (member, location) in &operation.locations {
        let Some((kind, name)) = location.split_once(':') else { continue };
        let mut values = query.iter().filter(|q| q.0 == name).map(|q| Value::String(q.1.clone()));
        let value = match kind {
            "path" => {
                let is_label =
                    |p: &str| p.starts_with('{') && p.trim_matches(['{', '+', '}']) == name;
                let index = Pattern::new(operation).segments().position(is_label);
                index.and_then(|index| path.get(index)).cloned().map(Value::String)
            }
            "header" => single(&head.headers, name)?.map(|value| {
                route.headers.push((name, value.to_owned()));
                Value::String(value.to_owned())
            }),
            "list" => Some(Value::List(values.collect())),
            _ => values.next(),
        };
        route.members.extend(value.map(|value| (member.clone(), value)));
    }
    Ok((service, operation, route))
}

/// Makes an invocation reach the authorized version. Unless the function's name has a qualifier,
/// moto reads one from the payload, as JSON or a form, and never from the query.
fn pin_qualifier(name: &mut String, query: &Pairs, payload: &[u8]) -> Result<(), Error> {
    #[derive(Deserialize)]
    struct Input {
        qualifier: Option<IgnoredAny>,
    }
    // A name, a partial ARN and an ARN all have an even number of colons without a qualifier.
    if !name.matches(':').count().is_multiple_of(2) {
        return Ok(());
    }
    if let Some((_, qualifier)) = query.iter().find(|pair| pair.0 == "Qualifier") {
        name.extend([":", qualifier]);
        return Ok(());
    }
    let text = String::from_utf8_lossy(payload);
    let is_in_json = text.trim_start().starts_with('{')
        && (text.contains("qualifier") || text.contains("\\u"))
        && !matches!(serde_json::from_str(&text), Ok(Input { qualifier: None }));
    let mut names = text.split('&').filter_map(|pair| pair.split('=').next());
    let is_in_form = names.any(|name| percent_decode_str(name).eq(*b"qualifier"));
    if is_in_json || is_in_form {
        return Err(invalid("The payload could select a version; specify a Qualifier"));
    }
    Ok(())
}

/// Encodes the path and query. Rejects parameters that are repeated or not in the operation.
fn target(operation: &Operation, path: &[String], query: &Pairs) -> Result<String, Error> {
    let pattern = Pattern::new(operation);
    for (name, _) in query {
        let is_in =
            |kind| operation.locations.values().any(|l| l.split_once(':') == Some((kind, name)));
        let is_single = is_in("query") || pattern.fixed_query.iter().any(|fixed| fixed.0 == name);
        if !(is_in("list") || is_single && query.iter().filter(|q| q.0 == *name).count() == 1) {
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
        let Some((_, name)) = location.split_once(':') else { continue };
        if body.member(member)?.is_some() || body.member(name)?.is_some() {
            return Err(invalid(format!("The parameter {member} cannot be in the body")));
        }
    }
    Ok(())
}
