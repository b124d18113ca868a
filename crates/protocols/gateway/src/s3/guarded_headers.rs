//! The response headers that need a permission of their own, as in AWS.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderValue};

use super::{forward::Forward, operation::Operation, permissions::permission, uri::arn};
use crate::Permission;

/// Each header with the action that reveals it.
const GUARDED_HEADERS: [(&str, &str); 4] = [
    ("x-amz-object-lock-mode", "GetObjectRetention"),
    ("x-amz-object-lock-retain-until-date", "GetObjectRetention"),
    ("x-amz-object-lock-legal-hold", "GetObjectLegalHold"),
    ("x-amz-tagging-count", "GetObjectTagging"),
];

/// A header that was removed from a response.
#[derive(Debug)]
pub struct GuardedHeader {
    /// The name, in lowercase.
    pub name: &'static str,
    /// The upstream's value.
    pub value: HeaderValue,
    /// The permission to see it.
    pub permission: Permission,
}

impl Forward {
    /// Removes the headers that need a permission from the upstream's response. Returns them if AWS
    /// has them for this operation.
    pub fn take_guarded_headers(
        &self,
        partition: &str,
        headers: &mut HeaderMap,
    ) -> Vec<GuardedHeader> {
        let head = &self.head;
        let is_read = matches!(head.operation, Operation::GetObject | Operation::HeadObject);
        let mut taken = Vec::new();
        for (name, action) in GUARDED_HEADERS {
            if let Some(value) = headers.remove(name)
                && is_read
            {
                let object = arn(partition, head.bucket_name(), head.key());
                let permission =
                    permission(action, object, head.value("versionId"), BTreeMap::new());
                taken.push(GuardedHeader { name, value, permission });
            }
        }
        taken
    }
}
