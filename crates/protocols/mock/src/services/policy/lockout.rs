//! The key policy lockout safety check of KMS.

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
        if self.service() != "kms"
            || self.is_true("BypassPolicyLockoutSafetyCheck")?
            || principal(caller_arn, user_id, policy)
                .and_then(|caller| can_put_policy(&caller, key_arn, policy))
                .unwrap_or(false)
        {
            return Ok(());
        }
        let message =
            "The new key policy will not allow you to update the key policy in the future.";
        Err(self.policy_error(message))
    }
}

fn principal(arn: &str, user_id: &str, policy: &str) -> Option<Principal> {
    let ArnRef { partition, account, resource, .. } = ArnRef::parse(arn)?;
    let account: AccountId = account.parse().ok()?;
    let principal = match resource.split_once('/') {
        Some(("user", _)) => {
            let (path, name) = resource.strip_prefix("user")?.rsplit_once('/')?;
            Principal::user(account, &format!("{path}/"), name, user_id)
        }
        Some(("assumed-role", rest)) => {
            let (role, session) = rest.split_once('/')?;
            // A session's ARN omits the role's path, which matters only if the policy has it.
            let (prefix, suffix) =
                (format!("arn:{partition}:iam::{account}:role"), format!("/{role}"));
            let mut paths =
                policy.split('"').filter_map(|s| s.strip_prefix(&prefix)?.strip_suffix(&suffix));
            let path = format!("{}/", paths.next().unwrap_or_default());
            Principal::role_session(account, &path, role, user_id.split(':').next()?, session)
        }
        Some((_, session)) => Principal::federated_user(account, "/", session, user_id, session),
        None => Principal::root(account),
    };
    Some(principal.in_partition(partition))
}

fn can_put_policy(caller: &Principal, key_arn: &str, policy: &str) -> Option<bool> {
    let compile = |text, kind, source| {
        let document = PolicyDocument::parse(text, kind).ok()?;
        Some(Arc::new(CompiledPolicy::compile(source, &document)))
    };
    let source = PolicySource::Resource(key_arn.into());
    let policies = PolicySet {
        identity: vec![compile(ALLOW_ALL, PolicyKind::Identity, PolicySource::Input("".into()))?],
        resource: Some(compile(policy, PolicyKind::Resource, source)?),
        ..PolicySet::default()
    };
    let (action, context) = (Action::parse("kms:PutKeyPolicy").ok()?, Context::default());
    let facts = ResourceFacts { policy_must_allow: true, ..ResourceFacts::default() };
    let request = tidegate_policy::Request {
        resource_account: caller.account,
        resource_facts: Some(&facts),
        ..tidegate_policy::Request::new(caller, &action, key_arn, &context)
    };
    Some(authorize(&policies, &request).is_allowed())
}
