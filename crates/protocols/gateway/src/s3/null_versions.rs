//! Serves `ListObjectVersions` with `ListObjects`, for an upstream that has no versions.
//!
//! In a bucket that was never versioned, AWS lists each object with the version ID `null`. Tools
//! such as Terraform rely on that to empty a bucket.

use bytes::Bytes;

use super::{uri::Fields, xml::Element};

/// Converts the parameters of `ListObjectVersions` to those of `ListObjects`.
pub(super) fn parameters(requested: &Fields) -> Fields {
    let convert = |(name, value): (&String, &String)| match name.as_str() {
        "versions" | "version-id-marker" => None,
        "key-marker" => Some(("marker".to_owned(), value.clone())),
        _ => Some((name.clone(), value.clone())),
    };
    requested.iter().filter_map(convert).collect()
}

/// Converts a `ListObjects` response. Returns `None` if it is malformed.
pub(super) fn listing(body: &[u8]) -> Option<Bytes> {
    let mut listing = Element::parse(body, "ListBucketResult")?;
    if listing.field("IsTruncated") == Some("true") {
        // A listing without a delimiter need not have a `NextMarker`.
        let last_key = || listing.all("Contents").last()?.field("Key");
        let marker = Element::new("NextKeyMarker", listing.field("NextMarker").or_else(last_key)?);
        listing.children.extend([marker, Element::new("NextVersionIdMarker", "null")]);
    }
    listing.name = "ListVersionsResult".into();
    // Garage repeats a common prefix that contains the marker.
    let marker = listing.field("Marker").unwrap_or_default().to_owned();
    listing.children.retain(|child| match child.name.as_str() {
        "CommonPrefixes" => child.field("Prefix").is_some_and(|prefix| !marker.starts_with(prefix)),
        // The Go SDK of MinIO rejects an element that a listing of versions does not have.
        name => !matches!(name, "KeyCount" | "NextMarker"),
    });
    for child in &mut listing.children {
        if child.name == "Marker" {
            child.name = "KeyMarker".into();
        } else if child.name == "Contents" {
            child.name = "Version".into();
            child.children.push(Element::new("VersionId", "null"));
            child.children.push(Element::new("IsLatest", "true"));
        }
    }
    Some(listing.to_document())
}
