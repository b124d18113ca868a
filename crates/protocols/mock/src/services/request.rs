//! Identifies the operation of a request, parses its parameters, and rebuilds it.

use std::io::Read as _;

use bytes::Bytes;
use flate2::read::GzDecoder;
use http::{Method, header::CONTENT_TYPE, request::Parts};
use tidegate_gateway_protocol::{Error, ErrorKind, Permission, syntax::single};

use super::{
    catalog::{Operation, Service, Services, Wire},
    cbor,
    form::{self, Pairs},
    invalid, quote,
    rest::{self, Route},
    unmapped,
    value::{Map, Value, json_text, require_distinct},
    xml,
};

/// The largest accepted request body, in bytes.
pub const BODY_BYTES_MAX: usize = 16 << 20;

const QUERY_MODE: &str = "x-amzn-query-mode";

/// A parsed request for a known operation of an enabled service.
pub struct Request {
    pub(super) service: Service,
    pub(super) operation: &'static Operation,
    /// The parameters in the body or form.
    pub(super) body: Value,
    pub(super) encoding: Encoding,
    pub(super) is_for_moto: bool,
}

/// The protocol of a request, with the parsed values that `Request::body` does not contain.
pub(super) enum Encoding {
    Json { version: &'static str, prefix: &'static str, query_mode: bool },
    Cbor { document: cbor::Document, query_mode: bool },
    Form(Pairs),
    Rest(Route),
}

// Parameters can be secrets.
impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Request({} {})", self.service(), self.operation())
    }
}

impl Services {
    /// Parses a [normalized head](tidegate_gateway_protocol::signature#the-normalized-head) and
    /// its body. `signing_name` is the service in the signature's credential scope.
    pub fn parse(&self, signing_name: &str, head: &Parts, body: &Bytes) -> Result<Request, Error> {
        let request = self.identify(signing_name, head, body)?;
        if !self.allow_http_subscriptions && request.is_http_subscription()? {
            let message = "HTTP subscriptions make the upstream send requests to any address, \
                 including its own. Start the gateway with --allow-http-subscriptions to \
                 allow them.";
            return Err(Error::new(ErrorKind::AccessDenied, message));
        }
        Ok(request)
    }

    fn identify(&self, signing_name: &str, head: &Parts, body: &Bytes) -> Result<Request, Error> {
        if body.len() > BODY_BYTES_MAX {
            return Err(Error::new(ErrorKind::TooLarge, "The request body exceeds 16 MiB"));
        }
        let services: Vec<Service> = Service::all()
            .filter(|s| s.signing_name == signing_name && self.enabled().contains(&s.name))
            .collect();
        if services.is_empty() {
            let known = Service::all().filter(|service| service.signing_name == signing_name);
            let names: Vec<&str> = known.map(|service| service.name).collect();
            return Err(unmapped(if names.is_empty() {
                format!("the service {} is not supported", quote(signing_name))
            } else {
                let (service, names) = (quote(signing_name), names.join(" or "));
                format!("the service {service} is not enabled; start with --enable-service {names}")
            }));
        }
        let body = &decompress(signing_name, head, body)?;
        let content_type =
            single(&head.headers, "content-type")?.unwrap_or_default().to_ascii_lowercase();
        if content_type.contains("cbor") || head.headers.contains_key(cbor::PROTOCOL_HEADER) {
            return parse_cbor(&services, head, body);
        }
        let query = form::decode(head.uri.query().unwrap_or_default())?;

        if let Some(target) = single(&head.headers, "x-amz-target")? {
            if head.method != Method::POST || head.uri.path() != "/" || !query.is_empty() {
                return Err(invalid("A request with X-Amz-Target must be POST / without a query"));
            }
            return parse_json(&services, target, head, body);
        }
        let has_form = services.iter().any(|s| s.wires.iter().any(|w| form_version(*w).is_some()));
        let rest_services: Vec<Service> = services
            .iter()
            .copied()
            .filter(|s| s.wires.contains(&Wire::Rest) || s.is_xml())
            .collect();
        if has_form && (rest_services.is_empty() || head.uri.path() == "/") {
            let request = parse_form(&services, head, query, body)?;
            if !self.has_all && request.service() == "ec2" && request.is_long_tail() {
                let name = request.operation();
                return Err(unmapped(format!(
                    "{name} has no reviewed mapping; --enable-all-services checks it by action only"
                )));
            }
            return Ok(request);
        }
        let (service, operation, mut route) = rest::parse(&rest_services, head, &query, body)?;
        let body = if operation.opaque {
            Value::Map(Map::new())
        } else if service.is_xml() && !body.is_empty() {
            let (members, document) = xml::parse(body)?;
            route.payload = rest::Payload::Xml(document.into());
            members
        } else {
            parse_object(body)?
        };
        rest::check_body(service, operation, &body)?;
        Ok(Request::new(service, operation, body, Encoding::Rest(route)))
    }
}

