//! Mutual TLS between nodes, TLS for clients, and the node identity in a certificate.
//!
//! All certificates, keys and CAs are reloaded by a [`Reloader`]. Certificates only authenticate
//! connections: nothing stored or replicated is signed with them.

mod client;
mod pem;
mod reload;
mod trust;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use rustls::{
    CertificateError, RootCertStore, ServerConfig,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, ServerName},
    server::{ClientHello, ParsedCertificate, ResolvesServerCert},
    sign::{CertifiedKey, SingleCertAndKey},
};
use serde::{Deserialize, Serialize};
use tidegate_replica::NodeId;
use tokio_rustls::TlsAcceptor;

use crate::{log_throttle::LogThrottle, platform::BoxedIo};
pub use client::GrpcConnector;
pub use pem::PemFile;
pub use reload::{FileKind, ReloadStatus, Reloadable, Reloader};
pub use trust::system_roots;
use trust::{Role, Trust};

/// Paths of a node's PEM files: the `[tls]` section of its configuration.
#[derive(Clone, Debug, Default, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// The cluster's certificate authorities.
    pub ca: PathBuf,
    /// This node's certificate, with the DNS name `n<node>.<cluster>.tidegate`.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// The certificate for clients of the gRPC and AWS ports that ask for one of its DNS names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<PathBuf>,
    /// The private key of `client_certificate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_key: Option<PathBuf>,
}

/// An unusable certificate, key or CA.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl TlsError {
    /// Wraps an error from building a TLS configuration.
    pub fn invalid(error: impl std::fmt::Display) -> Self {
        Self(format!("invalid TLS configuration: {error}"))
    }
}

/// Returns the DNS name in the certificate of `node`.
pub fn node_name(cluster: &str, node: NodeId) -> String {
    format!("{node}.{cluster}.tidegate")
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// A node's certificate and CAs, which have been checked against each other.
struct Identity {
    key: Arc<CertifiedKey>,
    trust: Trust,
    peers: TlsAcceptor,
    /// The name of each CA, and whether it issued the certificate.
    cas: BTreeMap<String, bool>,
}

impl AsRef<Trust> for Identity {
    fn as_ref(&self) -> &Trust {
        &self.trust
    }
}

impl Identity {
    /// Applies every check that a peer would, so that a node never runs without being heard.
    fn new(files: &[PemFile; 3], cluster: &str, node: NodeId) -> Result<Self, TlsError> {
        let [ca, certificate, key] = files;
        let key = certificate.with_key(key)?;
        let name = node_name(cluster, node);
        if node_in_certificate(&key.cert, cluster) != Some(node) {
            return Err(certificate.error(format!(
                "is not the certificate of node {node}: it must name `{name}` and no other node, \
                 but its DNS names are [{}]",
                pem::dns_names(&key.cert).join(", ")
            )));
        }
        certificate.check_period()?;
        let trust = Trust::new(ca.roots()?, Some(Arc::clone(&key)))?;
        let server = Role::Server(ServerName::try_from(name).map_err(TlsError::invalid)?);
        for role in [server, Role::Client] {
            trust.verify(&key.cert, &role).map_err(|error| match error {
                rustls::Error::InvalidCertificate(
                    CertificateError::UnknownIssuer | CertificateError::BadSignature,
                ) => certificate.error(format!("was not issued by a CA in `{}`", ca.path())),
                error => certificate.error(format!("would be rejected by peers: {error}")),
            })?;
        }
        let mut peers = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(TlsError::invalid)?
            .with_client_cert_verifier(Arc::clone(&trust.clients))
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&key))));
        peers.alpn_protocols = vec![b"h2".to_vec()];
        let mut cas = BTreeMap::new();
        for ca in ca.certificates()? {
            let (name, mut only) = (pem::display_name(&ca), RootCertStore::empty());
            only.add(ca).map_err(TlsError::invalid)?;
            cas.insert(name, Trust::new(only, None)?.verify(&key.cert, &Role::Client).is_ok());
        }
        Ok(Self { key, trust, peers: TlsAcceptor::from(Arc::new(peers)), cas })
    }
}

