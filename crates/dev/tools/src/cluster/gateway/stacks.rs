//! Gives the gateways a copier for the stacks that are deployed through them.

use std::{path::PathBuf, sync::Arc};

use futures::{TryFutureExt as _, future::BoxFuture};
use tidegate_cli::BoxError;
use tidegate_client::Credentials;
use tidegate_gateway::{ClusterConfig, DevAccounts, StackCopier};
use tidegate_model::{AccountState, Command};
use tidegate_node::{Node, ServiceSession, SessionIssuer, history::History};

/// The name of the federated user that registers the resources of stacks.
pub(super) const IDENTITY: &str = "tidegate-stacks";

/// Converts a session of a service in this process, and tells `history` that it is not a client's.
pub(super) fn credentials(session: ServiceSession, history: Option<&History>) -> Credentials {
    if let Some(history) = history {
        history.add_internal_key(&session.access_key_id);
    }
    Credentials {
        access_key_id: session.access_key_id,
        secret_access_key: session.secret_access_key,
        session_token: Some(session.session_token),
    }
}

struct Accounts {
    issuer: SessionIssuer,
    history: Option<Arc<History>>,
}

impl DevAccounts for Accounts {
    fn session<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<Credentials, String>> {
        let session = self.issuer.issue(id, StackCopier::ACCOUNT_POLICY);
        let session = session.map_ok(|session| credentials(session, self.history.as_deref()));
        Box::pin(session.map_err(|error| error.to_string()))
    }

    fn state<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<AccountState, String>> {
        Box::pin(self.issuer.state(id).map_err(|error| error.to_string()))
    }

    fn apply<'a>(&'a self, id: &'a str, command: Command) -> BoxFuture<'a, Result<String, String>> {
        // The IAM entities of a stack are ready when the stack is.
        let applied = self.issuer.apply(id, command).inspect_ok(|_| {
            if let Some(history) = &self.history {
                history.settle_all();
            }
        });
        Box::pin(applied.map_err(|error| error.to_string()))
    }
}

/// Returns a copier that calls `node` with sessions of its own, and keeps its state in `path`.
pub(super) async fn copier(
    node: &Node,
    connection: ClusterConfig,
    path: PathBuf,
    history: Option<Arc<History>>,
) -> Result<Arc<StackCopier>, BoxError> {
    let session = node.service_session(IDENTITY, StackCopier::REGISTRY_POLICY).await?;
    let credentials = credentials(session, history.as_deref());
    let connection = ClusterConfig { credentials, ..connection };
    let accounts = Box::new(Accounts { issuer: node.account_sessions(), history });
    let (id, _) = node.cluster().ok_or("the node has not joined a cluster")?;
    Ok(Arc::new(StackCopier::new(connection, accounts, id, path)?))
}
