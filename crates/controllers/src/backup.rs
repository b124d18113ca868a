//! The backup format: a snapshot of each Raft group, encrypted with the cluster key.
//!
//! A file has one part from each node that contributed. A part is a magic line, the part's ID, and
//! frames: a four-byte length and the ciphertext. Each frame is bound to its part and its index,
//! and the last one is marked, so truncation, omission and reordering are detected.
//!
//! A group's snapshot is what it would send to a new voter. The directory is read first, so every
//! account that it lists is in its group's snapshot.

mod restore;

use std::{
    collections::BTreeMap,
    io::{self, Read},
    sync::Arc,
};

use bytes::Bytes;
use futures::Stream;
use prost::Message;
use tidegate_authn::{ClusterKey, SealError};
use tidegate_cluster::{Cluster, state_machine::read_chunks};
use tidegate_consensus::Group;
use tidegate_model::Key;
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};
use tidegate_store::{Batch, StoreError, Tree};

pub use restore::{RestoreError, restore};

/// The first line of each part. It ends with the format number; only unreleased builds wrote 1.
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
    fn frame(&mut self, frame: &Frame) -> Result<Bytes, ServiceError> {
        let mut nonce = [0; 12];
        self.cluster.platform.entropy(&mut nonce);
        let aad = frame_aad(&self.id, self.frames);
        self.frames += 1;
        let to_error = |reason: String| ServiceError::new(Reason::Internal, reason);
        let sealed = self.cluster.cluster_key.seal(&aad, &frame.encode_to_vec(), nonce);
        let sealed = sealed.map_err(|e| to_error(e.to_string()))?;
        let length = u32::try_from(sealed.len()).map_err(|e| to_error(e.to_string()))?;
        Ok([&length.to_be_bytes()[..], &sealed].concat().into())
    }
}

/// Returns each account's group and epoch, or fails during a migration. Groups are read in turn, so
/// a migrating account could end up in neither or both.
fn account_placements(cluster: &Cluster) -> Result<BTreeMap<u64, (u32, u64)>, ServiceError> {
    let view = cluster.views.load();
    if let Some(account) = view.directory.migrating().next() {
        let message = format!(
            "account {:012} is being migrated between Raft groups; retry when the migration has \
             finished",
            account.account
        );
        return Err(ServiceError::new(Reason::NotReady, message));
    }
    Ok(view.directory.accounts().map(|a| (a.account, (a.group, a.epoch))).collect())
}

/// Streams one part with the snapshots of `groups`, the directory first.
pub fn write(
    cluster: Arc<Cluster>,
    mut groups: Vec<Group>,
    backup_id: String,
) -> impl Stream<Item = Result<Bytes, ServiceError>> + Send {
    groups.sort_by_key(Group::id);
    let mut id = [0; ID_BYTES];
    cluster.platform.entropy(&mut id);
    async_stream::try_stream! {
        let before = account_placements(&cluster)?;
        yield [MAGIC, &id].concat().into();
        let view = cluster.views.load();
        let identity = view.directory.cluster().map(|c| (c.id.clone(), c.name.clone()));
        let (cluster_id, cluster_name) = identity.unwrap_or_default();
        let (created_at, node) = (cluster.platform.real_wall().0, cluster.me.0);
        let mut writer = Writer { cluster: Arc::clone(&cluster), id, frames: 0 };
        let head = Some(BackupHeader { cluster_id, cluster_name, created_at, node, backup_id });
        yield writer.frame(&Frame { header: head, ..Frame::default() })?;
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
            let chunks = tokio::task::spawn_blocking(move || image.chunks()).await;
            let mut chunks = chunks.map_err(|e| to_error(e.to_string()))?;
            if chunks.is_empty() {
                chunks.push(Bytes::new());
            }
            for data in chunks {
                let chunk = Some(Chunk { group: number, index, time, data });
                yield writer.frame(&Frame { chunk, ..Frame::default() })?;
            }
        }
        let after = account_placements(&cluster)?;
        if before.iter().any(|(account, placement)| {
            after.get(account).is_some_and(|current| current != placement)
        }) {
            let message = "an account was migrated between Raft groups during the backup; retry";
            Err(ServiceError::new(Reason::NotReady, message))?;
        }
        yield writer.frame(&Frame { end: Some(End {}), ..Frame::default() })?;
    }
}

