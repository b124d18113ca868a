//! The handle of a running node, and its shutdown sequence.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use tidegate_api::{Api, dummy_keys::DummyKey, history::History, observer::Observer, usage};
use tidegate_audit_log::{AuditLog, writer};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_cluster::{
    Cluster,
    propagation_delay::PropagationDelay,
    trust::{Cause, Untrusted},
};
use tidegate_controllers::{StatusLog, leaders, runner};
use tidegate_model::Command;
use tidegate_net::fault_injection::LinkModel;
use tidegate_replica::{Clock, GroupId, NodeId};
use tidegate_service::{
    AssumeRoleAsService, AssumedRole, NotServing, OutsidePrincipal, ServiceError, Token, View,
};
use tidegate_store::StoreError;

use crate::{
    development::{self, PrincipalCredentials},
    error::NodeFailure,
    listeners::Listeners,
    seed::{self, SeedAccount},
    service_session::ServiceSession,
    supervisor::{Supervisor, TaskFailure},
};

/// How long a retiring node waits for requests in flight. Streams never finish on their own.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// A running node.
#[derive(Debug)]
pub struct Node {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) audit_log: Arc<AuditLog>,
    pub(crate) audit_writer: writer::Writer,
    pub(crate) api: Arc<Api>,
    pub(crate) listeners: Listeners,
    pub(crate) supervisor: Supervisor,
}

impl Node {
    /// Waits until the node knows its cluster and the operator's account, and can serve decisions.
    pub async fn ready(&self) {
        self.wait_for_view(|view| {
            let cluster = view.directory.cluster();
            let operator = cluster.and_then(|cluster| AccountId::from_u64(cluster.operator).ok());
            operator.is_some_and(|operator| view.account(operator).is_ok())
        })
        .await;
        for cause in [NotServing::CatchingUp, NotServing::Starting] {
            self.cluster.serving().wait_until_over(cause).await;
        }
    }

    /// Waits until this node has contact with every Raft group and has the signing keys of `nodes`.
    /// In a new cluster that happens shortly after [`Node::ready`].
    pub async fn bootstrapped(&self, nodes: &[u64]) {
        self.wait_for_view(|view| {
            let has_started = |group| {
                let mut positions = view.positions.iter();
                positions.any(|(origin, _)| origin.group() == Some(GroupId(group)))
            };
            view.directory.placements().all(|placement| has_started(placement.group))
                && nodes.iter().all(|node| view.directory.signing_keys_of(*node).next().is_some())
        })
        .await;
    }

    /// Loads changed certificates, keys and CAs now, instead of at the next periodic check.
    pub fn reload_certificates(&self) {
        self.cluster.health().certificates.request();
    }

    /// Applies a new value of `audit.bytes_max`, unless it is lower.
    pub fn raise_audit_limit(&self, bytes_max: Option<u64>) {
        self.audit_log.raise_limit(bytes_max);
    }

    async fn wait_for_view(&self, condition: impl Fn(&View) -> bool) {
        let mut changes = self.cluster.views.changes();
        while !condition(&self.cluster.views.load()) && changes.changed().await.is_ok() {}
    }

    /// Waits until the node must be shut down and started again, for example to resync after an
    /// eviction.
    pub async fn restart_required(&self) {
        self.cluster.serving().restart_required().await;
    }

    /// Logs each change of a peer's reachability, a leader or a quorum. Never returns. Commands
    /// that embed a whole cluster do not call this.
    pub async fn log_status_changes(&self) {
        runner::run(StatusLog::default(), &*self.cluster).await;
    }

    /// Waits until the store or a supervised task fails. The caller must then stop the node, which
    /// would otherwise keep serving an increasingly stale view. If the store is damaged, the node
    /// has rejected it, and should be started again to heal.
    ///
    /// The future keeps the store open, so drop it before restarting the node in the same process.
    pub fn failed(&self) -> impl Future<Output = NodeFailure> + Send + use<> {
        let (committer, health) =
            (self.cluster.store().committer().clone(), self.supervisor.health());
        let cluster = Arc::downgrade(&self.cluster);
        async move {
            let failure = tokio::select! {
                biased;
                failure = health.failed() => match (failure, committer.failed().now_or_never()) {
                    // The gossip driver returns after reporting a store failure: report the cause.
                    (TaskFailure::Stopped { .. }, Some(error)) => NodeFailure::Store(error),
                    (failure, _) => NodeFailure::Task(failure),
                },
                error = committer.failed() => NodeFailure::Store(error),
            };
            if let NodeFailure::Store(StoreError::Corrupt(detail)) = &failure
                && let Some(cluster) = cluster.upgrade()
            {
                cluster.reject_store(Untrusted::new(Cause::Damaged, detail)).await;
            }
            failure
        }
    }

