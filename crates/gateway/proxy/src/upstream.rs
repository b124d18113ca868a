//! The HTTP client for the upstream. It signs requests and never follows a redirect.

mod check;
mod connection;
mod probe;
mod profile_file;
mod response;

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::{
    HeaderMap, Method, Request, Uri,
    uri::{Authority, Scheme},
};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::{
    client::legacy::{Client, ResponseFuture},
    rt::{TokioExecutor, TokioTimer},
};
use rustls::{ClientConfig, RootCertStore};
use tidegate_authn::{Secret, sigv4::LastSigningKey};
use tidegate_base::Timeout;
use tidegate_gateway_protocol::{
    Error, ErrorKind, UpstreamBody,
    s3::{Profile, bucket},
    signature::{Destination, UpstreamKey},
};
use tidegate_net::{
    log_throttle::LogThrottle,
    tls::{FileKind, Reloadable, Reloader, TlsError, system_roots},
};

use crate::{
    StartError, UpstreamConfig,
    body::{self, Body, Response},
    clock::now,
    telemetry::Metrics,
};
pub use check::UpstreamCheck;
use connection::{Connector, TimedConnector};
pub(crate) use response::element;

/// Maximum size of a response that is buffered.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// Time to connect, including name resolution and the TLS handshake.
const CONNECT_TIMEOUT: Timeout = Timeout::from_secs(10);
/// Shorter than the keep-alive timeout of common servers, so that the gateway closes first.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// Time until the response to `GET` or `HEAD` starts.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Time until any other response starts. Copies and Lambda invocations can take minutes.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_mins(15);
const DEFAULT_REGION: &str = "us-east-1";

/// A pooled HTTP/1.1 client.
pub(crate) type HttpClient = Client<TimedConnector, Body>;

/// Returns a client for HTTP and HTTPS that trusts the CAs in the file `ca`, or else the system's.
/// A change of the file replaces the client, and with it all pooled connections.
pub(crate) fn http_client(
    ca: Option<&Path>,
    connect_timeout: Duration,
    reloader: &Reloader,
) -> Result<Reloadable<HttpClient>, TlsError> {
    let build = move |roots| trusting(roots, connect_timeout);
    match ca {
        Some(path) => {
            reloader.load([(FileKind::ExternalCas, path)], move |[ca]| build(ca.roots()?))
        }
        None => build(system_roots()).map(Reloadable::fixed),
    }
}

fn trusting(roots: RootCertStore, connect_timeout: Duration) -> Result<HttpClient, TlsError> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(TlsError::invalid)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let tcp = tidegate_dial::Connector { timeout: connect_timeout };
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(tls)
        .https_or_http()
        .enable_http1()
        .wrap_connector(Connector(tcp));
    Ok(Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(POOL_IDLE_TIMEOUT)
        .http1_max_buf_size(body::UPSTREAM_BUFFER_BYTES)
        .build(TimedConnector(connector, connect_timeout)))
}

/// The service behind the gateway.
pub(crate) struct Upstream {
    /// The configured or detected kind.
    pub(crate) profile: Profile,
    /// The region that the upstream's S3 expects.
    pub(crate) region: String,
    scheme: Scheme,
    authority: Authority,
    key: UpstreamKey,
    signing_key: LastSigningKey,
    headers: HeaderMap,
    client: Reloadable<HttpClient>,
    metrics: Arc<Metrics>,
    failure_log: LogThrottle,
}

impl Upstream {
    /// Detects the settings that are not configured, and checks that the upstream accepts the key.
    pub(crate) async fn connect(
        config: &UpstreamConfig,
        metrics: Arc<Metrics>,
        reloader: &Reloader,
    ) -> Result<Self, StartError> {
        let mut upstream = Self::new(config, metrics, reloader)?;
        upstream.probe(config).await?;
        if let Some(path) = &config.profile {
            Box::pin(upstream.apply_profile(path)).await?;
        }
        Ok(upstream)
    }

    fn new(
        config: &UpstreamConfig,
        metrics: Arc<Metrics>,
        reloader: &Reloader,
    ) -> Result<Self, StartError> {
        let (scheme, authority) = crate::config::split_url(&config.url, "the upstream")?;
        let placeholder = || UpstreamKey {
            access_key_id: "tidegate-gateway".into(),
            secret: Secret::new("unused".into()),
            session_token: None,
        };
        Ok(Self {
            profile: config.kind.unwrap_or(Profile::UNPROBED),
            region: config.region.clone().unwrap_or_else(|| DEFAULT_REGION.into()),
            scheme,
            authority,
            key: config.key.clone().unwrap_or_else(placeholder),
            signing_key: LastSigningKey::default(),
            headers: config.headers.clone(),
            client: http_client(config.ca.as_deref(), CONNECT_TIMEOUT.get(), reloader)?,
            metrics,
            failure_log: LogThrottle::default(),
        })
    }

