//! Verifies certificates against a set of CAs, and closes connections whose CA was removed.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use rustls::{
    ClientConfig, RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier as _},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsConnector;

use super::{Reloadable, TlsError, provider};
use crate::platform::{BoxFuture, BoxedIo};

/// Returns the operating system's CAs, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
pub fn system_roots() -> RootCertStore {
    let system = rustls_native_certs::load_native_certs();
    for error in &system.errors {
        tracing::warn!(%error, "failed to load system CA certificates");
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(system.certs);
    roots
}

/// The role of the party that presented a certificate.
#[derive(Clone, Debug)]
pub(super) enum Role {
    Client,
    Server(ServerName<'static>),
}

/// A set of trusted CAs, and an HTTP/2 client configuration that uses them.
///
/// Every change of the CAs builds a new one with an empty session cache. A resumed session would
/// skip verification.
#[derive(Debug)]
pub(super) struct Trust {
    roots: Arc<RootCertStore>,
    servers: Arc<WebPkiServerVerifier>,
    pub(super) clients: Arc<dyn ClientCertVerifier>,
    pub(super) config: Arc<ClientConfig>,
}

impl AsRef<Self> for Trust {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl Trust {
    /// Trusts `roots`. Outgoing connections present `identity`, if there is one.
    pub(super) fn new(
        roots: RootCertStore,
        identity: Option<Arc<CertifiedKey>>,
    ) -> Result<Self, TlsError> {
        let roots = Arc::new(roots);
        let servers = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), provider());
        let servers = servers.build().map_err(TlsError::invalid)?;
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider());
        let clients = clients.build().map_err(TlsError::invalid)?;
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(TlsError::invalid)?
            .with_webpki_verifier(Arc::clone(&servers));
        let mut config = match identity {
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self { roots, servers, clients, config: Arc::new(config) })
    }

    pub(super) fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        role: &Role,
    ) -> Result<(), rustls::Error> {
        let (leaf, rest) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        let now = UnixTime::now();
        match role {
            Role::Client => self.clients.verify_client_cert(leaf, rest, now).map(drop),
            Role::Server(name) => {
                self.servers.verify_server_cert(leaf, rest, name, &[], now).map(drop)
            }
        }
    }
}

/// Performs a client handshake, and returns the stream and the server's certificates. The stream
/// fails once the server's CA is no longer trusted.
pub(super) async fn connect<T: AsRef<Trust> + Send + Sync + 'static>(
    source: &Reloadable<T>,
    name: ServerName<'static>,
    io: BoxedIo,
) -> io::Result<(BoxedIo, Vec<CertificateDer<'static>>)> {
    let current = source.get();
    let connector = TlsConnector::from(Arc::clone(&(*current).as_ref().config));
    let stream = connector.connect(name.clone(), io).await?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
    let role = Role::Server(name);
    Ok((guard(Box::new(stream), source, (*current).as_ref(), chain.clone(), role), chain))
}

/// Returns a stream that fails once `source` no longer trusts `chain`, which `verified_by` accepted
/// in the handshake.
pub(super) fn guard<T: AsRef<Trust> + Send + Sync + 'static>(
    io: BoxedIo,
    source: &Reloadable<T>,
    verified_by: &Trust,
    chain: Vec<CertificateDer<'static>>,
    role: Role,
) -> BoxedIo {
    let (mut changes, roots) = (source.0.clone(), Arc::clone(&verified_by.roots));
    let untrusted = async move {
        loop {
            let current = Arc::clone(&changes.borrow_and_update());
            let trust: &Trust = (*current).as_ref();
            // A renewal leaves connections alone, even those whose certificate has since expired.
            let is_any_removed = roots.roots.iter().any(|ca| !trust.roots.roots.contains(ca));
            if is_any_removed && let Err(error) = trust.verify(&chain, &role) {
                let names = super::pem::dns_names(&chain);
                tracing::info!(?names, %error, "closing a connection after a change of CAs");
                return;
            }
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    };
    Box::new(GuardedIo { io, untrusted: Some(Box::pin(untrusted)) })
}

/// A stream that fails once its peer's certificate is no longer trusted.
struct GuardedIo {
    io: BoxedIo,
    /// `None` after it has completed.
    untrusted: Option<BoxFuture<()>>,
}

impl GuardedIo {
    fn checked(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut BoxedIo>> {
        if self.untrusted.as_mut().is_some_and(|future| future.as_mut().poll(cx).is_pending()) {
            return Ok(Pin::new(&mut self.io));
        }
        self.untrusted = None;
        let message = "the peer's certificate is no longer trusted";
        Err(io::Error::new(io::ErrorKind::ConnectionAborted, message))
    }
}

impl AsyncRead for GuardedIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.checked(cx)?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for GuardedIo {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.checked(cx)?.poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
