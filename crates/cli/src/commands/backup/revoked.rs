//! Finds the access keys of a backup that were revoked later, in the log files of an audit sink.
//! Also finds later deletions of accounts, and changes to organizations.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use serde::Serialize;
use serde_json::Value;
use tidegate_audit::{
    Outcome, alarms,
    files::{format_minute, gunzip},
};
use tidegate_base::UnixMillis;
use tidegate_controllers::backup::{BackupAccessKey, BackupHeader};

use super::location::StorageLocation;
use crate::{
    BoxError,
    commands::{
        audit::{minute_from_key, str_at},
        human::{format_table, new_table, render_table},
        output::notice,
    },
};

/// Files from this long before the backup are read too, because the nodes' clocks can differ.
const MARGIN_MILLIS: u64 = 3_600_000;
const CONCURRENT_READS: usize = 8;

/// The log files of a sink.
pub(super) struct LogFiles {
    location: StorageLocation,
    paths: Vec<String>,
}

impl LogFiles {
    /// Lists the files of all accounts, if there is a location. Fails if it has none.
    pub(super) async fn list(location: Option<StorageLocation>) -> Result<Option<Self>, BoxError> {
        let Some(location) = location else { return Ok(None) };
        let mut paths = location.list_files("AWSLogs").await?;
        paths.retain(|path| path.contains("/CloudTrail/") && path.ends_with(".json.gz"));
        if paths.is_empty() {
            let address = location.address("AWSLogs");
            return Err(format!("no log files in `{address}`: check --audit-log").into());
        }
        Ok(Some(Self { location, paths }))
    }

    async fn read(&self, path: &str) -> Result<Vec<Value>, String> {
        let (bytes, _) = self.location.read(path).await.map_err(|error| error.to_string())?;
        let file = gunzip(&bytes).and_then(|text| serde_json::from_slice::<Value>(&text).ok());
        match file.and_then(|mut file| file.get_mut("Records").map(Value::take)) {
            Some(Value::Array(records)) => Ok(records),
            _ => Err(format!("`{}` is not a log file", path.escape_debug())),
        }
    }
}

/// A change to an access key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Activated,
    Deactivated,
    Deleted,
}

/// The time of the last change of each kind, by account and key ID. The empty ID stands for all
/// keys of the root user.
#[derive(Default)]
struct Changes(BTreeMap<(u64, String), BTreeMap<Change, u64>>);

fn is_successful_change(record: &Value) -> bool {
    Outcome::of(record) == Outcome::Succeeded && str_at(record, "/eventCategory") == "Management"
}

/// The deletion of an account, or a change to an organization that raises an alarm.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct AccountChange {
    time: String,
    /// The caller's account.
    by_account: String,
    change: String,
}

impl AccountChange {
    /// Returns a record's change, unless it precedes the second of `since` (Unix milliseconds).
    fn from_record(record: &Value, since: u64) -> Option<Self> {
        let text = |pointer| str_at(record, pointer);
        let time = UnixMillis::parse(text("/eventTime"))?;
        if !is_successful_change(record) || time.0 / 1_000 < since / 1_000 {
            return None;
        }
        let fact = |name| record.get("additionalEventData")?.get(name)?.as_str();
        let change = match (text("/eventSource"), text("/eventName")) {
            ("tidegate.dev", "DeleteAccount") => {
                format!("deleted account {}", text("/requestParameters/accountId"))
            }
            _ => fact(alarms::MEMBERSHIP).or_else(|| fact(alarms::GUARDRAIL))?.to_owned(),
        };
        let by_account = text("/userIdentity/accountId").to_owned();
        Some(Self { time: time.to_string(), by_account, change })
    }
}

impl Changes {
    /// Notes the record if it is that of a successful change to an access key.
    fn observe(&mut self, record: &Value) -> Option<()> {
        let text = |pointer| str_at(record, pointer);
        if !is_successful_change(record) {
            return None;
        }
        let key = Some(text("/requestParameters/accessKeyId")).filter(|key| !key.is_empty());
        let (key, change) = match (text("/eventSource"), text("/eventName")) {
            ("iam.amazonaws.com", "DeleteAccessKey") => (key?, Change::Deleted),
            ("iam.amazonaws.com", "UpdateAccessKey") => match text("/requestParameters/status") {
                "Active" => (key?, Change::Activated),
                _ => (key?, Change::Deactivated),
            },
            ("tidegate.dev", "InactiveAccessKeyDeactivated") => {
                (text("/additionalEventData/accessKeyId"), Change::Deactivated)
            }
            ("signin.amazonaws.com", "PasswordRecoveryCompleted") => ("", Change::Deleted),
            _ => return None,
        };
        let account = text("/recipientAccountId").parse().ok()?;
        let time = UnixMillis::parse(text("/eventTime"))?.0;
        let last = self.0.entry((account, key.to_owned())).or_default().entry(change).or_default();
        *last = time.max(*last);
        Some(())
    }

