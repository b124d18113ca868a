//! Reads a node's keys, opens and verifies its store, and loads its records.

mod load;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use tidegate_authn::{ClusterKey, PUBLIC_KEY_BYTES, recovery_public_key};
use tidegate_model::version::TEST_VERSION;
use tidegate_net::platform::Platform;
use tidegate_replica::{NodeId, RegionName, RegionNameError};
use tidegate_service::View;
use tidegate_store::{
    Committer, DataDirectory, Disk, Engine, MemoryEngine, NodeStore, StoreError, Tree,
    check_data_directory, init_data_directory,
};

use crate::{
    cluster_keys,
    config::NodeConfig,
    state_machine::StateHashes,
    trust::{self, Cause, Trust, Untrusted, voters_file::KnownVoters},
};

#[cfg(test)]
pub(crate) use load::load;

/// Store key of the id of the node that owns the store.
const OWNER_KEY: &str = "node";

/// An error while opening a node's keys or store.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The region name is invalid.
    #[error(transparent)]
    Region(#[from] RegionNameError),
    /// The cluster key or the sealing key is unusable.
    #[error("invalid cluster key in `{path}`: {reason}")]
    ClusterKey {
        /// The key file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The recovery key is unusable.
    #[error("invalid recovery key in `{path}`: {reason}")]
    RecoveryKey {
        /// The key file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The store failed.
    #[error("failed to open the store")]
    Store(#[from] StoreError),
    /// The store belongs to another node.
    #[error(
        "the store in `{path}` belongs to {owner}, but this node is {me}; give each node its own \
         data directory, or an empty one"
    )]
    WrongOwner {
        /// The data directory.
        path: PathBuf,
        /// The node that wrote the store.
        owner: NodeId,
        /// The configured node.
        me: NodeId,
    },
}

/// A node's persistent state, loaded but not yet in use. The caller can validate it before passing
/// it to [`Cluster::open`](crate::Cluster::open).
pub struct Storage {
    /// The configuration, without its `bootstrap` section if the store has replaced another one.
    pub config: NodeConfig,
    /// The disk, and the verdict on its store.
    pub trust: Arc<Trust>,
    /// The open store, or an empty one in memory if the disk's is not trusted.
    pub store: NodeStore,
    /// The state that the stored records describe.
    pub view: View,
    pub(crate) region: RegionName,
    pub(crate) digests: StateHashes,
    pub(crate) cluster_key: ClusterKey,
    pub(crate) recovery_key: Option<[u8; PUBLIC_KEY_BYTES]>,
}

impl core::fmt::Debug for Storage {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Storage").field("data", &self.config.data).finish_non_exhaustive()
    }
}

impl Storage {
    /// Reads the keys and the store that `config` names. A diskless node passes a `disk`, which
    /// replaces the data directory.
    ///
    /// A store that fails a check is not an error. It is left in place, and [`Self::trust`] has the
    /// reason.
    pub async fn open(
        mut config: NodeConfig,
        platform: &dyn Platform,
        disk: Option<Arc<dyn Disk>>,
    ) -> Result<Self, OpenError> {
        let region = RegionName::new(&config.region)?;
        let cluster_key = read_keys(&config)?;
        let recovery_key = config.recovery_key.as_deref().map(read_recovery_key).transpose()?;
        let loader =
            Loader { config: &config, platform, key: &cluster_key, is_diskless: disk.is_some() };
        let disk = disk.map_or_else(|| lock_data_directory(&config), Ok)?;
        let (Loaded { store, mut view, digests }, trust) = loader.load_or_replace(disk).await?;
        if trust::is_replacement(&store)? {
            // The node already belongs to a cluster and must never bootstrap another.
            config.bootstrap = None;
            if view.directory.cluster().is_none()
                && let Some(files) = trust.disk().files()
            {
                KnownVoters::read(files)?.unwrap_or_default().add_to(&mut config.peers);
            }
        }
        trust.set_healing(trust::is_taking_over(&store)?);
        view.supports_test_version = config.raft.apply_version_max == TEST_VERSION;
        if !store.clock()?.is_empty() {
            let previous = cluster_keys::recorded(&store)?;
            cluster_keys::check_change(&previous, &cluster_key, &view).map_err(|reason| {
                OpenError::ClusterKey { path: config.cluster_key.clone(), reason }
            })?;
        }
        let trust = Arc::new(trust);
        Ok(Self { config, trust, store, view, region, digests, cluster_key, recovery_key })
    }
}

/// An open store, and the state that its records describe.
struct Loaded {
    store: NodeStore,
    view: View,
    digests: StateHashes,
}

/// Opens a node's store.
struct Loader<'a> {
    config: &'a NodeConfig,
    platform: &'a dyn Platform,
    key: &'a ClusterKey,
    /// If true, commits run on the calling thread.
    is_diskless: bool,
}

