//! The upstream requests that creating, deleting and adopting a bucket depend on (ADR 30).

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};

use super::{
    forward::{unbuildable, unexpected_response},
    profile::Profile,
    uri::{Fields, encode_target},
    xml::Element,
};
use crate::{Error, ErrorKind};

/// The region of a bucket without a location constraint.
pub const DEFAULT_REGION: &str = "us-east-1";
/// The root element of a `ListBuckets` response.
const LISTING: &str = "ListAllMyBucketsResult";

/// Builds a request without a body.
pub(super) fn request(
    method: Method,
    bucket: Option<&str>,
    key: Option<&str>,
    query: &[(&str, &str)],
) -> Result<Request<Bytes>, Error> {
    let query: Fields = query.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let request = Request::builder().method(method).uri(encode_target(bucket, key, &query));
    request.body(Bytes::new()).map_err(unbuildable)
}

/// Returns the root element of a successful response.
pub(super) fn document(response: &Response<Bytes>, root: &str) -> Result<Element, Error> {
    let root = Element::parse(response.body(), root);
    root.filter(|_| response.status() == StatusCode::OK).ok_or_else(unexpected_response)
}

/// Checks that the gateway can serve a bucket with this name.
pub fn check_name(profile: Profile, name: &str) -> Result<(), Error> {
    profile.check_bucket(name)
}

/// Returns the request for [`names`].
pub fn list_request() -> Result<Request<Bytes>, Error> {
    request(Method::GET, None, None, &[])
}

/// Returns a request for [`names`] that start with `prefix`.
pub fn prefix_request(prefix: &str) -> Result<Request<Bytes>, Error> {
    request(Method::GET, None, None, &[("prefix", prefix)])
}

/// Returns a `ListBuckets` body with the buckets of two successful responses.
pub fn merge_listings(first: &Response<Bytes>, second: &Response<Bytes>) -> Result<Bytes, Error> {
    let mut listing = document(first, LISTING)?;
    listing.children.extend(document(second, LISTING)?.children);
    Ok(listing.to_document())
}

/// Returns a `ListBuckets` response with these names and creation dates.
pub fn listing(buckets: &[(&str, &str)]) -> Response<Bytes> {
    let buckets = buckets.iter().map(|&(name, date)| {
        Element::with_fields("Bucket", [("Name", name), ("CreationDate", date)])
    });
    Element::with_children(LISTING, [Element::with_children("Buckets", buckets)]).to_response()
}

/// Returns the sorted names in a `ListBuckets` response.
pub fn names(response: &Response<Bytes>) -> Result<Vec<String>, Error> {
    let listing = document(response, LISTING)?;
    let buckets = listing.all("Buckets").flat_map(|buckets| buckets.all("Bucket"));
    let mut names: Vec<String> = buckets.filter_map(|b| Some(b.field("Name")?.into())).collect();
    names.sort_unstable();
    Ok(names)
}

/// Returns the request that reads a bucket's setting, such as `policy`.
pub fn setting_request(bucket: &str, selector: &str) -> Result<Request<Bytes>, Error> {
    request(Method::GET, Some(bucket), None, &[(selector, "")])
}

/// Returns whether a bucket has a setting, given the response to [`setting_request`].
/// `root` names the setting's XML root element. Returns `None` if the response is inconclusive.
pub fn is_configured(response: &Response<Bytes>, root: &str) -> Option<bool> {
    if response.status() == StatusCode::OK {
        return Some(!Element::parse(response.body(), root)?.children.is_empty());
    }
    let error = Element::parse(response.body(), "Error")?;
    (error.field("Code")?.strip_suffix("NotFoundError") == Some(root)).then_some(false)
}

/// Returns the request for [`exists`].
pub fn head_request(bucket: &str) -> Result<Request<Bytes>, Error> {
    request(Method::HEAD, Some(bucket), None, &[])
}

/// Interprets the status of `HeadBucket`. Only 404 proves that the name is unused.
pub fn exists(status: StatusCode) -> Result<bool, Error> {
    match status {
        StatusCode::OK => Ok(true),
        StatusCode::NOT_FOUND => Ok(false),
        _ => {
            let message = format!("The upstream answered HeadBucket with status {status}");
            Err(Error::new(ErrorKind::Unavailable, message))
        }
    }
}

