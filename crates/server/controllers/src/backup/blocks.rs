//! The reversible blocks that a restore puts on access that was revoked after its backup.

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
    locks: Vec<Addition>,
}

impl Blocks {
    /// Adds a quarantine, as if its account had imported it.
    pub fn quarantine(&mut self, quarantine: Quarantine) {
        self.quarantines.push(quarantine);
    }

    /// Locks the password of `user`, which is empty for the root user, until it is unlocked.
    pub fn lock_password(&mut self, account: &AccountState, user: &str) {
        let Some(entity) = account.user_id(user) else { return };
        let kind = ResourceKind::SignInState;
        let state = SignInState {
            lockout: Lockout::until_unlocked(),
            ..account.sign_in_state(user).cloned().unwrap_or_default()
        };
        let resource = Resource {
            name: entity.to_owned(),
            body: Some(ResourceBody::SignInState(Box::new(state))),
            ..Resource::default()
        };
        let account = account.id().as_u64();
        let key = Key::Resource(account, kind, entity.to_ascii_lowercase());
        self.locks.push(Addition { account, key, value: resource.encode_to_vec().into() });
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
        quarantines.chain(self.locks.iter().cloned())
    }
}
