//! The query parameters and headers that each operation accepts, and their canonical values.

use tidegate_base::parse_date;

use super::{
    error::{acls_disabled, bad_request, invalid_argument, not_implemented},
    operation::{BodyKind, Feature, Operation, Operation as Op},
    profile::{Profile, check_id},
    uri::{Fields, encode_query, parse_query},
};
use crate::{Error, payload::Algorithm};

/// Maximum number of tags. This is the limit for buckets; the upstream enforces that for objects.
const TAGS_MAX: usize = 50;

/// The headers that specify an ACL. Each sets the condition key with its name.
pub(super) const ACL_HEADERS: [&str; 6] = [
    "x-amz-acl",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
];
const CANNED_ACLS: [&str; 8] = [
    "authenticated-read",
    "aws-exec-read",
    "bucket-owner-full-control",
    "bucket-owner-read",
    "log-delivery-write",
    "private",
    "public-read",
    "public-read-write",
];

/// The treatment of a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Treatment {
    Forward,
    /// Used by the gateway, but not forwarded.
    Retain,
    Ignore,
    Reject,
}

/// Returns whether a lowercase name belongs to payload framing or SDK telemetry.
pub(super) fn is_transport(name: &str) -> bool {
    const NAMES: [&str; 7] = [
        "api-version",
        "content-sha256",
        "decoded-content-length",
        "sdk-checksum-algorithm",
        "te",
        "trailer",
        "user-agent",
    ];
    name.strip_prefix("x-amz-").is_some_and(|name| NAMES.contains(&name))
}

pub(super) fn accepts_parameter(op: Operation, name: &str) -> bool {
    match name {
        "" => false,
        _ if name == op.definition().selector => true,
        "versionId" => matches!(
            op,
            Op::GetObject
                | Op::HeadObject
                | Op::DeleteObject
                | Op::GetObjectAcl
                | Op::PutObjectAcl
                | Op::GetObjectAttributes
                | Op::GetObjectTagging
                | Op::PutObjectTagging
                | Op::DeleteObjectTagging
                | Op::GetObjectLegalHold
                | Op::PutObjectLegalHold
                | Op::GetObjectRetention
                | Op::PutObjectRetention
                | Op::RestoreObject
        ),
        "partNumber" => {
            matches!(op, Op::GetObject | Op::HeadObject | Op::UploadPart | Op::UploadPartCopy)
        }
        "response-cache-control"
        | "response-content-disposition"
        | "response-content-encoding"
        | "response-content-language"
        | "response-content-type"
        | "response-expires" => matches!(op, Op::GetObject | Op::HeadObject),
        "prefix" => op.lists_objects() || matches!(op, Op::ListMultipartUploads | Op::ListBuckets),
        "delimiter" | "encoding-type" => op.lists_objects() || op == Op::ListMultipartUploads,
        "max-keys" => op.lists_objects(),
        "marker" => op == Op::ListObjects,
        "id" => {
            matches!(op, Op::GetBucketInventoryConfiguration | Op::PutBucketInventoryConfiguration)
        }
        "select-type" => op == Op::SelectObjectContent,
        "start-after" | "fetch-owner" => op == Op::ListObjectsV2,
        "continuation-token" => matches!(op, Op::ListObjectsV2 | Op::ListBuckets),
        "key-marker" => matches!(op, Op::ListObjectVersions | Op::ListMultipartUploads),
        "version-id-marker" => op == Op::ListObjectVersions,
        "max-uploads" | "upload-id-marker" => op == Op::ListMultipartUploads,
        "max-parts" | "part-number-marker" => op == Op::ListParts,
        "max-buckets" | "bucket-region" => op == Op::ListBuckets,
        _ => false,
    }
}

/// Returns whether an empty value of the parameter means the same as omitting it.
pub(super) fn has_default(name: &str) -> bool {
    name.starts_with("max-")
        || matches!(name, "encoding-type" | "fetch-owner" | "part-number-marker")
}

fn invalid_value(name: &str, value: &str) -> Error {
    invalid_argument(format!("{value:?} is not a valid value for {name}"))
}

