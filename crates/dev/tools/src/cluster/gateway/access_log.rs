//! The size-bounded access log that the gateways of a development cluster share.
//!
//! A record is written before its response is sent, so a test can read it as soon as it has the
//! response. A production gateway writes in the background instead.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write as _},
    path::PathBuf,
};

use serde::Deserialize;
use tidegate_base::ArnRef;
use tidegate_files::{Replacement, open_log};
use tidegate_gateway_protocol::access_log::{Outcome, Record};

use crate::cluster::mock_reset::Activity;

/// Size at which the older half of the log is discarded.
pub(super) const DEV_ACCESS_LOG_BYTES_MAX: u64 = 32 << 20;

/// A receiver of every record, including those that the file later loses. It must not block.
pub(crate) type Subscriber = Box<dyn FnMut(&Record) + Send>;

/// An open log file.
pub(super) struct AccessLog {
    path: PathBuf,
    file: File,
    bytes_max: u64,
    /// Records that were discarded or not written, and that no line reports yet.
    lost: u64,
    /// The regions of the resources that successful requests have used.
    regions: BTreeSet<String>,
    /// The forwarded operations that were checked by action only, as `service:Operation`.
    action_only: BTreeSet<String>,
    subscriber: Option<Subscriber>,
    /// The most that requests can have changed since this was last cleared.
    pub(super) activity: Activity,
}

/// The only field of a discarded record that still matters.
#[derive(Default, Deserialize)]
struct Discarded {
    lost_records: Option<u64>,
}

impl AccessLog {
    /// Opens or creates the file.
    pub(super) fn open(path: PathBuf, bytes_max: u64) -> io::Result<Self> {
        let file = open_log(&path)?;
        let content = fs::read(&path)?;
        let mut log = Self {
            path,
            file,
            bytes_max,
            lost: 0,
            regions: BTreeSet::new(),
            action_only: BTreeSet::new(),
            subscriber: None,
            activity: Activity::None,
        };
        // The upstream can still have the resources of an earlier run.
        for line in content.split(|byte| *byte == b'\n') {
            log.note(&serde_json::from_slice(line).unwrap_or_default());
        }
        Ok(log)
    }

    /// Returns the regions in which the upstream can have resources.
    pub(super) fn regions(&self) -> &BTreeSet<String> {
        &self.regions
    }

    /// Returns the forwarded operations that were checked by action only.
    pub(super) fn action_only(&self) -> &BTreeSet<String> {
        &self.action_only
    }

    fn note(&mut self, record: &Record) {
        self.activity = self.activity.max(Activity::of(record));
        if record.action_only && matches!(record.outcome, Outcome::Forwarded | Outcome::AuditOnly) {
            self.action_only.insert(format!("{}:{}", record.service, record.operation));
        }
        let is_name = |region: &&str| {
            !region.is_empty() && region.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        };
        // The first permission is on the request's own resource, whose region the gateway checked.
        let arn = record.permissions.first().and_then(|found| ArnRef::parse(&found.resource));
        let region = arn.map(|arn| arn.region);
        self.regions
            .extend(region.filter(is_name).filter(|_| record.status < 400).map(str::to_owned));
    }

    /// Removes all records.
    pub(super) fn clear(&mut self) -> io::Result<()> {
        self.lost = 0;
        self.regions.clear();
        self.action_only.clear();
        self.file.set_len(0)
    }

    /// Passes all later records to `subscriber`.
    pub(super) fn subscribe(&mut self, subscriber: Subscriber) {
        self.subscriber = Some(subscriber);
    }

    /// Passes a record to the subscriber without writing it.
    pub(super) fn publish(&mut self, record: &Record) {
        if let Some(subscriber) = &mut self.subscriber {
            subscriber(record);
        }
    }

    /// Appends a gateway's record, unless it is that of a reset or a relayed request.
    pub(super) fn write_from_gateway(&mut self, record: Record) {
        // A reset is not a request to AWS.
        if record.operation == tidegate_gateway::MOTO_RESET && record.status == 200 {
            return;
        }
        // The node that executes a relayed request reports it, with its caller and permissions.
        if !record.is_relayed() {
            self.write(record);
        }
    }

    /// Appends a record. If that fails, the next record reports it as lost.
    pub(super) fn write(&mut self, record: Record) {
        self.publish(&record);
        self.note(&record);
        if let Err(error) = self.append(record) {
            self.lost += 1;
            tracing::error!(%error, path = %self.path.display(), "failed to write the access log");
        }
    }

    fn append(&mut self, mut record: Record) -> io::Result<()> {
        if self.file.metadata()?.len() >= self.bytes_max {
            self.discard_older_half()?;
        }
        record.lost_records = (self.lost > 0).then_some(self.lost);
        let mut line = serde_json::to_vec(&record)?;
        line.push(b'\n');
        self.file.write_all(&line)?;
        self.lost = 0;
        Ok(())
    }

    /// Replaces the file, so that a concurrent reader still sees a complete log.
    fn discard_older_half(&mut self) -> io::Result<()> {
        let content = fs::read(&self.path)?;
        let (mut start, mut lost) = (0, self.lost);
        for line in content.split_inclusive(|byte| *byte == b'\n') {
            if start >= content.len() / 2 {
                break;
            }
            start += line.len();
            let discarded: Discarded = serde_json::from_slice(line).unwrap_or_default();
            lost += 1 + discarded.lost_records.unwrap_or(0);
        }
        Replacement::new(&self.path)?.commit(content.get(start..).unwrap_or_default())?;
        (self.file, self.lost) = (open_log(&self.path)?, lost);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stays_bounded_and_accounts_for_every_record() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log.jsonl");
        let mut log = AccessLog::open(path.clone(), 2_000).unwrap();
        for written in 1..=100 {
            log.write(Record { request_id: written.to_string(), ..Record::default() });
            let text = fs::read_to_string(&path).unwrap();
            assert!(text.len() < 2_200, "{}", text.len());
            let records: Vec<Record> =
                text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
            assert_eq!(records.last().unwrap().request_id, written.to_string());
            let counts = records.iter().map(|record| 1 + record.lost_records.unwrap_or(0));
            assert_eq!(counts.sum::<u64>(), written);
        }
    }
}
