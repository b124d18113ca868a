//! Rebuilding of an authorized request, and filtering of the upstream's response.

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Method, Response, StatusCode,
    header::{CONTENT_LENGTH, CONTENT_TYPE, ETAG},
};

use super::{
    document::{Document, content_md5},
    error::no_such_upload,
    head::Head,
    null_versions,
    operation::{BodyKind, Feature, Operation},
    profile::Profile,
    uri::{Fields, decode_form, encode_target},
    xml::Element,
};
use crate::{Error, ErrorKind, UpstreamBody};

/// The type that AWS gives an object that is uploaded without one.
const DEFAULT_TYPE: &str = "binary/octet-stream";
/// `SeaweedFS` discards this type, and then derives one from the key's extension.
const OCTET_STREAM: &str = "application/octet-stream";
/// An equivalent spelling that `SeaweedFS` keeps.
const KEPT_OCTET_STREAM: &str = "Application/Octet-Stream";

/// An authorized request for the upstream.
#[derive(Clone, Debug)]
pub struct Forward {
    pub(super) head: Head,
    pub(super) document: Document,
    /// An `Error` element for each key that was removed from `DeleteObjects`.
    pub(super) denied_objects: Vec<Element>,
    pub(super) hides_missing_key: bool,
}

/// An authorized request whose upload ID could be forged, or belong to another key.
///
/// Permissions apply to the key in the path, but some upstreams find an upload by its ID alone.
#[derive(Clone, Debug)]
pub struct UploadCheck(pub(super) Forward);

pub(super) fn unbuildable(_: http::Error) -> Error {
    Error::new(ErrorKind::InvalidRequest, "The request cannot be encoded for the upstream")
}

pub(super) fn unexpected_response() -> Error {
    Error::service(502, "InternalError", "The upstream's response is not valid")
}

/// Replaces all elements with this name. Text cannot contain a tag, because `<` is escaped.
pub(super) fn replace_elements(document: &str, name: &str, replacement: &str) -> Option<String> {
    let (start, end) = (format!("<{name}>"), format!("</{name}>"));
    let mut pieces = document.split(&start);
    let mut result = pieces.next()?.to_owned();
    for piece in pieces {
        result.extend([replacement, piece.split_once(&end)?.1]);
    }
    Some(result)
}

impl UploadCheck {
    /// Returns a `ListMultipartUploads` request. Uploads are sorted by key, so its single page
    /// contains the first 1,000 uploads of this key.
    pub fn upstream_request(&self) -> Result<http::Request<UpstreamBody>, Error> {
        let head = &self.0.head;
        let query = [("uploads", ""), ("prefix", head.key().ok_or_else(no_such_upload)?)];
        let query: Fields = query.into_iter().map(|(k, v)| (k.into(), v.into())).collect();
        http::Request::get(encode_target(head.bucket(), None, &query))
            .body(UpstreamBody::Full(Bytes::new()))
            .map_err(unbuildable)
    }

    /// Releases the request if the response lists its upload. Otherwise returns `NoSuchUpload`.
    pub fn verify(self, status: StatusCode, body: &[u8]) -> Result<Forward, Error> {
        let head = &self.0.head;
        let listing = Element::parse(body, "ListMultipartUploadsResult");
        let listing =
            listing.filter(|_| status == StatusCode::OK).ok_or_else(unexpected_response)?;
        let is_same = |upload: &Element| {
            upload.field("Key") == head.key() && upload.field("UploadId") == head.value("uploadId")
        };
        if !listing.all("Upload").any(is_same) {
            return Err(no_such_upload());
        }
        Ok(self.0)
    }
}

impl Forward {
    /// Returns the head.
    pub fn head(&self) -> &Head {
        &self.head
    }

    /// Builds the path-style request, without `Host`, authentication or payload framing headers.
    pub fn upstream_request(&self) -> Result<http::Request<UpstreamBody>, Error> {
        let head = &self.head;
        let method: &Method = &head.operation.definition().method;
        let converted =
            self.lists_null_versions().then(|| null_versions::parameters(&head.parameters));
        let converted = converted.or_else(|| self.unpaged_parameters());
        let parameters = converted.as_ref().unwrap_or(&head.parameters);
        let target = encode_target(head.bucket(), head.key(), parameters);
        let mut request = http::Request::builder().method(method).uri(target);
        for (name, value) in &head.headers {
            request = request.header(name, value.as_bytes());
        }
        if let Some(source) = &head.source {
            request = request.header("x-amz-copy-source", source.encode());
        }
        let body = match head.body_kind() {
            BodyKind::Stream => UpstreamBody::Stream,
            // The location constraint is omitted, because the upstream has its own regions.
            BodyKind::Document { .. } if head.operation != Operation::CreateBucket => {
                let body = self.document.to_bytes();
                request = request
                    .header("content-type", "application/xml")
                    .header("content-md5", content_md5(&body));
                UpstreamBody::Full(body)
            }
            BodyKind::Document { .. } | BodyKind::Empty => UpstreamBody::Full(Bytes::new()),
        };
        request.body(body).map_err(unbuildable)
    }

