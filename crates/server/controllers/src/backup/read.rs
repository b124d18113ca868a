//! Reads and checks a backup. Only the Raft groups are kept in memory.

use std::{
    collections::BTreeMap,
    io::{self, Read},
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use prost::Message as _;
use tidegate_audit::{Block, DecodedBlock};
use tidegate_authn::{ClusterKey, SealError};
use tidegate_cluster::state_machine::{AnyGroupState, read_chunks};
use tidegate_model::{AccountState, DirectoryState, Key, version::APPLY_VERSION};
use tidegate_replica::GroupId;

use super::{
    AuditCoverage, BackupHeader, End, FRAME_BYTES_MAX, Frame, ID_BYTES, MAGIC, MAGIC_PREFIX,
    frame_aad,
};

/// An error from reading a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file cannot be read.
    #[error("failed to read the backup")]
    Io(#[from] io::Error),
    /// The file is not a backup.
    #[error("not a Tidegate backup file")]
    NotABackup,
    /// A format that this build does not know yet.
    #[error("the backup was written in a newer format: use a newer build")]
    NewerFormat,
    /// A Raft group has data that this build would misread, or lose when it rewrites a record.
    #[error("the backup has {0} at apply version {1}: use a newer build")]
    NewerVersion(GroupId, u32),
    /// The file is truncated.
    #[error("the backup is truncated")]
    Truncated,
    /// The cluster key is wrong, or the file was modified.
    #[error("failed to decrypt the backup: the cluster key is wrong, or the file was modified")]
    Decrypt(#[source] SealError),
    /// None of the sealing keys has sealed the settings.
    #[error("the sealing keys do not decrypt the backup's settings")]
    UnreadableSettings,
    /// The backup contains a frame or record that this build cannot decode.
    #[error("the backup contains data that this build does not support: {0}")]
    Unsupported(String),
    /// The parts come from different backups, or contain a Raft group twice.
    #[error("the backup has parts that do not belong together: {0}")]
    MismatchedParts(String),
    /// A Raft group listed in the directory is missing.
    #[error("the backup is incomplete: g{0} is missing")]
    MissingGroup(u32),
    /// The part with the audit log is missing.
    #[error("the backup is incomplete: the audit log is missing")]
    MissingAuditLog,
}

/// The snapshot of a Raft group.
#[derive(Debug, Default)]
pub(super) struct GroupImage {
    pub(super) index: u64,
    pub(super) time: u64,
    pub(super) chunks: Vec<Bytes>,
}

/// A backup that has been read and verified to be complete.
#[derive(Debug, Default)]
pub struct Backup {
    header: BackupHeader,
    pub(super) images: BTreeMap<u32, GroupImage>,
    /// The accounts in `images` by ID, which are decoded on first use.
    pub(super) accounts: OnceLock<BTreeMap<u64, Arc<AccountState>>>,
    audit_coverage: Option<AuditCoverage>,
    audit_events: usize,
    /// When a node last announced a public key for audit digests, by node and key.
    digest_keys: BTreeMap<(u64, Vec<u8>), u64>,
}

/// A summary of a backup's entities.
#[derive(Clone, Debug, Default)]
pub struct BackupContents {
    pub accounts: usize,
    pub users: usize,
    pub roles: usize,
    /// Customer managed policies.
    pub policies: usize,
    pub access_keys: usize,
    pub audit_events: usize,
    /// Access key secrets, MFA seeds and other sealed values.
    pub secrets: usize,
    /// The secrets that the given keys do not decrypt.
    pub unreadable_secrets: usize,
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

/// Reads the first line of a part. Returns false at the end of the input.
fn read_magic(reader: &mut impl Read, is_first: bool) -> Result<bool, BackupError> {
    let mut magic = [0; MAGIC.len()];
    match read_exact_or_eof(reader, &mut magic) {
        Ok(true) if magic == MAGIC => Ok(true),
        Ok(true) if !magic.starts_with(MAGIC_PREFIX) => Err(BackupError::NotABackup),
        Ok(true) => Err(BackupError::NewerFormat),
        Err(BackupError::Truncated) if is_first => Err(BackupError::NotABackup),
        other => other,
    }
}

fn read_exact(reader: &mut impl Read, buffer: &mut [u8]) -> Result<(), BackupError> {
    if read_exact_or_eof(reader, buffer)? { Ok(()) } else { Err(BackupError::Truncated) }
}

/// Reads and decrypts frame `number` of the part with this `id`.
fn read_frame(
    reader: &mut impl Read,
    key: &ClusterKey,
    id: &[u8],
    number: u64,
) -> Result<Frame, BackupError> {
    let mut length = [0; 4];
    read_exact(reader, &mut length)?;
    let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
    if length > FRAME_BYTES_MAX {
        return Err(BackupError::Unsupported(format!("a frame of {length} bytes")));
    }
    let mut sealed = vec![0; length];
    read_exact(reader, &mut sealed)?;
    let plain = key.open(&frame_aad(id, number), &sealed).map_err(BackupError::Decrypt)?;
    Frame::decode(Bytes::from(plain)).map_err(|e| BackupError::Unsupported(e.to_string()))
}

impl BackupHeader {
    /// Reads the header of a backup's first part, without checking the rest of the file.
    pub fn read(mut reader: impl Read, key: &ClusterKey) -> Result<Self, BackupError> {
        if !read_magic(&mut reader, true)? {
            return Err(BackupError::NotABackup);
        }
        let mut id = [0; ID_BYTES];
        read_exact(&mut reader, &mut id)?;
        read_frame(&mut reader, key, &id, 0)?.header.ok_or(BackupError::NotABackup)
    }
}

fn open_block(encoded: Bytes) -> Result<DecodedBlock, BackupError> {
    let block = Block::decode(encoded).ok().and_then(|block| block.open().ok());
    block.ok_or_else(|| BackupError::Unsupported("an invalid audit log block".to_owned()))
}

impl Backup {
    /// Reads a backup and checks that it is complete.
    ///
    /// # Errors
    ///
    /// See [`BackupError`].
    pub fn read(reader: impl Read, key: &ClusterKey) -> Result<Self, BackupError> {
        Self::read_with(reader, key, |_| Ok(()))
    }

    /// Like [`Self::read`], and passes each block of the audit log to `visit`.
    pub(super) fn read_with<E: From<BackupError>>(
        mut reader: impl Read,
        key: &ClusterKey,
        mut visit: impl FnMut(DecodedBlock) -> Result<(), E>,
    ) -> Result<Self, E> {
        if !read_magic(&mut reader, true)? {
            return Err(BackupError::NotABackup.into());
        }
        let mut backup = Self::read_part(&mut reader, key, &mut visit)?;
        while read_magic(&mut reader, false)? {
            backup.merge(Self::read_part(&mut reader, key, &mut visit)?)?;
        }
        backup.check_complete()?;
        Ok(backup)
    }

    fn check_complete(&self) -> Result<(), BackupError> {
        let directory = self.directory()?;
        if directory.cluster().is_none() {
            return Err(BackupError::MissingGroup(GroupId::DIRECTORY.0));
        }
        if let Some(missing) = directory.placements().find(|p| !self.images.contains_key(&p.group))
        {
            return Err(BackupError::MissingGroup(missing.group));
        }
        self.audit_coverage.map(drop).ok_or(BackupError::MissingAuditLog)
    }

    fn read_part<E: From<BackupError>>(
        reader: &mut impl Read,
        key: &ClusterKey,
        visit: &mut impl FnMut(DecodedBlock) -> Result<(), E>,
    ) -> Result<Self, E> {
        let mut id = [0; ID_BYTES];
        read_exact(reader, &mut id)?;
        let mut part = Self::default();
        for number in 0.. {
            match read_frame(reader, key, &id, number)? {
                Frame { header: Some(head), .. } => part.header = head,
                Frame { chunk: Some(chunk), .. } => {
                    let image = part.images.entry(chunk.group).or_default();
                    (image.index, image.time) = (chunk.index, chunk.time);
                    if !chunk.data.is_empty() {
                        image.chunks.push(chunk.data);
                    }
                }
                Frame { audit_blocks: Some(batch), .. } => {
                    for encoded in batch.blocks {
                        let block = open_block(encoded)?;
                        part.audit_events += block.index.ids.len();
                        part.note_digest_keys(&block);
                        visit(block)?;
                    }
                }
                Frame { audit_coverage: Some(period), .. } => part.audit_coverage = Some(period),
                Frame { end: Some(End {}), .. } => break,
                _ => return Err(BackupError::Unsupported("unknown frame type".to_owned()).into()),
            }
        }
        Ok(part)
    }

    fn note_digest_keys(&mut self, block: &DecodedBlock) {
        for status in block.contents.statuses.iter().filter(|s| !s.public_key.is_empty()) {
            let key = (block.block.node, status.public_key.to_vec());
            let announced = self.digest_keys.entry(key).or_default();
            *announced = block.block.sealed.max(*announced);
        }
    }

    /// Returns the public keys with which the voters in the backup's `directory` sign digests.
    /// Those of a cluster that this one was restored from are not among them.
    pub fn digest_keys(&self, directory: &DirectoryState) -> Vec<&[u8]> {
        let restored_at = directory.cluster().map_or(0, |cluster| cluster.restored_at);
        let trusted = self.digest_keys.iter().filter(|((node, _), announced)| {
            directory.is_trusted_voter(*node, GroupId::DIRECTORY) && **announced >= restored_at
        });
        trusted.map(|((_, key), _)| key.as_slice()).collect()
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
        self.header.unconfirmed |= part.header.unconfirmed;
        if let Some(period) = part.audit_coverage {
            if self.audit_coverage.replace(period).is_some() {
                return Err(BackupError::MismatchedParts("the audit log appears twice".to_owned()));
            }
            self.audit_events = part.audit_events;
            self.digest_keys = part.digest_keys;
        }
        for (group, image) in part.images {
            if self.images.insert(group, image).is_some() {
                return Err(BackupError::MismatchedParts(format!("g{group} appears twice")));
            }
        }
        Ok(())
    }

    /// Returns the header of the first part. It is `unconfirmed` if that of any part is.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// Returns the period that the backup's audit log covers.
    pub fn audit_coverage(&self) -> AuditCoverage {
        self.audit_coverage.unwrap_or_default()
    }

    /// Returns each Raft group and the log index of its snapshot.
    pub fn groups(&self) -> impl Iterator<Item = (GroupId, u64)> + '_ {
        self.images.iter().map(|(group, image)| (GroupId(*group), image.index))
    }

    /// Decodes every record and counts the entities. Tries to decrypt every secret with `key`.
    ///
    /// # Errors
    ///
    /// Fails if this build cannot decode a record, or does not support a group's apply version.
    pub fn contents(&self, key: &ClusterKey) -> Result<BackupContents, BackupError> {
        let mut contents =
            BackupContents { audit_events: self.audit_events, ..BackupContents::default() };
        let directory = self.directory()?;
        for (group, image) in &self.images {
            let mut state = AnyGroupState::new(GroupId(*group));
            let (mut records, _) = read_chunks(image.chunks.clone())?;
            // A migrating account is in two Raft groups. Count only the copy that is complete.
            for moving in directory.migrating() {
                if *group == if moving.moved { moving.previous } else { moving.group } {
                    records.retain(|record| Key::account(&record.key) != Some(moving.account));
                }
            }
            let errors: Vec<_> =
                records.iter().filter_map(|r| state.apply_record(r).err()).collect();
            if state.version() > APPLY_VERSION {
                return Err(BackupError::NewerVersion(GroupId(*group), state.version()));
            }
            if let Some(error) = errors.first() {
                return Err(BackupError::Unsupported(error.to_string()));
            }
            for record in records.iter().filter(|record| record.value.is_some()) {
                match Key::decode_at(&record.key).map(|(_, key)| key) {
                    Some(Key::Account(_)) => contents.accounts += 1,
                    Some(Key::User(..)) => contents.users += 1,
                    Some(Key::Role(..)) => contents.roles += 1,
                    Some(Key::Policy(..)) => contents.policies += 1,
                    _ => {}
                }
            }
            let AnyGroupState::Accounts(state) = state else { continue };
            contents.access_keys +=
                state.accounts().map(|a| a.all_access_keys().len()).sum::<usize>();
            for secret in state.accounts().flat_map(|account| account.sealed_secrets()) {
                contents.secrets += 1;
                contents.unreadable_secrets +=
                    usize::from(key.open_secret(&secret.owner, secret.sealed).is_err());
            }
        }
        Ok(contents)
    }
}
