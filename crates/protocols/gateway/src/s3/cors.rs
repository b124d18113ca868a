//! CORS rules, and the headers that they add to a response.
//!
//! The rules are stored in the resource registry. The upstream never sees them, and its own CORS
//! headers are dropped, because several stores allow every origin by default.

use http::{HeaderMap, HeaderValue, Method, header, request::Parts};

use super::{
    error::{bad_request, malformed_xml},
    uri::{is_bucket_name, split_target},
    xml::Element,
};
use crate::{Error, ErrorKind, syntax::single};

/// The `Vary` header of every S3 response. Without it, a cache could answer a cross-origin request
/// with the response to one that had no origin.
pub const VARY: &str = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";
/// Maximum size of a configuration. AWS allows 64 KiB, but a change must fit in one Raft log entry
/// together with its compressed audit record.
const CONFIGURATION_BYTES_MAX: usize = 48 << 10;
/// Maximum number of rules, as in AWS.
const RULES_MAX: usize = 100;
const ID_CHARS_MAX: usize = 255;
/// Maximum size of a header that is matched against the rules.
const HEADER_BYTES_MAX: usize = 4096;
/// Maximum number of names in `Access-Control-Request-Headers`.
const REQUESTED_HEADERS_MAX: usize = 128;

/// A bucket's valid CORS configuration. The default allows nothing.
#[derive(Debug, Default)]
pub struct Rules(Vec<Element>);

/// The parts of a request that are matched against [`Rules`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrossOrigin {
    bucket: String,
    origin: String,
    method: String,
    /// The lowercase names of the headers that the browser wants to send.
    headers: Vec<String>,
}

impl CrossOrigin {
    /// Parses a head that is not normalized. The query and the key are ignored, so that the rules
    /// also apply if those are invalid, or are signed for the request that follows a preflight.
    ///
    /// # Errors
    /// No rule can apply to the request. The error is the response to a preflight request.
    pub fn parse(parts: &Parts, domains: &[String]) -> Result<Self, Error> {
        let too_large = |name| Error::new(ErrorKind::TooLarge, format!("{name} is too long"));
        let header = |name: &'static str| match single(&parts.headers, name)? {
            Some(value) if value.len() > HEADER_BYTES_MAX => Err(too_large(name)),
            value => Ok(value),
        };
        let missing = || {
            let message = "A preflight request needs Origin and Access-Control-Request-Method";
            bad_request("BadRequest", message)
        };
        let origin = header("origin")?.ok_or_else(missing)?;
        let own_method = (parts.method != Method::OPTIONS).then(|| parts.method.as_str());
        let method = header("access-control-request-method")?.or(own_method).ok_or_else(missing)?;
        let names = header("access-control-request-headers")?.unwrap_or_default().split(',');
        let headers: Vec<_> =
            names.map(|n| n.trim().to_ascii_lowercase()).filter(|n| !n.is_empty()).collect();
        if headers.len() > REQUESTED_HEADERS_MAX {
            return Err(too_large("access-control-request-headers"));
        }
        let bucket = split_target(parts, domains)?.0.filter(|name| is_bucket_name(name));
        let bucket = bucket.ok_or_else(forbidden)?;
        Ok(Self { bucket, origin: origin.into(), method: method.into(), headers })
    }

    /// Returns the addressed bucket.
    pub fn bucket(&self) -> &str {
        &self.bucket
    }

    fn matches(&self, rule: &Element) -> bool {
        let allows_header =
            |name: &String| values(rule, "AllowedHeader").any(|pattern| is_match(pattern, name));
        values(rule, "AllowedOrigin").any(|pattern| is_match(pattern, &self.origin))
            && values(rule, "AllowedMethod").any(|method| method == self.method)
            && self.headers.iter().all(allows_header)
    }
}

/// Returns the error for a preflight request that no rule allows, or whose bucket does not exist.
pub fn forbidden() -> Error {
    let message = "CORSResponse: This CORS request is not allowed.";
    Error::service(403, "AccessForbidden", message)
}

impl Rules {
    /// Parses a `CORSConfiguration` document.
    ///
    /// # Errors
    /// S3's error for an invalid configuration.
    pub fn parse(document: &[u8]) -> Result<Self, Error> {
        if document.len() > CONFIGURATION_BYTES_MAX {
            let message = format!("The CORS configuration exceeds {CONFIGURATION_BYTES_MAX} bytes");
            return Err(bad_request("MaxMessageLengthExceeded", message));
        }
        let root = Element::parse(document, "CORSConfiguration");
        let rules = root.filter(|root| (1..=RULES_MAX).contains(&root.children.len()));
        let rules = rules.ok_or_else(malformed_xml)?.children;
        rules.iter().try_for_each(check_rule)?;
        Ok(Self(rules))
    }

