//! S3's error codes and their XML encoding.

use bytes::Bytes;
use http::StatusCode;
use tidegate_authn::SignatureDetails;

use super::{forward::replace_elements, xml::Element};
use crate::{Error, ErrorKind};

/// Maximum length of a message in characters. Messages can quote the request.
const MESSAGE_MAX: usize = 4096;

/// An error in S3's wire format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorResponse {
    /// The HTTP status.
    pub status: StatusCode,
    /// The error code, such as `AccessDenied`.
    pub code: &'static str,
    /// The `application/xml` body. A response to `HEAD` omits it.
    pub body: Bytes,
}

/// Encodes an error as S3 does.
pub fn encode_error(error: &Error, request_id: &str) -> ErrorResponse {
    let (status, code) = match error.kind {
        ErrorKind::AccessDenied | ErrorKind::MissingAuthentication | ErrorKind::RequestExpired => {
            (403, "AccessDenied")
        }
        ErrorKind::IncompleteSignature => (400, "AuthorizationHeaderMalformed"),
        ErrorKind::InvalidAccessKey => (403, "InvalidAccessKeyId"),
        ErrorKind::ExpiredToken => (400, "ExpiredToken"),
        ErrorKind::SignatureDoesNotMatch => (403, "SignatureDoesNotMatch"),
        ErrorKind::RequestTimeTooSkewed => (403, "RequestTimeTooSkewed"),
        ErrorKind::ContentHashMismatch => (400, "XAmzContentSHA256Mismatch"),
        ErrorKind::BadDigest => (400, "BadDigest"),
        ErrorKind::IncompleteBody => (400, "IncompleteBody"),
        ErrorKind::TooLarge => (400, "EntityTooLarge"),
        ErrorKind::InvalidRequest => (400, "InvalidRequest"),
        ErrorKind::NotImplemented => (501, "NotImplemented"),
        ErrorKind::Unavailable => (503, "ServiceUnavailable"),
        ErrorKind::Service(status, code) => (status, code),
    };
    let message: String = error.message.chars().take(MESSAGE_MAX).collect();
    let details = error.signature.as_deref().map(signature_fields);
    let details = details.iter().flatten().filter(|(_, text)| !text.is_empty());
    let fields = [("Code", code), ("Message", &message)]
        .into_iter()
        .chain(details.map(|(name, text)| (*name, text.as_str())))
        .chain([("RequestId", request_id)]);
    ErrorResponse {
        status: StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
        code,
        body: Element::with_fields("Error", fields).to_document(),
    }
}

/// Returns the elements that S3 adds to `SignatureDoesNotMatch`.
fn signature_fields(details: &SignatureDetails) -> [(&'static str, String); 6] {
    let SignatureDetails { access_key_id, signature, string_to_sign, canonical_request } = details;
    let spaced_hex =
        |bytes: &[u8]| bytes.iter().map(|byte| hex::encode([*byte])).collect::<Vec<_>>().join(" ");
    [
        ("AWSAccessKeyId", access_key_id.clone()),
        ("StringToSign", string_to_sign.clone()),
        ("SignatureProvided", signature.clone()),
        ("StringToSignBytes", spaced_hex(string_to_sign.as_bytes())),
        ("CanonicalRequest", String::from_utf8_lossy(canonical_request).into_owned()),
        ("CanonicalRequestBytes", spaced_hex(canonical_request)),
    ]
}

/// Replaces the IDs in an upstream's error with the one that the gateway logs.
pub fn with_request_id(body: &[u8], request_id: &str) -> Option<Bytes> {
    let element = format!("<RequestId>{request_id}</RequestId>");
    let text = replace_elements(str::from_utf8(body).ok()?, "RequestId", &element)?;
    replace_elements(&text, "HostId", "").map(Bytes::from)
}

pub(super) fn bad_request(code: &'static str, message: impl Into<String>) -> Error {
    Error::service(400, code, message)
}

pub(super) fn invalid_argument(message: impl Into<String>) -> Error {
    bad_request("InvalidArgument", message)
}

pub(super) fn not_implemented(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::NotImplemented, message)
}

pub(super) fn acls_disabled() -> Error {
    bad_request("AccessControlListNotSupported", "The bucket does not allow ACLs")
}

pub(super) fn no_such_key() -> Error {
    Error::service(404, "NoSuchKey", "The specified key does not exist.")
}

pub(super) fn no_such_upload() -> Error {
    Error::service(404, "NoSuchUpload", "The specified upload does not exist.")
}

pub(super) fn malformed_xml() -> Error {
    bad_request(
        "MalformedXML",
        "The XML you provided was not well-formed or did not validate against our published schema",
    )
}
