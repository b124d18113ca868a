//! Creates an account in its Raft group.

use tidegate_base::AccountId;

use super::{ApplyToGroup, Changes, GroupResult, LogEntry, origin, records};
use crate::{
    DirectoryState, EntityKind, GroupState, Key, LocalPlacement, Rejection, Reply, ResourceKind,
    command::{
        account::roles::SESSION_SECONDS_DEFAULT, authorize::cluster_only,
        directory::not_for_directory,
    },
    record::{
        AccessKey, AccessRole, Account, ControlMinimum, Edge, Role,
        compliance::controls::ControlSettings, resource::Resource,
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
        /// A role with `AdministratorAccess`, which is created atomically with the account.
        access_role: Option<AccessRole> = (message, optional, tag = "4");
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
        if let Some(role) = &self.access_role {
            put_access_role(&account, role, &mut changes);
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

/// Writes the role as AWS Organizations creates it.
fn put_access_role(account: &Account, requested: &AccessRole, changes: &mut Changes) {
    let partition = if account.partition.is_empty() { "aws" } else { &account.partition };
    let trust_policy = format!(
        concat!(
            r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","#,
            r#""Principal":{{"AWS":"arn:{}:iam::{:012}:root"}},"Action":"sts:AssumeRole"}}]}}"#,
        ),
        partition, requested.trusted_account
    );
    let role = Role {
        name: requested.name.clone(),
        path: "/".to_owned(),
        id: requested.id.clone(),
        created: account.created,
        trust_policy,
        session_seconds_max: SESSION_SECONDS_DEFAULT,
        ..Role::default()
    };
    let lower = role.name.to_ascii_lowercase();
    let policy = format!("arn:{partition}:iam::aws:policy/AdministratorAccess");
    let attachment = Key::Attachment(account.id, EntityKind::Role, lower.clone(), policy);
    changes.put(Key::Role(account.id, lower), &role);
    changes.put(attachment, &Edge { created: account.created });
}
