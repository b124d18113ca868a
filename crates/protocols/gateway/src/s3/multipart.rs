//! Verifies the checksums of multipart uploads, which most stores ignore.
//!
//! # Completion
//!
//! The checksum of an object follows from the checksums and sizes of its parts. A [`Completion`]
//! takes those from the [`VerifiedParts`] of this gateway, and otherwise from `ListParts`. If
//! another gateway verified a part and the store does not list its checksum, the value in the
//! request is used.
//!
//! # Garage
//!
//! Garage crashes if a part lacks the checksum that its upload was created with, and reveals an
//! upload's algorithm only in the list of its parts. Each new upload therefore gets a
//! [placeholder](Forward::placeholder_request) with a number that clients cannot use. A part is
//! forwarded only if it [has the algorithm](check_part) of a listed one.
//!
//! # `MinIO`
//!
//! `MinIO` crashes if the marker of `ListParts` is the number of the last part. It therefore never
//! gets a marker: it lists all parts, and the gateway selects the page.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode, header::ETAG};

use super::{
    bucket::document,
    checksums::{ALGORITHM, TYPE},
    document::Document,
    error::{bad_request, invalid_argument, malformed_xml, no_such_upload},
    forward::{Forward, unbuildable, unexpected_response},
    head::Head,
    operation::Operation,
    profile::Profile,
    uri::{Fields, encode_target},
    xml::Element,
};
use crate::{
    Error, ErrorKind,
    payload::{Algorithm, Checksum},
};

/// Maximum number of parts in an upload.
const PARTS_MAX: usize = 10_000;
/// Maximum number of `ListParts` pages that are read for one completion. A page has 1,000 parts.
const PAGES_MAX: usize = 12;
/// Maximum number of parts that a gateway remembers. They take about 10 MB.
const VERIFIED_PARTS_MAX: usize = 65_536;
const PLACEHOLDER_NUMBER: &str = "10001";
const PLACEHOLDER_CONTENT: &[u8] = b"-";

/// The size and checksum of a part, according to a source other than the client.
#[derive(Clone, Debug)]
struct PartFacts {
    size: u64,
    checksum: Option<Checksum>,
    /// False if the part could have a checksum that the store does not list.
    is_complete: bool,
}

/// The parts that were most recently uploaded through this gateway.
#[derive(Debug, Default)]
pub struct VerifiedParts {
    recent: BTreeMap<Vec<u8>, PartFacts>,
    older: BTreeMap<Vec<u8>, PartFacts>,
}

/// Returns a fixed-size identifier for one version of a part. Only `etag` can have a line break.
fn part_id(head: &Head, number: &str, etag: &str) -> Vec<u8> {
    let fields = [head.bucket(), head.key(), head.value("uploadId"), Some(number), Some(etag)];
    digest(&SHA256, fields.map(Option::unwrap_or_default).join("\n").as_bytes()).as_ref().to_vec()
}

impl VerifiedParts {
    /// Records a successful upload, if it is a part. `response` has the upstream's headers.
    pub fn insert(
        &mut self,
        upload: &Forward,
        response: &HeaderMap,
        size: u64,
        checksum: Option<Checksum>,
    ) {
        let etag = response.get(ETAG).and_then(|etag| etag.to_str().ok());
        let Some((number, etag)) = upload.head.value("partNumber").zip(etag) else { return };
        if self.recent.len() >= VERIFIED_PARTS_MAX / 2 {
            self.older = std::mem::take(&mut self.recent);
        }
        let id = part_id(&upload.head, number, etag.trim_matches('"'));
        self.recent.insert(id, PartFacts { size, checksum, is_complete: true });
    }

    fn get(&self, id: &[u8]) -> Option<&PartFacts> {
        self.recent.get(id).or_else(|| self.older.get(id))
    }
}

/// Returns the checksum in a `Part` element.
fn checksum_of(part: &Element) -> Result<Option<Checksum>, Error> {
    let fields = part.children.iter().filter(|field| !field.text.is_empty());
    let mut found = fields.filter_map(|f| Some((f.name.strip_prefix("Checksum")?, &f.text)));
    let Some((name, value)) = found.next() else { return Ok(None) };
    if found.next().is_some() {
        return Err(bad_request("InvalidPart", "A part has more than one checksum"));
    }
    Ok(Some(Checksum { algorithm: Algorithm::parse(name)?, value: value.clone() }))
}

fn number_of(part: &Element) -> Option<u16> {
    part.field("PartNumber")?.trim_ascii().parse().ok()
}

