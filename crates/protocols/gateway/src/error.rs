//! Errors that are reported to the client. Each protocol encodes them as AWS does.

use tidegate_authn::SignatureDetails;

/// The class of an error. It selects the status and error code in each protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// A policy denies the request, or its permissions cannot be determined.
    AccessDenied,
    /// The request has no signature, and the service does not accept anonymous requests.
    MissingAuthentication,
    /// The signature's parameters are malformed or unsupported.
    IncompleteSignature,
    /// The access key or session token is not valid.
    InvalidAccessKey,
    /// The session has expired.
    ExpiredToken,
    /// The signature of the request, a chunk or the trailer is wrong.
    SignatureDoesNotMatch,
    /// The signing time is too far from the current time.
    RequestTimeTooSkewed,
    /// The presigned URL has expired.
    RequestExpired,
    /// The body does not match its signed SHA-256 hash.
    ContentHashMismatch,
    /// The body does not match its checksum.
    BadDigest,
    /// The body is shorter or longer than declared, or its chunks are malformed.
    IncompleteBody,
    /// The request exceeds a size limit.
    TooLarge,
    /// The request is malformed or ambiguous.
    InvalidRequest,
    /// The gateway or the upstream does not implement the operation.
    NotImplemented,
    /// No decision or upstream response is available. The client may retry.
    Unavailable,
    /// An error that only one service has, with its HTTP status and error code.
    Service(u16, &'static str),
}

/// The reason why a request is not forwarded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The class of the error.
    pub kind: ErrorKind,
    /// The message for the client.
    pub message: String,
    /// An explanation that AWS does not give; empty if there is none. It is not in the message,
    /// because clients retry on AWS's exact text.
    pub hint: String,
    /// The details of a signature mismatch. They are not part of the message, which is logged.
    pub signature: Option<Box<SignatureDetails>>,
}

impl Error {
    /// Creates an error.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), hint: String::new(), signature: None }
    }

    /// Adds an explanation, which the client gets in a header.
    #[must_use]
    pub fn with_hint(self, hint: impl Into<String>) -> Self {
        Self { hint: hint.into(), ..self }
    }

    /// Creates an error that only one service has, with its HTTP status and error code.
    pub fn service(status: u16, code: &'static str, message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Service(status, code), message)
    }
}
