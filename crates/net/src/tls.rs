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

/// TLS of one node.
#[derive(Clone)]
pub struct NodeTls {
    /// Accepts gRPC clients: HTTP/2 only.
    pub clients: TlsAcceptor,
    /// Accepts AWS clients and browsers: HTTP/2 or HTTP/1.1.
    pub aws: TlsAcceptor,
    peers: TlsAcceptor,
    dial: TlsConnector,
    cluster: Arc<str>,
    rejection_log: Arc<LogThrottle>,
    /// When this node's certificate ends, and the first of the authorities that it trusts.
    pub expires: (Option<UnixMillis>, Option<UnixMillis>),
}

impl std::fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeTls").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

/// A certificate or key that can't be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A PEM file.
    #[error("`{path}` can't be read as PEM")]
    Pem {
        /// The file.
        path: String,
        /// Why.
        source: rustls::pki_types::pem::Error,
    },
    /// The console's own certificate.
    #[error("console.certificate does not go with {0}")]
    Console(&'static str, #[source] rustls::Error),
    /// The certificates do not fit together.
    #[error("the certificates can't be used")]
    Unusable(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Reads all certificates in a PEM file.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let fail = |source| TlsError::Pem { path: path.display().to_string(), source };
    CertificateDer::pem_file_iter(path).map_err(fail)?.collect::<Result<_, _>>().map_err(fail)
}

/// The DNS name that node `node` of `cluster` has in its certificate.
pub fn node_name(cluster: &str, node: NodeId) -> String {
    format!("{node}.{cluster}.tidegate")
}

impl NodeTls {
    /// Loads a node's certificate, key and CAs. `cluster` is the cluster's name.
    pub fn load(config: &TlsFiles, cluster: &str) -> Result<Self, TlsError> {
        let unusable = |e: Box<dyn std::error::Error + Send + Sync>| TlsError::Unusable(e);
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut roots = RootCertStore::empty();
        let authorities = certificates(&config.ca)?;
        let authority_ends = authorities.iter().filter_map(ends).min();
        for ca in authorities {
            roots.add(ca).map_err(|e| unusable(e.into()))?;
        }
        let roots = Arc::new(roots);
        let chain = certificates(&config.certificate)?;
        let expires = (chain.first().and_then(ends), authority_ends);
        let key = PrivateKeyDer::from_pem_file(&config.key)
            .map_err(|source| TlsError::Pem { path: config.key.display().to_string(), source })?;
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
                .build()
                .map_err(|e| unusable(e.into()))?;
        let server = || {
            ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
        };
        let mut clients = server()
            .map_err(|e| unusable(e.into()))?
            .with_no_client_auth()
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(|e| unusable(e.into()))?;
        let mut peers = server()
            .map_err(|e| unusable(e.into()))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(|e| unusable(e.into()))?;
        let mut dial = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|e| unusable(e.into()))?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .map_err(|e| unusable(e.into()))?;
        let mut aws = clients.clone();
        aws.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        for alpn in
            [&mut clients.alpn_protocols, &mut peers.alpn_protocols, &mut dial.alpn_protocols]
        {
            *alpn = vec![b"h2".to_vec()];
        }
        Ok(Self {
            clients: TlsAcceptor::from(Arc::new(clients)),
            aws: TlsAcceptor::from(Arc::new(aws)),
            peers: TlsAcceptor::from(Arc::new(peers)),
            dial: TlsConnector::from(Arc::new(dial)),
            cluster: cluster.into(),
            rejection_log: Arc::default(),
            expires,
        })
    }

    /// The same with another certificate for browsers, which call the node by `host`.
    pub fn presenting(self, certificate: &Path, key: &Path, host: &str) -> Result<Self, TlsError> {
        let chain = certificates(certificate)?;
        if let Some((first, name)) = chain.first().zip(ServerName::try_from(host).ok()) {
            rustls::server::ParsedCertificate::try_from(first)
                .and_then(|parsed| rustls::client::verify_server_name(&parsed, &name))
                .map_err(|e| TlsError::Console("console.url", e))?;
        }
        let expires = (chain.first().and_then(ends), self.expires.1);
        let key = PrivateKeyDer::from_pem_file(key)
            .map_err(|source| TlsError::Pem { path: key.display().to_string(), source })?;
        let mut config = ServerConfig::clone(self.aws.config());
        let certified = CertifiedKey::from_der(chain, key, config.crypto_provider())
            .map_err(|e| TlsError::Console("console.key", e))?;
        config.cert_resolver = Arc::new(SingleCertAndKey::from(certified));
        Ok(Self { aws: TlsAcceptor::from(Arc::new(config)), expires, ..self })
    }

    /// Takes a peer's connection and says which node its certificate names.
    pub async fn accept_peer(&self, io: BoxedIo) -> io::Result<(BoxedIo, NodeId)> {
        let stream = self.peers.accept(io).await;
        let stream = stream.inspect_err(|e| self.log_rejection("a node that calls", e))?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let node = certificate.and_then(|c| named_node(c, &self.cluster)).ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the certificate names no node of this cluster",
            )
        })?;
        Ok((Box::new(stream), node))
    }

    /// Completes a connection to the node that should be at its other end.
    pub async fn dial_peer(&self, io: BoxedIo, node: NodeId) -> io::Result<BoxedIo> {
        let name =
            ServerName::try_from(node_name(&self.cluster, node)).map_err(io::Error::other)?;
        let stream = self.dial.connect(name, io).await;
        let stream = stream.inspect_err(|e| self.log_rejection(&format!("node {node}"), e))?;
        Ok(Box::new(stream))
    }

    /// Logs a handshake that failed on the peer's certificate. Without this, nodes that reject
    /// each other's certificates look like a network partition.
    fn log_rejection(&self, peer: &str, error: &io::Error) {
        let Some(why) = rejection_reason(error) else { return };
        if self.rejection_log.is_due() {
            tracing::warn!("the certificate of {peer} is refused: {why}");
        }
    }
}

