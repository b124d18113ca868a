//! Encodes errors and denials in the protocol that the client expects.

use bytes::Bytes;
use http::{HeaderValue, StatusCode, request::Parts};
use serde_json::json;
use tidegate_gateway_protocol::{Error, ErrorKind, Permission};

use super::{
    catalog::{Service, Wire},
    cbor,
};

/// The protocols, as far as their errors differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    /// JSON, with the protocol's version.
    Json(&'static str),
    /// JSON for a service that has moved from Query, and keeps that protocol's codes in a header.
    QueryCompatible,
    /// CBOR, which has the same header.
    Cbor,
    /// Query or REST-XML, with the API version.
    Query(&'static str),
    Ec2,
    Rest,
}

/// The way in which errors are reported to one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErrorFormat {
    /// The service's name in a signature. It is empty if the service is not known.
    service: &'static str,
    protocol: Protocol,
}

impl ErrorFormat {
    /// Selects the format for any request, even a malformed one. `signing_name` is the service in
    /// the credential scope, or empty if that is not known.
    pub fn new(signing_name: &str, head: &Parts) -> Self {
        let Some((service, wire)) = closest_wire(signing_name, head) else {
            return Self { service: "", protocol: guess_protocol(head) };
        };
        if head.headers.contains_key(cbor::PROTOCOL_HEADER) {
            return Self { service: service.signing_name, protocol: Protocol::Cbor };
        }
        let protocol = match wire {
            Wire::Json(..) if service.wires.len() > 1 => Protocol::QueryCompatible,
            Wire::Json(version, _) => Protocol::Json(version),
            Wire::Query(version) | Wire::Xml(version) => Protocol::Query(version),
            Wire::Ec2(_) => Protocol::Ec2,
            Wire::Rest => Protocol::Rest,
        };
        Self { service: service.signing_name, protocol }
    }

    /// Returns the error for a denied permission. `reason` ends the sentence, as in "because no
    /// identity-based policy allows the sqs:SendMessage action", and may be empty.
    pub fn denial(self, principal_arn: &str, permission: &Permission, reason: &str) -> Error {
        let Permission { action, resource, .. } = permission;
        // AWS's messages for these two services differ in the case of the action.
        let spelled = match action.split_once(':') {
            Some(("sns", name)) => format!("SNS:{name}"),
            Some(("sqs", _)) => action.to_ascii_lowercase(),
            _ => action.clone(),
        };
        let preface = match self.protocol {
            Protocol::Ec2 => "You are not authorized to perform this operation. ",
            _ => "",
        };
        let reason = reason.replace(action, &spelled);
        let message = format!(
            "{preface}User: {principal_arn} is not authorized to perform: {spelled} \
             on resource: {resource} {reason}"
        );
        Error::new(ErrorKind::AccessDenied, message.trim_end())
    }

    /// Returns the HTTP status and the error code for a class of errors.
    pub fn code(self, kind: ErrorKind) -> (u16, &'static str) {
        match self.protocol {
            Protocol::Json(_) => json_code(kind, 400),
            Protocol::Rest => json_code(kind, 403),
            Protocol::Ec2 => ec2_code(kind),
            Protocol::Query(_) | Protocol::QueryCompatible | Protocol::Cbor => {
                self.query_code(kind)
            }
        }
    }

