//! Authenticates and authorizes the requests that a gateway relays.
//!
//! One gateway serves every account, so limits and queues are charged to the client's tenant and
//! never to the gateway's. See `docs/adr/0029-verify-gateway-signatures-on-nodes.md`.

mod audit;
mod changes;

use std::{net::IpAddr, sync::Arc};

use tidegate_authn::{AuthnError, RelayedCredential, SigningKey};
use tidegate_base::Tenancy;
use tidegate_cluster::Cluster;
use tidegate_gateway_protocol::s3::Operation;
use tidegate_model::{RegisteredResource, registered_resource::Registration};
use tidegate_net::{budget::source_key, fair_limiter};
use tidegate_policy::{Budget, Context as Keys, Exhausted, UnknownKeys, WorkLimit, global_keys};
use tidegate_replica::GroupId;
use tidegate_service::{
    Actor, AuthenticationError, Caller, GatewayDecision, Reason, ServiceError,
    authenticate_relayed, check_gateway_key, decide_for_gateway, decide_visibility,
};

use self::audit::Recorder;
use super::{AuthorizationRequest, INLINE_STEPS, QUEUED_STEPS, YIELD_STEPS, record};
use crate::{
    consistency::{Consistency, ConsistencyMetadata, ReadView},
    context::ClusterContext,
    dummy_keys,
    error::ApiError,
    operation::Queue,
    state::Api,
};

/// A permission that the client's request needs.
#[derive(Debug)]
pub(crate) struct Permission {
    pub(crate) request: AuthorizationRequest,
    /// The condition keys whose values the gateway does not know.
    pub(crate) unknown_keys: Arc<UnknownKeys>,
    /// True if the request succeeds without it.
    pub(crate) is_optional: bool,
    /// True if audit-only mode does not override a denial on another account's resource.
    pub(crate) is_enforced_across_accounts: bool,
    /// The service that needs the permission, unless the client does.
    pub(crate) actor: Option<Actor>,
}

/// The client's request, as the gateway describes it.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct ClientRequest {
    pub(crate) operation: String,
    /// An IP address in canonical form; empty if unknown.
    pub(crate) address: String,
    pub(crate) is_secure: bool,
    pub(crate) user_agent: Option<String>,
    pub(crate) referer: Option<String>,
    pub(crate) request_id: String,
    /// The value of `aws:RequestedRegion`.
    pub(crate) region: String,
    /// True if the gateway forwards a signed request that only a policy denies.
    pub(crate) is_audit_only: bool,
    /// True if the gateway repeats the call when a decision lacks condition keys.
    pub(crate) is_provisional: bool,
    /// True if the call checks an upload again, whose first decisions are already recorded.
    pub(crate) is_in_progress: bool,
    /// The XML body or the JSON parameters of a change to a resource's configuration.
    pub(crate) document: String,
    /// True if an earlier call has allowed the request.
    pub(crate) is_already_allowed: bool,
}

/// The reason that a client gets no decisions.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The client is not authenticated, is quarantined or throttled, or cannot be recorded.
    Client(ServiceError),
    /// This node cannot answer. Another node may.
    Node(ServiceError),
}

impl From<ServiceError> for Failure {
    fn from(error: ServiceError) -> Self {
        Self::Node(error)
    }
}

impl From<AuthnError> for Failure {
    fn from(error: AuthnError) -> Self {
        Self::Client(match error {
            AuthnError::RequestExpired => {
                ServiceError::new(Reason::AccessDenied, error.to_string())
            }
            _ => error.into(),
        })
    }
}

fn throttled() -> Failure {
    Failure::Client(ApiError::throttled().into())
}

/// A client that may get decisions, and the view to make them on.
#[derive(Debug)]
pub(crate) struct Client {
    /// `None` for an anonymous client.
    pub(crate) signer: Option<Caller>,
    view: ReadView,
    /// The tenant that pays for expensive requests.
    payer: Tenancy,
}