fn etag_of(part: &Element) -> &str {
    part.field("ETag").unwrap_or_default().trim_matches('"')
}

fn listing(response: &Response<Bytes>) -> Result<Element, Error> {
    if response.status() == StatusCode::NOT_FOUND {
        return Err(no_such_upload());
    }
    document(response, "ListPartsResult")
}

/// Starts a request for the upload of `head`, with its customer-provided key. Without that key,
/// Garage hides checksums.
fn upload_request(head: &Head, method: Method, query: &[(&str, &str)]) -> http::request::Builder {
    let query: Fields = query.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let target = encode_target(head.bucket(), head.key(), &query);
    let is_key = |name: &str| name.starts_with("x-amz-server-side-encryption-customer-");
    let headers = head.headers.iter().filter(|(name, _)| is_key(name));
    headers.fold(Request::builder().method(method).uri(target), |request, (name, value)| {
        request.header(name, value.as_bytes())
    })
}

fn list_request(head: &Head, size: &str, marker: Option<&str>) -> Result<Request<Bytes>, Error> {
    let id = head.value("uploadId").ok_or_else(no_such_upload)?;
    let mut query = vec![("uploadId", id), ("max-parts", size)];
    query.extend(marker.map(|marker| ("part-number-marker", marker)));
    upload_request(head, Method::GET, &query).body(Bytes::new()).map_err(unbuildable)
}

/// Checks a part's algorithm against the response to [`Forward::part_check`].
pub fn check_part(response: &Response<Bytes>, algorithm: Option<Algorithm>) -> Result<(), Error> {
    let listing = listing(response)?;
    // The upload is still being created, or was not created through a gateway.
    let part = listing.all("Part").next().ok_or_else(no_such_upload)?;
    match checksum_of(part)? {
        Some(expected) if Some(expected.algorithm) != algorithm => {
            let message = format!(
                "Checksum Type mismatch occurred, expected checksum Type: {}, actual checksum \
                 Type: {}",
                expected.algorithm.name(),
                algorithm.map_or("null", Algorithm::name)
            );
            Err(Error::new(ErrorKind::InvalidRequest, message))
        }
        _ => Ok(()),
    }
}

impl Forward {
    /// Returns the request that must follow a successful response to `CreateMultipartUpload`.
    pub fn placeholder_request(
        &self,
        created: &Response<Bytes>,
    ) -> Result<Option<Request<Bytes>>, Error> {
        if self.head.profile != Profile::Garage || !created.status().is_success() {
            return Ok(None);
        }
        let result = document(created, "InitiateMultipartUploadResult")?;
        let id = result.field("UploadId").ok_or_else(unexpected_response)?;
        let query = [("uploadId", id), ("partNumber", PLACEHOLDER_NUMBER)];
        let mut request = upload_request(&self.head, Method::PUT, &query);
        if let Some(algorithm) = self.head.value(ALGORITHM).map(Algorithm::parse).transpose()? {
            request = request.header(algorithm.header(), algorithm.compute(PLACEHOLDER_CONTENT));
        }
        request.body(Bytes::from_static(PLACEHOLDER_CONTENT)).map(Some).map_err(unbuildable)
    }

    /// Removes the placeholder from a response to `ListParts`.
    pub(super) fn hide_placeholder(&self, body: Bytes) -> Option<Bytes> {
        let number = format!("<PartNumber>{PLACEHOLDER_NUMBER}</PartNumber>");
        let found = str::from_utf8(&body).ok()?.split_once(&number);
        let Some((before, after)) = found.filter(|_| self.head.profile == Profile::Garage) else {
            return Some(body);
        };
        Some([before.rsplit_once("<Part>")?.0, after.split_once("</Part>")?.1].concat().into())
    }

    /// Returns whether the gateway applies the marker and the limit of `ListParts`.
    pub(super) fn pages_parts(&self) -> bool {
        (self.head.profile, self.head.operation) == (Profile::Minio, Operation::ListParts)
    }

    /// Returns the parameters without the marker and the limit, if the gateway applies those.
    pub(super) fn unpaged_parameters(&self) -> Option<Fields> {
        let id = self.head.value("uploadId").filter(|_| self.pages_parts())?;
        Some([("uploadId".into(), id.into())].into())
    }

