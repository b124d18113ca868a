//! Finds the access keys that a restored directory's profiles need, or creates them.
//!
//! A backup has the sealed secret of every key, so a restore does not depend on profiles that were
//! saved before the keys were replaced.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use prost::Message as _;
use tidegate_audit::{
    Event, Identity, OutboxEvent, OutboxRowBuilder, Pool,
    alarms::{self, Rule},
};
use tidegate_authn::{ClusterKey, Secret};
use tidegate_cluster::{audit_outbox, config::NodeConfig, state_machine::read_chunks};
use tidegate_model::{
    AccountState, GroupState, Key, ResourceKind, ids,
    node_local::{QuarantineSubject, quarantine_claims},
    record::{AccessKey, AccountPlacement},
};
use tidegate_net::platform::Platform;
use tidegate_replica::GroupId;
use tidegate_store::Batch;

use super::{Backup, BackupError, Blocks, blocks::Addition};

/// An access key that works in the restored cluster.
#[derive(Debug)]
pub struct WorkingKey {
    pub id: String,
    pub secret: Secret,
    /// Set if the backup has no such key, so that the restore must add this one.
    pub new: Option<NewKey>,
    /// True if the key's owner is quarantined or disabled, which no other key would change.
    pub is_owner_blocked: bool,
}

/// An access key that a restore adds, even if its user has no room for one.
#[derive(Clone, Debug)]
pub struct NewKey {
    account: u64,
    record: AccessKey,
}

/// Returns true if a quarantine covers requests of `user` with the key `key_id`.
fn is_quarantined(
    account: &AccountState,
    blocks: &Blocks,
    user: &str,
    key_id: &str,
    now: u64,
) -> bool {
    let subject = QuarantineSubject {
        account: account.id().as_u64(),
        is_root: user.is_empty(),
        entity: account.user_id(user).filter(|_| !user.is_empty()).unwrap_or_default(),
        access_key: key_id,
        lineage: &[],
    };
    let stored = quarantine_claims(None, account).map(|(found, _)| &**found);
    stored.chain(&blocks.quarantines).any(|found| found.until > now && found.covers(&subject))
}

fn generate(
    account: &AccountState,
    user: &str,
    key: &ClusterKey,
    platform: &dyn Platform,
) -> Result<(NewKey, Secret), BackupError> {
    let mut id = [0; 16];
    platform.entropy(&mut id);
    let id = ids::access_key_id(account.id().as_u64(), &id);
    let mut secret = [0; 20];
    platform.entropy(&mut secret);
    let secret = hex::encode(secret);
    let mut nonce = [0; 12];
    platform.entropy(&mut nonce);
    let sealed = key.seal_secret(&id, secret.as_bytes(), nonce, None);
    let record = AccessKey {
        id,
        user: user.to_owned(),
        active: true,
        sealed_secret: sealed.map_err(|error| BackupError::Unsupported(error.to_string()))?,
        created: platform.real_wall().0,
        ..AccessKey::default()
    };
    Ok((NewKey { account: account.id().as_u64(), record }, Secret::new(secret)))
}

/// Returns the Raft group that is sure to have a complete copy of an account. During a migration,
/// that is the source.
fn complete_group(placement: &AccountPlacement) -> u32 {
    if placement.is_in_transit() { placement.previous } else { placement.group }
}

impl Backup {
    fn group_state(&self, group: u32) -> Result<GroupState, BackupError> {
        let image = self.images.get(&group).ok_or(BackupError::MissingGroup(group))?;
        let mut state = GroupState::new(GroupId(group));
        for record in read_chunks(image.chunks.clone())?.0 {
            state.apply_record(&record).map_err(|e| BackupError::Unsupported(e.to_string()))?;
        }
        Ok(state)
    }

    /// Returns an account's state, or `None` if the backup has no such account.
    pub fn account(&self, id: u64) -> Result<Option<Arc<AccountState>>, BackupError> {
        Ok(self.accounts()?.get(&id).cloned())
    }

