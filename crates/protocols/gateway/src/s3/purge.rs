//! The upstream requests that empty a bucket, so that an operator can delete it.

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};

use super::{
    bucket::{document, request},
    forward::unexpected_response,
    operation::Feature,
    profile::Profile,
};
use crate::Error;

/// Returns the requests that list the first page of a bucket's versions and of its objects.
pub fn list_requests(profile: Profile, bucket: &str) -> Result<Vec<Request<Bytes>>, Error> {
    let versions = profile.has(Feature::Versioning).then_some(("versions", ""));
    let selectors = [versions, Some(("list-type", "2"))];
    let list = |selector| request(Method::GET, Some(bucket), None, &[selector]);
    selectors.into_iter().flatten().map(list).collect()
}

/// Returns the request that lists the first page of a bucket's multipart uploads.
pub fn uploads_request(bucket: &str) -> Result<Request<Bytes>, Error> {
    request(Method::GET, Some(bucket), None, &[("uploads", "")])
}

/// Returns a request to delete each entry in a listing of objects, versions or uploads.
///
/// # Errors
/// The response is not a listing, or has a key that the upstream could resolve to another path.
pub fn delete_requests(
    profile: Profile,
    bucket: &str,
    listing: &Response<Bytes>,
) -> Result<Vec<Request<Bytes>>, Error> {
    // Some stores report an error if there are no uploads, or if they cannot list them.
    if matches!(listing.status(), StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED) {
        return Ok(Vec::new());
    }
    let listing = ["ListMultipartUploadsResult", "ListVersionsResult", "ListBucketResult"]
        .into_iter()
        .find_map(|root| document(listing, root).ok())
        .ok_or_else(unexpected_response)?;
    let mut requests = Vec::new();
    // In reverse order, a directory marker comes after the objects in its directory.
    for entry in listing.children.iter().rev() {
        let field = |name| entry.field(name).ok_or_else(unexpected_response);
        let id = match entry.name.as_str() {
            "Upload" => Some(("uploadId", field("UploadId")?)),
            "Version" | "DeleteMarker" => Some(("versionId", field("VersionId")?)),
            "Contents" => None,
            _ => continue,
        };
        let key = field("Key")?;
        profile.check_key_or_marker(key)?;
        requests.push(request(Method::DELETE, Some(bucket), Some(key), id.as_slice())?);
    }
    Ok(requests)
}
