//! Requests to the upstream for the tags of a bucket or object.

use http::StatusCode;
use tidegate_base::ArnRef;

use super::Values;
use crate::{Permission, s3};

/// The pattern of the keys that contain an object's tags.
pub const OBJECT_TAGS: &str = "s3:existingobjecttag/*";

/// The error codes for a bucket or object that does not exist or has no tags.
const NOT_FOUND: [&str; 6] = [
    // S3's response for a delete marker.
    "MethodNotAllowed",
    "NoSuchBucket",
    "NoSuchKey",
    "NoSuchTagSet",
    "NoSuchVersion",
    "NotFound",
];

/// A look-up of tags. Look-ups are equal if they have the same result.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TagLookup {
    /// The permission has no resource, and so no tags.
    NoResource,
    /// A `GetBucketTagging` or `GetObjectTagging` request. Pass its response to [`Self::read`].
    Get {
        /// The bucket's name.
        bucket: String,
        /// The request's path and query.
        target: String,
    },
}

impl TagLookup {
    /// Returns the look-up for an entry of [`unknown`](super::PermissionKeys::unknown), or `None`
    /// if the upstream's S3 cannot be asked for it.
    pub fn new(permission: &Permission, pattern: &str, profile: s3::Profile) -> Option<Self> {
        if is_resource_tag(pattern) && !permission.has_resource() {
            return Some(Self::NoResource);
        }
        let arn = ArnRef::parse(&permission.resource).filter(|arn| arn.service == "s3")?;
        let (bucket, key) = arn.resource.split_once('/').unwrap_or((arn.resource, ""));
        let version = permission.context.get("s3:versionid").and_then(|all| all.first());
        let object = match pattern {
            _ if is_resource_tag(pattern) => None,
            _ if version.is_none() && permission.action.contains("Version") => return None,
            OBJECT_TAGS => Some((key, version.map(String::as_str))),
            _ => return None,
        };
        let target = s3::tagging_target(profile, bucket, object)?;
        Some(Self::Get { bucket: bucket.to_owned(), target })
    }

    /// Returns the tags in a response, or `None` if they remain unknown. A bucket or object that
    /// does not exist has no tags.
    pub fn read(status: StatusCode, body: &[u8]) -> Option<Values> {
        let text = str::from_utf8(body).ok()?;
        if status == StatusCode::OK {
            return from_xml(text);
        }
        let is_missing = NOT_FOUND.contains(&error_code(text)?.as_str());
        (is_missing && status.is_client_error()).then(Values::new)
    }
}

/// Returns whether the keys of `pattern` contain the tags of a resource other than an object.
pub fn is_resource_tag(pattern: &str) -> bool {
    pattern.ends_with(":resourcetag/*") || pattern == "s3:buckettag/*"
}

/// Returns the code of an XML error response.
pub fn error_code(text: &str) -> Option<String> {
    let document = roxmltree::Document::parse(text).ok()?;
    let code = document.descendants().find(|node| node.tag_name().name() == "Code")?;
    code.text().map(str::to_owned)
}

/// Reads the tags in a response of S3, or in one of SNS, which has the same structure.
pub fn from_xml(text: &str) -> Option<Values> {
    let document = roxmltree::Document::parse(text).ok()?;
    let root = document.root_element();
    if !matches!(root.tag_name().name(), "Tagging" | "ListTagsForResourceResponse") {
        return None;
    }
    let tags = root.descendants().filter(|node| matches!(node.tag_name().name(), "Tag" | "member"));
    tags.map(|tag| {
        let field = |name: &str| {
            let child = tag.children().find(|child| child.tag_name().name() == name)?;
            Some(child.text().unwrap_or_default().to_owned())
        };
        Some((field("Key")?, vec![field("Value").unwrap_or_default()]))
    })
    .collect()
}
