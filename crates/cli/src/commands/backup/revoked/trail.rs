//! Reads the changes since a backup from a sink's files, and checks the files against their signed
//! digests.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use serde_json::Value;
use tidegate_audit::files::{DigestFile, format_minute, gunzip, strip_sink_prefix};
use tidegate_authn::payload_hash;
use tidegate_base::UnixMillis;

use super::entry::Entry;
use crate::{
    BoxError,
    commands::{audit::minute_from_key, backup::location::StorageLocation},
};

const CONCURRENT_READS: usize = 8;

/// The files of a sink.
pub(super) struct SinkFiles {
    location: StorageLocation,
    digests: Vec<String>,
    logs: BTreeSet<String>,
}

/// The changes and gaps in a sink's files since some time.
#[derive(Default)]
pub(super) struct Trail {
    pub(super) entries: Vec<Entry>,
    /// A sentence for each file that is missing or cannot be verified.
    pub(super) gaps: Vec<String>,
    pub(super) unreadable_files: usize,
    /// The end of each account's last verified digest.
    pub(super) verified_until: BTreeMap<u64, u64>,
}

fn account_of(path: &str) -> Option<u64> {
    path.split('/').nth(1)?.parse().ok()
}

/// Returns true unless the file's name says that it is from before the minute `since`.
fn is_recent(path: &str, since: &str) -> bool {
    minute_from_key(path).is_none_or(|minute| minute.as_str() >= since)
}

fn parse_records(text: &[u8]) -> Option<Vec<Value>> {
    match serde_json::from_slice::<Value>(text).ok()?.get_mut("Records")?.take() {
        Value::Array(records) => Some(records),
        _ => None,
    }
}

impl SinkFiles {
    /// Lists the files of all accounts. Fails if there is no log file.
    pub(super) async fn list(location: StorageLocation) -> Result<Self, BoxError> {
        let (mut digests, mut logs) = (Vec::new(), BTreeSet::new());
        let paths = location.list_files("AWSLogs").await?;
        for path in paths.into_iter().filter(|path| path.ends_with(".json.gz")) {
            if path.contains("/CloudTrail-Digest/") {
                digests.push(path);
            } else if path.contains("/CloudTrail/") {
                logs.insert(path);
            }
        }
        if logs.is_empty() {
            let address = location.address("AWSLogs");
            return Err(format!("no log files in `{address}`: check --audit-log").into());
        }
        // Newest first, by the time at the end of the name.
        digests.sort_by(|a, b| b.rsplit('_').next().cmp(&a.rsplit('_').next()));
        Ok(Self { location, digests, logs })
    }

    /// Returns the path, the uncompressed contents and the signature of each file. The contents of
    /// a damaged one are empty.
    async fn read<'p>(
        &self,
        paths: &[&'p String],
    ) -> Result<Vec<(&'p String, Vec<u8>, String)>, BoxError> {
        let reads = paths.iter().map(|&path| async move {
            let (bytes, signature) = self.location.read(path).await?;
            Ok::<_, BoxError>((path, gunzip(&bytes).unwrap_or_default(), signature))
        });
        try_join_all(reads).await
    }

    /// Returns the hash of each log file that a digest with a valid signature lists.
    async fn read_digests(
        &self,
        keys: &[&[u8]],
        since: &str,
        trail: &mut Trail,
    ) -> Result<BTreeMap<String, String>, BoxError> {
        let mut hashes = BTreeMap::new();
        // A copy of a bucket lacks the signatures, but each digest repeats that of the one before.
        let mut repeated = BTreeMap::<String, String>::new();
        let mut referenced = BTreeSet::<String>::new();
        let paths: Vec<_> = self.digests.iter().filter(|path| is_recent(path, since)).collect();
        for batch in paths.chunks(CONCURRENT_READS) {
            for (path, text, signature) in self.read(batch).await? {
                let Ok(digest) = serde_json::from_slice::<DigestFile>(&text) else {
                    trail.gaps.push(format!("{path} is not a digest"));
                    continue;
                };
                let previous = digest.previous_digest_s3_object.as_deref().map(strip_sink_prefix);
                let previous = previous.map(str::to_owned);
                repeated.extend(previous.clone().zip(digest.previous_digest_signature.clone()));
                let is_signed = [&signature].into_iter().chain(repeated.get(path)).any(|found| {
                    keys.iter().any(|key| digest.is_signed_by(key, path, &text, found))
                });
                if !is_signed {
                    trail.gaps.push(format!("{path} is not signed by a voter in the backup"));
                    continue;
                }
                let end = UnixMillis::parse(&digest.digest_end_time);
                if let Some((account, end)) = account_of(path).zip(end) {
                    let until = trail.verified_until.entry(account).or_default();
                    *until = end.0.max(*until);
                }
                referenced.extend(previous.filter(|path| is_recent(path, since)));
                for log in digest.log_files {
                    hashes.insert(strip_sink_prefix(&log.s3_object).to_owned(), log.hash_value);
                }
            }
        }
        for path in paths {
            referenced.remove(path);
        }
        trail.gaps.extend(referenced.iter().map(|path| format!("{path} is missing")));
        Ok(hashes)
    }

    /// Reads the files that were written since `since`. `keys` are those that can sign a digest.
    pub(super) async fn trail(&self, keys: &[&[u8]], since: u64) -> Result<Trail, BoxError> {
        let since = format_minute(since);
        let mut trail = Trail::default();
        let hashes = self.read_digests(keys, &since, &mut trail).await?;
        let listed = hashes.keys().filter(|path| is_recent(path, &since));
        let missing = listed.filter(|path| !self.logs.contains(*path));
        trail.gaps.extend(missing.map(|path| format!("{path} is missing")));
        let mut unlisted = BTreeMap::<u64, usize>::new();
        let paths: Vec<_> = self.logs.iter().filter(|path| is_recent(path, &since)).collect();
        for batch in paths.chunks(CONCURRENT_READS) {
            for (path, text, _) in self.read(batch).await? {
                let Some(records) = parse_records(&text) else {
                    trail.gaps.push(format!("{path} is not a log file"));
                    trail.unreadable_files += 1;
                    continue;
                };
                let is_verified = hashes.get(path) == Some(&payload_hash(&text));
                if !hashes.contains_key(path) {
                    *unlisted.entry(account_of(path).unwrap_or_default()).or_default() += 1;
                } else if !is_verified {
                    trail.gaps.push(format!("{path} was changed"));
                }
                let entries = records.iter().filter_map(|r| Entry::from_record(r, is_verified));
                trail.entries.extend(entries);
            }
        }
        trail.gaps.extend(unlisted.iter().map(|(account, count)| {
            format!("no signed digest lists {count} of the log files of account {account:012}")
        }));
        Ok(trail)
    }
}