/// The store key of the time of the last backup.
const LAST_BACKUP_KEY: &str = "last-backup";

/// Records that this node has completed its part of a backup.
pub async fn record_completion(cluster: &Cluster) -> Result<(), StoreError> {
    let now = cluster.platform.real_wall().0 / 1_000;
    cluster.metrics.last_backup.set(i64::try_from(now).unwrap_or(i64::MAX));
    let mut batch = Batch::default();
    batch.put(Tree::Store, LAST_BACKUP_KEY, now.to_be_bytes().to_vec());
    cluster.store.committer().commit(&batch).await
}

/// Restores the last backup time to the metrics after a restart.
pub fn load_last_backup_time(cluster: &Cluster) -> Result<(), StoreError> {
    let last = cluster
        .store
        .metadata(LAST_BACKUP_KEY)?
        .and_then(|row| Some(i64::from_be_bytes(row[..].try_into().ok()?)));
    cluster.metrics.last_backup.set(last.unwrap_or_default());
    Ok(())
}

/// An error from reading a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file cannot be read.
    #[error("failed to read the backup")]
    Io(#[from] io::Error),
    /// The file is not a backup.
    #[error("not a Tidegate backup file")]
    NotABackup,
    /// The format of builds from before the first release.
    #[error(
        "the backup was written by an unreleased build whose format is no longer supported: \
         restore it with that build, or create a new cluster"
    )]
    ObsoleteFormat,
    /// A format that this build does not know yet.
    #[error("the backup was written in a newer format: use a newer build")]
    NewerFormat,
    /// The file is truncated.
    #[error("the backup is truncated")]
    Truncated,
    /// The cluster key is wrong, or the file was modified.
    #[error("failed to decrypt the backup: the cluster key is wrong, or the file was modified")]
    Decrypt(#[source] SealError),
    /// The backup contains a frame or record that this build cannot decode.
    #[error("the backup contains data that this build does not support: {0}")]
    Unsupported(String),
    /// The parts come from different backups, or contain a Raft group twice.
    #[error("the backup has parts that do not belong together: {0}")]
    MismatchedParts(String),
    /// A Raft group listed in the directory is missing.
    #[error("the backup is incomplete: g{0} is missing")]
    MissingGroup(u32),
}

/// The snapshot of a Raft group.
#[derive(Debug, Default)]
struct GroupImage {
    index: u64,
    time: u64,
    chunks: Vec<Bytes>,
}

/// A backup that has been read and verified to be complete.
#[derive(Debug)]
pub struct Backup {
    header: BackupHeader,
    images: BTreeMap<u32, GroupImage>,
}

/// Entity counts of a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupContents {
    pub accounts: usize,
    pub users: usize,
    pub roles: usize,
    /// Customer managed policies.
    pub policies: usize,
    pub access_keys: usize,
}

