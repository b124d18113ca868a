//! A listener's certificate, which can be replaced while it serves.

use std::sync::Arc;

use rustls::server::ResolvesServerCert;
use tidegate_net::tls::{self, FileKind, Reloader, TlsError};
use tokio_rustls::TlsAcceptor;

use crate::TlsIdentity;

/// Returns an acceptor that presents the current contents of the identity's files.
pub(crate) fn acceptor(
    identity: &TlsIdentity,
    reloader: &Reloader,
) -> Result<TlsAcceptor, TlsError> {
    let certificate: Arc<dyn ResolvesServerCert> = match identity {
        TlsIdentity::Files { certificate, key } => Arc::new(reloader.load(
            [(FileKind::Chain("listener"), certificate.as_path()), (FileKind::Key, key.as_path())],
            |[chain, key]| chain.with_key(key),
        )?),
        TlsIdentity::Resolver(resolver) => Arc::clone(resolver),
    };
    tls::acceptor(certificate, &["http/1.1"])
}
