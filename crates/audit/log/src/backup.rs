//! Reads the audit log for a backup, and rebuilds it from one.
//!
//! A backup contains the blocks exactly as they were signed. The search index, the digests and the
//! digest keys are derived from them again.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use tidegate_archive::{Archive, ArchiveError};
use tidegate_audit::{Block, DecodedBlock};
use tidegate_cluster::config::NodeConfig;
use tidegate_replica::NodeId;
use tidegate_service::ServiceError;

use crate::{
    log::{AuditLog, FILE},
    progress::PeerProgress,
    pull,
    writer::BATCH_INTERVAL,
};

/// Every node has signed an event this long after its request, unless it waits for a batch.
const SIGNED_WITHIN: Duration = Duration::from_secs(1);
/// How often, and how many times, [`Export::prepare`] checks whether the peers' events are here.
const SYNC_INTERVAL: Duration = Duration::from_millis(100);
const SYNC_POLLS: u32 = 40;
/// A batch stops growing once it reaches this size.
const BATCH_BYTES: usize = 512 << 10;

/// A pass over the blocks that a node has stored.
#[derive(Debug)]
pub struct Export {
    /// The last row that was read, and the last one to read.
    rows: (u64, u64),
    since: u64,
    /// The node has every node's events up to this time.
    pub complete_until: u64,
    /// The nodes whose latest events may be missing.
    pub unsynced: Vec<NodeId>,
    /// True if the node is still fetching old blocks from a voter.
    pub is_behind: bool,
}

impl Export {
    /// Waits a few seconds for the events of all earlier requests, then starts a pass over the
    /// blocks with events from `since` on.
    pub async fn prepare(log: &AuditLog, since: u64) -> Result<Self, ServiceError> {
        let started = log.now();
        log.wake_writer.notify_one();
        tokio::time::sleep(SIGNED_WITHIN).await;
        let signed = log.now();
        let unsynced = || -> Vec<(NodeId, u64)> {
            let (view, peers) = (log.cluster.views.load(), pull::progress(log));
            let nodes = view.directory.nodes().map(|node| node.id);
            nodes
                .filter(|node| pull::is_trusted_peer(log, *node))
                .chain(view.directory.unaccounted_nodes().map(|node| node.id))
                .map(|n| (NodeId(n), peers.get(&n).and_then(PeerProgress::complete_at)))
                .map(|(node, complete_at)| (node, complete_at.unwrap_or(0)))
                .filter(|(_, complete_at)| *complete_at < signed)
                .collect()
        };
        for _ in 0..SYNC_POLLS {
            if unsynced().is_empty() {
                break;
            }
            tokio::time::sleep(SYNC_INTERVAL).await;
        }
        let (unsynced, times): (Vec<NodeId>, Vec<u64>) = unsynced().into_iter().unzip();
        // Another node's writer cannot be woken, and may still be collecting a batch of denials.
        let has_peers = !log.peers.lock().is_empty();
        let batch_millis = if has_peers { BATCH_INTERVAL.as_secs() * 1_000 } else { 0 };
        Ok(Self {
            complete_until: times.into_iter().fold(started, u64::min).saturating_sub(batch_millis),
            unsynced,
            is_behind: pull::is_behind(log),
            rows: (0, log.with_archive(Archive::last_row).await?),
            since,
        })
    }

    /// Returns the start of this node's window if requested events before it were evicted.
    pub async fn evicted_before(&self, log: &AuditLog) -> Result<Option<u64>, ServiceError> {
        let retained = log.days_ago(log.cluster.config.audit.retention_days);
        let start = log.with_archive(Archive::window_start).await?;
        Ok((start > self.since.max(retained)).then_some(start))
    }

    /// Returns the time from which the pass is complete, or 0 if it omits no older event. Call it
    /// after the last batch, because a window moves during the pass.
    pub async fn complete_since(&self, log: &AuditLog) -> Result<u64, ServiceError> {
        Ok(self.evicted_before(log).await?.unwrap_or(self.since))
    }

    /// Returns the next blocks, or `None` at the end. A batch can be empty.
    pub async fn next_batch(&mut self, log: &AuditLog) -> Result<Option<Vec<Block>>, ServiceError> {
        let (rows, since) = (self.rows, self.since);
        if rows.0 >= rows.1 {
            return Ok(None);
        }
        let read = log.with_archive(move |archive| archive.blocks(rows, since, BATCH_BYTES));
        let (blocks, reached) = read.await?;
        self.rows.0 = reached;
        Ok(Some(blocks))
    }
}

/// An error rebuilding the audit log.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The node already has an audit log.
    #[error("`{0}` already exists; move it away or use an empty directory")]
    Exists(PathBuf),
    /// The restored log would leave the node no room.
    #[error("the backup's audit log does not fit in audit.bytes_max ({0} bytes); raise it")]
    TooLarge(u64),
    /// The archive cannot be written.
    #[error("failed to write the audit log")]
    Archive(#[from] ArchiveError),
    /// The archive cannot be moved into place.
    #[error("failed to write the audit log")]
    Io(#[from] io::Error),
}

/// A new archive, which replaces nothing and is invisible to the node until it is complete.
#[derive(Debug)]
pub struct Import {
    archive: Archive,
    directory: PathBuf,
    limit_bytes: u64,
    /// The time of the newest block so far.
    newest: u64,
}

fn partial_file(directory: &Path, suffix: &str) -> PathBuf {
    directory.join(format!("{FILE}.partial{suffix}"))
}

impl Import {
    /// Creates the archive in the node's audit directory, which must exist.
    pub fn create(config: &NodeConfig) -> Result<Self, ImportError> {
        let directory =
            config.audit.directory_of(config.node).unwrap_or_else(|| config.data.clone());
        if directory.join(FILE).try_exists()? {
            return Err(ImportError::Exists(directory.join(FILE)));
        }
        for file in ["", "-wal", "-shm"].map(|suffix| partial_file(&directory, suffix)) {
            if file.try_exists()? {
                fs::remove_file(file)?;
            }
        }
        let archive = Archive::open(&partial_file(&directory, ""), false)?;
        Ok(Self { archive, directory, limit_bytes: config.audit.limit_bytes(), newest: 0 })
    }

    /// Stores a block. `now` is in milliseconds since the Unix epoch.
    pub fn add(&mut self, block: DecodedBlock, now: u64) -> Result<(), ImportError> {
        // Segments get the original times, so that each spans at most a day and expires on time.
        self.newest = self.newest.max(block.block.sealed.min(now));
        self.archive.append(&[block], &[], self.newest)?;
        if self.archive.size()? >= self.limit_bytes {
            return Err(ImportError::TooLarge(self.limit_bytes));
        }
        Ok(())
    }

    /// Makes the archive durable and moves it into place.
    pub fn finish(self) -> Result<(), ImportError> {
        let Self { archive, directory, .. } = self;
        archive.close()?;
        let partial = partial_file(&directory, "");
        File::open(&partial)?.sync_all()?;
        fs::rename(partial, directory.join(FILE))?;
        Ok(File::open(directory)?.sync_all()?)
    }
}
