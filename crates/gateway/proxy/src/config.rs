//! The settings of a gateway, and the errors that prevent it from starting.

use std::{fmt, io, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use http::{
    Uri,
    uri::{Authority, Scheme},
};
use serde_json::json;
use tidegate_base::{AccountId, ArnRef};
use tidegate_client::{Credentials, Members};
pub(crate) use tidegate_gateway_protocol::registry::PARTITION;
use tidegate_gateway_protocol::{
    access_log::Record,
    registry::domain_arn,
    s3::{IgnorableHeader, Profile},
    signature::UpstreamKey,
};
use tidegate_mock_protocol::services::Services;
use tidegate_net::{forwarded::HttpProxies, proxy_protocol::TrustedProxies};

use crate::{delayed_iam::DelayedIam, test_suite_cluster::TestSuite};

/// The default of [`Config::connections_max`].
pub const CLIENT_CONNECTIONS_MAX: usize = 4_096;
/// The actions that every gateway's own user needs. `tidegate:AdoptResource` and
/// `tidegate:BypassClientSignature` must not be among them.
const REQUIRED_ACTIONS: [&str; 14] = [
    "tidegate:ActivateResource",
    "tidegate:AuthorizeSignedRequest",
    "tidegate:ClaimResource",
    "tidegate:ConfirmResourceClaim",
    "tidegate:DeleteResourcePolicy",
    "tidegate:GetResource",
    "tidegate:ListResources",
    "tidegate:PutCorsConfiguration",
    "tidegate:PutPublicAccessBlock",
    "tidegate:PutResourcePolicy",
    "tidegate:RelayRequest",
    "tidegate:ReleaseResource",
    "tidegate:VerifySignatures",
    "tidegate:WaitForPropagation",
];

/// Returns the actions that a gateway with these settings needs, grouped by resource.
pub(crate) fn required_permissions(
    domains: &[String],
    is_audit_only: bool,
) -> Vec<(Vec<&'static str>, String)> {
    let mut actions = REQUIRED_ACTIONS.to_vec();
    actions.extend(is_audit_only.then_some("tidegate:OverrideDenials"));
    let domains = domains.iter().map(|name| (vec!["tidegate:ServeDomain"], domain_arn(name)));
    std::iter::once((actions, "*".to_owned())).chain(domains).collect()
}

/// Returns the IAM policy, as indented JSON, for the user of a gateway that has these
/// [`Config::domains`] and this [`Config::audit_only`].
pub fn required_policy(domains: &[String], is_audit_only: bool) -> String {
    let allow =
        |(actions, resource)| json!({"Effect": "Allow", "Action": actions, "Resource": resource});
    let statements: Vec<_> =
        required_permissions(domains, is_audit_only).into_iter().map(allow).collect();
    format!("{:#}", json!({"Version": "2012-10-17", "Statement": statements}))
}

/// The settings of a gateway.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the settings are independent")]
pub struct Config {
    /// The nodes that decide requests.
    pub cluster: ClusterConfig,
    /// The gRPC address of the only node that takes registry writes. Defaults to the node that
    /// decides requests.
    pub write_address: Option<String>,
    /// The service that executes requests.
    pub upstream: UpstreamConfig,
    /// The addresses that serve clients. There must be at least one.
    pub listeners: Vec<ListenerConfig>,
    /// The load balancers that send a PROXY protocol header.
    pub trusted_proxies: TrustedProxies,
    /// The HTTP proxies that report a client's address and scheme in headers.
    pub http_proxies: HttpProxies,
    /// The address that clients use. Defaults to that of the first listener.
    pub url: Option<Uri>,
    /// The address that clients without TLS use, if it differs from `url`.
    pub http_url: Option<Uri>,
    /// The host names whose subdomains are S3 buckets.
    pub domains: Vec<String>,
    /// The origin of a console on the same machine, whose sessions must be protected.
    pub console_url: Option<Uri>,
    /// The gateway's region, and the only one that S3 requests may be signed for. By default, the
    /// gateway is in the upstream's region, and accepts signatures for any.
    pub s3_region: Option<String>,
    /// Accept and ignore the S3 ACLs that would grant access, instead of rejecting them.
    pub ignore_acls: bool,
    /// The S3 headers that are dropped, instead of rejected, where the upstream lacks them.
    pub ignored_headers: Vec<IgnorableHeader>,
    /// Show a caller without `s3:ListAllMyBuckets` its account's buckets that it can list.
    pub list_accessible_buckets: bool,
    /// The services other than S3 that are forwarded.
    pub services: Services,
    /// The Python interpreter that expands SAM templates. Only `tidegate dev` sets it.
    pub sam_python: Option<PathBuf>,
    /// Forward requests that only a policy denies.
    pub audit_only: bool,
    /// Accept Signature Version 2 in presigned S3 URLs and browser uploads.
    pub allow_signature_v2: bool,
    /// The maximum age of the state that a decision is based on.
    pub max_staleness: Option<Duration>,
    /// The number of client connections, which also determines the memory budget.
    pub connections_max: usize,
    /// The destination of the access log.
    pub access_log: AccessLogTarget,
    /// The address of `/healthz`, `/readyz` and `/metrics`.
    pub admin_listen: Option<SocketAddr>,
    /// Set only by a development cluster.
    pub delayed_iam: Option<Arc<dyn DelayedIam>>,
    /// Set only by `tidegate dev run --as`.
    pub test_suite: Option<Arc<dyn TestSuite>>,
}

impl Config {
    /// Returns settings that enforce policies for the default services and log to standard output.
    pub fn new(
        cluster: ClusterConfig,
        upstream: UpstreamConfig,
        listeners: Vec<ListenerConfig>,
    ) -> Self {
        Self {
            cluster,
            upstream,
            listeners,
            trusted_proxies: TrustedProxies::default(),
            http_proxies: HttpProxies::default(),
            url: None,
            http_url: None,
            write_address: None,
            domains: Vec::new(),
            console_url: None,
            s3_region: None,
            ignore_acls: false,
            ignored_headers: Vec::new(),
            list_accessible_buckets: false,
            services: Services::default(),
            sam_python: None,
            audit_only: false,
            allow_signature_v2: false,
            max_staleness: None,
            connections_max: CLIENT_CONNECTIONS_MAX,
            access_log: AccessLogTarget::Stdout,
            admin_listen: None,
            delayed_iam: None,
            test_suite: None,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), StartError> {
        let invalid = |message: String| Err(StartError::Config(message));
        if self.listeners.is_empty() {
            return invalid("the gateway needs at least one listener".into());
        }
        split_url(&self.upstream.url, "the upstream")?;
        let mut urls = self.url.iter().chain(&self.http_url);
        urls.try_for_each(|url| split_url(url, "the gateway").map(drop))?;
        let is_name = |text: &str| {
            let is_allowed = |b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
            !text.is_empty() && text.bytes().all(is_allowed)
        };
        if let Some(domain) = self.domains.iter().find(|name| !name.split('.').all(is_name)) {
            return invalid(format!(
                "invalid domain `{domain}`: use a lowercase host name without a scheme or port"
            ));
        }
        let mut regions = self.s3_region.iter().chain(&self.upstream.region);
        if let Some(region) = regions.find(|region| !is_name(region)) {
            return invalid(format!("invalid region `{region}`"));
        }
        if let Some(account) = &self.upstream.account
            && account.parse::<AccountId>().is_err()
        {
            return invalid(format!("invalid account ID `{account}`: it must have 12 digits"));
        }
        if self.connections_max == 0 {
            return invalid("the maximum number of connections must be greater than zero".into());
        }
        if self.max_staleness.is_some_and(|bound| bound.is_zero()) {
            return invalid("the maximum staleness must be greater than zero".into());
        }
        Ok(())
    }
}

/// Splits the URL of `subject`, which must have only a scheme, a host and a port.
pub(crate) fn split_url(url: &Uri, subject: &str) -> Result<(Scheme, Authority), StartError> {
    let scheme = url.scheme().filter(|scheme| [Scheme::HTTP, Scheme::HTTPS].contains(scheme));
    let authority = url.authority().filter(|authority| !authority.as_str().contains('@'));
    match (scheme, authority, url.path(), url.query()) {
        (Some(scheme), Some(authority), "" | "/", None) => Ok((scheme.clone(), authority.clone())),
        // The URL is not quoted, because it could contain a password.
        _ => Err(StartError::Config(format!(
            "the URL of {subject} must be `http://HOST[:PORT]` or `https://HOST[:PORT]`"
        ))),
    }
}

/// The connection to a cluster.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The nodes at startup. Unless they are pinned, a server follows the cluster's membership.
    pub members: Members,
    /// The file of the CAs that issue the nodes' certificates. Defaults to the system's CAs.
    pub ca: Option<PathBuf>,
    /// The key of a user in the operator account that has the [`required_policy`].
    pub credentials: Credentials,
}

/// The connection to the upstream.
#[derive(Clone, Debug)]
pub struct UpstreamConfig {
    /// The scheme, host and port.
    pub url: Uri,
    /// The kind of upstream. It is detected by default.
    pub kind: Option<Profile>,
    /// The file from a [`Probe`](crate::Probe). It applies only to an unrecognized store.
    pub profile: Option<PathBuf>,
    /// The region that the upstream's S3 expects. It is detected by default.
    pub region: Option<String>,
    /// The file of CAs for HTTPS. Defaults to those of the operating system.
    pub ca: Option<PathBuf>,
    /// The upstream's key. Only moto works without one.
    pub key: Option<UpstreamKey>,
    /// The only account that may use services other than S3, unless the upstream is moto.
    pub account: Option<String>,
    /// Headers to add to every request, such as the secret of the moto that `tidegate dev` starts.
    pub headers: http::HeaderMap,
}

impl UpstreamConfig {
    /// Returns settings that detect the kind and region, and have no key.
    pub fn new(url: Uri) -> Self {
        Self {
            url,
            kind: None,
            profile: None,
            region: None,
            ca: None,
            key: None,
            account: None,
            headers: http::HeaderMap::new(),
        }
    }
}

/// An address that serves clients.
#[derive(Clone, Debug)]
pub struct ListenerConfig {
    /// The address to bind. Port 0 selects a free port.
    pub address: SocketAddr,
    /// The certificate for HTTPS, or `None` for plain HTTP.
    pub tls: Option<TlsIdentity>,
}

/// A certificate chain and its private key.
#[derive(Clone, Debug)]
pub enum TlsIdentity {
    /// PEM files, which are reloaded when they change.
    Files {
        /// The certificate chain.
        certificate: PathBuf,
        /// The private key.
        key: PathBuf,
    },
    /// A source that chooses them for each connection.
    Resolver(Arc<dyn rustls::server::ResolvesServerCert>),
}

/// The destination of the access log.
#[derive(Clone, Debug)]
pub enum AccessLogTarget {
    /// Standard output.
    Stdout,
    /// A file, which is appended to. [`Server::reload`](crate::Server::reload) opens it again.
    File(PathBuf),
    /// A function in the same process.
    Sink(RecordSink),
}

/// A function that receives each record before the response is complete, and so must be fast.
#[derive(Clone)]
pub struct RecordSink(pub(crate) Arc<dyn Fn(Record) + Send + Sync>);

impl RecordSink {
    /// Wraps `write`.
    pub fn new(write: impl Fn(Record) + Send + Sync + 'static) -> Self {
        Self(Arc::new(write))
    }
}

impl fmt::Debug for RecordSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RecordSink")
    }
}

