//! Registers this node's public signing key in the directory.

use std::time::Duration;

use bytes::Bytes;
use tidegate_cluster::Cluster;
use tidegate_model::{Command, membership::AddSigningKey};

use crate::{
    error::ControllerError,
    proposal::{propose_and_wait, system_envelope},
    runner::{Controller, Requeue},
};

/// The delay between two proposals.
const PROPOSE_INTERVAL: Duration = Duration::from_millis(500);

/// Proposes this node's key until the directory lists it.
pub(crate) struct KeyRegistration;

impl Controller for KeyRegistration {
    const NAME: &'static str = "key_registration";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let view = cluster.views.load();
        if cluster.attestation().is_registered(&view) {
            cluster.attestation().key().mark_registered();
            tracing::info!("signing key is registered");
            return Ok(Requeue::Done);
        }
        if view.directory.nodes().all(|node| node.id != cluster.me.0) {
            return Ok(Requeue::on_view(None));
        }
        // The proposal may take effect before its response arrives.
        tokio::select! {
            biased;
            () = cluster.attestation().wait_until_registered() => {}
            () = register(cluster) => {}
        }
        Ok(Requeue::NOW)
    }
}

async fn register(cluster: &Cluster) {
    let public = Bytes::copy_from_slice(&cluster.attestation().key().public());
    let envelope =
        system_envelope(0, Command::AddSigningKey(AddSigningKey { node: cluster.me.0, public }));
    if let Err(error) = propose_and_wait(cluster, &envelope).await {
        tracing::debug!(%error, "failed to register signing key; will retry");
    }
    tokio::time::sleep(PROPOSE_INTERVAL).await;
}
