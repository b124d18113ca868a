//! The changes in an audit log, and the rules for which of them a restore believes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tidegate_audit::AccessChange;
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::DirectoryState;

use crate::commands::audit::str_at;

/// Files from this long before a backup are read too. The nodes' clocks can differ, and a
/// quarantine is in a backup only once its account has imported it.
pub(super) const MARGIN_MILLIS: u64 = 3_600_000;
/// A change without a log position may be missing from a backup that is this much newer.
const SKEW_MILLIS: u64 = 60_000;

/// The place of a change in the log of a Raft group.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    pub(super) group: u32,
    pub(super) index: u64,
}

/// A change, with what its record says about its origin.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) change: AccessChange,
    /// The record's `eventID`.
    pub(super) id: String,
    /// The operation, followed by the ARN of its first resource.
    pub(super) summary: String,
    /// Unix milliseconds, in whole seconds.
    pub(super) time: u64,
    /// The caller's account.
    pub(super) account: u64,
    /// The caller's ARN, or empty for the cluster itself.
    pub(super) caller: String,
    pub(super) position: Option<Position>,
    /// The node that signed the record.
    signer: u64,
    /// True for a retry that returned the result of an earlier request.
    pub(super) is_replay: bool,
    /// True if a signed digest covers the record's file.
    is_verified: bool,
}

fn parse_position(text: &str) -> Option<Position> {
    let (group, index) = text.strip_prefix('g')?.split_once(':')?;
    Some(Position { group: group.parse().ok()?, index: index.parse().ok()? })
}

impl Entry {
    /// Returns `None` unless the record is that of an [`AccessChange`].
    pub(super) fn from_record(record: &Value, is_verified: bool) -> Option<Self> {
        let text = |pointer| str_at(record, pointer);
        let change = AccessChange::from_record(record)?;
        let summary = [text("/eventName"), text("/resources/0/ARN")].join(" ");
        Some(Self {
            change,
            id: text("/eventID").to_owned(),
            summary: summary.trim_end().to_owned(),
            time: UnixMillis::parse(text("/eventTime"))?.0,
            account: text("/recipientAccountId").parse().ok()?,
            caller: text("/userIdentity/arn").to_owned(),
            position: parse_position(text("/additionalEventData/position")),
            signer: text("/additionalEventData/node").strip_prefix('n')?.parse().ok()?,
            is_replay: !text("/additionalEventData/replayed").is_empty(),
            is_verified,
        })
    }
}

/// The point in the cluster's history at which a backup was taken.
#[derive(Debug)]
pub(super) struct BackupPoint {
    /// Unix milliseconds.
    pub(super) time: u64,
    /// False if the backup can lack changes of any age.
    pub(super) is_confirmed: bool,
    /// The log index of each Raft group.
    pub(super) indexes: BTreeMap<u32, u64>,
}

impl BackupPoint {
    /// Returns true if the backup is known to have the change.
    pub(super) fn includes(&self, entry: &Entry) -> bool {
        match entry.position {
            // A recovery can assign an index again, so the time counts too.
            Some(Position { group, index }) => {
                self.indexes.get(&group).is_some_and(|last| index <= *last)
                    && entry.time <= self.time + MARGIN_MILLIS
            }
            None => self.is_confirmed && entry.time + SKEW_MILLIS < self.time,
        }
    }
}

/// The nodes whose records count: the backup's voters, and those that they have added since.
struct Voters<'a> {
    directory: &'a DirectoryState,
    /// Each node with its Raft group.
    added: BTreeSet<(u64, u64)>,
    revoked: BTreeSet<u64>,
}

impl Voters<'_> {
    fn have_signed(&self, entry: &Entry) -> bool {
        let Ok(account) = AccountId::from_u64(entry.account) else { return false };
        let group = self.directory.account(account).map_or(0, |placement| placement.group);
        let was_added = |group: u32| self.added.contains(&(entry.signer, u64::from(group)));
        let is_voter = self.directory.is_authoritative_for(entry.signer, account)
            || was_added(0)
            || was_added(group);
        is_voter && !self.revoked.contains(&entry.signer)
    }

    fn observe(&mut self, entry: &Entry) {
        match &entry.change {
            AccessChange::VotersChanged { voters, groups } => {
                let groups = if groups.is_empty() { &[0][..] } else { groups };
                for group in groups {
                    self.added.extend(voters.iter().map(|voter| (*voter, *group)));
                }
            }
            AccessChange::NodeRevoked(node) => {
                self.revoked.insert(*node);
            }
            _ => {}
        }
    }
}

/// The changes of an audit log, each list oldest first.
#[derive(Debug, Default)]
pub(super) struct Screened {
    pub(super) trusted: Vec<Entry>,
    /// The others, each with the reason.
    pub(super) ignored: Vec<(Entry, String)>,
}

/// Separates the verified changes that voters have signed, up to `cutoff`, from the others. Removes
/// the copies that repeated deliveries have left.
pub(super) fn screen(
    mut entries: Vec<Entry>,
    directory: &DirectoryState,
    backup: &BackupPoint,
    cutoff: u64,
) -> Screened {
    entries.sort_by_key(|entry| (entry.time, entry.position.map_or(u64::MAX, |at| at.index)));
    let mut voters = Voters { directory, added: BTreeSet::new(), revoked: BTreeSet::new() };
    // A revoked node's records do not count, even those from before its revocation.
    for entry in &entries {
        let is_new = entry.time <= cutoff && !backup.includes(entry);
        if is_new && entry.is_verified && voters.have_signed(entry) {
            voters.observe(entry);
        }
    }
    let (mut screened, mut seen) = (Screened::default(), BTreeSet::new());
    for entry in entries {
        let reason = if !entry.is_verified {
            "its file is not verified".to_owned()
        } else if !voters.have_signed(&entry) {
            format!("n{} is not a trusted voter", entry.signer)
        } else if entry.time > cutoff {
            "it is after --audit-until".to_owned()
        } else {
            if seen.insert(entry.id.clone()) {
                screened.trusted.push(entry);
            }
            continue;
        };
        screened.ignored.push((entry, reason));
    }
    screened.ignored.retain(|(entry, _)| !backup.includes(entry) && seen.insert(entry.id.clone()));
    screened
}
