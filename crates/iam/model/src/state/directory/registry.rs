//! Validates and compiles the policies of registered resources.

use std::sync::Arc;

use tidegate_base::AccountId;
use tidegate_policy::{ActionBlock, CompiledPolicy, PolicyKind, PolicySource, ResourceBlock};

use crate::{
    BadRecord, Rejection, RejectionKind,
    registered_resource::{ClaimState, Registration, ResourceArn},
    validate,
};

/// A registration with its compiled policy.
#[derive(Debug)]
pub struct RegisteredResource {
    record: Registration,
    owner: AccountId,
    policy: Option<Arc<CompiledPolicy>>,
}

impl PartialEq for RegisteredResource {
    fn eq(&self, other: &Self) -> bool {
        self.record == other.record
    }
}

impl RegisteredResource {
    pub(crate) fn new(record: Registration) -> Result<Self, BadRecord> {
        let owner = AccountId::from_u64(record.owner).map_err(|e| BadRecord(e.to_string()))?;
        let policy = record.policy.as_ref().and_then(|policy| {
            let source = PolicySource::Resource(record.arn.as_str().into());
            validate::compile_policy(&policy.document, PolicyKind::Resource, source)
        });
        Ok(Self { record, owner, policy })
    }

    /// Returns the stored record.
    pub fn record(&self) -> &Registration {
        &self.record
    }

    /// Returns the account that owns the resource.
    pub fn owner(&self) -> AccountId {
        self.owner
    }

    /// Returns `true` if the resource can be accessed. It cannot if this build fails to compile its
    /// policy, which may contain a `Deny`.
    pub fn is_active(&self) -> bool {
        self.record.state() == ClaimState::Active
            && self.record.policy.is_some() == self.policy.is_some()
    }

    /// Returns the resource policy.
    pub fn policy(&self) -> Option<&Arc<CompiledPolicy>> {
        self.policy.as_ref()
    }

    /// Returns `true` if the policy is public and `RestrictPublicBuckets` is set, so that only the
    /// owner's account may use the resource.
    pub fn restricts_public_access(&self) -> bool {
        self.record.is_public()
            && self.record.public_access_block.is_some_and(|block| block.restrict_public_buckets)
    }
}

/// Checks that `text` is a resource policy that fits the size limit and refers only to `arn`.
///
/// # Errors
///
/// `MalformedPolicyDocument`, with S3's messages.
pub fn check_resource_policy(arn: &ResourceArn<'_>, text: &str) -> Result<(), Rejection> {
    let malformed = |message: &str| Rejection::new(RejectionKind::MalformedPolicyDocument, message);
    let max = arn.policy_size_max();
    let document = validate::document(text, PolicyKind::Resource, max, || {
        malformed(&format!(
            "Normalized policy document exceeds the maximum allowed size of {max} bytes"
        ))
    })?;
    let is_in_scope = |pattern: &str| arn.contains(pattern) || (pattern == "*" && !arn.is_bucket());
    let is_of_service = |action: &str| {
        let prefix = action.split_once(':').map(|(prefix, _)| prefix);
        prefix.is_none_or(|prefix| prefix.eq_ignore_ascii_case(arn.service()))
    };
    for statement in document.statements() {
        let (ActionBlock::Action(actions) | ActionBlock::NotAction(actions)) = &statement.actions;
        if !actions.iter().map(|action| &**action).all(is_of_service) {
            return Err(malformed("Policy has invalid action"));
        }
        match &statement.resources {
            ResourceBlock::Resource(patterns) | ResourceBlock::NotResource(patterns) => {
                if !patterns.iter().map(|pattern| &**pattern).all(is_in_scope) {
                    return Err(malformed("Policy has invalid resource"));
                }
            }
            ResourceBlock::None if arn.is_bucket() => {
                return Err(malformed("Missing required field Resource"));
            }
            ResourceBlock::None => {}
        }
    }
    Ok(())
}
