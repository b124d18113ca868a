//! Parsing of a request's method, URI and headers.

use http::{Method, request::Parts};

use super::{
    encryption,
    error::{bad_request, invalid_argument, not_implemented},
    fields::{self, Treatment},
    ignorable::IgnorableHeader,
    ignored,
    operation::{BodyKind, Operation, Target, browser_upload},
    profile::Profile,
    uri::{self, CopySource, Fields},
};
use crate::{Error, ErrorKind};

/// Maximum combined size of the path, query and headers.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Maximum number of headers, including those in the query string.
const HEADERS_MAX: usize = 256;

/// A validated request head.
#[derive(Clone, PartialEq, Eq)]
pub struct Head {
    pub(super) profile: Profile,
    pub(super) operation: Operation,
    pub(super) bucket: Option<String>,
    pub(super) key: Option<String>,
    pub(super) source: Option<CopySource>,
    /// The query parameters to forward.
    pub(super) parameters: Fields,
    /// The headers to forward, other than the copy source.
    pub(super) headers: Fields,
    /// The headers and parameters that only the gateway uses.
    pub(super) retained: Fields,
}

/// A bucket that a request accesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketRef<'a> {
    /// The bucket's name.
    pub name: &'a str,
    /// The account that the client expects to own the bucket. If another account owns it, the
    /// request must be denied.
    pub expected_owner: Option<&'a str>,
}

impl Head {
    /// Parses a [normalized head](crate::signature#the-normalized-head).
    ///
    /// `domains` are the gateway's host names, without ports. A request to a subdomain of one is
    /// virtual-hosted, and any other request is path-style.
    pub fn parse(parts: &Parts, domains: &[String], profile: Profile) -> Result<Self, Error> {
        Self::parse_ignoring(parts, domains, profile, &[])
    }

    /// Like [`Self::parse`], but drops the `ignored` headers where the upstream would not apply
    /// them.
    pub fn parse_ignoring(
        parts: &Parts,
        domains: &[String],
        profile: Profile,
        ignored: &[IgnorableHeader],
    ) -> Result<Self, Error> {
        let (query, mut headers) = read_fields(parts)?;
        let (bucket, key) = uri::parse_target(parts, domains)?;
        let source = take_copy_source(&mut headers)?;
        let target = match (&bucket, &key, &source) {
            (_, Some(_), Some(_)) if parts.method == Method::PUT => Target::Copy,
            (_, _, Some(_)) => return Err(invalid_argument("This operation has no copy source")),
            (_, Some(_), None) => Target::Object,
            (Some(_), None, None) => Target::Bucket,
            (None, None, None) => Target::Service,
        };
        let is_form = |(name, value): &(String, String)| {
            name == "content-type" && value.to_ascii_lowercase().contains("multipart/form-data")
        };
        if parts.method == Method::POST && headers.iter().any(is_form) {
            return Err(browser_upload());
        }
        let operation = Operation::select(&parts.method, target, &query)?;
        let mut head = Self {
            profile,
            operation,
            bucket,
            key,
            source,
            parameters: Fields::new(),
            headers: Fields::new(),
            retained: Fields::new(),
        };
        head.check_names(query.contains_key("versionId"))?;
        head.add_parameters(query)?;
        head.confine_markers()?;
        head.add_headers(headers, ignored)?;
        head.check_lock()?;
        encryption::check_headers(&head)?;
        profile.require(operation.definition().feature, operation.name())?;
        Ok(head)
    }

    /// Returns the operation.
    pub fn operation(&self) -> Operation {
        self.operation
    }

    /// Returns the addressed bucket. Only `ListBuckets` has none.
    pub fn bucket(&self) -> Option<&str> {
        self.bucket.as_deref()
    }

    /// Returns the decoded key of the addressed object.
    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    /// Returns the name of the addressed bucket, for an operation other than `ListBuckets`.
    pub fn bucket_name(&self) -> &str {
        self.bucket().unwrap_or_default()
    }

