//! Replays changes on a backup's accounts, to find what a restore would bring back.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_audit::{AccessChange, QuarantineTarget};
use tidegate_base::{AccountId, ArnRef};
use tidegate_model::{AccountState, DirectoryState, ResourceKind, node_local::NO_EXPIRY};

use super::entry::{BackupPoint, Entry};

/// The state in a backup.
pub(super) struct Snapshot {
    pub(super) directory: DirectoryState,
    pub(super) accounts: BTreeMap<u64, Arc<AccountState>>,
    pub(super) point: BackupPoint,
}

impl Snapshot {
    pub(super) fn operator(&self) -> u64 {
        self.directory.cluster().map_or(0, |cluster| cluster.operator)
    }
}

/// A credential or principal of an account. Names are in lowercase, and as of the backup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Key(String),
    User(String),
    Role(String),
    Root,
    /// The password of a user, or of the root user if the name is empty.
    Password(String),
    /// An MFA device by its exact name, or a passkey by its ID.
    Factor {
        user: String,
        name: String,
    },
    Instance(String),
    Account,
    /// The tenant that the account sponsors.
    Tenant,
}

/// The way in which a subject was revoked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Deleted,
    Deactivated,
    Disabled,
    Replaced,
    Removed,
    MfaDeviceRemoved,
    Quarantined {
        id: String,
        /// Unix milliseconds, or [`NO_EXPIRY`].
        until: u64,
    },
}

/// A revocation that a backup lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Revocation {
    pub(super) account: u64,
    pub(super) subject: Subject,
    pub(super) cause: Cause,
}

/// Returns the name of the MFA device with this serial number, or the ID of that passkey, if `user`
/// has it in the backup.
fn factor_name(account: &AccountState, user: &str, serial: &str) -> Option<String> {
    let mut passkeys = account.passkeys(user).iter();
    if let Some(passkey) = passkeys.find(|key| serial.ends_with(&format!("-{}", key.id))) {
        return Some(passkey.id.clone());
    }
    let (resource, device) = account.mfa_device(serial)?;
    (device.user.as_deref() == Some(user)).then(|| resource.name.clone())
}

struct Replay<'a> {
    snapshot: &'a Snapshot,
    found: BTreeMap<Revocation, &'a Entry>,
    /// The names that have changed hands, each with its user's name in the backup, if any.
    users: BTreeMap<(u64, String), Option<String>>,
    /// Whether an identity is to be revoked, by account, review and unique ID.
    decisions: BTreeMap<(u64, &'a str), BTreeMap<&'a str, bool>>,
    lifted: BTreeSet<&'a str>,
}

impl<'a> Replay<'a> {
    /// Returns the backup's name of the user who is now called `name`.
    fn user(&self, account: &AccountState, name: &str) -> Option<String> {
        let key = (account.id().as_u64(), name.to_ascii_lowercase());
        match self.users.get(&key) {
            Some(original) => original.clone(),
            None => account.user_id(name).map(|_| key.1),
        }
    }

    fn revoke(&mut self, entry: &'a Entry, account: u64, subject: Subject, cause: Cause) {
        self.found.insert(Revocation { account, subject, cause }, entry);
    }

    /// Ends a revocation in the caller's account. The log's order outranks the nodes' clocks.
    fn release(&mut self, entry: &Entry, subject: Subject, cause: Cause) {
        let revocation = Revocation { account: entry.account, subject, cause };
        let positions = self.found.get(&revocation).and_then(|by| by.position.zip(entry.position));
        let is_earlier =
            positions.is_some_and(|(by, own)| by.group == own.group && own.index < by.index);
        if !is_earlier && !entry.is_replay {
            self.found.remove(&revocation);
        }
    }

    /// Revokes the root user's password, its factors and its keys, except `new_key` and later ones.
    fn revoke_root_credentials(
        &mut self,
        entry: &'a Entry,
        account: &AccountState,
        new_key: &str,
        cause: &Cause,
    ) {
        let keys = account.access_keys("");
        let keys = keys.filter(|key| key.id != new_key && key.created < entry.time + 1_000);
        let password = Subject::Password(String::new());
        let devices = account.mfa_devices_of("").map(|(device, _)| device.name.clone());
        let passkeys = account.passkeys("").iter().map(|passkey| passkey.id.clone());
        let factors =
            devices.chain(passkeys).map(|name| Subject::Factor { user: String::new(), name });
        for subject in keys.map(|key| Subject::Key(key.id.clone())).chain([password]).chain(factors)
        {
            self.revoke(entry, account.id().as_u64(), subject, cause.clone());
        }
    }

