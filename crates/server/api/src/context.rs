//! The state of one request, and a handler's only route to account state.
//!
//! [`Context::read`], [`Context::commit`] and [`Context::authorize`] each check a permission before
//! they return anything. Wider access, through [`Context::current_view`] or a [`ClusterContext`],
//! fails until a check has passed, unless the operation's registry row specifies custom
//! authorization.

mod authorize;
mod change_set;
mod commit;
mod history;
mod paging;
mod resource;
mod staging;
mod step;
mod usage;

use std::{
    ops::Deref,
    sync::{Arc, OnceLock},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use tidegate_audit_log::AuditLog;
use tidegate_authn::{ClusterKey, Session};
use tidegate_base::{AccountId, Tenancy, Timeout, UnixMillis};
use tidegate_cluster::{Cluster, config::NodeConfig, forwarding::Doubt};
use tidegate_net::{blocking, fair_limiter::Permit, platform::random_id};
use tidegate_replica::{Clock, GroupId, NodeId};
use tidegate_service::{Caller, Reason, ServiceError, View};

pub use self::{
    authorize::Authorized,
    commit::{CommitResult, LogPosition},
    resource::ResourceRef,
};
pub(crate) use self::{
    commit::new_envelope,
    staging::{ChangeSetInput, STEP_DETAIL},
    step::StepHandler,
};
use crate::{
    audit::AuditRecord,
    consistency::{Consistency, ConsistencyMetadata, ReadView},
    forward::{Target, must_forward, sessions::issuing_group},
    jwks_cache::JwksCache,
    limits::{Cancellation, Limits},
    operation::{Flag, Kind, Operation},
    request::RequestHead,
    state::Api,
};

/// The length of a secret access key.
const SECRET_LENGTH: usize = 40;
/// The timeout of an expensive operation whose client has specified none.
const DEFAULT_WORK_TIMEOUT: Timeout = Timeout::from_secs(120);

/// The options that a client can set on any request.
#[derive(Clone, Debug, Default)]
pub struct RequestOptions {
    /// How recent reads must be.
    pub consistency: Consistency,
    /// Wait until this node serves the write even if a propagation model delays it.
    pub read_your_writes: bool,
    /// Makes a retried write take effect once; empty if the client sent none.
    pub idempotency_key: String,
    /// Validate and authorize a write without committing it.
    pub dry_run: bool,
    /// Apply a write only if the entity still has this etag; empty for an unconditional write.
    pub etag: String,
}

/// One attempt at a request.
#[derive(Debug)]
pub struct Context {
    api: Arc<Api>,
    head: Arc<RequestHead>,
    /// On the platform's monotonic clock.
    deadline: Duration,
    caller: OnceLock<Box<Caller>>,
    cancellation: OnceLock<Cancellation>,
    audit: AuditRecord,
    /// See [`ClusterContext::into_probe`].
    is_probe: bool,
    /// Set if this is a step of a change set.
    step: Option<Box<step::StepLink>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct State {
    options: RequestOptions,
    /// Identifies the request across retries and forwarding, if anything does.
    retry_key: Option<String>,
    /// The number of idempotency keys derived from `retry_key` so far.
    derived_keys: u32,
    is_authorized: bool,
    /// True once a command may have reached a Raft log.
    has_proposed: bool,
    /// Carries an attempt without a response from an account's old Raft group to its new one.
    doubt: Doubt,
    /// See [`Context::check_secret_retry`].
    withholds_secrets: bool,
    /// See [`Context::skip_visibility_wait`].
    skips_visibility_wait: bool,
    forward: Option<Target>,
    /// True once the view of the caller's account has satisfied the consistency option.
    has_waited: bool,
    /// The view and groups of the last read.
    last_read: Option<(ReadView, Vec<GroupId>)>,
    /// The positions of all commits.
    committed: Clock,
    /// The idempotency key and revision of the last [`Context::commit`].
    last_commit: Option<(String, u64)>,
    headers: HeaderMap,
    /// See [`Context::hold`].
    permit: Option<Permit>,
    /// See [`Context::note_tokens`].
    token_positions: Clock,
    /// See [`Context::note_client_operation`].
    client_operation: Option<String>,
}

impl Context {
    fn new(
        api: &Arc<Api>,
        head: &Arc<RequestHead>,
        deadline: Duration,
        audit: AuditRecord,
    ) -> Self {
        Self {
            audit,
            api: Arc::clone(api),
            head: Arc::clone(head),
            deadline,
            caller: OnceLock::new(),
            cancellation: OnceLock::new(),
            is_probe: false,
            step: None,
            state: Mutex::default(),
        }
    }

    /// Returns the operation's registry row.
    pub fn operation(&self) -> &Operation {
        &self.head.operation
    }

    /// Returns the request's headers and source.
    pub fn head(&self) -> &RequestHead {
        &self.head
    }

    /// Returns the authenticated caller.
    ///
    /// # Errors
    /// `MissingAuthenticationToken` in an unsigned operation.
    pub fn caller(&self) -> Result<&Caller, ServiceError> {
        self.caller.get().map(Box::as_ref).ok_or_else(|| {
            ServiceError::new(Reason::MissingAuthenticationToken, "the request is not signed")
        })
    }

    /// Returns the request's audit record.
    pub fn audit(&self) -> &AuditRecord {
        &self.audit
    }

    /// Returns the request's options.
    pub fn options(&self) -> RequestOptions {
        self.state.lock().options.clone()
    }

    /// Changes the request's options. Codecs use it for options that are part of the message.
    pub fn update_options(&self, update: impl FnOnce(&mut RequestOptions)) {
        update(&mut self.state.lock().options);
    }

    /// Returns the time left until the request's deadline.
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_sub(self.api.cluster.platform.monotonic())
    }

    /// Returns the time left for an expensive operation, including its wait in the queue. Unlike
    /// [`Self::remaining`], it can exceed the node's limit on waiting.
    pub(crate) fn remaining_for_work(&self) -> Duration {
        let wait_max = self.api.cluster.config.wait_max();
        let timeout = self.head.timeout.unwrap_or(DEFAULT_WORK_TIMEOUT.get());
        let deadline = self.deadline.saturating_add(timeout.saturating_sub(wait_max));
        deadline.saturating_sub(self.monotonic())
    }

    /// Returns a function that is true until `limit` has passed. It can outlive the request.
    pub(crate) fn timer(&self, limit: Duration) -> impl Fn() -> bool + Send + use<> {
        let (platform, end) = (Arc::clone(&self.api.cluster.platform), self.monotonic() + limit);
        move || platform.monotonic() < end
    }

    /// Returns true if an expensive operation has timed out, or its client has disconnected.
    pub fn is_cancelled(&self) -> bool {
        self.cancellation.get().is_some_and(Cancellation::is_cancelled)
    }

    fn api(&self) -> Result<&Arc<Api>, ServiceError> {
        if !self.operation().has(Flag::CustomAuthorization) {
            self.require_authorization()?;
        }
        Ok(&self.api)
    }

    fn cluster(&self) -> Result<&Arc<Cluster>, ServiceError> {
        Ok(&self.api()?.cluster)
    }

    /// Returns this node's current view of every account, whatever the consistency option.
    ///
    /// # Errors
    /// `Internal` if no permission check has passed yet and the registry row does not exempt the
    /// operation.
    pub fn current_view(&self) -> Result<Arc<View>, ServiceError> {
        Ok(self.head.load_view(self.cluster()?))
    }

    /// Returns the audit log, under the same condition as [`Self::current_view`].
    pub(crate) fn audit_log(&self) -> Result<&Arc<AuditLog>, ServiceError> {
        Ok(&self.api()?.audit_log)
    }

    /// Returns the client for OIDC providers, under the same condition as [`Self::current_view`].
    pub(crate) fn jwks(&self) -> Result<&JwksCache, ServiceError> {
        Ok(&self.api()?.jwks)
    }

    /// Runs `work` on a blocking thread, under the same condition as [`Self::current_view`].
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let output = blocking::run(self.cluster()?.platform.as_ref(), work).await;
        output.map_err(ServiceError::internal)
    }

    /// Returns true if this node votes in `group`.
    pub(crate) fn is_voter(&self, group: GroupId) -> bool {
        self.api.cluster.group(group).is_some()
    }

    /// Returns the node's configuration.
    pub fn config(&self) -> &NodeConfig {
        &self.api.cluster.config
    }

    /// Returns true if the cluster runs in development mode.
    pub fn is_development(&self) -> bool {
        Cluster::is_development(&self.api.cluster.views.load())
    }

    /// Returns the node's limits and work queues.
    pub fn limits(&self) -> &Limits {
        &self.api.limits
    }

    /// Returns the key under which limits count the work of `account`.
    pub fn tenancy(&self, account: AccountId) -> Tenancy {
        self.api.tenancy(account)
    }

    /// Returns the key that seals sessions and signs tokens.
    pub fn cluster_key(&self) -> &ClusterKey {
        self.api.cluster.cluster_key()
    }

    /// Returns this node's ID.
    pub fn node(&self) -> NodeId {
        self.api.cluster.me
    }

    /// Returns this node's region.
    pub fn node_region(&self) -> &str {
        self.api.cluster.region.as_str()
    }

    /// Returns the region of the endpoint that the client called, which differs from this node's
    /// if the request was forwarded.
    pub(crate) fn endpoint_region(&self) -> &str {
        self.head.endpoint_region(self.node_region())
    }

    /// Returns the request's condition keys, with `region` as `aws:RequestedRegion`.
    pub(crate) fn condition_keys(&self, region: &str) -> tidegate_policy::Context {
        let RequestHead { parts, source, .. } = &*self.head;
        self.api.global_keys.for_request(&self.api.cluster, parts, source, region)
    }

    /// Returns the cluster's wall-clock time.
    pub fn now(&self) -> UnixMillis {
        self.api.cluster.platform.wall()
    }

    /// Returns the machine's wall-clock time, which development mode cannot set.
    pub(crate) fn real_now(&self) -> UnixMillis {
        self.api.cluster.platform.real_wall()
    }

    /// Returns the monotonic time.
    pub fn monotonic(&self) -> Duration {
        self.api.cluster.platform.monotonic()
    }

    /// Fills `bytes` from the platform's random source.
    pub fn fill_random(&self, bytes: &mut [u8]) {
        self.api.cluster.platform.entropy(bytes);
    }

    /// Returns `N` random bytes.
    pub(crate) fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.fill_random(&mut bytes);
        bytes
    }

    /// Returns 128 random bits.
    pub fn random_id(&self) -> [u8; 16] {
        random_id(self.api.cluster.platform.as_ref())
    }

    /// Encrypts a secret for storage. `owner` is the ID or ARN that it belongs to.
    pub fn seal_secret(&self, owner: &str, secret: &[u8]) -> Result<Vec<u8>, ServiceError> {
        self.api.cluster.seal_secret(owner, secret)
    }

    /// Generates a secret access key, and returns it in plain text and sealed for `key_id`.
    pub fn generate_secret(&self, key_id: &str) -> Result<(String, Vec<u8>), ServiceError> {
        let random: [u8; SECRET_LENGTH * 3 / 4] = self.random();
        let secret = STANDARD.encode(random);
        let sealed = self.seal_secret(key_id, secret.as_bytes())?;
        Ok((secret, sealed))
    }

    /// Returns the secret of an access key that an earlier attempt of this request created.
    ///
    /// # Errors
    /// As for [`Self::check_secret_retry`] and [`Self::open_secret`].
    pub(crate) fn replayed_secret(
        &self,
        key: &tidegate_model::record::AccessKey,
        remedy: &str,
    ) -> Result<String, ServiceError> {
        self.check_secret_retry(&format!("the access key {}", key.id), remedy)?;
        let stored = self.open_secret(self.caller()?.account, &key.id, &key.sealed_secret)?;
        Ok(String::from_utf8_lossy(&stored).into_owned())
    }

    /// Decrypts a stored secret. A node that lacks the key forwards the request to a voter.
    ///
    /// # Errors
    /// As for [`Self::current_view`] and [`Self::forward_to`].
    pub(crate) fn open_secret(
        &self,
        account: AccountId,
        owner: &str,
        sealed: &[u8],
    ) -> Result<Vec<u8>, ServiceError> {
        let cluster = self.cluster()?;
        cluster.cluster_key().open_secret(owner, sealed).map_err(|error| {
            if error.is_unknown_key() {
                self.forward_to(
                    cluster.views.load().group_of(account).unwrap_or(GroupId::DIRECTORY),
                )
            } else {
                ServiceError::internal(error)
            }
        })
    }

    /// Makes the pipeline forward the request to a voter of `group`. The handler should return the
    /// error; whatever it returns is discarded.
    pub fn forward_to(&self, group: GroupId) -> ServiceError {
        self.state.lock().forward = Some(Target { group, is_optional: false });
        must_forward()
    }

    /// If only this node would accept `session`, makes the pipeline replace the handler's response
    /// with that of a voter, provided that one can be reached.
    pub(crate) fn prefer_voter_for(&self, session: &Session) -> Result<(), ServiceError> {
        if let Some(group) = issuing_group(self.cluster()?, session, self.head.is_forwarded())? {
            self.state.lock().forward = Some(Target { group, is_optional: true });
        }
        Ok(())
    }

    /// Keeps `permit` until the request ends, including while it is forwarded.
    pub(crate) fn hold(&self, permit: Permit) {
        self.state.lock().permit.replace(permit);
    }

    /// Adds a header to the response. An invalid value is omitted.
    pub fn set_header(&self, name: HeaderName, value: &str) {
        if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
            self.state.lock().headers.insert(name, value);
        }
    }

    /// Returns the consistency metadata of the response, and adds it to the audit record. For a
    /// write it covers the commits, otherwise the last read. `None` if there was neither.
    pub fn metadata(&self) -> Result<Option<ConsistencyMetadata>, ServiceError> {
        let token = match self.operation().kind {
            Kind::Write => self.commit_token()?,
            Kind::Read | Kind::Session | Kind::Decision => None,
        };
        let last_read = self.state.lock().last_read.clone();
        let metadata = match (token, last_read) {
            (Some(token), _) => {
                let decision_id = hex::encode(self.random_id());
                ConsistencyMetadata { token, staleness: None, decision_id }
            }
            (None, Some((view, groups))) => view.metadata(&self.api.cluster, &groups)?,
            (None, None) => return Ok(None),
        };
        self.audit.note("decisionId", &metadata.decision_id);
        self.audit.note("token", &metadata.token);
        Ok(Some(metadata))
    }
}

