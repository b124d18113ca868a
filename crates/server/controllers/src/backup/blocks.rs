//! The reversible blocks that a restore puts on access that was revoked after its backup.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use tidegate_model::{
    AccountState, Key, ResourceKind,
    node_local::Quarantine,
    resource::{Resource, ResourceBody},
    sign_in::{Lockout, SignInState},
};

/// A record that a restore adds to an account, or replaces there.
#[derive(Clone, Debug)]
pub(super) struct Addition {
    pub(super) account: u64,
    pub(super) key: Key,
    pub(super) value: Bytes,
}

/// The blocks of a restore. They delete nothing.
#[derive(Clone, Debug, Default)]
pub struct Blocks {
    pub(super) quarantines: Vec<Quarantine>,
    /// The states with a locked password or a blocked factor, by account and unique ID.
    sign_in_states: BTreeMap<(u64, String), SignInState>,
}

impl Blocks {
    /// Adds a quarantine, as if its account had imported it.
    pub fn quarantine(&mut self, quarantine: Quarantine) {
        self.quarantines.push(quarantine);
    }

    /// Locks the password of `user`, which is empty for the root user, until it is unlocked.
    pub fn lock_password(&mut self, account: &AccountState, user: &str) {
        if let Some(state) = self.sign_in_state(account, user) {
            state.lockout = Lockout::until_unlocked();
        }
    }

    /// Blocks the MFA device of `user` with this name, or the passkey with this ID, until the user
    /// is unlocked.
    pub fn block_factor(&mut self, account: &AccountState, user: &str, factor: &str) {
        if let Some(state) = self.sign_in_state(account, user)
            && !state.is_factor_blocked(factor)
        {
            state.blocked_factors.push(factor.to_owned());
        }
    }

    /// Returns the sign-in state that the restore stores for `user`, if that user exists.
    fn sign_in_state(&mut self, account: &AccountState, user: &str) -> Option<&mut SignInState> {
        let key = (account.id().as_u64(), account.user_id(user)?.to_owned());
        let stored = || account.sign_in_state(user).cloned().unwrap_or_default();
        Some(self.sign_in_states.entry(key).or_insert_with(stored))
    }

    /// Returns true if a quarantine is in this account.
    pub fn has_quarantine_in(&self, account: u64) -> bool {
        self.quarantines.iter().any(|quarantine| quarantine.account == account)
    }

    pub(super) fn additions(&self) -> impl Iterator<Item = Addition> {
        let quarantines = self.quarantines.iter().map(|quarantine| Addition {
            account: quarantine.account,
            key: Key::ImportedQuarantine(quarantine.account, quarantine.id.clone()),
            value: quarantine.encode_to_vec().into(),
        });
        let states = self.sign_in_states.iter().map(|((account, entity), state)| {
            let resource = Resource {
                name: entity.clone(),
                body: Some(ResourceBody::SignInState(Box::new(state.clone()))),
                ..Resource::default()
            };
            let key =
                Key::Resource(*account, ResourceKind::SignInState, entity.to_ascii_lowercase());
            Addition { account: *account, key, value: resource.encode_to_vec().into() }
        });
        quarantines.chain(states)
    }
}
