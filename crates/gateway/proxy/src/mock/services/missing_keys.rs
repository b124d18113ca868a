//! KMS keys that do not exist or that AWS manages. They have no key policy in the registry, so a
//! node denies every request for them.

use tidegate_gateway_protocol::{
    Error, Permission, Scope,
    access_log::{Effect, Outcome},
};
use tidegate_mock_protocol::services::{Probe, kms::KeyUse};

use super::Call;
use crate::{authorize::Decisions, config::PARTITION, mock::kms, state::RequestContext};

/// The reason that a node gives for an unregistered key if the caller's own policies allow the
/// action.
const LACKS_ONLY_KEY_POLICY: &str = "because no resource-based policy allows";

impl Call<'_> {
    fn lacks_only_key_policy(&self, decisions: &Decisions, denied: &Permission) -> bool {
        let own_keys =
            format!("arn:{PARTITION}:kms:{}:{}:key/", self.region, self.signer.account_id);
        decisions.is_development
            && self.service == "kms"
            && denied.resource.starts_with(&own_keys)
            && decisions.reason(denied).starts_with(LACKS_ONLY_KEY_POLICY)
    }

    /// Allows `denied` if it describes an AWS managed key of the caller's account, and the caller's
    /// own policies allow that. On AWS, the policy of such a key defers to them.
    pub(super) async fn allow_aws_managed_key(
        &self,
        cx: &mut RequestContext,
        decisions: &Decisions,
        denied: &Permission,
    ) -> Result<bool, Error> {
        if denied.action != "kms:DescribeKey" || !self.lacks_only_key_policy(decisions, denied) {
            return Ok(false);
        }
        let scope = Scope { partition: PARTITION, region: self.region, account: &self.account };
        let key = denied.resource.clone();
        let key = KeyUse { service: "kms", scope, key, actions: &[], context: Vec::new() };
        if !matches!(kms::resolve(self.gateway, &key, &self.account).await?, kms::Key::AwsManaged) {
            return Ok(false);
        }
        for entry in cx.record.permissions.iter_mut().filter(|entry| entry.resource == key.key) {
            entry.effect = Effect::Allow;
        }
        (cx.is_allowed, cx.record.outcome) = (true, Outcome::Forwarded);
        Ok(true)
    }

    /// Fails with `NotFoundException` if `denied` is for a missing key in the caller's account, and
    /// only its policy is lacking.
    pub(super) async fn report_missing_key(
        &self,
        cx: &mut RequestContext,
        decisions: &Decisions,
        denied: &Permission,
    ) -> Result<(), Error> {
        let may_know = self.lacks_only_key_policy(decisions, denied);
        let Some(key) = Probe::new(&denied.resource).filter(|_| may_know) else { return Ok(()) };
        let response = self.fetch(key.request()?).await?;
        if !matches!(key.exists(response.status(), response.body()), Ok(false)) {
            return Ok(());
        }
        for entry in cx.record.permissions.iter_mut().filter(|entry| entry.resource == key.arn()) {
            entry.effect = Effect::NoSuchResource;
        }
        cx.record.outcome = Outcome::Rejected;
        Err(key.not_found())
    }
}