    /// Returns the destination of S3 requests.
    pub(crate) fn s3(&self) -> Destination<'_> {
        Destination { host: self.authority.as_str(), region: &self.region, service: "s3" }
    }

    /// Returns the ID of the key that signs requests.
    pub(crate) fn key_id(&self) -> &str {
        &self.key.access_key_id
    }

    /// Returns whether the upstream lets an unsigned request list or read a bucket.
    pub(crate) async fn allows_anonymous_reads(&self, bucket: &str) -> Result<bool, Error> {
        for target in [format!("/{bucket}?max-keys=1"), format!("/{bucket}/.tidegate-probe")] {
            let mut request = Request::new(body::full(Bytes::new()));
            *request.uri_mut() = self.uri(&target).map_err(|error| self.failed(&error))?;
            let response = tokio::time::timeout(READ_TIMEOUT, self.exchange(request)).await;
            let response = response.map_err(|error| self.failed(&error))?;
            let status = response.map_err(|error| self.failed(&error))?.status();
            if matches!(status.as_u16(), 200 | 404) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Signs and sends a request whose body is in memory. The response is streamed, and has only
    /// headers that a client may see.
    ///
    /// # Errors
    ///
    /// Fails if the upstream does not respond, or rejects the gateway's own key.
    pub(crate) async fn send_to(
        &self,
        request: Request<impl Into<UpstreamBody>>,
        destination: Destination<'_>,
    ) -> Result<Response, Error> {
        let request = self.sign(request, destination)?;
        let UpstreamBody::Full(bytes) = request.body().clone() else {
            return Err(Error::new(ErrorKind::InvalidRequest, "The request has no body to send"));
        };
        let attempt = || request.clone().map(|_| body::full(bytes.clone()));
        let is_read = [Method::GET, Method::HEAD].contains(request.method());
        let exchange = async {
            match self.exchange(attempt()).await {
                // The upstream may have closed a pooled connection while the request was sent.
                Err(error) if is_read && !error.is_connect() => self.exchange(attempt()).await,
                result => result,
            }
        };
        let timeout = if is_read { READ_TIMEOUT } else { WRITE_TIMEOUT };
        let response = tokio::time::timeout(timeout, exchange).await;
        let response = response.map_err(|error| self.failed(&error))?;
        self.accept(&request, response.map_err(|error| self.failed(&error))?).await
    }

    /// Like [`Self::send_to`], but reads the whole response.
    pub(crate) async fn fetch_from(
        &self,
        request: Request<impl Into<UpstreamBody>>,
        destination: Destination<'_>,
    ) -> Result<http::Response<Bytes>, Error> {
        // Boxed, because the common requests contain this future but do not run it.
        self.collect(Box::pin(self.send_to(request, destination)).await?).await
    }

    /// Like [`Self::send_to`], for the upstream's S3.
    pub(crate) fn send(
        &self,
        request: Request<impl Into<UpstreamBody>>,
    ) -> impl Future<Output = Result<Response, Error>> {
        self.send_to(request, self.s3())
    }

    /// Like [`Self::fetch_from`], for the upstream's S3.
    pub(crate) fn fetch(
        &self,
        request: Request<impl Into<UpstreamBody>>,
    ) -> impl Future<Output = Result<http::Response<Bytes>, Error>> {
        self.fetch_from(request, self.s3())
    }

    /// Returns whether the upstream has the bucket `name`.
    pub(crate) async fn has_bucket(&self, name: &str) -> Result<bool, Error> {
        bucket::exists(self.fetch(bucket::head_request(name)?).await?.status())
    }

    /// Signs and sends an S3 request with a streamed body. The caller must limit the time.
    pub(crate) async fn upload(
        &self,
        request: Request<UpstreamBody>,
        body: Body,
    ) -> Result<Response, Error> {
        let request = self.sign(request, self.s3())?;
        let response = self.exchange(request.clone().map(|_| body)).await;
        self.accept(&request, response.map_err(|error| self.failed(&error))?).await
    }

    /// Reads a response of the upstream into memory. That of a real store must not be an object.
    pub(crate) async fn collect(&self, response: Response) -> Result<http::Response<Bytes>, Error> {
        let (head, body) = response.into_parts();
        match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
            Ok(body) => {
                Ok(http::Response::from_parts(head, self.profile.repair_xml(body.to_bytes())))
            }
            Err(error) => Err(self.failed(&*error)),
        }
    }

    /// Logs a failed exchange, and returns an error that does not describe the upstream.
    pub(crate) fn failed(&self, error: &dyn std::error::Error) -> Error {
        self.metrics.upstream_failures.inc();
        if self.failure_log.is_due() {
            tracing::error!(error = describe(error), "a request to the upstream failed");
        }
        Error::new(ErrorKind::Unavailable, "The upstream service is unavailable. Please try again.")
    }

    fn sign(
        &self,
        request: Request<impl Into<UpstreamBody>>,
        destination: Destination<'_>,
    ) -> Result<Request<UpstreamBody>, Error> {
        let mut request = self.key.sign(request, destination, now(), &self.signing_key)?;
        let target = request.uri().path_and_query().map_or("/", |target| target.as_str());
        *request.uri_mut() = self.uri(target).map_err(|error| self.failed(&error))?;
        Ok(request)
    }

    fn uri(&self, target: &str) -> Result<Uri, http::Error> {
        let uri = Uri::builder().scheme(self.scheme.clone()).authority(self.authority.clone());
        uri.path_and_query(target).build()
    }

    /// Adds the configured headers to a request, and sends it.
    fn start(&self, mut request: Request<Body>) -> ResponseFuture {
        for (name, value) in &self.headers {
            request.headers_mut().insert(name, value.clone());
        }
        self.client.get().request(request)
    }

    async fn exchange(
        &self,
        request: Request<Body>,
    ) -> Result<http::Response<Incoming>, hyper_util::client::legacy::Error> {
        let start = Instant::now();
        let response = self.start(request).await;
        self.metrics.upstream_duration.observe(start.elapsed().as_secs_f64());
        response
    }
}

/// Formats an error with all its causes.
fn describe(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", describe(source)),
        None => error.to_string(),
    }
}
