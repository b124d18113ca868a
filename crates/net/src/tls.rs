//! Mutual TLS between nodes, TLS for clients, and the node identity in a certificate.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    server::WebPkiClientVerifier,
    sign::{CertifiedKey, SingleCertAndKey},
};
use serde::{Deserialize, Serialize};
use tidegate_policy::UnixMillis;
use tidegate_replica::NodeId;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::{log_throttle::LogThrottle, platform::BoxedIo};

/// Paths of a node's PEM files: the `[tls]` section of its configuration.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// The cluster's certificate authority.
    pub ca: PathBuf,
    /// This node's certificate, with the DNS name `n<node>.<cluster>.tidegate`.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
}

/// A node's TLS acceptors and connector.
#[derive(Clone)]
pub struct NodeTls {
    /// Accepts gRPC clients: HTTP/2 only.
    pub clients: TlsAcceptor,
    /// Accepts AWS clients and browsers: HTTP/2 or HTTP/1.1.
    pub aws: TlsAcceptor,
    peers: TlsAcceptor,
    connector: TlsConnector,
    cluster: Arc<str>,
    rejection_log: Arc<LogThrottle>,
    /// The expiration of this node's certificate, and the earliest expiration among its trusted
    /// CAs.
    pub expires: (Option<UnixMillis>, Option<UnixMillis>),
}

impl std::fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeTls").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

/// An error loading a certificate or key.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A PEM file is unreadable or malformed.
    #[error("failed to read PEM file `{path}`")]
    Pem {
        /// The file's path.
        path: String,
        /// The underlying error.
        source: rustls::pki_types::pem::Error,
    },
    /// The console's certificate does not match the named setting.
    #[error("console.certificate does not match {0}")]
    Console(&'static str, #[source] rustls::Error),
    /// The certificates and key do not form a valid TLS configuration.
    #[error("invalid TLS certificates or key")]
    Invalid(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Reads all certificates in a PEM file.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let fail = |source| TlsError::Pem { path: path.display().to_string(), source };
    CertificateDer::pem_file_iter(path).map_err(fail)?.collect::<Result<_, _>>().map_err(fail)
}

/// Returns the DNS name in the certificate of `node`.
pub fn node_name(cluster: &str, node: NodeId) -> String {
    format!("{node}.{cluster}.tidegate")
}

impl NodeTls {
    /// Loads a node's certificate, key and CAs. `cluster` is the cluster's name.
    pub fn load(config: &TlsFiles, cluster: &str) -> Result<Self, TlsError> {
        let invalid = |e: Box<dyn std::error::Error + Send + Sync>| TlsError::Invalid(e);
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut roots = RootCertStore::empty();
        let ca_certificates = certificates(&config.ca)?;
        let ca_expiration = ca_certificates.iter().filter_map(expiration).min();
        for ca in ca_certificates {
            roots.add(ca).map_err(|e| invalid(e.into()))?;
        }
        let roots = Arc::new(roots);
        let chain = certificates(&config.certificate)?;
        let expires = (chain.first().and_then(expiration), ca_expiration);
        let key = PrivateKeyDer::from_pem_file(&config.key)
            .map_err(|source| TlsError::Pem { path: config.key.display().to_string(), source })?;
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
                .build()
                .map_err(|e| invalid(e.into()))?;
        let server = || {
            ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
        };
        let mut clients = server()
            .map_err(|e| invalid(e.into()))?
            .with_no_client_auth()
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(|e| invalid(e.into()))?;
        let mut peers = server()
            .map_err(|e| invalid(e.into()))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(|e| invalid(e.into()))?;
        let mut connector = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|e| invalid(e.into()))?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .map_err(|e| invalid(e.into()))?;
        let mut aws = clients.clone();
        aws.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        for alpn in
            [&mut clients.alpn_protocols, &mut peers.alpn_protocols, &mut connector.alpn_protocols]
        {
            *alpn = vec![b"h2".to_vec()];
        }
        Ok(Self {
            clients: TlsAcceptor::from(Arc::new(clients)),
            aws: TlsAcceptor::from(Arc::new(aws)),
            peers: TlsAcceptor::from(Arc::new(peers)),
            connector: TlsConnector::from(Arc::new(connector)),
            cluster: cluster.into(),
            rejection_log: Arc::default(),
            expires,
        })
    }

    /// Replaces the certificate presented to browsers. It must be valid for `host`.
    pub fn with_console_certificate(
        self,
        certificate: &Path,
        key: &Path,
        host: &str,
    ) -> Result<Self, TlsError> {
        let chain = certificates(certificate)?;
        if let Some((first, name)) = chain.first().zip(ServerName::try_from(host).ok()) {
            rustls::server::ParsedCertificate::try_from(first)
                .and_then(|parsed| rustls::client::verify_server_name(&parsed, &name))
                .map_err(|e| TlsError::Console("console.url", e))?;
        }
        let expires = (chain.first().and_then(expiration), self.expires.1);
        let key = PrivateKeyDer::from_pem_file(key)
            .map_err(|source| TlsError::Pem { path: key.display().to_string(), source })?;
        let mut config = ServerConfig::clone(self.aws.config());
        let certified = CertifiedKey::from_der(chain, key, config.crypto_provider())
            .map_err(|e| TlsError::Console("console.key", e))?;
        config.cert_resolver = Arc::new(SingleCertAndKey::from(certified));
        Ok(Self { aws: TlsAcceptor::from(Arc::new(config)), expires, ..self })
    }

    /// Accepts a peer's connection and returns the node named in its certificate.
    pub async fn accept_peer(&self, io: BoxedIo) -> io::Result<(BoxedIo, NodeId)> {
        let stream = self.peers.accept(io).await;
        let stream = stream.inspect_err(|e| self.log_rejection("an inbound peer", e))?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let node =
            certificate.and_then(|c| node_in_certificate(c, &self.cluster)).ok_or_else(|| {
                io::Error::new(
                    io::ErrorKind::PermissionDenied,
                    "the certificate does not identify a node of this cluster",
                )
            })?;
        Ok((Box::new(stream), node))
    }

    /// Performs the client handshake and verifies that the server is `node`.
    pub async fn dial_peer(&self, io: BoxedIo, node: NodeId) -> io::Result<BoxedIo> {
        let name =
            ServerName::try_from(node_name(&self.cluster, node)).map_err(io::Error::other)?;
        let stream = self.connector.connect(name, io).await;
        let stream = stream.inspect_err(|e| self.log_rejection(&format!("node {node}"), e))?;
        Ok(Box::new(stream))
    }

    /// Logs a handshake that failed on the peer's certificate. Without this, nodes that reject
    /// each other's certificates look like a network partition.
    fn log_rejection(&self, peer: &str, error: &io::Error) {
        let Some(reason) = rejection_reason(error) else { return };
        if self.rejection_log.is_due() {
            tracing::warn!("rejected the certificate of {peer}: {reason}");
        }
    }
}

