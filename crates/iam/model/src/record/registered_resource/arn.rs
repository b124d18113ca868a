//! The ARNs that can be registered.

use tidegate_base::ArnRef;

use crate::Rejection;

/// Maximum length of a registered ARN, in bytes.
const ARN_BYTES_MAX: usize = 600;

/// The ARN of a resource that can have an owner and a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResourceArn<'a> {
    text: &'a str,
    partition: &'a str,
    service: &'a str,
    account: &'a str,
    key: &'a str,
    name: &'a str,
}

/// Returns the text before a resource's name in the last field of its ARN, and the character that
/// ends the name. Returns `None` if no resource with these fields can be registered.
fn layout(service: &str, region: &str, account: &str) -> Option<(&'static str, Option<char>)> {
    let is_bucket = service == "s3";
    if region.is_empty() != is_bucket || account.is_empty() != is_bucket {
        return None;
    }
    Some(match service {
        "s3" => ("", Some('/')),
        "sqs" | "sns" => ("", Some(':')),
        "dynamodb" => ("table/", Some('/')),
        "lambda" => ("function:", Some(':')),
        "kms" => ("key/", None),
        "secretsmanager" => ("secret:", None),
        "ssm" => ("parameter/", None),
        _ => return None,
    })
}

impl<'a> ResourceArn<'a> {
    /// Returns the resource that `arn` is or is part of: the bucket of an object, the table of an
    /// index, the function of a version, or the topic of a subscription.
    pub fn containing(arn: &'a str) -> Option<Self> {
        let ArnRef { partition, service, region, account, resource } = ArnRef::parse(arn)?;
        let (prefix, separator) = layout(service, region, account)?;
        let path = resource.strip_prefix(prefix)?;
        let name = separator.and_then(|c| path.split_once(c)).map_or(path, |(name, _)| name);
        let text = arn.get(..arn.len() - path.len() + name.len())?;
        let key = text.get("arn:".len() + partition.len() + 1..)?;
        Some(Self { text, partition, service, account, key, name })
    }

    /// Returns `true` if ARNs that start with `prefix` can belong to several resources of a type
    /// that can be registered.
    pub fn can_differ_after(prefix: ArnRef<'_>) -> bool {
        let ArnRef { service, region, account, resource, .. } = prefix;
        layout(service, region, account).is_some_and(|(start, separator)| {
            match resource.strip_prefix(start) {
                Some(path) => !separator.is_some_and(|separator| path.contains(separator)),
                None => start.starts_with(resource),
            }
        })
    }

    /// Parses the ARN of a resource itself, not of a part of it.
    ///
    /// # Errors
    ///
    /// `ValidationError` if the ARN is malformed or its resource type is not supported.
    pub fn parse(arn: &'a str) -> Result<Self, Rejection> {
        Self::containing(arn).filter(|found| found.text == arn && found.is_valid()).ok_or_else(
            || {
                Rejection::invalid(
                    "The ARN must be that of an S3 bucket, SQS queue, SNS topic, DynamoDB table, \
                 Lambda function, KMS key, Secrets Manager secret or SSM parameter.",
                )
            },
        )
    }

    fn is_valid(&self) -> bool {
        let name = self.name;
        let is_name_valid = if self.is_bucket() {
            let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
            (3..=63).contains(&name.len())
                && name.chars().all(|c| is_alphanumeric(c) || matches!(c, '.' | '-'))
                && name.starts_with(is_alphanumeric)
                && name.ends_with(is_alphanumeric)
                && !name.contains("..")
        } else {
            !name.is_empty()
        };
        is_name_valid
            && self.text.len() <= ARN_BYTES_MAX
            && self.text.chars().all(|c| c.is_ascii_alphanumeric() || ":/_+=.@!-".contains(c))
    }

    /// Returns the ARN as text.
    pub fn as_str(&self) -> &'a str {
        self.text
    }

    /// Returns the service, such as `s3`.
    pub fn service(&self) -> &'a str {
        self.service
    }

    /// Returns `true` for an S3 bucket.
    pub fn is_bucket(&self) -> bool {
        self.service == "s3"
    }

    /// Returns the registry's key. It omits the partition, because an upstream has a single
    /// namespace for buckets.
    pub(crate) fn key(&self) -> &'a str {
        self.key
    }

    /// Returns `true` if an account of `partition` with the ID `account` can own the resource.
    pub(crate) fn can_belong_to(&self, partition: &str, account: u64) -> bool {
        self.partition == partition
            && (self.is_bucket() || self.account == format!("{account:012}"))
    }

    /// Returns `true` if `arn` names this resource or a part of it.
    pub(crate) fn contains(&self, arn: &str) -> bool {
        ResourceArn::containing(arn).is_some_and(|found| found.text == self.text)
    }

    /// Returns the maximum size of the resource's policy, excluding whitespace.
    pub(crate) fn policy_size_max(&self) -> usize {
        match self.service {
            "kms" => 32 << 10,
            "sns" => 30 << 10,
            _ => 20 << 10,
        }
    }
}
