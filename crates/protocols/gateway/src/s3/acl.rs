//! ACLs, which are never stored or forwarded and never grant access.
//!
//! The parser accepts every well-formed ACL, so that it sets its condition keys. Unless the gateway
//! ignores ACLs, it then rejects those that grant more than the bucket owner's full control.

use super::{
    error::bad_request, fields::ACL_HEADERS, head::Head, operation::Operation, xml::Element,
};
use crate::Error;

/// Returns whether a request's headers grant access to anyone but the bucket's owner.
pub(super) fn grants_access(head: &Head) -> bool {
    ACL_HEADERS.iter().any(|name| match head.value(name) {
        Some("private" | "bucket-owner-full-control") => *name != "x-amz-acl",
        value => value.is_some(),
    })
}

/// Rejects a request whose headers grant access to anyone but the bucket's owner.
pub fn check_headers(head: &Head) -> Result<(), Error> {
    if !grants_access(head) {
        return Ok(());
    }
    if head.operation == Operation::CreateBucket {
        let message =
            "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting";
        return Err(bad_request("InvalidBucketAclWithObjectOwnership", message));
    }
    Err(not_allowed())
}

/// Returns AWS's error for an ACL that grants access, followed by the alternatives.
fn not_allowed() -> Error {
    let message = "The bucket does not allow ACLs. Grant access with a bucket policy, and either \
                   omit the ACL or run the gateway with --ignore-acls.";
    bad_request("AccessControlListNotSupported", message)
}

/// Rejects the body of `PutBucketAcl` or `PutObjectAcl` unless it only gives `owner` full control.
pub fn check_body(head: &Head, body: &[u8], owner: &str) -> Result<(), Error> {
    if !head.operation.sets_acl() || body.is_empty() {
        return Ok(());
    }
    let is_owner = |party: &Element| {
        party.children.iter().all(|field| match field.name.as_str() {
            "ID" => field.text == owner,
            "EmailAddress" | "URI" => field.text.is_empty(),
            _ => true,
        })
    };
    let is_default = |grant: &Element| {
        grant.all("Grantee").any(|grantee| grantee.field("ID").is_some())
            && grant.all("Grantee").all(is_owner)
            && grant.field("Permission") == Some("FULL_CONTROL")
    };
    let root = Element::parse(body, "AccessControlPolicy").ok_or_else(not_allowed)?;
    let grants: Vec<_> = root.all("AccessControlList").flat_map(|list| &list.children).collect();
    if root.all("Owner").all(is_owner) && !grants.is_empty() && grants.into_iter().all(is_default) {
        Ok(())
    } else {
        Err(not_allowed())
    }
}

/// Fails unless a request without a body has its ACL in a header.
pub(super) fn require_header(head: &Head) -> Result<(), Error> {
    if ACL_HEADERS.iter().any(|name| head.value(name).is_some()) {
        return Ok(());
    }
    Err(bad_request("MissingSecurityHeader", "Your request was missing a required header"))
}
