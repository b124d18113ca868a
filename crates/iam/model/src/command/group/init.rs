//! Creates an account in its Raft group.

use tidegate_base::AccountId;

use super::{ApplyToGroup, Changes, GroupResult, LogEntry, origin, records};
use crate::{
    DirectoryState, GroupState, Key, LocalPlacement, Rejection, Reply, ResourceKind,
    command::{authorize::cluster_only, directory::not_for_directory},
    record::{
        AccessKey, Account, ControlMinimum, compliance::controls::ControlSettings,
        resource::Resource,
    },
};

messages! {
    /// Creates an account in its Raft group. Follows `ReserveAccount`.
    InitAccount {
        name: String = (string, tag = "1");
        /// Email address of the root user.
        email: String = (string, tag = "2");
        /// The root user's first access key.
        root_key: Option<AccessKey> = (message, optional, tag = "3");
        /// AWS partition, or empty for `aws`.
        partition: String = (string, tag = "120");
        /// The cluster-wide minimum for controls, if one was set.
        control_minimum: Option<ControlMinimum> =
            (message, optional, tag = "310");
    }
}

impl ApplyToGroup for InitAccount {
    fn apply(&self, group: &GroupState, entry: LogEntry<'_>) -> GroupResult {
        let LogEntry { index, time, envelope } = entry;
        let account_number = envelope.account;
        AccountId::from_u64(account_number).map_err(|e| Rejection::invalid(e.to_string()))?;
        if !envelope.is_from_cluster() {
            return Err(cluster_only());
        }
        let existing = group.accounts.get(&account_number).and_then(|a| a.account.clone());
        if let Some(existing) = existing {
            // A retry of the saga's second step.
            return Ok((Vec::new(), Reply::Account(existing)));
        }
        let account = Account {
            id: account_number,
            name: self.name.clone(),
            email: self.email.clone(),
            created: time,
            partition: self.partition.clone(),
            aliases_up_to: 0,
            quotas: Vec::new(),
            time_resets: Vec::new(),
        };
        let mut changes = Changes::default();
        changes.put(Key::Account(account_number), &account);
        if let Some(minimum) = self.control_minimum.clone() {
            let empty = ControlSettings::default();
            let settings: Resource = empty.changed(empty.own, minimum, time, String::new()).into();
            let kind = ResourceKind::ControlSettings;
            changes.put(Key::Resource(account_number, kind, settings.name.clone()), &settings);
        }
        if let Some(key) = &self.root_key {
            let key = AccessKey { user: String::new(), active: true, created: time, ..key.clone() };
            changes.put(Key::AccessKey(account_number, key.id.clone()), &key);
        }
        let placement = LocalPlacement::default();
        Ok((
            records(origin(group.group), index, &placement, changes.writes),
            Reply::Account(account),
        ))
    }

    fn apply_to_directory(&self, _: &DirectoryState, _: LogEntry<'_>) -> GroupResult {
        Err(not_for_directory())
    }

    fn clear_generated(&mut self) {
        self.control_minimum = None;
    }
}