/// Returns the body without its `Content-Encoding`. The SDKs compress large batches of metrics.
fn decompress(signing_name: &str, head: &Parts, body: &Bytes) -> Result<Bytes, Error> {
    match (single(&head.headers, "content-encoding")?, signing_name) {
        (None | Some("identity"), _) => Ok(body.clone()),
        (Some("gzip"), "monitoring") => {
            let mut plain = Vec::new();
            let mut reader = GzDecoder::new(&**body).take(BODY_BYTES_MAX as u64 + 1);
            reader.read_to_end(&mut plain).map_err(|_| invalid("The body is not valid gzip"))?;
            if plain.len() > BODY_BYTES_MAX {
                return Err(Error::new(ErrorKind::TooLarge, "The request body exceeds 16 MiB"));
            }
            Ok(plain.into())
        }
        _ => Err(Error::new(ErrorKind::NotImplemented, "Compression is not supported")),
    }
}

fn form_version(wire: Wire) -> Option<&'static str> {
    match wire {
        Wire::Query(version) | Wire::Ec2(version) => Some(version),
        Wire::Json(..) | Wire::Rest | Wire::Xml(_) => None,
    }
}

fn find_operation(service: Service, name: &str) -> Result<&'static Operation, Error> {
    let operation = service.operations().iter().find(|operation| operation.name == name);
    let unknown = || unmapped(format!("{} has no known operation {}", service.name, quote(name)));
    require_mapping(service, operation.ok_or_else(unknown)?)
}

pub(super) fn require_mapping(
    service: Service,
    operation: &Operation,
) -> Result<&Operation, Error> {
    if operation.confidence == "guess" && !service.is_long_tail(operation) {
        let name = &operation.name;
        return Err(unmapped(format!("{name} is not in the service authorization reference")));
    }
    operation.deny.as_ref().map_or(Ok(operation), |reason| Err(unmapped(reason)))
}

fn parse_object(body: &[u8]) -> Result<Value, Error> {
    let value = if body.is_empty() { Value::Map(Map::new()) } else { Value::parse(body)? };
    require_distinct(value.map()?.keys().map(String::as_str))?;
    Ok(value)
}

fn parse_json(
    services: &[Service],
    target: &str,
    head: &Parts,
    body: &[u8],
) -> Result<Request, Error> {
    for &service in services {
        for &wire in service.wires {
            if let Wire::Json(version, prefix) = wire
                && let Some(name) = target.strip_prefix(prefix).and_then(|s| s.strip_prefix('.'))
            {
                let operation = find_operation(service, name)?;
                let query_mode = single(&head.headers, QUERY_MODE)? == Some("true");
                let encoding = Encoding::Json { version, prefix, query_mode };
                let body = parse_object(body)?;
                // An upstream that also speaks the Query protocol could prefer this to the target.
                if service.wires.len() > 1 && body.member("Action")?.is_some() {
                    return Err(invalid("A request with X-Amz-Target cannot have an Action"));
                }
                return Ok(Request::new(service, operation, body, encoding));
            }
        }
    }
    let target = quote(target);
    Err(unmapped(format!("the target {target} is not in an enabled service; see --enable-service")))
}

fn parse_cbor(services: &[Service], head: &Parts, body: &[u8]) -> Result<Request, Error> {
    let &[service @ Service { name: "cloudwatch", wires: &[Wire::Json(_, prefix), ..], .. }] =
        services
    else {
        let message = "CBOR is supported only for CloudWatch; use JSON";
        return Err(Error::new(ErrorKind::NotImplemented, message));
    };
    let operation = find_operation(service, cbor::operation(head, prefix)?)?;
    let (document, body) = cbor::Document::parse(head, body)?;
    let query_mode = single(&head.headers, QUERY_MODE)? == Some("true");
    Ok(Request::new(service, operation, body, Encoding::Cbor { document, query_mode }))
}