/// Validates a parameter and returns its canonical value.
pub(super) fn parameter_value(profile: Profile, name: &str, value: &str) -> Result<String, Error> {
    let number = |min: i32, max: i32| match value.parse::<i32>() {
        Ok(number) if (min..=max).contains(&number) => Ok(number.to_string()),
        _ => Err(invalid_value(name, value)),
    };
    if matches!(name, "continuation-token" | "key-marker" | "marker" | "start-after") {
        profile.check_position(name, value)?;
    }
    match name {
        "partNumber" | "max-buckets" => return number(1, 10_000),
        "max-keys" | "max-uploads" | "max-parts" | "part-number-marker" => {
            return number(0, i32::MAX);
        }
        "fetch-owner" => return boolean(name, value),
        "list-type" | "select-type" => one_of(name, value, &["2"])?,
        "encoding-type" => one_of(name, value, &["url"])?,
        "versionId" => profile.check_version(value)?,
        "uploadId" => profile.check_upload_id(value)?,
        "upload-id-marker" if !value.is_empty() => profile.check_upload_syntax(name, value)?,
        "version-id-marker" if !value.is_empty() => check_id(name, value)?,
        // Such a listing is not forwarded.
        "prefix" if profile.excludes_prefix(value) => {}
        "prefix" | "start-after" | "key-marker" => profile.check_prefix(value)?,
        "marker" => profile.check_marker(value)?,
        // It is checked with the other markers.
        "continuation-token" if profile.uses_keys_as_tokens() => {}
        _ if value.chars().any(|c| c.is_ascii_control()) => return Err(invalid_value(name, value)),
        _ => {}
    }
    Ok(value.into())
}

pub(super) fn header_treatment(op: Operation, name: &str) -> Treatment {
    let reads = matches!(op, Op::GetObject | Op::HeadObject);
    let creates = matches!(op, Op::PutObject | Op::CopyObject | Op::CreateMultipartUpload);
    let commits = matches!(op, Op::PutObject | Op::CopyObject | Op::CompleteMultipartUpload);
    let is_document = matches!(op.body_kind(), BodyKind::Document { .. });
    if ACL_HEADERS.contains(&name) && (creates || op == Op::CreateBucket || op.sets_acl()) {
        return Treatment::Retain;
    }
    let Some(name) = name.strip_prefix("x-amz-") else {
        let is_forwarded = match name {
            "content-md5" if is_document => return Treatment::Retain,
            "content-md5" => op.body_kind() == BodyKind::Stream,
            "cache-control"
            | "content-disposition"
            | "content-encoding"
            | "content-language"
            | "content-type"
            | "expires" => creates,
            "if-match" | "if-none-match" => reads || creates || commits || op == Op::DeleteObject,
            "if-modified-since" | "if-unmodified-since" | "if-range" | "range" => reads,
            _ => false,
        };
        return if is_forwarded { Treatment::Forward } else { Treatment::Ignore };
    };
    let is_checksum = name.strip_prefix("checksum-").is_some_and(|algorithm| {
        matches!(algorithm, "crc32" | "crc32c" | "crc64nvme" | "md5" | "sha1" | "sha256" | "sha512")
            || matches!(algorithm, "xxhash3" | "xxhash64" | "xxhash128")
    });
    let describes_object = is_checksum || matches!(name, "checksum-type" | "mp-object-size");
    match name {
        // The gateway verifies these, and a store derives the checksum that it keeps.
        _ if describes_object && op == Op::CompleteMultipartUpload => Treatment::Retain,
        _ if is_checksum && op.body_kind() == BodyKind::Stream => Treatment::Forward,
        // The checksum does not apply to the rebuilt document.
        _ if is_checksum && is_document => Treatment::Ignore,
        "object-ownership" if op == Op::CreateBucket => Treatment::Retain,
        "expected-bucket-owner" | "source-expected-bucket-owner" => Treatment::Retain,
        "request-payer" | "confirm-remove-self-bucket-access" => Treatment::Ignore,
        "skip-destination-validation" if op == Op::PutBucketNotificationConfiguration => {
            Treatment::Retain
        }
        "checksum-mode" if !reads => Treatment::Ignore,
        _ if forwards_amz_header(op, name, creates) => Treatment::Forward,
        _ if has_no_effect(op, name) => Treatment::Ignore,
        _ => Treatment::Reject,
    }
}

