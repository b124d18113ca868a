//! The state that all requests share, and the state of one request.

use std::sync::{Arc, atomic::AtomicBool};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Uri, header::HOST, request::Parts, uri::Authority};
use parking_lot::Mutex;
use tidegate_base::{Tenancy, Timeout};
use tidegate_gateway_protocol::{
    Error,
    access_log::Record,
    condition_keys::ConditionKeys,
    s3::{Forward, Profile, multipart::VerifiedParts},
    signature::{PendingSignature, Signature},
};
use tidegate_net::{connection::PeerIdentity, slot::Slot};
use tidegate_proto::{
    gateway::v1::{Header, Permission, SignedRequest, Signer},
    resource::v1::Resource,
};
use tokio::sync::watch;

pub(crate) use crate::clock::now;
use crate::{
    Config,
    body::{ClientBody, Response},
    bucket_lookups::BucketLookups,
    cors_lookups::CorsLookups,
    limits::{Limits, overloaded},
    locks::Locks,
    missing_keys::MissingKeys,
    namespace::Namespace,
    nodes::Nodes,
    relay_client::RelayClient,
    store::{Store, binding_of},
    telemetry::{AccessLog, Metrics},
    upstream::Upstream,
};

/// Time that a request for an unknown bucket waits for those of its tenant that came before it.
const UNKNOWN_BUCKET_WAIT: Timeout = Timeout::from_secs(2);

/// A step of a request that is in progress.
pub(crate) type Pending<'a, T> = BoxFuture<'a, Result<T, Error>>;

/// The steps that only an AWS mock needs. A request reaches the `mock` module in no other way.
pub(crate) trait Mock: Send + Sync {
    /// Serves a request for a service other than S3. `head` is the normalized form of `raw`.
    fn serve<'a>(
        &'a self,
        cx: &'a mut RequestContext,
        raw: &'a Parts,
        head: &'a Parts,
        signature: PendingSignature,
        body: &'a mut ClientBody,
    ) -> Pending<'a, Response>;

    /// Looks up the missing condition keys of resources outside S3.
    fn supply_keys<'a>(&self, gateway: &'a Gateway, missing: MissingKeys<'a>) -> Pending<'a, ()>;

    /// Fails unless an authorized S3 request may use the KMS keys of the objects that it reads and
    /// writes. `client` is `None` if it is anonymous.
    fn check_object_keys<'a>(
        &'a self,
        cx: &'a mut RequestContext,
        client: Option<(&'a Signature, &'a Signer)>,
        forward: &'a mut Forward,
    ) -> Pending<'a, ()>;

    /// Remembers the KMS key of a multipart upload that has just been created.
    fn note_upload(&self, forward: &Forward, created: &http::Response<Bytes>);

    /// Executes an authorized `PutBucketNotificationConfiguration` request for a bucket of the
    /// account `owner`. `is_owner` is true if the client is in that account.
    fn put_notifications<'a>(
        &self,
        cx: &'a mut RequestContext,
        forward: &'a Forward,
        owner: &'a str,
        is_owner: bool,
    ) -> Pending<'a, http::Response<Bytes>>;
}

/// The state that all requests share.
pub(crate) struct Gateway {
    pub(crate) config: Config,
    /// The address that clients use.
    pub(crate) url: Uri,
    pub(crate) nodes: Nodes,
    pub(crate) relay: RelayClient,
    pub(crate) upstream: Upstream,
    pub(crate) store: Store,
    pub(crate) namespace: Namespace,
    pub(crate) locks: Locks,
    pub(crate) bucket_lookups: BucketLookups,
    /// `None` for a store that serves only S3.
    pub(crate) mock: Option<Box<dyn Mock>>,
    pub(crate) cors: CorsLookups,
    pub(crate) verified_parts: Mutex<VerifiedParts>,
    pub(crate) condition_keys: ConditionKeys,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) access_log: AccessLog,
    pub(crate) limits: Limits,
    /// Has a receiver for each request in progress, even if its client has disconnected.
    pub(crate) requests: watch::Sender<()>,
}

impl Gateway {
    /// Returns the mock if it is moto. No other upstream connects its S3 to its other services.
    pub(crate) fn moto(&self) -> Option<&dyn Mock> {
        self.mock.as_deref().filter(|_| self.upstream.profile == Profile::Moto)
    }

    /// Makes a strong read of a bucket that a node's view lacks. Any valid key can cause one
    /// without a permission, so the reads of a tenant take turns.
    pub(crate) async fn find_unknown_bucket(
        &self,
        signer: &Signer,
        arn: &str,
    ) -> Result<Option<Resource>, Error> {
        let (lock, read) =
            (tenant_lock("unknown bucket", tenancy_of(signer)), self.nodes.resource(arn, true));
        self.locks.run(&lock, UNKNOWN_BUCKET_WAIT.get(), read).await.ok_or_else(overloaded)?
    }

