//! Restores a backup into the store of a new cluster's first node, before that node starts.
//!
//! The new cluster has its own ID and lists none of the old nodes, so neither cluster accepts what
//! the other signs, even at the same addresses. Old sessions and consistency tokens are invalid.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Read, Seek},
    ops::Bound,
    path::PathBuf,
    sync::Arc,
};

use prost::{DecodeError, Message as _};
use tidegate_audit_log::backup::{Import, ImportError};
use tidegate_base::UnixMillis;
use tidegate_cluster::{
    OpenError,
    config::{NodeConfig, audit::Keep},
    read_keys,
    state_machine::{generations, read_chunks},
    trust::{Cause, Untrusted},
};
use tidegate_consensus::{LogIdentity, initialize_log};
use tidegate_model::{
    DirectoryState, Key, ResourceKind,
    record::{AccountPlacement, AuditGap, Cluster, Node, Placement, Spare},
    registered_resource::Registration,
};
use tidegate_net::platform::{Platform, TokioPlatform};
use tidegate_replica::{Clock, Dot, GroupId, NodeId, RaftId, Record, Stamp};
use tidegate_store::{
    Batch, Committer, DataDirectory, Disk as _, NodeStore, StoreError, Tree, check_data_directory,
    init_data_directory,
};

use super::{
    AuditCoverage, Backup, BackupError, Blocks, NewKey, blocks::Addition, read::GroupImage,
};
use crate::bootstrap::nodes;

