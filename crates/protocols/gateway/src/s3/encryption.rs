//! Rejects requests for server-side encryption that the upstream would accept but not apply.
//!
//! Such a request would satisfy a policy that requires encryption, and tell the client that its
//! data is encrypted. An upstream that lacks a key service fails the request itself.

use super::{
    error::{invalid_argument, malformed_xml, not_implemented},
    head::Head,
    operation::Operation,
    profile::Profile,
    xml::Element,
};
use crate::Error;

pub(super) const ALGORITHM: &str = "x-amz-server-side-encryption";
pub(super) const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CONTEXT: &str = "x-amz-server-side-encryption-context";
pub(super) const BUCKET_KEY: &str = "x-amz-server-side-encryption-bucket-key-enabled";
/// The prefix of the headers for a customer-provided key (SSE-C).
const CUSTOMER: &str = "x-amz-server-side-encryption-customer-";
/// The same for the source of a copy.
const SOURCE_CUSTOMER: &str = "x-amz-copy-source-server-side-encryption-customer-";

/// Checks the encryption headers of a request, including those from its query string.
pub(super) fn check_headers(head: &Head) -> Result<(), Error> {
    let (profile, algorithm) = (head.profile, head.value(ALGORITHM));
    let kms_options = [KEY_ID, CONTEXT, BUCKET_KEY].into_iter().filter(|name| {
        head.value(name).is_some_and(|value| *name != BUCKET_KEY || value != "false")
    });
    for name in kms_options {
        require_kms(algorithm, name)?;
        if matches!((profile, name), (Profile::Moto, CONTEXT) | (Profile::Minio, BUCKET_KEY)) {
            return Err(profile.unsupported(name));
        }
    }
    if let Some(algorithm) = algorithm {
        check_algorithm(profile, algorithm)?;
    }
    let (has_key, has_source_key) =
        (has_customer_key(head, CUSTOMER)?, has_customer_key(head, SOURCE_CUSTOMER)?);
    if has_key && algorithm.is_some() {
        let message = format!("A customer-provided key cannot be combined with {ALGORITHM}");
        return Err(invalid_argument(message));
    }
    let is_ignored = match profile {
        Profile::Moto | Profile::Rclone => has_key || has_source_key,
        // Objects that the store has already encrypted remain readable.
        Profile::Conservative(_) => has_key && !head.operation.is_read(),
        _ => false,
    };
    if is_ignored { Err(profile.unsupported("A customer-provided key")) } else { Ok(()) }
}

/// Keeps an upload that starts with a customer-provided key from having a part in clear text.
///
/// `SeaweedFS` ignores the upload's key, and encrypts each part with the key that comes with it.
/// It does not reject a part without one, so the upload gets the store's own key as a fallback.
pub(super) fn protect_parts(head: &mut Head) {
    if head.profile == Profile::SeaweedFs
        && head.operation == Operation::CreateMultipartUpload
        && head.headers.keys().any(|name| name.starts_with(CUSTOMER))
    {
        head.headers.retain(|name, _| !name.starts_with(CUSTOMER));
        head.headers.insert(ALGORITHM.to_owned(), "AES256".to_owned());
    }
}

/// Checks the body of `PutBucketEncryption`. A store would ignore any further rule or element.
pub(super) fn check_configuration(profile: Profile, root: &Element) -> Result<(), Error> {
    const DEFAULT: &str = "ApplyServerSideEncryptionByDefault";
    let [rule] = root.children.as_slice() else { return Err(malformed_xml()) };
    if rule.name != "Rule" || rule.all(DEFAULT).count() > 1 {
        return Err(malformed_xml());
    }
    let is_known = |child: &&Element| [DEFAULT, "BucketKeyEnabled"].contains(&child.name.as_str());
    if let Some(other) = rule.children.iter().find(|child| !is_known(child)) {
        return Err(not_implemented(format!("The gateway does not support {}", other.name)));
    }
    let Some(default) = rule.all(DEFAULT).next() else { return Ok(()) };
    let is_valid = default.has_only_fields(&["KMSMasterKeyID", "SSEAlgorithm"]);
    let algorithm = default.field("SSEAlgorithm").filter(|_| is_valid).ok_or_else(malformed_xml)?;
    if default.field("KMSMasterKeyID").is_some_and(|id| !id.is_empty()) {
        require_kms(Some(algorithm), "KMSMasterKeyID")?;
    }
    check_algorithm(profile, algorithm)
}

pub(super) fn check_algorithm(profile: Profile, algorithm: &str) -> Result<(), Error> {
    use Profile::{Minio, Moto, SeaweedFs};
    let is_applied = match algorithm {
        "AES256" | "aws:kms" => matches!(profile, Moto | SeaweedFs | Minio),
        "aws:kms:dsse" => profile == Moto,
        _ => return Err(invalid_argument(format!("{algorithm:?} is not an encryption algorithm"))),
    };
    if is_applied {
        Ok(())
    } else {
        Err(profile.unsupported(&format!("Encryption with {algorithm}")))
    }
}

fn require_kms(algorithm: Option<&str>, option: &str) -> Result<(), Error> {
    if matches!(algorithm, Some("aws:kms" | "aws:kms:dsse")) {
        return Ok(());
    }
    Err(invalid_argument(format!("{option} requires the encryption algorithm aws:kms")))
}

/// Returns whether the request has the three headers with `prefix`. Fails if it has only some.
fn has_customer_key(head: &Head, prefix: &str) -> Result<bool, Error> {
    match head.headers.keys().filter(|name| name.starts_with(prefix)).count() {
        0 => Ok(false),
        3 => Ok(true),
        _ => Err(invalid_argument(format!(
            "A customer-provided key needs the headers {prefix}algorithm, -key and -key-MD5"
        ))),
    }
}
