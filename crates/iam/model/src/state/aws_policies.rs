//! The AWS managed policies that an account sees: the built-in ones, unless an import has supplied
//! the versions that were in effect at its source.

use std::sync::{Arc, OnceLock};

use tidegate_policy::aws_managed::{self, ManagedPolicy};

use crate::{AccountState, record::AwsPolicy};

/// An imported policy, which is decompressed on first use.
#[derive(Debug)]
pub(crate) struct AwsPolicyState {
    record: AwsPolicy,
    policy: OnceLock<Option<ManagedPolicy>>,
}

impl AwsPolicyState {
    fn policy(&self) -> Option<&ManagedPolicy> {
        self.policy.get_or_init(|| aws_managed::decompress(&self.record.compressed)).as_ref()
    }
}

impl AccountState {
    /// Looks up an AWS managed policy by its ARN in the account's partition.
    pub fn aws_policy(&self, arn: &str) -> Option<&ManagedPolicy> {
        self.canonical_aws_policy(&self.aws_managed(arn)?)
    }

    /// Looks up an AWS managed policy by its ARN in the `aws` partition.
    pub(super) fn canonical_aws_policy(&self, arn: &str) -> Option<&ManagedPolicy> {
        match self.aws_policies.get(arn) {
            Some(imported) => imported.policy(),
            None => aws_managed::find(arn),
        }
    }

    /// Returns all AWS managed policies, in no particular order.
    pub fn aws_policies(&self) -> Vec<&ManagedPolicy> {
        let mut all: Vec<&ManagedPolicy> = aws_managed::all().iter().collect();
        all.retain(|policy| !self.aws_policies.contains_key(policy.arn.as_str()));
        all.extend(self.aws_policies.values().filter_map(|imported| imported.policy()));
        all
    }

    /// Returns the records of the imported policies, by their ARN in the `aws` partition.
    pub fn imported_aws_policies(&self) -> impl Iterator<Item = (&str, &AwsPolicy)> {
        self.aws_policies.iter().map(|(arn, imported)| (&**arn, &imported.record))
    }

    pub(super) fn set_aws_policy(&mut self, arn: &str, record: Option<AwsPolicy>) {
        match record.map(|record| AwsPolicyState { record, policy: OnceLock::new() }) {
            Some(state) => drop(self.aws_policies.insert(arn.into(), Arc::new(state))),
            None => drop(self.aws_policies.remove(arn)),
        }
    }
}