/// Returns whether a store would ignore the header `x-amz-{name}`, which `op` does not have. Many
/// clients send one set of headers with all their requests, or with all requests of an upload.
///
/// Any other header can ask for something that the gateway would not do, such as an append, a
/// conditional deletion or encryption.
fn has_no_effect(op: Operation, name: &str) -> bool {
    let is_directive = matches!(name, "metadata-directive" | "tagging-directive");
    let describes_object = name.starts_with("meta-")
        || matches!(name, "acl" | "checksum-algorithm" | "checksum-type" | "storage-class")
        || matches!(name, "tagging" | "website-redirect-location");
    match op {
        // That header addresses another service.
        _ if op.is_read() => name != "target",
        Op::PutObject => is_directive || name == "checksum-type",
        Op::CreateMultipartUpload => is_directive,
        Op::DeleteObject | Op::DeleteObjects => is_directive || describes_object,
        _ => op.definition().selector == "uploadId" && (is_directive || describes_object),
    }
}

/// Returns whether the header `x-amz-{name}` is forwarded.
fn forwards_amz_header(op: Operation, name: &str, creates: bool) -> bool {
    let copies = matches!(op, Op::CopyObject | Op::UploadPartCopy);
    match name {
        "bucket-object-lock-enabled" => op == Op::CreateBucket,
        "bypass-governance-retention" => {
            matches!(op, Op::DeleteObject | Op::DeleteObjects | Op::PutObjectRetention)
        }
        "checksum-mode" => true,
        "checksum-type" => op == Op::CreateMultipartUpload,
        "copy-source-if-match"
        | "copy-source-if-none-match"
        | "copy-source-if-modified-since"
        | "copy-source-if-unmodified-since"
        | "copy-source-server-side-encryption-customer-algorithm"
        | "copy-source-server-side-encryption-customer-key"
        | "copy-source-server-side-encryption-customer-key-md5" => copies,
        "copy-source-range" => op == Op::UploadPartCopy,
        "metadata-directive" | "tagging-directive" => op == Op::CopyObject,
        "object-attributes" | "max-parts" | "part-number-marker" => op == Op::GetObjectAttributes,
        "optional-object-attributes" => op.lists_objects(),
        "server-side-encryption-customer-algorithm"
        | "server-side-encryption-customer-key"
        | "server-side-encryption-customer-key-md5" => {
            creates
                || op.definition().selector == "uploadId"
                || matches!(op, Op::GetObject | Op::HeadObject | Op::GetObjectAttributes)
        }
        "transition-default-minimum-object-size" => op == Op::PutBucketLifecycleConfiguration,
        "checksum-algorithm"
        | "object-lock-legal-hold"
        | "object-lock-mode"
        | "object-lock-retain-until-date"
        | "server-side-encryption"
        | "server-side-encryption-aws-kms-key-id"
        | "server-side-encryption-bucket-key-enabled"
        | "server-side-encryption-context"
        | "storage-class"
        | "tagging"
        | "website-redirect-location" => creates,
        // MinIO extracts such an upload as an archive, to keys that the archive chooses.
        _ if name.starts_with("meta-snowball-") || name.starts_with("meta-minio-") => false,
        _ => creates && name.starts_with("meta-"),
    }
}

pub(super) fn rejected_header(op: Operation, name: &str) -> Error {
    if name.starts_with("x-amz-grant-") {
        return acls_disabled();
    }
    not_implemented(format!("The header {name} is not supported for {}", op.name()))
}