    /// Returns the account and the subject that a quarantine's target has in the backup.
    fn resolve(&self, target: &QuarantineTarget) -> Option<(u64, Subject)> {
        let Snapshot { directory, accounts, .. } = self.snapshot;
        Some(match target {
            QuarantineTarget::AccessKey(id) => {
                (directory.account_of_key(id)?.as_u64(), Subject::Key(id.clone()))
            }
            QuarantineTarget::Account(account) => (*account, Subject::Account),
            QuarantineTarget::Tenant(account) => {
                let quota = directory.account_quota(AccountId::from_u64(*account).ok()?);
                let sponsor = if quota.used > 0 {
                    quota.sponsor
                } else {
                    directory.tenancy(*account).sponsor
                };
                (sponsor, Subject::Tenant)
            }
            QuarantineTarget::Principal(arn) => {
                let arn = ArnRef::parse(arn)?;
                let account: u64 = arn.account.parse().ok()?;
                let name = arn.resource.rsplit('/').next()?;
                let subject = match arn.resource.split('/').next()? {
                    "root" => Subject::Root,
                    "user" => Subject::User(self.user(accounts.get(&account)?, name)?),
                    "role" => Subject::Role(name.to_ascii_lowercase()),
                    _ => return None,
                };
                (account, subject)
            }
        })
    }

    fn quarantine(&mut self, entry: &'a Entry, target: &QuarantineTarget, cause: Cause) {
        let Some((account, subject)) = self.resolve(target) else { return };
        let operator = self.snapshot.accounts.get(&self.snapshot.operator());
        match operator.filter(|state| state.id().as_u64() == account && subject == Subject::Root) {
            // The operator needs the root user to lift anything, and gets a new key.
            Some(state) => self.revoke_root_credentials(entry, state, "", &cause),
            None => self.revoke(entry, account, subject, cause),
        }
    }

    fn sign_off(&mut self, entry: &'a Entry, account: &'a AccountState, review: &'a str) {
        let stored = account.review(review).into_iter().flat_map(|r| account.review_items(r));
        let mut decisions: BTreeMap<&str, bool> = stored
            .filter_map(|item| Some((item.id.as_str(), item.decision.as_ref()?.revoke)))
            .collect();
        decisions.extend(self.decisions.remove(&(entry.account, review)).unwrap_or_default());
        for (id, _) in decisions.into_iter().filter(|(_, revoke)| *revoke) {
            let user = account.user_by_id(id).map(|u| Subject::User(u.name.to_ascii_lowercase()));
            let role =
                account.reviewed_role(id).map(|r| Subject::Role(r.name.to_ascii_lowercase()));
            if let Some(subject) = user.or(role) {
                self.revoke(entry, entry.account, subject, Cause::Disabled);
            }
        }
    }

    /// Applies a change that the backup lacks, if it is one within the caller's account.
    fn apply_in(&mut self, entry: &'a Entry, account: &'a AccountState) -> Option<()> {
        let (subject, cause) = match &entry.change {
            AccessChange::KeyDeleted(id) => (Subject::Key(id.clone()), Cause::Deleted),
            AccessChange::KeyDeactivated(id) => (Subject::Key(id.clone()), Cause::Deactivated),
            AccessChange::UserDisabled(name) => {
                (Subject::User(self.user(account, name)?), Cause::Disabled)
            }
            AccessChange::UserDeleted(name) => {
                let user = self.user(account, name)?;
                self.users.insert((entry.account, name.to_ascii_lowercase()), None);
                (Subject::User(user), Cause::Deleted)
            }
            AccessChange::UserRenamed { from, to } if !entry.is_replay => {
                let user = self.user(account, from);
                self.users.insert((entry.account, from.to_ascii_lowercase()), None);
                self.users.insert((entry.account, to.to_ascii_lowercase()), user);
                return None;
            }
            AccessChange::RoleDeleted(name) => {
                (Subject::Role(name.to_ascii_lowercase()), Cause::Deleted)
            }
            AccessChange::PasswordReplaced(name) => {
                (Subject::Password(self.user(account, name)?), Cause::Replaced)
            }
            AccessChange::MfaDeviceRemoved { user, serial } => {
                let user = self.user(account, user)?;
                let name = factor_name(account, &user, serial)?;
                let factor = Subject::Factor { user: user.clone(), name };
                self.revoke(entry, entry.account, factor, Cause::Removed);
                // The removal also ended the recovery codes, which work only with the password.
                (Subject::Password(user), Cause::MfaDeviceRemoved)
            }
            AccessChange::InstanceDeregistered(id) => {
                (Subject::Instance(id.to_ascii_lowercase()), Cause::Deleted)
            }
            AccessChange::RootRecovered { new_key } => {
                self.revoke_root_credentials(entry, account, new_key, &Cause::Deleted);
                return None;
            }
            AccessChange::ReviewDecided { review, identities, revoke } => {
                let decisions = self.decisions.entry((entry.account, review.as_str())).or_default();
                decisions.extend(identities.iter().map(|id| (id.as_str(), *revoke)));
                return None;
            }
            AccessChange::ReviewSignedOff(review) => {
                self.sign_off(entry, account, review);
                return None;
            }
            _ => return None,
        };
        self.revoke(entry, entry.account, subject, cause);
        Some(())
    }

