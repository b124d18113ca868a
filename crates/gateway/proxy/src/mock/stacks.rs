//! Copies the IAM entities, buckets, keys and resource policies of moto's stacks into a
//! development cluster.
//!
//! Only `tidegate dev` has a [`StackCopier`]. It does not use the gateway's key: its sessions come
//! from a node in the same process, which issues them only in development mode. Everything that it
//! writes belongs to the account that the stack's request ran in, and it changes or deletes only
//! the entities that it has created.

mod read;
mod requests;
mod role_aliases;
mod write;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidegate_client::Credentials;
use tidegate_gateway_protocol::{Error, ErrorKind, s3::Profile};
use tidegate_import_plan::{Content, Entity, Item};
use tidegate_mock_protocol::{
    references::Reference,
    services::{
        StackRequest,
        inventory::{Declared, Finding, Verdict},
    },
    stacks::{Reply, Stack, Uncertainty},
};
use tidegate_model::{AccountState, Command};

use crate::{
    ClusterConfig, StartError,
    mock::{Execution, StackObserver, place::Place},
    nodes::Nodes,
    state::Pending,
};
use write::Writer;

/// The most roles outside a stack that one request can refer to.
const MENTIONED_ROLES_MAX: usize = 100;
/// The most findings about deployers that are kept.
const DEPLOYMENT_FINDINGS_MAX: usize = 1_000;

/// The accounts of a development cluster in this process, by ID.
pub trait DevAccounts: Send + Sync {
    /// Returns credentials that can change an account's IAM entities.
    fn session<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<Credentials, String>>;
    /// Returns an account's latest state.
    fn state<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<AccountState, String>>;
    /// Makes a change that the gRPC API lacks, and returns its consistency token.
    fn apply<'a>(&'a self, id: &'a str, command: Command) -> BoxFuture<'a, Result<String, String>>;
}

/// A part of a stack that Tidegate does not have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Omission {
    /// The stack's ARN.
    stack: String,
    /// The resource's logical ID or name. It is empty for the whole stack.
    resource: String,
    /// The missing part, and the reason why it was not copied.
    message: String,
    verdict: Verdict,
    #[serde(rename = "doubt")]
    uncertainty: Option<Uncertainty>,
}

impl Omission {
    fn of_stack(stack: &str, message: String) -> Self {
        let verdict = Verdict::NotChecked;
        let uncertainty = Some(Uncertainty::All);
        Self { stack: stack.into(), resource: String::new(), message, verdict, uncertainty }
    }
}

/// The references of the current stacks, and the parts that could not be copied.
#[derive(Clone, Default)]
pub(super) struct Report {
    pub(super) findings: BTreeSet<Finding>,
    /// The permissions that they can affect, with the account's ID.
    uncertainties: BTreeSet<(String, Uncertainty)>,
    /// The references in the templates, by the stack's ARN.
    pub(super) references: BTreeMap<String, BTreeSet<Declared>>,
    /// The source of each event source mapping, by its UUID.
    pub(super) event_sources: BTreeMap<String, String>,
}

impl Report {
    /// Returns whether `action` may fail for a reference only because of an omission.
    pub(super) fn explains(&self, reference: &Reference, action: &str) -> bool {
        let accounts = [Some(reference.account.as_str()), reference.target.split(':').nth(4)];
        self.uncertainties.iter().any(|(account, uncertainty)| {
            accounts.contains(&Some(account.as_str())) && uncertainty.explains(reference, action)
        })
    }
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
    fn report(&self) -> Report {
        let mut all = Report::default();
        for (id, account) in &self.accounts {
            for (arn, stack) in &account.stacks {
                for (resource, text) in &stack.omissions {
                    let finding = Finding::new(Verdict::NotChecked, "stack", arn, resource, text);
                    all.findings.insert(finding);
                }
                if !stack.references.is_empty() {
                    all.references.insert(arn.clone(), stack.references.clone());
                }
                all.event_sources.extend(stack.event_sources.clone());
                for uncertainty in &stack.uncertainties {
                    all.uncertainties.insert((id.clone(), uncertainty.clone()));
                }
            }
            for Omission { stack, resource, message, verdict, uncertainty } in &account.failures {
                all.findings.insert(Finding::new(*verdict, "stack", stack, resource, message));
                if let Some(uncertainty) = uncertainty {
                    all.uncertainties.insert((id.clone(), uncertainty.clone()));
                }
            }
        }
        all
    }
}

