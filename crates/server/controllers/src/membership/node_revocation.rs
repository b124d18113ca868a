//! Revokes a compromised node from the command line, for operators whose keys it has quarantined.
//!
//! A directory voter is authoritative for the cluster, so anyone who can start one needs no key.

use tidegate_cluster::{Cluster, config::NodeConfig};
use tidegate_model::{Command, Envelope, membership::SetIssuing};
use tidegate_replica::GroupId;
use tidegate_service::View;

use crate::{
    error::ControllerError,
    proposal::{propose, system_envelope},
    runner::{Controller, Requeue},
};

fn command(node: u64) -> Envelope {
    let command = SetIssuing { node, revoke: true, ..SetIssuing::default() };
    system_envelope(0, Command::SetIssuing(command))
}

/// Checks at startup that the directory would accept `--revoke-node`.
pub fn check(config: &NodeConfig, view: &View) -> Result<(), String> {
    let Some(node) = config.revoke_node else { return Ok(()) };
    if node == config.node || !view.directory.is_trusted_voter(config.node, GroupId::DIRECTORY) {
        return Err(
            "use this flag on a voter of the directory, and specify a different node".to_owned()
        );
    }
    let dry_run = view.directory.clone().apply(0, 0, &command(node));
    dry_run.outcome.into_result().map(drop).map_err(|rejection| rejection.message)
}

/// Revokes the node named by `--revoke-node`.
pub(crate) struct NodeRevocation;

impl Controller for NodeRevocation {
    const NAME: &'static str = "node_revocation";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        if let Some(node) = cluster.config.revoke_node {
            propose(cluster, GroupId::DIRECTORY, &command(node)).await?;
            tracing::warn!(node, "node revoked");
        }
        Ok(Requeue::Done)
    }
}
