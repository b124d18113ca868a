//! The backup format: a snapshot of each Raft group and the audit log, encrypted with the cluster
//! key.
//!
//! A file has one part from each node that contributed. A part is a magic line, the part's ID, and
//! frames: a four-byte length and the ciphertext. Each frame is bound to its part and its index,
//! and the last one is marked, so truncation, omission and reordering are detected.
//!
//! A group's snapshot is what it would send to a new voter. The directory is read first, so every
//! account that it lists is in its group's snapshot. The audit log has a part of its own, which is
//! written last so that it has the events of all changes in the snapshots.
//!
//! The header of the directory's part has its writer's settings, sealed with the sealing key.

mod blocks;
mod credentials;
mod placements;
mod read;
mod restore;
mod settings;

use std::sync::Arc;

use bytes::Bytes;
use futures::Stream;
use prost::Message;
use tidegate_audit_log::{AuditLog, backup::Export};
use tidegate_cluster::Cluster;
use tidegate_consensus::Group;
use tidegate_net::blocking;
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};

pub use blocks::Blocks;
pub use credentials::{NewKey, WorkingKey};
pub use placements::{ACCOUNT_MOVED, Placements};
pub use read::{Backup, BackupContents, BackupError};
pub use restore::{GroupVoters, RestoreError, RestoreOptions, restore};

/// The first line of each part. It ends with the format number.
const MAGIC: &[u8] = b"tidegate backup 2\n";
/// The start of that line in every format.
const MAGIC_PREFIX: &[u8] = b"tidegate backup ";
/// The length of a part's ID.
const ID_BYTES: usize = 16;
/// The size limit of a frame. The largest chunk is one large record and a few small ones.
const FRAME_BYTES_MAX: usize = 16 << 20;

/// The header of a part.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BackupHeader {
    /// The cluster's ID.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// The cluster's name.
    #[prost(string, tag = "2")]
    pub cluster_name: String,
    /// When the part was started, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    pub created_at: u64,
    /// The node that wrote it.
    #[prost(uint64, tag = "4")]
    pub node: u64,
    /// A unique ID shared by all parts of one backup.
    #[prost(string, tag = "5")]
    pub backup_id: String,
    /// True if no quorum confirmed that the part has all acknowledged writes.
    #[prost(bool, tag = "6")]
    pub unconfirmed: bool,
    /// See [`Backup::settings`]. Empty unless the part has the directory.
    #[prost(bytes = "vec", tag = "7")]
    pub sealed_settings: Vec<u8>,
}

/// A chunk of a Raft group's state.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Chunk {
    #[prost(uint32, tag = "1")]
    group: u32,
    /// The log index of the state.
    #[prost(uint64, tag = "2")]
    index: u64,
    /// The minimum timestamp of later entries, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    time: u64,
    /// Empty if the Raft group has no state yet.
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

/// Encoded blocks of the audit log, in the order in which the node stored them.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct AuditBlocks {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    blocks: Vec<Bytes>,
}

/// The period whose audit events are all in the backup, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct AuditCoverage {
    /// The start of the period, or 0 if the backup omits no older event.
    #[prost(uint64, tag = "1")]
    pub since: u64,
    /// The end of the period.
    #[prost(uint64, tag = "2")]
    pub until: u64,
}

/// The end of a part.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct End {}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Frame {
    #[prost(message, optional, tag = "1")]
    header: Option<BackupHeader>,
    #[prost(message, optional, tag = "2")]
    chunk: Option<Chunk>,
    #[prost(message, optional, tag = "3")]
    end: Option<End>,
    #[prost(message, optional, tag = "4")]
    audit_blocks: Option<AuditBlocks>,
    #[prost(message, optional, tag = "5")]
    audit_coverage: Option<AuditCoverage>,
}

/// Returns the associated data that binds a frame to its part and index.
fn frame_aad(id: &[u8], number: u64) -> String {
    format!("backup {} {number}", hex::encode(id))
}

/// Writes the frames of one part.
struct Writer {
    cluster: Arc<Cluster>,
    id: [u8; ID_BYTES],
    frames: u64,
}