/// Returns whether the bucket exists after this response to `CreateBucket`.
pub fn was_created(response: &Response<Bytes>) -> bool {
    let is_duplicate = |error: Element| {
        matches!(error.field("Code"), Some("BucketAlreadyExists" | "BucketAlreadyOwnedByYou"))
    };
    response.status().is_success()
        || Element::parse(response.body(), "Error").is_some_and(is_duplicate)
}

/// Returns a `DeleteBucket` request.
pub fn delete_request(bucket: &str) -> Result<Request<Bytes>, Error> {
    request(Method::DELETE, Some(bucket), None, &[])
}

/// Returns the request for [`require_empty`], if the upstream could delete a bucket together with
/// its objects. `s3:DeleteBucket` does not permit that.
pub fn contents_request(profile: Profile, bucket: &str) -> Result<Option<Request<Bytes>>, Error> {
    let selector = match profile {
        Profile::SeaweedFs => ("versions", ""),
        Profile::Conservative(seen) if seen.has_versioning() => ("versions", ""),
        // Garage removes only the name if the bucket has another, as it does during a key rotation.
        Profile::Conservative(_) | Profile::Garage => ("list-type", "2"),
        _ => return Ok(None),
    };
    request(Method::GET, Some(bucket), None, &[selector, ("max-keys", "1")]).map(Some)
}

/// Fails with `BucketNotEmpty` unless the listing is empty or the bucket does not exist.
pub fn require_empty(response: &Response<Bytes>) -> Result<(), Error> {
    if response.status() == StatusCode::NOT_FOUND {
        return Ok(());
    }
    let listing = document(response, "ListVersionsResult")
        .or_else(|_| document(response, "ListBucketResult"))?;
    let has_entry =
        ["Contents", "Version", "DeleteMarker"].iter().any(|name| listing.field(name).is_some());
    if has_entry || listing.field("IsTruncated") == Some("true") {
        let message = "The bucket you tried to delete is not empty";
        return Err(Error::service(409, "BucketNotEmpty", message));
    }
    Ok(())
}

/// Returns the error for a name that belongs to another account, or to no account.
pub fn already_exists() -> Error {
    let message = "The requested bucket name is not available. The bucket namespace is shared by \
        all users of the system. Please select a different name and try again.";
    Error::service(409, "BucketAlreadyExists", message)
}

/// Returns the error for a request that conflicts with a concurrent one.
pub fn conflict() -> Error {
    let message = "A conflicting conditional operation is currently in progress against this \
        resource. Please try again.";
    Error::service(409, "OperationAborted", message)
}

/// Returns the response to `CreateBucket`.
pub fn created(bucket: &str) -> Result<Response<Bytes>, Error> {
    Response::builder()
        .header("location", format!("/{bucket}"))
        .body(Bytes::new())
        .map_err(unbuildable)
}

/// Returns the response to `CreateBucket` for a bucket that the account already has. As in AWS, it
/// is an error except in the default region.
pub fn created_again(bucket: &str, region: &str) -> Result<Response<Bytes>, Error> {
    if region == DEFAULT_REGION {
        return created(bucket);
    }
    let message =
        "Your previous request to create the named bucket succeeded and you already own it.";
    Err(Error::service(409, "BucketAlreadyOwnedByYou", message))
}

/// Returns the response to any S3 Control request. Terraform recognizes this error, and then
/// manages a bucket's tags with S3's own operations.
pub fn control_unsupported(request_id: &str) -> Response<Bytes> {
    let message = "The specified method is not allowed against this resource. S3 Control is not \
        supported; use GetBucketTagging and PutBucketTagging for a bucket's tags.";
    let error = Element::with_fields("Error", [("Code", "MethodNotAllowed"), ("Message", message)]);
    let children = [error, Element::new("RequestId", request_id)];
    let mut response = Element::with_children("ErrorResponse", children).to_response();
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response
}