/// Returns why a certificate was rejected, if that is what failed the handshake.
fn rejection_reason(error: &io::Error) -> Option<String> {
    match error.get_ref()?.downcast_ref()? {
        rustls::Error::InvalidCertificate(why) => Some(why.to_string()),
        _ => None,
    }
}

/// When a certificate ends.
fn ends(certificate: &CertificateDer<'_>) -> Option<UnixMillis> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let seconds = u64::try_from(parsed.validity().not_after.timestamp()).ok()?;
    Some(UnixMillis(seconds.saturating_mul(1_000)))
}

fn named_node(certificate: &CertificateDer<'_>, cluster: &str) -> Option<NodeId> {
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
    fn node(folder: &Path, ca: &Issuer<'_, KeyPair>, number: u64, year: i32) -> NodeTls {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![format!("n{number}.test.tidegate")]).unwrap();
        params.not_after = date_time_ymd(year, 12, 31);
        let [certificate, private] = ["pem", "key"].map(|e| folder.join(format!("{number}.{e}")));
        std::fs::write(&certificate, params.signed_by(&key, ca).unwrap().pem()).unwrap();
        std::fs::write(&private, key.serialize_pem()).unwrap();
        let tls = TlsFiles { ca: folder.join("ca.pem"), certificate, key: private };
        NodeTls::load(&tls, "test").unwrap()
    }

    #[tokio::test]
    async fn an_expired_certificate_is_reported_in_both_directions() {
        let folder = tempfile::tempdir().unwrap();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = params.self_signed(&key).unwrap();
        std::fs::write(folder.path().join("ca.pem"), ca.pem()).unwrap();
        let ca = Issuer::new(params, key);
        let expired = node(folder.path(), &ca, 1, 2001);
        let good = node(folder.path(), &ca, 2, 4000);
        for (dials, to, accepts) in [(&good, 1, &expired), (&expired, 2, &good)] {
            let (near, far) = tokio::io::duplex(1 << 16);
            let (dialled, accepted) = tokio::join!(
                dials.dial_peer(Box::new(near), NodeId(to)),
                accepts.accept_peer(Box::new(far)),
            );
            let errors = [dialled.err(), accepted.err()];
            let why: Vec<_> = errors.iter().flatten().filter_map(rejection_reason).collect();
            assert!(matches!(&why[..], [why] if why.contains("expired")), "{errors:?}");
        }
    }
}
