//! Amazon Resource Names (ARNs): six colon-separated fields, of which the last may contain colons.

use core::fmt;
use std::sync::Arc;

use crate::AccountId;

/// An ARN, `arn:partition:service:region:account:resource`, stored as written.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Arn(Arc<str>);

/// The fields of an ARN, or of a pattern or template with an ARN's shape. Unlike [`Arn`], it
/// borrows its text and does not validate the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArnRef<'a> {
    /// The partition, such as `aws` or `aws-cn`.
    pub partition: &'a str,
    /// The service prefix.
    pub service: &'a str,
    /// The region, which may be empty.
    pub region: &'a str,
    /// The account field, which may be empty, or `aws` for AWS managed resources.
    pub account: &'a str,
    /// Everything after the fifth colon.
    pub resource: &'a str,
}

impl<'a> ArnRef<'a> {
    /// Splits `text`. Returns `None` unless it starts with `arn:` and has six fields.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (partition, rest) = text.strip_prefix("arn:")?.split_once(':')?;
        let (service, rest) = rest.split_once(':')?;
        let (region, rest) = rest.split_once(':')?;
        let (account, resource) = rest.split_once(':')?;
        Some(Self { partition, service, region, account, resource })
    }

    /// Returns the account ID if the account field contains one.
    pub fn account_id(self) -> Option<AccountId> {
        self.account.parse().ok()
    }
}

impl fmt::Display for ArnRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partition, service, region, account, resource } = self;
        write!(f, "arn:{partition}:{service}:{region}:{account}:{resource}")
    }
}

/// Error returned for an invalid ARN.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid ARN `{text}`: {expected}")]
pub struct ArnError {
    text: String,
    expected: &'static str,
}

/// The partition of all principals and accounts. The same account ID in another partition is a
/// different account.
const PARTITION: &str = "aws";

/// All AWS partitions, including isolated regions (AWS, "Amazon Resource Names").
pub const PARTITIONS: [&str; 8] =
    ["aws", "aws-cn", "aws-eusc", "aws-iso", "aws-iso-b", "aws-iso-e", "aws-iso-f", "aws-us-gov"];

/// Maximum ARN length that AWS accepts, in characters.
const ARN_MAX: usize = 2048;

impl Arn {
    /// Parses an ARN. Fails if it is malformed or longer than 2,048 characters.
    pub fn parse(text: &str) -> Result<Self, ArnError> {
        let invalid = |expected| Err(ArnError { text: text.chars().take(200).collect(), expected });
        if text.len() > ARN_MAX {
            return invalid("longer than 2048 characters");
        }
        let Some(arn) = ArnRef::parse(text) else {
            return invalid("expected `arn:partition:service:region:account:resource`");
        };
        if arn.partition.is_empty() || arn.service.is_empty() || arn.resource.is_empty() {
            return invalid("partition, service and resource must not be empty");
        }
        let is_valid_account = matches!(arn.account, "" | "aws") || arn.account_id().is_some();
        if !is_valid_account && !arn.account.contains(['*', '?']) {
            return invalid("the account ID must be 12 digits or empty");
        }
        Ok(Self(text.into()))
    }

    /// Returns the ARN as written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn part(&self, n: usize) -> &str {
        self.0.splitn(6, ':').nth(n).unwrap_or_default()
    }

    /// Returns the partition, such as `aws` or `aws-cn`.
    pub fn partition(&self) -> &str {
        self.part(1)
    }

    /// Returns the service prefix.
    pub fn service(&self) -> &str {
        self.part(2)
    }

    /// Returns the region, which may be empty.
    pub fn region(&self) -> &str {
        self.part(3)
    }

    /// Returns the account field, which may be empty, or `aws` for AWS managed resources.
    pub fn account(&self) -> &str {
        self.part(4)
    }

    /// Returns the account ID if this ARN is exactly `arn:aws:iam::<account>:root`.
    pub fn root_account(&self) -> Option<AccountId> {
        let root = self.partition() == PARTITION && self.service() == "iam";
        if root && self.region().is_empty() && self.resource() == "root" {
            self.account_id()
        } else {
            None
        }
    }

    /// Returns the account ID if the account field contains one.
    pub fn account_id(&self) -> Option<AccountId> {
        self.account().parse().ok()
    }

    /// Returns everything after the fifth colon.
    pub fn resource(&self) -> &str {
        self.part(5)
    }
}

impl fmt::Display for Arn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Arn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// Splits `/team/red/ada` into the IAM path `/team/red/` and the name `ada`.
pub fn path_and_name(text: &str) -> Option<(&str, &str)> {
    let (path, name) = text.split_at(text.rfind('/')? + 1);
    (path.starts_with('/') && !name.is_empty()).then_some((path, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_fields() {
        let arn = Arn::parse("arn:aws:iam::123456789012:user/team/ada:x").unwrap();
        assert_eq!(arn.service(), "iam");
        assert_eq!(arn.region(), "");
        assert_eq!(arn.account_id().unwrap().to_string(), "123456789012");
        assert_eq!(arn.resource(), "user/team/ada:x");
    }

    #[test]
    fn borrowed_arns_need_only_the_shape() {
        let text = "arn:*:logs::${Account}:log-group:a:*";
        let arn = ArnRef::parse(text).unwrap();
        assert_eq!(
            (arn.service, arn.account, arn.resource),
            ("logs", "${Account}", "log-group:a:*")
        );
        assert_eq!(arn.to_string(), text);
        for other in ["*", "arn:aws:s3::*", "urn:aws:s3:::a"] {
            assert_eq!(ArnRef::parse(other), None, "{other}");
        }
    }

    #[test]
    fn root_account_requires_iam_root_arn() {
        for (arn, is_root) in [
            ("arn:aws:iam::123456789012:root", true),
            ("arn:aws:sqs::123456789012:root", false),
            ("arn:aws-cn:iam::123456789012:root", false),
            ("arn:aws:iam:eu-west-1:123456789012:root", false),
            ("arn:aws:iam::aws:root", false),
            ("arn:aws:iam::123456789012:root/ada", false),
        ] {
            assert_eq!(Arn::parse(arn).unwrap().root_account().is_some(), is_root, "{arn}");
        }
    }

    #[test]
    fn rejects_invalid_arns() {
        for bad in [
            "",
            "arn",
            "arn:aws:iam::12:user/a",
            "arn:aws:iam::123456789012:",
            "urn:aws:iam::123456789012:user/a",
        ] {
            assert!(Arn::parse(bad).is_err(), "{bad}");
        }
    }
}
