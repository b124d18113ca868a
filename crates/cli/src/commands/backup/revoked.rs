//! Finds the credentials and principals of a backup that were revoked later, in the files of an
//! audit sink, so that a restore can block them.
//!
//! The log can also have the attack or the mistake that led to the restore. A record therefore
//! counts only if it is verified and a voter has signed it, and it can never cause more than a
//! block that can be lifted.

mod blocks;
mod entry;
mod replay;
mod trail;

use std::time::SystemTime;

use serde::Serialize;
use tidegate_audit::AccessChange;
use tidegate_authn::{ClusterKey, payload_hash};
use tidegate_base::{UnixMillis, text::escape};
use tidegate_cluster::config::audit::AuditConfig;
use tidegate_controllers::backup::{Backup, Blocks};

use self::{
    blocks::Block,
    entry::{BackupPoint, Entry, MARGIN_MILLIS, Screened},
    replay::Snapshot,
    trail::{SinkFiles, Trail},
};
use super::location::StorageLocation;
use crate::{
    BoxError, clock,
    commands::{audit::parse_time, human::format_table, output::notice},
};

/// The arguments that name an audit log.
#[derive(Debug, clap::Args)]
pub struct AuditLogArgs {
    /// Find the access that was revoked since the backup in an audit sink's files
    ///
    /// The directory or `s3://BUCKET/PREFIX` of an operator's sink. `restore` blocks those
    /// credentials and principals until they are released, and `backup verify` lists them.
    #[arg(long, value_name = "LOCATION")]
    audit_log: Option<StorageLocation>,
    /// Ignore later changes, such as an attacker's: a date, or a duration such as 2h
    #[arg(long, value_name = "TIME", requires = "audit_log", value_parser = parse_time)]
    audit_until: Option<SystemTime>,
}

/// A change that no block stands for.
#[derive(Debug, Serialize)]
struct Row {
    time: String,
    /// The caller's account.
    by_account: String,
    change: String,
    /// Why the record does not count.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

impl Row {
    fn new(entry: &Entry, change: &str, reason: Option<String>) -> Self {
        Self {
            time: UnixMillis(entry.time).to_string(),
            by_account: format!("{:012}", entry.account),
            change: change.to_owned(),
            reason,
        }
    }
}

/// A revoked access key.
#[derive(Debug, Serialize)]
struct RevokedKey {
    account: String,
    /// Empty for the root user.
    user: String,
    access_key_id: String,
    change: &'static str,
    time: String,
}

impl RevokedKey {
    fn from_block(block: &Block) -> Option<Self> {
        let user = block.arn.rsplit_once('/').map_or("", |(_, name)| name);
        Some(Self {
            account: block.account.clone(),
            user: user.to_ascii_lowercase(),
            access_key_id: block.access_key_id.clone()?,
            change: block.change,
            time: block.time.clone(),
        })
    }
}

/// The access that was revoked after a backup, and what the audit log leaves unknown.
#[derive(Debug, Serialize)]
pub(super) struct Revoked {
    #[serde(skip)]
    pub(super) to_store: Blocks,
    blocks: Vec<Block>,
    /// The blocks of access keys.
    access_keys: Vec<RevokedKey>,
    /// Changes to permissions, accounts and organizations, oldest first.
    account_changes: Vec<Row>,
    ignored_changes: Vec<Row>,
    gaps: Vec<String>,
    /// The end of the newest verified digest, if that is after the backup.
    known_until: Option<String>,
    unreadable_files: usize,
}

/// Returns a gap for each account whose digests end early. Every account gets one in each interval.
fn short_chains(snapshot: &Snapshot, trail: &Trail, interval: u64) -> Vec<String> {
    let newest = trail.verified_until.values().copied().max().unwrap_or(0);
    let expected = newest - newest % interval.max(1);
    let mut gaps = Vec::new();
    for account in snapshot.accounts.keys() {
        match trail.verified_until.get(account) {
            None => gaps.push(format!("account {account:012} has no signed digest")),
            Some(end) if *end < expected => gaps.push(format!(
                "the signed digests of account {account:012} end at {}",
                UnixMillis(*end)
            )),
            Some(_) => {}
        }
    }
    gaps
}

impl AuditLogArgs {
    /// Reads the audit log, if there is one, and warns if it has gaps.
    pub(super) async fn find(
        &self,
        backup: &Backup,
        key: &ClusterKey,
    ) -> Result<Option<Revoked>, BoxError> {
        let Some(location) = self.audit_log.clone() else { return Ok(None) };
        let files = SinkFiles::list(location).await?;
        let point = BackupPoint {
            time: backup.header().created_at,
            is_confirmed: !backup.header().unconfirmed,
            indexes: backup.groups().map(|(group, index)| (group.0, index)).collect(),
        };
        let snapshot = Snapshot {
            directory: backup.directory()?,
            accounts: backup.accounts()?.clone(),
            point,
        };
        let BackupPoint { time, is_confirmed, .. } = snapshot.point;
        let since = if is_confirmed { time.saturating_sub(MARGIN_MILLIS) } else { 0 };
        // Earlier files are those of the cluster that this one was restored from.
        let since = since.max(snapshot.directory.cluster().map_or(0, |c| c.restored_at));
        let mut trail = files.trail(&backup.digest_keys(&snapshot.directory), since).await?;
        // The settings need the sealing key, which `backup verify` may lack.
        let settings = backup.settings(key).ok().flatten();
        let audit = settings.map_or_else(AuditConfig::default, |settings| settings.node.audit);
        trail.gaps.extend(short_chains(&snapshot, &trail, audit.digest_interval_ms));
        let cutoff = self.audit_until.map_or(u64::MAX, |time| clock::to_millis(time).0);
        let revoked = Revoked::new(&snapshot, trail, cutoff, clock::now().0);
        if !revoked.gaps.is_empty() || !revoked.ignored_changes.is_empty() {
            notice!(
                "warning: revoked access may work again after a restore (gaps in the audit log: \
                 {}, ignored changes: {})",
                revoked.gaps.len(),
                revoked.ignored_changes.len()
            );
        }
        Ok(Some(revoked))
    }
}

impl Revoked {
    fn new(snapshot: &Snapshot, trail: Trail, cutoff: u64, now: u64) -> Self {
        let Screened { trusted, ignored } =
            entry::screen(trail.entries, &snapshot.directory, &snapshot.point, cutoff);
        let mut to_store = Blocks::default();
        let undone = replay::undone(snapshot, &trusted, now);
        let blocks: Vec<Block> = undone
            .iter()
            .filter_map(|found| blocks::add(&mut to_store, snapshot, found, now))
            .collect();
        let lost = trusted.iter().filter(|entry| !snapshot.point.includes(entry));
        let account_changes = lost.filter_map(|entry| match &entry.change {
            AccessChange::Other(change) => Some(Row::new(entry, change, None)),
            AccessChange::AccountClosed(account) => {
                Some(Row::new(entry, &format!("closed or deleted account {account:012}"), None))
            }
            AccessChange::NodeRevoked(node) => {
                Some(Row::new(entry, &format!("revoked n{node}"), None))
            }
            _ => None,
        });
        let ignored = ignored.into_iter();
        let newest = trail.verified_until.into_values().max();
        Self {
            to_store,
            access_keys: blocks.iter().filter_map(RevokedKey::from_block).collect(),
            blocks,
            account_changes: account_changes.collect(),
            ignored_changes: ignored
                .map(|(entry, reason)| Row::new(&entry, &entry.summary, Some(reason)))
                .collect(),
            gaps: trail.gaps,
            known_until: newest
                .filter(|end| *end >= snapshot.point.time)
                .map(|end| UnixMillis(end).to_string()),
            unreadable_files: trail.unreadable_files,
        }
    }