    /// Keeps a copy from inheriting properties that no condition has been checked against: the
    /// storage class on `MinIO`, and also the tags on an unrecognized store that cannot look
    /// them up.
    pub fn pin_copy_defaults(&mut self) {
        let Head { operation: Operation::CopyObject, profile, headers, .. } = &mut self.head else {
            return;
        };
        if profile.may_be_minio() {
            headers.entry("x-amz-storage-class".into()).or_insert_with(|| "STANDARD".into());
        }
        if profile.is_unrecognized() && !profile.has(Feature::Tagging) {
            headers.insert("x-amz-tagging-directive".into(), "REPLACE".into());
        }
    }

    /// Keeps the upstream or a browser from guessing an upload's type. The holder of a form or URL
    /// that does not allow `text/html` could otherwise publish a page.
    pub fn pin_content_type(&mut self) {
        let head = &mut self.head;
        let sets_type = match head.operation {
            Operation::CopyObject => head.value("x-amz-metadata-directive") == Some("REPLACE"),
            Operation::PutObject => head.body_kind() == BodyKind::Stream,
            operation => operation == Operation::CreateMultipartUpload,
        };
        if sets_type {
            let value = head.headers.entry("content-type".into()).or_insert(DEFAULT_TYPE.into());
            if head.profile == Profile::SeaweedFs && value == OCTET_STREAM {
                KEPT_OCTET_STREAM.clone_into(value);
            }
        }
    }

