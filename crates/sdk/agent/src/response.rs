//! Builds HTTP responses and gRPC statuses.

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header::CONTENT_TYPE};
use http_body_util::Full;
use tidegate_service::ServiceError;
use tonic::{Status, body::Body};

/// A response in any protocol.
pub(crate) type Response = http::Response<Body>;

/// Returns the status that a node would send for `error`.
#[expect(clippy::needless_pass_by_value, reason = "it is the argument of `map_err`")]
pub(crate) fn status(error: ServiceError) -> Status {
    tidegate_decision_protocol::to_status(&error, &error.to_string())
}

/// Returns a response with a complete body.
pub(crate) fn full(status: StatusCode, content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(Body::new(Full::new(Bytes::from(body))));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Sets a header, unless `value` is not valid in one.
pub(crate) fn set_header(response: &mut Response, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
        response.headers_mut().insert(name, value);
    }
}