    /// Returns the state of every account, by ID.
    pub fn accounts(&self) -> Result<&BTreeMap<u64, Arc<AccountState>>, BackupError> {
        if let Some(accounts) = self.accounts.get() {
            return Ok(accounts);
        }
        let directory = self.directory()?;
        let mut accounts = BTreeMap::new();
        for group in self.images.keys().filter(|group| **group != GroupId::DIRECTORY.0) {
            for account in self.group_state(*group)?.accounts() {
                if directory.account(account.id()).map(complete_group) == Some(*group) {
                    accounts.insert(account.id().as_u64(), Arc::clone(account));
                }
            }
        }
        Ok(self.accounts.get_or_init(|| accounts))
    }

    /// Returns the host names of the consoles for which users have passkeys.
    pub fn passkey_hosts(&self) -> Result<BTreeSet<String>, BackupError> {
        let mut hosts = BTreeSet::new();
        for account in self.accounts()?.values() {
            let states = account.resources(ResourceKind::SignInState);
            let users = states.filter_map(|state| account.user_name(&state.value.name));
            let passkeys = users.flat_map(|user| account.passkeys(user));
            hosts.extend(passkeys.map(|passkey| passkey.console.clone()));
        }
        Ok(hosts)
    }
}

impl WorkingKey {
    /// Returns the newest usable key of `user`, which is empty for the root user. Generates one if
    /// there is none, or if `blocks` leave none.
    pub fn of(
        account: &AccountState,
        user: &str,
        blocks: &Blocks,
        key: &ClusterKey,
        platform: &dyn Platform,
    ) -> Result<Self, BackupError> {
        let now = platform.real_wall().0;
        let is_owner_quarantined = is_quarantined(account, blocks, user, "", now);
        let is_disabled = !user.is_empty()
            && account.user_id(user).is_some_and(|id| account.check_user_active(id, now).is_err());
        let is_owner_blocked = is_owner_quarantined || is_disabled;
        // A quarantine of the owner covers every key, so a new one would not help.
        let is_key_quarantined =
            |id: &str| !is_owner_quarantined && is_quarantined(account, blocks, user, id, now);
        let is_usable = |found: &&Arc<AccessKey>| {
            found.active
                && !account.is_key_expired(found, account.controls(), now)
                && !is_key_quarantined(&found.id)
        };
        let opened = account.own_access_keys(user).filter(is_usable).filter_map(|found| {
            let secret = key.open_secret(&found.id, &found.sealed_secret).ok()?;
            Some((found, Secret::new(String::from_utf8(secret).ok()?)))
        });
        if let Some((found, secret)) = opened.max_by_key(|(found, _)| found.created) {
            return Ok(Self { id: found.id.clone(), secret, new: None, is_owner_blocked });
        }
        let (new, secret) = generate(account, user, key, platform)?;
        Ok(Self { id: new.record.id.clone(), secret, new: Some(new), is_owner_blocked })
    }
}

impl NewKey {
    pub(super) fn addition(&self) -> Addition {
        Addition {
            account: self.account,
            key: Key::AccessKey(self.account, self.record.id.clone()),
            value: self.record.encode_to_vec().into(),
        }
    }

    /// Returns the outbox row with the alarm about this key, which the node then adds to the audit
    /// log.
    pub(super) fn alarm(&self, config: &NodeConfig, platform: &dyn Platform) -> Batch {
        let AccessKey { id, user, created, .. } = &self.record;
        let owner = if user.is_empty() { "the root user" } else { user };
        let mut event_id = [0; 16];
        platform.entropy(&mut event_id);
        let mut event = Event {
            id: event_id.to_vec().into(),
            time: *created,
            account: self.account,
            service: "tidegate".to_owned(),
            name: alarms::EVENT_NAME.to_owned(),
            region: config.region.clone(),
            identity: Identity {
                kind: "AWSService".to_owned(),
                provider: "tidegate.dev".to_owned(),
                ..Identity::default()
            },
            address: "tidegate.dev".to_owned(),
            is_report: true,
            read_only: true,
            pool: Pool::Reports.into(),
            ..Event::default()
        };
        event.set_fact(alarms::RULE, format!("{:?}", Rule::AdministratorCredentialsChanged));
        event.set_fact("message", format!("a restore created the key {id} for {owner}"));
        let mut rows = OutboxRowBuilder::default();
        let event = event.encode_to_vec().into();
        rows.push(OutboxEvent { event, node: config.node, ..OutboxEvent::default() });
        let mut batch = Batch::default();
        audit_outbox::put(&mut batch, *created, &event_id, rows);
        batch
    }
}
