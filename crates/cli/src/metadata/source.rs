//! Fetches an instance role's credentials from any available node, and refreshes them before they
//! expire.

use std::{sync::Arc, time::Duration};

use tidegate_client::reason;
use tidegate_net::platform::age_clock_now;
use tidegate_proto::workload::v1::{
    GetRoleCredentialsRequest, GetRoleCredentialsResponse,
    workload_service_client::WorkloadServiceClient,
};
use tokio::sync::watch;
use tonic::{
    Code, Request, Status,
    transport::{Channel, Endpoint},
};

use crate::clock;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Refresh interval for the short-lived, node-local credentials that a node issues when it cannot
/// reach a voter.
const SHORT_ROTATION: Duration = Duration::from_mins(1);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// An instance and its role credentials. Times are Unix milliseconds on the issuing node's clock.
#[derive(Clone)]
pub struct Workload {
    pub account_id: String,
    pub instance_id: String,
    pub region: String,
    pub partition: String,
    pub role_name: String,
    pub role_arn: String,
    pub instance_profile_arn: String,
    pub instance_profile_id: String,
    pub access_key_id: String,
    pub secret_access_key: String,
    pub session_token: String,
    pub issued: u64,
    pub expires: u64,
}

impl core::fmt::Debug for Workload {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Workload").field("role_arn", &self.role_arn).finish_non_exhaustive()
    }
}

/// The availability of credentials.
#[derive(Clone, Debug)]
pub enum CredentialState {
    /// There are no valid credentials, and no node is reachable.
    Waiting(String),
    /// The cluster denied the request.
    Denied(String),
    /// Unexpired credentials.
    Available(Arc<Workload>),
}

enum FetchError {
    Denied(String),
    Unreachable(String),
}

/// Fetches and refreshes role credentials.
pub(crate) struct CredentialSource {
    nodes: Vec<Channel>,
    secret: String,
    duration: Duration,
    rotate_every: Duration,
}

impl CredentialSource {
    /// Creates a source for nodes at `https://host:port`. `duration` is the credential lifetime.
    ///
    /// # Errors
    ///
    /// Fails if an address or the CA certificate is invalid.
    pub(crate) fn new(
        addresses: &[String],
        ca_pem: &str,
        secret: String,
        duration: Duration,
        rotate_every: Duration,
    ) -> Result<Self, tonic::transport::Error> {
        let node = |address: &String| {
            let endpoint = Endpoint::from_shared(address.clone())?;
            let tls = tidegate_client::tls_config(&endpoint, ca_pem).timeout(CONNECT_TIMEOUT);
            let endpoint = tidegate_client::with_deadlines(endpoint.tls_config(tls)?);
            let connector = tidegate_dial::Connector { timeout: CONNECT_TIMEOUT };
            Ok(endpoint.timeout(REQUEST_TIMEOUT).connect_with_connector_lazy(connector))
        };
        let nodes = addresses.iter().map(node).collect::<Result<_, tonic::transport::Error>>()?;
        Ok(Self { nodes, secret, duration, rotate_every })
    }

    /// Tries each node in turn, starting with the last one that succeeded.
    async fn fetch(&mut self) -> Result<Workload, FetchError> {
        let seconds = u32::try_from(self.duration.as_secs()).unwrap_or(u32::MAX);
        let (mut denial, mut last_error) = (None, "no nodes are configured".to_owned());
        for n in 0..self.nodes.len() {
            let Some(channel) = self.nodes.get(n).cloned() else { break };
            let request = Request::new(GetRoleCredentialsRequest {
                instance_secret: self.secret.clone(),
                duration_seconds: seconds,
            });
            match WorkloadServiceClient::new(channel).get_role_credentials(request).await {
                Ok(response) => {
                    if let Some(workload) = to_workload(response.into_inner()) {
                        self.nodes.rotate_left(n);
                        return Ok(workload);
                    }
                    "the response has no valid credentials".clone_into(&mut last_error);
                }
                Err(status) if is_final(&status) => {
                    return Err(FetchError::Denied(status.message().to_owned()));
                }
                // The instance may have propagated to another node already.
                Err(status) if status.code() == Code::Unauthenticated => {
                    denial = Some(status.message().to_owned());
                }
                Err(status) => status.message().clone_into(&mut last_error),
            }
        }
        Err(denial.map_or(FetchError::Unreachable(last_error), FetchError::Denied))
    }

    /// Keeps `state` up to date forever. Credentials stay available until they expire if no node is
    /// reachable, but are withdrawn immediately if a node denies them.
    pub(crate) async fn run(mut self, state: watch::Sender<CredentialState>) {
        let mut expires_at = Duration::ZERO;
        loop {
            let pause = match self.fetch().await {
                Ok(workload) => {
                    let lifetime = Duration::from_millis(workload.expires - workload.issued);
                    tracing::info!(key = workload.access_key_id, "refreshed role credentials");
                    expires_at = age_clock_now() + lifetime;
                    state.send_replace(CredentialState::Available(Arc::new(workload)));
                    if lifetime < self.duration {
                        self.rotate_every.min(SHORT_ROTATION)
                    } else {
                        self.rotate_every
                    }
                }
                Err(FetchError::Denied(reason)) => {
                    tracing::warn!(reason, "role credentials were denied");
                    state.send_replace(CredentialState::Denied(reason));
                    RETRY_DELAY
                }
                Err(FetchError::Unreachable(reason)) => {
                    tracing::warn!(reason, "failed to fetch role credentials from any node");
                    let has_credentials = matches!(&*state.borrow(), CredentialState::Available(_));
                    if !has_credentials || age_clock_now() >= expires_at {
                        state.send_replace(CredentialState::Waiting(reason));
                    }
                    RETRY_DELAY
                }
            };
            tokio::time::sleep(pause).await;
        }
    }
}

/// Returns `true` if trying another node would not help, for example because the role is
/// quarantined or does not trust the service.
fn is_final(status: &Status) -> bool {
    let (reason, _) = reason(status);
    status.code() == Code::PermissionDenied || reason == "VALIDATION_ERROR"
}

/// Returns `None` if the response lacks the credentials or their expiry.
fn to_workload(response: GetRoleCredentialsResponse) -> Option<Workload> {
    let credentials = response.credentials?;
    let expires = clock::to_millis(credentials.expiration?.try_into().ok()?).0;
    let lifetime = u64::from(response.duration_seconds) * 1_000;
    Some(Workload {
        account_id: response.account_id,
        instance_id: response.instance_id,
        region: response.region,
        partition: response.partition,
        role_name: response.role_name,
        role_arn: response.role_arn,
        instance_profile_arn: response.instance_profile_arn,
        instance_profile_id: response.instance_profile_id,
        access_key_id: credentials.access_key_id,
        secret_access_key: credentials.secret_access_key,
        session_token: credentials.session_token,
        issued: expires.saturating_sub(lifetime),
        expires,
    })
}
