//! The outbound HTTP client: permitted addresses only, no redirects, bounded time and size.

use std::{
    io::{self, ErrorKind},
    net::SocketAddr,
    sync::Arc,
};

use http::{Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig,
    client::WebPkiServerVerifier,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, ServerName},
};
use tidegate_base::Timeout;
use tokio::sync::{OnceCell, Semaphore};
use tokio_rustls::TlsConnector;

use super::{
    address::{AddressClass, classify, is_loopback},
    proxy::{ProxyConfig, ProxyUrl},
    trust::ProviderVerifier,
};
use crate::{
    log_throttle::LogThrottle,
    platform::{BoxedIo, Platform},
    tls::{self, FileKind, Reloadable, Reloader, TlsError},
};

/// Time limit for a fetch, from name resolution to the last byte.
const FETCH_TIMEOUT: Timeout = Timeout::from_secs(5);
/// Maximum document size. The key sets of large providers are about 10 KB.
const DOCUMENT_BYTES_MAX: usize = 256 << 10;
/// Maximum concurrent fetches per node.
const FETCHES_MAX: usize = 32;

/// An error fetching a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    /// The URL is malformed, is not HTTPS, or contains user information.
    #[error("not a valid https URL")]
    Url,
    /// The host does not resolve to a permitted address. The message is the same for a private
    /// address and for a name that does not exist, so that it reveals no internal names.
    #[error(
        "the host does not resolve to a permitted address; a provider on a private network \
         requires the node setting `federation.private_providers`, or `tidegate serve \
         --private-providers`"
    )]
    Address,
    /// The connection failed or timed out.
    #[error("the identity provider is unreachable, directly or through the node's `proxy.url`")]
    Unreachable,
    /// The server's certificate failed verification.
    #[error(
        "the certificate is not signed by a trusted CA and matches no registered thumbprint; a \
         private CA requires its thumbprint, or the node setting `federation.ca`"
    )]
    Certificate,
    /// The response status is not 200.
    #[error("the identity provider returned a status other than 200")]
    Status,
    /// The document is malformed or too large.
    #[error("the document is malformed or too large")]
    Content,
    /// The fetch was rate limited.
    #[error("too many requests to the identity provider; retry later")]
    Throttled,
}

/// An HTTP client for hosts outside the cluster.
pub struct Fetcher {
    platform: Arc<dyn Platform>,
    allow_private: bool,
    cas: Reloadable<TrustedCas>,
    provider: Arc<CryptoProvider>,
    permits: Semaphore,
    proxy: ProxyConfig,
    proxy_log: LogThrottle,
}

/// The system's CAs and the configured ones.
#[derive(Default)]
struct TrustedCas {
    configured: Vec<CertificateDer<'static>>,
    /// Built lazily, because loading the system's CAs is slow.
    verifier: OnceCell<Option<Arc<WebPkiServerVerifier>>>,
}

impl core::fmt::Debug for Fetcher {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Fetcher").field("private", &self.allow_private).finish_non_exhaustive()
    }
}

/// The secret parts of a request to an identity provider.
#[derive(Default)]
pub struct Credentials {
    /// A URL-encoded body, which makes the request a POST.
    pub form: Option<String>,
    /// The value of the `Authorization` header.
    pub authorization: Option<String>,
}

impl core::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

struct Destination {
    host: String,
    port: u16,
    tls: bool,
    target: String,
}

fn parse_destination(url: &str, development: bool) -> Result<Destination, FetchError> {
    let uri: Uri = url.parse().map_err(|_| FetchError::Url)?;
    let authority = uri.authority().filter(|a| !a.as_str().contains('@')).ok_or(FetchError::Url)?;
    let host = authority.host().to_owned();
    let tls = match uri.scheme_str() {
        Some("https") => true,
        Some("http") if development && is_loopback(&host) => false,
        _ => return Err(FetchError::Url),
    };
    let port = authority.port_u16().unwrap_or(if tls { 443 } else { 80 });
    let target = uri.path_and_query().map_or("/", |t| t.as_str()).to_owned();
    Ok(Destination { host, port, tls, target })
}

impl Fetcher {
    /// Creates a fetcher that trusts the system's CAs and those in the PEM file `ca`. It connects
    /// to private networks only if `allow_private` is set.
    pub fn new(
        ca: Option<&std::path::Path>,
        allow_private: bool,
        platform: Arc<dyn Platform>,
        reloader: &Reloader,
    ) -> Result<Self, TlsError> {
        let cas = match ca {
            Some(path) => reloader.load([(FileKind::ExternalCas, path)], |[file]| {
                Ok(TrustedCas { configured: file.certificates()?, verifier: OnceCell::new() })
            })?,
            None => Reloadable::fixed(TrustedCas::default()),
        };
        Ok(Self {
            platform,
            allow_private,
            cas,
            provider: Arc::new(rustls::crypto::aws_lc_rs::default_provider()),
            permits: Semaphore::new(FETCHES_MAX),
            proxy: ProxyConfig::default(),
            proxy_log: LogThrottle::default(),
        })
    }

