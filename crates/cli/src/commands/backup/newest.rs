//! Chooses the newest of one cluster's backups. It never chooses between clusters.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use futures::future::try_join_all;
use object_store::ObjectStoreExt as _;
use tidegate_authn::ClusterKey;
use tidegate_base::text::escape;
use tidegate_controllers::backup::{BackupError, BackupHeader};

use super::{
    SUFFIX, io_error,
    location::{self, StorageLocation},
    names::{self, short_id},
};
use crate::{BoxError, commands::output::notice};

/// How much of a file is read for its header: enough for most, and then enough for any.
const HEADER_BYTES: [u64; 2] = [64 << 10, 17 << 20];
const CONCURRENT_READS: usize = 8;

/// The arguments that select a backup.
#[derive(Debug, clap::Args)]
pub struct Selection {
    /// Backup files, directories or `s3://BUCKET/PREFIX`; the newest backup is used
    #[arg(required = true, value_name = "BACKUP")]
    backups: Vec<String>,
    /// Use only this cluster's backups; required if there are those of several clusters
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
}

/// A backup that an argument names.
struct Candidate {
    address: String,
    time: SystemTime,
    /// The [`short_id`] of its cluster, if that is known.
    cluster: Option<String>,
}

impl Candidate {
    /// Prefers the time in the name, because a copy of a file has a new modification time.
    fn new(address: String, written: SystemTime) -> Self {
        let name = names::parse(&address);
        let time = name.map_or(written, |name| name.time);
        let cluster = name.and_then(|name| name.id).map(str::to_owned);
        Self { address, time, cluster }
    }

    /// Takes the cluster and the time from the header. They stay as they are if the file is
    /// damaged, or `key` does not decrypt it.
    async fn identify(&mut self, key: &ClusterKey) -> Result<(), BoxError> {
        for bytes in HEADER_BYTES {
            let start = location::read_start(&self.address, bytes).await?;
            match BackupHeader::read(start.as_slice(), key) {
                Ok(header) => {
                    self.cluster = Some(short_id(&header.cluster_id));
                    self.time = SystemTime::UNIX_EPOCH + Duration::from_millis(header.created_at);
                    break;
                }
                Err(BackupError::Truncated) => {}
                Err(_) => break,
            }
        }
        Ok(())
    }
}

/// Returns the backup at `address`, or all that are in it.
async fn expand(address: &str) -> Result<Vec<Candidate>, BoxError> {
    let location: StorageLocation = address.parse()?;
    let written = match &location {
        StorageLocation::Directory(path) if path.is_dir() => None,
        StorageLocation::Directory(path) => {
            Some(path.metadata().and_then(|file| file.modified()).map_err(io_error("read", path))?)
        }
        StorageLocation::Bucket { prefix, .. } if prefix.is_root() => None,
        StorageLocation::Bucket { store, prefix, .. } => match store.head(prefix).await {
            // Some tools mark a folder with an empty object.
            Ok(object) if object.size > 0 => Some(object.last_modified.into()),
            // Opening the file reports the error.
            _ if address.ends_with(SUFFIX) => Some(SystemTime::UNIX_EPOCH),
            _ => None,
        },
    };
    if let Some(written) = written {
        return Ok(vec![Candidate::new(address.to_owned(), written)]);
    }
    let found = location.list_backups().await?.into_iter();
    Ok(found.map(|entry| Candidate::new(location.address(&entry.name), entry.written)).collect())
}

