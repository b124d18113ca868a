//! A parsed request: its operation and parameters, in the same form for all protocols.
//!
//! The client's bytes are never forwarded, except for an opaque payload. The upstream gets a
//! request that is rebuilt from the parsed values, so it acts on exactly what was authorized.

mod parse;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use tidegate_gateway_protocol::{Error, Permission};

use super::{
    catalog::{Confidence, Operation, Service, Wire},
    cbor,
    form::{self, Pairs},
    invalid,
    rest::{self, Location, Route},
    unmapped,
    value::{Value, json_text},
};
pub(super) use parse::require_mapping;

/// The largest accepted request body, in bytes.
pub const BODY_BYTES_MAX: usize = 16 << 20;

/// The header with which a client asks for the error codes of the Query protocol.
const QUERY_MODE: &str = "x-amzn-query-mode";

/// A parsed request for a known operation of an enabled service.
pub struct Request {
    pub(super) service: Service,
    pub(super) operation: &'static Operation,
    /// The parameters in the body or form.
    pub(super) body: Value,
    pub(super) encoding: Encoding,
    /// True after [`Self::adapt_to_moto`].
    pub(super) is_for_moto: bool,
}

/// The protocol of a request, with the parsed values that `Request::body` does not contain.
pub(super) enum Encoding {
    /// `prefix` is the part of `X-Amz-Target` before the operation.
    Json {
        version: &'static str,
        prefix: &'static str,
        query_mode: bool,
    },
    Cbor {
        document: cbor::Document,
        query_mode: bool,
    },
    Form(Pairs),
    Rest(Route),
}

// Parameters can be secrets.
impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Request({} {})", self.service(), self.operation())
    }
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
        if let Encoding::Cbor { .. } = self.encoding {
            Some("CBOR")
        } else if self.partiql_member().is_some() {
            Some("PartiQL")
        } else {
            None
        }
    }

    /// Returns whether the operation's mapping has not been reviewed. See `long_tail.rs`.
    pub(super) fn is_long_tail(&self) -> bool {
        self.service.is_long_tail(self.operation)
    }

    /// Returns whether the request's `permissions` are a check by action only, which needs
    /// development mode.
    pub fn is_action_only(&self, permissions: &[Permission]) -> bool {
        self.is_long_tail()
            && (self.service() == "ec2"
                || self.service.is_xml()
                || self.operation.confidence == Confidence::Guess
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
        if self.service() == "apigateway"
            && matches!(self.operation(), "ImportRestApi" | "PutRestApi")
            && let Encoding::Rest(route) = &mut self.encoding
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
            let others = pairs.iter().filter(|(name, _)| !name.starts_with("Tag."));
            form_request(&others.cloned().collect())
        } else {
            let mut members = self.body.map()?.clone();
            members.remove("tags");
            self.rebuild_with(&Value::Map(members))
        };
        request.map(Some)
    }

    /// Returns whether the request would make the upstream deliver data to a URL.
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
        let Some(location) = self.operation.locations.get(name) else {
            return self.body.member(name);
        };
        let is_in_body = matches!(Location::parse(location), Location::Body(_));
        match &self.encoding {
            Encoding::Rest(route) if !is_in_body => Ok(route.members.get(name)),
            // The location is the member's name on the wire.
            _ => self.body.member(location),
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

    /// Builds the request for the upstream, in the client's protocol. `json` is the body if that
    /// protocol uses JSON.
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

/// Completes a request with its body and `Content-Length`.
pub(crate) fn finish(
    head: http::request::Builder,
    body: Bytes,
) -> Result<http::Request<Bytes>, Error> {
    let request = head.header(http::header::CONTENT_LENGTH, body.len()).body(body);
    request.map_err(|error| invalid(format!("The request cannot be forwarded: {error}")))
}