    /// Returns a fetcher that sends its HTTP requests as `proxy` says.
    #[must_use]
    pub fn with_proxy(self, proxy: &ProxyConfig) -> Self {
        Self { proxy: proxy.clone(), ..self }
    }

    /// Connects to a syslog sink. This never uses the proxy, which would hide whether the sink
    /// closed the connection cleanly. That is syslog's only acknowledgment.
    pub async fn dial(&self, url: &Uri) -> Result<BoxedIo, String> {
        self.connect_to_sink(url, &ProxyConfig::default()).await
    }

    /// Connects to a sink, using TLS unless the URL scheme is `http`. The error message is shown to
    /// the sink's owner.
    async fn connect_to_sink(&self, url: &Uri, proxy: &ProxyConfig) -> Result<BoxedIo, String> {
        let tls = url.scheme_str() != Some("http");
        let port = url.port_u16().unwrap_or(if tls { 443 } else { 80 });
        let destination = Destination {
            host: url.host().ok_or("the URL has no host")?.to_owned(),
            port,
            tls,
            target: String::new(),
        };
        self.connect(&destination, proxy, &[], false).await.map_err(|error| match error.kind() {
            ErrorKind::NotFound => "the host does not resolve to a permitted address".to_owned(),
            ErrorKind::InvalidData => {
                "the certificate is not signed by a trusted CA or does not match the host name"
                    .to_owned()
            }
            _ => format!("connection failed: {error}"),
        })
    }

    /// Sends one request to a sink. A redirect is a failure.
    pub async fn send(
        &self,
        url: &Uri,
        request: http::request::Builder,
        body: bytes::Bytes,
    ) -> Result<(), String> {
        let request = request.body(Full::new(body)).map_err(|e| e.to_string())?;
        let io = TokioIo::new(self.connect_to_sink(url, &self.proxy).await?);
        let (mut sender, connection) = http1::handshake(io).await.map_err(|e| e.to_string())?;
        // Dropping the set closes the connection when this function returns.
        let mut driver = tokio::task::JoinSet::new();
        driver.spawn(connection);
        let status = sender.send_request(request).await.map_err(|e| e.to_string())?.status();
        if status.is_success() { Ok(()) } else { Err(format!("the sink returned {status}")) }
    }

    /// Fetches a document. `thumbprints` identify additional trusted certificates.
    pub async fn get(
        &self,
        url: &str,
        thumbprints: &[String],
        development: bool,
    ) -> Result<Vec<u8>, FetchError> {
        let response = self.request(url, Credentials::default(), thumbprints, development).await?;
        if response.status() != StatusCode::OK {
            return Err(FetchError::Status);
        }
        Ok(response.into_body())
    }

    /// Like [`Self::get`], but sends `credentials`, and returns a response with any status.
    pub async fn request(
        &self,
        url: &str,
        credentials: Credentials,
        thumbprints: &[String],
        development: bool,
    ) -> Result<Response<Vec<u8>>, FetchError> {
        let destination = parse_destination(url, development)?;
        let Ok(_permit) = self.permits.try_acquire() else { return Err(FetchError::Throttled) };
        let fetch = self.get_from(&destination, credentials, thumbprints, development);
        tokio::time::timeout(FETCH_TIMEOUT.get(), fetch)
            .await
            .unwrap_or(Err(FetchError::Unreachable))
    }

    /// Resolves the host to its permitted addresses. Callers connect to these rather than to the
    /// name, which prevents DNS rebinding.
    async fn permitted_addresses(
        &self,
        destination: &Destination,
        development: bool,
    ) -> Vec<SocketAddr> {
        let host = destination.host.trim_start_matches('[').trim_end_matches(']');
        // The caller must not learn which internal names exist, so only the log has the cause.
        let all = self.platform.resolve(host, destination.port).await.unwrap_or_else(|error| {
            tracing::debug!(host, %error, "failed to resolve an external host");
            Vec::new()
        });
        let is_permitted = |address: &SocketAddr| match classify(address.ip()) {
            AddressClass::Public => true,
            AddressClass::Private => {
                self.allow_private || (development && address.ip().to_canonical().is_loopback())
            }
            AddressClass::Forbidden => false,
        };
        all.into_iter().filter(is_permitted).collect()
    }

