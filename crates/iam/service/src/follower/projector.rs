//! Projects the parts of a view that are outside the account's Raft group: the profile, registered
//! resources, the organization's policies and quarantines.
//!
//! They are small, so each stream starts with all of them and then sends the differences.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use prost::Message as _;
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    AccountState, DirectoryState, Key,
    node_local::{Quarantine, is_void, quarantine_claims},
    registered_resource::{Registration, ResourcePolicy},
};
use tidegate_replica::{GroupId, Origin};

use super::{
    Entry, NodeSettings,
    membership::changed_policies,
    profile::{PROFILE_KEY, Profile},
};
use crate::{Caller, View, claim_validator};

/// The copies of each quarantine that are in effect, by ID. One that has ended has none.
type Quarantines = BTreeMap<String, Vec<Arc<Quarantine>>>;

/// The state that one stream has been sent.
#[derive(Debug)]
pub struct Projector {
    settings: NodeSettings,
    account: Option<Arc<AccountState>>,
    profile: Profile,
    directory: DirectoryState,
    directory_position: Option<(Origin, u64)>,
    /// The account's quarantines in the node-local logs, valid or not.
    written: Vec<Arc<Quarantine>>,
    quarantines: Quarantines,
}

impl Projector {
    /// Creates the projector for a new stream.
    pub fn new(settings: NodeSettings) -> Self {
        Self {
            settings,
            account: None,
            profile: Profile::default(),
            directory: DirectoryState::default(),
            directory_position: None,
            written: Vec::new(),
            quarantines: Quarantines::new(),
        }
    }

    /// Returns true if the account's records are the same as in the last [`Self::update`].
    pub fn has_account(&self, account: &Arc<AccountState>) -> bool {
        self.account.as_ref().is_some_and(|sent| Arc::ptr_eq(sent, account))
    }

    /// Returns true if neither the account, its quarantines nor the directory have changed since
    /// the last [`Self::update`]. It is cheap enough to call for every view.
    pub fn is_current(&self, view: &View, account: &Arc<AccountState>) -> bool {
        self.has_account(account)
            && self.directory_position == view.positions.latest_of_group(GroupId::DIRECTORY)
            && view.region.quarantines_of(account.id().as_u64()).eq(&self.written)
    }

    /// Returns the entries that have changed since the last call. `caller` must have been
    /// revalidated in `view`.
    pub fn update(&mut self, view: &View, caller: &Caller, now: UnixMillis) -> Vec<Entry> {
        let (account, mut entries) = (caller.account, Vec::new());
        let position = view.positions.latest_of_group(GroupId::DIRECTORY);
        let mut has_foreign_buckets = self.profile.has_foreign_buckets;
        if self.account.is_none() || position != self.directory_position {
            has_foreign_buckets = view.directory.registered_resources(None).any(|(key, found)| {
                key.starts_with("s3:") && found.is_active() && found.owner() != account
            });
            entries = changed_resources(&self.directory, &view.directory, account);
            let (old, new) = (self.directory.membership(account), view.membership(account));
            entries.extend(changed_policies(old.as_deref(), new.as_deref()));
            (self.directory, self.directory_position) = (view.directory.clone(), position);
        }
        // The profile precedes the quarantines, which a profile of another cluster discards.
        let profile = Profile::new(view, caller, &self.settings, has_foreign_buckets);
        if profile != self.profile {
            let value = Some(profile.encode_to_vec().into());
            entries.push(Entry { key: Bytes::from_static(PROFILE_KEY), value });
            self.profile = profile;
        }
        let quarantines = quarantines(view, &caller.state, now);
        entries.extend(changed_quarantines(&self.quarantines, &quarantines, account));
        self.quarantines = quarantines;
        self.written = view.region.quarantines_of(account.as_u64()).cloned().collect();
        self.account = Some(Arc::clone(&caller.state));
        entries
    }
}

/// Returns the keys that were removed, and then those that were added or have another value.
pub(super) fn changed_keys<'a, K: Ord, V: PartialEq>(
    old: &'a BTreeMap<K, V>,
    new: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = &'a K> {
    let removed = old.keys().filter(|key| !new.contains_key(*key));
    removed.chain(new.keys().filter(|key| old.get(*key) != new.get(*key)))
}

/// Returns an account's active registrations by key.
fn registrations(directory: &DirectoryState, owner: AccountId) -> BTreeMap<&str, &Registration> {
    let active = directory.registered_resources(Some(owner)).filter(|(_, found)| found.is_active());
    active.map(|(key, found)| (key, found.record())).collect()
}

fn changed_resources(old: &DirectoryState, new: &DirectoryState, owner: AccountId) -> Vec<Entry> {
    let (old, new) = (registrations(old, owner), registrations(new, owner));
    let entry = |key: &&str| {
        let value = new.get(key).map(|record| Registration {
            arn: record.arn.clone(),
            owner: record.owner,
            state: record.state,
            policy: record.policy.clone().map(|p| ResourcePolicy { authors: Vec::new(), ..p }),
            public_access_block: record.public_access_block,
            ..Registration::default()
        });
        Entry::new(&Key::Registration((*key).to_owned()), value)
    };
    changed_keys(&old, &new).map(entry).collect()
}

/// Returns the quarantines that are known to be in effect or to have ended. A claim whose issuer
/// this node cannot verify is neither, because another node may have verified it.
fn quarantines(view: &View, account: &AccountState, now: UnixMillis) -> Quarantines {
    let is_valid = claim_validator(view, account);
    let mut known: Quarantines =
        account.lifted_quarantines().map(|id| (id.to_owned(), Vec::new())).collect();
    for (quarantine, claim) in quarantine_claims(Some(&view.region), account) {
        let has_ended = account.has_lifted(&quarantine.id)
            || !quarantine.is_active(now.0)
            || is_void(&view.directory, quarantine);
        if has_ended || is_valid(claim) {
            let copies = known.entry(quarantine.id.clone()).or_default();
            copies.extend((!has_ended).then(|| Arc::clone(quarantine)));
        }
    }
    known
}

fn changed_quarantines(old: &Quarantines, new: &Quarantines, account: AccountId) -> Vec<Entry> {
    let mut entries = Vec::new();
    for id in changed_keys(old, new) {
        let key = Key::ImportedQuarantine(account.as_u64(), id.clone());
        let copies = new.get(id).map_or(&[][..], Vec::as_slice);
        if copies.is_empty() {
            entries.push(Entry::new(&key, None::<Quarantine>));
        }
        entries.extend(copies.iter().map(|copy| Entry::new(&key, Some(without_issuer(copy)))));
    }
    entries
}

/// Omits the issuer, who can be an operator in another account.
fn without_issuer(quarantine: &Quarantine) -> Quarantine {
    Quarantine {
        until: quarantine.until,
        id: quarantine.id.clone(),
        account: quarantine.account,
        target: quarantine.target.clone(),
        reason: quarantine.reason.clone(),
        issued: quarantine.issued,
        node: quarantine.node,
        excludes_root: quarantine.excludes_root,
        ..Quarantine::default()
    }
}