    /// Returns the addressed bucket, followed by the bucket of the copy source.
    pub fn buckets(&self) -> impl Iterator<Item = BucketRef<'_>> {
        let source = self.source.as_ref().map(|source| source.bucket.as_str());
        [
            (self.bucket(), "x-amz-expected-bucket-owner"),
            (source, "x-amz-source-expected-bucket-owner"),
        ]
        .into_iter()
        .filter_map(|(name, header)| {
            Some(BucketRef { name: name?, expected_owner: self.value(header) })
        })
    }

    /// Rejects parameters that need a signature. With them, anyone could link to a public object
    /// and have it served as HTML.
    pub fn check_anonymous(&self) -> Result<(), Error> {
        if self.parameters.keys().any(|name| name.starts_with("response-")) {
            let message =
                "Request specific response headers cannot be used for anonymous GET requests.";
            return Err(bad_request("InvalidRequest", message));
        }
        Ok(())
    }

    /// Returns whether the request makes an object appear in the addressed bucket.
    pub fn creates_object(&self) -> bool {
        use Operation::{CompleteMultipartUpload, CopyObject, PutObject};
        matches!(self.operation, PutObject | CopyObject | CompleteMultipartUpload)
    }

    /// Returns how the body must be handled.
    pub fn body_kind(&self) -> BodyKind {
        match self.marker_alias() {
            // With content, the upstream would write another key.
            Some(_) => BodyKind::Empty,
            None => self.operation.body_kind(),
        }
    }

    /// Returns the key that the upstream can confuse with the addressed directory marker.
    pub(super) fn marker_alias(&self) -> Option<&str> {
        self.profile.marker_alias(self.key()?)
    }

    /// Returns an accepted parameter or header. Their names do not overlap.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        let maps = [&self.parameters, &self.headers, &self.retained];
        maps.into_iter().find_map(|fields| fields.get(name)).map(String::as_str)
    }

    fn check_names(&self, has_version: bool) -> Result<(), Error> {
        self.buckets().try_for_each(|bucket| self.profile.check_bucket(bucket.name))?;
        if let Some(key) = self.key() {
            use Operation::{DeleteObject, GetObject, HeadObject, PutObject};
            match self.operation {
                GetObject | HeadObject | PutObject | DeleteObject if !has_version => {
                    self.profile.check_key_or_marker(key)?;
                }
                _ => self.profile.check_key(key)?,
            }
        }
        if let Some(source) = &self.source {
            self.profile.check_key(&source.key)?;
            source.version.iter().try_for_each(|version| self.profile.check_version(version))?;
        }
        Ok(())
    }

    /// Rejects a lock that the upstream would accept but not enforce.
    fn check_lock(&self) -> Result<(), Error> {
        let locks =
            matches!(self.operation, Operation::PutObjectLegalHold | Operation::PutObjectRetention)
                || self.headers.keys().any(|name| name.starts_with("x-amz-object-lock-"));
        let is_marker = self.key().is_some_and(|key| key.ends_with('/'));
        let may_be = |profile| self.profile == profile || self.profile.is_unrecognized();
        if locks && is_marker && (may_be(Profile::Minio) || may_be(Profile::SeaweedFs)) {
            return Err(self.profile.unsupported("Object Lock for a key that ends with a slash"));
        }
        if locks && may_be(Profile::Moto) {
            if self.profile == Profile::Moto && self.operation == Operation::CreateMultipartUpload {
                return Err(self.profile.unsupported("Object Lock for a multipart upload"));
            }
            let has = |name: &str| self.headers.contains_key(name);
            if has("x-amz-object-lock-mode") != has("x-amz-object-lock-retain-until-date") {
                return Err(invalid_argument("Object Lock needs both a mode and a date"));
            }
        }
        let is_null_version = self.value("versionId") == Some("null");
        if locks && may_be(Profile::SeaweedFs) && is_null_version {
            return Err(not_implemented(
                "The store cannot lock the version ID null; omit it to lock the current version",
            ));
        }
        Ok(())
    }

    fn add_parameters(&mut self, query: Fields) -> Result<(), Error> {
        let (operation, selector) = (self.operation, self.operation.definition().selector);
        let is_empty = query.get("prefix").is_some_and(|text| self.profile.excludes_prefix(text));
        for (name, value) in query {
            if !fields::accepts_parameter(operation, &name) {
                if ignored::is_ignored(operation, &name) {
                    continue;
                }
                let is_known = Operation::ALL.iter().any(|o| {
                    !o.has_unsupported_relatives() && fields::accepts_parameter(*o, &name)
                });
                return Err(if is_known {
                    invalid_argument(format!("{} has no parameter {name:?}", operation.name()))
                } else {
                    not_implemented(format!("The gateway does not support {name:?} in the query"))
                });
            }
            // A position has no effect on an empty listing, and is as invalid as its prefix.
            let is_position = matches!(name.as_str(), "key-marker" | "marker" | "start-after");
            if (value.is_empty() && fields::has_default(&name)) || (is_empty && is_position) {
                continue;
            }
            let mut value = fields::parameter_value(self.profile, &name, &value)?;
            if name == selector && !matches!(selector, "list-type" | "uploadId") {
                value.clear();
            }
            // The gateway paginates buckets itself: an upstream token could name a hidden bucket.
            let is_local = operation == Operation::ListBuckets;
            if is_local { &mut self.retained } else { &mut self.parameters }.insert(name, value);
        }
        let is_part = matches!(operation, Operation::UploadPart | Operation::UploadPartCopy);
        if is_part && self.value("partNumber").is_none() {
            return Err(invalid_argument("The parameter partNumber is required"));
        }
        Ok(())
    }

    /// Keeps a listing within the prefix that is authorized. Some upstreams list the directory of
    /// the marker instead.
    fn confine_markers(&mut self) -> Result<(), Error> {
        let prefix = self.value("prefix").unwrap_or_default().to_owned();
        if let Some(token) = self.parameters.get("continuation-token") {
            self.profile.check_token(token, &prefix)?;
        }
        let token = self.profile.uses_keys_as_tokens().then_some("continuation-token");
        for name in ["marker", "start-after", "key-marker"].into_iter().chain(token) {
            let Some(marker) = self.parameters.get(name) else { continue };
            self.profile.check_marker(marker)?;
            if let Some(rest) = marker.strip_prefix(&prefix) {
                if self.profile == Profile::SeaweedFs {
                    let marker = format!("{prefix}{}", self.equivalent_marker(name, &prefix, rest));
                    self.parameters.insert(name.into(), marker);
                }
                continue;
            }
            if *marker < prefix {
                // It precedes every key that can be listed, so it has no effect.
                self.parameters.remove(name);
            } else if !self.profile.confines_listings() {
                return Err(invalid_argument(format!("{name} must start with the prefix")));
            }
        }
        Ok(())
    }

    /// Replaces the part of a marker after the prefix with one that `SeaweedFS` reads correctly.
    fn equivalent_marker<'a>(&self, name: &str, prefix: &str, rest: &'a str) -> &'a str {
        if name == "key-marker" {
            rest
        } else if rest.is_empty() && prefix.ends_with('/') {
            // It would list the parent directory. A tab precedes the name of every valid key.
            "\t"
        } else if self.value("delimiter") == Some("/") {
            // It would list the contents of a common prefix.
            rest.split_inclusive('/').next().unwrap_or(rest)
        } else {
            rest
        }
    }

    fn add_headers(
        &mut self,
        headers: Vec<(String, String)>,
        ignored: &[IgnorableHeader],
    ) -> Result<(), Error> {
        let mut seen = Fields::new();
        for (name, value) in headers {
            let is_forwarded = match fields::header_treatment(self.operation, &name) {
                Treatment::Forward => true,
                Treatment::Retain => false,
                Treatment::Ignore => continue,
                Treatment::Reject => return Err(fields::rejected_header(self.operation, &name)),
            };
            uri::insert_once(&mut seen, &name, String::new())?;
            let value = fields::header_value(self.profile, self.operation, &name, &value)?;
            let Some(value) = value else { continue };
            match IgnorableHeader::find(self, &name, &value) {
                Some(kind) if ignored.contains(&kind) => continue,
                Some(kind) => {
                    let subject = format!("The header {name} of {}", self.operation.name());
                    return Err(kind.rejection(self.profile, &subject));
                }
                None => {}
            }
            if is_forwarded { &mut self.headers } else { &mut self.retained }.insert(name, value);
        }
        Ok(())
    }
}