    /// Connects to one of the host's permitted addresses, or lets the proxy resolve a listed name.
    /// The error's kind is `NotFound` if no address is permitted, and `InvalidData` if the
    /// certificate is not trusted.
    async fn connect(
        &self,
        destination: &Destination,
        proxy: &ProxyConfig,
        thumbprints: &[String],
        development: bool,
    ) -> io::Result<BoxedIo> {
        if let Some(proxy) = proxy.for_name(&destination.host) {
            let target = format!("{}:{}", destination.host, destination.port);
            return self.attempt(target, Some(proxy), destination, thumbprints).await;
        }
        let addresses = self.permitted_addresses(destination, development).await;
        tidegate_dial::race(addresses, |address| {
            let proxy = proxy.for_address(address.ip());
            self.attempt(address.to_string(), proxy, destination, thumbprints)
        })
        .await
    }

    /// Connects to `target` (`host:port`), and verifies that it is the destination.
    async fn attempt(
        &self,
        target: String,
        proxy: Option<&ProxyUrl>,
        destination: &Destination,
        thumbprints: &[String],
    ) -> io::Result<BoxedIo> {
        let io = match proxy {
            Some(proxy) => proxy.tunnel(&self.platform, &target).await.inspect_err(|error| {
                if self.proxy_log.is_due() {
                    let host = &destination.host;
                    tracing::warn!(?proxy, host, %target, %error, "failed to use `proxy.url`");
                }
            })?,
            None => self.platform.connect(&target).await?,
        };
        if !destination.tls {
            return Ok(io);
        }
        self.connect_tls(io, destination, thumbprints).await.map_err(|error| match error {
            FetchError::Certificate => io::Error::new(ErrorKind::InvalidData, error),
            _ => io::Error::other("TLS handshake failed"),
        })
    }

    async fn get_from(
        &self,
        destination: &Destination,
        credentials: Credentials,
        thumbprints: &[String],
        development: bool,
    ) -> Result<Response<Vec<u8>>, FetchError> {
        let io = self.connect(destination, &self.proxy, thumbprints, development).await;
        let io = io.map_err(|error| match error.kind() {
            ErrorKind::NotFound => FetchError::Address,
            ErrorKind::InvalidData => FetchError::Certificate,
            _ => FetchError::Unreachable,
        })?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(io)).await.map_err(|_| FetchError::Unreachable)?;
        // The task ends when the sender and the body are dropped.
        tokio::spawn(connection);
        let host = match (destination.tls, destination.port) {
            (true, 443) | (false, 80) => destination.host.clone(),
            (_, port) => format!("{}:{port}", destination.host),
        };
        let mut request = Request::get(&destination.target);
        if credentials.form.is_some() {
            request = request
                .method("POST")
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        }
        if let Some(authorization) = &credentials.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request
            .header(header::HOST, host)
            .header(header::ACCEPT, "application/json")
            .header(header::USER_AGENT, concat!("tidegate/", env!("CARGO_PKG_VERSION")))
            .body(Full::<bytes::Bytes>::from(credentials.form.unwrap_or_default()))
            .map_err(|_| FetchError::Url)?;
        let response = sender.send_request(request).await.map_err(|_| FetchError::Unreachable)?;
        let (head, body) = response.into_parts();
        match Limited::new(body, DOCUMENT_BYTES_MAX).collect().await {
            Ok(body) => Ok(Response::from_parts(head, body.to_bytes().to_vec())),
            Err(e) if e.is::<http_body_util::LengthLimitError>() => Err(FetchError::Content),
            Err(_) => Err(FetchError::Unreachable),
        }
    }

    async fn connect_tls(
        &self,
        io: BoxedIo,
        destination: &Destination,
        thumbprints: &[String],
    ) -> Result<BoxedIo, FetchError> {
        let cas = self.cas.get();
        let build = || async { self.build_ca_verifier(&cas) };
        let ca_verifier = cas.verifier.get_or_init(build).await.clone();
        let verifier = ProviderVerifier {
            provider: Arc::clone(&self.provider),
            ca_verifier,
            thumbprints: thumbprints.iter().map(|t| t.to_ascii_lowercase()).collect(),
        };
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_safe_default_protocol_versions()
            .map_err(|_| FetchError::Unreachable)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let bare = destination.host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = ServerName::try_from(bare).map_err(|_| FetchError::Url)?;
        match TlsConnector::from(Arc::new(config)).connect(name, io).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(e) => {
                let cause = e.get_ref().and_then(|e| e.downcast_ref::<rustls::Error>());
                Err(match cause {
                    Some(rustls::Error::InvalidCertificate(_)) => FetchError::Certificate,
                    _ => FetchError::Unreachable,
                })
            }
        }
    }

    /// Builds the verifier for the system's CAs and the configured ones.
    fn build_ca_verifier(&self, cas: &TrustedCas) -> Option<Arc<WebPkiServerVerifier>> {
        let mut roots = tls::system_roots();
        roots.add_parsable_certificates(cas.configured.iter().cloned());
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&self.provider))
            .build()
            .ok()
    }
}
