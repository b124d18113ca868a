//! Request bodies that are read before authorization.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use md5::{Digest, Md5};

use super::{
    acl, cors, encryption,
    error::{bad_request, encode_error, malformed_xml, not_implemented},
    fields::{check_ownership, check_tags, is_timestamp},
    head::Head,
    operation::{BodyKind, Operation},
    uri::Fields,
    xml::Element,
};
use crate::{Error, ErrorKind};

/// Maximum number of keys in `DeleteObjects`.
const OBJECTS_MAX: usize = 1000;
/// The elements that make an entry of `DeleteObjects` conditional.
const DELETE_CONDITIONS: [&str; 3] = ["ETag", "LastModifiedTime", "Size"];

/// A validated request body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Document {
    None,
    /// A bucket policy, which Tidegate validates when it stores it.
    Policy(Bytes),
    Xml(Element),
}

pub(super) fn content_md5(body: &[u8]) -> String {
    STANDARD.encode(Md5::digest(body))
}

impl Document {
    pub(super) fn parse(head: &Head, body: &Bytes) -> Result<Self, Error> {
        let BodyKind::Document { limit } = head.body_kind() else { return Ok(Self::None) };
        if body.len() > limit {
            let message = format!("The request body exceeds {limit} bytes");
            return Err(Error::new(ErrorKind::TooLarge, message));
        }
        if head.value("content-md5").is_some_and(|digest| digest != content_md5(body)) {
            let message = "The Content-MD5 you specified did not match what we received.";
            return Err(Error::new(ErrorKind::BadDigest, message));
        }
        let Some(name) = head.operation.root_element() else {
            return Ok(Self::Policy(body.clone()));
        };
        if head.operation == Operation::CreateBucket && body.is_empty() {
            return Ok(Self::None);
        }
        if head.operation.sets_acl() && body.is_empty() {
            return acl::require_header(head).map(|()| Self::None);
        }
        // Some SDKs name the root element after the shape in the service model.
        let alias = match head.operation {
            Operation::PutObjectLegalHold => Some("ObjectLockLegalHold"),
            Operation::PutObjectRetention => Some("ObjectLockRetention"),
            _ => None,
        };
        let root = Element::parse(body, name).or_else(|| Element::parse(body, alias?));
        let root = Element { name: name.into(), ..root.ok_or_else(malformed_xml)? };
        validate(head, &root)?;
        Ok(Self::Xml(root))
    }

    /// Removes the entries of `DeleteObjects` that cannot be forwarded, and returns their `Error`
    /// elements. No permission is derived from them, so they reach neither a node nor the upstream.
    pub(super) fn take_invalid_objects(&mut self, head: &Head) -> Vec<Element> {
        let (Self::Xml(root), Operation::DeleteObjects) = (self, head.operation) else {
            return Vec::new();
        };
        let mut errors = Vec::new();
        root.children.retain(|child| {
            let result = if child.name == "Object" { check_object(head, child) } else { Ok(()) };
            result.inspect_err(|error| errors.push(object_error(child, error))).is_ok()
        });
        errors
    }

    pub(super) fn root(&self) -> Option<&Element> {
        match self {
            Self::Xml(root) => Some(root),
            Self::None | Self::Policy(_) => None,
        }
    }

    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.root()?.field(name)
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        match self {
            Self::None => Bytes::new(),
            Self::Policy(policy) => policy.clone(),
            Self::Xml(root) => root.to_document(),
        }
    }
}

fn require(is_valid: bool) -> Result<(), Error> {
    if is_valid { Ok(()) } else { Err(malformed_xml()) }
}

