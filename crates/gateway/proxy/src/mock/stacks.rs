//! Copies the IAM entities, buckets, keys and resource policies of moto's stacks into a
//! development cluster.
//!
//! Only `tidegate dev` has a [`StackCopier`]. It does not use the gateway's key: its sessions come
//! from a node in the same process, which issues them only in development mode. Everything that it
//! writes belongs to the account that the stack's request ran in, and it changes or deletes only
//! the entities that it has created.

mod read;
mod role_aliases;
mod write;

use std::{collections::BTreeMap, fmt, path::PathBuf};

use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidegate_client::Credentials;
use tidegate_gateway_protocol::{Error, ErrorKind, s3::Profile};
use tidegate_import_plan::{Content, Entity, Item, Outcome, Report};
use tidegate_mock_protocol::{services::StackRequest, stacks::Stack};

use crate::{
    ClusterConfig, StartError,
    mock::{Execution, StackObserver, place::Place},
    nodes::Nodes,
};
use write::Writer;

/// The most roles outside a stack that one request can refer to.
const MENTIONED_ROLES_MAX: usize = 100;

/// Returns credentials that can change the IAM entities of the account with this ID.
pub type AccountSessions =
    Box<dyn Fn(&str) -> BoxFuture<'static, Result<Credentials, String>> + Send + Sync>;

/// A part of a stack that Tidegate does not have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Omission {
    /// The stack's ARN.
    stack: String,
    /// The resource's logical ID or name. It is empty for the whole stack.
    resource: String,
    /// The missing part, and the reason why it was not copied.
    message: String,
}

/// An item, with the stack and the resource that it comes from.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    item: Item,
    content: Content,
    stack: String,
    resource: String,
}

/// The state of the copy for one account.
#[derive(Default, Serialize, Deserialize)]
struct Account {
    /// The stacks, by ARN.
    stacks: BTreeMap<String, Stack>,
    /// The items in moto, by the look-up that found them. A resource can outlive its stack.
    found: BTreeMap<String, Vec<Entry>>,
    /// The items that have been written to the cluster.
    copied: Vec<Entry>,
    /// The items that could not be written or removed. Each deployment retries them.
    failures: Vec<Omission>,
}

/// The items copied into one cluster. They are saved, because moto can outlive `tidegate dev`.
#[derive(Default, Serialize, Deserialize)]
struct State {
    cluster_id: String,
    accounts: BTreeMap<String, Account>,
}

impl State {
    fn reports(&self) -> BTreeMap<String, Report> {
        let mut all = BTreeMap::<String, Report>::new();
        let mut add = |stack: &str, resource: &str, message: &str| {
            all.entry(stack.into()).or_default().add(resource, Outcome::Skipped(message.into()));
        };
        for account in self.accounts.values() {
            for (arn, stack) in &account.stacks {
                for (resource, message) in &stack.omissions {
                    add(arn, resource, message);
                }
            }
            for Omission { stack, resource, message } in &account.failures {
                add(stack, resource, message);
            }
        }
        all
    }
}

/// Keeps a development cluster in step with moto's stacks. All gateways of the cluster share it.
pub struct StackCopier {
    cluster: ClusterConfig,
    registry: Nodes,
    sessions: AccountSessions,
    path: PathBuf,
    state: tokio::sync::Mutex<State>,
    reports: parking_lot::Mutex<BTreeMap<String, Report>>,
}

impl fmt::Debug for StackCopier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StackCopier").finish_non_exhaustive()
    }
}

