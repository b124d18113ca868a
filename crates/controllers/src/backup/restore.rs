//! A new cluster that begins from a backup: its first node's store, made before the node starts.
//!
//! The cluster has an id of its own, and names of the old one's nodes nobody. So neither can take what the other signs or
//! writes, whatever addresses the settings share: sessions and consistency tokens from before end with the old cluster.

use std::{collections::BTreeMap, io::Read, path::PathBuf, sync::Arc};

use prost::Message as _;
use tidegate_consensus::begin_at;
use tidegate_model::{
    DirectoryState, Key,
    record::{AccountPlacement, Cluster, Placement},
};
use tidegate_replica::{Clock, Dot, GroupId, NodeId, Record, Stamp};
use tidegate_store::{
    Committer, Engine, NodeStore, SledEngine, StoreError, Tree, check_data_directory,
};

use super::{Backup, BackupError, Image};
use crate::{StartError, bootstrap::nodes};
use tidegate_cluster::{
    config::NodeConfig,
    state_machine::{generations, read_chunks},
};
use tidegate_net::platform::{Platform, TokioPlatform};
use tidegate_node::node::read_keys;

/// Records that are written at once.
const RECORDS_AT_ONCE: usize = 4_096;

/// Why no cluster was made.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The backup.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The settings, or a key that they name.
    #[error(transparent)]
    Settings(#[from] StartError),
    /// There is a store already.
    #[error("`{0}` holds a store already: a backup makes a new cluster, in an empty folder")]
    There(PathBuf),
    /// An account was being moved.
    #[error(
        "account {0:012} was being moved between groups when the backup was made: take another one"
    )]
    Moving(u64),
    /// The new store.
    #[error("the new store can't be written")]
    Store(#[from] StoreError),
    /// The log of a group.
    #[error("the new store can't be written")]
    Io(#[from] std::io::Error),
}

impl Backup {
    /// The directory as the backup has it.
    pub(super) fn directory(&self) -> Result<DirectoryState, BackupError> {
        let image = self.images.get(&GroupId::DIRECTORY.0).ok_or(BackupError::Missing(0))?;
        let mut directory = DirectoryState::default();
        for record in read_chunks(image.chunks.clone())?.0 {
            let read = directory.absorb(&record);
            read.map_err(|e| BackupError::Unknown(e.to_string()))?;
        }
        Ok(directory)
    }
}

/// The directory's records for a cluster of `config`'s nodes, in which this one alone votes. `id` is the new cluster's.
fn begin_anew(
    records: Vec<Record>,
    config: &NodeConfig,
    (id, backup_taken): (&str, u64),
    at: Dot,
) -> Vec<Record> {
    let mut all = Vec::new();
    for mut record in records {
        let Some(value) = record.value.take() else { continue };
        record.value = match Key::decode(&record.key) {
            Some(Key::Node(_) | Key::Departed(_) | Key::SigningKey(..)) => continue,
            Some(Key::Cluster) => {
                let old = Cluster::decode(value).unwrap_or_default();
                // Policies go on naming the organization that they knew.
                let known = Some(&old.organization).filter(|id| !id.is_empty());
                let organization = known.unwrap_or(&old.id).clone();
                let (id, name) = (id.to_owned(), config.cluster.clone());
                let restored_from = old.id.clone();
                Some(
                    Cluster { id, name, organization, restored_from, backup_taken, ..old }
                        .encode_to_vec()
                        .into(),
                )
            }
            Some(Key::Placement(_)) => {
                let old = Placement::decode(value).unwrap_or_default();
                let settled = old.changes;
                let (region, voters) = (config.region.clone(), vec![config.node]);
                let leaving = Vec::new();
                let new = Placement { region, voters, former: Vec::new(), leaving, settled, ..old };
                Some(new.encode_to_vec().into())
            }
            Some(Key::AccountPlacement(_)) => {
                let old = AccountPlacement::decode(value).unwrap_or_default();
                Some(AccountPlacement { former: Vec::new(), ..old }.encode_to_vec().into())
            }
            _ => Some(value),
        };
        all.push(record);
    }
    let stamp = Stamp { epoch: 0, revision: at.sequence };
    all.extend(nodes(config).into_iter().map(|node| Record {
        key: Key::Node(node.id).encode(),
        value: Some(node.encode_to_vec().into()),
        stamp,
        dot: at,
    }));
    all
}

/// Writes one group, as it stands at its only voter.
async fn write_group(
    store: &NodeStore,
    config: &NodeConfig,
    placement: &Placement,
    image: Image,
    identity: (&str, u64),
) -> Result<(), RestoreError> {
    let group = GroupId(placement.group);
    let (past, origin) = generations(group, &placement.ended);
    let (mut records, local) = read_chunks(image.chunks).map_err(BackupError::from)?;
    if group == GroupId::DIRECTORY {
        let at = Dot { origin, sequence: image.index };
        records = begin_anew(records, config, identity, at);
    }
    // Temporary credentials end with their cluster.
    let is_session =
        |key| matches!(key, Some(Key::Resource(_, tidegate_model::ResourceKind::SignInSession, _)));
    records.retain(|record| record.value.is_some() && !is_session(Key::decode(&record.key)));
    let known = |of| of == origin || past.iter().any(|(past, _)| *past == of);
    if let Some(record) = records.iter().find(|record| !known(record.dot.origin)) {
        let what = format!("{} is newer than the directory", record.dot.origin);
        return Err(BackupError::Mixed(what).into());
    }
    for records in records.chunks(RECORDS_AT_ONCE) {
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
    begin_at(group, store, NodeId(config.node), image.index, image.time).await?;
    Ok(())
}

/// Makes the store of the first node of a new cluster. `config`: that node's settings; the other nodes that they name are
/// members, too, and fill themselves once they start. The cluster key must be that of the backup.
///
/// # Errors
/// The backup is not whole, or the store is there already: see [`RestoreError`].
pub async fn restore(config: &NodeConfig, from: impl Read) -> Result<Backup, RestoreError> {
    let platform = TokioPlatform::new();
    let key = read_keys(config)?;
    let mut backup = Backup::read(from, &key)?;
    let directory = backup.directory()?;
    if let Some(account) = directory.moving().next() {
        return Err(RestoreError::Moving(account.account));
    }
    let mut id = [0; 16];
    platform.entropy(&mut id);
    let id = hex::encode(id);
    // Otherwise the restore would succeed, and the node would then refuse to start.
    if let Some(audit) = config.audit.directory_of(config.node) {
        check_data_directory(&audit)?;
    }
    // With a committer in this thread the store is closed where it is dropped.
    let engine: Arc<dyn Engine> = Arc::new(SledEngine::open(&config.data, config.store.options())?);
    let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine))?;
    if !store.is_blank()? {
        return Err(RestoreError::There(config.data.clone()));
    }
    // A restore that is cut short leaves a void store: the next start empties it, and founds no cluster.
    store.condemn().await?;
    let mut images: BTreeMap<u32, Image> = core::mem::take(&mut backup.images);
    for placement in directory.placements() {
        let image = images.remove(&placement.group).unwrap_or_default();
        let index = image.index;
        write_group(&store, config, placement, image, (&id, backup.head().taken)).await?;
        // The caller tells people of each group's index.
        backup.images.insert(placement.group, Image { index, ..Image::default() });
    }
    store.acquit().await?;
    Ok(backup)
}