    /// Returns the requested page of a listing of all parts.
    pub(super) fn page_of_parts(&self, body: &[u8]) -> Option<Bytes> {
        let parameter =
            |name, default| self.head.value(name).map_or(Some(default), |n| n.parse().ok());
        let (marker, limit) =
            (parameter("part-number-marker", 0)?, parameter("max-parts", PARTS_MAX)?);
        let mut listing = Element::parse(body, "ListPartsResult")?;
        let number = |part: &Element| number_of(part).map_or(0, usize::from);
        let parts = listing.children.extract_if(.., |child| child.name == "Part");
        let mut parts: Vec<_> = parts.filter(|part| number(part) > marker).collect();
        // An empty page must end the listing, because it does not advance the marker.
        let is_truncated = limit > 0 && parts.len() > limit;
        parts.truncate(limit);
        for child in &mut listing.children {
            child.text = match child.name.as_str() {
                "PartNumberMarker" => marker.to_string(),
                "NextPartNumberMarker" => parts.last().map_or(0, number).to_string(),
                "MaxParts" => limit.to_string(),
                "IsTruncated" => is_truncated.to_string(),
                _ => continue,
            };
        }
        listing.children.extend(parts);
        Some(listing.to_document())
    }

    /// Returns the request whose response [`check_part`] must accept before this one is forwarded.
    pub fn part_check(&self) -> Result<Option<Request<Bytes>>, Error> {
        let head = &self.head;
        let applies = (head.profile, head.operation) == (Profile::Garage, Operation::UploadPart);
        applies.then(|| list_request(head, "1", None)).transpose()
    }

    /// Returns the check for a `CompleteMultipartUpload` that has a checksum or the object's size.
    pub fn completion(&mut self) -> Result<Option<Completion>, Error> {
        let head = &self.head;
        let (Document::Xml(root), Operation::CompleteMultipartUpload) =
            (&mut self.document, head.operation)
        else {
            return Ok(None);
        };
        let is_checksum = |name: &str| name.starts_with("x-amz-checksum-") && name != TYPE;
        let mut checksums = head.retained.iter().filter(|(name, _)| is_checksum(name));
        let checksum = match (checksums.next(), checksums.next()) {
            (None, _) => None,
            (Some((name, value)), None) => {
                Some(Checksum { algorithm: Algorithm::for_header(name)?, value: value.clone() })
            }
            _ => return Err(invalid_argument("The request has more than one checksum header")),
        };
        let size = head.value("x-amz-mp-object-size").map(str::parse).transpose();
        let size = size.map_err(|_| invalid_argument("x-amz-mp-object-size is not a number"))?;
        let has_claims = root.children.iter().any(|part| checksum_of(part) != Ok(None));
        let is_needed = checksum.is_some() || size.is_some() || has_claims;
        let parts = is_needed.then(|| named_parts(head, root)).transpose()?;
        // Only MinIO needs them. Garage rejects them if the upload has no algorithm.
        if head.profile != Profile::Minio {
            for part in &mut root.children {
                part.children.retain(|field| !field.name.starts_with("Checksum"));
            }
        }
        let head = head.clone();
        Ok(parts.map(|parts| Completion { head, checksum, size, parts, pages: 0, marker: None }))
    }
}

/// Returns the parts in the body of `CompleteMultipartUpload`, by number.
fn named_parts(head: &Head, root: &Element) -> Result<BTreeMap<u16, Part>, Error> {
    let mut parts = BTreeMap::new();
    for element in &root.children {
        let number = number_of(element).ok_or_else(malformed_xml)?;
        if parts.last_key_value().is_some_and(|(last, _)| *last >= number) {
            let message = "The list of parts was not in ascending order.";
            return Err(bad_request("InvalidPartOrder", message));
        }
        let (etag, claimed) = (etag_of(element).to_owned(), checksum_of(element)?);
        let id = part_id(head, &number.to_string(), &etag);
        parts.insert(number, Part { id, etag, claimed, facts: None });
    }
    if (1..=PARTS_MAX).contains(&parts.len()) { Ok(parts) } else { Err(malformed_xml()) }
}

/// A part that a completion names.
#[derive(Debug)]
struct Part {
    id: Vec<u8>,
    etag: String,
    /// The checksum in the request.
    claimed: Option<Checksum>,
    facts: Option<PartFacts>,
}

/// The verification of a `CompleteMultipartUpload`.
///
/// Call [`Self::recall`], then pass the response of each [`Self::request`] to [`Self::read`], and
/// finally call [`Self::verify`].
#[derive(Debug)]
pub struct Completion {
    head: Head,
    checksum: Option<Checksum>,
    size: Option<u64>,
    parts: BTreeMap<u16, Part>,
    pages: usize,
    /// The position of the next page, if there is one after the first.
    marker: Option<String>,
}