/// Presents the client certificate for the names that it covers, and otherwise the node's. Clients
/// that use internal addresses and the cluster's CA are therefore not affected by it.
#[derive(Debug)]
struct ByServerName {
    node: Reloadable<Identity>,
    client: Option<Reloadable<Arc<CertifiedKey>>>,
}

impl ResolvesServerCert for ByServerName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let client = self.client.as_ref().map(|client| Arc::clone(&*client.get()));
        let client = client.filter(|key| hello.server_name().is_some_and(|n| covers(key, n)));
        Some(client.unwrap_or_else(|| Arc::clone(&self.node.get().key)))
    }
}

impl ResolvesServerCert for Reloadable<Arc<CertifiedKey>> {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&*self.get()))
    }
}

fn covers(key: &CertifiedKey, host: &str) -> bool {
    let parsed = key.cert.first().and_then(|leaf| ParsedCertificate::try_from(leaf).ok());
    let name = ServerName::try_from(host.trim_matches(['[', ']'])).ok();
    parsed
        .zip(name)
        .is_some_and(|(leaf, name)| rustls::client::verify_server_name(&leaf, &name).is_ok())
}

/// Returns whether a certificate is valid for `host`. Fails if it cannot be used with `key`.
pub fn is_valid_for_host(certificate: &Path, key: &Path, host: &str) -> Result<bool, TlsError> {
    let certified = PemFile::read(certificate)?.with_key(&PemFile::read(key)?)?;
    Ok(covers(&certified, host))
}

/// Returns an acceptor for clients without certificates that offers the ALPN `protocols`.
pub fn acceptor(
    certificate: Arc<dyn ResolvesServerCert>,
    protocols: &[&str],
) -> Result<TlsAcceptor, TlsError> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(TlsError::invalid)?
        .with_no_client_auth()
        .with_cert_resolver(certificate);
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(TlsAcceptor::from(Arc::new(config)))
}

fn load_client_certificate(
    config: &TlsFiles,
    reloader: &Reloader,
) -> Result<Option<Reloadable<Arc<CertifiedKey>>>, TlsError> {
    let files = match (&config.client_certificate, &config.client_key) {
        (Some(chain), Some(key)) => {
            [(FileKind::Chain("client"), chain.as_path()), (FileKind::Key, key.as_path())]
        }
        (None, None) => return Ok(None),
        _ => {
            let message = "tls.client_certificate and tls.client_key must be set together";
            return Err(TlsError(message.into()));
        }
    };
    let loaded = reloader.load(files, |[chain, key]| {
        let key = chain.with_key(key)?;
        if pem::dns_names(&key.cert).is_empty() {
            return Err(chain.error("has no DNS name, so no client could ask for it"));
        }
        Ok(key)
    });
    loaded.map(Some)
}

/// A node's TLS acceptors and connector.
#[derive(Clone)]
pub struct NodeTls {
    /// Accepts gRPC clients: HTTP/2 only.
    pub clients: TlsAcceptor,
    /// Accepts AWS clients and browsers: HTTP/2 or HTTP/1.1.
    pub aws: TlsAcceptor,
    /// Watches the files behind the acceptors and the connector.
    pub reloader: Arc<Reloader>,
    identity: Reloadable<Identity>,
    cluster: Arc<str>,
    rejection_log: Arc<LogThrottle>,
}

impl std::fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeTls").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

