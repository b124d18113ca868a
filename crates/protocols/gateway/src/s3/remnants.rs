//! Removal of the state that an upstream keeps after a bucket is deleted.
//!
//! A new bucket with the same name would inherit it: a lifecycle rule that destroys the new owner's
//! objects, or uploads that contain the previous owner's data.

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};

use super::{
    bucket::{document, request},
    forward::unexpected_response,
    profile::Profile,
};
use crate::Error;

/// Returns the request that deletes an inherited configuration.
pub fn reset_request(profile: Profile, bucket: &str) -> Result<Option<Request<Bytes>>, Error> {
    let selector = match profile {
        Profile::SeaweedFs => "lifecycle",
        Profile::Moto => "tagging",
        _ => return Ok(None),
    };
    request(Method::DELETE, Some(bucket), None, &[(selector, "")]).map(Some)
}

/// Returns the request for [`abort_requests`], if multipart uploads can be inherited.
pub fn uploads_request(profile: Profile, bucket: &str) -> Result<Option<Request<Bytes>>, Error> {
    let list = || request(Method::GET, Some(bucket), None, &[("uploads", "")]);
    profile.may_be_minio().then(list).transpose()
}

/// Returns a request to abort each upload in a complete listing.
pub fn abort_requests(
    bucket: &str,
    listing: &Response<Bytes>,
) -> Result<Vec<Request<Bytes>>, Error> {
    // Some stores report an error if there are no uploads, or if they cannot list them.
    if matches!(listing.status(), StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED) {
        return Ok(Vec::new());
    }
    let listing = document(listing, "ListMultipartUploadsResult")?;
    if listing.field("IsTruncated") == Some("true") {
        return Err(unexpected_response());
    }
    let mut requests = Vec::new();
    for upload in listing.all("Upload") {
        let fields = upload.field("Key").filter(|key| !key.is_empty());
        let (key, id) = fields.zip(upload.field("UploadId")).ok_or_else(unexpected_response)?;
        requests.push(request(Method::DELETE, Some(bucket), Some(key), &[("uploadId", id)])?);
    }
    Ok(requests)
}

/// Checks the status of a request that removes something.
pub fn require_removed(status: StatusCode) -> Result<(), Error> {
    let is_removed = status.is_success() || status == StatusCode::NOT_FOUND;
    if is_removed { Ok(()) } else { Err(unexpected_response()) }
}