impl Client {
    /// Authenticates the holder of `credential` in a view that satisfies `consistency`. `verify`
    /// checks its signatures. A node that lacks the secret forwards the call.
    pub(crate) async fn authenticate(
        cx: &ClusterContext,
        credential: &RelayedCredential,
        source: Option<IpAddr>,
        consistency: &Consistency,
        verify: impl Fn(&SigningKey) -> Result<(), AuthnError>,
    ) -> Result<Self, Failure> {
        let (api, scope) = (cx.api()?, credential.scope());
        let cluster = &api.cluster;
        let real = dummy_keys::exchange(&api.dummy_keys, cluster, scope, &verify);
        let real = real.map_err(|error| match error {
            AuthenticationError::Signature(error) => error.into(),
            AuthenticationError::Credentials(error) => Failure::Client(error),
        })?;
        let scope = real.as_deref().unwrap_or(scope);
        let verify = |key: &SigningKey| if real.is_some() { Ok(()) } else { verify(key) };
        let find_account = || cluster.views.load().directory.account_of_key(&scope.access_key_id);
        let mut account = find_account();
        // An access key ID is no secret, so a forged request must not count against its account.
        let claimed = account.map(|account| api.tenancy(account).part());
        let claimant = fair_limiter::Client::Claim(claimed, source.map(source_key));
        cx.hold(api.limits.unverified_clients.try_acquire(claimant).ok_or_else(throttled)?);
        if account.is_none() {
            // The account may be newer than this node's view.
            directory_view(cx, consistency).await?;
            account = find_account();
        }
        let Some(account) = account else {
            return Err(Failure::Client(tidegate_service::unknown_key_error(&scope.access_key_id)));
        };
        let view = ReadView::for_account(cluster, consistency, account, cx.remaining()).await?;
        let view = cx.selected_or(view);
        let (keys, now) = (&api.relayed_credentials, cx.now());
        let found = authenticate_relayed(&view, cluster.cluster_key(), keys, scope, now, verify);
        let signer = found.map_err(|error| match error {
            AuthenticationError::Signature(error) => error.into(),
            AuthenticationError::Credentials(error) => match error.reason {
                Reason::NotReady => Failure::Node(match view.group_of(account) {
                    Ok(group) => cx.forward_to(group),
                    Err(_) => error,
                }),
                Reason::AccountFenced | Reason::Internal => Failure::Node(error),
                _ => Failure::Client(error),
            },
        })?;
        let payer = view.directory.tenancy(account.as_u64());
        cx.hold(api.limits.signed_clients.try_acquire(payer).ok_or_else(throttled)?);
        api.usage.record_credentials(&signer, &scope.service, Some(scope.region.as_str()), now);
        Ok(Self { signer: Some(signer), view, payer })
    }

    /// Admits an anonymous client. Its work is charged to the owner of the first registered
    /// resource, whose policy determines the cost.
    pub(crate) async fn anonymous(
        cx: &ClusterContext,
        requests: &[Permission],
        consistency: &Consistency,
    ) -> Result<Self, Failure> {
        let api = cx.api()?;
        let current = api.cluster.views.load();
        let owner = requests.iter().find_map(|Permission { request, .. }| {
            Some(current.directory.registered_resource(&request.resource)?.owner())
        });
        let payer = api.tenancy(owner.unwrap_or(cx.caller()?.account));
        cx.hold(api.limits.anonymous_clients.try_acquire(payer).ok_or_else(throttled)?);
        Ok(Self { signer: None, view: directory_view(cx, consistency).await?, payer })
    }

    /// Returns the active buckets that `requests` will be decided on.
    pub(crate) fn buckets(&self, requests: &[Permission]) -> Vec<&Registration> {
        if requests.first().is_some_and(|first| first.request.action == "s3:CreateBucket") {
            return Vec::new();
        }
        let found = requests
            .iter()
            .filter(|found| found.request.action.starts_with("s3:"))
            .filter_map(|found| self.view.directory.registered_resource(&found.request.resource));
        let active = found.filter(|found| found.is_active()).map(RegisteredResource::record);
        let mut buckets: Vec<_> = active.collect();
        buckets.sort_unstable_by(|a, b| a.arn.cmp(&b.arn));
        buckets.dedup_by(|a, b| a.arn == b.arn);
        buckets
    }