/// Records per write batch.
const RECORDS_PER_BATCH: usize = 4_096;
/// Periods that the directory lists as missing from the audit log. Older ones are merged.
const AUDIT_GAPS_MAX: usize = 16;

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
    /// The configured sealing keys are not those of the backup.
    #[error(
        "{unreadable} of the backup's {total} secrets cannot be decrypted: set sealing_key to a \
         file with the keys that were in use at the time of the backup. Nothing was written"
    )]
    UnreadableSecrets {
        /// The secrets that no configured key decrypts.
        unreadable: usize,
        /// All secrets in the backup.
        total: usize,
    },
    /// The node would evict the restored audit log.
    #[error("the first node of a restored cluster needs audit.keep = \"full\"")]
    AuditWindow,
    /// The audit log could not be rebuilt.
    #[error(transparent)]
    AuditLog(#[from] ImportError),
    /// The new store failed.
    #[error("failed to write the new store")]
    Store(#[from] StoreError),
    /// A group's log could not be written.
    #[error("failed to write the new store")]
    Io(#[from] std::io::Error),
}

/// The home region and the voters of a restored Raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupVoters {
    pub region: String,
    pub voters: Vec<u64>,
}

/// The choices for a restore.
#[derive(Debug, Default)]
pub struct RestoreOptions {
    /// If set, secrets that the sealing keys do not decrypt are not an error.
    pub allow_unreadable: bool,
    /// The voters to which each Raft group changes once they run. Any other group keeps the first
    /// node as its only voter.
    pub groups: BTreeMap<u32, GroupVoters>,
    /// The nodes that are spares, by ID.
    pub spares: BTreeMap<u64, Spare>,
    /// The access keys to add. Each raises an alarm.
    pub new_keys: Vec<NewKey>,
    /// The blocks on access that was revoked after the backup.
    pub blocks: Blocks,
}

impl Backup {
    /// Decodes the directory from the backup.
    pub fn directory(&self) -> Result<DirectoryState, BackupError> {
        let image = self.images.get(&GroupId::DIRECTORY.0).ok_or(BackupError::MissingGroup(0))?;
        let mut directory = DirectoryState::default();
        for record in read_chunks(image.chunks.clone())?.0 {
            let read = directory.apply_record(&record);
            read.map_err(|e| BackupError::Unsupported(e.to_string()))?;
        }
        Ok(directory)
    }
}

/// Adds the periods that a backup does not cover to those of earlier restores.
fn audit_gaps(earlier: &[AuditGap], coverage: AuditCoverage, now: u64) -> Vec<AuditGap> {
    let before = (coverage.since > 0).then_some(AuditGap { start: 0, end: coverage.since });
    let after = AuditGap { start: coverage.until, end: now.max(coverage.until) };
    let mut all: Vec<AuditGap> = earlier.iter().copied().chain(before).chain([after]).collect();
    all.sort_by_key(|gap| gap.start);
    let (excess, mut merged) = (all.len().saturating_sub(AUDIT_GAPS_MAX), Vec::<AuditGap>::new());
    for (index, gap) in all.into_iter().enumerate() {
        match merged.last_mut() {
            Some(last) if index <= excess || gap.start <= last.end => {
                last.end = last.end.max(gap.end);
            }
            _ => merged.push(gap),
        }
    }
    merged
}

/// Returns the new cluster's record.
fn new_cluster(
    backup: &Backup,
    directory: &DirectoryState,
    config: &NodeConfig,
    platform: &dyn Platform,
) -> Result<Cluster, BackupError> {
    let old = directory.cluster().ok_or(BackupError::MissingGroup(GroupId::DIRECTORY.0))?.clone();
    let mut id = [0; 16];
    platform.entropy(&mut id);
    let revoked = directory.revoked_nodes().chain(old.formerly_revoked.iter().copied());
    let now = platform.real_wall().0;
    Ok(Cluster {
        id: hex::encode(id),
        name: config.cluster.clone(),
        restored_from: old.id.clone(),
        backup_taken: backup.header().created_at,
        restored_at: old.clock.map_or(now, |c| c.time_at(now)).max(backup.header().created_at),
        last_backup: 0,
        sinks_paused: true,
        audit_gaps: audit_gaps(&old.audit_gaps, backup.audit_coverage(), now),
        formerly_revoked: revoked.collect::<BTreeSet<_>>().into_iter().collect(),
        ..old
    })
}

/// Returns a Raft group's placement, with `config`'s node as the only voter so far.
fn new_placement(old: Placement, config: &NodeConfig, options: &RestoreOptions) -> Placement {
    let target = options.groups.get(&old.group);
    let region = target.map_or(&config.region, |target| &target.region).clone();
    let seeded = Placement { region, former_voters: Vec::new(), ..old }.seeded_by(config.node);
    match target {
        Some(target) if target.voters != seeded.voters => seeded.changing_to(target.voters.clone()),
        _ => seeded,
    }
}

/// Rewrites the directory for a cluster of `config`'s nodes.
fn rewrite_directory(
    records: Vec<Record>,
    config: &NodeConfig,
    options: &RestoreOptions,
    cluster: &Cluster,
    dot: Dot,
) -> Result<Vec<Record>, BackupError> {
    let unsupported = |error: DecodeError| BackupError::Unsupported(error.to_string());
    let mut rewritten = Vec::new();
    for mut record in records {
        let Some(value) = record.value.take() else { continue };
        record.value = match Key::decode(&record.key) {
            Some(Key::Node(_) | Key::Departed(_) | Key::SigningKey(..) | Key::Roster(_)) => {
                continue;
            }
            Some(Key::Cluster) => Some(cluster.encode_to_vec().into()),
            Some(Key::Placement(_)) => {
                let old = Placement::decode(value).map_err(unsupported)?;
                Some(new_placement(old, config, options).encode_to_vec().into())
            }
            Some(Key::AccountPlacement(_)) => {
                let old = AccountPlacement::decode(value).map_err(unsupported)?;
                Some(AccountPlacement { former_voters: Vec::new(), ..old }.encode_to_vec().into())
            }
            Some(Key::Registration(_)) => {
                let old = Registration::decode(value).map_err(unsupported)?;
                Some(old.restored(cluster.backup_taken, cluster.restored_at).encode_to_vec().into())
            }
            _ => Some(value),
        };
        rewritten.push(record);
    }
    let stamp = Stamp { epoch: 0, revision: dot.sequence };
    let with_role = |node: Node| Node { spare: options.spares.get(&node.id).copied(), ..node };
    rewritten.extend(nodes(config).into_iter().map(with_role).map(|node| Record {
        key: Key::Node(node.id).encode(),
        value: Some(node.encode_to_vec().into()),
        stamp,
        dot,
    }));
    Ok(rewritten)
}

/// Adds those of `additions` to a Raft group's records whose accounts it contains.
fn add_records(records: &mut Vec<Record>, additions: impl Iterator<Item = Addition>, dot: Dot) {
    // A migration can leave a copy from an earlier placement epoch.
    let mut accounts = BTreeMap::<u64, (u64, Stamp)>::new();
    for record in records.iter() {
        if let Some((epoch, Key::Account(id))) = Key::decode_at(&record.key)
            && accounts.get(&id).is_none_or(|(newest, _)| *newest < epoch)
        {
            accounts.insert(id, (epoch, record.stamp));
        }
    }
    let mut added = BTreeMap::new();
    for Addition { account, key, value } in additions {
        if let Some(&(epoch, stamp)) = accounts.get(&account) {
            let key = key.encode_at(epoch);
            added.insert(key.clone(), Record { key, value: Some(value), stamp, dot });
        }
    }
    records.retain(|record| !added.contains_key(&record.key));
    records.extend(added.into_values());
}

/// Writes one group's state and log for its only voter.
async fn write_group(
    store: &NodeStore,
    config: &NodeConfig,
    options: &RestoreOptions,
    placement: &Placement,
    image: GroupImage,
    cluster: &Cluster,
) -> Result<(), RestoreError> {
    let group = GroupId(placement.group);
    let (past, origin) = generations(group, &placement.generation_ends);
    let (mut records, local) = read_chunks(image.chunks).map_err(BackupError::from)?;
    let dot = Dot { origin, sequence: image.index };
    if group == GroupId::DIRECTORY {
        records = rewrite_directory(records, config, options, cluster, dot)?;
    }
    // Sessions do not carry over to the new cluster.
    let is_session =
        |key| matches!(key, Some((_, Key::Resource(_, ResourceKind::SignInSession, _))));
    records.retain(|record| record.value.is_some() && !is_session(Key::decode_at(&record.key)));
    let new_keys = options.new_keys.iter().map(NewKey::addition);
    add_records(&mut records, new_keys.chain(options.blocks.additions()), dot);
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
    let id = RaftId::new(NodeId(config.node), 0);
    let log = LogIdentity::new(id, placement.generation());
    initialize_log(group, store, log, &[id], (image.index, image.time)).await?;
    Ok(())
}

/// Opens the disk's store, unless it has data. What an interrupted restore left is set aside.
fn open_blank_store(
    disk: &Arc<DataDirectory>,
    now: UnixMillis,
) -> Result<Option<NodeStore>, StoreError> {
    match Untrusted::read_mark(&**disk)? {
        Some(mark) if mark.cause == Cause::IncompleteRestore => {
            disk.set_aside(&mark.set_aside_name(now), &Batch::default())?;
        }
        Some(_) => return Ok(None),
        None => {}
    }
    let engine = match Arc::clone(disk).open() {
        Err(StoreError::Corrupt(_)) => return Ok(None),
        engine => engine?,
    };
    for tree in [Tree::Store, Tree::Record] {
        // The only row of a store that was opened and never used is its format.
        let rows = engine.scan(tree, Bound::Unbounded, Bound::Unbounded, 2)?;
        if rows.iter().any(|(key, _)| key != "format") {
            return Ok(None);
        }
    }
    // With an inline committer, dropping the store closes it.
    NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).map(Some)
}