/// Returns the newest candidate, unless they are from several clusters.
///
/// One whose cluster is unknown cannot be restored with the given key, and may be from before a key
/// rotation. It counts as another cluster's only if its name says so.
fn choose(candidates: &[Candidate]) -> Result<Option<&Candidate>, String> {
    let identified = candidates.iter().filter(|candidate| candidate.cluster.is_some());
    let known_names: BTreeSet<&str> = identified.filter_map(cluster_name).collect();
    let mut newest = BTreeMap::<String, &Candidate>::new();
    for candidate in candidates {
        let label = match (&candidate.cluster, cluster_name(candidate)) {
            (Some(id), _) => id.clone(),
            (None, Some(name)) if !known_names.contains(name) => format!("unknown ID ({name})"),
            (None, _) => continue,
        };
        let latest = newest.entry(label).or_insert(candidate);
        if candidate.time > latest.time {
            *latest = candidate;
        }
    }
    if newest.len() > 1 {
        let listed: Vec<_> =
            newest.iter().map(|(label, found)| format!("{label} in `{}`", found.address)).collect();
        return Err(format!(
            "found backups of several clusters, whose newest are: {}. Pass --cluster-id, or name a \
             file. `tidegate backup verify FILE` shows whether a cluster is a restored copy, such \
             as a drill",
            escape(&listed.join("; "))
        ));
    }
    Ok(candidates.iter().max_by_key(|candidate| candidate.time))
}

fn cluster_name(candidate: &Candidate) -> Option<&str> {
    names::parse(&candidate.address).map(|name| name.cluster)
}

impl Selection {
    /// Returns the address of the newest backup. An older one is never a substitute for one that
    /// turns out to be damaged.
    pub(super) async fn find(&self, key: &ClusterKey) -> Result<String, BoxError> {
        let mut candidates = Vec::new();
        for address in &self.backups {
            candidates.extend(expand(address).await?);
        }
        if candidates.len() > 1 || self.cluster_id.is_some() {
            let mut unknown: Vec<_> =
                candidates.iter_mut().filter(|candidate| candidate.cluster.is_none()).collect();
            for batch in unknown.chunks_mut(CONCURRENT_READS) {
                try_join_all(batch.iter_mut().map(|candidate| candidate.identify(key))).await?;
            }
        }
        let unknown = candidates.iter().filter(|candidate| candidate.cluster.is_none()).count();
        if unknown > 0 && candidates.len() > 1 {
            notice!(
                "warning: the cluster is unknown for {unknown} of the {} backups, because of \
                 damage or another cluster key",
                candidates.len()
            );
        }
        let mut subject = "backups".to_owned();
        if let Some(id) = self.cluster_id.as_deref().map(short_id) {
            candidates.retain(|candidate| candidate.cluster.as_ref() == Some(&id));
            subject = format!("backups of cluster {id}");
        }
        let Some(Candidate { address, .. }) = choose(&candidates)? else {
            return Err(format!("no {subject} in `{}`", escape(&self.backups.join("`, `"))).into());
        };
        if self.backups != [address.as_str()] {
            notice!("using the newest backup, {}", escape(address));
        }
        Ok(address.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each name was written a second later than the one before.
    fn check(names: &[&str]) -> Result<String, String> {
        let candidate = |(second, name): (u64, &&str)| {
            let written = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
            Candidate::new(format!("backups/{name}.{SUFFIX}"), written)
        };
        let candidates: Vec<_> = (0..).zip(names).map(candidate).collect();
        choose(&candidates).map(|chosen| chosen.unwrap().address.clone())
    }

    #[test]
    fn chooses_by_name_and_then_by_modification_time() {
        let old = "eu-T-2026-12-01T23-00-00Z.0123456789ab";
        let new = "eu-T-2026-12-02T01-00-00Z.0123456789ab.cli";
        assert!(check(&[new, old]).unwrap().contains(new));
        assert!(check(&["renamed", "later"]).unwrap().contains("later"));
        assert!(check(&[old, "eu-T-2026-11-01T00-00-00Z"]).unwrap().contains(old));
    }

    #[test]
    fn never_chooses_between_clusters() {
        let production = "prod-2026-12-01T00-00-00Z.0123456789ab";
        for other in ["prod-2026-12-03T00-00-00Z.ba9876543210", "drill-2026-12-03T00-00-00Z"] {
            let error = check(&[production, other]).unwrap_err();
            assert!(error.contains(production) && error.contains(other), "{error}");
            assert!(!error.contains('\n'), "{error}");
        }
    }
}