    /// Fails unless a registered bucket may be used through this gateway's upstream. A decision
    /// includes this check for the view that it was made on.
    pub(crate) async fn check_store(&self, bucket: &Resource) -> Result<(), Error> {
        self.store.check(&self.upstream, &binding_of(bucket)).await
    }

    /// Returns the scheme, host and port of the URLs in responses to `peer`.
    pub(crate) fn origin(&self, peer: &PeerIdentity) -> String {
        let url = self.config.http_url.as_ref().filter(|_| !peer.is_secure()).unwrap_or(&self.url);
        let authority = url.authority().map_or("", Authority::as_str);
        format!("{}://{authority}", url.scheme_str().unwrap_or_default())
    }

    /// Returns the scheme, host and port that a client sent a validated S3 request to.
    pub(crate) fn client_origin(&self, peer: &PeerIdentity, head: &Parts) -> String {
        let origin = self.origin(peer);
        let header = head.headers.get(HOST).and_then(|host| host.to_str().ok());
        let Some(host) = header.or(head.uri.authority().map(Authority::as_str)) else {
            return origin;
        };
        // Only the configured URL shows that a proxy which is not trusted terminates TLS.
        let is_secure =
            peer.is_secure() || (origin.starts_with("https:") && !peer.is_plaintext_behind_proxy());
        format!("{}://{host}", if is_secure { "https" } else { "http" })
    }
}

/// Returns the key under which limits count a client's work, or `None` if an ID is malformed.
pub(crate) fn tenancy_of(signer: &Signer) -> Option<Tenancy> {
    let (account, sponsor) = (signer.account_id.parse().ok()?, &signer.sponsor_account_id);
    let sponsor = if sponsor.is_empty() { account } else { sponsor.parse().ok()? };
    Some(Tenancy { account, sponsor, is_operator: signer.operator_account })
}

/// Returns the name of a lock that lets a sponsor, and all its members together, do one piece of
/// `work` at a time. Anonymous clients share a lock.
pub(crate) fn tenant_lock(work: &str, tenancy: Option<Tenancy>) -> String {
    format!("{work} {:?}", tenancy.map(Tenancy::part))
}

/// Returns whether `text` has the form of an ID, so that a misplaced secret is not logged.
pub(crate) fn is_access_key_id(text: &str) -> bool {
    (16..=32).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit())
}

/// The state of one request.
pub(crate) struct RequestContext {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) peer: PeerIdentity,
    /// The request's slot in the memory budget.
    pub(crate) slot: Arc<Slot>,
    /// True once the request may have begun a change. An eviction no longer cancels it then.
    pub(crate) must_finish: Arc<AtomicBool>,
    /// True for an S3 request whose method cannot change anything.
    pub(crate) is_read_only: bool,
    /// The client's tenant, once a node has verified the signature.
    pub(crate) tenancy: Option<Tenancy>,
    pub(crate) user_agent: Option<String>,
    pub(crate) referer: Option<String>,
    /// The value of `aws:RequestedRegion`, or `None` if it is the region of the signature.
    pub(crate) region: Option<String>,
    /// The access log record, which also has the request ID. A handler sets `operation` before it
    /// asks for a decision, and [`decide`](crate::authorize::decide) adds the principal, the
    /// permissions and the outcome.
    pub(crate) record: Record,
    /// The content of a change to a resource's configuration, for the audit log.
    pub(crate) document: String,
    /// True once a node has allowed the request.
    pub(crate) is_allowed: bool,
    /// For an upload, the required permissions that policies have allowed so far, with the
    /// condition keys of those decisions.
    pub(crate) upload_permissions: Option<Vec<Permission>>,
    /// The request as it was received, if it can change the registry. Each decision updates it.
    pub(crate) signed: Option<SignedRequest>,
    /// The argument of [`Self::require_development`], or empty.
    pub(crate) development_feature: String,
}

impl RequestContext {
    /// Makes nodes reject the request unless the cluster is in development mode. Call it before the
    /// request is decided. `feature` starts the error message.
    pub(crate) fn require_development(&mut self, feature: impl Into<String>) {
        self.development_feature = feature.into();
    }

    /// Logs the access key of a form or a Version 2 URL.
    pub(crate) fn note_access_key(&mut self, signature: Option<&Signature>) {
        let id = signature.map(|signature| signature.credential.access_key_id.as_str());
        self.record.access_key_id = id.filter(|id| is_access_key_id(id)).map(str::to_owned);
    }

    /// Keeps the request, which a node needs before it changes the registry. Call it before the
    /// request is decided.
    pub(crate) fn keep(&mut self, raw: &Parts, body: Bytes) {
        let headers = raw.headers.iter().map(|(name, value)| Header {
            name: name.to_string(),
            value: Bytes::copy_from_slice(value.as_bytes()),
        });
        self.signed = Some(SignedRequest {
            method: raw.method.to_string(),
            target: raw.uri.to_string(),
            headers: headers.collect(),
            body,
            domains: self.gateway.config.domains.clone(),
            ..SignedRequest::default()
        });
    }
}