impl StackCopier {
    /// The policy of the operator's session that changes the resource registry.
    pub const REGISTRY_POLICY: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
        "Action":["tidegate:AdoptResource","tidegate:BypassClientSignature","tidegate:GetResource",
        "tidegate:PutResourcePolicy","tidegate:ReleaseResource"],"Resource":"*"}}"#;
    /// The policy of the sessions that change an account.
    pub const ACCOUNT_POLICY: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
        "Action":["iam:*Policy","iam:*Role","iam:*User","iam:PutRolePermissionsBoundary"],
        "Resource":"*"}}"#;

    /// Creates a copier whose credentials in `cluster` have the [`Self::REGISTRY_POLICY`]. It keeps
    /// its state in the file `path`, and ignores that of another cluster.
    pub fn new(
        cluster: ClusterConfig,
        sessions: AccountSessions,
        cluster_id: String,
        path: PathBuf,
    ) -> Result<Self, StartError> {
        let saved = std::fs::read(&path).ok();
        let state = saved.and_then(|bytes| serde_json::from_slice::<State>(&bytes).ok());
        let state = state.filter(|state| state.cluster_id == cluster_id);
        let state = state.unwrap_or(State { cluster_id, accounts: BTreeMap::new() });
        Ok(Self {
            registry: Nodes::standalone(&cluster)?,
            cluster,
            sessions,
            path,
            reports: state.reports().into(),
            state: state.into(),
        })
    }

    /// Returns the parts of the current stacks that could not be copied, by the stack's ARN.
    pub fn reports(&self) -> BTreeMap<String, Report> {
        self.reports.lock().clone()
    }

    /// Runs an authorized request and copies its effects, before any other request for a stack.
    async fn around(
        &self,
        place: Place<'_>,
        request: &StackRequest,
        execution: Execution<'_>,
    ) -> Result<http::Response<Bytes>, Error> {
        let mut state = self.state.lock().await;
        if !request.changes_resources() && request.operation() != "CreateChangeSet" {
            return execution.await;
        }
        let account = state.accounts.entry(place.account.to_owned()).or_default();
        let name = request.get("StackName").unwrap_or_default();
        let response = if place.gateway.upstream.profile == Profile::Moto {
            let mut writer = self.writer(place).await?;
            // moto may have lost its stacks since the last request.
            account.synchronize(&mut writer, None).await;
            for role in request.mentioned_roles().into_iter().take(MENTIONED_ROLES_MAX) {
                writer.show_role_to_moto(role).await?;
            }
            let response = execution.await;
            // A request that fails can leave resources behind, because moto does not roll back.
            if request.changes_resources() {
                account.synchronize(&mut writer, Some(name)).await;
            }
            writer.wait_for_nodes().await;
            response
        } else {
            let message = "the resources of stacks are copied only from moto".to_owned();
            account.failures =
                vec![Omission { stack: name.into(), resource: String::new(), message }];
            execution.await
        };
        *self.reports.lock() = state.reports();
        let saved = serde_json::to_vec(&*state).map_err(std::io::Error::from).and_then(|json| {
            tidegate_files::write(&self.path, &json, tidegate_files::Access::Private)
        });
        if let Err(error) = saved {
            tracing::warn!(%error, "failed to save the state of the stacks");
        }
        response
    }

    async fn writer<'a>(&'a self, place: Place<'a>) -> Result<Writer<'a>, Error> {
        let failed = |cause: String| {
            Error::new(ErrorKind::Unavailable, format!("Stacks cannot be copied: {cause}"))
        };
        let id = place.account.parse::<u64>().map_err(|error| failed(error.to_string()))?;
        let credentials = (self.sessions)(place.account).await.map_err(failed)?;
        let iam = Nodes::standalone(&ClusterConfig { credentials, ..self.cluster.clone() });
        Ok(Writer::new(place, id, iam.map_err(|error| failed(error.to_string()))?, &self.registry))
    }
}

impl StackObserver for StackCopier {
    fn observe<'a>(
        &'a self,
        place: Place<'a>,
        request: &'a StackRequest,
        execution: Execution<'a>,
    ) -> Execution<'a> {
        Box::pin(self.around(place, request, execution))
    }
}

impl Account {
    /// Copies the stack with the name or ARN `changed`, and those that have appeared or
    /// disappeared. These include nested stacks, which moto replaces at each update.
    async fn synchronize(&mut self, writer: &mut Writer<'_>, changed: Option<&str>) {
        let result = self.read(writer.place, changed).await;
        if matches!(result, Ok(false)) {
            return;
        }
        self.write(writer).await;
        if let Err(error) = result {
            let message = format!("the stack could not be read from moto: {error}");
            let stack = changed.unwrap_or_default().to_owned();
            self.failures.push(Omission { stack, resource: String::new(), message });
        }
    }
}
