//! CORS preflight requests, and the CORS headers of other responses.
//!
//! The gateway evaluates the bucket's CORS configuration itself, so no value from an
//! unauthenticated request other than the bucket's name reaches the upstream. The upstream's own
//! CORS headers are dropped, because several stores allow every origin by default.

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, request::Parts};

use super::{
    bucket,
    error::bad_request,
    forward::{unbuildable, unexpected_response},
    head::Head,
    operation::Feature,
    profile::Profile,
    uri::parse_target,
    xml::Element,
};
use crate::{Error, ErrorKind, syntax::single};

const VARY: &str = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";
/// Maximum size of a header of a preflight request.
const HEADER_BYTES_MAX: usize = 4096;

/// An `OPTIONS` request, with which a browser asks whether it may send another request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preflight {
    bucket: String,
    origin: String,
    method: String,
    /// The lowercase names of the headers that the browser wants to send.
    headers: Vec<String>,
}

impl Preflight {
    /// Parses a head that is not normalized. The query is ignored: the signature of a presigned URL
    /// is for the request that follows.
    pub fn parse(parts: &Parts, domains: &[String], profile: Profile) -> Result<Self, Error> {
        profile.require(Feature::Cors, "CORS")?;
        let bucket = parse_target(parts, domains)?.0.unwrap_or_default();
        profile.check_bucket(&bucket)?;
        let header = |name: &'static str| -> Result<_, Error> {
            match single(&parts.headers, name)? {
                Some(value) if value.len() > HEADER_BYTES_MAX => {
                    Err(Error::new(ErrorKind::TooLarge, format!("The header {name} is too long")))
                }
                value => Ok(value),
            }
        };
        let required = header("origin")?.zip(header("access-control-request-method")?);
        let message = "A preflight request needs Origin and Access-Control-Request-Method headers";
        let (origin, method) = required.ok_or_else(|| bad_request("BadRequest", message))?;
        let names = header("access-control-request-headers")?.unwrap_or_default().split(',');
        let headers = names.map(|n| n.trim().to_ascii_lowercase()).filter(|n| !n.is_empty());
        Ok(Self {
            bucket,
            origin: origin.into(),
            method: method.into(),
            headers: headers.collect(),
        })
    }

    /// Returns the preflight request whose response has the CORS headers for an actual request, or
    /// `None` if that request has no origin or no rule can exist.
    pub fn of_request(head: &Head) -> Option<Self> {
        let origin = head.value("origin").filter(|_| head.profile.has(Feature::Cors))?;
        Some(Self {
            bucket: head.bucket()?.into(),
            origin: origin.into(),
            method: head.operation.definition().method.to_string(),
            headers: Vec::new(),
        })
    }

    /// Returns the addressed bucket.
    pub fn bucket(&self) -> &str {
        &self.bucket
    }

    /// Returns the `GetBucketCors` request. Send it only if the bucket is registered and active.
    pub fn upstream_request(&self) -> Result<Request<Bytes>, Error> {
        bucket::request(Method::GET, Some(&self.bucket), None, &[("cors", "")])
    }

    /// Returns the error for a request that no rule allows, or whose bucket does not exist.
    pub fn forbidden() -> Error {
        let message = "CORSResponse: This CORS request is not allowed.";
        Error::new(ErrorKind::Service(403, "AccessForbidden"), message)
    }

    /// Applies the first matching rule in the upstream's response.
    pub fn respond(&self, configuration: &Response<Bytes>) -> Result<Response<Bytes>, Error> {
        if configuration.status() == StatusCode::NOT_FOUND {
            return Err(Self::forbidden());
        }
        let root = bucket::document(configuration, "CORSConfiguration");
        let root = root.ok_or_else(unexpected_response)?;
        let rule = root.all("CORSRule").find(|rule| self.matches(rule));
        let rule = rule.ok_or_else(Self::forbidden)?;
        let list = |name| values(rule, name).collect::<Vec<_>>().join(", ");
        let is_any_origin = values(rule, "AllowedOrigin").any(|origin| origin == "*");
        let headers = [
            ("allow-origin", if is_any_origin { "*".into() } else { self.origin.clone() }),
            ("allow-credentials", if is_any_origin { String::new() } else { "true".into() }),
            ("allow-methods", list("AllowedMethod")),
            ("allow-headers", self.headers.join(", ")),
            ("expose-headers", list("ExposeHeader")),
            ("max-age", list("MaxAgeSeconds")),
        ];
        let mut response = Response::builder().header("vary", VARY);
        for (name, value) in headers.into_iter().filter(|(_, value)| !value.is_empty()) {
            response = response.header(format!("access-control-{name}"), value);
        }
        response.body(Bytes::new()).map_err(unbuildable)
    }

    fn matches(&self, rule: &Element) -> bool {
        let allows_header =
            |name: &String| values(rule, "AllowedHeader").any(|pattern| is_match(pattern, name));
        values(rule, "AllowedOrigin").any(|pattern| is_match(pattern, &self.origin))
            && values(rule, "AllowedMethod").any(|method| method == self.method)
            && self.headers.iter().all(allows_header)
    }
}

fn values<'a>(rule: &'a Element, name: &'a str) -> impl Iterator<Item = &'a str> {
    rule.all(name).map(|element| element.text.as_str())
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