    /// Returns the revocation that restoring this key undoes, if any.
    fn undone(&self, BackupAccessKey { account, key }: &BackupAccessKey) -> Option<RevokedKey> {
        // Records have whole seconds.
        let last = |id: &str, change, since: u64| {
            let time = *self.0.get(&(*account, id.to_owned()))?.get(&change)?;
            (time / 1_000 >= since / 1_000).then_some(time)
        };
        // An older deletion is that of another key, since an ID can be imported again.
        let deleted = last(&key.id, Change::Deleted, key.created)
            .or_else(|| last("", Change::Deleted, key.created).filter(|_| key.user.is_empty()));
        let (change, time) = if let Some(time) = deleted {
            ("deleted", time)
        } else {
            let activated = last(&key.id, Change::Activated, 0).unwrap_or(0);
            let since = activated.max(key.created).max(key.reactivated);
            ("deactivated", last(&key.id, Change::Deactivated, since).filter(|_| key.active)?)
        };
        Some(RevokedKey {
            account: format!("{account:012}"),
            user: key.user.clone(),
            access_key_id: key.id.clone(),
            change,
            time: UnixMillis(time).to_string(),
        })
    }
}

#[derive(Serialize)]
struct RevokedKey {
    account: String,
    /// Empty for the root user.
    user: String,
    access_key_id: String,
    change: &'static str,
    time: String,
}

/// The keys that were revoked after a backup, and how far the audit log reaches.
#[derive(Serialize)]
pub(super) struct RevokedKeys {
    access_keys: Vec<RevokedKey>,
    /// Oldest first. A set, because several accounts can receive a record of one change.
    account_changes: BTreeSet<AccountChange>,
    /// The time of the newest record, if that is after the backup.
    known_until: Option<String>,
    unreadable_files: usize,
}

impl RevokedKeys {
    /// Searches the files, if there are any. Warns about those that it cannot read.
    pub(super) async fn find(
        files: Option<LogFiles>,
        backup: &BackupHeader,
        keys: &[BackupAccessKey],
    ) -> Option<Self> {
        let mut files = files?;
        // A backup that no quorum has confirmed can lack changes of any age.
        if !backup.unconfirmed {
            let since = format_minute(backup.created_at.saturating_sub(MARGIN_MILLIS));
            files.paths.retain(|path| minute_from_key(path).is_none_or(|minute| minute >= since));
        }
        let (mut changes, mut newest, mut unreadable_files) = (Changes::default(), None, 0);
        let mut account_changes = BTreeSet::new();
        let since = if backup.unconfirmed { 0 } else { backup.created_at };
        for paths in files.paths.chunks(CONCURRENT_READS) {
            for result in join_all(paths.iter().map(|path| files.read(path))).await {
                let records = result.unwrap_or_else(|error| {
                    notice!("warning: {error}");
                    unreadable_files += 1;
                    Vec::new()
                });
                for record in records {
                    newest = newest.max(UnixMillis::parse(str_at(&record, "/eventTime")));
                    changes.observe(&record);
                    account_changes.extend(AccountChange::from_record(&record, since));
                }
            }
        }
        let newest = newest.filter(|time| time.0 >= backup.created_at);
        Some(Self {
            access_keys: keys.iter().filter_map(|key| changes.undone(key)).collect(),
            account_changes,
            known_until: newest.map(|time| time.to_string()),
            unreadable_files,
        })
    }

    /// Formats the keys as a table, followed by what the search may have missed.
    pub(super) fn describe(&self) -> String {
        let mut table = new_table(&["account", "user", "access key", "change", "time"]);
        for RevokedKey { account, user, access_key_id, change, time } in &self.access_keys {
            let user = if user.is_empty() { "(root)" } else { user.as_str() };
            table.add_row([account.as_str(), user, access_key_id.as_str(), *change, time.as_str()]);
        }
        let mut text = if self.access_keys.is_empty() {
            "Found no access key that was deleted or deactivated since the backup.\n".to_owned()
        } else {
            let table = render_table(&table);
            format!("A restore undoes these changes. Repeat them before clients connect:\n{table}")
        };
        if !self.account_changes.is_empty() {
            let rows = self.account_changes.iter().map(|c| [&c.time, &c.by_account, &c.change]);
            text += "Check these changes to accounts and organizations, and repeat lost ones:\n";
            text += &format_table(&["time", "by account", "change"], rows);
        }
        let end = self.known_until.as_deref().unwrap_or("or before the backup");
        let unreadable = match self.unreadable_files {
            0 => String::new(),
            count => format!(", as are those in {count} unreadable files"),
        };
        format!("\n{text}The audit log ends at {end}. Later changes are unknown{unreadable}.\n")
    }
}

#[cfg(test)]
mod tests;