/// An error that prevents a gateway from starting or from reloading its files.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A certificate, key or CA is unusable.
    #[error(transparent)]
    Tls(#[from] tidegate_net::tls::TlsError),
    /// A setting is invalid.
    #[error("{0}")]
    Config(String),
    /// A file or an address cannot be used.
    #[error("failed to {action}")]
    Io {
        /// The attempted action, such as `listen on 127.0.0.1:7480`.
        action: String,
        /// The cause.
        source: io::Error,
    },
    /// The cluster rejects the gateway's key, or the key lacks a permission.
    #[error(
        "the gateway's access key cannot be used: {0}. Use the key of a user in the operator \
         account that has the policy from `tidegate gateway policy`, with the same --domain and \
         --audit-only options"
    )]
    Credentials(String),
    /// The upstream is unreachable or rejects the gateway's key.
    #[error("{0}")]
    Upstream(String),
}

/// Returns the ARN of a bucket.
pub(crate) fn s3_arn(name: &str) -> String {
    format!("arn:{PARTITION}:s3:::{name}")
}

/// Returns the name in a bucket's ARN. Text that is not an ARN is returned unchanged.
pub(crate) fn bucket_name(arn: &str) -> &str {
    ArnRef::parse(arn).map_or(arn, |arn| arn.resource)
}
