//! Signatures over replicated data, so that a relaying node can withhold data but never forge it.
//!
//! See `docs/adr/0009-sign-replicated-data.md`.

use std::time::Duration;

use crate::cluster::Cluster;
pub use crate::signing::{Attestation, BatchProof, RejectedFrame, proof, signing_key};

/// Waits up to `timeout` until this node can sign the sessions that it issues.
pub async fn wait_until_registered(cluster: &Cluster, timeout: Duration) {
    let key = cluster.attestation.key();
    if !key.is_registered()
        && tokio::time::timeout(timeout, cluster.attestation.wait_until_registered()).await.is_ok()
    {
        key.mark_registered();
    }
}