/// Returns why a certificate was rejected, if that is what failed the handshake.
fn rejection_reason(error: &io::Error) -> Option<String> {
    match error.get_ref()?.downcast_ref()? {
        rustls::Error::InvalidCertificate(reason) => Some(reason.to_string()),
        _ => None,
    }
}

/// Returns a certificate's expiration time.
fn expiration(certificate: &CertificateDer<'_>) -> Option<UnixMillis> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let seconds = u64::try_from(parsed.validity().not_after.timestamp()).ok()?;
    Some(UnixMillis(seconds.saturating_mul(1_000)))
}

fn node_in_certificate(certificate: &CertificateDer<'_>, cluster: &str) -> Option<NodeId> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let names = parsed.subject_alternative_name().ok()??;
    let suffix = format!(".{cluster}.tidegate");
    names.value.general_names.iter().find_map(|name| match name {
        GeneralName::DNSName(dns) => {
            dns.strip_suffix(&suffix)?.strip_prefix('n')?.parse().ok().map(NodeId)
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};

    use super::*;

    /// Loads TLS for a node whose certificate expires at the end of `year`.
    fn node(dir: &Path, ca: &Issuer<'_, KeyPair>, number: u64, year: i32) -> NodeTls {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![format!("n{number}.test.tidegate")]).unwrap();
        params.not_after = date_time_ymd(year, 12, 31);
        let [certificate, private] = ["pem", "key"].map(|e| dir.join(format!("{number}.{e}")));
        std::fs::write(&certificate, params.signed_by(&key, ca).unwrap().pem()).unwrap();
        std::fs::write(&private, key.serialize_pem()).unwrap();
        let tls = TlsFiles { ca: dir.join("ca.pem"), certificate, key: private };
        NodeTls::load(&tls, "test").unwrap()
    }

    #[tokio::test]
    async fn reports_expired_certificate_in_both_directions() {
        let dir = tempfile::tempdir().unwrap();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = params.self_signed(&key).unwrap();
        std::fs::write(dir.path().join("ca.pem"), ca.pem()).unwrap();
        let ca = Issuer::new(params, key);
        let expired = node(dir.path(), &ca, 1, 2001);
        let valid = node(dir.path(), &ca, 2, 4000);
        for (client, to, server) in [(&valid, 1, &expired), (&expired, 2, &valid)] {
            let (near, far) = tokio::io::duplex(1 << 16);
            let (dialed, accepted) = tokio::join!(
                client.dial_peer(Box::new(near), NodeId(to)),
                server.accept_peer(Box::new(far)),
            );
            let errors = [dialed.err(), accepted.err()];
            let reason: Vec<_> = errors.iter().flatten().filter_map(rejection_reason).collect();
            assert!(matches!(&reason[..], [reason] if reason.contains("expired")), "{errors:?}");
        }
    }
}
