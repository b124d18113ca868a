//! One scheduled backup of `tidegate serve`.
//!
//! Every function here can block on the destination's file system, so call it on a thread that
//! nothing else needs.

use std::{fs, num::NonZeroUsize, path::Path, time::SystemTime};

use futures::future::LocalBoxFuture;
use tidegate_net::egress::ProxyConfig;
use tidegate_proto::cluster::v1::{DescribeClusterRequest, RecordBackupRequest};

use super::{
    download, io_error,
    location::StorageLocation,
    names::{self, Creator},
    prune,
};
use crate::{
    BoxError, clock,
    profile::{self, Profile},
};

/// Checks the syntax of a destination, without accessing it.
pub fn check_destination(text: &str) -> Result<(), BoxError> {
    // It would be taken for a directory, and the backups would stay on this machine.
    if text.contains("://") && !text.starts_with("s3://") {
        return Err("expected a directory or s3://BUCKET/PREFIX".into());
    }
    text.parse::<StorageLocation>().map(drop)
}

/// The scheduled backups of one cluster in one destination.
#[derive(Clone, Debug)]
pub struct Series {
    destination: String,
    proxy: ProxyConfig,
    /// The end of the file names, after the time.
    extension: String,
    keep: NonZeroUsize,
}

/// A backup that has reached its destination.
#[derive(Debug)]
pub struct Stored {
    /// The file's path or URL.
    pub address: String,
    /// The failure of a later step: recording the backup's time, or deleting older ones.
    pub problem: Option<String>,
}

impl Series {
    /// Puts the cluster's ID in the file names. Another machine, a restored copy, or a new cluster
    /// on an empty disk therefore never deletes these backups.
    pub fn new(
        destination: &str,
        proxy: ProxyConfig,
        cluster_id: &str,
        keep: NonZeroUsize,
    ) -> Self {
        let extension = names::extension(cluster_id, Creator::Schedule);
        Self { destination: destination.to_owned(), proxy, extension, keep }
    }

    /// Returns when the newest backup of the series was written.
    pub fn newest(&self) -> LocalBoxFuture<'_, Result<Option<SystemTime>, BoxError>> {
        Box::pin(async move {
            let location = StorageLocation::for_node(&self.destination, &self.proxy).await?;
            let backups = location.list_backups().await?;
            let newest = backups.iter().find(|backup| backup.name.ends_with(&self.extension));
            Ok(newest.map(|backup| backup.written))
        })
    }

    /// Takes a backup, records its time, and deletes the oldest ones. An error means that nothing
    /// was stored.
    pub fn extend<'a>(
        &'a self,
        profile: &'a Profile,
    ) -> LocalBoxFuture<'a, Result<Stored, BoxError>> {
        Box::pin(async move {
            let location = StorageLocation::for_node(&self.destination, &self.proxy).await?;
            let staging = location.staging_dir()?;
            let prefix = format!("{}.", self.extension);
            remove_leftovers(&staging, &prefix);
            let temp_file = tempfile::Builder::new()
                .prefix(&prefix)
                .tempfile_in(&staging)
                .map_err(io_error("write to", &staging))?;
            let profile = profile::restrict(profile, "")?;
            let client = profile::connect(&profile, "").await?;
            let cluster = client.send(&DescribeClusterRequest {}).await?;
            let backup = download(&profile, &cluster, SystemTime::UNIX_EPOCH, &temp_file).await?;
            // It could not replace an older backup, so retries would fill the destination.
            if !backup.is_complete {
                return Err("no voter could confirm that the backup is complete".into());
            }
            let file = names::file_name(&cluster, clock::now(), &self.extension);
            location.persist(temp_file, &file).await?;
            let request = RecordBackupRequest { backup_id: backup.backup_id, ..Default::default() };
            let recorded = client.send(&request).await;
            let pruned = prune(&location, &self.extension, self.keep).await;
            let problem = match (recorded, pruned) {
                (Err(error), _) => Some(format!("failed to record the backup's time: {error}")),
                (_, Err(error)) => Some(format!("failed to delete older backups: {error}")),
                (Ok(_), Ok(_)) => None,
            };
            Ok(Stored { address: location.address(&file), problem })
        })
    }
}

/// Deletes the temporary files of a process that was killed. A failure only wastes space.
fn remove_leftovers(dir: &Path, prefix: &str) {
    let entries = tidegate_files::InputDir::open(dir).and_then(|input| input.entries(dir));
    for entry in entries.into_iter().flatten().filter(|entry| entry.name.starts_with(prefix)) {
        let _removed = fs::remove_file(&entry.path);
    }
}
