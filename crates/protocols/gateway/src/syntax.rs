//! HTTP syntax that all modules must read in the same way.

use http::{HeaderMap, HeaderValue};

use crate::{Error, ErrorKind};

pub(crate) const CONTENT_SHA256: &str = "x-amz-content-sha256";

/// Returns the value of a header that must not be repeated.
pub fn single<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Error> {
    let mut values = headers.get_all(name).iter().map(HeaderValue::to_str);
    match (values.next(), values.next()) {
        (None, _) => Ok(None),
        (Some(Ok(value)), None) => Ok(Some(value)),
        _ => Err(invalid(format!("the `{name}` header is repeated or not ASCII"))),
    }
}

/// Returns the error for a malformed or ambiguous request.
pub fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidRequest, message)
}

/// Quotes the start of a client's value for an error message.
pub fn quote(text: &str) -> String {
    format!("{:?}", text.chars().take(200).collect::<String>())
}