    /// Decides `requests`. Unless the gateway is going to repeat the call, updates metrics and
    /// last-used data, and records the decisions.
    pub(crate) async fn decide(
        self,
        cx: &ClusterContext,
        origin: &ClientRequest,
        requests: Vec<Permission>,
    ) -> Result<(Vec<Result<GatewayDecision, ServiceError>>, ConsistencyMetadata), Failure> {
        let api = cx.api()?;
        // A newer version can let a resource's owner restrict access in other ways.
        for Permission { request, .. } in &requests {
            if let Some(found) = self.view.directory.registered_resource(&request.resource) {
                self.view.check_supported(found.owner()).map_err(Failure::Node)?;
            }
        }
        let batch = self.evaluate(api, origin, requests).await?;
        let Batch { client: Self { signer, view, .. }, requests, results, .. } = batch;
        let groups = signer
            .as_ref()
            .map_or_else(|| vec![GroupId::DIRECTORY], |signer| view.groups_of(signer.account));
        let metadata = view.metadata(&api.cluster, &groups)?;
        let is_missing_keys = |found: &GatewayDecision| !found.missing_keys.is_empty();
        let is_allowed = |found: &GatewayDecision| found.decision.is_allowed();
        if cx.is_probe()
            || (origin.is_provisional && results.iter().flatten().any(is_missing_keys))
            || (origin.is_in_progress && results.iter().flatten().all(is_allowed))
        {
            return Ok((results, metadata));
        }
        let (gateway, signer, now) = (cx.caller()?, signer.as_ref(), cx.now());
        let mut last_action = "";
        for (Permission { request, is_optional, .. }, result) in requests.iter().zip(&results) {
            let (Ok(outcome), false) = (result, is_optional) else { continue };
            record::count(&api.cluster, &outcome.decision);
            let action = request.action.as_str();
            if let Some((signer, (service, _))) = signer.zip(action.split_once(':'))
                && core::mem::replace(&mut last_action, action) != action
            {
                let (principal, region) = (&signer.resolved.principal, origin.region.as_str());
                api.usage.accesses.record_in(principal, service, Some(region), now);
                api.usage.accesses.record_in(principal, action, Some(region), now);
            }
        }
        let recorder = Recorder { api, gateway, signer, origin, metadata: &metadata };
        let change = recorder.change_event(&requests, &results);
        let recorded = match (recorder.record(&requests, &results, change.is_some()), change) {
            (Ok(()), Some(event)) => Box::pin(recorder.record_change(event)).await,
            (recorded, _) => recorded,
        };
        recorded.map_err(|error| match error.reason {
            Reason::DiskFull => Failure::Node(error),
            _ => Failure::Client(error),
        })?;
        Ok((results, metadata))
    }

    /// Checks that the gateway may learn what a role can do. A service principal has no policies of
    /// its own, and a gateway can already read those of resources.
    fn check_actor(&self, actor: &Actor) -> Result<(), ServiceError> {
        let is_permitted = actor.role.is_empty()
            || match &self.signer {
                Some(signer) => signer.account == actor.account,
                None => Cluster::is_development(&self.view),
            };
        let message = "a decision for a role requires a signed request from the role's account";
        if is_permitted { Ok(()) } else { Err(ServiceError::new(Reason::AccessDenied, message)) }
    }

    /// Evaluates `requests`, in the client's queue if they are expensive.
    async fn evaluate(
        self,
        api: &Arc<Api>,
        origin: &ClientRequest,
        requests: Vec<Permission>,
    ) -> Result<Batch, ServiceError> {
        let keys = Arc::new(origin.condition_keys(api));
        let lists_buckets = origin.operation == Operation::ListBuckets.name();
        let mut batch = Batch { client: self, keys, lists_buckets, requests, results: Vec::new() };
        if !batch.finish_within(api, YIELD_STEPS) {
            batch = Box::pin(batch.evaluate_in_task(api)).await?;
        }
        Ok(batch)
    }
}

async fn directory_view(
    cx: &ClusterContext,
    consistency: &Consistency,
) -> Result<ReadView, ServiceError> {
    let groups = [GroupId::DIRECTORY];
    let view = ReadView::for_groups(cx.cluster()?, consistency, &groups, cx.remaining()).await?;
    Ok(cx.selected_or(view))
}

/// A client's requests, and the results of those that have been evaluated so far.
struct Batch {
    client: Client,
    /// The condition keys of the client's connection.
    keys: Arc<Keys>,
    /// True if the client's request is `ListBuckets`.
    lists_buckets: bool,
    requests: Vec<Permission>,
    results: Vec<Result<GatewayDecision, ServiceError>>,
}