    fn apply(&mut self, entry: &'a Entry) {
        let snapshot = self.snapshot;
        match (&entry.change, snapshot.accounts.get(&entry.account)) {
            (AccessChange::Quarantined { id, target, seconds }, _) => {
                let until = seconds.map_or(NO_EXPIRY, |seconds| {
                    // The record omits the fraction of a second.
                    (entry.time + 999).saturating_add(seconds.saturating_mul(1_000))
                });
                self.quarantine(entry, target, Cause::Quarantined { id: id.clone(), until });
            }
            (AccessChange::QuarantinesLifted(ids), _) => {
                self.lifted.extend(ids.iter().map(String::as_str));
            }
            (AccessChange::KeyActivated(id), _) => {
                self.release(entry, Subject::Key(id.clone()), Cause::Deactivated);
            }
            (AccessChange::UserEnabled(name), Some(account)) => {
                if let Some(user) = self.user(account, name) {
                    self.release(entry, Subject::User(user), Cause::Disabled);
                }
            }
            _ if snapshot.point.includes(entry) => {}
            (AccessChange::AccountClosed(account), _) => {
                self.revoke(entry, *account, Subject::Account, Cause::Deleted);
            }
            (_, Some(account)) => {
                self.apply_in(entry, account);
            }
            (_, None) => {}
        }
    }

    /// Returns true if the restored cluster would give access that the revocation has ended.
    fn is_undone(&self, Revocation { account, subject, cause }: &Revocation, now: u64) -> bool {
        let operator = self.snapshot.operator();
        let home = if *subject == Subject::Tenant { operator } else { *account };
        let Some(state) = self.snapshot.accounts.get(&home) else { return false };
        if let Cause::Quarantined { id, until } = cause {
            let is_known = state.has_imported(id) || state.has_lifted(id);
            if is_known || self.lifted.contains(id.as_str()) || *until < now {
                return false;
            }
        }
        match subject {
            Subject::Key(id) => match state.access_key(id) {
                Some(key) => key.active || *cause != Cause::Deactivated,
                // The quarantine of a deleted key still covers its service accounts.
                None => state.all_access_keys().any(|key| {
                    key.service_account.as_ref().is_some_and(|own| own.owner_keys.contains(id))
                }),
            },
            Subject::Factor { .. } => true,
            Subject::User(name) => state.user(name).is_some(),
            Subject::Role(name) => state.role(name).is_some(),
            Subject::Password(user) => state.password(user).is_some(),
            Subject::Instance(id) => state.resource(ResourceKind::Instance, id).is_some(),
            Subject::Root | Subject::Account | Subject::Tenant => *account != operator,
        }
    }
}

/// Returns the revocations that restoring `snapshot` at `now` would undo, each with its record.
/// `entries` are oldest first.
pub(super) fn undone<'a>(
    snapshot: &'a Snapshot,
    entries: &'a [Entry],
    now: u64,
) -> Vec<(Revocation, &'a Entry)> {
    let mut replay = Replay {
        snapshot,
        found: BTreeMap::new(),
        users: BTreeMap::new(),
        decisions: BTreeMap::new(),
        lifted: BTreeSet::new(),
    };
    for entry in entries {
        replay.apply(entry);
    }
    let found = core::mem::take(&mut replay.found).into_iter();
    found.filter(|(revocation, _)| replay.is_undone(revocation, now)).collect()
}
