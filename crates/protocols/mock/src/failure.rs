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
    let (name, body) = (format!("{service}:{operation}"), response.body());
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
    (status == StatusCode::INTERNAL_SERVER_ERROR).then(|| {
        error(format!(
            "The mock, moto, failed on a look-up in {service} that this request needs. See \
             moto's log"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MISSING: &str = "The mock, moto, does not implement";

    #[track_caller]
    fn check(service: &str, status: u16, kind: &str, body: &'static str, start: Option<&str>) {
        let response = Response::builder().status(status).header(CONTENT_TYPE, kind);
        let response = response.body(Bytes::from(body)).unwrap();
        let found = for_operation(service, "Get", &response).map(|error| error.message);
        assert_eq!(found.is_some(), start.is_some(), "{found:?}");
        if let Some((message, start)) = found.zip(start) {
            assert!(is_possible(response.status()));
            assert!(message.starts_with(start), "{message}");
            assert!(message.contains(&format!("{service}:Get")), "{message}");
        }
    }

    #[test]
    fn converts_only_the_failures_of_moto() {
        check("sns", 500, "text/html", "<!doctype html>", Some(MISSING));
        check("s3", 500, "text/plain", "NotImplementedError: Get", Some(MISSING));
        check("s3", 501, "text/xml", "<Error/>", Some(MISSING));
        check("sqs", 500, "text/plain", "KeyError: 'a'", Some("The mock, moto, failed on"));
        check("lambda", 404, "text/html", "<!doctype html>", Some(MISSING));
        check("lambda", 404, "text/html", "", Some(MISSING));
        check("lambda", 404, "text/html", "{}", None);
        check("s3", 404, "text/html", "", None);
        check("sns", 503, "text/html", "<!doctype html>", None);
    }
}
