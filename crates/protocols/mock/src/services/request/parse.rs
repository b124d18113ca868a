//! Identifies the protocol and the operation of a request, and parses its parameters.
//!
//! A request that the upstream could take for another operation is rejected.

use std::io::Read as _;

use bytes::Bytes;
use flate2::read::GzDecoder;
use http::{Method, request::Parts};
use tidegate_gateway_protocol::{Error, ErrorKind, syntax::single};

use super::{BODY_BYTES_MAX, Encoding, QUERY_MODE, Request};
use crate::services::{
    catalog::{Confidence, Operation, Service, Services, Wire},
    cbor,
    form::{self, Pairs},
    invalid, quote, rest, unmapped,
    value::{Map, Value, require_distinct},
    xml,
};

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
            return Err(too_large());
        }
        let services = self.signed_as(signing_name)?;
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

        // SES has both kinds of API under one signing name. Only its Query API uses the path `/`.
        let has_form = services.iter().any(|service| form_versions(*service).next().is_some());
        let rest_services: Vec<Service> =
            services.iter().copied().filter(|s| is_rest(*s)).collect();
        let is_form = has_form && (rest_services.is_empty() || head.uri.path() == "/");
        if !is_form {
            return parse_rest(&rest_services, head, &query, body);
        }

        let request = parse_form(&services, head, query, body)?;
        if !self.has_all && request.service() == "ec2" && request.is_long_tail() {
            let name = request.operation();
            return Err(unmapped(format!(
                "{name} has no reviewed mapping; --enable-all-services checks it by action only"
            )));
        }
        Ok(request)
    }

    /// Returns the enabled services that have this name in a signature. Fails if there is none.
    fn signed_as(&self, signing_name: &str) -> Result<Vec<Service>, Error> {
        let known = || Service::all().filter(|service| service.signing_name == signing_name);
        let enabled: Vec<_> =
            known().filter(|known| self.enabled().contains(&known.name)).collect();
        if !enabled.is_empty() {
            return Ok(enabled);
        }

        let service = quote(signing_name);
        let names: Vec<&str> = known().map(|known| known.name).collect();
        if names.is_empty() {
            return Err(unmapped(format!("the service {service} is not supported")));
        }
        let names = names.join(" or ");
        Err(unmapped(format!(
            "the service {service} is not enabled; start with --enable-service {names}"
        )))
    }
}

fn too_large() -> Error {
    Error::new(ErrorKind::TooLarge, "The request body exceeds 16 MiB")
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
                return Err(too_large());
            }
            Ok(plain.into())
        }
        _ => Err(Error::new(ErrorKind::NotImplemented, "Compression is not supported")),
    }
}

/// Returns the API versions in which a service accepts a form.
fn form_versions(service: Service) -> impl Iterator<Item = &'static str> {
    service.wires.iter().filter_map(|wire| match *wire {
        Wire::Query(version) | Wire::Ec2(version) => Some(version),
        Wire::Json(..) | Wire::Rest | Wire::Xml(_) => None,
    })
}

fn is_rest(service: Service) -> bool {
    service.wires.contains(&Wire::Rest) || service.is_xml()
}

fn find_operation(service: Service, name: &str) -> Result<&'static Operation, Error> {
    let operation = service.operations().iter().find(|operation| operation.name == name);
    let unknown = || unmapped(format!("{} has no known operation {}", service.name, quote(name)));
    require_mapping(service, operation.ok_or_else(unknown)?)
}

/// Fails if an operation is always denied, or if its permissions are only a guess.
pub(in crate::services) fn require_mapping(
    service: Service,
    operation: &Operation,
) -> Result<&Operation, Error> {
    if operation.confidence == Confidence::Guess && !service.is_long_tail(operation) {
        let name = &operation.name;
        return Err(unmapped(format!("{name} is not in the service authorization reference")));
    }
    match &operation.deny {
        Some(reason) => Err(unmapped(reason)),
        None => Ok(operation),
    }
}

fn parse_object(body: &[u8]) -> Result<Value, Error> {
    let value = if body.is_empty() { Value::Map(Map::new()) } else { Value::parse(body)? };
    require_distinct(value.map()?.keys().map(String::as_str))?;
    Ok(value)
}

/// Parses a request whose `X-Amz-Target` header is `PREFIX.OPERATION`.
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

fn parse_rest(
    services: &[Service],
    head: &Parts,
    query: &Pairs,
    body: &Bytes,
) -> Result<Request, Error> {
    let (service, operation, mut route) = rest::parse(services, head, query, body)?;
    let members = if operation.opaque {
        Value::Map(Map::new())
    } else if service.is_xml() && !body.is_empty() {
        let (members, document) = xml::parse(body)?;
        route.payload = rest::Payload::Xml(document.into());
        members
    } else {
        parse_object(body)?
    };
    rest::check_body(service, operation, &members)?;
    Ok(Request::new(service, operation, members, Encoding::Rest(route)))
}

/// Parses a request in the Query or EC2 protocol.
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

    let get = |name: &str| pairs.iter().find(|(key, _)| key == name).map(|(_, value)| &**value);
    let version = get("Version").ok_or_else(|| invalid("The parameter Version is required"))?;
    let action = get("Action").ok_or_else(|| invalid("The parameter Action is required"))?;
    let has_version = |service: &&Service| form_versions(**service).any(|known| known == version);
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
    rename_list(members, "Attribute", "Attributes")?;
    rename_list(members, "Tag", tags)?;
    rename_list(members, "TagKey", "TagKeys")
}

/// Renames the list `query` to `json`. Rejects any other member that could be taken for either.
fn rename_list(members: &mut Map, query: &str, json: &str) -> Result<(), Error> {
    let list = members.remove(query);
    let is_similar =
        |name: &String| name.eq_ignore_ascii_case(query) || name.eq_ignore_ascii_case(json);
    if members.keys().any(is_similar) || list.as_ref().is_some_and(|list| list.list().is_err()) {
        return Err(invalid(format!("{json} must be sent as {query}.1, {query}.2 and so on")));
    }
    if let Some(list) = list {
        members.insert(json.to_owned(), list);
    }
    Ok(())
}
