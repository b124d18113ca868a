//! The key policy lockout safety check of KMS.
//!
//! Only a key's own policy can grant access to it. KMS therefore rejects a policy under which the
//! caller could not call `PutKeyPolicy` again.

use std::sync::Arc;

use tidegate_base::{AccountId, ArnRef};
use tidegate_gateway_protocol::Error;
use tidegate_policy::{
    Action, CompiledPolicy, Context, PolicyDocument, PolicyKind, PolicySet, PolicySource,
    Principal, ResourceFacts, authorize,
};

use crate::services::Request;

const ALLOW_ALL: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;

impl Request {
    /// Rejects a key policy that would not let the caller change it again, unless the request
    /// bypasses the check. The caller's own policies are assumed to allow the change.
    pub fn check_lockout(
        &self,
        key_arn: &str,
        policy: &str,
        caller_arn: &str,
        user_id: &str,
    ) -> Result<(), Error> {
        if self.service() != "kms" || self.is_true("BypassPolicyLockoutSafetyCheck")? {
            return Ok(());
        }
        if let Ok(policy) = PolicyDocument::parse(policy, PolicyKind::Resource)
            && let Some(caller) = principal(caller_arn, user_id, &policy)
            && can_put_policy(&caller, key_arn, &policy) == Some(true)
        {
            return Ok(());
        }
        let message =
            "The new key policy will not allow you to update the key policy in the future.";
        Err(self.policy_error(message))
    }
}

/// Returns the caller with this ARN and user ID, or `None` if the ARN is malformed.
fn principal(arn: &str, user_id: &str, policy: &PolicyDocument) -> Option<Principal> {
    let ArnRef { partition, account, resource, .. } = ArnRef::parse(arn)?;
    let account: AccountId = account.parse().ok()?;
    let principal = match resource.split_once('/') {
        Some(("user", _)) => {
            let (path, name) = resource.strip_prefix("user")?.rsplit_once('/')?;
            Principal::user(account, &format!("{path}/"), name, user_id)
        }
        Some(("assumed-role", rest)) => {
            let (role, session) = rest.split_once('/')?;
            let path = role_path(policy, &format!("arn:{partition}:iam::{account}:role"), role);
            let role_id = user_id.split(':').next()?;
            Principal::role_session(account, &path, role, role_id, session)
        }
        Some((_, session)) => Principal::federated_user(account, "/", session, user_id, session),
        None => Principal::root(account),
    };
    Some(principal.in_partition(partition))
}

/// Returns the path with which a policy names a role, or `/` if it does not. A session's ARN omits
/// the path, which matters only if the policy has it. `prefix` is the role's ARN up to the path.
fn role_path(policy: &PolicyDocument, prefix: &str, role: &str) -> String {
    let suffix = format!("/{role}");
    for statement in policy.statements() {
        let principals = statement.principals.listed().iter().map(|(_, value)| value);
        let condition_values = statement.conditions.iter().flat_map(|entry| &entry.values);
        for arn in principals.chain(condition_values) {
            if let Some(path) = arn.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(&suffix))
            {
                return format!("{path}/");
            }
        }
    }
    "/".to_owned()
}

/// Returns whether a key's policy lets `caller` replace it, if its own policies allow everything.
fn can_put_policy(caller: &Principal, key_arn: &str, policy: &PolicyDocument) -> Option<bool> {
    let allow_all = PolicyDocument::parse(ALLOW_ALL, PolicyKind::Identity).ok()?;
    let identity_policy = CompiledPolicy::compile(PolicySource::Input("".into()), &allow_all);
    let key_policy = CompiledPolicy::compile(PolicySource::Resource(key_arn.into()), policy);
    let policies = PolicySet {
        identity: vec![Arc::new(identity_policy)],
        resource: Some(Arc::new(key_policy)),
        ..PolicySet::default()
    };

    let action = Action::parse("kms:PutKeyPolicy").ok()?;
    let context = Context::default();
    let facts = ResourceFacts { policy_must_allow: true, ..ResourceFacts::default() };
    let request = tidegate_policy::Request {
        resource_account: caller.account,
        resource_facts: Some(&facts),
        ..tidegate_policy::Request::new(caller, &action, key_arn, &context)
    };
    Some(authorize(&policies, &request).is_allowed())
}

#[cfg(test)]
mod tests;
