//! Starts the directory's log on the first voter, if an operator has permitted that.

use std::{fs, io};

use tidegate_base::Timeout;
use tidegate_cluster::Cluster;
use tidegate_consensus::{LogIdentity, initialize_log};
use tidegate_replica::{GroupId, RaftId};
use tidegate_store::Batch;

use crate::{
    error::ControllerError,
    membership::startup_checks::introduce,
    store_status::{StatusRow, StoreStatus},
};

/// The timeout of a peer request.
const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(5);

const EMPTY_STORE: &str = "this node's store is empty. To rejoin a cluster, list running members \
    in `peers` and restart. To restore a backup, stop the node, empty its data and audit \
    directories, and run `tidegate restore`. To start a new, empty cluster, run `tidegate \
    bootstrap --config FILE` on its first voter";

/// Durably deletes the permit, if there is one.
pub(crate) fn delete(cluster: &Cluster) -> io::Result<()> {
    let permit = cluster.config.bootstrap_permit();
    if permit.exists() {
        fs::remove_file(permit)?;
        fs::File::open(&cluster.config.data)?.sync_all()?;
    }
    Ok(())
}

/// Uses up the permit and creates the directory's log, unless a peer may belong to a cluster.
/// Returns the reason if the node has to wait.
pub(crate) async fn bootstrap(
    cluster: &Cluster,
    status: &StoreStatus,
) -> Result<Option<String>, ControllerError> {
    let (group, config) = (GroupId::DIRECTORY, &cluster.config);
    if LogIdentity::read(group, cluster.store())?.is_some() {
        return Ok(None);
    }
    let Some(settings) = config.bootstrap.as_ref().filter(|settings| {
        settings.voters.iter().min() == Some(&config.node)
            && (settings.is_permitted || config.bootstrap_permit().exists())
    }) else {
        return Ok(Some(EMPTY_STORE.to_owned()));
    };
    let peers = cluster.peers().known();
    let responses = introduce(cluster, &peers, RESPONSE_TIMEOUT.get()).await;
    for (peer, response) in peers.iter().zip(responses) {
        return Ok(Some(match response {
            Ok(response) if !response.has_cluster => continue,
            Ok(_) => {
                format!("{peer} belongs to an existing cluster; waiting to receive its directory")
            }
            Err(_) => format!(
                "waiting for {peer} before bootstrapping, in case it belongs to an existing cluster"
            ),
        }));
    }
    if !settings.development && cluster.recovery_key().is_none() {
        let reason = "a new cluster requires `recovery_key` in each node's configuration; see \
                      docs/guides/recovery.md";
        return Ok(Some(reason.to_owned()));
    }
    delete(cluster)?;
    let id = RaftId::new(cluster.me, 0);
    initialize_log(group, cluster.store(), LogIdentity::new(id, 0), &[id], (0, 0)).await?;
    status.write(StatusRow::default(), Batch::default()).await?;
    cluster.request_reconcile();
    Ok(None)
}