    /// Returns a hash that differs between restores with different blocks. It is empty for none.
    pub(super) fn fingerprint(&self) -> String {
        if self.blocks.is_empty() {
            return String::new();
        }
        payload_hash(&serde_json::to_vec(&self.blocks).unwrap_or_default())
    }

    /// Formats the blocks under `heading`, followed by what they may have missed.
    pub(super) fn describe(&self, heading: &str) -> String {
        let mut text = "\nFound no credential or principal to block.\n".to_owned();
        if !self.blocks.is_empty() {
            let rows = self.blocks.iter().map(|block| {
                let key = block.access_key_id.as_deref().unwrap_or_default();
                let id = block.quarantine_id.as_deref().unwrap_or("(locked)");
                [block.kind, key, &block.arn, block.change, &block.time, id]
            });
            let table = format_table(&["kind", "key", "of", "change", "time", "quarantine"], rows);
            text = format!(
                "\n{heading}\n{table}To release one, run `tidegate quarantine lift`, or `tidegate \
                 sign-in unlock` for a password or MFA device.\n"
            );
        }
        if !self.account_changes.is_empty() {
            let rows = self.account_changes.iter().map(|c| [&c.time, &c.by_account, &c.change]);
            text += "A restore undoes these changes. Repeat them before clients connect:\n";
            text += &format_table(&["time", "by account", "change"], rows);
        }
        if !self.ignored_changes.is_empty() {
            let rows = self.ignored_changes.iter().map(|c| {
                [c.time.as_str(), &c.by_account, &c.change, c.reason.as_deref().unwrap_or_default()]
            });
            text += "These changes block nothing. Check them, and repeat the genuine ones:\n";
            text += &format_table(&["time", "by account", "change", "reason"], rows);
        }
        if !self.gaps.is_empty() {
            text += "Gaps in the audit log:\n";
            text.extend(self.gaps.iter().map(|gap| ["  ", &escape(gap), "\n"].concat()));
        }
        let end = self.known_until.as_deref().unwrap_or("or before the backup");
        format!("{text}The verified audit log ends at {end}. Later changes are unknown.\n")
    }
}

#[cfg(test)]
mod tests;