impl Batch {
    /// Returns true if `steps` were enough for the remaining requests.
    fn finish_within(&mut self, api: &Api, steps: u64) -> bool {
        let limit = WorkLimit::new(steps);
        self.evaluate(api, limit.budget());
        !limit.budget().is_exhausted()
    }

    /// Continues on another task, because the calls on a gateway's stream share the current one.
    async fn evaluate_in_task(mut self, api: &Arc<Api>) -> Result<Self, ServiceError> {
        let shared = Arc::clone(api);
        let task = tokio::spawn(async move {
            // A new task runs before all others on its thread, including the stream's writer.
            tokio::task::yield_now().await;
            (self.finish_within(&shared, INLINE_STEPS), self)
        });
        let (is_finished, batch) = task.await.map_err(ApiError::internal)?;
        if is_finished { Ok(batch) } else { batch.evaluate_in_queue(api).await }
    }

    async fn evaluate_in_queue(mut self, api: &Arc<Api>) -> Result<Self, ServiceError> {
        let (shared, payer) = (Arc::clone(api), self.client.payer);
        let queue =
            if self.client.signer.is_some() { Queue::Decisions } else { Queue::AnonymousDecisions };
        let job = api.limits.queues.run(queue, payer, |cancel| async move {
            let is_cancelled = || cancel.is_cancelled();
            self.evaluate(&shared, WorkLimit::cancellable(QUEUED_STEPS, &is_cancelled).budget());
            self.results.resize_with(self.requests.len(), || Err(Exhausted.into()));
            self
        });
        job.await
    }

    /// Evaluates the remaining requests until `budget` runs out.
    fn evaluate(&mut self, api: &Api, budget: Budget<'_>) {
        for request in self.requests.iter().skip(self.results.len()) {
            let result = self.evaluate_one(api, request, budget);
            if budget.is_exhausted() {
                break;
            }
            self.results.push(result);
        }
    }

    fn evaluate_one(
        &self,
        api: &Api,
        permission: &Permission,
        budget: Budget<'_>,
    ) -> Result<GatewayDecision, ServiceError> {
        let (cluster, signer) = (&api.cluster, self.client.signer.as_ref());
        let (start, now) = (cluster.platform.monotonic(), cluster.platform.wall());
        let Permission { request, unknown_keys, actor, .. } = permission;
        // A service does not use the client's connection.
        let own_keys = actor.as_ref().map(|_| api.global_keys.for_decisions(cluster));
        let mut validated = request.validate(own_keys.as_ref().unwrap_or(&self.keys), budget)?;
        for (name, values) in &request.context {
            check_gateway_key(name)?;
            // Tags such as `Env` and `env` have the same condition key.
            if let [value] = values.as_slice() {
                validated.context.add_variant(name, value);
            }
        }
        if let Some(actor) = actor {
            self.client.check_actor(actor)?;
            return actor.decide(&self.client.view, validated, unknown_keys, now, budget);
        }
        let first = self.requests.first().map(|first| &first.request);
        let creation = first.filter(|first| first.action == "s3:CreateBucket");
        let new_bucket = creation.map(|first| first.resource.as_str());
        let view = &self.client.view;
        let outcome = match signer {
            Some(signer) if self.lists_buckets && request.action == "s3:ListBucket" => {
                decide_visibility(view, signer, validated, unknown_keys, now, budget)
            }
            _ => decide_for_gateway(view, signer, validated, unknown_keys, new_bucket, now, budget),
        }?;
        let duration = cluster.platform.monotonic().saturating_sub(start);
        cluster.metrics.decision_duration.observe(duration.as_secs_f64());
        Ok(outcome)
    }
}

impl ClientRequest {
    fn condition_keys(&self, api: &Api) -> Keys {
        let mut keys = Keys::default()
            .with(global_keys::SECURE_TRANSPORT, self.is_secure)
            .with_fallback(api.global_keys.for_decisions(&api.cluster));
        let texts = [
            (global_keys::REQUESTED_REGION, &self.region),
            (global_keys::SOURCE_IP, &self.address),
        ];
        for (key, value) in texts.into_iter().filter(|(_, value)| !value.is_empty()) {
            keys.insert(key, value.as_str());
        }
        let headers =
            [(global_keys::USER_AGENT, &self.user_agent), (global_keys::REFERER, &self.referer)];
        for (key, header) in headers {
            if let Some(value) = header {
                keys.insert(key, value.as_str());
            }
        }
        keys
    }
}
