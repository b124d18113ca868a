//! Opens a node's store, checks that it is this node's, and loads its records.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_authn::ClusterKey;
use tidegate_model::region::RegionState;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::View;
use tidegate_store::{
    Batch, Committer, Engine, NodeStore, SledEngine, StoreError, Tree, check_data_directory,
    init_data_directory, set_aside,
};

use super::StartError;
use tidegate_cluster::{
    config::NodeConfig,
    state_machine::{AnyState, Digests},
};
use tidegate_net::platform::Platform;

/// The name of the cluster key's check value in the store.
const KEY_CHECK: &str = "cluster-key";
/// The name of the node's number in the store.
const OWNER: &str = "node";

/// Opens the store. One that was condemned is copied to `set-aside/TIME` first, and then emptied.
pub(super) fn open_store(
    config: &NodeConfig,
    platform: &dyn Platform,
) -> Result<NodeStore, StoreError> {
    if let Some(engine) = platform.engine() {
        let committer = Committer::inline(Arc::clone(&engine));
        return NodeStore::open(engine, committer);
    }
    if let Some(audit) = config.audit.directory_of(config.node) {
        // Neither directory is written unless both have the current format.
        check_data_directory(&config.data)?;
        init_data_directory(&audit)?;
    }
    let options = config.store.options();
    let engine: Arc<dyn Engine> = Arc::new(SledEngine::open(&config.data, options)?);
    set_aside(engine.as_ref(), platform.wall().0, |time| {
        let name = tidegate_policy::UnixMillis(time).to_string().replace(':', "-");
        let folder = config.data.join("set-aside").join(name);
        tracing::warn!(folder = %folder.display(), "the old store is set aside: delete it once nobody needs it");
        SledEngine::open(&folder, options)
    })?;
    let committer = Committer::threaded(Arc::clone(&engine))?;
    NodeStore::open(engine, committer)
}

/// Refuses the store of another node, whose votes would count twice, and one that was written with
/// another cluster key. A store that has nothing of a cluster yet belongs to whoever opens it.
pub(super) async fn claim(
    config: &NodeConfig,
    key: &ClusterKey,
    store: &NodeStore,
) -> Result<(), StartError> {
    let (check, me) = (key.check_value(), config.node.to_be_bytes());
    let (known, owner) = (store.fact(KEY_CHECK)?, store.fact(OWNER)?);
    if known.as_deref() == Some(&check) && owner.as_deref() == Some(&me) {
        return Ok(());
    }
    if !store.clock()?.is_empty() {
        if known.is_some_and(|known| *known != check) {
            let why = "the store in `data` was written with another one".to_owned();
            return Err(StartError::ClusterKey { path: config.cluster_key.clone(), why });
        }
        if let Some(owner) =
            owner.and_then(|row| row.first_chunk().copied()).filter(|owner| *owner != me)
        {
            let (owner, me) = (NodeId(u64::from_be_bytes(owner)), NodeId(config.node));
            return Err(StartError::Foreign { path: config.data.clone(), owner, me });
        }
    }
    let mut batch = Batch::default();
    batch.put(Tree::Store, KEY_CHECK, check.to_vec());
    batch.put(Tree::Store, OWNER, me.to_vec());
    Ok(store.committer().commit(&batch).await?)
}

/// Forgets origins of which there are records beyond the clock: a catch-up that was too large for one step was broken off, and what it
/// has overwritten is gone. Such an origin is taken anew from its beginning; until then its accounts are not known here.
fn drop_unfinished(store: &NodeStore) -> Result<(), StoreError> {
    let clock = store.clock()?;
    let mut unfinished = BTreeSet::new();
    store.for_each_record(|record| {
        if record.dot.sequence > clock.get(record.dot.origin) {
            unfinished.insert(record.dot.origin);
        }
    })?;
    for origin in unfinished {
        tracing::warn!(%origin, "a catch-up was broken off; it begins anew");
        store.engine().apply(&store.forget(origin)?)?;
    }
    Ok(())
}

/// The view and the digests that the stored records make.
pub(super) fn load(store: &NodeStore, secret: [u8; 32]) -> Result<(View, Digests), StoreError> {
    drop_unfinished(store)?;
    let mut states: BTreeMap<GroupId, AnyState> = BTreeMap::new();
    let digests = Digests::keyed(secret);
    let mut region = RegionState::default();
    store.for_each_record(|record| {
        let Some(group) = record.dot.origin.group() else {
            if let Err(error) = region.absorb(&record) {
                tracing::error!(%error, dot = %record.dot, "a stored record was set aside");
            }
            return;
        };
        let state = states.entry(group).or_insert_with(|| AnyState::new(group));
        if let Err(error) = state.absorb(&record) {
            tracing::error!(%error, dot = %record.dot, "a stored record was set aside");
        }
        digests.change(&[tidegate_store::Change { old: None, new: record }]);
    })?;
    let mut view = View { positions: store.clock()?, region, ..View::default() };
    let loaded = digests.of(view.positions.iter().filter_map(|(o, _)| o.group()));
    digests.publish(&view.positions, &loaded);
    for (group, state) in states {
        match state {
            AnyState::Directory(state) => view.directory = state,
            AnyState::Accounts(state) => drop(view.groups.insert(group.0, state)),
        }
    }
    Ok((view, digests))
}
