//! Converts moto's own failures into an error that clients can read, and do not retry.
//!
//! moto responds to a missing operation, and to any other exception, with status 500 and a web
//! page. A retry gets the same result, but Terraform keeps trying for an hour without a message.

use bytes::Bytes;
use http::{Response, StatusCode, header::CONTENT_TYPE};
use tidegate_gateway_protocol::Error;

/// The error code, in every protocol and in the access log.
pub const MOCK_ERROR: &str = "MockError";
/// The number of characters of an exception that a client gets.
const EXCEPTION_CHARS: usize = 300;

fn error(message: String) -> Error {
    Error::service(400, MOCK_ERROR, message)
}

/// Returns whether [`for_operation`] needs a response with this status. Other server errors, such
/// as 503, come from a proxy in front of moto and can be transient.
pub fn is_possible(status: StatusCode) -> bool {
    matches!(status.as_u16(), 404 | 500 | 501)
}

/// Returns the error for a client's request, if the response is a failure of moto itself.
pub fn for_operation(service: &str, operation: &str, response: &Response<Bytes>) -> Option<Error> {
    let name = format!("{service}:{operation}");
    let body = response.body();
    let missing = format!("The mock, moto, does not implement {name}");
    // The moto of `tidegate dev --mock` reports its exception as text.
    let content_type = response.headers().get(CONTENT_TYPE);
    let is_text = content_type.is_some_and(|value| value.as_bytes().starts_with(b"text/plain"));
    let message = match response.status().as_u16() {
        // moto has no route, or no operation for the route. S3 has no body after `HEAD`.
        404 if body.starts_with(b"<!doctype html>") || (body.is_empty() && service != "s3") => {
            missing
        }
        501 => missing,
        500 if is_text && !body.is_empty() => {
            let exception = format!("{:.EXCEPTION_CHARS$}", String::from_utf8_lossy(body));
            match exception.strip_prefix("NotImplementedError") {
                Some(details) => format!("{missing}{details}"),
                None => format!("The mock, moto, failed on {name} with {exception}"),
            }
        }
        500 => format!("{missing}, or failed on this request. See moto's log"),
        _ => return None,
    };
    Some(error(message))
}

/// Returns the error for a look-up of the gateway, if moto raised an exception. It has no details,
/// because the client may not be authorized.
pub fn for_lookup(service: &str, status: StatusCode) -> Option<Error> {
    if status != StatusCode::INTERNAL_SERVER_ERROR {
        return None;
    }
    Some(error(format!(
        "The mock, moto, failed on a look-up in {service} that this request needs. See moto's log"
    )))
}

#[cfg(test)]
mod tests;
