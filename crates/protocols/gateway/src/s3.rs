//! Maps an S3 request to permissions, and rebuilds it for the upstream (ADR 28).
//!
//! Each step consumes the result of the previous one, so only an authorized request can be rebuilt:
//!
//! 1. [`Head::parse`] identifies the operation and rejects anything ambiguous.
//! 2. [`Head::into_request`] adds the XML body, if [`Head::body_kind`] asks for one.
//! 3. The caller obtains decisions for [`Request::permissions`] and
//!    [`Request::existence_permission`].
//! 4. [`Request::authorize`] applies them and returns an [`Outcome`].
//! 5. [`Forward`] builds the upstream request and filters the response.
//!
//! # Responsibilities of the caller
//!
//! - Follow the [order of calls](crate#order-of-calls).
//! - Unless ACLs are ignored, call [`acl::check_headers`] and [`acl::check_body`].
//! - Decide each permission with the owner and policy of the bucket in its ARN. A copy involves two
//!   buckets; see [`Head::buckets`].
//! - If [`Forward::copies_tags`], look up the source's tags and call [`Forward::pin_tags`].
//! - Make the [`Forward::version_check`], and call [`Forward::pin_storage_class`].
//! - If there is a [`Forward::streamed_copy`], send its requests instead.
//! - Pass the response of `GetObject` and `HeadObject` to [`Forward::hide_directory`] and
//!   [`Forward::correct_checksum`].
//! - Send a streamed body through [`Forward::encoder`], and make the checks in [`multipart`].
//! - Call [`Forward::check_upload_age`]. If a buffered response has a [`Forward::upload_listing`],
//!   confirm its uploads.
//! - Call [`Forward::take_guarded_headers`], and put back only those that the client may see.
//!
//! # Differences from AWS
//!
//! - Keys with control characters other than a tab or carriage return are rejected, as are keys
//!   that the upstream's [`Profile`] does not store under their own name.
//! - The gateway verifies checksums itself, because only some stores do. See [`multipart`].
//! - Operations that [`Operation`] does not list are rejected with `NotImplemented`.

pub mod acl;
mod addressing;
pub mod bucket;
mod checksums;
mod copy;
pub mod cors;
mod document;
mod empty_listing;
mod encryption;
mod error;
mod fields;
pub mod form;
mod forward;
mod garage;
mod guarded_headers;
mod head;
mod ignorable;
mod ignored;
pub mod kms;
pub mod local;
mod minio;
pub mod multipart;
pub mod notifications;
mod null_versions;
mod operation;
mod permissions;
pub mod probed;
mod profile;
pub mod purge;
pub mod remnants;
mod request;
pub mod store;
mod tags;
#[cfg(test)]
mod tests;
mod uploads;
mod uri;
pub mod versions;
mod xml;

pub use addressing::parse_version_2;
pub use copy::StreamedCopy;
pub use error::{ErrorResponse, encode_error, with_request_id};
pub use forward::{Forward, UploadCheck};
pub use guarded_headers::GuardedHeader;
pub use head::{BucketRef, Head};
pub use ignorable::IgnorableHeader;
pub use operation::{BodyKind, Handling, Operation};
pub(crate) use permissions::determined_keys;
pub use profile::Profile;
pub use request::{Outcome, Request};
pub(crate) use tags::tagging_target;
pub use uploads::UploadListing;