impl Writer {
    /// Starts a part. Returns its first bytes, which include the header.
    fn start(
        cluster: &Arc<Cluster>,
        backup_id: String,
        unconfirmed: bool,
        sealed_settings: Vec<u8>,
    ) -> Result<(Self, Bytes), ServiceError> {
        let mut id = [0; ID_BYTES];
        cluster.platform.entropy(&mut id);
        let view = cluster.views.load();
        let identity = view.directory.cluster().map(|c| (c.id.clone(), c.name.clone()));
        let not_joined = || ServiceError::new(Reason::NotReady, "this node has no cluster yet");
        let (cluster_id, cluster_name) = identity.ok_or_else(not_joined)?;
        let (created_at, node) = (cluster.platform.real_wall().0, cluster.me.0);
        let header = Some(BackupHeader {
            cluster_id,
            cluster_name,
            created_at,
            node,
            backup_id,
            unconfirmed,
            sealed_settings,
        });
        let mut writer = Self { cluster: Arc::clone(cluster), id, frames: 0 };
        let header = writer.frame(&Frame { header, ..Frame::default() })?;
        Ok((writer, [MAGIC, &id, &header].concat().into()))
    }

    fn frame(&mut self, frame: &Frame) -> Result<Bytes, ServiceError> {
        let mut nonce = [0; 12];
        self.cluster.platform.entropy(&mut nonce);
        let aad = frame_aad(&self.id, self.frames);
        self.frames += 1;
        let sealed = self.cluster.cluster_key().seal(&aad, &frame.encode_to_vec(), nonce);
        let sealed = sealed.map_err(ServiceError::internal)?;
        let length = u32::try_from(sealed.len()).map_err(ServiceError::internal)?;
        Ok([&length.to_be_bytes()[..], &sealed].concat().into())
    }
}

/// Streams one part with the snapshots of `groups`, the directory first. `unconfirmed` is stored
/// in the [`BackupHeader`]. The groups must have caught up after `placements` was read.
pub fn write(
    cluster: Arc<Cluster>,
    mut groups: Vec<Group>,
    placements: Placements,
    backup_id: String,
    unconfirmed: bool,
) -> impl Stream<Item = Result<Bytes, ServiceError>> + Send {
    groups.sort_by_key(Group::id);
    async_stream::try_stream! {
        let has_directory = groups.iter().any(|group| group.id() == GroupId::DIRECTORY);
        let settings = if has_directory { settings::seal(&cluster).await? } else { Vec::new() };
        let (mut writer, start) = Writer::start(&cluster, backup_id, unconfirmed, settings)?;
        yield start;
        for group in groups {
            let number = group.id().0;
            let to_error = |reason: String| {
                ServiceError::new(
                    Reason::NotReady,
                    format!("cannot snapshot g{number} right now: {reason}"),
                )
            };
            // A new voter's state machine may lag behind its view, which gossip feeds. The view is
            // read first because writes continue.
            let view_index = cluster.views.load().positions.get(cluster.origin(group.id()));
            let image = group.snapshot().await.map_err(|e| to_error(e.to_string()))?;
            let (index, time) = (image.index, image.time);
            if index < view_index {
                Err(to_error(format!("{} is still catching up", cluster.me)))?;
            }
            if cluster.views.load().has_fences(group.id()) {
                let node = cluster.me;
                Err(to_error(format!("{node} differs from a voter; run `tidegate doctor`")))?;
            }
            let chunks = blocking::run(cluster.platform.as_ref(), move || image.chunks()).await;
            let mut chunks = chunks.map_err(|e| to_error(e.to_string()))?;
            if chunks.is_empty() {
                chunks.push(Bytes::new());
            }
            for data in chunks {
                let chunk = Some(Chunk { group: number, index, time, data });
                yield writer.frame(&Frame { chunk, ..Frame::default() })?;
            }
        }
        placements.check_unchanged(&cluster, unconfirmed).await?;
        yield writer.frame(&Frame { end: Some(End {}), ..Frame::default() })?;
    }
}

/// Streams one part with the audit log, one batch of blocks at a time.
pub fn write_audit_log(
    cluster: Arc<Cluster>,
    log: Arc<AuditLog>,
    mut export: Export,
    backup_id: String,
) -> impl Stream<Item = Result<Bytes, ServiceError>> + Send {
    async_stream::try_stream! {
        let (mut writer, start) = Writer::start(&cluster, backup_id, false, Vec::new())?;
        yield start;
        while let Some(blocks) = export.next_batch(&log).await? {
            let blocks = blocks.iter().map(|block| block.encode_to_vec().into()).collect();
            let audit_blocks = Some(AuditBlocks { blocks });
            yield writer.frame(&Frame { audit_blocks, ..Frame::default() })?;
        }
        let since = export.complete_since(&log).await?;
        let audit_coverage = Some(AuditCoverage { since, until: export.complete_until });
        yield writer.frame(&Frame { audit_coverage, ..Frame::default() })?;
        yield writer.frame(&Frame { end: Some(End {}), ..Frame::default() })?;
    }
}

#[cfg(test)]
mod tests;