    /// Returns the response headers from the first rule that allows a request, if there is one.
    pub fn headers(&self, request: &CrossOrigin) -> Option<HeaderMap> {
        let rule = self.0.iter().find(|rule| request.matches(rule))?;
        let list = |name| values(rule, name).collect::<Vec<_>>().join(", ");
        let is_any_origin = values(rule, "AllowedOrigin").any(|origin| origin == "*");
        let (origin, credentials) =
            if is_any_origin { ("*", "") } else { (request.origin.as_str(), "true") };
        let headers = [
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.to_owned()),
            (header::ACCESS_CONTROL_ALLOW_CREDENTIALS, credentials.to_owned()),
            (header::ACCESS_CONTROL_ALLOW_METHODS, list("AllowedMethod")),
            (header::ACCESS_CONTROL_ALLOW_HEADERS, request.headers.join(", ")),
            (header::ACCESS_CONTROL_EXPOSE_HEADERS, list("ExposeHeader")),
            (header::ACCESS_CONTROL_MAX_AGE, list("MaxAgeSeconds")),
        ];
        let present = headers.into_iter().filter(|(_, value)| !value.is_empty());
        present
            .map(|(name, value)| Some((name, HeaderValue::from_bytes(value.as_bytes()).ok()?)))
            .collect()
    }
}

fn check_rule(rule: &Element) -> Result<(), Error> {
    let is_valid = rule.name == "CORSRule"
        && ["AllowedOrigin", "AllowedMethod"].iter().all(|name| rule.field(name).is_some())
        && ["ID", "MaxAgeSeconds"].iter().all(|name| rule.all(name).count() <= 1)
        && rule.children.iter().all(|field| field.children.is_empty());
    if !is_valid {
        return Err(malformed_xml());
    }
    rule.children.iter().try_for_each(|field| check_field(&field.name, field.text.trim_ascii()))
}

fn check_field(name: &str, value: &str) -> Result<(), Error> {
    let message = match name {
        "AllowedMethod" if !["GET", "HEAD", "PUT", "POST", "DELETE"].contains(&value) => {
            format!("Found unsupported HTTP method in CORS config. Unsupported method is {value}")
        }
        "AllowedOrigin" | "AllowedHeader" if value.matches('*').count() > 1 => {
            format!("{name} \"{value}\" can not have more than one wildcard.")
        }
        "ExposeHeader" if value.contains('*') => format!(
            "{name} \"{value}\" contains wildcard. We currently do not support wildcard for {name}."
        ),
        "ExposeHeader" if !value.bytes().all(|b| b == b' ' || b.is_ascii_graphic()) => {
            format!("{name} {value:?} contains an invalid character.")
        }
        "ID" if value.chars().count() > ID_CHARS_MAX => {
            format!("The ID of a CORS rule can have at most {ID_CHARS_MAX} characters.")
        }
        "MaxAgeSeconds" if value.parse::<i32>().is_ok_and(|seconds| seconds >= 0) => return Ok(()),
        "AllowedMethod" | "AllowedOrigin" | "AllowedHeader" | "ExposeHeader" | "ID" => {
            return Ok(());
        }
        _ => return Err(malformed_xml()),
    };
    Err(bad_request("InvalidRequest", message))
}

fn values<'a>(rule: &'a Element, name: &'a str) -> impl Iterator<Item = &'a str> {
    rule.all(name).map(|element| element.text.trim_ascii()).filter(|value| !value.is_empty())
}

/// Matches a pattern with at most one `*`, ignoring case.
fn is_match(pattern: &str, text: &str) -> bool {
    let Some((prefix, suffix)) = pattern.split_once('*') else {
        return pattern.eq_ignore_ascii_case(text);
    };
    let Some((start, rest)) = text.split_at_checked(prefix.len()) else { return false };
    let end = rest.len().checked_sub(suffix.len()).and_then(|at| rest.get(at..));
    start.eq_ignore_ascii_case(prefix) && end.is_some_and(|end| end.eq_ignore_ascii_case(suffix))
}