    /// Encodes an error as a complete response.
    pub fn encode(self, error: &Error, request_id: &str) -> http::Response<Bytes> {
        let (status, code) = self.code(error.kind);
        let fault = if status < 500 { "Sender" } else { "Receiver" };
        let mut headers = vec![("x-amzn-requestid", request_id.to_owned())];
        let (content_type, body) = match self.protocol {
            Protocol::Cbor => {
                headers.push(("x-amzn-query-error", format!("{code};{fault}")));
                headers.push((cbor::PROTOCOL_HEADER, cbor::PROTOCOL.to_owned()));
                headers.push(("content-type", cbor::MEDIA_TYPE.to_owned()));
                let (_, code) = json_code(error.kind, status);
                let name = format!("com.amazon.coral.service#{code}");
                let body = json!({ "__type": name, "message": json_message(error) });
                return response(status, headers, cbor::encode(&body).into());
            }
            Protocol::Json(version) => {
                (format!("application/x-amz-json-{version}"), self.json_body(code, error))
            }
            Protocol::QueryCompatible => {
                headers.push(("x-amzn-query-error", format!("{code};{fault}")));
                let (_, code) = json_code(error.kind, status);
                let code = match code {
                    "AWS.SimpleQueueService.NonExistentQueue" => "QueueDoesNotExist",
                    code => super::kms::sqs_error_type(code).unwrap_or(code),
                };
                let body = self.json_body(code, error);
                ("application/x-amz-json-1.0".to_owned(), body)
            }
            Protocol::Rest => {
                headers.push(("x-amzn-errortype", code.to_owned()));
                let body = json!({ message_member(error): json_message(error) });
                ("application/json".to_owned(), body.to_string())
            }
            Protocol::Query(version) => {
                let body = format!(
                    "<ErrorResponse{}><Error><Type>{fault}</Type><Code>{code}</Code>\
                     <Message>{}</Message></Error><RequestId>{}</RequestId></ErrorResponse>",
                    self.namespace(version),
                    xml_message(error),
                    xml_text(request_id),
                );
                ("text/xml".to_owned(), body)
            }
            Protocol::Ec2 => {
                let body = format!(
                    "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Response><Errors><Error>\
                     <Code>{code}</Code><Message>{}</Message></Error></Errors>\
                     <RequestID>{}</RequestID></Response>",
                    xml_message(error),
                    xml_text(request_id),
                );
                ("text/xml;charset=UTF-8".to_owned(), body)
            }
        };
        headers.push(("content-type", content_type));
        response(status, headers, body.into())
    }

    /// Returns the `xmlns` attribute of a Query error, with a space before it.
    fn namespace(self, version: &str) -> String {
        let host = match self.service {
            "" => return String::new(),
            "sqs" => "queue",
            service => service,
        };
        format!(" xmlns=\"http://{host}.amazonaws.com/doc/{version}/\"")
    }

    fn json_body(self, code: &str, error: &Error) -> String {
        // Only version 1.0 of the protocol qualifies the type of an error.
        let namespace =
            if self.protocol == Protocol::Json("1.1") { "" } else { type_namespace(code) };
        let message = json_message(error);
        json!({ "__type": format!("{namespace}{code}"), message_member(error): message })
            .to_string()
    }

    fn query_code(self, kind: ErrorKind) -> (u16, &'static str) {
        match (kind, self.service) {
            (ErrorKind::AccessDenied, "sns") => (403, "AuthorizationError"),
            (ErrorKind::InvalidRequest, "sns") => (400, "InvalidParameter"),
            (ErrorKind::InvalidRequest, "cloudfront") => (400, "InvalidArgument"),
            (ErrorKind::InvalidRequest, "route53") => (400, "InvalidInput"),
            _ => query_code(kind),
        }
    }
}

/// Returns the protocol of the signed service that fits the request, or else its first one.
fn closest_wire(signing_name: &str, head: &Parts) -> Option<(Service, Wire)> {
    let has_target = head.headers.contains_key("x-amz-target");
    let mut first = None;
    for service in Service::all().filter(|service| service.signing_name == signing_name) {
        for &wire in service.wires {
            let fits = match wire {
                Wire::Json(..) => has_target,
                // SES has a Query API, and a REST API under this path.
                Wire::Query(_) | Wire::Ec2(_) => {
                    !has_target && !head.uri.path().starts_with("/v2/")
                }
                Wire::Rest | Wire::Xml(_) => !has_target,
            };
            if fits {
                return Some((service, wire));
            }
            first.get_or_insert((service, wire));
        }
    }
    first
}

/// Returns the likely protocol of a request for an unknown service.
fn guess_protocol(head: &Parts) -> Protocol {
    let content_type = head.headers.get("content-type").map_or_default(HeaderValue::as_bytes);
    if head.headers.contains_key("x-amz-target") {
        Protocol::Json("1.1")
    } else if content_type.starts_with(b"application/x-www-form") {
        Protocol::Query("")
    } else {
        Protocol::Rest
    }
}