/// Omits the headers, which can contain a customer-provided encryption key.
impl std::fmt::Debug for Head {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Head")
            .field("operation", &self.operation)
            .field("bucket", &self.bucket)
            .field("key", &self.key)
            .field("source", &self.source)
            .field("parameters", &self.parameters)
            .finish_non_exhaustive()
    }
}

/// Returns the query parameters and the headers, without those of the transport.
fn read_fields(parts: &Parts) -> Result<(Fields, Vec<(String, String)>), Error> {
    let query = parts.uri.query().unwrap_or_default();
    let header_bytes: usize = parts.headers.iter().map(|(n, v)| n.as_str().len() + v.len()).sum();
    let size = parts.uri.path().len() + query.len() + header_bytes;
    if size > HEAD_BYTES_MAX || parts.headers.len() > HEADERS_MAX {
        return Err(Error::new(ErrorKind::TooLarge, "The request head is too large"));
    }
    let mut headers = Vec::new();
    for (name, value) in &parts.headers {
        let value = str::from_utf8(value.as_bytes())
            .map_err(|_| invalid_argument(format!("The header {name:?} is not valid")))?;
        if !fields::is_transport(name.as_str()) {
            headers.push((name.as_str().to_owned(), value.trim_ascii().to_owned()));
        }
    }
    let known =
        (parts.method.is_safe() && !query.is_empty()).then(|| ignored::remove_unknown(query));
    let mut parameters = uri::parse_query(known.as_deref().unwrap_or(query))?;
    // Some SDKs add the operation's name.
    parameters.remove("x-id");
    Ok((parameters, headers))
}

fn take_copy_source(headers: &mut Vec<(String, String)>) -> Result<Option<CopySource>, Error> {
    let sources: Vec<_> = headers.extract_if(.., |(name, _)| name == "x-amz-copy-source").collect();
    match sources.as_slice() {
        [] => Ok(None),
        [(_, value)] => CopySource::parse(value).map(Some),
        _ => Err(invalid_argument("The copy source is specified more than once")),
    }
}
