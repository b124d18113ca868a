//! Enables and disables outbound web identity federation.

use super::{Apply, ApplyContext, ApplyResult, iam};
use crate::{
    AccountState, Key, Rejection, Reply, RequiredPermission, TargetResource,
    record::federation::{Outbound, OutboundKey},
};

/// Maximum number of published keys. Covers the last four times that federation was enabled.
const KEYS_MAX: usize = 8;

impl Apply for ChangeOutbound {
    fn permissions(&self, _: &AccountState) -> Vec<RequiredPermission> {
        let action = if self.enabled {
            "EnableOutboundWebIdentityFederation"
        } else {
            "DisableOutboundWebIdentityFederation"
        };
        vec![iam(action, TargetResource::wildcard())]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let old = cx.account.outbound().cloned().unwrap_or_default();
        let outbound = match (old.enabled, self.enabled) {
            (true, true) => {
                let message = "Outbound web identity federation is already enabled.";
                return Err(Rejection::duplicate(message));
            }
            (false, false) => {
                let message = "Outbound web identity federation is not enabled.";
                return Err(Rejection::not_found(message));
            }
            (true, false) => Outbound { enabled: false, ..old },
            (false, true) => {
                let is_complete =
                    |k: &OutboundKey| !k.id.is_empty() && !k.sealed.is_empty() && !k.jwk.is_empty();
                if self.keys.is_empty()
                    || !self.keys.iter().all(is_complete)
                    || self.issuer.is_empty()
                {
                    return Err(Rejection::invalid("A signing key and an issuer are required."));
                }
                let new_keys =
                    self.keys.iter().cloned().map(|k| OutboundKey { created: cx.time, ..k });
                // Enabling always adds new keys, so disabling and re-enabling rotates them.
                let keys = new_keys.chain(old.keys).take(KEYS_MAX).collect();
                let issuer = if old.issuer.is_empty() { self.issuer.clone() } else { old.issuer };
                Outbound { enabled: true, issuer, keys }
            }
        };
        cx.changes.put(Key::Outbound(cx.account_id), &outbound);
        Ok(Reply::Outbound(outbound))
    }

    fn clear_generated(&mut self) {
        // The serving node generates the keys and chooses the issuer URL.
        self.keys.clear();
        self.issuer.clear();
    }
}

messages! {
    /// Enables or disables outbound federation, which lets an account's principals request tokens
    /// for external services.
    ChangeOutbound {
        enabled: bool = (bool, tag = "1");
        /// Issuer URL. Used only if the account does not have one yet.
        issuer: String = (string, tag = "2");
        /// New signing keys.
        keys: Vec<OutboundKey> = (message, repeated, tag = "3");
    }
}

#[cfg(test)]
mod tests;