impl Loader<'_> {
    /// Loads the disk's store if it is trusted, and otherwise an empty one.
    async fn load_or_replace(&self, disk: Arc<dyn Disk>) -> Result<(Loaded, Trust), OpenError> {
        let trust = |untrusted| Trust::new(NodeId(self.config.node), Arc::clone(&disk), untrusted);
        let untrusted = match self.load_if_trusted(&disk).await? {
            Ok(loaded) => return Ok((loaded, trust(None))),
            Err(untrusted) => untrusted,
        };
        let (cause, data) = (untrusted.cause, self.config.data.display());
        tracing::error!(%data, "this node does not trust its store: {}", untrusted.detail);
        let rejected = trust(Some(untrusted));
        if cause.is_disk_fault() {
            let engine = Arc::new(MemoryEngine::default());
            engine.apply(&trust::replacement_rows())?;
            let (store, scan) = self.open_store(engine)?;
            return Ok((self.load(store, scan).await?, rejected));
        }
        // The cluster has already confirmed that it does not need this store.
        rejected.set_aside(self.platform.real_wall())?;
        let (store, scan) = self.open_store(Arc::clone(&disk))?;
        Ok((self.load(store, scan).await?, trust(None)))
    }

    /// Verifies and loads the disk's store. If it is not trusted, it is closed again.
    async fn load_if_trusted(
        &self,
        disk: &Arc<dyn Disk>,
    ) -> Result<Result<Loaded, Untrusted>, OpenError> {
        let verify_and_load = async {
            if let Some(untrusted) = Untrusted::read_mark(&**disk)? {
                return Ok(Err(untrusted));
            }
            let started_at = self.platform.monotonic();
            let (store, scan) = self.open_store(Arc::clone(disk))?;
            let elapsed = self.platform.monotonic().saturating_sub(started_at);
            tracing::info!(?elapsed, "opened and verified the store");
            match Untrusted::read_legacy_mark(&store)? {
                Some(untrusted) => Ok(Err(untrusted)),
                None => self.load(store, scan).await.map(Ok),
            }
        };
        match verify_and_load.await {
            Err(OpenError::Store(StoreError::Corrupt(detail))) => {
                Ok(Err(Untrusted::new(Cause::Damaged, detail)))
            }
            result => result,
        }
    }

    fn open_store(&self, disk: Arc<dyn Disk>) -> Result<(NodeStore, load::Scan), StoreError> {
        let (engine, scan) = load::open(disk, self.platform.has_threads())?;
        let committer = if self.is_diskless {
            Committer::inline(Arc::clone(&engine))
        } else {
            Committer::threaded(Arc::clone(&engine))?
        };
        Ok((NodeStore::open(engine, committer)?, scan))
    }

    async fn load(&self, store: NodeStore, scan: load::Scan) -> Result<Loaded, OpenError> {
        let started_at = self.platform.monotonic();
        // Fails on a full disk. The commits of a start would wait for space, with no port open.
        store.committer().try_sync().await?;
        claim(self.config, self.key, &store).await?;
        let (view, digests) = load::finish(&store, scan, self.platform.has_threads())?;
        let elapsed = self.platform.monotonic().saturating_sub(started_at);
        tracing::info!(?elapsed, "loaded the store");
        Ok(Loaded { store, view, digests })
    }
}

/// Reads the cluster key and, if one is configured, the sealing key.
pub fn read_keys(config: &NodeConfig) -> Result<ClusterKey, OpenError> {
    let unusable =
        |path: &Path, reason: String| OpenError::ClusterKey { path: path.to_path_buf(), reason };
    let read = |path: &Path| fs::read_to_string(path).map_err(|e| unusable(path, e.to_string()));
    let path = &config.cluster_key;
    let key = ClusterKey::from_hex(&read(path)?).map_err(|e| unusable(path, e.to_string()))?;
    match &config.sealing_key {
        Some(path) => {
            key.with_sealing_keys(&read(path)?).map_err(|e| unusable(path, e.to_string()))
        }
        None => Ok(key),
    }
}

fn read_recovery_key(path: &Path) -> Result<[u8; PUBLIC_KEY_BYTES], OpenError> {
    let unusable = |reason: String| OpenError::RecoveryKey { path: path.to_path_buf(), reason };
    let text = fs::read_to_string(path).map_err(|e| unusable(e.to_string()))?;
    recovery_public_key(&text).map_err(|e| unusable(e.to_string()))
}

fn lock_data_directory(config: &NodeConfig) -> Result<Arc<dyn Disk>, StoreError> {
    if let Some(audit) = config.audit.directory_of(config.node) {
        // Neither directory is written unless both have the current format.
        check_data_directory(&config.data)?;
        init_data_directory(&audit)?;
    }
    Ok(Arc::new(DataDirectory::lock(&config.data, config.store.options())?))
}

/// Rejects another node's store, whose votes would count twice. An empty store is claimed for this
/// node and its cluster keys.
async fn claim(config: &NodeConfig, key: &ClusterKey, store: &NodeStore) -> Result<(), OpenError> {
    let owner = store.get_array(Tree::Store, OWNER_KEY.as_bytes())?;
    let (owner, me) = (owner.map(|id| NodeId(u64::from_be_bytes(id))), NodeId(config.node));
    match owner {
        Some(owner) if !store.clock()?.is_empty() => {
            if owner == me {
                return Ok(());
            }
            Err(OpenError::WrongOwner { path: config.data.clone(), owner, me })
        }
        _ => {
            let mut batch = cluster_keys::record(key);
            batch.put(Tree::Store, OWNER_KEY, me.0.to_be_bytes().to_vec());
            Ok(store.committer().commit(&batch).await?)
        }
    }
}
