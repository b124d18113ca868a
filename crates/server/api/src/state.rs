//! The state that client requests share.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::Mutex;
use tidegate_audit_log::AuditLog;
use tidegate_base::{AccountId, Tenancy};
use tidegate_cluster::Cluster;
use tidegate_controllers::Controllers;
use tidegate_net::tls::TlsError;
use tidegate_service::{Caller, CredentialCache, Reason, ServiceError, paying_account};
use tokio::sync::{OwnedSemaphorePermit, watch};

use crate::{
    challenge::Challenge, condition_keys::GlobalKeys, dummy_keys::DummyKeys, followers::Followers,
    history::History, jwks_cache::JwksCache, limits::Limits, observer::Observer, request::Source,
    serve_status::ServeStatus, usage::Usage,
};

/// The limits and caches for client requests, and handles to the layers below.
///
/// Handlers do not receive it directly: see [`ClusterContext`](crate::ClusterContext).
pub struct Api {
    /// Replicated state and routing.
    pub cluster: Arc<Cluster>,
    /// The controller state that administrative operations inspect.
    pub controllers: Arc<Controllers>,
    /// The audit log.
    pub audit_log: Arc<AuditLog>,
    /// Concurrency limits and work queues.
    pub limits: Limits,
    /// Derived Signature Version 4 signing keys, and verified tokens.
    pub credentials: CredentialCache,
    /// The same for gateways' clients. They choose the region and service, and so could
    /// evict all other keys from a shared cache.
    pub(crate) relayed_credentials: CredentialCache,
    /// The public keys of OIDC providers.
    pub(crate) jwks: JwksCache,
    /// The condition keys that all requests in the current second share.
    pub global_keys: GlobalKeys,
    /// The followers that are connected to this node.
    pub followers: Arc<Followers>,
    /// When this node last wrote its watch lease, on the monotonic clock.
    pub(crate) watch_lease_renewed_at: Mutex<Option<Duration>>,
    /// Last-used data that has not been written yet.
    pub usage: Arc<Usage>,
    /// Set only by a development cluster.
    pub observer: OnceLock<Observer>,
    /// Set only by a development cluster that looks for races.
    pub history: OnceLock<Arc<History>>,
    /// Set only by a development cluster that runs a test suite as a principal.
    pub dummy_keys: DummyKeys,
    /// Set only by `tidegate serve`.
    pub serve_status: OnceLock<Arc<ServeStatus>>,
    pub(crate) recovery_challenge: Challenge,
    is_draining: watch::Sender<bool>,
    is_shut_down: watch::Sender<bool>,
}

impl Api {
    /// Creates the state from the cluster's configuration.
    ///
    /// # Errors
    /// The CA bundle for identity providers cannot be read.
    pub fn new(
        cluster: Arc<Cluster>,
        controllers: Arc<Controllers>,
        audit_log: Arc<AuditLog>,
    ) -> Result<Self, TlsError> {
        Ok(Self {
            limits: Limits::new(&cluster),
            credentials: CredentialCache::default(),
            relayed_credentials: CredentialCache::default(),
            jwks: JwksCache::new(
                &cluster.config.federation,
                &cluster.config.proxy,
                cluster.config.limits.requests_max,
                Arc::clone(&cluster.platform),
                &cluster.health().certificates,
            )?,
            global_keys: GlobalKeys::default(),
            followers: Arc::default(),
            watch_lease_renewed_at: Mutex::default(),
            usage: Arc::default(),
            observer: OnceLock::new(),
            history: OnceLock::new(),
            dummy_keys: OnceLock::new(),
            serve_status: OnceLock::new(),
            recovery_challenge: Challenge::default(),
            is_draining: watch::Sender::new(false),
            is_shut_down: watch::Sender::new(false),
            cluster,
            controllers,
            audit_log,
        })
    }

    /// Returns the key under which limits count the work of `account`.
    pub fn tenancy(&self, account: AccountId) -> Tenancy {
        self.cluster.views.load().directory.tenancy(account.as_u64())
    }

    /// Returns the account that pays for the caller's connections, requests and audit records.
    pub(crate) fn payer(&self, caller: &Caller) -> AccountId {
        paying_account(&self.cluster.views.load(), caller.account, &caller.reference.lineage)
    }

    /// Charges the memory and the connection of a request to its verified caller.
    pub(crate) fn charge_to(&self, source: &Source, caller: &Caller) {
        if let Some(slot) = &source.slot {
            slot.assign(self.tenancy(self.payer(caller)), &caller.resolved.principal.entity_id);
        }
    }

    /// Admits a request to a full listener if it names an access key of the operator's account.
    /// A forged request holds the permit only until its signature is checked.
    pub fn operator_permit(&self, claimed_key: &str) -> Option<OwnedSemaphorePermit> {
        let account = self.cluster.views.load().directory.account_of_key(claimed_key)?;
        let reserve = Arc::clone(&self.limits.operator_requests);
        self.tenancy(account).is_operator.then(|| reserve.try_acquire_owned().ok())?
    }

    /// Makes decision streams answer the messages that they have read, and then end.
    pub fn drain(&self) {
        self.is_draining.send_replace(true);
    }

    /// Returns true once [`Self::drain`] has been called.
    pub(crate) fn is_draining(&self) -> bool {
        *self.is_draining.borrow()
    }

    /// Resolves once [`Self::drain`] has been called.
    pub(crate) async fn draining(&self) {
        let _ = self.is_draining.subscribe().wait_for(|is_draining| *is_draining).await;
    }

    /// Cancels the writes that are still running after their clients disconnected, and ends
    /// decision streams.
    pub fn shutdown(&self) {
        self.is_shut_down.send_replace(true);
    }

    /// Fails once [`Self::shutdown`] has been called. If the process keeps running, as it does when
    /// a development cluster is reset, open streams outlive the node and its last view.
    pub(crate) fn check_running(&self) -> Result<(), ServiceError> {
        if *self.is_shut_down.borrow() {
            return Err(ServiceError::new(Reason::NotReady, "this node has stopped"));
        }
        Ok(())
    }

    /// Resolves once [`Self::shutdown`] has been called.
    pub(crate) async fn stopped(&self) {
        // The sender is a field of `self`, so waiting cannot fail.
        let _ = self.is_shut_down.subscribe().wait_for(|is_shut_down| *is_shut_down).await;
    }
}

impl core::fmt::Debug for Api {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Api").field("node", &self.cluster.me).finish_non_exhaustive()
    }
}