fn parse_form(
    services: &[Service],
    head: &Parts,
    query: Pairs,
    body: &[u8],
) -> Result<Request, Error> {
    let mut pairs = if body.is_empty() && [Method::GET, Method::POST].contains(&head.method) {
        query
    } else if query.is_empty() && head.method == Method::POST {
        form::decode(str::from_utf8(body).map_err(|_| invalid("The body is not valid UTF-8"))?)?
    } else {
        return Err(invalid("Parameters must be either in the query or in the body of a POST"));
    };
    let get = |name: &str| pairs.iter().find(|pair| pair.0 == name).map(|pair| pair.1.as_str());
    let version = get("Version").ok_or_else(|| invalid("The parameter Version is required"))?;
    let action = get("Action").ok_or_else(|| invalid("The parameter Action is required"))?;
    let has_version = |s: &&Service| s.wires.iter().any(|w| form_version(*w) == Some(version));
    let unknown = || unmapped(format!("the API version {} is not supported", quote(version)));
    let service = *services.iter().find(has_version).ok_or_else(unknown)?;
    let operation = find_operation(service, action)?;

    let path = head.uri.path();
    if path != "/" {
        // Older SQS clients send requests to the queue's URL.
        let is_path_of = |url: &str| url.parse::<http::Uri>().is_ok_and(|url| url.path() == path);
        let is_queue = service.name == "sqs" && get("QueueUrl").is_none_or(is_path_of);
        if !is_queue {
            return Err(invalid(format!("The path {} does not match the request", quote(path))));
        }
        if get("QueueUrl").is_none() {
            pairs.push(("QueueUrl".to_owned(), format!("http://localhost{path}")));
        }
    }
    let mut members = form::tree(&pairs)?;
    if service.name == "sqs" {
        rename_sqs_members(&mut members, operation)?;
    }
    Ok(Request::new(service, operation, Value::Map(members), Encoding::Form(pairs)))
}

/// Gives the lists of an SQS Query request the names that they have in JSON.
fn rename_sqs_members(members: &mut Map, operation: &Operation) -> Result<(), Error> {
    let tags = if operation.name == "CreateQueue" { "tags" } else { "Tags" };
    for (query, json) in [("Attribute", "Attributes"), ("Tag", tags), ("TagKey", "TagKeys")] {
        let list = members.remove(query);
        let is_similar =
            |name: &String| name.eq_ignore_ascii_case(query) || name.eq_ignore_ascii_case(json);
        if members.keys().any(is_similar) || list.as_ref().is_some_and(|l| l.list().is_err()) {
            return Err(invalid(format!("{json} must be sent as {query}.1, {query}.2 and so on")));
        }
        members.extend(list.map(|list| (json.to_owned(), list)));
    }
    Ok(())
}

impl Request {
    fn new(
        service: Service,
        operation: &'static Operation,
        body: Value,
        encoding: Encoding,
    ) -> Self {
        Self { service, operation, body, encoding, is_for_moto: false }
    }

