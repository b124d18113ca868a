//! An account's AWS partition, and the ARNs of AWS managed policies in that partition.

use std::borrow::Cow;

use crate::AccountState;

impl AccountState {
    /// Returns the partition used in the account's ARNs.
    pub fn partition(&self) -> &str {
        match self.account.as_ref().map_or("", |a| a.partition.as_str()) {
            partition @ ("aws-cn" | "aws-us-gov") => partition,
            // An arbitrary string could be crafted to look like the start of another account's ARN.
            _ => "aws",
        }
    }

    /// Returns the ARN of the root user.
    pub fn root_arn(&self) -> String {
        format!("arn:{}:iam::{}:root", self.partition(), self.id)
    }

    /// If `arn` names an AWS managed policy in this account's partition, returns its ARN in the
    /// `aws` partition.
    pub fn aws_managed<'a>(&self, arn: &'a str) -> Option<Cow<'a, str>> {
        let rest = arn.strip_prefix("arn:")?.strip_prefix(self.partition())?;
        let name = rest.strip_prefix(":iam::aws:")?;
        Some(match self.partition() {
            "aws" => Cow::Borrowed(arn),
            _ => Cow::Owned(format!("arn:aws:iam::aws:{name}")),
        })
    }

    /// Converts the ARN of an AWS managed policy from the `aws` partition to this account's.
    pub fn aws_managed_arn(&self, arn: &str) -> String {
        match arn.strip_prefix("arn:aws:") {
            Some(rest) => format!("arn:{}:{rest}", self.partition()),
            None => arn.to_owned(),
        }
    }
}
