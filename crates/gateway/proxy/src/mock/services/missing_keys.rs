//! KMS keys that do not exist. They have no key policy, so a node denies every request for them.

use tidegate_gateway_protocol::{
    Error, Permission,
    access_log::{Effect, Outcome},
};
use tidegate_mock_protocol::services::Probe;

use super::Call;
use crate::{authorize::Decisions, config::PARTITION, state::RequestContext};

/// The reason that a node gives for an unregistered key if the caller's own policies allow the
/// action.
const LACKS_ONLY_KEY_POLICY: &str = "because no resource-based policy allows";

impl Call<'_> {
    /// Fails with `NotFoundException` if `denied` is for a missing key in the caller's account, and
    /// only its policy is lacking.
    pub(super) async fn report_missing_key(
        &self,
        cx: &mut RequestContext,
        decisions: &Decisions,
        denied: &Permission,
    ) -> Result<(), Error> {
        let own_keys =
            format!("arn:{PARTITION}:kms:{}:{}:key/", self.region, self.signer.account_id);
        let may_know = decisions.is_development
            && self.service == "kms"
            && denied.resource.starts_with(&own_keys)
            && decisions.reason(denied).starts_with(LACKS_ONLY_KEY_POLICY);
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
