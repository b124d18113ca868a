//! Restores a backup into the store of a new cluster's first node, before that node starts.
//!
//! The new cluster has its own ID and lists none of the old nodes, so neither cluster accepts what
//! the other signs, even at the same addresses. Old sessions and consistency tokens are invalid.

use std::{collections::BTreeMap, io::Read, path::PathBuf, sync::Arc};

use prost::Message as _;
use tidegate_cluster::{
    OpenError,
    config::NodeConfig,
    read_keys,
    state_machine::{generations, read_chunks},
};
use tidegate_consensus::reinitialize_at;
use tidegate_model::{
    DirectoryState, Key,
    record::{AccountPlacement, Cluster, Placement},
};
use tidegate_net::platform::{Platform, TokioPlatform};
use tidegate_replica::{Clock, Dot, GroupId, NodeId, Record, Stamp};
use tidegate_store::{
    Committer, Engine, NodeStore, SledEngine, StoreError, Tree, check_data_directory,
};

use super::{Backup, BackupError, GroupImage};
use crate::bootstrap::nodes;

/// Records per write batch.
const RECORDS_PER_BATCH: usize = 4_096;

/// An error from restoring a backup.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The backup is invalid.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// A configured key is unusable.
    #[error(transparent)]
    Settings(#[from] OpenError),
    /// The data directory already contains a store.
    #[error(
        "`{0}` already contains a store; a restore creates a new cluster and needs an empty \
         directory"
    )]
    StoreExists(PathBuf),
    /// The backup was created during an account migration.
    #[error("account {0:012} was being migrated when the backup was created; use another backup")]
    MigrationInProgress(u64),
    /// The new store failed.
    #[error("failed to write the new store")]
    Store(#[from] StoreError),
    /// A group's log could not be written.
    #[error("failed to write the new store")]
    Io(#[from] std::io::Error),
}

impl Backup {
    /// Decodes the directory from the backup.
    pub(super) fn directory(&self) -> Result<DirectoryState, BackupError> {
        let image = self.images.get(&GroupId::DIRECTORY.0).ok_or(BackupError::MissingGroup(0))?;
        let mut directory = DirectoryState::default();
        for record in read_chunks(image.chunks.clone())?.0 {
            let read = directory.apply_record(&record);
            read.map_err(|e| BackupError::Unsupported(e.to_string()))?;
        }
        Ok(directory)
    }
}

/// Rewrites the directory for a cluster of `config`'s nodes, with this one as the only voter. `id`
/// is the new cluster's ID.
fn rewrite_directory(
    records: Vec<Record>,
    config: &NodeConfig,
    (id, backup_time): (&str, u64),
    dot: Dot,
) -> Vec<Record> {
    let mut rewritten = Vec::new();
    for mut record in records {
        let Some(value) = record.value.take() else { continue };
        record.value = match Key::decode(&record.key) {
            Some(Key::Node(_) | Key::Departed(_) | Key::SigningKey(..)) => continue,
            Some(Key::Cluster) => {
                let old = Cluster::decode(value).unwrap_or_default();
                // Existing policies keep referring to the same organization ID.
                let existing = Some(&old.organization).filter(|id| !id.is_empty());
                let organization = existing.unwrap_or(&old.id).clone();
                let (id, name) = (id.to_owned(), config.cluster.clone());
                let restored_from = old.id.clone();
                Some(
                    Cluster {
                        id,
                        name,
                        organization,
                        restored_from,
                        backup_taken: backup_time,
                        ..old
                    }
                    .encode_to_vec()
                    .into(),
                )
            }
            Some(Key::Placement(_)) => {
                let old = Placement::decode(value).unwrap_or_default();
                let settled = old.changes;
                let (region, voters) = (config.region.clone(), vec![config.node]);
                let leaving = Vec::new();
                let new = Placement {
                    region,
                    voters,
                    former_voters: Vec::new(),
                    leaving,
                    settled,
                    ..old
                };
                Some(new.encode_to_vec().into())
            }
            Some(Key::AccountPlacement(_)) => {
                let old = AccountPlacement::decode(value).unwrap_or_default();
                Some(AccountPlacement { former_voters: Vec::new(), ..old }.encode_to_vec().into())
            }
            _ => Some(value),
        };
        rewritten.push(record);
    }
    let stamp = Stamp { epoch: 0, revision: dot.sequence };
    rewritten.extend(nodes(config).into_iter().map(|node| Record {
        key: Key::Node(node.id).encode(),
        value: Some(node.encode_to_vec().into()),
        stamp,
        dot,
    }));
    rewritten
}

/// Writes one group's state and log for its only voter.
async fn write_group(
    store: &NodeStore,
    config: &NodeConfig,
    placement: &Placement,
    image: GroupImage,
    identity: (&str, u64),
) -> Result<(), RestoreError> {
    let group = GroupId(placement.group);
    let (past, origin) = generations(group, &placement.generation_ends);
    let (mut records, local) = read_chunks(image.chunks).map_err(BackupError::from)?;
    if group == GroupId::DIRECTORY {
        let dot = Dot { origin, sequence: image.index };
        records = rewrite_directory(records, config, identity, dot);
    }
    // Sessions do not carry over to the new cluster.
    let is_session =
        |key| matches!(key, Some(Key::Resource(_, tidegate_model::ResourceKind::SignInSession, _)));
    records.retain(|record| record.value.is_some() && !is_session(Key::decode(&record.key)));
    let is_known =
        |candidate| candidate == origin || past.iter().any(|(past, _)| *past == candidate);
    if let Some(record) = records.iter().find(|record| !is_known(record.dot.origin)) {
        let detail = format!("{} is newer than the directory", record.dot.origin);
        return Err(BackupError::MismatchedParts(detail).into());
    }
    for records in records.chunks(RECORDS_PER_BATCH) {
        let (batch, _) = store.merge(records, &Clock::default(), None)?;
        store.engine().apply(&batch)?;
    }
    let clock: Clock = past.into_iter().chain([(origin, image.index)]).collect();
    let (mut batch, _) = store.merge(&[], &clock, None)?;
    for row in local {
        if let Some(value) = row.value {
            batch.put(Tree::Local, NodeStore::group_key(group, &row.key), value);
        }
    }
    store.engine().apply(&batch)?;
    reinitialize_at(group, store, NodeId(config.node), image.index, image.time).await?;
    Ok(())
}

/// Creates the store of the first node of a new cluster. The other nodes in `config` become members
/// too, and sync once they start. The cluster key must be that of the backup.
///
/// # Errors
///
/// Fails if the backup is incomplete or the store already exists. See [`RestoreError`].
pub async fn restore(config: &NodeConfig, reader: impl Read) -> Result<Backup, RestoreError> {
    let platform = TokioPlatform::new();
    let key = read_keys(config)?;
    let mut backup = Backup::read(reader, &key)?;
    let directory = backup.directory()?;
    if let Some(account) = directory.migrating().next() {
        return Err(RestoreError::MigrationInProgress(account.account));
    }
    let mut id = [0; 16];
    platform.entropy(&mut id);
    let id = hex::encode(id);
    // Otherwise the restore would succeed, and the node would then fail to start.
    if let Some(audit) = config.audit.directory_of(config.node) {
        check_data_directory(&audit)?;
    }
    // With an inline committer, dropping the store closes it.
    let engine: Arc<dyn Engine> = Arc::new(SledEngine::open(&config.data, config.store.options())?);
    let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine))?;
    if !store.is_blank()? {
        return Err(RestoreError::StoreExists(config.data.clone()));
    }
    // After an interrupted restore, the next start wipes the store and does not bootstrap.
    store.mark_for_wipe().await?;
    let mut images: BTreeMap<u32, GroupImage> = core::mem::take(&mut backup.images);
    for placement in directory.placements() {
        let image = images.remove(&placement.group).unwrap_or_default();
        let index = image.index;
        write_group(&store, config, placement, image, (&id, backup.header().created_at)).await?;
        // The caller reports each group's index.
        backup.images.insert(placement.group, GroupImage { index, ..GroupImage::default() });
    }
    store.clear_wipe_mark().await?;
    Ok(backup)
}