    /// Waits until the published view covers a consistency token. Returns the monotonic time at
    /// which that view was published, or `None` on timeout.
    ///
    /// # Errors
    /// The token was not issued by this cluster.
    pub async fn covers(
        &self,
        token: &str,
        timeout: Duration,
    ) -> Result<Option<Duration>, ServiceError> {
        let view = self.cluster.views.load();
        let token = Token::decode_in_view(self.cluster.cluster_key(), &view, token)?;
        let covering = self.cluster.views.wait_for(&token.positions, timeout).await;
        Ok(covering.map(|view| view.published_at))
    }

    /// Returns the reasons why `/readyz` fails, or nothing if the node is ready.
    pub fn readiness(&self) -> Vec<String> {
        tidegate_cluster::health::readiness(&self.cluster)
    }

    /// Returns the reason why the node runs without its store, if it does.
    pub fn untrusted_store(&self) -> Option<String> {
        self.cluster.untrusted().map(|untrusted| untrusted.detail.clone())
    }

    /// Returns when an access key reaches the maximum key age, if the key will be rejected for its
    /// age after `margin`.
    pub fn key_expiring_within(&self, id: &str, margin: Duration) -> Option<UnixMillis> {
        let view = self.cluster.views.load();
        let account = view.account(view.directory.account_of_key(id)?).ok()?;
        let (key, controls) = (account.access_key(id)?, account.controls());
        let later = self.cluster.platform.wall().0 + margin.as_secs() * 1_000;
        let end = controls.key_expiration(key).map(UnixMillis);
        end.filter(|_| account.is_key_expired(key, controls, later))
    }

    /// Returns the node's ID.
    pub fn id(&self) -> NodeId {
        self.cluster.me
    }

    /// Returns the cluster's ID and whether it is in development mode, or `None` before bootstrap.
    pub fn cluster(&self) -> Option<(String, bool)> {
        let view = self.cluster.views.load();
        view.directory.cluster().map(|c| (c.id.clone(), c.development))
    }