/// A [`Context`] that also reaches the cluster and the state that all requests share.
///
/// The pipeline passes it to codecs. Among handlers, only those that administer the cluster or run
/// the decision engine take it. It cannot be obtained from a `&Context`, which is all that the
/// registries of the AWS APIs pass to theirs.
#[derive(Debug)]
pub struct ClusterContext(Context);

impl Deref for ClusterContext {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.0
    }
}

impl ClusterContext {
    pub(crate) fn new(api: &Arc<Api>, head: &Arc<RequestHead>, deadline: Duration) -> Self {
        Self(Context::new(api, head, deadline, AuditRecord::begin(api, head)))
    }

    /// Returns the shared state, under the same condition as [`Context::current_view`].
    pub(crate) fn api(&self) -> Result<&Arc<Api>, ServiceError> {
        self.0.api()
    }

    /// Returns the cluster, under the same condition as [`Context::current_view`].
    pub(crate) fn cluster(&self) -> Result<&Arc<Cluster>, ServiceError> {
        self.0.cluster()
    }
}

/// The pipeline's side of a context.
impl Context {
    pub(crate) fn set_caller(&self, caller: Box<Caller>, retry_key: Option<String>) -> &Caller {
        self.state.lock().retry_key = retry_key;
        self.caller.get_or_init(|| caller)
    }

    pub(crate) fn set_cancellation(&self, cancellation: Cancellation) {
        self.cancellation.get_or_init(|| cancellation);
    }

    pub(crate) fn forward_target(&self) -> Option<Target> {
        self.state.lock().forward
    }

    /// Fails if the handler has ended while a command may still take effect. The request is then
    /// not forwarded, because the next voter would not know of that.
    pub(crate) fn check_doubt(&self) -> Result<(), ServiceError> {
        let mut state = self.state.lock();
        let result = state.doubt.check();
        if result.is_err() {
            state.forward = None;
        }
        result
    }

    pub(crate) fn has_proposed(&self) -> bool {
        self.state.lock().has_proposed
    }

    pub(crate) fn take_headers(&self) -> HeaderMap {
        core::mem::take(&mut self.state.lock().headers)
    }
}