impl Completion {
    /// Adds the parts that this gateway has verified.
    pub fn recall(&mut self, verified: &VerifiedParts) {
        for part in self.parts.values_mut() {
            part.facts = verified.get(&part.id).cloned();
        }
    }

    /// Returns the next `ListParts` request, or `None` if no more is needed.
    pub fn request(&self) -> Result<Option<Request<Bytes>>, Error> {
        let has_page = self.pages == 0 || (self.marker.is_some() && self.pages < PAGES_MAX);
        let is_needed = has_page && self.parts.values().any(|part| part.facts.is_none());
        let size = if self.head.profile == Profile::Minio { "10000" } else { "1000" };
        is_needed.then(|| list_request(&self.head, size, self.marker.as_deref())).transpose()
    }

    /// Adds the parts in a response to [`Self::request`].
    pub fn read(&mut self, response: &Response<Bytes>) -> Result<(), Error> {
        let listing = listing(response)?;
        for listed in listing.all("Part") {
            let part = number_of(listed).and_then(|number| self.parts.get_mut(&number));
            // SeaweedFS also lists the earlier uploads of a part.
            let Some(part) = part.filter(|part| part.etag == etag_of(listed)) else { continue };
            let size = listed.field("Size").and_then(|size| size.parse().ok());
            let (size, checksum) = (size.ok_or_else(unexpected_response)?, checksum_of(listed)?);
            let is_complete = checksum.is_some();
            part.facts.get_or_insert(PartFacts { size, checksum, is_complete });
        }
        let marker = listing.field("NextPartNumberMarker").map(str::to_owned);
        self.marker = marker.filter(|_| listing.field("IsTruncated") == Some("true"));
        self.pages += 1;
        Ok(())
    }

    /// Compares the request's checksums and size with those of the parts.
    pub fn verify(self) -> Result<(), Error> {
        let mut parts = Vec::new();
        for (number, Part { claimed, facts, .. }) in self.parts {
            let invalid = |problem| bad_request("InvalidPart", format!("Part {number} {problem}"));
            let facts = facts.ok_or_else(|| invalid("was not uploaded with this entity tag"))?;
            if facts.is_complete && claimed.is_some() && claimed != facts.checksum {
                return Err(invalid("was not uploaded with this checksum"));
            }
            parts.push((facts.checksum.or(claimed), facts.size));
        }
        let total = parts.iter().fold(0, |total: u64, (_, size)| total.saturating_add(*size));
        if let Some(size) = self.size.filter(|size| *size != total) {
            let message =
                format!("x-amz-mp-object-size is {size}, but the parts have {total} bytes");
            return Err(Error::new(ErrorKind::InvalidRequest, message));
        }
        self.checksum.map_or(Ok(()), |found| verify_object(&found, self.head.value(TYPE), &parts))
    }
}

/// Checks an object's checksum, given each part's checksum and size. Without a `kind`, it can be
/// of either type, because only some stores report the type that the upload was created with.
fn verify_object(
    Checksum { algorithm, value }: &Checksum,
    kind: Option<&str>,
    parts: &[(Option<Checksum>, u64)],
) -> Result<(), Error> {
    let name = algorithm.name();
    let decode = |(checksum, size): &(Option<Checksum>, u64)| {
        let checksum = checksum.as_ref().filter(|checksum| checksum.algorithm == *algorithm)?;
        Some((STANDARD.decode(&checksum.value).ok()?, *size))
    };
    let parts: Vec<_> = parts.iter().map(decode).collect::<Option<_>>().ok_or_else(|| {
        let message = format!(
            "The object's {name} checksum cannot be verified. Upload each part with a {name} \
             checksum, and include it in the list of parts."
        );
        Error::new(ErrorKind::InvalidRequest, message)
    })?;
    let is_composite = || {
        let joined: Vec<u8> = parts.iter().flat_map(|(bytes, _)| bytes).copied().collect();
        let suffix = format!("-{}", parts.len());
        value.strip_suffix(&suffix).unwrap_or(value) == algorithm.compute(&joined)
    };
    let is_full = || {
        let parts = parts.iter().map(|(bytes, size)| (bytes.as_slice(), *size));
        algorithm.combine(parts).as_ref() == Some(value)
    };
    if (kind != Some("FULL_OBJECT") && is_composite()) || (kind != Some("COMPOSITE") && is_full()) {
        return Ok(());
    }
    let message = format!("The {name} you specified did not match the calculated checksum.");
    Err(Error::new(ErrorKind::BadDigest, message))
}