    /// Creates accounts with fixed IDs and keys, and then applies the commands for the `directory`.
    /// Returns a consistency token that covers all of it.
    ///
    /// # Errors
    /// The cluster is not in development mode, or a command is rejected. In the latter case some
    /// accounts may exist, and the cluster should be reset.
    pub fn seed<'a>(
        &'a self,
        accounts: &'a [SeedAccount],
        directory: &'a [Command],
    ) -> BoxFuture<'a, Result<String, ServiceError>> {
        Box::pin(async move { seed::accounts(&self.cluster, accounts, directory).await })
    }

    /// Sets the password of the operator's root user, in development mode, unless it has one.
    pub fn seed_root_password<'a>(
        &'a self,
        password: &'a str,
    ) -> BoxFuture<'a, Result<(), ServiceError>> {
        Box::pin(async move { seed::root_password(&self.cluster, password).await })
    }

    /// Issues a session for the federated user `name` of the operator account. It is limited to
    /// `policy`, does not expire, and adds no entity to the account.
    ///
    /// # Errors
    /// The cluster is not in development mode, or this node cannot issue sessions yet.
    pub async fn service_session(
        &self,
        name: &str,
        policy: &str,
    ) -> Result<ServiceSession, ServiceError> {
        development::service_session(&self.cluster, None, name, policy).await
    }

    /// Returns an issuer of sessions in any account of a cluster in development mode.
    pub fn account_sessions(&self) -> development::SessionIssuer {
        development::SessionIssuer(Arc::downgrade(&self.cluster))
    }

    /// Reports decisions and AWS requests, for development mode. Only the first call counts.
    pub fn observe(&self, observer: Observer) {
        self.api.observer.get_or_init(|| observer);
    }

    /// Makes the node compare calls with `history`, for development mode. Only the first call
    /// counts.
    ///
    /// # Errors
    /// The cluster is not in development mode.
    pub fn compare_calls(&self, history: Arc<History>) -> Result<(), ServiceError> {
        development::require_development_mode(&self.cluster)?;
        self.api.history.get_or_init(|| history);
        Ok(())
    }

    /// Makes the node accept `keys` for their principals. Only the first call counts.
    ///
    /// # Errors
    /// The cluster is not in development mode.
    pub fn accept_dummy_keys(&self, keys: Vec<DummyKey>) -> Result<(), ServiceError> {
        development::require_development_mode(&self.cluster)?;
        self.api.dummy_keys.get_or_init(|| keys);
        Ok(())
    }

    /// Removes all resources from the registry, with their policies.
    ///
    /// # Errors
    /// The cluster is not in development mode, or the registry changed meanwhile.
    pub fn release_resources(&self) -> BoxFuture<'_, Result<(), ServiceError>> {
        Box::pin(development::release_resources(&self.cluster))
    }

    /// Returns the views of this node, for a gateway in the same process.
    pub fn delayed_views(&self) -> development::DelayedViews {
        development::DelayedViews(Arc::downgrade(&self.api))
    }

    /// Makes every acknowledged write take effect on all of `nodes` now, for development mode.
    /// Returns false if one of them has not received the writes after `timeout`.
    pub fn settle(nodes: &[Self], timeout: Duration) -> BoxFuture<'_, bool> {
        let clusters = nodes.iter().map(|node| &*node.cluster).collect();
        Box::pin(development::settle(clusters, timeout))
    }

    /// Issues the session that a service would get for a role, so that a test can run as it.
    ///
    /// # Errors
    /// The cluster is not in development mode, or the service cannot assume the role.
    pub fn assume_role_as_service<'a>(
        &'a self,
        request: AssumeRoleAsService<'a>,
    ) -> BoxFuture<'a, Result<AssumedRole, ServiceError>> {
        Box::pin(development::assume_role_as_service(&self.cluster, request))
    }

    /// Returns credentials for a root user, user, role or role session, whatever its policies are.
    ///
    /// # Errors
    /// The cluster is not in development mode, or the principal does not exist.
    pub fn impersonate<'a>(
        &'a self,
        arn: &'a str,
    ) -> BoxFuture<'a, Result<PrincipalCredentials, ServiceError>> {
        Box::pin(development::impersonate(&self.cluster, arn))
    }

    /// Returns the ARNs of the root users, users and roles: first those of the operator's account,
    /// then those of all others. It waits like [`Node::account_ids`].
    pub fn principal_arns(&self) -> BoxFuture<'_, [Vec<String>; 2]> {
        Box::pin(development::principal_arns(&self.cluster))
    }

    /// Returns the principals that policies name, and whose accounts the cluster does not have. It
    /// waits like [`Node::account_ids`].
    pub fn outside_principals(&self) -> BoxFuture<'_, Vec<OutsidePrincipal>> {
        Box::pin(async move {
            let view = development::latest_view(&self.cluster).await;
            tidegate_service::outside_principals(&view).into_iter().collect()
        })
    }

    /// Returns the IDs of all accounts. It first waits for the writes that other nodes have
    /// acknowledged, unless a leader is unreachable.
    pub fn account_ids(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let view = development::latest_view(&self.cluster).await;
            view.directory.accounts().map(|found| format!("{:012}", found.account)).collect()
        })
    }

    /// Exempts the directory from the artificial propagation delay, for development mode.
    pub fn exempt_directory_from_delay(&self) {
        let directory = self.cluster.origin(GroupId::DIRECTORY);
        self.cluster.propagation_delay().release(&Clock::from_iter([(directory, u64::MAX)]));
    }

    /// Returns the network fault injection rules, for development mode.
    pub fn links(&self) -> &Arc<LinkModel> {
        self.cluster.link()
    }

    /// Returns the artificial propagation delay, for development mode.
    pub fn propagation_delay(&self) -> &Arc<PropagationDelay> {
        self.cluster.propagation_delay()
    }

    /// Stops the node gracefully while its cluster keeps running: transfers leadership, drains
    /// client requests, and then calls [`Node::shutdown`].
    pub fn retire(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.cluster.health().is_stopping.store(true, Ordering::Release);
            leaders::before_stop(&self.cluster).await;
            self.supervisor.begin_shutdown();
            self.listeners.stop_clients();
            self.api.drain();
            let drained = self.supervisor.drain_client_listeners();
            if tokio::time::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
                tracing::info!("drain timed out; aborting in-flight requests");
            }
            self.audit_log.before_stop().await;
            self.shutdown().await;
        })
    }

    /// Stops the listeners, Raft groups and tasks. Acknowledged writes are already durable.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.cluster.store().committer().stop_waiting_for_space();
            self.api.shutdown();
            self.supervisor.begin_shutdown();
            self.listeners.stop_clients();
            usage::shutdown(Arc::clone(&self.cluster), Arc::clone(&self.api.usage)).await;
            self.listeners.stop_peers();
            for group in self.cluster.groups() {
                group.shutdown().await;
            }
            self.supervisor.abort_all().await;
            if self.cluster.untrusted().is_none() {
                writer::shutdown(&self.audit_log, self.audit_writer).await;
            }
            self.cluster.close();
        })
    }
}
