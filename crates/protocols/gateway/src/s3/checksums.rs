//! Passes verified checksums to the stores that keep them, and corrects those that they return.

use http::{HeaderMap, HeaderValue, header::ETAG};

use super::{forward::Forward, operation::Operation, profile::Profile};
use crate::payload::{Algorithm, Encoder, Framing};

pub(super) const ALGORITHM: &str = "x-amz-checksum-algorithm";
pub(super) const TYPE: &str = "x-amz-checksum-type";
/// Marks an object on Garage whose checksum is not composite. Garage does not report the type.
const FULL_OBJECT_MARK: &str = "x-amz-meta-tidegate-full-object-checksum";

/// Returns the `-N` at the end of a multipart object's entity tag.
fn part_count(etag: &str) -> Option<&str> {
    let (_, rest) = etag.split_at_checked(etag.find('-')?)?;
    Some(rest.split(['"', '&']).next().unwrap_or(rest))
}

impl Forward {
    /// Describes a streamed body in the upstream request's `headers`, and returns its encoder.
    pub fn encoder(&self, framing: &Framing, headers: &mut HeaderMap) -> Encoder {
        let (profile, operation) = (self.head.profile, self.head.operation);
        // moto ignores a checksum without this header.
        if let Some(algorithm) = framing.algorithm
            && (profile, operation) == (Profile::Moto, Operation::PutObject)
        {
            let name = HeaderValue::from_static(algorithm.name());
            headers.insert("x-amz-sdk-checksum-algorithm", name);
        }
        Encoder::new(framing, profile.stores_trailer(operation), headers)
    }

    /// Records the type of a new multipart upload's checksum, for [`Self::correct_checksum`].
    pub fn mark_checksum_type(&self, headers: &mut HeaderMap) {
        if self.head.profile == Profile::Garage && self.head.value(TYPE) == Some("FULL_OBJECT") {
            headers.insert(FULL_OBJECT_MARK, HeaderValue::from_static("true"));
        }
    }

    /// Corrects the response of a read, whose checksum an SDK compares with the body.
    ///
    /// Garage returns a composite checksum without the suffix `-N` that tells an SDK to skip that
    /// comparison. Garage and rclone can also return the object's checksum for a range.
    pub fn correct_checksum(&self, headers: &mut HeaderMap) {
        let head = &self.head;
        if !matches!(head.profile, Profile::Garage | Profile::Rclone) {
            return;
        }
        let is_marked = headers.remove(FULL_OBJECT_MARK).is_some();
        let found = headers.keys().find_map(|name| Algorithm::for_header(name.as_str()).ok());
        let Some(algorithm) = found else { return };
        if head.value("range").is_some() || head.value("partNumber").is_some() {
            headers.remove(algorithm.header());
            return;
        }
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let is_full = is_marked || algorithm == Algorithm::Crc64Nvme;
        let suffix = text(ETAG.as_str()).and_then(part_count).filter(|_| !is_full);
        let value = text(algorithm.header()).filter(|value| !value.contains('-'));
        let corrected = value.zip(suffix).map(|(value, suffix)| format!("{value}{suffix}"));
        let kind = if suffix.is_some() { "COMPOSITE" } else { "FULL_OBJECT" };
        if let Some(value) = corrected.and_then(|value| HeaderValue::try_from(value).ok()) {
            headers.insert(algorithm.header(), value);
        }
        headers.entry(TYPE).or_insert(HeaderValue::from_static(kind));
    }

    /// Returns Garage's response to `CompleteMultipartUpload` with the same correction, and with
    /// the name of the CRC64NVME element spelled correctly. Returns `None` for other responses.
    pub fn correct_completion(&self, body: &[u8]) -> Option<String> {
        let text = str::from_utf8(body).ok().filter(|_| self.head.profile == Profile::Garage)?;
        if !text.contains("<ChecksumType>COMPOSITE<") {
            return Some(text.replace("ChecksumCR64NVME>", "ChecksumCRC64NVME>"));
        }
        let suffix = part_count(text.split_once("<ETag>")?.1.split_once('<')?.0)?;
        // Each of these checksums ends with Base64 padding.
        Some(text.replace("=</Checksum", &format!("={suffix}</Checksum")))
    }
}