    /// Returns the feature of the request that is accepted only in development mode, if any.
    pub fn development_feature(&self) -> Option<&'static str> {
        match self.encoding {
            Encoding::Cbor { .. } => Some("CBOR"),
            _ => self.partiql_member().map(|_| "PartiQL"),
        }
    }

    pub(super) fn is_long_tail(&self) -> bool {
        self.service.is_long_tail(self.operation)
    }

    /// Returns whether the request's `permissions` are a check by action only, which needs
    /// development mode.
    pub fn is_action_only(&self, permissions: &[Permission]) -> bool {
        self.is_long_tail()
            && (self.service() == "ec2"
                || self.service.is_xml()
                || self.operation.confidence == "guess"
                || permissions.iter().any(Permission::has_unknown_resource))
    }

    /// Returns all top-level members, wherever they were sent.
    pub(super) fn members(&self) -> Result<impl Iterator<Item = (&String, &Value)>, Error> {
        let outside = match &self.encoding {
            Encoding::Rest(route) => Some(&route.members),
            _ => None,
        };
        Ok(self.body.map()?.iter().chain(outside.into_iter().flatten()))
    }

    /// Makes the changes that are needed only if the upstream is moto.
    pub fn adapt_to_moto(&mut self) {
        self.is_for_moto = true;
        if let ("apigateway", "ImportRestApi" | "PutRestApi", Encoding::Rest(route)) =
            (self.service(), self.operation(), &mut self.encoding)
        {
            route.disable_validation();
        }
    }

    /// Returns whether the upstream needs an extra entry to tell encryption contexts apart.
    pub(super) fn binds_encryption_contexts(&self) -> bool {
        self.is_for_moto && self.service() == "kms"
    }

    /// Returns the destination of a `ReplicateKey` request.
    pub fn replica_region(&self) -> Result<Option<&str>, Error> {
        if self.operation() == "ReplicateKey" { self.text("ReplicaRegion") } else { Ok(None) }
    }

    /// Returns a `CreateQueue` request without its tags, or `None` for a request that has none.
    /// moto would replace all tags of an existing queue with them.
    pub fn without_queue_tags(&self) -> Result<Option<http::Request<Bytes>>, Error> {
        if self.operation() != "CreateQueue" || self.member("tags")?.is_none() {
            return Ok(None);
        }
        let request = if let Encoding::Form(pairs) = &self.encoding {
            form_request(&pairs.iter().filter(|p| !p.0.starts_with("Tag.")).cloned().collect())
        } else {
            let mut members = self.body.map()?.clone();
            members.remove("tags");
            self.rebuild_with(&Value::Map(members))
        };
        request.map(Some)
    }

    fn is_http_subscription(&self) -> Result<bool, Error> {
        Ok(match (self.service(), self.operation()) {
            ("sns", "Subscribe") => matches!(self.text("Protocol")?, Some("http" | "https")),
            ("firehose", _) => {
                self.member("HttpEndpointDestinationConfiguration")?.is_some()
                    || self.member("HttpEndpointDestinationUpdate")?.is_some()
            }
            _ => false,
        })
    }

    /// Returns the service's name, as in [`Services::enabled`].
    pub fn service(&self) -> &'static str {
        self.service.name
    }

    /// Returns the operation's name, such as `GetItem`.
    pub fn operation(&self) -> &'static str {
        &self.operation.name
    }

    /// Returns a top-level member by its name in the service model, wherever it was sent.
    pub(super) fn member(&self, name: &str) -> Result<Option<&Value>, Error> {
        match (self.operation.locations.get(name), &self.encoding) {
            (Some(location), Encoding::Rest(route)) if location.contains(':') => {
                Ok(route.members.get(name))
            }
            (Some(wire_name), _) => self.body.member(wire_name),
            (None, _) => self.body.member(name),
        }
    }

    pub(super) fn text(&self, name: &str) -> Result<Option<&str>, Error> {
        self.member(name)?.map(Value::text).transpose()
    }

    /// Returns the elements of a list member. An absent list has none.
    pub(super) fn items(&self, name: &str) -> Result<&[Value], Error> {
        self.member(name)?.map_or(Ok(&[][..]), Value::list)
    }

    /// Returns the tags or attributes in a member. An absent member has none.
    pub(super) fn entries(&self, name: &str) -> Result<Vec<(&str, Option<&Value>)>, Error> {
        self.member(name)?.map_or(Ok(Vec::new()), Value::entries)
    }

    pub(super) fn is_true(&self, name: &str) -> Result<bool, Error> {
        Ok(self.member(name)? == Some(&Value::Bool(true)))
    }

    pub(super) fn rebuild_with(&self, json: &Value) -> Result<http::Request<Bytes>, Error> {
        match &self.encoding {
            Encoding::Json { version, prefix, query_mode } => {
                let target = format!("{prefix}.{}", self.operation.name);
                Ok(with_query_mode(json_request(version, &target, json.to_json())?, *query_mode))
            }
            Encoding::Cbor { document, query_mode } => {
                Ok(with_query_mode(document.request()?, *query_mode))
            }
            Encoding::Form(pairs) => form_request(pairs),
            Encoding::Rest(route) => {
                let mut head = http::Request::builder().method(&route.method).uri(&route.target);
                for (name, value) in &route.headers {
                    head = head.header(*name, value.as_bytes());
                }
                let (content_type, body) = match &route.payload {
                    rest::Payload::Empty => return finish(head, Bytes::new()),
                    rest::Payload::Json => ("application/json", json.to_json().into()),
                    rest::Payload::Xml(bytes) => ("application/xml", bytes.clone()),
                    rest::Payload::Opaque(bytes) => ("application/octet-stream", bytes.clone()),
                };
                finish(head.header(CONTENT_TYPE, content_type), body)
            }
        }
    }
}

fn with_query_mode(mut request: http::Request<Bytes>, is_set: bool) -> http::Request<Bytes> {
    if is_set {
        request.headers_mut().insert(QUERY_MODE, http::HeaderValue::from_static("true"));
    }
    request
}

/// Builds one of the gateway's own requests for a service that has a JSON protocol.
pub(super) fn json_call(
    service: &str,
    operation: &str,
    body: &serde_json::Value,
) -> Result<http::Request<Bytes>, Error> {
    let found = Service::all().find(|known| known.name == service);
    let Some(&[Wire::Json(version, prefix), ..]) = found.map(|found| found.wires) else {
        return Err(unmapped(format!("{service} has no JSON protocol")));
    };
    json_request(version, &format!("{prefix}.{operation}"), json_text(body))
}

pub(super) fn json_request(
    version: &str,
    target: &str,
    body: String,
) -> Result<http::Request<Bytes>, Error> {
    let head = http::Request::post("/")
        .header(CONTENT_TYPE, format!("application/x-amz-json-{version}"))
        .header("x-amz-target", target);
    finish(head, body.into())
}

pub(super) fn form_request(pairs: &Pairs) -> Result<http::Request<Bytes>, Error> {
    let content_type = "application/x-www-form-urlencoded; charset=utf-8";
    finish(http::Request::post("/").header(CONTENT_TYPE, content_type), form::encode(pairs).into())
}

pub(crate) fn finish(
    head: http::request::Builder,
    body: Bytes,
) -> Result<http::Request<Bytes>, Error> {
    let request = head.header(http::header::CONTENT_LENGTH, body.len()).body(body);
    request.map_err(|error| invalid(format!("The request cannot be forwarded: {error}")))
}
