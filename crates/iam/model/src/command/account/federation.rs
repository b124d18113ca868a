//! Enables and disables outbound web identity federation.

use crate::{
    Key, Reply,
    apply::{ApplyContext, ApplyResult},
    federation::{ChangeOutbound, Outbound, OutboundKey},
    rejection::{Rejection, RejectionKind},
};

/// Maximum number of published keys. Covers the last four times that federation was enabled.
const KEYS_MAX: usize = 8;

impl ApplyContext<'_> {
    pub(crate) fn change_outbound(&mut self, c: &ChangeOutbound) -> ApplyResult {
        let old = self.account.outbound().cloned().unwrap_or_default();
        let outbound = match (old.enabled, c.enabled) {
            (true, true) => {
                let message = "Outbound web identity federation is already enabled.";
                return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
            }
            (false, false) => {
                let message = "Outbound web identity federation is not enabled.";
                return Err(Rejection::new(RejectionKind::NoSuchEntity, message));
            }
            (true, false) => Outbound { enabled: false, ..old },
            (false, true) => {
                let is_complete =
                    |k: &OutboundKey| !k.id.is_empty() && !k.sealed.is_empty() && !k.jwk.is_empty();
                if c.keys.is_empty() || !c.keys.iter().all(is_complete) || c.issuer.is_empty() {
                    return Err(Rejection::invalid("A signing key and an issuer are required."));
                }
                let new_keys =
                    c.keys.iter().cloned().map(|k| OutboundKey { created: self.time, ..k });
                // Enabling always adds new keys, so disabling and re-enabling rotates them.
                let keys = new_keys.chain(old.keys).take(KEYS_MAX).collect();
                let issuer = if old.issuer.is_empty() { c.issuer.clone() } else { old.issuer };
                Outbound { enabled: true, issuer, keys }
            }
        };
        self.changes.put(Key::Outbound(self.account_id), &outbound);
        Ok(Reply::Outbound(outbound))
    }
}

#[cfg(test)]
mod tests;
