//! Resets of moto's data that keep the cluster, its access log and its findings.

mod iam;

use std::sync::{OnceLock, Weak};

use futures::future::BoxFuture;
use tidegate_cli::BoxError;
use tidegate_gateway::TestSuite;
use tidegate_gateway_protocol::access_log::{Outcome, Record};
use tidegate_model::AccountState;
use tidegate_node::Node;
use tokio::sync::Mutex;

use super::{DevCluster, DevError};

/// The most that the requests since the last reset can have changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    #[default]
    None,
    Data,
    /// The references between resources, which findings are about.
    References,
}

impl Activity {
    pub(super) fn of(record: &Record) -> Self {
        if matches!(record.outcome, Outcome::Denied | Outcome::Rejected) {
            return Self::None;
        }
        match record.service.as_str() {
            "s3" if record.operation.contains("Notification") => Self::References,
            "cloudformation" | "ec2" | "events" | "lambda" | "sns" => Self::References,
            _ => Self::Data,
        }
    }
}

/// The gateways' handle to the cluster of a test suite. It is set once the cluster has started.
#[derive(Debug, Default)]
pub(crate) struct SuiteCluster(pub(crate) OnceLock<Weak<Mutex<DevCluster>>>);

impl TestSuite for SuiteCluster {
    fn reset(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let cluster = self.0.get().and_then(Weak::upgrade);
            let cluster = cluster.ok_or("the cluster is not running")?;
            let result = cluster.lock().await.reset_between_tests().await;
            result.map_err(|error| format!("failed to reset moto: {error}"))
        })
    }
}

/// Returns the latest state of each account.
pub(super) async fn account_states(node: &Node) -> Result<Vec<AccountState>, BoxError> {
    let mut states = Vec::new();
    for id in node.account_ids().await {
        states.push(node.account_sessions().state(&id).await?);
    }
    Ok(states)
}

impl DevCluster {
    /// Deletes moto's data, with the registrations and policies of its resources.
    pub(crate) async fn reset_mock(&mut self) -> Result<(), BoxError> {
        let gateways = self.gateways.as_ref().filter(|gateways| gateways.resets_upstream());
        let Some((gateways, node)) = gateways.zip(self.nodes.first()) else {
            let message = "the cluster has no moto to reset: start it with --mock";
            return Err(DevError::ResetUnsupported(message).into());
        };
        // Only a test suite's moto is certain to have no other clients.
        let has_references = self.suite().is_none() || gateways.activity() == Activity::References;
        let mut findings = self.principal_findings().await;
        if has_references {
            findings.extend(self.reference_findings().await);
        }
        self.kept_findings.extend(findings);
        // The cluster can refuse, so it goes first.
        node.release_resources().await?;
        gateways.reset_upstream().await?;
        if !self.settle().await {
            return Err("a node has not received the reset: is its region partitioned?".into());
        }
        Ok(())
    }

    /// Like [`Self::reset_mock`], and also deletes the IAM entities that are newer than the
    /// cluster, because a suite expects moto to have them.
    async fn reset_between_tests(&mut self) -> Result<(), BoxError> {
        let gateways = self.gateways.as_ref().ok_or("the cluster has no gateway")?;
        if gateways.activity() == Activity::None {
            return Ok(());
        }
        self.reset_mock().await?;
        let running = self.gateways.as_ref().zip(self.nodes.first());
        let (gateways, node) = running.ok_or("the cluster is not running")?;
        gateways.forget_mock().await;
        let accounts = node.account_sessions();
        for initial in &self.initial_accounts {
            let id = initial.id().to_string();
            for command in iam::deletions(initial, &accounts.state(&id).await?) {
                // An entity that cannot be deleted must not fail all later tests.
                if let Err(error) = accounts.apply(&id, command).await {
                    tracing::warn!(%error, "failed to delete an IAM entity of an earlier test");
                }
            }
        }
        self.settle().await;
        Ok(())
    }
}