/// Returns the text that precedes an error's code in the `__type` of a JSON 1.0 response.
fn type_namespace(code: &str) -> &'static str {
    match code {
        "ValidationException" => "com.amazon.coral.validate#",
        "QueueDoesNotExist" | "InvalidAttributeValue" => "com.amazonaws.sqs#",
        code if code.starts_with("Kms") => "com.amazonaws.sqs#",
        "ResourceNotFoundException" | "PolicyNotFoundException" => {
            "com.amazonaws.dynamodb.v20120810#"
        }
        _ => "com.amazon.coral.service#",
    }
}

fn response(
    status: u16,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
) -> http::Response<Bytes> {
    let mut response = http::Response::new(body);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST);
    for (name, value) in headers {
        if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

/// Returns the name of the JSON member with the message, which AWS capitalizes in a denial.
fn message_member(error: &Error) -> &'static str {
    if error.kind == ErrorKind::AccessDenied { "Message" } else { "message" }
}

fn signature_details(error: &Error) -> String {
    error.signature.as_ref().map_or_default(|details| details.message_suffix())
}

fn json_message(error: &Error) -> String {
    format!("{}{}", error.message, signature_details(error))
}

fn xml_message(error: &Error) -> String {
    format!("{}{}", xml_text(&error.message), tidegate_base::xml::escape(&signature_details(error)))
}

/// Escapes text, and replaces all control characters, including line breaks.
fn xml_text(text: &str) -> String {
    tidegate_base::xml::escape(&text.replace(char::is_control, "\u{fffd}")).into_owned()
}

fn query_code(kind: ErrorKind) -> (u16, &'static str) {
    use ErrorKind as K;
    match kind {
        K::AccessDenied => (403, "AccessDenied"),
        K::MissingAuthentication => (403, "MissingAuthenticationToken"),
        K::IncompleteSignature => (400, "IncompleteSignature"),
        K::InvalidAccessKey => (403, "InvalidClientTokenId"),
        K::ExpiredToken => (403, "ExpiredToken"),
        K::SignatureDoesNotMatch
        | K::RequestTimeTooSkewed
        | K::RequestExpired
        | K::ContentHashMismatch => (403, "SignatureDoesNotMatch"),
        K::BadDigest | K::IncompleteBody | K::InvalidRequest => (400, "InvalidParameterValue"),
        K::TooLarge => (413, "RequestEntityTooLarge"),
        K::NotImplemented => (400, "InvalidAction"),
        K::Unavailable => (503, "ServiceUnavailable"),
        K::Service(status, code) => (status, code),
    }
}

fn ec2_code(kind: ErrorKind) -> (u16, &'static str) {
    use ErrorKind as K;
    match kind {
        K::AccessDenied => (403, "UnauthorizedOperation"),
        K::MissingAuthentication
        | K::InvalidAccessKey
        | K::SignatureDoesNotMatch
        | K::ContentHashMismatch => (401, "AuthFailure"),
        K::ExpiredToken | K::RequestTimeTooSkewed | K::RequestExpired => (400, "RequestExpired"),
        K::Unavailable => (503, "Unavailable"),
        _ => query_code(kind),
    }
}

/// Returns the JSON protocols' code. Authentication and authorization errors have `auth_status`.
fn json_code(kind: ErrorKind, auth_status: u16) -> (u16, &'static str) {
    use ErrorKind as K;
    match kind {
        K::AccessDenied => (auth_status, "AccessDeniedException"),
        K::MissingAuthentication => (auth_status, "MissingAuthenticationTokenException"),
        K::IncompleteSignature => (auth_status, "IncompleteSignatureException"),
        K::InvalidAccessKey => (auth_status, "UnrecognizedClientException"),
        K::ExpiredToken => (auth_status, "ExpiredTokenException"),
        K::SignatureDoesNotMatch
        | K::RequestTimeTooSkewed
        | K::RequestExpired
        | K::ContentHashMismatch => (auth_status, "InvalidSignatureException"),
        K::BadDigest | K::IncompleteBody | K::InvalidRequest => (400, "ValidationException"),
        K::TooLarge => (413, "RequestEntityTooLargeException"),
        K::NotImplemented => (400, "UnknownOperationException"),
        K::Unavailable => (503, "ServiceUnavailableException"),
        K::Service(status, code) => (status, code),
    }
}