/// Keeps a development cluster in step with moto's stacks. All gateways of the cluster share it.
pub struct StackCopier {
    cluster: ClusterConfig,
    registry: Nodes,
    accounts: Box<dyn DevAccounts>,
    path: PathBuf,
    state: tokio::sync::Mutex<State>,
    report: parking_lot::Mutex<Report>,
    /// The findings about the deployers of stacks.
    deployments: parking_lot::Mutex<BTreeSet<Finding>>,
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
        "tidegate:DeleteResourcePolicy","tidegate:PutPublicAccessBlock",
        "tidegate:PutResourcePolicy","tidegate:ReleaseResource"],"Resource":"*"}}"#;
    /// The policy of the sessions that change an account.
    pub const ACCOUNT_POLICY: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
        "Action":["iam:*Policy","iam:*Role","iam:*User","iam:PutRolePermissionsBoundary"],
        "Resource":"*"}}"#;

    /// Creates a copier whose credentials in `cluster` have the [`Self::REGISTRY_POLICY`]. It keeps
    /// its state in the file `path`, and ignores that of another cluster.
    pub fn new(
        cluster: ClusterConfig,
        accounts: Box<dyn DevAccounts>,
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
            accounts,
            path,
            report: state.report().into(),
            deployments: parking_lot::Mutex::default(),
            state: state.into(),
        })
    }

    /// Forgets all stacks. The caller deletes them from moto, and their copies from the cluster.
    pub async fn clear(&self) {
        self.state.lock().await.accounts.clear();
        *self.report.lock() = Report::default();
        self.deployments.lock().clear();
    }

    pub(super) fn report(&self) -> Report {
        let mut report = self.report.lock().clone();
        report.findings.extend(self.deployments.lock().iter().cloned());
        report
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
            let mut response = execution.await?;
            if request.operation() == "DescribeStacks"
                && let Some(account) = state.accounts.get(place.account)
                && let Ok(Some(reply)) = Reply::read("DescribeStacks", &response)
            {
                *response.body_mut() = reply.with_outputs(&account.stacks).into();
            }
            return Ok(response);
        }
        let account = state.accounts.entry(place.account.to_owned()).or_default();
        let name = request.get("StackName").unwrap_or_default();
        let response = if place.gateway.upstream.profile == Profile::Moto {
            let mut writer = self.writer(place).await?;
            // moto may have lost its stacks since the last request.
            account.synchronize(&mut writer, None, None).await;
            for role in request.mentioned_roles().into_iter().take(MENTIONED_ROLES_MAX) {
                writer.show_role_to_moto(role).await?;
            }
            let creates = request.changes_resources() && request.operation() != "DeleteStack";
            if creates {
                place.show_profiles(&self.account(place.account).await?).await?;
            }
            let existing = if creates { place.existing().await.ok() } else { None };
            let response = execution.await;
            // A request that fails can leave resources behind, because moto does not roll back.
            if request.changes_resources() {
                account.synchronize(&mut writer, Some(name), existing.as_ref()).await;
            }
            writer.wait_for_nodes().await;
            response
        } else {
            let message = "the resources of stacks are copied only from moto".to_owned();
            account.failures = vec![Omission::of_stack(name, message)];
            execution.await
        };
        *self.report.lock() = state.report();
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
        let credentials = self.accounts.session(place.account).await.map_err(failed)?;
        let iam = Nodes::standalone(&ClusterConfig { credentials, ..self.cluster.clone() });
        Ok(Writer::new(
            place,
            id,
            iam.map_err(|error| failed(error.to_string()))?,
            &self.registry,
            &*self.accounts,
        ))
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

    fn account<'a>(&'a self, id: &'a str) -> Pending<'a, AccountState> {
        let failed = |cause: String| Error::new(ErrorKind::Unavailable, cause);
        Box::pin(async move { self.accounts.state(id).await.map_err(failed) })
    }

    fn add_finding(&self, finding: Finding) {
        let mut findings = self.deployments.lock();
        if findings.len() < DEPLOYMENT_FINDINGS_MAX {
            findings.insert(finding);
        }
    }
}

impl Account {
    /// Copies the stack with the name or ARN `changed`, and those that have appeared or
    /// disappeared. These include nested stacks, which moto replaces at each update.
    async fn synchronize(
        &mut self,
        writer: &mut Writer<'_>,
        changed: Option<&str>,
        existing: Option<&BTreeSet<String>>,
    ) {
        let result = self.read(writer.place, changed, existing).await;
        if matches!(result, Ok(false)) {
            return;
        }
        self.write(writer).await;
        if let Err(error) = result {
            let message = format!("the stack could not be read from moto: {error}");
            self.failures.push(Omission::of_stack(changed.unwrap_or_default(), message));
        }
    }
}
