//! Gives the gateways a copier for the stacks that are deployed through them.

use std::{path::PathBuf, sync::Arc};

use tidegate_cli::BoxError;
use tidegate_client::Credentials;
use tidegate_gateway::{AccountSessions, ClusterConfig, StackCopier};
use tidegate_node::{Node, ServiceSession};

/// The name of the federated user that registers the resources of stacks.
const IDENTITY: &str = "tidegate-stacks";

pub(super) fn credentials(session: ServiceSession) -> Credentials {
    Credentials {
        access_key_id: session.access_key_id,
        secret_access_key: session.secret_access_key,
        session_token: Some(session.session_token),
    }
}

/// Returns a copier that calls `node` with sessions of its own, and keeps its state in `path`.
pub(super) async fn copier(
    node: &Node,
    connection: ClusterConfig,
    path: PathBuf,
) -> Result<Arc<StackCopier>, BoxError> {
    let session = node.service_session(IDENTITY, StackCopier::REGISTRY_POLICY).await?;
    let issuer = node.account_sessions();
    let sessions: AccountSessions = Box::new(move |account| {
        let session = issuer.issue(account, StackCopier::ACCOUNT_POLICY);
        Box::pin(async move { session.await.map(credentials).map_err(|error| error.to_string()) })
    });
    let connection = ClusterConfig { credentials: credentials(session), ..connection };
    let (id, _) = node.cluster().ok_or("the node has not joined a cluster")?;
    Ok(Arc::new(StackCopier::new(connection, sessions, id, path)?))
}