/// Enforces the schema of each document that permissions or condition keys are derived from.
fn validate(head: &Head, root: &Element) -> Result<(), Error> {
    match head.operation {
        Operation::PutBucketCors => cors::Rules::parse(&root.to_document()).map(drop),
        Operation::DeleteObjects => validate_delete(root),
        Operation::RestoreObject => validate_restore(root),
        Operation::PutBucketEncryption => encryption::check_configuration(head.profile, root),
        Operation::PutBucketLifecycleConfiguration => require(has_valid_days(root)),
        Operation::PutObjectTagging | Operation::PutBucketTagging => tags(root).map(drop),
        // Terraform recognizes this code, and then sets the tags in a separate request.
        Operation::CreateBucket if root.field("Tags").is_some() => Err(bad_request(
            "UnsupportedArgument",
            "The CreateBucket operation does not support the tags argument. Use PutBucketTagging.",
        )),
        Operation::CreateBucket if !root.has_only_fields(&["LocationConstraint"]) => {
            Err(not_implemented("CreateBucketConfiguration supports only LocationConstraint"))
        }
        Operation::PutObjectLegalHold => require(
            root.has_only_fields(&["Status"]) && matches!(root.field("Status"), Some("ON" | "OFF")),
        ),
        Operation::PutObjectRetention => require(
            root.has_only_fields(&["Mode", "RetainUntilDate"])
                && matches!(root.field("Mode"), None | Some("GOVERNANCE" | "COMPLIANCE"))
                && root.field("RetainUntilDate").is_none_or(is_timestamp),
        ),
        Operation::PutBucketOwnershipControls => {
            let [rule] = root.children.as_slice() else { return Err(malformed_xml()) };
            require(rule.name == "Rule" && rule.has_only_fields(&["ObjectOwnership"]))?;
            check_ownership(head.profile, rule.field("ObjectOwnership").unwrap_or_default())
        }
        _ => Ok(()),
    }
}

/// Returns whether every number of days is a non-negative 32-bit integer, as in S3's API. Garage
/// accepts a larger one, and then crashes whenever it applies the rule.
fn has_valid_days(element: &Element) -> bool {
    if element.name.contains("Days") {
        return element.children.is_empty()
            && element.text.parse::<i32>().is_ok_and(|days| days >= 0);
    }
    element.children.iter().all(has_valid_days)
}

fn validate_delete(root: &Element) -> Result<(), Error> {
    require((1..=OBJECTS_MAX).contains(&root.all("Object").count()))?;
    require(root.all("Quiet").count() <= 1)?;
    for child in &root.children {
        if child.name == "Quiet" {
            require(matches!(child.text.as_str(), "true" | "false"))?;
            continue;
        }
        let fields = [["Key", "VersionId"].as_slice(), &DELETE_CONDITIONS].concat();
        require(child.name == "Object" && child.has_only_fields(&fields))?;
        require(child.field("Key").is_some())?;
    }
    Ok(())
}

/// Checks one entry of `DeleteObjects`.
fn check_object(head: &Head, object: &Element) -> Result<(), Error> {
    if DELETE_CONDITIONS.iter().any(|name| object.field(name).is_some()) {
        return Err(not_implemented("Conditions in DeleteObjects are not supported"));
    }
    let key = object.field("Key").ok_or_else(malformed_xml)?;
    let Some(version) = object.field("VersionId") else {
        return head.profile.check_key_or_marker(key);
    };
    head.profile.check_key(key)?;
    head.profile.check_version(version)
}

/// Converts an `Object` element of `DeleteObjects` to an `Error` element of the response.
pub(super) fn object_error(object: &Element, error: &Error) -> Element {
    let names = ["Key", "VersionId"].into_iter();
    let identity = names.filter_map(|name| Some((name, object.field(name)?)));
    let reason = [("Code", encode_error(error, "").code), ("Message", &error.message)];
    Element::with_fields("Error", identity.chain(reason))
}

/// Accepts only the restoration of the object itself. A query would write to another location.
fn validate_restore(root: &Element) -> Result<(), Error> {
    let is_plain = |child: &Element| match child.name.as_str() {
        "Days" | "Description" | "Tier" => child.children.is_empty(),
        "GlacierJobParameters" => child.has_only_fields(&["Tier"]),
        _ => false,
    };
    match root.children.iter().find(|child| !is_plain(child)) {
        Some(other) => {
            Err(not_implemented(format!("RestoreObject does not support {}", other.name)))
        }
        None => require(has_valid_days(root)),
    }
}

/// Returns the tags in a `Tagging` element.
pub(super) fn tags(root: &Element) -> Result<Fields, Error> {
    let [set] = root.children.as_slice() else { return Err(malformed_xml()) };
    require(set.name == "TagSet")?;
    let mut tags = Fields::new();
    for tag in &set.children {
        require(tag.name == "Tag" && tag.has_only_fields(&["Key", "Value"]))?;
        let (key, value) = tag.field("Key").zip(tag.field("Value")).ok_or_else(malformed_xml)?;
        if tags.insert(key.into(), value.into()).is_some() {
            let message = "Cannot provide multiple Tags with the same key";
            return Err(bad_request("InvalidTag", message));
        }
    }
    check_tags(&tags).map(|()| tags)
}