impl NodeTls {
    /// Loads the certificates, keys and CAs of `node`. `cluster` is the cluster's name.
    pub fn load(config: &TlsFiles, cluster: &str, node: NodeId) -> Result<Self, TlsError> {
        let (reloader, name) = (Arc::new(Reloader::default()), cluster.to_owned());
        let files = [
            (FileKind::ClusterCas, config.ca.as_path()),
            (FileKind::Chain("node"), config.certificate.as_path()),
            (FileKind::Key, config.key.as_path()),
        ];
        let identity = reloader.load(files, move |files| Identity::new(files, &name, node))?;
        let client = load_client_certificate(config, &reloader)?;
        let resolver: Arc<dyn ResolvesServerCert> =
            Arc::new(ByServerName { node: identity.clone(), client });
        Ok(Self {
            clients: acceptor(Arc::clone(&resolver), &["h2"])?,
            aws: acceptor(resolver, &["h2", "http/1.1"])?,
            reloader,
            identity,
            cluster: cluster.into(),
            rejection_log: Arc::default(),
        })
    }

    /// Returns the name of each trusted CA, and whether it issued this node's certificate.
    pub fn trusted_cas(&self) -> BTreeMap<String, bool> {
        self.identity.get().cas.clone()
    }

    /// Replaces the certificate presented to browsers. It must be valid for `host`.
    pub fn with_console_certificate(
        self,
        certificate: &Path,
        key: &Path,
        host: &str,
    ) -> Result<Self, TlsError> {
        let files = [(FileKind::Chain("console"), certificate), (FileKind::Key, key)];
        let host = host.to_owned();
        let loaded = self.reloader.load(files, move |[chain, key]| {
            let key = chain.with_key(key).map_err(|e| {
                TlsError(format!("invalid console.certificate or console.key: {e}"))
            })?;
            if !covers(&key, &host) {
                return Err(chain.error(format!("is not valid for `{host}` in console.url")));
            }
            Ok(key)
        })?;
        Ok(Self { aws: acceptor(Arc::new(loaded), &["h2", "http/1.1"])?, ..self })
    }

    /// Accepts a peer's connection and returns the node named in its certificate. The stream fails
    /// once that certificate's CA is no longer trusted.
    pub async fn accept_peer(&self, io: BoxedIo) -> io::Result<(BoxedIo, NodeId)> {
        let identity = self.identity.get();
        let stream = identity.peers.accept(io).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let node = node_in_certificate(&chain, &self.cluster).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the certificate does not identify a node of this cluster",
            )
        })?;
        let io = Box::new(stream);
        Ok((trust::guard(io, &self.identity, &identity.trust, chain, Role::Client), node))
    }

    /// Performs the client handshake and verifies that the server is `node`. The stream fails once
    /// the server's CA is no longer trusted.
    pub async fn dial_peer(&self, io: BoxedIo, node: NodeId) -> io::Result<BoxedIo> {
        let name =
            ServerName::try_from(node_name(&self.cluster, node)).map_err(io::Error::other)?;
        let connected = trust::connect(&self.identity, name, io).await;
        let (io, chain) = connected.inspect_err(|error| {
            // Without this, nodes that reject each other look like a network partition.
            if let Some(rustls::Error::InvalidCertificate(reason)) = cause(error)
                && self.rejection_log.is_due()
            {
                tracing::warn!("rejected the certificate of node {node}: {reason}");
            }
        })?;
        // The server can send requests too, so its certificate must pass the test of a client's.
        if node_in_certificate(&chain, &self.cluster) != Some(node) {
            let message = format!("the certificate does not identify {node} alone");
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, message));
        }
        Ok(io)
    }
}

/// Returns the TLS error that failed a handshake, if it was not an I/O error.
pub(crate) fn cause(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Returns the node that the first certificate in `chain` names, unless it names several.
fn node_in_certificate(chain: &[CertificateDer<'_>], cluster: &str) -> Option<NodeId> {
    let (names, suffix) = (pem::dns_names(chain), format!(".{cluster}.tidegate"));
    let mut nodes = names
        .iter()
        .filter_map(|dns| dns.strip_suffix(&suffix)?.strip_prefix('n')?.parse().ok().map(NodeId));
    nodes.next().filter(|first| nodes.all(|other| other == *first))
}

#[cfg(test)]
mod tests;