/// Creates the store of the first node of a new cluster. The other nodes in `config` become members
/// too, and sync once they start.
///
/// `backup` was read from `reader`, which is read again for the audit log. Nothing is written until
/// the backup and the keys have been checked.
///
/// # Errors
///
/// Fails if the backup is incomplete or the store already exists. See [`RestoreError`].
pub async fn restore(
    config: &NodeConfig,
    mut backup: Backup,
    mut reader: impl Read + Seek,
    options: &RestoreOptions,
) -> Result<(), RestoreError> {
    let platform = TokioPlatform::new();
    // Free the decoded accounts, because only their records are written.
    backup.accounts.take();
    let key = read_keys(config)?;
    if config.audit.keep == Keep::Window {
        return Err(RestoreError::AuditWindow);
    }
    let contents = backup.contents(&key)?;
    if contents.unreadable_secrets > 0 && !options.allow_unreadable {
        let (unreadable, total) = (contents.unreadable_secrets, contents.secrets);
        return Err(RestoreError::UnreadableSecrets { unreadable, total });
    }
    let directory = backup.directory()?;
    let cluster = new_cluster(&backup, &directory, config, &platform)?;
    // Otherwise the restore would succeed, and the node would then fail to start.
    if let Some(audit) = config.audit.directory_of(config.node) {
        check_data_directory(&audit)?;
    }
    let disk = Arc::new(DataDirectory::lock(&config.data, config.store.options())?);
    let store = open_blank_store(&disk, platform.real_wall())?;
    let store = store.ok_or_else(|| RestoreError::StoreExists(config.data.clone()))?;
    if let Some(audit) = config.audit.directory_of(config.node) {
        init_data_directory(&audit)?;
    }
    let mut audit_log = Import::create(config)?;
    // After an interrupted restore, the next start sets the store aside and does not bootstrap.
    Untrusted::new(Cause::IncompleteRestore, "a restore was interrupted").write_mark(&*disk)?;
    let mut images: BTreeMap<u32, GroupImage> = core::mem::take(&mut backup.images);
    for placement in directory.placements() {
        let image =
            images.remove(&placement.group).ok_or(BackupError::MissingGroup(placement.group))?;
        write_group(&store, config, options, placement, image, &cluster).await?;
    }
    for key in &options.new_keys {
        store.engine().apply(&key.alarm(config, &platform))?;
    }
    reader.rewind().map_err(BackupError::from)?;
    let now = platform.real_wall().0;
    let add = |block| audit_log.add(block, now).map_err(RestoreError::from);
    if Backup::read_with(reader, &key, add)?.header() != backup.header() {
        let detail = "the file was replaced during the restore".to_owned();
        return Err(BackupError::MismatchedParts(detail).into());
    }
    audit_log.finish()?;
    store.committer().sync().await?;
    Untrusted::delete_mark(&*disk)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = r#"
        cluster = "restored"
        node = 1
        region = "eu-central-1"
        data = "data"
        cluster_key = "cluster.key"
        listen = { grpc = "127.0.0.1:7401", peer = "127.0.0.1:7501" }
        tls = { ca = "ca.pem", certificate = "n1.pem", key = "n1.key" }
    "#;

    fn check(earlier: &[(u64, u64)], since: u64, until: u64) -> Vec<(u64, u64)> {
        let earlier: Vec<_> = earlier.iter().map(|&(start, end)| AuditGap { start, end }).collect();
        let gaps = audit_gaps(&earlier, AuditCoverage { since, until }, 1_000);
        gaps.iter().map(|gap| (gap.start, gap.end)).collect()
    }

    #[test]
    fn audit_gaps_accumulate_and_stay_bounded() {
        assert_eq!(check(&[], 0, 900), [(900, 1_000)]);
        assert_eq!(check(&[(5, 7), (20, 30)], 10, 900), [(0, 10), (20, 30), (900, 1_000)]);
        let many: Vec<_> = (1..=16).map(|n| (n * 10, n * 10 + 1)).collect();
        let gaps = check(&many, 0, 900);
        assert_eq!((gaps.len(), gaps[0]), (AUDIT_GAPS_MAX, (10, 21)));
    }

    #[test]
    fn undecodable_placement_is_rejected() {
        let config = NodeConfig::from_toml(CONFIG).unwrap();
        let dot = Dot { origin: generations(GroupId::DIRECTORY, &[]).1, sequence: 1 };
        for key in [Key::Placement(1), Key::AccountPlacement(1)] {
            let rewrite = |value: &'static [u8]| {
                let (key, value) = (key.encode(), Some(value.into()));
                let records = vec![Record { key, value, stamp: Stamp::default(), dot }];
                rewrite_directory(
                    records,
                    &config,
                    &RestoreOptions::default(),
                    &Cluster::default(),
                    dot,
                )
            };
            assert!(rewrite(&[0x08, 1]).is_ok(), "{key:?}");
            assert!(matches!(rewrite(&[0x08]), Err(BackupError::Unsupported(_))), "{key:?}");
        }
    }
}
