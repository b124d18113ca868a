//! The way back for operators whose keys a taken node has quarantined.
//!
//! A voter of the directory speaks for the cluster. So a person who can start one needs no key.

use std::{sync::Arc, time::Duration};

use tidegate_model::{CallerRef, Command, Envelope, command::caller_kind, membership::SetIssuing};
use tidegate_replica::GroupId;
use tidegate_service::View;

use tidegate_cluster::{cluster::Cluster, config::NodeConfig};

/// One try may take this long.
const PATIENCE: Duration = Duration::from_secs(5);

fn command(node: u64) -> Envelope {
    Envelope {
        caller: Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }),
        command: Some(Command::SetIssuing(SetIssuing {
            node,
            distrust: true,
            ..SetIssuing::default()
        })),
        ..Envelope::default()
    }
}

/// Refuses at the start what the directory would refuse later, with a sentence for people.
pub fn check(config: &NodeConfig, view: &View) -> Result<(), String> {
    let Some(node) = config.distrust else { return Ok(()) };
    if node == config.node || !view.directory.votes(config.node, GroupId::DIRECTORY) {
        return Err("give it to a voter of the directory, and name another node".to_owned());
    }
    let tried = view.directory.clone().apply(0, 0, &command(node));
    tried.outcome.into_result().map(drop).map_err(|refusal| refusal.message)
}

/// Distrusts the node that the command line names.
pub async fn run(cluster: Arc<Cluster>) {
    let Some(node) = cluster.config.distrust else { return };
    while let Err(error) = cluster.propose(GroupId::DIRECTORY, &command(node), PATIENCE).await {
        tracing::warn!(node, %error, "the node is not distrusted yet");
        tokio::time::sleep(PATIENCE / 5).await;
    }
    tracing::warn!(node, "the node is distrusted");
}
