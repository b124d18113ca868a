//! The permissions that a request needs.

use std::collections::BTreeMap;

use tidegate_policy::catalog::{self, AccessLevel};

use crate::{
    Error,
    syntax::{invalid, quote},
};

/// The services whose writes are told apart, each with the prefixes of its actions on data.
const DATA_ACTIONS: [(&str, &[&str]); 7] = [
    ("dynamodb", &["BatchWriteItem", "DeleteItem", "PutItem", "UpdateItem"]),
    ("kms", &["Decrypt", "Derive", "Encrypt", "Generate", "ReEncrypt", "Sign", "Verify"]),
    ("lambda", &["Invoke"]),
    ("secretsmanager", &[]),
    ("sns", &["Publish"]),
    ("sqs", &["ChangeMessageVisibility", "DeleteMessage", "SendMessage"]),
    ("ssm", &[]),
];

/// Maximum size of the audit record's parameters for a change to a resource's configuration. A
/// larger change is rejected. It is enough for 1,000 lifecycle rules of ordinary length.
pub const DOCUMENT_BYTES_MAX: usize = 320 << 10;

/// Returns true if an action changes a resource's configuration, and not just its data. In other
/// services than S3 and the default ones, only changes to permissions and tags are recognized.
pub fn changes_configuration(action: &str, resource: &str) -> bool {
    let Some(action) = catalog::action(action) else { return false };
    match action.access_level {
        AccessLevel::List | AccessLevel::Read => false,
        // `iam:PassRole` only accompanies a change. A gateway must not record events of IAM.
        _ if action.service == "iam" => false,
        _ if action.service == "s3" => !resource.contains('/'),
        AccessLevel::PermissionsManagement | AccessLevel::Tagging => true,
        AccessLevel::Write => DATA_ACTIONS.iter().any(|(service, prefixes)| {
            *service == action.service && !prefixes.iter().any(|p| action.name.starts_with(p))
        }),
    }
}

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

impl Permission {
    /// Creates a permission without condition keys.
    pub fn new(action: &str, resource: impl Into<String>) -> Self {
        Self { action: action.to_owned(), resource: resource.into(), context: BTreeMap::new() }
    }

    /// Returns false if the resource is `*`, or the placeholder that AWS uses for some actions
    /// without a resource type, such as `arn:aws:sqs:REGION:ACCOUNT:` for `sqs:ListQueues`.
    pub fn has_resource(&self) -> bool {
        let is_placeholder = [":", ":*", "/*"].iter().any(|end| self.resource.ends_with(end))
            && catalog::action(&self.action).is_some_and(|found| found.resource_types.is_empty());
        self.resource != "*" && !is_placeholder
    }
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

impl Scope<'_> {
    /// Rejects a region that is malformed or in another partition. An upstream could take it for a
    /// different region, or return ARNs other than the authorized ones.
    pub fn check_region(self) -> Result<(), Error> {
        let Self { partition, region, .. } = self;
        let is_word =
            |word: &&str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_lowercase());
        let is_number = |text: &str| text.parse::<u8>().is_ok_and(|n| n.to_string() == text);
        let is_valid = match region.split('-').collect::<Vec<_>>().as_slice() {
            [words @ .., number] => {
                words.len() >= 2 && words.iter().all(is_word) && is_number(number)
            }
            [] => false,
        };
        let is_in_partition = match region {
            _ if region.starts_with("cn-") => partition == "aws-cn",
            _ if region.starts_with("us-gov-") => partition == "aws-us-gov",
            _ if region.starts_with("eusc-") => partition == "aws-eusc",
            _ if region.contains("-iso") => partition.starts_with("aws-iso"),
            _ => partition == "aws",
        };
        if is_valid && is_in_partition {
            return Ok(());
        }
        Err(invalid(format!("{} is not a region of the partition {partition}", quote(region))))
    }
}
