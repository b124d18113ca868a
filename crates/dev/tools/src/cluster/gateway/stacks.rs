//! Gives the gateways a copier for the stacks that are deployed through them.

use std::{path::PathBuf, sync::Arc};

use futures::{TryFutureExt as _, future::BoxFuture};
use tidegate_cli::BoxError;
use tidegate_client::Credentials;
use tidegate_gateway::{ClusterConfig, DevAccounts, StackCopier};
use tidegate_model::{AccountState, Command};
use tidegate_node::{Node, ServiceSession, SessionIssuer};

/// The name of the federated user that registers the resources of stacks.
const IDENTITY: &str = "tidegate-stacks";

pub(super) fn credentials(session: ServiceSession) -> Credentials {
    Credentials {
        access_key_id: session.access_key_id,
        secret_access_key: session.secret_access_key,
        session_token: Some(session.session_token),
    }
}

struct Accounts(SessionIssuer);

impl DevAccounts for Accounts {
    fn session<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<Credentials, String>> {
        let session = self.0.issue(id, StackCopier::ACCOUNT_POLICY);
        Box::pin(session.map_ok(credentials).map_err(|error| error.to_string()))
    }

    fn state<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<AccountState, String>> {
        Box::pin(self.0.state(id).map_err(|error| error.to_string()))
    }

    fn apply<'a>(&'a self, id: &'a str, command: Command) -> BoxFuture<'a, Result<String, String>> {
        Box::pin(self.0.apply(id, command).map_err(|error| error.to_string()))
    }
}

/// Returns a copier that calls `node` with sessions of its own, and keeps its state in `path`.
pub(super) async fn copier(
    node: &Node,
    connection: ClusterConfig,
    path: PathBuf,
) -> Result<Arc<StackCopier>, BoxError> {
    let session = node.service_session(IDENTITY, StackCopier::REGISTRY_POLICY).await?;
    let accounts = Box::new(Accounts(node.account_sessions()));
    let connection = ClusterConfig { credentials: credentials(session), ..connection };
    let (id, _) = node.cluster().ok_or("the node has not joined a cluster")?;
    Ok(Arc::new(StackCopier::new(connection, accounts, id, path)?))
}
