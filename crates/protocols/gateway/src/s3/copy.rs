//! Serves a copy with `GetObject`, and `PutObject` or `UploadPart`.
//!
//! `SeaweedFS` gives a copy the tags, retention period and legal hold of its source, and ignores
//! the Object Lock headers of the request. A client could set all of them in a bucket of its own
//! and copy them to where it may not. Checking the source first would not help, because the client
//! can change it before the copy starts.
//!
//! It also stores a copied part in clear text, whatever encryption its upload has. While versioning
//! is suspended, it copies the part from the `null` version, even if that has been deleted.

use bytes::Bytes;
use http::{
    HeaderMap, Request, Response, StatusCode,
    header::{CONTENT_LENGTH, CONTENT_TYPE, ETAG},
};
use tidegate_authn::UNSIGNED_PAYLOAD;
use tidegate_base::UnixMillis;

use super::{
    error::invalid_argument,
    forward::{Forward, unbuildable, unexpected_response},
    operation::Operation,
    profile::Profile,
    uri::{CopySource, Fields, encode_target},
    xml::Element,
};
use crate::{Error, UpstreamBody, syntax::CONTENT_SHA256};

const SOURCE_PREFIX: &str = "x-amz-copy-source-";
const SOURCE_RANGE: &str = "x-amz-copy-source-range";

/// An authorized copy whose data passes through the gateway.
#[derive(Clone, Copy, Debug)]
pub struct StreamedCopy<'a> {
    forward: &'a Forward,
    source: &'a CopySource,
}

/// Returns whether `x-amz-metadata-directive` applies to a header.
fn is_metadata(name: &str) -> bool {
    name.starts_with("x-amz-meta-")
        || matches!(name, "cache-control" | "expires")
        || matches!(
            name.strip_prefix("content-"),
            Some("disposition" | "encoding" | "language" | "type")
        )
}

/// Returns the length of the range `bytes=FIRST-LAST`.
fn range_length(range: &str) -> Option<u64> {
    let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
    last.parse::<u64>().ok()?.checked_sub(first.parse().ok()?)?.checked_add(1)
}

impl Forward {
    /// Returns the replacement for a copy that the upstream must not perform itself.
    pub fn streamed_copy(&self) -> Option<StreamedCopy<'_>> {
        let head = &self.head;
        head.source
            .as_ref()
            .filter(|_| head.profile == Profile::SeaweedFs)
            .map(|source| StreamedCopy { forward: self, source })
    }
}

impl StreamedCopy<'_> {
    /// Returns the `GetObject` request for the source, with its range, preconditions and key.
    pub fn read_request(&self) -> Result<Request<Bytes>, Error> {
        let CopySource { bucket, key, version } = self.source;
        let query: Fields = version.iter().map(|id| ("versionId".into(), id.clone())).collect();
        let mut request = Request::get(encode_target(Some(bucket), Some(key), &query));
        for (name, value) in &self.forward.head.headers {
            request = match name.strip_prefix(SOURCE_PREFIX) {
                Some(name) if name.starts_with("if-") || name == "range" => {
                    request.header(name, value.as_bytes())
                }
                Some(name) => request.header(format!("x-amz-{name}"), value.as_bytes()),
                None => request,
            };
        }
        request.body(Bytes::new()).map_err(unbuildable)
    }

    /// Returns the request that writes the body of the source's response, or `None` if that
    /// response is an error for the client.
    pub fn write_request(
        &self,
        status: StatusCode,
        source: &HeaderMap,
    ) -> Result<Option<Request<UpstreamBody>>, Error> {
        if status == StatusCode::NOT_MODIFIED {
            let message = "At least one of the pre-conditions you specified did not hold";
            return Err(Error::service(412, "PreconditionFailed", message));
        }
        if !status.is_success() {
            return Ok(None);
        }
        let head = &self.forward.head;
        let length = source.get(CONTENT_LENGTH).ok_or_else(unexpected_response)?;
        // A read, unlike a copy, accepts a range that is open or extends past the end.
        if let Some(range) = head.value(SOURCE_RANGE)
            && range_length(range).is_none_or(|expected| *length != expected.to_string())
        {
            return Err(invalid_argument(format!("The range {range:?} is not within the source")));
        }
        let mut request = Request::put(encode_target(head.bucket(), head.key(), &head.parameters))
            .header(CONTENT_LENGTH, length)
            .header(CONTENT_SHA256, UNSIGNED_PAYLOAD);
        // A part has no metadata.
        let replaces = head.value("x-amz-metadata-directive") == Some("REPLACE") || self.is_part();
        for (name, value) in &head.headers {
            let is_for_copy = name.starts_with(SOURCE_PREFIX)
                || matches!(
                    name.strip_prefix("x-amz-"),
                    Some("checksum-algorithm" | "metadata-directive" | "tagging-directive")
                );
            if !is_for_copy && (replaces || !is_metadata(name)) {
                request = request.header(name, value.as_bytes());
            }
        }
        for (name, value) in source {
            if !replaces && is_metadata(name.as_str()) {
                request = request.header(name, value);
            }
        }
        request.body(UpstreamBody::Stream).map(Some).map_err(unbuildable)
    }

    fn is_part(&self) -> bool {
        self.forward.head.operation == Operation::UploadPartCopy
    }

    /// Converts the headers of a successful write to the response of the copy.
    pub fn response(
        &self,
        source: &HeaderMap,
        mut written: HeaderMap,
        now: UnixMillis,
    ) -> Result<Response<Bytes>, Error> {
        let etag = written.remove(ETAG).ok_or_else(unexpected_response)?;
        let (etag, modified) = (etag.to_str().map_err(|_| unexpected_response())?, now.to_string());
        let fields = [("LastModified", modified.as_str()), ("ETag", etag)];
        let root = if self.is_part() { "CopyPartResult" } else { "CopyObjectResult" };
        let mut response = Element::with_fields(root, fields).to_response();
        written.remove(CONTENT_LENGTH);
        written.remove(CONTENT_TYPE);
        if let Some(version) = source.get("x-amz-version-id") {
            written.insert("x-amz-copy-source-version-id", version.clone());
        }
        response.headers_mut().extend(written);
        Ok(response)
    }
}
