//! Removes the details of the upstream from its responses.

use http::{HeaderName, Request, StatusCode, header};
use hyper::body::Incoming;
use tidegate_gateway_protocol::{
    Error, ErrorKind, UpstreamBody,
    s3::{Profile, with_request_id},
};

use super::Upstream;
use crate::body::{self, Response};

/// The standard headers that a client may see.
const STANDARD_HEADERS: [HeaderName; 13] = [
    header::ACCEPT_RANGES,
    header::CACHE_CONTROL,
    header::CONTENT_DISPOSITION,
    header::CONTENT_ENCODING,
    header::CONTENT_LANGUAGE,
    header::CONTENT_LENGTH,
    header::CONTENT_RANGE,
    header::CONTENT_TYPE,
    header::ETAG,
    header::EXPIRES,
    header::LAST_MODIFIED,
    header::RETRY_AFTER,
    header::VARY,
];
/// The AWS headers that describe the upstream instead of the resource.
const PRIVATE_HEADERS: [&str; 4] =
    ["x-amz-bucket-region", "x-amz-id-2", "x-amz-request-id", "x-amzn-requestid"];
/// The error codes with which an upstream rejects a request's key or signature.
const CREDENTIAL_ERRORS: [&str; 9] = [
    "AuthFailure",
    "AuthorizationHeaderMalformed",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidClientTokenId",
    "InvalidSignatureException",
    "RequestTimeTooSkewed",
    "SignatureDoesNotMatch",
    "UnrecognizedClientException",
];

fn is_public(name: &HeaderName) -> bool {
    let text = name.as_str();
    let is_aws = ["x-amz-", "x-amzn-", "smithy-protocol"].iter().any(|p| text.starts_with(p));
    // SeaweedFS returns an object's tags, which need `s3:GetObjectTagging`.
    let is_tag = text.strip_prefix("x-amz-tagging-").is_some_and(|key| key != "count");
    STANDARD_HEADERS.contains(name) || (is_aws && !is_tag && !PRIVATE_HEADERS.contains(&text))
}

/// Returns the text of the first XML element with this name.
pub(crate) fn element<'a>(document: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = document.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}

/// Returns the error code in an XML or JSON body, if it blames the request's credentials.
pub(super) fn credential_error(body: &str) -> Option<&'static str> {
    let json = serde_json::from_str::<serde_json::Value>(body).unwrap_or_default();
    let json_code = json.get("__type").and_then(|name| name.as_str()?.rsplit('#').next());
    let code = json_code.or_else(|| element(body, "Code"))?;
    CREDENTIAL_ERRORS.into_iter().find(|known| *known == code)
}

/// Returns whether S3 could deny the request even to an unrestricted key, because of an object lock
/// or a wrong encryption key.
fn can_be_denied(request: &Request<UpstreamBody>) -> bool {
    let query = request.uri().query().unwrap_or_default();
    let mut names = query.split('&').filter_map(|parameter| parameter.split('=').next());
    names.any(|name| matches!(name, "versionId" | "retention" | "legal-hold"))
        || request.headers().keys().any(|name| name.as_str().ends_with("-customer-key"))
}

/// Returns whether an error is Garage's for a full bucket, which has the code `AccessDenied`.
fn is_over_quota(body: &str) -> bool {
    let starts = ["Forbidden: Bucket size quota is reached", "Forbidden: Object quota is reached"];
    element(body, "Message").is_some_and(|text| starts.iter().any(|start| text.starts_with(start)))
}

impl Upstream {
    /// Converts the upstream's response to `request` into one that a client may see.
    pub(super) async fn accept(
        &self,
        request: &Request<UpstreamBody>,
        response: http::Response<Incoming>,
    ) -> Result<Response, Error> {
        let (head, incoming) = response.into_parts();
        let status = head.status;
        if status.is_redirection() && status != StatusCode::NOT_MODIFIED {
            return Err(self.misconfigured(status, "a redirect"));
        }
        let mut response = Response::new(body::receive(incoming).await);
        response.headers_mut().reserve(head.headers.len());
        *response.status_mut() = status;
        for (name, value) in head.headers.iter().filter(|(name, _)| is_public(name)) {
            response.headers_mut().append(name, value.clone());
        }
        // moto accepts any key, so all its errors are about the client's request.
        if !matches!(status.as_u16(), 400 | 401 | 403) || self.profile == Profile::Moto {
            return Ok(response);
        }
        let response = self.collect(response).await?;
        let text = String::from_utf8_lossy(response.body());
        if let Some(code) = credential_error(&text) {
            return Err(self.misconfigured(status, code));
        }
        let is_denial = text.is_empty()
            || (element(&text, "Code") == Some("AccessDenied") && !is_over_quota(&text));
        if status != StatusCode::BAD_REQUEST
            && (text.contains(&self.key.access_key_id) || (is_denial && !can_be_denied(request)))
        {
            return Err(self.misconfigured(status, "AccessDenied"));
        }
        Ok(body::buffered(response))
    }

    /// Gives an S3 error the request ID that is in the access log.
    pub(crate) async fn identify_error(
        &self,
        response: Response,
        request_id: &str,
    ) -> Result<Response, Error> {
        let response = self.collect(response).await?;
        Ok(body::buffered(response.map(|body| with_request_id(&body, request_id).unwrap_or(body))))
    }

    /// Logs a response that only an operator can fix, and returns an error that says so.
    fn misconfigured(&self, status: StatusCode, reason: &str) -> Error {
        self.metrics.upstream_failures.inc();
        if self.failure_log.is_due() {
            tracing::error!(
                %status,
                reason,
                "the upstream rejected the gateway: check its key, permissions, region and clock"
            );
        }
        let message = "The upstream service rejected the gateway's request. \
                       Contact the gateway's operator.";
        Error::new(ErrorKind::Service(502, "InternalError"), message)
    }
}
