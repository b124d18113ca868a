//! Reads a node's keys, opens its store, verifies the store's owner and loads its records.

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
    Committer, Engine, NodeStore, SledEngine, StoreError, Tree, back_up_before_wipe,
    check_data_directory, init_data_directory,
};

use crate::{cluster_keys, config::NodeConfig, state_machine::StateHashes};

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
    /// The configuration, without its `bootstrap` section if the store was reset.
    pub config: NodeConfig,
    /// The open store.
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
    /// Reads the keys and the store that `config` names. A diskless node passes an `engine`, which
    /// replaces the data directory.
    pub async fn open(
        mut config: NodeConfig,
        platform: &dyn Platform,
        engine: Option<Arc<dyn Engine>>,
    ) -> Result<Self, OpenError> {
        let region = RegionName::new(&config.region)?;
        let cluster_key = read_keys(&config)?;
        let recovery_key = config.recovery_key.as_deref().map(read_recovery_key).transpose()?;
        let started_at = platform.monotonic();
        let store = match engine {
            Some(engine) => NodeStore::open(Arc::clone(&engine), Committer::inline(engine))?,
            None => open_store(&config, platform)?,
        };
        let opened_at = platform.monotonic();
        claim(&config, &cluster_key, &store).await?;
        if store.was_wiped()? {
            // The node already belongs to a cluster and must never bootstrap another.
            config.bootstrap = None;
        }
        let (mut view, digests) = load(&store, platform.has_threads())?;
        view.supports_test_version = config.raft.apply_version_max == TEST_VERSION;
        tracing::info!(
            open = ?opened_at.saturating_sub(started_at),
            load = ?platform.monotonic().saturating_sub(opened_at),
            "loaded the store"
        );
        if !store.clock()?.is_empty() {
            let previous = cluster_keys::recorded(&store)?;
            cluster_keys::check_change(&previous, &cluster_key, &view).map_err(|reason| {
                OpenError::ClusterKey { path: config.cluster_key.clone(), reason }
            })?;
        }
        Ok(Self { config, store, view, region, digests, cluster_key, recovery_key })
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

/// Opens the store. One that is marked for wiping is copied to `set-aside/TIME`, then emptied.
fn open_store(config: &NodeConfig, platform: &dyn Platform) -> Result<NodeStore, StoreError> {
    if let Some(audit) = config.audit.directory_of(config.node) {
        // Neither directory is written unless both have the current format.
        check_data_directory(&config.data)?;
        init_data_directory(&audit)?;
    }
    let options = config.store.options();
    let engine: Arc<dyn Engine> = Arc::new(SledEngine::open(&config.data, options)?);
    back_up_before_wipe(engine.as_ref(), platform.wall().0, |time| {
        let name = tidegate_base::UnixMillis(time).to_string().replace(':', "-");
        let directory = config.data.join("set-aside").join(name);
        tracing::warn!(
            directory = %directory.display(),
            "saved a copy of the old store; delete it when it is no longer needed"
        );
        SledEngine::open(&directory, options)
    })?;
    let committer = Committer::threaded(Arc::clone(&engine))?;
    NodeStore::open(engine, committer)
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