    /// Restores the spelling that [`Self::pin_content_type`] changed, in the response to a read.
    pub fn correct_content_type(&self, headers: &mut HeaderMap) {
        let is_changed = headers.get(CONTENT_TYPE).is_some_and(|value| value == KEPT_OCTET_STREAM);
        if is_changed && self.head.profile == Profile::SeaweedFs {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(OCTET_STREAM));
        }
    }

    fn lists_null_versions(&self) -> bool {
        self.head.operation == Operation::ListObjectVersions
            && !self.head.profile.has(Feature::Versioning)
    }

    /// Returns `NoSuchKey` in place of a read that found a directory instead of the object.
    ///
    /// `SeaweedFS` returns a directory `a` as an object with an empty entity tag. It also turns an
    /// object `a` into a directory when `a/b` is written, and then returns that object's size and
    /// hash for the marker `a/`.
    pub fn hide_directory<B>(&self, read: &Response<B>) -> Option<Response<Bytes>> {
        if self.head.profile != Profile::SeaweedFs || !read.status().is_success() {
            return None;
        }
        let is_directory = match self.head.marker_alias() {
            Some(_) => read.headers().get(CONTENT_LENGTH).is_some_and(|length| length != "0"),
            None => read.headers().get(ETAG).is_some_and(|etag| etag == "\"\""),
        };
        is_directory.then(|| {
            let fields = [("Code", "NoSuchKey"), ("Message", "The specified key does not exist.")];
            let mut response = Element::with_fields("Error", fields).to_response();
            *response.status_mut() = StatusCode::NOT_FOUND;
            response
        })
    }

    /// Returns whether the response has `Owner` elements, which name the upstream's own key.
    pub fn lists_owners(&self) -> bool {
        match self.head.operation {
            Operation::ListObjectsV2 => self.head.value("fetch-owner") == Some("true"),
            Operation::ListMultipartUploads | Operation::ListParts => true,
            operation => operation.lists_objects(),
        }
    }

    /// Returns whether a response with this status must be buffered and passed to
    /// [`Forward::filter_response`]. Any other response can be streamed to the client.
    pub fn must_filter(&self, status: StatusCode) -> bool {
        let operation = self.head.operation;
        if status.is_success() {
            operation == Operation::ListBuckets
                || self.lists_owners()
                || !self.denied_objects.is_empty()
                || self.has_unescaped_keys()
                || (operation.lists_objects() && !self.head.profile.confines_listings())
        } else {
            status == StatusCode::NOT_FOUND
                && (self.hides_missing_key || self.missing_configuration().is_some())
        }
    }

    /// Returns whether a successful response can need [`Profile::repair_xml`].
    fn has_unescaped_keys(&self) -> bool {
        let Head { profile, operation, .. } = self.head;
        let is_plain = operation.lists_objects() && self.head.value("encoding-type").is_none();
        let has_keys = matches!(
            operation,
            Operation::DeleteObjects | Operation::GetBucketLifecycleConfiguration
        );
        profile == Profile::Garage && (is_plain || has_keys)
    }

    /// Returns whether a bucket has the prefix of `ListBuckets`, and follows its token.
    pub fn requests_bucket(&self, name: &str) -> bool {
        let value = |parameter| self.head.value(parameter).unwrap_or_default();
        name > value("continuation-token") && name.starts_with(value("prefix"))
    }

    /// Returns the most buckets in a page of `ListBuckets`.
    pub fn bucket_limit(&self) -> usize {
        self.head.value("max-buckets").and_then(|n| n.parse().ok()).unwrap_or(usize::MAX)
    }

    /// Returns the error code for a missing configuration, which Garage omits and Terraform needs.
    fn missing_configuration(&self) -> Option<&'static str> {
        match self.head.operation {
            Operation::GetBucketLifecycleConfiguration => Some("NoSuchLifecycleConfiguration"),
            _ => None,
        }
    }

    /// Returns the body for the client, or an error that replaces the response and its headers.
    ///
    /// Listings report `account` as the owner. `ListBuckets` has only the buckets that `owns`
    /// accepts.
    pub fn filter_response(
        &self,
        status: StatusCode,
        body: Bytes,
        account: &str,
        owns: impl Fn(&str) -> bool,
    ) -> Result<Bytes, Error> {
        if !self.must_filter(status) {
            return Ok(body);
        }
        if let Some(code) = self.missing_configuration() {
            let error = Error::service(404, code, "The configuration does not exist");
            return if body.is_empty() { Err(error) } else { Ok(body) };
        }
        if status == StatusCode::NOT_FOUND {
            let error = Element::parse(&body, "Error");
            return match error.as_ref().and_then(|error| error.field("Code")) {
                Some("NoSuchBucket" | "NoSuchUpload") => Ok(body),
                _ => Err(Error::new(ErrorKind::AccessDenied, "Access Denied")),
            };
        }
        let filtered = match self.head.operation {
            Operation::ListBuckets => self.filter_buckets(&body, account, owns),
            Operation::DeleteObjects => Element::parse(&body, "DeleteResult").map(|mut result| {
                result.text.clear();
                result.children.extend_from_slice(&self.denied_objects);
                result.to_document()
            }),
            operation => {
                let is_confined = !operation.lists_objects()
                    || self.head.profile.confines_listings()
                    || self.is_within_prefix(&body) == Some(true);
                let body = if self.lists_null_versions() {
                    null_versions::listing(&body)
                } else if self.pages_parts() {
                    self.page_of_parts(&body)
                } else if operation == Operation::ListParts {
                    self.hide_placeholder(body)
                } else {
                    Some(body)
                };
                body.filter(|_| is_confined).and_then(|body| self.replace_owners(body, account))
            }
        };
        filtered.ok_or_else(unexpected_response)
    }

    /// Replaces each `Owner`, and removes each `Initiator` because it is not known.
    fn replace_owners(&self, body: Bytes, account: &str) -> Option<Bytes> {
        if !self.lists_owners() {
            return Some(body);
        }
        let owner = format!("<Owner><ID>{account}</ID></Owner>");
        let text = replace_elements(str::from_utf8(&body).ok()?, "Owner", &owner)?;
        replace_elements(&text, "Initiator", "").map(Bytes::from)
    }

    fn filter_buckets(
        &self,
        body: &[u8],
        account: &str,
        owns: impl Fn(&str) -> bool,
    ) -> Option<Bytes> {
        let listing = Element::parse(body, "ListAllMyBucketsResult")?;
        let prefix = self.head.value("prefix");
        let mut buckets: Vec<_> = listing
            .all("Buckets")
            .flat_map(|buckets| buckets.all("Bucket"))
            .filter_map(|bucket| Some((bucket.field("Name")?, bucket.field("CreationDate"))))
            .filter(|(name, _)| self.requests_bucket(name) && owns(name))
            .collect();
        buckets.sort_unstable();
        buckets.dedup_by_key(|(name, _)| *name);
        let total = buckets.len();
        buckets.truncate(self.bucket_limit());
        let token = buckets.last().map(|(name, _)| *name).filter(|_| buckets.len() < total);

        let children = buckets.iter().map(|(name, created)| {
            let created = created.map(|date| ("CreationDate", date));
            Element::with_fields("Bucket", [("Name", *name)].into_iter().chain(created))
        });
        let mut result = Element::new("ListAllMyBucketsResult", "");
        result.children.push(Element::with_fields("Owner", [("ID", account)]));
        result.children.push(Element::with_children("Buckets", children));
        result.children.extend(token.map(|token| Element::new("ContinuationToken", token)));
        result.children.extend(prefix.map(|prefix| Element::new("Prefix", prefix)));
        Some(result.to_document())
    }

    /// Checks the listing of an upstream on which a marker or token can override the prefix.
    fn is_within_prefix(&self, body: &[u8]) -> Option<bool> {
        let listing = Element::parse(body, "ListBucketResult")
            .or_else(|| Element::parse(body, "ListVersionsResult"))?;
        let prefix = self.head.value("prefix").unwrap_or_default();
        let is_encoded = listing.field("EncodingType") == Some("url");
        let keys = ["Contents", "Version", "DeleteMarker"]
            .into_iter()
            .flat_map(|name| listing.all(name))
            .map(|entry| entry.field("Key"));
        let prefixes = listing.all("CommonPrefixes").map(|entry| entry.field("Prefix"));
        Some(keys.chain(prefixes).flatten().all(|name| {
            if is_encoded {
                decode_form(name).is_ok_and(|name| name.starts_with(prefix))
            } else {
                name.starts_with(prefix)
            }
        }))
    }
}
