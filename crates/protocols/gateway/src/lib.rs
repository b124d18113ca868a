//! Reads S3 requests, so that a proxy can authorize and forward them.
//!
//! The services that only mocks have are in `tidegate-mock-protocol`, which builds on this crate's
//! signatures, errors and permissions.
//!
//! | module | task |
//! |--|--|
//! | [`signature`] | extract what a client signed, and sign a request for the upstream |
//! | [`payload`] | decode and verify a streamed S3 request body |
//! | [`s3`] | map an S3 request to permissions, and rebuild it |
//! | [`access_log`] | describe a request and the decisions on it |
//! | [`condition_keys`] | tell absent condition keys from unknown ones, and look up tags |
//! | [`own_services`] | recognize a request that a node serves itself, such as one for IAM |
//! | [`registry`] | check that a signed request asks for a change to the resource registry |
//! | [`least_privilege`] | write the policy that allows a set of permissions |
//!
//! Nothing here does I/O. If a mapping needs more information, it returns a value that asks for it.
//!
//! # Order of calls
//!
//! Call [`signature::parse`] first, and from then on read only the head that it returns. Choose the
//! module by its [`Authentication`](signature::Authentication), never by the host or path, so that
//! a signature is valid for one service only.
//!
//! For an S3 or anonymous request:
//!
//! 1. Call [`s3::Head::parse`] and [`payload::Decoder::new`].
//! 2. Unless the body is a [stream](s3::BodyKind), collect it through the decoder until
//!    [`Done`](payload::Step::Done). Stop if [`Start`](payload::Step::Start) announces more than
//!    the limit, which is zero for an operation without a body.
//! 3. Call [`s3::Head::into_request`]. Have a node verify the signature and decide the permissions.
//! 4. Call [`s3::Request::authorize`], and then [`s3::Forward::upstream_request`].
//! 5. Sign the request with [`signature::UpstreamKey::sign`] and send it. If its body is a stream,
//!    run the decoder now: at `Start`, apply the framing, sign the request and send its head.
//! 6. Pass the response through [`s3::Forward::filter_response`] if it must be filtered. Add the
//!    checksum from `Done` to the response to an upload: clients need it to complete a multipart
//!    upload.
//!
//! Decisions must take account of the [`condition_keys`] whose values are unknown.
//!
//! # Invariants
//!
//! - A forwarded request is built from parsed values only, never copied from the client's request.
//! - A request that an upstream could read differently is rejected.

pub mod access_log;
pub mod condition_keys;
mod error;
pub mod least_privilege;
pub mod own_services;
pub mod payload;
mod permission;
pub mod registry;
pub mod s3;
pub mod signature;
#[cfg(test)]
mod signed_requests;
mod signed_string;
pub mod syntax;
#[cfg(test)]
mod tests;
mod upstream_body;

pub use error::{Error, ErrorKind};
pub use permission::{DOCUMENT_BYTES_MAX, Permission, Scope, changes_configuration};
pub use signed_string::SignedString;
pub use upstream_body::UpstreamBody;
