//! Finds the domains that an account's policies assign to gateways with `tidegate:ServeDomain`.

use std::collections::BTreeSet;

use crate::AccountState;

/// Returns the lowercase names of the domains whose ARNs a policy document contains. It does not
/// parse the document, so that it is cheap enough to run for every inline policy.
pub(super) fn domains_in(document: &str) -> impl Iterator<Item = String> {
    document.split(":tidegate:::domain").skip(1).filter_map(|rest| {
        // Some JSON encoders escape the slash.
        let name = rest.trim_start_matches('\\').strip_prefix('/')?.split('"').next()?;
        Some(name.to_ascii_lowercase())
    })
}

impl AccountState {
    /// Returns the domains that the account's inline and attached policies name.
    pub fn gateway_domains(&self) -> BTreeSet<String> {
        let attached = self.indexes.attached.0.keys();
        let managed = attached.filter_map(|arn| self.policy(arn)?.document()).flat_map(domains_in);
        self.indexes.inline_domains.0.keys().cloned().chain(managed).collect()
    }
}
