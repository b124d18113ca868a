//! The permissions that a request needs.

use std::collections::BTreeMap;

/// An action on a resource that the caller must be allowed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission {
    /// The IAM action, such as `s3:GetObject`.
    pub action: String,
    /// The resource's ARN, or `*` if the action has no resource type.
    pub resource: String,
    /// The condition keys that the request's parameters determine, with their values. Keys that
    /// describe the caller or the connection are not included. A missing key is not always absent;
    /// see [`condition_keys`](crate::condition_keys).
    pub context: BTreeMap<String, Vec<String>>,
}

/// The ARN fields of a resource that a request identifies by name only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope<'a> {
    /// The partition, such as `aws`.
    pub partition: &'a str,
    /// The region in the signature's credential scope.
    pub region: &'a str,
    /// The caller's 12-digit account ID.
    pub account: &'a str,
}
