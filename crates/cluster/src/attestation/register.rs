//! Makes this node's signing key known to the cluster.

use super::{Arc, Bytes, Cluster, Duration};

use tidegate_model::{
    Command, Envelope,
    command::{CallerRef, caller_kind},
    membership::AddSigningKey,
};
use tidegate_replica::GroupId;

/// How often a key that is not known yet is named again.
const AGAIN: Duration = Duration::from_millis(500);
/// How long one try may take.
const STEP_MAX: Duration = Duration::from_secs(5);

/// Names the key of this node in the directory, until it stands there.
pub async fn run(cluster: Arc<Cluster>) {
    let mut changes = cluster.views.changes();
    loop {
        let view = cluster.views.load();
        if cluster.attestation.is_known(&view) {
            cluster.attestation.key.is_known_now();
            tracing::info!("the signing key of this node is known");
            return;
        }
        if view.directory.nodes().any(|n| n.id == cluster.me.0) {
            let public = Bytes::copy_from_slice(&cluster.attestation.key.public());
            let command = AddSigningKey { node: cluster.me.0, public };
            let envelope = Envelope {
                caller: Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }),
                command: Some(Command::AddSigningKey(command)),
                ..Envelope::default()
            };
            // What was proposed may have taken effect though its outcome is still on its way.
            let tried = async {
                if let Err(error) = cluster.propose(GroupId::DIRECTORY, &envelope, STEP_MAX).await {
                    tracing::debug!(%error, "the signing key is not known yet");
                }
                tokio::time::sleep(AGAIN).await;
            };
            tokio::select! {
                biased;
                () = known(&cluster) => {}
                () = tried => {}
            }
        } else if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Waits until the directory names the key.
async fn known(cluster: &Cluster) {
    let mut changes = cluster.views.changes();
    while !cluster.attestation.is_known(&cluster.views.load()) && changes.changed().await.is_ok() {}
}

/// Waits, up to the request's deadline, until this node can sign the sessions that it issues.
pub async fn settled(cluster: &Cluster) {
    let key = &cluster.attestation.key;
    if key.is_known() {
        return;
    }
    if tokio::time::timeout(cluster.patience(), known(cluster)).await.is_ok() {
        key.is_known_now();
    }
}