/// Validates a header and returns its canonical value, or `None` if it has no effect.
///
/// Values that become condition keys must have one spelling. Otherwise, a variant that the
/// upstream accepts would evade a `Deny` statement.
pub(super) fn header_value(
    profile: Profile,
    op: Operation,
    name: &str,
    value: &str,
) -> Result<Option<String>, Error> {
    let value = profile.signable(value);
    let value = value.as_str();
    let short_name = name.strip_prefix("x-amz-").unwrap_or(name);
    if short_name.starts_with("object-lock-") {
        profile.require(Feature::Lock, name)?;
    }
    let is_multipart = matches!(op, Op::CreateMultipartUpload | Op::UploadPart);
    if is_multipart && short_name.starts_with("checksum-") && !profile.accepts_multipart_checksums()
    {
        return Ok(None);
    }
    match short_name {
        "acl" if !value.is_empty() => one_of(name, value, &CANNED_ACLS)?,
        "object-ownership" => check_ownership(profile, value)?,
        "bucket-object-lock-enabled" | "bypass-governance-retention" => {
            let value = Some(boolean(name, value)?).filter(|value| value == "true");
            if value.is_some() && op == Op::CreateBucket {
                profile.require(Feature::Lock, name)?;
            }
            return Ok(value);
        }
        "checksum-algorithm" if is_multipart && !value.is_empty() => {
            return Algorithm::parse(value).map(|algorithm| Some(algorithm.name().into()));
        }
        "checksum-type" => one_of(name, value, &["COMPOSITE", "FULL_OBJECT", ""])?,
        "content-encoding" => {
            let codings = value.split(',').map(str::trim_ascii);
            let is_kept = |c: &&str| !c.is_empty() && !c.eq_ignore_ascii_case("aws-chunked");
            let codings: Vec<_> = codings.filter(is_kept).collect();
            return Ok((!codings.is_empty()).then(|| codings.join(", ")));
        }
        "content-type" if op == Op::PutObject && profile.parses_forms() => {
            let value = value.to_ascii_lowercase();
            if value.contains("x-www-form-urlencoded") || value.contains("multipart/form-data") {
                return Err(invalid_value(name, &value));
            }
        }
        // Any other value would satisfy a policy that requires the header, and still overwrite.
        "if-none-match" if !op.is_read() && value != "*" => {
            return Err(not_implemented("For a write, If-None-Match supports only the value *"));
        }
        "metadata-directive" | "tagging-directive" => one_of(name, value, &["COPY", "REPLACE"])?,
        "object-lock-legal-hold" => one_of(name, value, &["ON", "OFF"])?,
        "object-lock-mode" => one_of(name, value, &["GOVERNANCE", "COMPLIANCE"])?,
        "object-lock-retain-until-date" if !is_timestamp(value) => {
            return Err(invalid_value(name, value));
        }
        "server-side-encryption" => one_of(name, value, &["AES256", "aws:kms", "aws:kms:dsse"])?,
        "server-side-encryption-bucket-key-enabled" => return boolean(name, value).map(Some),
        "server-side-encryption-customer-algorithm" => one_of(name, value, &["AES256"])?,
        "storage-class" if !value.bytes().all(|b| b.is_ascii_uppercase() || b == b'_') => {
            return Err(bad_request("InvalidStorageClass", "The storage class is not valid"));
        }
        "tagging" => {
            let tags = parse_query(value)?;
            if tags.is_empty() {
                return Ok(None);
            }
            check_tags(&tags)?;
            return Ok(Some(encode_query(&tags)));
        }
        _ => {}
    }
    // An empty header could satisfy a `Null` condition although the upstream ignores it.
    Ok((!value.is_empty() || short_name.starts_with("meta-")).then(|| value.into()))
}

pub(super) fn is_timestamp(value: &str) -> bool {
    value.contains('T') && parse_date(value).is_some()
}

/// Checks tags against S3's character set, and rejects keys that differ only in case because they
/// would be the same condition key.
pub(super) fn check_tags(tags: &Fields) -> Result<(), Error> {
    let is_text = |text: &str, max: usize| {
        text.chars().count() <= max
            && text.chars().all(|c| c.is_alphanumeric() || " +-=._:/@".contains(c))
    };
    let mut keys = std::collections::BTreeSet::new();
    let is_valid = tags.len() <= TAGS_MAX
        && tags.iter().all(|(key, value)| {
            !key.is_empty()
                && is_text(key, 128)
                && is_text(value, 256)
                && keys.insert(key.to_lowercase())
        });
    if is_valid { Ok(()) } else { Err(bad_request("InvalidTag", "The tag set is not valid")) }
}

fn one_of(name: &str, value: &str, allowed: &[&str]) -> Result<(), Error> {
    if allowed.contains(&value) { Ok(()) } else { Err(invalid_value(name, value)) }
}

fn boolean(name: &str, value: &str) -> Result<String, Error> {
    let value = value.to_ascii_lowercase();
    one_of(name, &value, &["true", "false"]).map(|()| value)
}

/// Checks a bucket's object ownership, which is never stored. The settings that enable ACLs are
/// accepted in front of moto, because many deployments choose one before they set a private ACL.
pub(super) fn check_ownership(profile: Profile, value: &str) -> Result<(), Error> {
    match value {
        "BucketOwnerEnforced" => Ok(()),
        "BucketOwnerPreferred" | "ObjectWriter" if profile == Profile::Moto => Ok(()),
        _ => Err(acls_disabled()),
    }
}