/// Fills `buffer`. Returns false at the end of the input.
fn read_exact_or_eof(reader: &mut impl Read, buffer: &mut [u8]) -> Result<bool, BackupError> {
    let mut read = 0;
    while let Some(rest) = buffer.get_mut(read..).filter(|rest| !rest.is_empty()) {
        match reader.read(rest) {
            Ok(0) if read == 0 => return Ok(false),
            Ok(0) => return Err(BackupError::Truncated),
            Ok(count) => read += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(true)
}

impl Backup {
    /// Reads a backup and checks that it is complete.
    ///
    /// # Errors
    ///
    /// See [`BackupError`].
    pub fn read(mut reader: impl Read, key: &ClusterKey) -> Result<Self, BackupError> {
        let mut backup: Option<Self> = None;
        let mut magic = [0; MAGIC.len()];
        loop {
            match read_exact_or_eof(&mut reader, &mut magic) {
                Ok(true) if magic == MAGIC => {}
                Ok(true) if magic.starts_with(MAGIC_PREFIX) => {
                    return Err(if magic.ends_with(b" 1\n") {
                        BackupError::ObsoleteFormat
                    } else {
                        BackupError::NewerFormat
                    });
                }
                Ok(false) if backup.is_some() => break,
                Err(BackupError::Truncated) if backup.is_some() => {
                    return Err(BackupError::Truncated);
                }
                Ok(_) | Err(BackupError::Truncated) => return Err(BackupError::NotABackup),
                Err(error) => return Err(error),
            }
            let part = Self::read_part(&mut reader, key)?;
            match &mut backup {
                None => backup = Some(part),
                Some(merged) => merged.merge(part)?,
            }
        }
        let backup = backup.ok_or(BackupError::NotABackup)?;
        let directory = backup.directory()?;
        if directory.cluster().is_none() {
            return Err(BackupError::MissingGroup(GroupId::DIRECTORY.0));
        }
        let missing = directory.placements().find(|p| !backup.images.contains_key(&p.group));
        match missing {
            Some(placement) => Err(BackupError::MissingGroup(placement.group)),
            None => Ok(backup),
        }
    }

    fn read_part(reader: &mut impl Read, key: &ClusterKey) -> Result<Self, BackupError> {
        let mut id = [0; ID_BYTES];
        let mut read_exact = |buffer: &mut [u8]| {
            read_exact_or_eof(reader, buffer)
                .and_then(|filled| if filled { Ok(()) } else { Err(BackupError::Truncated) })
        };
        read_exact(&mut id)?;
        let mut part = Self { header: BackupHeader::default(), images: BTreeMap::new() };
        for number in 0.. {
            let mut length = [0; 4];
            read_exact(&mut length)?;
            let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
            if length > FRAME_BYTES_MAX {
                return Err(BackupError::Unsupported(format!("a frame of {length} bytes")));
            }
            let mut sealed = vec![0; length];
            read_exact(&mut sealed)?;
            let plain = key.open(&frame_aad(&id, number), &sealed).map_err(BackupError::Decrypt)?;
            let frame = Frame::decode(Bytes::from(plain));
            match frame.map_err(|e| BackupError::Unsupported(e.to_string()))? {
                Frame { header: Some(head), .. } => part.header = head,
                Frame { chunk: Some(chunk), .. } => {
                    let image = part.images.entry(chunk.group).or_default();
                    (image.index, image.time) = (chunk.index, chunk.time);
                    if !chunk.data.is_empty() {
                        image.chunks.push(chunk.data);
                    }
                }
                Frame { end: Some(End {}), .. } => break,
                _ => return Err(BackupError::Unsupported("unknown frame type".to_owned())),
            }
        }
        Ok(part)
    }

    /// Adds another node's part.
    fn merge(&mut self, part: Self) -> Result<(), BackupError> {
        if part.header.cluster_id != self.header.cluster_id {
            let (one, other) = (&self.header.cluster_id, part.header.cluster_id);
            return Err(BackupError::MismatchedParts(format!("clusters {one} and {other}")));
        }
        if part.header.backup_id != self.header.backup_id {
            return Err(BackupError::MismatchedParts(
                "they come from different backups".to_owned(),
            ));
        }
        for (group, image) in part.images {
            if self.images.insert(group, image).is_some() {
                return Err(BackupError::MismatchedParts(format!("g{group} appears twice")));
            }
        }
        Ok(())
    }

    /// Returns the header of the first part.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// Returns each Raft group and the log index of its snapshot.
    pub fn groups(&self) -> impl Iterator<Item = (GroupId, u64)> + '_ {
        self.images.iter().map(|(group, image)| (GroupId(*group), image.index))
    }

    /// Decodes every record and counts the entities.
    ///
    /// # Errors
    ///
    /// Fails if this build cannot decode a record.
    pub fn contents(&self) -> Result<BackupContents, BackupError> {
        let mut contents = BackupContents::default();
        for (group, image) in &self.images {
            let mut state = tidegate_cluster::state_machine::AnyGroupState::new(GroupId(*group));
            let (records, _) = read_chunks(image.chunks.clone())?;
            for record in records {
                let unknown =
                    |e: tidegate_model::BadRecord| BackupError::Unsupported(e.to_string());
                state.apply_record(&record).map_err(unknown)?;
                if record.value.is_none() {
                    continue;
                }
                match Key::decode(&record.key) {
                    Some(Key::Account(_)) => contents.accounts += 1,
                    Some(Key::User(..)) => contents.users += 1,
                    Some(Key::Role(..)) => contents.roles += 1,
                    Some(Key::Policy(..)) => contents.policies += 1,
                    Some(Key::AccessKey(..)) => contents.access_keys += 1,
                    _ => {}
                }
            }
        }
        Ok(contents)
    }
}

#[cfg(test)]
mod tests;
